use std::fs;
use std::path::Path;
use std::time::Duration;

use serde::de::DeserializeOwned;

use super::*;
use crate::{Fault, FaultKind, KeptEvents, Mode, Swarm, WorldConfig};
use quorate::types::ServerId;

fn data_of(page: &str) -> Value {
    let (_, rest) = page.split_once("<script type=\"application/json\" id=\"data\">").unwrap();
    let (data, _) = rest.split_once("</script>").unwrap();
    assert!(!data.contains('<'), "an unescaped `<` in the data could close the script element");
    serde_json::from_str(data).unwrap()
}

/// Returns the list `name` from the page's data. Its items are strings or lists of numbers.
fn list<T: DeserializeOwned>(data: &Value, name: &str) -> Vec<T> {
    serde_json::from_value(data[name].clone()).unwrap()
}

fn swarm() -> Swarm {
    use FaultKind::{Bounce, Crash, Disconnect, Duplication, Hold, Loss, Partition, Pause};
    let kinds = vec![Bounce, Crash, Disconnect, Duplication, Hold, Loss, Partition, Pause];
    Swarm { kinds, fault_duration: Duration::from_secs(2), ..Swarm::default() }
}

/// Runs a case with three voters, an observer and many faults.
fn eventful() -> (Case, SwarmReport) {
    let case = (0..)
        .map(|seed| swarm().case(seed))
        .find(|case| {
            (case.config.voters, case.config.observers) == (3, 1)
                && case.plan.faults.len() > 20
                && case.plan.kinds.contains(&FaultKind::Duplication)
                // These faults add client processes.
                && case.plan.faults.iter().all(|(_, fault)| !["contend", "change_members"].contains(&fault.name()))
        })
        .unwrap();
    let report = case.run(KeptEvents::All);
    (case, report)
}

#[test]
fn page_has_all_lanes_and_no_dangling_references() {
    let (case, report) = eventful();
    assert_eq!(report.failure, None);
    let page = Page::of_case(&case, &report, "again").to_string();
    let data = data_of(&page);

    let lanes: Vec<[String; 2]> = list(&data, "lanes");
    assert_eq!(lanes[..4], [["S1", "voter"], ["S2", "voter"], ["S3", "voter"], ["S4", "observer"]]);
    assert_eq!(lanes[4], ["C0", "client"]);
    // There are also lanes for the clients of the workload, and for the client that writes at the end.
    assert_eq!(lanes.len() as u64, 4 + case.clients + 1);
    assert_eq!(data["failure"], Value::Null);
    assert_eq!(data["case"].as_str().unwrap().parse::<Case>(), Ok(case));

    let lane = -1..lanes.len() as i64;
    let kind = 0..list::<String>(&data, "kinds").len() as i64;
    let text = 0..list::<String>(&data, "texts").len() as i64;
    let end = report.virtual_time.as_micros() as i64;
    assert_eq!(data["until"], end);
    let messages: Vec<Vec<i64>> = list(&data, "messages");
    let sent = report.events.iter().filter(|event| event.kind == "send").count();
    assert!(messages.len() > sent, "the page has {} messages for {sent} send events", messages.len());
    for message in &messages {
        let [from, to, sent, ended, fate, kind_index, summary, details, number] = message[..] else {
            panic!("{message:?}")
        };
        assert!(
            from >= 0 && lane.contains(&from) && to >= 0 && lane.contains(&to) && from != to,
            "{message:?}"
        );
        assert!((0..=end).contains(&sent) && (ended == -1 || (sent..=end).contains(&ended)), "{message:?}");
        assert!(
            (0..5).contains(&fate)
                && kind.contains(&kind_index)
                && text.contains(&summary)
                && text.contains(&details)
        );
        assert!(number > 0 && number as u64 <= report.counters.events);
    }
    for mark in list::<[i64; 5]>(&data, "marks") {
        assert!(
            lane.contains(&mark[0])
                && (0..=end).contains(&mark[1])
                && kind.contains(&mark[2])
                && text.contains(&mark[3])
        );
    }
    for write in list::<[i64; 4]>(&data, "writes") {
        assert!(write[0] >= 0 && lane.contains(&write[0]) && text.contains(&write[3]));
    }
    for period in list::<Vec<i64>>(&data, "faults") {
        assert!(period[1] == -1 || period[0] <= period[1]);
        assert!(period[4..].iter().all(|actor| lane.contains(actor)));
    }
}

#[test]
fn page_matches_the_run() {
    let (case, report) = eventful();
    let data = data_of(&Page::of_case(&case, &report, "again").to_string());
    let kinds: Vec<String> = list(&data, "kinds");
    let messages: Vec<Vec<i64>> = list(&data, "messages");
    let count =
        |wanted: &dyn Fn(&[i64]) -> bool| messages.iter().filter(|message| wanted(message)).count() as u64;

    // The page shows every delivered frame as a message that arrived.
    let between_servers = |message: &[i64]| message[0] < 4 && message[1] < 4;
    let network = &report.counters.network;
    assert_eq!(
        count(&|message| between_servers(message) && message[3] >= 0 && message[4] == 0),
        network.delivered
    );
    assert_eq!(count(&|message| between_servers(message) && message[4] > 0), network.dropped);
    assert!(network.duplicated > 0);
    for expected in ["Vote", "Join", "AckEpoch", "Sync", "Propose", "Ack", "Commit", "Ping", "Pong", "Inform"]
    {
        assert!(kinds.iter().any(|kind| kind == expected), "no {expected} in {kinds:?}");
    }
    // The page explains every kind of message.
    for message in &messages {
        let kind = &kinds[message[5] as usize];
        assert!(WORDS.contains(&format!("\n  {kind}: ['")), "{kind} is not explained");
    }

    // A server leads and serves, and the last commit is the one that the world counted.
    let states: Vec<[i64; 9]> = list(&data, "states");
    assert!(states.iter().any(|state| state[2] == 2 && state[4] == 1));
    let last = states.iter().map(|state| state[7]).max().unwrap();
    assert_eq!(last as u64, report.counters.last_committed.as_u64());

    // The page has the planned faults, each with its end.
    let periods: Vec<Vec<i64>> = list(&data, "faults");
    let began: Vec<_> = periods.iter().map(|period| (period[0], &*kinds[period[2] as usize])).collect();
    for (at, fault) in case.plan.faults.iter().filter(|(_, fault)| matches!(fault.name(), "crash" | "bounce"))
    {
        assert!(began.contains(&(at.as_micros() as i64, fault.name())), "{fault} at {at}");
    }
    let core: Vec<i64> = case.final_faults.core.iter().map(|server| server.number() as i64 - 1).collect();
    let is_outside = |actor: &i64| *actor < 4 && !core.contains(actor);
    assert!(
        periods.iter().all(|period| period[1] >= 0 || period[4..].iter().any(is_outside)),
        "every fault in the core must have ended"
    );
}

#[test]
fn page_shows_a_violation_with_its_time_and_server() {
    let world = World::with(3, WorldConfig { keep: KeptEvents::All, ..WorldConfig::default() });
    let failure = world.run(async {
        world.leader().await;
        let invariant = "Planted";
        let what = "S2: </script> & \"quotes\"".to_owned();
        world.inner().checker().fail(Failure::Violated { at: world.now(), invariant, what });
        world.sleep(Duration::from_secs(1)).await;
    });
    let failure = failure.unwrap_err();
    let page = Page::of(&world, Some(&failure)).to_string();
    world.end();
    assert_eq!(page.matches("</script>").count(), 2);
    assert!(!page.contains("http"), "the page must not load anything");
    let data = data_of(&page);
    let shown = &data["failure"];
    assert_eq!(shown["name"], "Planted");
    assert_eq!(shown["what"], "S2: </script> & \"quotes\"");
    assert_eq!(shown["at"], failure.at().unwrap().as_micros());
    assert_eq!(shown["lane"], 1);
}

#[test]
fn equal_strings_share_one_number() {
    let mut strings = Strings::default();
    assert_eq!(["a", "b", "a"].map(|string| strings.number(string)), [0, 1, 0]);
    assert_eq!(strings.list, ["a", "b"]);
}

#[test]
fn long_run_is_truncated_with_a_note() {
    let (case, mut report) = eventful();
    let full = data_of(&Page::of_case(&case, &report, "again").to_string());
    assert_eq!(full["note"], "");
    let page = |report: &SwarmReport| Page::of_case(&case, report, "again");
    let first = data_of(&page(&report).at_most(1_000).to_string());
    assert_eq!(first["from"], 0);
    assert!(first["until"].as_i64() < full["until"].as_i64());
    assert!(first["note"].as_str().unwrap().contains("--from"), "{}", first["note"]);

    report.failure = Some(Failure::Misused("planted".to_owned()));
    let last = data_of(&page(&report).at_most(1_000).to_string());
    assert_eq!(last["until"], full["until"]);
    assert!(last["from"].as_i64() > Some(0));
    let from = Time::from_millis(500);
    let until = Time::from_millis(700);
    let middle = data_of(&page(&report).between(from, until).to_string());
    assert!((500_000..700_000).contains(&middle["from"].as_i64().unwrap()));
    // The state at the start of the window is known.
    assert!(list::<[i64; 9]>(&middle, "states").iter().any(|state| state[1] < 500_000));
    for message in list::<[i64; 9]>(&middle, "messages") {
        assert!(message[2] <= 700_000 && (message[3] == -1 || message[3] >= 500_000), "{message:?}");
    }
}

#[test]
fn recording_does_not_change_the_run() {
    for mode in [Mode::Safety, Mode::Liveness] {
        let swarm = Swarm { mode, fault_duration: Duration::from_secs(1), ..swarm() };
        let is_small =
            |case: &Case| case.config.voters == 3 && case.workload.pipeline < 16 && case.idle.is_zero();
        let case = (0..).map(|seed| swarm.case(seed)).find(is_small).unwrap();
        let kept = [
            KeptEvents::All,
            KeptEvents::Last(10),
            KeptEvents::Between(Time::from_millis(100), Time::from_millis(200)),
        ];
        let bare = case.run(KeptEvents::Nothing);
        for keep in kept {
            let recorded = case.run(keep);
            assert_eq!((recorded.hash, recorded.counters), (bare.hash, bare.counters.clone()), "{keep:?}");
        }
    }
}

/// Splits the lines of a source file at double quotes, skipping its tests. Returns the string literals and the code after each.
fn literals_in(source: &str) -> impl Iterator<Item = &str> {
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
    // `debug_struct` and attributes name types, not invariants.
    let code = code
        .lines()
        .map(str::trim)
        .filter(|line| !line.starts_with("//") && !line.starts_with("#[") && !line.contains("debug_struct("));
    code.flat_map(|line| line.split('"').skip(1))
}

/// Returns whether this is one word that starts with a capital letter.
fn is_name(word: &str) -> bool {
    word.starts_with(|first: char| first.is_ascii_uppercase())
        && word.contains(|letter: char| letter.is_ascii_lowercase())
        && word.chars().all(|letter| letter.is_ascii_alphabetic())
}

/// Returns the string literals of a source file that satisfy `is_name`. Skips the file's tests.
fn names_in(source: &str) -> BTreeSet<String> {
    literals_in(source).filter(|word| is_name(word)).map(str::to_owned).collect()
}

/// Returns the names of all invariants of the simulator. Every string literal in its code that looks like a name is
/// included, except those in `search/page`, `env/wording/mod.rs` and `model`.
fn invariants() -> BTreeSet<String> {
    let sim = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut folders = vec![sim.clone()];
    let mut names = BTreeSet::new();
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).unwrap() {
            let path = entry.unwrap().path();
            let is_test = path.file_stem().unwrap().to_string_lossy().ends_with("tests");
            if ["search/page", "model", "env/wording/mod.rs"].iter().any(|other| path == sim.join(other))
                || is_test
            {
                continue;
            } else if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                names.extend(names_in(&fs::read_to_string(path).unwrap()));
            }
        }
    }
    names
}

#[test]
fn page_explains_exactly_the_invariants() {
    let invariants = invariants();
    for invariant in crate::checks::invariants() {
        assert!(invariants.contains(invariant.name()), "{} was not found", invariant.name());
    }
    let (_, words) = WORDS.split_once("const INVARIANTS = {\n").unwrap();
    let (explained, words) = words.split_once("\n};").unwrap();
    let explained = explained.lines().map(|line| line.trim().split_once(": '").unwrap().0.to_owned());
    let (_, others) = words.split_once("const NO_INVARIANTS = new Set([").unwrap();
    let others: BTreeSet<_> = others.split('\'').skip(1).step_by(2).map(str::to_owned).collect();
    assert_eq!(others, names_in(include_str!("mod.rs")), "NO_INVARIANTS must match the names in mod.rs");
    let explained: BTreeSet<_> = explained.filter(|name| !others.contains(name)).collect();
    let differ: Vec<_> = explained.symmetric_difference(&invariants).collect();
    assert!(differ.is_empty(), "words.js and the code list different invariants: {differ:?}");
}

#[test]
fn page_explains_exactly_the_messages_in_groups_that_exist() {
    let (_, words) = WORDS.split_once("const GROUPS = [\n").unwrap();
    let (groups, words) = words.split_once("\n];\nconst KINDS = {\n").unwrap();
    let groups: Vec<_> = groups.split("['").skip(1).map(|group| group.split('\'').next().unwrap()).collect();
    let mut explained = BTreeSet::new();
    for line in words.split_once("\n};").unwrap().0.lines() {
        let (kind, group) = line.trim().split_once(": ['").unwrap();
        let group = group.split('\'').next().unwrap();
        assert!(groups.contains(&group), "{kind} is in the group {group}, which does not exist");
        explained.insert(kind.to_owned());
    }
    // The messages of clients are not in `wording`.
    let clients = ["Attached", "Connect", "Detached", "Reply", "Request", "WatchEvent"];
    let between_servers = names_in(include_str!("../../env/wording/mod.rs"));
    let differ: Vec<_> = explained.symmetric_difference(&between_servers).collect();
    assert_eq!(differ, clients, "words.js and `wording` may differ only in client messages");
}

#[test]
fn page_lists_every_event_of_a_server_except_votes() {
    let (_, listed) = include_str!("view.js").split_once("const STORY_KINDS = new Set([").unwrap();
    let listed: Vec<_> = listed.split_once("]);").unwrap().0.split('\'').skip(1).step_by(2).collect();
    // The text of an event starts with its kind.
    let texts = literals_in(include_str!("../../env/wording/mod.rs")).filter_map(|text| text.split_once(' '));
    let events: BTreeSet<_> = texts.map(|(kind, _)| kind).filter(|kind| is_name(kind)).collect();
    let missing: Vec<_> = events.into_iter().filter(|kind| !listed.contains(kind)).collect();
    assert_eq!(missing, ["ElectionStarted", "VoteChanged"]);
}

#[test]
fn fault_lasts_until_another_ends_it() {
    let mut recorded = faults::Faults::default();
    let second = |number: u64| Time::from_millis(number * 1_000);
    let [one, two, three] = [1, 2, 3].map(ServerId::new);
    let faults = [
        Fault::Partition(one, two),
        Fault::Hold(two, three),
        Fault::Crash(one),
        Fault::Partition(one, two),
        Fault::Repair(two, one),
        Fault::ClockRate(three, 900_000),
        Fault::Pause(two),
        Fault::Resume(two),
        Fault::ClockRate(three, 950_000),
        Fault::SwapDisks(one, two),
        Fault::SwapDisks(one, two),
        Fault::ExpireSession(0),
    ];
    for (number, fault) in (1..).zip(faults) {
        recorded.add(second(number), fault);
    }
    recorded.heal(second(20), "[S1, S3]");
    let actual: Vec<_> = recorded
        .list
        .iter()
        .map(|period| {
            let ended = period.ended.map(|ended| ended.as_micros() / 1_000_000);
            (period.fault.name(), period.began.as_micros() / 1_000_000, ended)
        })
        .collect();
    let expected = [
        ("partition", 1, Some(5)),
        ("hold", 2, None),
        ("crash", 3, Some(3)),
        ("clock_rate", 6, Some(9)),
        ("pause", 7, Some(8)),
        ("clock_rate", 9, Some(20)),
        ("swap_disks", 10, Some(11)),
        ("expire_session", 12, Some(20)),
    ];
    assert_eq!(actual, expected);
    let actors: Vec<_> = recorded.list[0].actors().collect();
    assert_eq!(actors, [1, 2].map(|number| Actor::Server(ServerId::new(number))));
}

#[test]
fn command_names_the_test_without_the_seed_of_its_thread() {
    let command_on = |thread: &str| {
        let page = || Page::of(&World::with(2, crate::WorldConfig::without_servers()), None).replay;
        std::thread::Builder::new().name(thread.to_owned()).spawn(page).unwrap().join().unwrap()
    };
    assert_eq!(command_on("tests::first, seed 2"), "QUORATE_SEED=2 cargo test -- --exact tests::first");
    assert_eq!(command_on("main, seed 2"), "QUORATE_SEED=2 cargo test");
}
