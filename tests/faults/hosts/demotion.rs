//! A follower that a membership change turns into an observer.

use std::time::Duration;

use quorate::Server;
use quorate::peer::{MemberChange, Role};
use quorate_sim::World;

use super::support::{Replica, check};

#[test]
fn demoted_follower_answers_the_change_and_reports_its_role_without_waiting_for_a_tick() {
    check(0..5, async |world: World| {
        let servers = [1, 2, 3].map(|id| {
            Replica::custom(&world, &format!("s{id}.app"), move |_| {
                let members = (1..=3).map(|id| (id, format!("s{id}.app:7100")));
                Server::builder("data").members(id, members).secret([7; 32])
            })
        });
        for server in &servers {
            server.ready(&world).await;
        }
        let leader = world.leading_host().await;
        let follower = servers.iter().find(|server| server.host.name() != leader.name()).unwrap();
        let (id, node) = (follower.id().await, follower.node().await);

        let observer = format!("server.{id}=s{id}.app:7100:7100:observer").parse().unwrap();
        follower.client().await.change_members(MemberChange::add(observer)).await.unwrap();
        world.sleep(Duration::from_millis(10)).await;
        assert_eq!(node.status().await.unwrap().role, Role::Observing);
    });
}
