//! The start of a replica, up to the point where it knows its ensemble and its id.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::Instant;

use super::founding::{self, Awaited, Step};
use super::keeper::Keeper;
use super::overlay::Overlay;
use super::record::{Identity, Record, RecordFile, State};
use super::report::{Entry, Founding, Membership, Report, Seat, Standing, to_ensemble};
use super::search::{Board, Round, Search};
use super::{Replica, Settings};
use crate::backup::{self, BackupError, FoundingOptions};
use crate::node::EmbedError;
use crate::peer::Ensemble;
use crate::platform::Platform;
use crate::server::StartError;
use crate::storage::fs::FileSystem;
use crate::storage::{FileStorage, StorageError};
use crate::transport::Transport;
use crate::transport::links::{Links, Port};
use crate::types::{ClusterId, SeededRng, ServerId, Zxid};

/// How long a founder waits for the promises of the others before it may start again without them.
const PATIENCE: Duration = Duration::from_secs(5);

/// The time between two log messages about what the replica waits for.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// A replica that is ready to start its server.
pub(in crate::server) struct Joined {
    pub(in crate::server) cluster: ClusterId,
    pub(in crate::server) server: ServerId,
    pub(in crate::server) initial: Ensemble,
    pub(in crate::server) transport: Arc<dyn Transport>,
    pub(in crate::server) links: Weak<Links>,
    pub(in crate::server) replica: Replica,
    pub(in crate::server) keeper: Keeper,
}

struct Joining {
    settings: Settings,
    file: RecordFile,
    record: Record,
    board: Arc<Board>,
    search: Search,
    rng: SeededRng,
}

/// Looks for the other replicas. Unless this one has an id, waits until it has founded the ensemble or was admitted.
pub(in crate::server) async fn join(
    settings: Settings,
    port: Arc<Port>,
    files: Arc<dyn FileSystem>,
    platform: &dyn Platform,
) -> Result<Joined, StartError> {
    let mut rng = SeededRng::new(platform.entropy().map_err(EmbedError::System)?);
    let (file, stored) = RecordFile::open(Arc::clone(&files))?;
    let first = Record {
        seat: Seat { disk: rng.next_u64(), attempt: 0, address: settings.address.clone() },
        state: State::New,
    };
    let record = stored.unwrap_or_else(|| first.clone());
    let board = Board::new(first_report(&settings, &record, rng.next_u64()));
    if record == first {
        // Others may count on this directory as soon as they have its report.
        file.write(&record)?;
    }
    let search = Search::new(Arc::clone(&port), settings.seeds.clone(), Arc::clone(&board));
    let mut joining = Joining { settings, file, record, board, search, rng };
    let identity = match joining.become_member(platform).await {
        Err(error) if joining.record == first => {
            return Err(joining.file.remove().map_or_else(Into::into, |()| error));
        }
        identity => identity?,
    };
    let Joining { settings, file, record, board, search, .. } = joining;
    drop(file);
    if identity.needs_format {
        prepare_founder(&identity, Arc::clone(&files), settings.backup.as_deref(), platform).await?;
        let state = State::Member(Identity { needs_format: false, ..identity.clone() });
        RecordFile::open(files)?.0.write(&Record { state, ..record })?;
    }
    let Identity { cluster, server, initial, .. } = identity;
    let initial = to_ensemble(&initial);
    let address = |(server, _)| Some((server, initial.address(server)?.quorum.to_string()));
    let peers: BTreeMap<_, _> = initial.members().filter_map(address).collect();
    let links = Arc::new(Links::start(port, cluster, server, &peers));
    let overlay = Arc::new(Overlay::new(Arc::clone(&links), cluster, peers));
    board.inform(&overlay);
    let replica = Replica { cluster, server, board: Arc::clone(&board) };
    let keeper = Keeper::new(settings, board, search);
    Ok(Joined {
        cluster,
        server,
        initial,
        transport: overlay,
        links: Arc::downgrade(&links),
        replica,
        keeper,
    })
}

impl Joining {
    async fn become_member(&mut self, platform: &dyn Platform) -> Result<Identity, StartError> {
        let (mut since, mut next_log) = (Instant::now(), Instant::now() + LOG_INTERVAL / 5);
        loop {
            let round = self.search.round().await;
            let own = self.board.own();
            founding::check(&own, &round.answers)?;
            if let State::Member(identity) = self.record.state.clone() {
                // The address may be new.
                self.store(State::Member(identity.clone()))?;
                self.board.update(|own| own.is_checked = true);
                return Ok(identity);
            }
            let step = founding::decide(&own, &round.answers, since.elapsed() < PATIENCE)?;
            // An ensemble has stored its list once it has served. It still exists when its members no longer answer.
            let mut lists = round.answers.iter().filter_map(|answer| answer.membership()?.list.as_ref());
            let has_seen_ensemble = lists.any(|(version, _)| *version > Zxid::ZERO);
            self.board
                .update(|own| (own.is_checked, own.may_found) = (true, own.may_found && !has_seen_ensemble));
            if let (Step::Propose(_) | Step::Promise(_), Some(backup)) = (&step, self.settings.backup.clone())
            {
                off_the_runtime(platform, move || backup::check(backup)).await??;
            }
            let state = match step {
                Step::Wait(awaited) => {
                    if Instant::now() >= next_log {
                        self.log(awaited, &round);
                        next_log = Instant::now() + LOG_INTERVAL;
                    }
                    self.search.pause(round.answers.len()).await;
                    continue;
                }
                Step::Propose(seats) => {
                    State::Promised(Founding { cluster: ClusterId::new(self.rng.next_u64()), seats })
                }
                Step::Promise(founding) => State::Promised(founding),
                Step::Release => State::New,
                Step::Found(founding, server) => {
                    let (cluster, initial) = (founding.cluster, founding.list());
                    State::Member(Identity {
                        cluster,
                        server,
                        initial,
                        founding: Some(founding),
                        needs_format: true,
                    })
                }
                Step::Join(cluster, server, mut initial) => {
                    initial.insert(server, Entry { address: self.settings.address.clone(), votes: false });
                    State::Member(Identity { cluster, server, initial, founding: None, needs_format: false })
                }
            };
            self.store(state)?;
            if let State::Member(identity) = &self.record.state {
                tracing::info!(server = %identity.server, is_founder = identity.needs_format, "this replica has an id");
                return Ok(identity.clone());
            }
            since = Instant::now();
        }
    }

    /// Makes a state durable, and only then reports it.
    fn store(&mut self, state: State) -> Result<(), StorageError> {
        let attempt = self.record.seat.attempt + u64::from(state == State::New);
        let seat = Seat { disk: self.record.seat.disk, attempt, address: self.settings.address.clone() };
        let record = Record { seat, state };
        if record != self.record {
            self.file.write(&record)?;
            self.record = record;
        }
        self.board.update(|own| (own.seat.attempt, own.standing) = (attempt, standing(&self.record.state)));
        Ok(())
    }

    fn log(&self, awaited: Awaited, round: &Round) {
        let awaited = match awaited {
            Awaited::Ensemble => "an ensemble, because it must not found one, or has seen one".to_owned(),
            Awaited::Admission => "the leader of the ensemble; a majority of the voters must run".to_owned(),
            Awaited::Founders(present) => {
                format!("more replicas; {present} of {} are present", self.settings.voters)
            }
            Awaited::Promises => {
                "the other founders; if they are gone for good, empty the directory".to_owned()
            }
        };
        let failures = round.failures.iter().take(8).map(|(address, error)| format!("{address}: {error}"));
        tracing::warn!(unanswered = ?failures.collect::<Vec<_>>(), "this replica waits for {awaited}");
    }
}

fn first_report(settings: &Settings, record: &Record, run: u64) -> Report {
    let mut knows = BTreeSet::from([settings.address.clone(), record.seat.address.clone()]);
    match &record.state {
        State::New => {}
        State::Promised(founding) => knows.extend(founding.seats.iter().map(|seat| seat.address.clone())),
        State::Member(identity) => knows.extend(identity.initial.values().map(|entry| entry.address.clone())),
    }
    let seat = Seat { address: settings.address.clone(), ..record.seat };
    let Settings { voters, may_found, .. } = *settings;
    Report { run, seat, voters, may_found, is_checked: false, standing: standing(&record.state), knows }
}

fn standing(state: &State) -> Standing {
    match state.clone() {
        State::New => Standing::New,
        State::Promised(founding) => Standing::Promised(founding),
        State::Member(Identity { cluster, server, founding, .. }) => {
            Standing::Member(Membership::new(cluster, server, founding))
        }
    }
}

/// Gives a founder its first data: none, or that of a backup.
async fn prepare_founder(
    identity: &Identity,
    files: Arc<dyn FileSystem>,
    backup: Option<&Path>,
    platform: &dyn Platform,
) -> Result<(), StartError> {
    let (options, backup) =
        (platform.file_options(identity.cluster, identity.server), backup.map(Path::to_owned));
    let founding = FoundingOptions::default().voters(to_ensemble(&identity.initial).voters());
    let prepare = move || match backup {
        Some(backup) => backup::restore_with(backup, files, &options, &founding).map(drop),
        None => Ok(FileStorage::format_on(files, &options)?),
    };
    match off_the_runtime(platform, prepare).await? {
        // An earlier start got this far. If its restore is incomplete, the server does not vote until it has the data.
        Ok(()) | Err(BackupError::Storage(StorageError::NotEmpty(_))) => Ok(()),
        Err(BackupError::Storage(error)) => Err(error.into()),
        Err(error) => Err(error.into()),
    }
}

/// Runs work that may wait long for the disk.
async fn off_the_runtime<T: Send + 'static>(
    platform: &dyn Platform,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, EmbedError> {
    if platform.has_threads() {
        Ok(tokio::task::spawn_blocking(work).await.map_err(io::Error::from)?)
    } else {
        Ok(work())
    }
}
