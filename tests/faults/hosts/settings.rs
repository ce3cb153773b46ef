//! Settings that contradict each other, or that only fill a place.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use quorate::peer::{Ensemble, Limits, MemberChange, PeerConfig};
use quorate::transport::{Hub, HubTransport, Transport};
use quorate::{ClusterId, Lane, Server, ServerId};
use quorate_sim::World;

use super::support::{Replica, check, seconds};

const CLUSTER: ClusterId = ClusterId::new(1);

async fn serves(world: &World, replica: &Replica) -> bool {
    world
        .timeout(seconds(10), async { replica.client().await.put("/probe", "").await.unwrap() })
        .await
        .is_some()
}

#[test]
fn servers_bootstrap_nothing_if_the_builder_or_the_config_forbids_it() {
    for (in_config, may_found, bootstraps) in
        [(None, true, true), (Some(true), false, false), (Some(false), false, false)]
    {
        check(0..1, async |world: World| {
            let servers = [1, 2].map(|id| {
                Replica::custom(&world, &format!("zk{id}"), move |_| {
                    let list: Ensemble = "1=zk1:7100:7101,2=zk2:7100:7101".parse().unwrap();
                    let mut config = PeerConfig::new(CLUSTER, ServerId::new(id), list, [id as u8; 32]);
                    if let Some(founds) = in_config {
                        config.set_founds_when_all_are_new(founds);
                    }
                    Server::builder("data").config(config.into()).may_found(may_found).secret([7; 32])
                })
            });
            assert_eq!(serves(&world, &servers[0]).await, bootstraps, "{in_config:?}, {may_found}");
        });
    }
}

#[test]
fn replica_joins_and_takes_a_vote_however_small_the_limit_for_data_is() {
    check(0..1, async |world: World| {
        let start = |number| {
            Replica::with(&world, &format!("app-{number}.app"), |builder| {
                builder.limits(Limits { data_len: 8, ..Limits::default() })
            })
        };
        let [first, second, third] = [0, 1, 2].map(start);
        first.ready(&world).await;
        let newcomer = start(3);
        world.timeout(seconds(20), newcomer.ready(&world)).await.unwrap();
        let stopped = first.id().await;
        first.stop().await;
        let voters = vec![second.id().await, third.id().await, newcomer.id().await];
        newcomer.until_members(voters, vec![stopped]).await;
        assert!(newcomer.client().await.put("/large", "123456789").await.is_err());
    });
}

#[test]
fn replica_that_may_not_use_its_backup_outwaits_a_long_outage() {
    check(0..1, async |world: World| {
        let first = Replica::with(&world, "app-0.app", |builder| builder.voters(1));
        first.client().await.put("/kept", "").await.unwrap();
        first.host.crash();
        let second = Replica::with(&world, "app-1.app", |builder| {
            builder.voters(1).found_from("old").may_found(false)
        });
        world.sleep(seconds(90)).await;
        assert!(second.host.is_running());
        first.host.restart();
        second.client().await.get("/kept").await.unwrap();
    });
}

/// A transport whose addresses are the ids at a hub. `set_peers` replaces them.
struct Directory {
    hub: HubTransport,
    addresses: Mutex<BTreeMap<ServerId, String>>,
}

#[async_trait]
impl Transport for Directory {
    fn send(&self, to: ServerId, lane: Lane, frame: Bytes) {
        if let Some(id) = self.addresses.lock().get(&to).and_then(|address| address.parse().ok()) {
            self.hub.send(ServerId::new(id), lane, frame);
        }
    }

    async fn recv(&self) -> Option<(ServerId, Bytes)> {
        self.hub.recv().await
    }

    fn set_peers(&self, peers: &BTreeMap<ServerId, String>) {
        self.addresses.lock().clone_from(peers);
    }
}

#[test]
fn custom_transport_gets_real_addresses_but_no_placeholders() {
    for (in_members, in_transport) in
        [(["1", "2"], ["", ""]), (["-", "-"], ["1", "2"]), (["none:1", "none:1"], ["1", "2"])]
    {
        check(0..1, async |world: World| {
            let hub = Hub::new(CLUSTER);
            let servers = [1, 2].map(|id| {
                let addresses = (1..).map(ServerId::new).zip(in_transport.map(str::to_owned)).collect();
                let transport = Arc::new(Directory {
                    hub: hub.join(ServerId::new(id)),
                    addresses: Mutex::new(addresses),
                });
                Replica::custom(&world, &format!("app-{id}.app"), move |_| {
                    Server::builder("data").members(id, (1..).zip(in_members)).transport(transport.clone())
                })
            });
            assert!(serves(&world, &servers[0]).await, "{in_members:?}");
        });
    }
}

#[test]
fn edited_members_override_an_address_that_a_command_has_only_repeated() {
    check(0..1, async |world: World| {
        let members = Arc::new(Mutex::new([(1, "zk1:7100"), (2, "zk2:7100")]));
        let servers = [1, 2].map(|id| {
            let members = Arc::clone(&members);
            Replica::custom(&world, &format!("zk{id}"), move |_| {
                Server::builder("data").members(id, *members.lock()).secret([7; 32])
            })
        });
        let same = MemberChange::add("1=zk1:7100:7101,2=zk2:7100:7101".parse().unwrap());
        servers[0].client().await.change_members(same).await.unwrap();
        members.lock()[1] = (2, "zk2:7200");
        for server in &servers {
            server.stop().await;
            server.host.restart();
        }
        assert!(serves(&world, &servers[1]).await);
    });
}
