//! How a host reaches the world's own servers.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;

use futures::future::select;

use quorate::remote::RemoteClients;
use quorate::types::ServerId;

use super::pipe::End;
use crate::env::executor::TokioTimers;
use crate::{Actor, SimServer, World};

/// The name of all servers together.
pub(super) const DOMAIN: &str = "quorum";

const PORT: u16 = 2181;

/// The address before that of server 1. No host gets one from this range.
const BASE: Ipv4Addr = Ipv4Addr::new(198, 19, 128, 0);

pub(crate) fn connection_string(world: &World) -> String {
    world
        .servers()
        .iter()
        .map(|server| format!("{}:{PORT}", name_of(server.id())))
        .collect::<Vec<_>>()
        .join(",")
}

pub(super) fn addresses_of(world: &World, name: &str) -> Vec<IpAddr> {
    let servers = world.servers().into_iter().map(|server| server.id());
    servers.filter(|server| name == DOMAIN || name == name_of(*server)).map(address_of).collect()
}

pub(super) fn server_at(world: &World, ip: IpAddr) -> Option<SimServer> {
    world.servers().into_iter().find(|server| address_of(server.id()) == ip)
}

/// Lets a server serve the client that has connected to `address`.
pub(super) fn serve(world: &World, address: SocketAddr, stream: End) -> io::Result<()> {
    let server = if address.port() == PORT { server_at(world, address.ip()) } else { None };
    let node = server.and_then(|server| server.node()).ok_or(io::ErrorKind::ConnectionRefused)?;
    let executor = world.inner().executor().clone();
    world.inner().executor().spawn(Actor::Server(node.server()), "remote client", async move {
        let timers = Arc::new(TokioTimers::new(executor)?);
        let clients = RemoteClients::new(&node);
        select(
            pin!(timers.provide_to(clients.serve(stream, Vec::new(), |_| ()))),
            pin!(timers.keep_advancing()),
        )
        .await;
        io::Result::Ok(())
    });
    Ok(())
}

fn name_of(server: ServerId) -> String {
    format!("s{server}.{DOMAIN}")
}

fn address_of(server: ServerId) -> IpAddr {
    Ipv4Addr::from_bits(BASE.to_bits() + server.number() as u32).into()
}
