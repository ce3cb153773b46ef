use std::assert_matches;
use std::collections::BTreeSet;
use std::time::Duration;

use futures::FutureExt as _;

use quorate::client::{Client, ClientOptions};
use quorate::recipes::{Group, Instances, RecipeError, Registry};
use quorate_sim::{Latency, World, WorldConfig};

use super::support::{
    SEEDS, assert_nothing_left, check, check_with, open, options, short_lived_containers, watched_paths,
};

#[test]
fn members_are_known_in_the_order_in_which_they_joined() {
    check(SEEDS, async |world: World| {
        let (client, process) = (world.client(), world.process());
        let mut members = Group::new(&client, "/group").unwrap().members();
        assert_eq!(members.current().await.unwrap(), []);
        let (ann, bob) =
            (Group::new(&client, "/group"), Group::new(&process.client_with(options()), "/group"));
        let ann = ann.unwrap().join(&("ann", 1)).await.unwrap();
        let bob = bob.unwrap().join(&("bob", 2)).await.unwrap();
        let mut names = async |count: usize| {
            while members.current().await.unwrap().len() != count {
                members.changed().await.unwrap();
            }
            let decode = |member: &quorate::recipes::GroupMember| member.json::<(String, u32)>().unwrap().0;
            members.current().await.unwrap().iter().map(decode).collect::<Vec<_>>()
        };
        assert_eq!(names(2).await, ["ann", "bob"]);
        process.expire_session().await;
        assert_eq!(names(1).await, ["ann"]);
        client.set(ann.path(), r#"["eve", 1]"#).await.unwrap();
        assert_eq!(names(1).await, ["eve"]);
        ann.release().await.unwrap();
        assert_eq!(names(0).await, [""; 0]);
        drop((bob, members));
        assert_nothing_left(&world, &client).await;
    });
}

#[test]
fn members_are_right_after_events_were_lost() {
    check(SEEDS, async |world: World| {
        let reader = world.process().client_with(ClientOptions { watch_buffer: 1, ..options() });
        let group = Group::new(&world.client(), "/group").unwrap();
        let mut members = Group::new(&reader, "/group").unwrap().members();
        let mut expected = Vec::new();
        for number in 0..20 {
            expected.push(group.join(&number).await.unwrap());
            if number % 3 == 0 {
                expected.remove(0).release().await.unwrap();
            }
            if number % 7 == 0 {
                members.current().await.unwrap();
            }
        }
        reader.sync().await.unwrap();
        let paths: Vec<_> =
            members.current().await.unwrap().iter().map(|member| member.path.clone()).collect();
        assert_eq!(paths, expected.iter().map(|guard| guard.path().clone()).collect::<Vec<_>>());
    });
}

#[test]
fn members_are_returned_promptly_while_their_data_keeps_changing() {
    const ROUND_TRIP: Duration = Duration::from_millis(60);
    let config = WorldConfig { client_latency: Latency::fixed(ROUND_TRIP / 2), ..WorldConfig::default() };
    check_with(0..2, &config, async |world: World| {
        let (owner, reader) = (world.client(), world.client());
        let group = Group::new(&owner, "/group").unwrap();
        let (mut guards, mut publishers) = (Vec::new(), Vec::new());
        for _ in 0..4 {
            let guard = group.join(&0).await.unwrap();
            // The writes of the members are spread over a round trip.
            world.sleep(ROUND_TRIP / 4).await;
            let (client, path) = (owner.clone(), guard.path().clone());
            publishers.push(world.spawn(async move { while client.set(&path, "1").await.is_ok() {} }));
            guards.push(guard);
        }
        let mut members = Group::new(&reader, "/group").unwrap().members();
        members.current().await.unwrap();

        for _ in 0..3 {
            guards.push(group.join(&0).await.unwrap());
            reader.sync().await.unwrap();
            // The rest of one pass over the events, and the next one, take two round trips each.
            let found = world.timeout(5 * ROUND_TRIP, members.current()).await;
            assert_eq!(
                found.expect("the call waits for a pause in the changes").unwrap().len(),
                guards.len()
            );
        }
        guards.push(group.join(&0).await.unwrap());
        let found = world.timeout(10 * ROUND_TRIP, members.changed()).await;
        assert_eq!(found.expect("the change is not reported").unwrap().len(), guards.len());
    });
}

#[test]
fn member_that_is_replaced_while_its_data_is_read_leaves_no_gap() {
    let one_way = Duration::from_millis(30);
    let config = WorldConfig { voters: 1, client_latency: Latency::fixed(one_way), ..WorldConfig::default() };
    check_with(0..2, &config, async |world: World| {
        let (owner, reader) = (world.client(), world.client());
        owner.create("/group/old", "").with_parents().await.unwrap();
        let mut members = Group::new(&reader, "/group").unwrap().members();
        assert_eq!(members.current().await.unwrap().len(), 1);

        let update = async { owner.set("/group/old", "busy").await.unwrap() };
        // The replacement reaches the server before the read that the update causes.
        let replace = async {
            world.sleep(one_way).await;
            let (created, deleted) = futures::join!(
                owner.create("/group/new", "").into_future(),
                owner.delete("/group/old").into_future()
            );
            assert!(created.is_ok() && deleted.is_ok());
        };
        let read = async { members.changed().await.unwrap().len() };
        let (.., found) = futures::join!(update, replace, read);
        assert_eq!(found, 1);
    });
}

#[test]
fn known_members_are_returned_while_the_client_is_disconnected() {
    check(SEEDS, async |world: World| {
        let (process, group) = (world.process(), Group::new(&world.client(), "/group").unwrap());
        let client = process.client();
        let _ann = group.join(&"ann").await.unwrap();
        let mut members = Group::new(&client, "/group").unwrap().members();
        assert_eq!(members.current().await.unwrap().len(), 1);
        let mut states = client.states();
        process.cut_off();
        states.next().await;
        let _bob = group.join(&"bob").await.unwrap();
        assert_eq!(members.current().now_or_never().unwrap().unwrap().len(), 1);
        process.reconnect();
        client.sync().await.unwrap();
        assert_eq!(members.current().await.unwrap().len(), 2);
    });
}

#[test]
fn rcp_46_members_watch_nothing_and_one_watch_shows_them_all() {
    check(SEEDS, async |world: World| {
        let group = Group::new(&world.client(), "/group").unwrap();
        let mut joined = Vec::new();
        for number in 0..10 {
            joined.push(Group::new(&world.client(), "/group").unwrap().join(&number).await.unwrap());
        }
        assert_eq!(watched_paths(&world).await, []);
        let mut members = group.members();
        assert_eq!(members.changed().await.unwrap().len(), 10);
        assert_eq!(watched_paths(&world).await.len(), 1);
    });
}

/// A service instance as Spring Cloud writes it with Curator.
const OF_CURATOR: &str = r#"{"name":"mail","id":"9b2223ae","address":"host","port":8090,"sslPort":null,
    "payload":{"@class":"org.example.Instance","load":3},"registrationTimeUTC":1558000134185,"serviceType":"DYNAMIC",
    "uriSpec":{"parts":[{"value":"scheme","variable":true}]}}"#;

async fn chosen(instances: &mut Instances) -> String {
    instances.round_robin().await.unwrap().unwrap().id.clone()
}

#[test]
fn registry_shares_its_instances_with_curator_and_chooses_between_them() {
    check_with(SEEDS, &short_lived_containers(), async |world: World| {
        let (client, process) = (world.client(), world.process());
        let registry = Registry::new(&client, "/services").unwrap();
        let mut mail = registry.instances("mail").unwrap();
        assert_eq!(mail.round_robin().await.unwrap(), None);
        client.create("/services/mail/9b2223ae", OF_CURATOR).ephemeral().with_parents().await.unwrap();
        client.create("/services/mail/other", "not JSON").ephemeral().await.unwrap();
        let mut registrations = Vec::new();
        for (id, load) in [("a", 7), ("b", 1), ("disabled", 0)] {
            let mut instance = registry.instance("mail", id, "10.0.0.1");
            (instance.port, instance.payload, instance.enabled) = (Some(25), load.into(), id != "disabled");
            let (registration, driver) = registry.register(open(&process), &instance).unwrap();
            process.spawn(driver);
            registration.registered().await.unwrap();
            registrations.push((registration, instance));
        }
        client.sync().await.unwrap();
        let ids: Vec<_> = mail.current().await.unwrap().iter().map(|instance| instance.id.clone()).collect();
        assert_eq!(ids, ["9b2223ae", "a", "b"]);

        // Curator reads these fields.
        let written = client.get("/services/mail/a").await.unwrap();
        let fields = |json: &[u8]| serde_json::from_slice::<serde_json::Map<_, _>>(json).unwrap();
        let (mut written, theirs) = (fields(&written.bytes()), fields(OF_CURATOR.as_bytes()));
        assert_eq!(written.remove("enabled"), Some(true.into()));
        assert!(written.keys().eq(theirs.keys()), "{written:?}");
        assert_eq!(written["serviceType"], "DYNAMIC");

        let first = chosen(&mut mail).await;
        assert_eq!(mail.sticky().await.unwrap().unwrap().id, first);
        let mut turn = vec![first.clone(), chosen(&mut mail).await, chosen(&mut mail).await];
        assert_eq!(chosen(&mut mail).await, first);
        turn.sort();
        assert_eq!(turn, ids);
        let load = |instance: &quorate::recipes::ServiceInstance| {
            instance.payload.get("load").unwrap_or(&instance.payload).as_u64()
        };
        assert_eq!(mail.least_loaded(load).await.unwrap().unwrap().id, "b");

        // `least_loaded` sees the updated load.
        let (registration, instance) = &mut registrations[1];
        instance.payload = 9.into();
        registration.set(instance.json()).await.unwrap();
        mail.changed().await.unwrap();
        assert_eq!(mail.least_loaded(load).await.unwrap().unwrap().id, "9b2223ae");
        client.delete("/services/mail/9b2223ae").await.unwrap();
        assert!(["a", "b"].contains(&&*mail.sticky().await.unwrap().unwrap().id));

        client.delete("/services/mail/other").await.unwrap();
        drop((registrations, mail));
        assert_nothing_left(&world, &client).await;
    });
}

#[test]
fn data_of_another_type_is_an_error_of_that_member_only() {
    check(SEEDS, async |world: World| {
        let group = Group::new(&world.client(), "/group").unwrap();
        let _joined = (group.join(&1).await.unwrap(), group.join(&"two").await.unwrap());
        let mut members = group.members();
        let found = members.changed().await.unwrap();
        assert_eq!(found[0].json::<u32>(), Ok(1));
        assert_matches!(found[1].json::<u32>(), Err(RecipeError::Undecodable { .. }));
    });
}

async fn add_instance(client: &Client, id: &str) {
    let instance = Registry::new(client, "/services").unwrap().instance("mail", id, "10.0.0.1");
    client.create(format!("/services/mail/{id}"), instance.json()).with_parents().await.unwrap();
}

#[test]
fn clients_of_a_removed_instance_spread_over_equally_good_ones() {
    check(0..1, async |world: World| {
        let owner = world.client();
        add_instance(&owner, "a").await;
        let mut views = Vec::new();
        for _ in 0..24 {
            let client = world.client();
            let mut mail = Registry::new(&client, "/services").unwrap().instances("mail").unwrap();
            assert_eq!(mail.sticky().await.unwrap().unwrap().id, "a");
            views.push((client, mail));
        }
        for id in ["b", "c", "d"] {
            add_instance(&owner, id).await;
        }
        owner.delete("/services/mail/a").await.unwrap();
        let (mut sticky, mut idle) = (BTreeSet::new(), BTreeSet::new());
        for (client, mut mail) in views {
            client.sync().await.unwrap();
            sticky.insert(mail.sticky().await.unwrap().unwrap().id.clone());
            idle.insert(mail.least_loaded(|_| 0).await.unwrap().unwrap().id.clone());
        }
        assert_eq!((sticky.len(), idle.len()), (3, 3));
    });
}

#[test]
fn unchanged_instance_is_not_decoded_again() {
    check(0..1, async |world: World| {
        let client = world.client();
        add_instance(&client, "b").await;
        let mut mail = Registry::new(&client, "/services").unwrap().instances("mail").unwrap();
        let allocation = mail.current().await.unwrap()[0].address.as_ptr();
        add_instance(&client, "a").await;
        assert_eq!(mail.changed().await.unwrap()[1].address.as_ptr(), allocation);
    });
}

#[test]
fn views_of_one_session_start_at_different_instances() {
    check(0..1, async |world: World| {
        let client = world.client();
        for id in ["a", "b", "c"] {
            add_instance(&client, id).await;
        }
        let (registry, mut ids) =
            (Registry::new(&client, "/services").unwrap(), std::collections::BTreeSet::new());
        for _ in 0..30 {
            ids.insert(chosen(&mut registry.instances("mail").unwrap()).await);
        }
        assert_eq!(ids.len(), 3);
    });
}
