//! A service's own state machine: planted bugs, versions, guards and watches.

use std::collections::{HashMap, HashSet};
use std::marker::PhantomData;
use std::time::{Duration, SystemTime};

use futures::future::try_join_all;
use quorate::client::WatchItem;
use quorate::machine::{Context, Machine, Machines};
use quorate::recipes::{Leadership, Lock, Term};
use quorate::{ErrorCode, SeededRng, SessionId};
use quorate_sim::{Release, Swarm, World, check_machine, check_releases};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::support::{Replica, check, seconds};

const CORRECT: u8 = 0;
const CLOCK: u8 = 1;
const ORDER: u8 = 2;
const MISSING_FIELD: u8 = 3;

/// Tickets with their holders. `BUG` selects a planted bug.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Tickets<const BUG: u8> {
    holders: HashMap<u64, SessionId>,
    returned: HashSet<u64>,
    changed_millis: i128,
    issued: u64,
    #[serde(skip)]
    issued_here: u64,
}

#[derive(Serialize, Deserialize)]
enum Command {
    Take,
    ReturnAny,
}

impl<const BUG: u8> Machine for Tickets<BUG> {
    type Command = Command;
    /// The ticket, and all that were returned.
    type Reply = (u64, HashSet<u64>);
    type Query = ();
    type Answer = usize;

    fn apply(&mut self, command: Command, at: &Context) -> Self::Reply {
        #[expect(clippy::disallowed_methods, reason = "the planted bug")]
        let clock = || SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_millis() as i128;
        self.changed_millis = if BUG == CLOCK { clock() } else { at.time.as_millis().into() };
        let ticket = match command {
            Command::Take => {
                (self.issued, self.issued_here) = (self.issued + 1, self.issued_here + 1);
                let ticket = if BUG == MISSING_FIELD { self.issued_here } else { self.issued };
                self.holders.insert(ticket, at.session);
                ticket
            }
            Command::ReturnAny => {
                let mut tickets = self.holders.keys().copied();
                let ticket = if BUG == ORDER { tickets.next() } else { tickets.min() }.unwrap_or(0);
                self.holders.remove(&ticket);
                self.returned.insert(ticket % 8);
                ticket
            }
        };
        (ticket, self.returned.clone())
    }

    fn query(&self, (): ()) -> usize {
        self.holders.len()
    }

    fn session_ended(&mut self, at: &Context) {
        self.holders.retain(|_, holder| *holder != at.session);
    }
}

fn draw(rng: &mut SeededRng) -> Command {
    if rng.chance(2, 3) { Command::Take } else { Command::ReturnAny }
}

/// Returns the first failure of a machine.
fn failure<const BUG: u8>() -> String {
    (0..30)
        .find_map(|seed| Swarm::default().run_machine::<Tickets<BUG>>(seed, draw).failure)
        .unwrap()
        .to_string()
}

fn names_a_zxid(message: &str) -> bool {
    message
        .split(" at ")
        .skip(1)
        .any(|rest| rest.split([' ', ',']).next().unwrap().parse::<quorate::Zxid>().is_ok())
}

#[test]
fn correct_machine_with_hash_maps_passes_under_all_faults() {
    check_machine::<Tickets<CORRECT>>(0..3, draw);
}

#[test]
fn planted_bugs_are_found_with_their_zxid_and_cause() {
    for (message, cause) in [
        (failure::<CLOCK>(), "reads a clock"),
        (failure::<ORDER>(), "Likely cause: it depends on the order of a HashMap"),
        (failure::<MISSING_FIELD>(), "Likely cause: a field is missing from its snapshot"),
    ] {
        assert!(message.contains(cause) && names_a_zxid(&message), "{message}");
    }
}

#[test]
fn bug_is_found_in_a_host_too() {
    let world = World::with(1, quorate_sim::WorldConfig::without_servers());
    let failure = world.run(async {
        let replica = Replica::with(&world, "app-0.app", |builder| {
            builder.voters(1).machine::<Tickets<MISSING_FIELD>>("t")
        });
        let tickets = replica.client().await.machine::<Tickets<MISSING_FIELD>>("t");
        while tickets.send(Command::Take).await.is_ok() {}
    });
    world.end();
    assert!(failure.unwrap_err().to_string().contains("a field is missing"));
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Count(u64);

/// Version 2 can also double the count, and notes when it took over.
#[derive(Clone, Default, Serialize, Deserialize)]
struct CountTwo {
    count: u64,
    upgraded_at: u64,
}

#[derive(Serialize, Deserialize)]
enum Add {
    One,
}

#[derive(Serialize, Deserialize)]
enum AddTwo {
    One,
    Double,
}

impl Machine for Count {
    type Command = Add;
    type Reply = u64;
    type Query = ();
    type Answer = u64;

    fn apply(&mut self, Add::One: Add, _: &Context) -> u64 {
        self.0 += 1;
        self.0
    }

    fn query(&self, (): ()) -> u64 {
        self.0
    }
}

impl Machine for CountTwo {
    type Command = AddTwo;
    type Reply = u64;
    type Query = ();
    type Answer = u64;
    const VERSION: u16 = 2;

    fn apply(&mut self, command: AddTwo, _: &Context) -> u64 {
        self.count += if matches!(command, AddTwo::One) { 1 } else { self.count };
        self.count
    }

    fn query(&self, (): ()) -> u64 {
        self.upgraded_at
    }
}

impl From<Count> for CountTwo {
    fn from(Count(count): Count) -> Self {
        Self { count, upgraded_at: count }
    }
}

#[test]
fn rolling_upgrade_under_load_executes_each_command_once() {
    let limits = quorate::peer::Limits { snapshot_every: 40, log_window: 8, ..Default::default() };
    let config = quorate_sim::WorldConfig { observers: 1, limits, ..Default::default() };
    quorate_sim::check_with(0..4, &config, async |world: World| {
        let first = Machines::new().with::<Count>("count");
        world.set_machines(&first);
        let (client, own) = (world.client(), world.clone());
        let (old, new) = (client.machine::<Count>("count"), client.machine::<CountTwo>("count"));
        let node = old.node().to_owned();
        let load = world.spawn(async move {
            let mut sent = 0;
            while own.now().as_micros() < 8_000_000 {
                sent += 1;
                assert_eq!(old.send(Add::One).await, Ok(sent));
                own.sleep(Duration::from_millis(10)).await;
            }
            sent
        });
        for server in world.servers() {
            world.sleep(seconds(1)).await;
            assert!(new.send(AddTwo::Double).await.unwrap_err().is(ErrorCode::OtherTypes));
            assert_eq!(client.exists(&*node).await.unwrap().unwrap().version, 1);
            server.set_machines(&first.clone().with_upgrade::<Count, CountTwo>("count"));
        }
        let sent = load.await.unwrap();
        assert_eq!(client.exists(&*node).await.unwrap().unwrap().version, 2);
        assert!((1..sent).contains(&new.query(()).await.unwrap()), "the upgrade did not happen under load");
        assert_eq!(new.send(AddTwo::Double).await, Ok(2 * sent));
    });
}

#[test]
fn server_that_goes_back_to_an_older_version_stops_and_names_the_machine() {
    let (world, first) = (World::new(3), Machines::new().with::<Count>("count"));
    world.set_machines(&first.clone().with_upgrade::<Count, CountTwo>("count"));
    let failure = world.run(async {
        world.client().machine::<CountTwo>("count").send(AddTwo::Double).await.unwrap();
        world.sleep(seconds(1)).await;
        world.server(1).set_machines(&first);
        world.sleep(seconds(5)).await;
    });
    world.end();
    assert!(failure.unwrap_err().to_string().contains("needs version 2 of the machine \"count\""));
}

#[test]
fn guarded_command_is_refused_once_the_lock_is_lost() {
    quorate_sim::check(0..2, async |world: World| {
        world.set_machines(&Machines::new().with::<Count>("count"));
        let client = world.client();
        let (count, lock) =
            (client.machine::<Count>("count"), Lock::new(&client, "/lock").unwrap().acquire().await.unwrap());
        assert_eq!(count.send(Add::One).guarded_by(&lock).await, Ok(1));
        world.client().delete(lock.path()).await.unwrap();
        assert!(count.send(Add::One).guarded_by(&lock).await.unwrap_err().is(ErrorCode::NoNode));
        assert_eq!(count.query(()).linearizable().await, Ok(1));
    });
}

#[test]
fn watch_fires_when_a_session_ends_in_the_machine() {
    quorate_sim::check(0..2, async |world: World| {
        world.set_machines(&Machines::new().with::<Tickets<CORRECT>>("tickets"));
        let (holder, tickets) = (world.process(), world.client().machine::<Tickets<CORRECT>>("tickets"));
        let held = holder.client().machine::<Tickets<CORRECT>>("tickets");
        held.send(Command::Take).await.unwrap();
        let before = tickets.query(()).linearizable().watch().await.unwrap();
        assert_eq!(before.value, 1);
        let ended = holder.expire_session().await;
        assert!(ended.values().eq([&before.watch.await.unwrap().zxid]));
        assert_eq!(tickets.query(()).await, Ok(0));
    });
}

#[test]
fn watch_misses_no_command_of_a_run() {
    quorate_sim::check(0..2, async |world: World| {
        world.set_machines(&Machines::new().with::<Count>("count"));
        let (count, watcher) = (world.client().machine::<Count>("count"), world.client());
        count.send(Add::One).await.unwrap();
        let node = "/zookeeper/machines/count";
        watcher.sync().await.unwrap();
        let mut events = watcher.watch(node).await.unwrap();
        try_join_all((0..50).map(|_| count.send(Add::One).into_future())).await.unwrap();
        let mut zxids = Vec::new();
        while zxids.len() < 50 {
            let Some(WatchItem::Event(event)) = events.next().await else { panic!("events were lost") };
            zxids.push(event.zxid);
        }
        assert!(zxids.is_sorted_by(|earlier, later| earlier < later));
        assert_eq!(zxids.last(), Some(&watcher.get(node).await.unwrap().stat.mzxid));
    });
}

#[test]
fn replica_that_joins_later_gets_the_machine() {
    check(0..2, async |world: World| {
        let start = |number| {
            Replica::with(&world, &format!("app-{number}.app"), |builder| builder.machine::<Count>("count"))
        };
        let replicas = [0, 1, 2].map(start);
        assert_eq!(replicas[0].client().await.machine::<Count>("count").send(Add::One).await, Ok(1));
        assert_eq!(start(3).client().await.machine::<Count>("count").send(Add::One).await, Ok(2));
    });
}

/// Returns the message with which a check panics.
fn message_of(check: impl FnOnce() + std::panic::UnwindSafe) -> String {
    *std::panic::catch_unwind(check).unwrap_err().downcast().unwrap()
}

/// A value that serde refuses to read if it is `true`.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(try_from = "bool")]
struct Fragile(bool);

impl TryFrom<bool> for Fragile {
    type Error = &'static str;

    fn try_from(is_broken: bool) -> Result<Self, &'static str> {
        if is_broken { Err("broken") } else { Ok(Self(false)) }
    }
}

impl Machine for Fragile {
    type Command = (Self, bool);
    type Reply = Self;
    type Query = bool;
    type Answer = ();

    fn apply(&mut self, (_, breaks_reply): (Self, bool), _: &Context) -> Self {
        Self(breaks_reply)
    }

    fn query(&self, panics: bool) {
        assert!(!panics);
    }
}

#[test]
fn check_fails_if_a_command_is_refused_a_reply_is_lost_or_a_query_panics() {
    for (command, reply, query, expected) in [
        (true, false, false, "cannot be encoded: broken"),
        (false, true, false, "the server cannot encode it: broken"),
        (false, false, true, "panicked on this query"),
    ] {
        let release = move || Release::new::<Fragile>(move |_| (Fragile(command), reply), move |_| query);
        let message = message_of(move || check_releases(0..5, &[release()]));
        assert!(message.contains(expected), "{message}");
    }
}

/// Version 2 counts twice, from the start unless it `BRANCHES`.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Twice<const BRANCHES: bool>(u64);

impl<const BRANCHES: bool> Machine for Twice<BRANCHES> {
    type Command = Add;
    type Reply = u64;
    type Query = ();
    type Answer = u64;
    const VERSION: u16 = 2;
    const OLDEST_VERSION: u16 = 1;

    fn apply(&mut self, Add::One: Add, at: &Context) -> u64 {
        self.0 += if BRANCHES && at.version < 2 { 1 } else { 2 };
        self.0
    }

    fn query(&self, (): ()) -> u64 {
        self.0
    }
}

#[test]
fn check_of_two_releases_finds_an_apply_that_has_changed_without_a_branch() {
    let old = || Release::new::<Count>(|_| Add::One, |_| ());
    check_releases(0..2, &[old(), Release::new::<Twice<true>>(|_| Add::One, |_| ())]);
    check_releases(0..1, &[old(), Release::upgrading::<Count, CountTwo>(|_| AddTwo::One, |_| ())]);
    let message =
        message_of(|| check_releases(0..5, &[old(), Release::new::<Twice<false>>(|_| Add::One, |_| ())]));
    assert!(message.contains("without a branch on the version"), "{message}");
}

/// A sum in one release. The new parts of its command `C` take effect with the version `FROM`.
#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
struct Sum<C, const VERSION: u16, const FROM: u16 = VERSION>(u64, PhantomData<fn(C)>);

trait Addition: Serialize + DeserializeOwned + Send + 'static {
    fn draw(rng: &mut SeededRng) -> Self;

    /// Returns what the command adds, given whether its new parts are in effect.
    fn amount(self, is_in_effect: bool) -> u64;
}

#[derive(Serialize, Deserialize)]
enum Plain {
    Add {},
}

/// Has a new field and a new variant, and writes an old command as `Plain` does.
#[derive(Serialize, Deserialize)]
enum Extended {
    Add {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        bonus: Option<u64>,
    },
    AddTen,
}

/// Writes its new field even if it is not used.
#[derive(Serialize, Deserialize)]
enum Wordy {
    Add { bonus: Option<u64> },
}

#[derive(Serialize, Deserialize)]
enum Renamed {
    Increase {},
}

impl Addition for Plain {
    fn draw(_: &mut SeededRng) -> Self {
        Self::Add {}
    }

    fn amount(self, _: bool) -> u64 {
        1
    }
}

impl Addition for Extended {
    fn draw(rng: &mut SeededRng) -> Self {
        if rng.chance(1, 4) { Self::AddTen } else { Self::Add { bonus: rng.chance(1, 2).then_some(5) } }
    }

    fn amount(self, is_in_effect: bool) -> u64 {
        match self {
            Self::Add { bonus } => 1 + bonus.filter(|_| is_in_effect).unwrap_or(0),
            Self::AddTen => 10 * u64::from(is_in_effect),
        }
    }
}

impl Addition for Wordy {
    fn draw(_: &mut SeededRng) -> Self {
        Self::Add { bonus: None }
    }

    fn amount(self, _: bool) -> u64 {
        1
    }
}

impl Addition for Renamed {
    fn draw(_: &mut SeededRng) -> Self {
        Self::Increase {}
    }

    fn amount(self, _: bool) -> u64 {
        1
    }
}

impl<C, const VERSION: u16, const FROM: u16> Default for Sum<C, VERSION, FROM> {
    fn default() -> Self {
        Self(0, PhantomData)
    }
}

impl<C, const VERSION: u16, const FROM: u16> Clone for Sum<C, VERSION, FROM> {
    fn clone(&self) -> Self {
        Self(self.0, PhantomData)
    }
}

impl<C: Addition, const VERSION: u16, const FROM: u16> Machine for Sum<C, VERSION, FROM> {
    const VERSION: u16 = VERSION;
    const OLDEST_VERSION: u16 = 1;
    type Command = C;
    type Reply = ();
    type Query = ();
    type Answer = u64;

    fn apply(&mut self, command: C, at: &Context) {
        self.0 += command.amount(at.version >= FROM);
    }

    fn query(&self, (): ()) -> u64 {
        self.0
    }
}

impl From<Sum<Plain, 1>> for Sum<Renamed, 2> {
    fn from(old: Sum<Plain, 1>) -> Self {
        Self(old.0, PhantomData)
    }
}

fn sum_release<C: Addition, const VERSION: u16, const FROM: u16>() -> Release {
    Release::new::<Sum<C, VERSION, FROM>>(C::draw, |_| ())
}

fn check_after_plain_sum(next: Release) {
    check_releases([0], &[sum_release::<Plain, 1, 1>(), next]);
}

#[test]
fn check_of_two_releases_finds_an_old_command_that_the_new_build_writes_differently() {
    let message = message_of(|| check_after_plain_sum(sum_release::<Wordy, 1, 1>()));
    assert!(message.contains(r#"{"Add":{"bonus":null}}"#), "{message}");
    assert!(message.contains("`skip_serializing_if`"), "{message}");
}

#[test]
fn check_of_two_releases_finds_an_old_command_that_a_new_type_rejects() {
    let next = || Release::upgrading::<Sum<Plain, 1>, Sum<Renamed, 2>>(Renamed::draw, |_| ());
    let message = message_of(|| check_after_plain_sum(next()));
    assert!(message.contains(r#"{"Add":{}}"#) && message.contains("Keep it decodable"), "{message}");
}

#[test]
fn check_of_two_releases_finds_a_new_command_that_breaks_a_held_rollback() {
    check_after_plain_sum(sum_release::<Extended, 2, 2>());
    let message = message_of(|| check_after_plain_sum(sum_release::<Extended, 2, 1>()));
    assert!(message.contains("rolled back") && message.contains("must have no effect"), "{message}");
}

#[test]
fn release_with_a_new_command_and_the_same_version_need_not_roll_back() {
    check_after_plain_sum(sum_release::<Extended, 1, 1>());
}

/// Writes a set item by item, as `imbl` does, so that it looks like a list.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Tags(#[serde(serialize_with = "as_list")] HashSet<u64>);

fn as_list<S: serde::Serializer>(set: &HashSet<u64>, to: S) -> Result<S::Ok, S::Error> {
    set.iter().collect::<Vec<_>>().serialize(to)
}

impl Machine for Tags {
    type Command = u64;
    type Reply = Self;
    type Query = ();
    type Answer = ();

    fn apply(&mut self, tag: u64, _: &Context) -> Self {
        self.0.insert(tag);
        self.clone()
    }

    fn query(&self, (): ()) {}
}

#[test]
fn order_that_only_decoding_changes_is_no_failure() {
    check_machine::<Tags>(0..2, |rng| rng.below(20));
}

#[test]
fn random_rollouts_and_worlds_of_bare_consensus_pass() {
    for seed in 0..2 {
        assert_eq!(Swarm::default().run_rollout(seed).failure, None, "machines, seed {seed}");
        assert_eq!(Swarm::default().run_consensus(seed).failure, None, "consensus, seed {seed}");
    }
}

#[test]
fn rollout_without_faults_skips_the_idle_time_of_its_seed() {
    let swarm = Swarm::default();
    // Every third seed has no faults.
    let seed = (0..).step_by(3).find(|seed| !swarm.case(*seed).idle.is_zero()).unwrap();
    let report = swarm.run_rollout(seed);
    assert_eq!(report.failure, None, "seed {seed}");
    assert!(report.virtual_time < swarm.case(seed).idle, "seed {seed}: {:?}", report.virtual_time);
}

#[test]
fn command_can_be_guarded_by_a_term() {
    quorate_sim::check(0..1, async |world: World| {
        world.set_machines(&Machines::new().with::<Count>("count"));
        let client = world.client();
        let (count, leadership) =
            (client.machine::<Count>("count"), Leadership::new(&client, "/leader").unwrap());
        let work = |term: Term| async {
            assert_eq!(count.send(Add::One).guarded_by(&term).await, Ok(1));
            term
        };
        let ended = leadership.lead(work).await.unwrap();
        assert!(count.send(Add::One).guarded_by(&ended).await.unwrap_err().is(ErrorCode::NoNode));
    });
}

/// The next type of `Tags`. Its conversion has the order of the set, unless it `SORTS`.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Queue<const SORTS: bool>(Vec<u64>);

impl<const SORTS: bool> Machine for Queue<SORTS> {
    const VERSION: u16 = 2;
    type Command = u64;
    type Reply = Tags;
    type Query = ();
    type Answer = ();

    fn apply(&mut self, _: u64, _: &Context) -> Tags {
        Tags::default()
    }

    fn query(&self, (): ()) {}
}

impl<const SORTS: bool> From<Tags> for Queue<SORTS> {
    fn from(Tags(tags): Tags) -> Self {
        let mut tags = Vec::from_iter(tags);
        tags.sort_by_key(|tag| SORTS.then_some(*tag));
        Self(tags)
    }
}

#[test]
fn check_of_two_releases_finds_a_conversion_with_the_order_of_a_hash_set() {
    fn check<const SORTS: bool>() {
        let old = Release::new::<Tags>(|rng| rng.below(20), |_| ());
        check_releases([0], &[old, Release::upgrading::<Tags, Queue<SORTS>>(|rng| rng.below(20), |_| ())]);
    }
    check::<true>();
    let message = message_of(check::<false>);
    assert!(message.contains("the order of a list"), "{message}");
}
