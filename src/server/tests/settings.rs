//! Each setting arrives with each way to start. `pairs` has those that depend on each other.

use super::*;
use crate::backup::BackupSchedule;
use crate::machine::{Context, Machine, Machines};
use crate::node::{Monitor, NodeConfig, SystemClock};
use crate::peer::{Input, Limits, Output, Status};
use crate::types::{Now, Zxid};

const CLUSTER: ClusterId = ClusterId::new(1);
const OWN: ServerId = ServerId::new(1);
const LONG: Duration = Duration::from_secs(47);

type Set = fn(ServerBuilder) -> ServerBuilder;
type Way = fn(&Path, NodeConfig) -> ServerBuilder;
type Arrives = fn(&Server) -> bool;

fn peer(server: &Server) -> &PeerConfig {
    &server.node().config().peer
}

fn config() -> NodeConfig {
    PeerConfig::new(CLUSTER, OWN, Ensemble::majority([OWN]), [7; 32]).into()
}

/// The ways to start, each of which takes the `config` if it can.
const WAYS: [(&str, Way); 6] = [
    ("seeds", |dir, _| alone(dir, &free_address())),
    ("members", |dir, _| Server::builder(dir).members(1, [(1, free_address())])),
    ("seeds and config", |dir, config| alone(dir, &free_address()).config(config)),
    ("seeds, streams, open_storage and config", |dir, config| {
        let replica = alone(dir, "127.0.0.1:1").streams(no_streams()).secret([7; 32]).config(config);
        let storage = MemoryStorage::with_lost_data();
        replica.open_storage(move |_, _| ready(Ok(storage.clone())))
    }),
    ("members, transport and storage", |dir, _| with_own_parts(Server::builder(dir).members(1, [(1, "")]))),
    ("config, transport and storage", |dir, config| with_own_parts(Server::builder(dir).config(config))),
];

fn with_own_parts(builder: ServerBuilder) -> ServerBuilder {
    builder.transport(Arc::new(Hub::new(CLUSTER).join(OWN))).storage(Arc::new(MemoryStorage::new()))
}

#[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
struct NextSum;

impl From<Sum> for NextSum {
    fn from(_: Sum) -> Self {
        Self
    }
}

impl Machine for NextSum {
    const VERSION: u16 = 2;
    type Command = ();
    type Reply = ();
    type Query = ();
    type Answer = ();

    fn apply(&mut self, (): (), _: &Context) {}

    fn query(&self, (): ()) {}
}

fn other_machine_settings() -> Machines {
    Machines::new()
        .with::<Sum>("sum")
        .with_upgrade::<Sum, NextSum>("sum")
        .with_second_copies()
        .holding("sum")
        .removing("old")
        .with::<Sum>("old")
}

static HAS_SEEN_TURN: AtomicBool = AtomicBool::new(false);

struct Turns;

impl Monitor for Turns {
    fn input(&self, _: Now, _: &Input) {}

    fn output(&self, _: Now, _: &Output) {}

    fn turn(&self, _: Now, _: &Status) {
        HAS_SEEN_TURN.store(true, Ordering::Relaxed);
    }
}

const SETTINGS: [(&str, Set, Arrives); 19] = [
    (
        "timing",
        |it| it.timing(Timing { session_max: LONG, ..Timing::default() }),
        |it| peer(it).timing.session_max == LONG,
    ),
    (
        "limits",
        |it| it.limits(Limits { watches_per_client: 3_000_000, ..Limits::default() }),
        |it| peer(it).limits.watches_per_client == 3_000_000 && it.node().config().outbound > 3_000_000,
    ),
    ("storage_timeout", |it| it.storage_timeout(LONG), |it| it.node().config().storage_timeout == LONG),
    ("connections", |it| it.connections(20_000), |it| it.node().config().connections > 40_000),
    ("direct_reads", |it| it.direct_reads(false), |it| !peer(it).direct_reads()),
    (
        "keep_clients_during_election",
        |it| it.keep_clients_during_election(false),
        |it| !peer(it).keeps_clients,
    ),
    (
        "answer_before_local_sync",
        |it| it.answer_before_local_sync(true),
        |it| peer(it).answers_before_local_sync(),
    ),
    ("waits_for_sync", |it| it.waits_for_sync(true), |it| peer(it).founding.waits_for_sync),
    ("machine", |it| it.machine::<Sum>("sum"), |it| peer(it).machines.program.offer_for("sum", 1).is_some()),
    (
        "machine_upgrade",
        |it| it.machine_upgrade::<Sum, NextSum>("sum"),
        |it| peer(it).machines.program.offer_for("sum", 2).is_some(),
    ),
    ("second_copies", ServerBuilder::second_copies, |it| peer(it).machines.keeps_second_copies),
    ("hold_machine", |it| it.hold_machine("sum"), |it| !peer(it).machines.program.held.is_empty()),
    (
        "remove_machine",
        |it| it.remove_machine("old").machine::<Sum>("old"),
        |it| !peer(it).machines.program.removed.is_empty(),
    ),
    (
        "skip_commands",
        |it| it.skip_commands(Zxid::from_u64(7)..=Zxid::from_u64(7)),
        |it| peer(it).machines == other_machine_settings().skipping(Zxid::from_u64(7)),
    ),
    ("session_timeout", |it| it.session_timeout(LONG), |it| it.client_options.session_timeout == LONG),
    (
        "stop_timeout",
        |it| it.stop_timeout(Duration::from_secs(1)),
        |it| it.stop_timeout == Duration::from_secs(1),
    ),
    ("own_thread", |it| it.own_thread(true), |it| it.thread.is_some()),
    ("clients", |it| it.clients(free_address()), |it| it.accepting.is_some()),
    ("monitor", |it| it.monitor(Arc::new(Turns)), |_| HAS_SEEN_TURN.swap(false, Ordering::Relaxed)),
];

#[tokio::test]
async fn each_setting_of_the_builder_arrives_with_each_way_to_start() {
    for (way, builder) in WAYS {
        let dir = Dir::new("settings");
        let clock = Arc::new(SystemClock::new().unwrap());
        let all = SETTINGS.iter().fold(builder(&dir.0, config()), |builder, (_, set, _)| set(builder));
        let server = all.clock(clock.clone(), [9; 32]).start().await.unwrap();
        server.node().status().await.unwrap();
        for (setting, _, arrives) in SETTINGS {
            assert!(arrives(&server), "`{setting}` with {way}");
        }
        assert!(
            std::ptr::addr_eq(Arc::as_ptr(&server.node().clock()), Arc::as_ptr(&clock)),
            "`clock` with {way}"
        );
        server.stop().await;
        HAS_SEEN_TURN.store(false, Ordering::Relaxed);
    }
}

/// A backup needs a server that is serving, which a single one with `waits_for_sync` never is.
#[tokio::test]
async fn backups_are_saved_with_each_way_to_start() {
    for (way, builder) in WAYS {
        let dir = Dir::new("scheduled");
        let backups = tempfile::tempdir().unwrap();
        let builder = builder(&dir.0, config()).may_found(true).backups(BackupSchedule::new(backups.path()));
        let server = builder.start().await.unwrap();
        let first_backup = async {
            while server.node().host_state().backups.lock().last == 0 {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        assert!(tokio::time::timeout(LONG, first_backup).await.is_ok(), "{way}");
        let file = fs::read_dir(backups.path()).unwrap().next().unwrap().unwrap();
        assert!(crate::backup::check(file.path()).is_ok(), "{way}");
        server.stop().await;
    }
}

#[test]
fn each_method_of_the_builder_is_in_a_table() {
    // `clock` and `backups` are checked above. The others leave nothing to look at in a running server, and are not tried with each way.
    let elsewhere =
        ["clock", "backups", "end_previous_session", "waits_for_recovery", "open_clients", "client_tls"];
    let known = [&SETTINGS.map(|it| it.0)[..], &pairs::SETTINGS.map(|it| it.0), &elsewhere].concat();
    for rest in include_str!("../builder.rs").split("\n    pub fn ").skip(1) {
        let method = rest.split(['(', '<']).next().unwrap();
        assert!(known.contains(&method), "add `{method}` to SETTINGS");
    }
}

#[tokio::test]
async fn config_is_the_starting_point_with_each_way_that_takes_one() {
    let mut given = config();
    given.peer.timing.tick *= 2;
    given.peer.limits.sessions = 77;
    given.peer.set_gives_way(false);
    given.peer.set_enforces_quotas(false);
    given = NodeConfig {
        connections: 9,
        inbound: 8,
        outbound: 777,
        outbound_len: 7 << 20,
        unsent_len: 9 << 20,
        events: 5,
        ..given
    };
    for (way, builder) in WAYS.into_iter().filter(|(way, _)| way.contains("config")) {
        let dir = Dir::new("config");
        let server =
            builder(&dir.0, config()).storage_timeout(LONG).config(given.clone()).start().await.unwrap();
        let NodeConfig { peer, storage_timeout, .. } = server.node().config().clone();
        assert_eq!(storage_timeout, LONG, "a call before `config` applies too, with {way}");
        assert_eq!(
            *server.node().config(),
            NodeConfig { peer: peer.clone(), storage_timeout, ..given.clone() },
            "{way}"
        );
        assert_eq!(
            (peer.timing, peer.limits),
            (given.peer.timing.clone(), given.peer.limits.clone()),
            "{way}"
        );
        assert!(!peer.gives_way && !peer.enforces_quotas, "{way}");
        assert_eq!(peer.seed == given.peer.seed, !way.contains("seeds"), "a replica draws its own seed");
        server.stop().await;
    }
}

#[tokio::test]
async fn no_method_lifts_a_safeguard_of_the_config() {
    let mut guarded = config();
    guarded.peer.set_founds_when_all_are_new(false);
    guarded.peer.set_waits_for_sync(true);
    let lifting: [(Set, &str); 2] = [
        (
            |it| it.may_found(true),
            "`may_found(true)` cannot be combined with `set_founds_when_all_are_new(false)`",
        ),
        (
            |it| it.waits_for_sync(false),
            "`waits_for_sync(false)` cannot be combined with `set_waits_for_sync(true)`",
        ),
    ];
    for (_, builder) in WAYS.into_iter().filter(|(way, _)| way.contains("config")) {
        for (lift, refusal) in lifting {
            let dir = Dir::new("safeguards");
            let error = lift(builder(&dir.0, guarded.clone())).start().await.unwrap_err().to_string();
            assert!(error.contains(refusal) && !dir.0.exists(), "{error}");
        }
    }
}

#[tokio::test]
async fn seeds_are_refused_beside_a_config_that_lists_other_servers() {
    let dir = Dir::new("listing");
    let mut listing = config();
    listing.peer.ensemble = Ensemble::majority([OWN, ServerId::new(2)]);
    let error = alone(&dir.0, &free_address()).config(listing).start().await.unwrap_err().to_string();
    assert!(
        error.contains(
            "`address` cannot be combined with a `config` that is standalone or lists other servers"
        ),
        "{error}"
    );
}
