//! Starts a server with each pair of the settings that depend on each other, and compares the outcomes with `pairs.txt`.

use std::fmt::Write as _;
use std::io;
use std::net::SocketAddr;

use futures::StreamExt as _;
use parking_lot::Mutex;

use super::*;
use crate::node::{Clock, Monitor, SystemClock};
use crate::platform::{self, StartingServer};
use crate::storage::fs::FileSystem;
use crate::transport::links::{Incoming, StreamNetwork, TcpLimits};

const CLUSTER: ClusterId = ClusterId::new(1);
const OWN: ServerId = ServerId::new(1);

type Set = fn(ServerBuilder) -> ServerBuilder;

pub(super) const SETTINGS: [(&str, Set); 22] = [
    ("address", |it| it.address("127.0.0.1:1")),
    ("seeds", |it| it.seeds(["127.0.0.1:1"])),
    ("voters", |it| it.voters(1)),
    ("name", |it| it.name("app")),
    ("zone", |it| it.zone("")),
    ("found_from", |it| it.found_from("backup")),
    ("min_epoch", |it| it.min_epoch(FoundingOptions::MAX_MIN_EPOCH)),
    ("replace_after", |it| it.replace_after(None)),
    ("may_found", |it| it.may_found(false)),
    ("members", |it| it.members(1, [(1, "127.0.0.1:1"), (2, "127.0.0.1:2")])),
    ("observers", |it| it.observers([2])),
    ("cluster", |it| it.cluster(ClusterId::new(2))),
    ("config", |it| it.config(PeerConfig::new(CLUSTER, OWN, Ensemble::majority([OWN]), [7; 32]).into())),
    ("storage", |it| it.storage(Arc::new(MemoryStorage::new()))),
    ("open_storage", |it| it.open_storage(|_, _| ready(Ok(MemoryStorage::new())))),
    ("transport", |it| it.transport(Arc::new(Hub::new(CLUSTER).join(OWN)))),
    ("secret", |it| it.secret([7; 32])),
    ("other_secret", |it| it.other_secret([8; 32])),
    ("security", |it| it.security(Security::InsecureTrustedNetwork)),
    ("listen", |it| it.listen(([0, 0, 0, 0], 3).into())),
    ("streams", |it| it.streams(no_streams())),
    ("link_limits", |it| {
        it.link_limits(TcpLimits { connect: Duration::from_secs(9), ..TcpLimits::default() })
    }),
];

/// The settings to which each pair is added.
const BASES: [&[&str]; 5] = [
    &[],
    &["address", "seeds"],
    &["members", "storage"],
    &["members", "transport", "secret", "listen"],
    &["config", "transport", "open_storage"],
];

#[tokio::test]
async fn each_pair_of_settings_has_its_recorded_outcome() {
    let mut table =
        "The columns have the order of the rows. The numbers stand for the outcomes at the end.\n".to_owned();
    let mut outcomes = Vec::new();
    for base in BASES {
        writeln!(table, "\nOn top of {base:?}:").unwrap();
        for (row, (one, _)) in SETTINGS.iter().enumerate() {
            write!(table, "{one:13}").unwrap();
            for (other, _) in &SETTINGS[..=row] {
                let outcome = outcome_of(&[base, &[one, other]].concat()).await;
                write!(table, "{:4}", number_of(outcome, &mut outcomes)).unwrap();
            }
            table.push('\n');
        }
    }
    table.push('\n');
    for (number, outcome) in outcomes.iter().enumerate() {
        writeln!(table, "{number:3} {outcome}").unwrap();
    }

    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/src/server/tests/pairs.txt");
    if std::env::var_os("QUORATE_REWRITE").is_some() {
        fs::write(path, &table).unwrap();
    }
    let recorded = fs::read_to_string(path).unwrap();
    assert!(table == recorded, "pairs.txt differs; write it with QUORATE_REWRITE=1, and read the diff");
}

fn number_of(outcome: String, known: &mut Vec<String>) -> usize {
    known.iter().position(|it| *it == outcome).unwrap_or_else(|| {
        known.push(outcome);
        known.len() - 1
    })
}

/// Starts a server with the settings of these names, and describes what happens.
async fn outcome_of(names: &[&str]) -> String {
    let chosen = SETTINGS.iter().filter(|(name, _)| names.contains(name));
    let builder = chosen.fold(Server::builder("data"), |builder, (_, set)| set(builder));
    let log = CapturedLog::start();
    let recorder = Arc::new(Recorder::default());
    platform::substitute(Some(recorder.clone()));
    match builder.start().await {
        Ok(server) => {
            if server.accepting.is_some() {
                recorder.note("accepts workers".to_owned());
            }
            server.stop().await;
        }
        Err(error) => recorder.note(error.to_string()),
    }
    platform::substitute(None);
    for (name, _) in SETTINGS {
        if log.warnings(&format!("`{name}` has no effect")) > 0 {
            recorder.note(format!("warns of `{name}`"));
        }
    }
    recorder.notes.lock().join(" | ")
}

/// A platform without a disk or a network, which notes what a start asks of it.
#[derive(Default)]
pub(super) struct Recorder {
    notes: Mutex<Vec<String>>,
}

impl Recorder {
    fn note(&self, note: String) {
        self.notes.lock().push(note);
    }
}

impl Platform for Recorder {
    fn clock(&self) -> io::Result<Arc<dyn Clock>> {
        Ok(Arc::new(SystemClock::shared()?))
    }

    fn entropy(&self) -> io::Result<[u8; 32]> {
        Ok([7; 32])
    }

    fn directory(&self, _: &Path) -> io::Result<Arc<dyn FileSystem>> {
        Err(io::Error::other("the settings are accepted, but this test has no disk"))
    }

    fn network(&self) -> Arc<dyn StreamNetwork> {
        Arc::new(no_streams())
    }

    fn listen(&self, address: SocketAddr) -> Result<Incoming, TransportError> {
        self.note(format!("binds {address}"));
        Ok(futures::stream::pending().boxed())
    }

    fn has_threads(&self) -> bool {
        false
    }

    fn observe(&self, server: StartingServer<'_>) -> Option<Arc<dyn Monitor>> {
        let PeerConfig { cluster, ensemble, founding, .. } = server.config;
        let voters = ensemble.voters().len();
        self.note(format!("starts: cluster {cluster}, voters {voters}, founders {:?}", founding.founders));
        None
    }
}
