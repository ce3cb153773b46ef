//! Model-checks the production code for leader election, ZAB and whole peers, by exploring every behaviour within given bounds.
//! With five servers, only schedules with a bounded number of message delays are explored.
//!
//! `cargo run --release -p quorate-tools --bin model_check` runs all cases. For the properties and the bounds see
//! internals/model-checking.md.

use std::process::ExitCode;
use std::time::Instant;

use clap::Parser;
use quorate_sim::model::{
    ElectionBounds, ElectionFlaw, ModelReport, PeerBounds, PeerFlaw, ZabBounds, ZabFlaw,
};

/// Model-checks the election, ZAB and whole peers.
///
/// A run of all cases takes half an hour and 9 GB of memory. Exits with 0 only if no property is violated, all searches are
/// complete, and every deliberately injected flaw is found.
#[derive(Parser)]
#[command(name = "model_check")]
struct Options {
    /// Run only the cases whose names contain one of these texts. The largest search runs only if its full name is given
    #[arg(value_name = "FILTER", allow_hyphen_values = true)]
    filters: Vec<String>,
}

enum Bounds {
    Election(ElectionBounds),
    Zab(ZabBounds),
    Peer(PeerBounds),
}

struct Case {
    name: &'static str,
    bounds: Bounds,
    /// Whether the search must find a violation.
    flawed: bool,
    /// Whether the case needs so much memory that it runs only if its full name is given.
    huge: bool,
}

impl Case {
    fn is_chosen(&self, filters: &[String]) -> bool {
        if self.huge {
            return filters.iter().any(|filter| filter == self.name);
        }
        filters.is_empty() || filters.iter().any(|filter| self.name.contains(filter.as_str()))
    }
}

fn elections() -> Vec<Case> {
    let equal = |servers| ElectionBounds::new(vec![(1, 1); servers]);
    let three = || equal(3);
    let five = || ElectionBounds { in_flight: 4, delays: Some(1), ..equal(5) };
    let mixed = || ElectionBounds { histories: vec![(2, 1), (1, 5), (1, 3), (2, 1), (1, 5)], ..five() };
    let case = |name, bounds: ElectionBounds| Case {
        name,
        flawed: bounds.flaw.is_some() || bounds.demand_one_leader_per_round,
        bounds: Bounds::Election(bounds),
        huge: false,
    };
    vec![
        case("election of 3: 2 deadlines", ElectionBounds { deadlines: 2, ..three() }),
        case(
            "election of 3: 1 deadline, 1 crash, 1 restart",
            ElectionBounds { deadlines: 1, crashes: 1, restarts: 1, ..three() },
        ),
        case(
            "election of 3: 1 deadline, 1 loss, 1 repeat",
            ElectionBounds { deadlines: 1, losses: 1, repeats: 1, ..three() },
        ),
        case(
            "election of 3: 1 deadline, 2 roles end",
            ElectionBounds { deadlines: 1, role_ends: 2, ..three() },
        ),
        case("election of 5: 2 delays", ElectionBounds { delays: Some(2), ..five() }),
        case("election of 5: 2 delays, histories differ", ElectionBounds { delays: Some(2), ..mixed() }),
        case("election of 5: 1 delay, 1 deadline", ElectionBounds { deadlines: 1, ..five() }),
        case(
            "flawed election: one leader in each round",
            ElectionBounds { deadlines: 2, demand_one_leader_per_round: true, ..three() },
        ),
        case(
            "flawed election: an overstated history",
            ElectionBounds { flaw: Some(ElectionFlaw::OverstatedHistory), ..three() },
        ),
        case(
            "flawed election: a quorum of one",
            ElectionBounds { flaw: Some(ElectionFlaw::SingleQuorum), ..three() },
        ),
    ]
}

fn broadcasts() -> Vec<Case> {
    let two = || ZabBounds { leads: 2, follows: 4, proposals: 2, ..ZabBounds::new(3) };
    let both = || ZabBounds { crashes: 1, partitions: 1, ..two() };
    let case = |name, bounds: ZabBounds| Case {
        name,
        flawed: bounds.flaw.is_some(),
        bounds: Bounds::Zab(bounds),
        huge: false,
    };
    let flawed = |flaw| ZabBounds { crashes: 1, flaw: Some(flaw), ..two() };
    let change = |voters: &[u64], new: &[u64]| ZabBounds {
        voters: voters.to_vec(),
        new_voters: new.to_vec(),
        leads: 1,
        follows: 1,
        proposals: 1,
        crashes: 1,
        ..two()
    };
    vec![
        case("ZAB of 3: 2 transactions", two()),
        case("ZAB of 3: 2 transactions, 1 crash", ZabBounds { crashes: 1, ..two() }),
        case("ZAB of 3: 2 transactions, 1 partition", ZabBounds { partitions: 1, ..two() }),
        case(
            "ZAB of 3: 2 transactions, 1 crash, 1 partition, 1 election, joined 3 times",
            ZabBounds { leads: 1, follows: 3, ..both() },
        ),
        case(
            "ZAB of 3: 2 transactions, 1 crash, 1 partition, 2 elections, joined twice",
            ZabBounds { leads: 2, follows: 2, ..both() },
        ),
        Case {
            huge: true,
            ..case(
                "ZAB of 3: 2 transactions, 1 crash, 1 partition, 2 elections, joined 3 times",
                ZabBounds { leads: 2, follows: 3, ..both() },
            )
        },
        case(
            "ZAB of 3: 1 transaction, 1 crash, 1 partition, 2 elections, joined 3 times",
            ZabBounds { leads: 2, follows: 3, proposals: 1, ..both() },
        ),
        case(
            "ZAB of 3: 1 transaction, 1 loss, 1 repeat",
            ZabBounds { proposals: 1, losses: 1, repeats: 1, ..two() },
        ),
        case("ZAB of 3: 1 transaction, 1 tick", ZabBounds { proposals: 1, ticks: 1, ..two() }),
        case(
            "ZAB of 3: 1 transaction, 3 elections",
            ZabBounds { proposals: 1, leads: 3, follows: 5, ..two() },
        ),
        case("ZAB of 3: change from 3 voters to 1, 1 transaction, 1 crash", change(&[1, 2, 3], &[3])),
        case("ZAB of 3: change from 2 voters to 3, 1 transaction, 1 crash", change(&[1, 2], &[1, 2, 3])),
        case("ZAB of 3: change of 1 of 2 voters, 1 transaction, 1 crash", change(&[1, 2], &[1, 3])),
        case("flawed ZAB: persisted too early", flawed(ZabFlaw::PersistedTooEarly)),
        case("flawed ZAB: epochs before their history", flawed(ZabFlaw::EpochBeforeHistory)),
        case("flawed ZAB: a quorum of one", flawed(ZabFlaw::SingleQuorum)),
    ]
}

fn peers() -> Vec<Case> {
    let three = || PeerBounds::new(3);
    let change = |voters: &[u64], new: &[u64]| PeerBounds {
        voters: voters.to_vec(),
        new_voters: new.to_vec(),
        crashes: 1,
        ..three()
    };
    let case = |name, bounds: PeerBounds| Case {
        name,
        flawed: bounds.flaw.is_some(),
        bounds: Bounds::Peer(bounds),
        huge: false,
    };
    vec![
        case("peers of 3: 3 delays", PeerBounds { delays: Some(3), ..three() }),
        case("peers of 3: 1 delay, 1 deadline", PeerBounds { delays: Some(1), deadlines: 1, ..three() }),
        case("peers of 3: 1 delay, 1 crash", PeerBounds { delays: Some(1), crashes: 1, ..three() }),
        case("peers of 5: 2 delays", PeerBounds { delays: Some(2), ..PeerBounds::new(5) }),
        case("peers of 5: 1 crash", PeerBounds { crashes: 1, ..PeerBounds::new(5) }),
        case("peers of 3: any order", PeerBounds { delays: None, ..three() }),
        case("peers of 3: 1 delay, 2 deadlines", PeerBounds { delays: Some(1), deadlines: 2, ..three() }),
        case("peers of 3: 4 delays, 1 crash", PeerBounds { delays: Some(4), crashes: 1, ..three() }),
        case("peers of 3: 1 deadline, 1 crash", PeerBounds { deadlines: 1, crashes: 1, ..three() }),
        case("peers of 3: 2 crashes", PeerBounds { crashes: 2, ..three() }),
        case("peers of 5: 3 delays", PeerBounds { delays: Some(3), ..PeerBounds::new(5) }),
        case(
            "peers of 5: 1 delay, 1 crash",
            PeerBounds { delays: Some(1), crashes: 1, ..PeerBounds::new(5) },
        ),
        case("peers of 3: change from 3 voters to 1, 1 crash", change(&[1, 2, 3], &[3])),
        case("peers of 3: change from 2 voters to 3, 1 crash", change(&[1, 2], &[1, 2, 3])),
        case("peers of 3: change of 1 of 2 voters, 1 crash", change(&[1, 2], &[1, 3])),
        case(
            "flawed peers: persisted too early",
            PeerBounds { crashes: 2, flaw: Some(PeerFlaw::PersistedTooEarly), ..three() },
        ),
        case("flawed peers: never persisted", PeerBounds { flaw: Some(PeerFlaw::NeverPersisted), ..three() }),
    ]
}

fn main() -> ExitCode {
    let Options { filters } = Options::parse();
    let cases: Vec<_> = elections()
        .into_iter()
        .chain(broadcasts())
        .chain(peers())
        .filter(|case| case.is_chosen(&filters))
        .collect();
    if cases.is_empty() {
        eprintln!("no case matches {filters:?}; without arguments all cases run");
        return ExitCode::FAILURE;
    }
    let mut good = true;
    println!("| case | states | events | depth | final states | states of one server | seconds | outcome |");
    println!("|---|---|---|---|---|---|---|---|");
    for case in cases {
        #[expect(clippy::disallowed_methods, reason = "the duration of a search is measured in real time")]
        let started = Instant::now();
        let report = match &case.bounds {
            Bounds::Election(bounds) => bounds.check(),
            Bounds::Zab(bounds) => bounds.check(),
            Bounds::Peer(bounds) => bounds.check(),
        };
        let (is_good, outcome) = evaluate(&case, &report);
        good &= is_good;
        println!(
            "| {} | {} | {} | {} | {} | {} | {:.1} | {outcome} |",
            case.name,
            report.states,
            report.events,
            report.depth,
            report.final_states,
            report.local_states,
            started.elapsed().as_secs_f64(),
        );
        if let Some(violation) = report.violation.filter(|_| !is_good) {
            println!("\n{violation}");
        }
    }
    if good { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn evaluate(case: &Case, report: &ModelReport) -> (bool, String) {
    match (&report.violation, case.flawed) {
        (Some(violation), true) => {
            (true, format!("{} found after {} steps", violation.property, violation.path.len()))
        }
        (Some(violation), false) => (false, format!("VIOLATED: {}", violation.property)),
        (None, true) => (false, "THE FLAW WAS NOT FOUND".to_owned()),
        (None, false) if report.complete => (true, "complete, nothing violated".to_owned()),
        (None, false) => (false, "INCOMPLETE".to_owned()),
    }
}
