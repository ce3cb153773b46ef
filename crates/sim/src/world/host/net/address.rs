//! Names and addresses.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4, SocketAddrV6};

use quorate::hooks::StreamNetwork as _;

use crate::world::host::machine::Machine;

/// A socket address, or a name with a port. As with tokio, it can be one string, or a pair of a host and a port.
pub trait ToSocketAddrs {
    /// Returns the text `host:port`.
    #[doc(hidden)]
    fn to_text(&self) -> String;
}

/// Returns the addresses of the running hosts that have this name.
///
/// # Errors
///
/// Returns an error if the port is missing, or no running host has the name.
pub async fn lookup_host(host: impl ToSocketAddrs) -> io::Result<impl Iterator<Item = SocketAddr>> {
    let text = host.to_text();
    let found = Machine::of_caller()?.interface.resolve(&text).await?;
    Ok(found.into_iter().filter_map(|address| address.parse().ok()))
}

impl<T: ToSocketAddrs + ?Sized> ToSocketAddrs for &T {
    fn to_text(&self) -> String {
        (**self).to_text()
    }
}

impl ToSocketAddrs for (&str, u16) {
    fn to_text(&self) -> String {
        let (host, port) = *self;
        host.parse().map_or_else(|_| format!("{host}:{port}"), |ip: IpAddr| (ip, port).to_text())
    }
}

impl ToSocketAddrs for (String, u16) {
    fn to_text(&self) -> String {
        (self.0.as_str(), self.1).to_text()
    }
}

macro_rules! as_text {
    ($convert:expr; $($address:ty),+) => {$(
        impl ToSocketAddrs for $address {
            fn to_text(&self) -> String {
                $convert(self)
            }
        }
    )+};
}

as_text!(ToString::to_string; str, String, SocketAddr, SocketAddrV4, SocketAddrV6);
as_text!(|pair: &Self| SocketAddr::from(*pair).to_string(); (IpAddr, u16), (Ipv4Addr, u16), (Ipv6Addr, u16));
