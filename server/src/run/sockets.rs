//! Binds the sockets of the server's ports.

use std::io;
use std::net::{Ipv6Addr, SocketAddr};

use tokio::net::TcpSocket;

/// Binds a port at this address.
pub(super) fn bind_at(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    bind(socket, address)
}

/// Binds a port at every IPv4 and IPv6 address, also on a machine with `net.ipv6.bindv6only=1`.
pub(super) fn bind_dual_stack(port: u16) -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v6()?;
    if let Err(error) = rustix::net::sockopt::set_ipv6_v6only(&socket, false) {
        tracing::warn!("the port {port} may accept only IPv6 connections: {error}");
    }
    bind(socket, (Ipv6Addr::UNSPECIFIED, port).into())
}

fn bind(socket: TcpSocket, address: SocketAddr) -> io::Result<TcpSocket> {
    // Lets a restarted server bind the port while its old connections are still in `TIME_WAIT`.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}
