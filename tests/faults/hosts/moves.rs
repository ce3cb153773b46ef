//! Servers with a fixed list, one of which gets another address by an edit of `members`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering::Relaxed};

use quorate::Server;
use quorate::peer::MemberChange;
use quorate_sim::World;

use super::support::{Replica, check, seconds};

/// Starts three voters, and stores their addresses by a command that adds an observer. Each start reads the port of server 3.
async fn start(world: &World, port_of_3: &Arc<AtomicU16>) -> Vec<Replica> {
    let count = Arc::new(AtomicU16::new(3));
    let start = |id: u64| {
        let (port_of_3, count) = (Arc::clone(port_of_3), Arc::clone(&count));
        Replica::custom(world, &format!("s{id}.app"), move |_| {
            let port = |id| if id == 3 { port_of_3.load(Relaxed) } else { 7100 };
            let last = u64::from(count.load(Relaxed));
            let members = (1..=last).map(|id| (id, format!("s{id}.app:{}", port(id))));
            Server::builder("data").members(id, members).observers(4..=last).secret([7; 32])
        })
    };
    let mut servers: Vec<_> = (1..=3).map(start).collect();
    for server in &servers {
        server.ready(world).await;
    }
    count.store(4, Relaxed);
    servers.push(start(4));
    let observer = "server.4=s4.app:7100:7100:observer".parse().unwrap();
    servers[0].client().await.change_members(MemberChange::add(observer)).await.unwrap();
    servers
}

#[test]
fn server_that_moves_last_in_a_rollout_is_found() {
    check(0..1, async |world: World| {
        let port_of_3 = Arc::new(AtomicU16::new(7100));
        let servers = start(&world, &port_of_3).await;
        port_of_3.store(7200, Relaxed);
        // Meanwhile the others find server 3 at its stored address.
        for index in [3, 0, 1, 2] {
            world.sleep(seconds(15)).await;
            servers[index].host.restart();
        }
        assert_eq!(world.timeout(seconds(30), servers[2].ready(&world)).await, Some(()));
    });
}
