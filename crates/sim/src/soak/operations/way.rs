//! The ways to start a server.

use std::collections::BTreeMap;
use std::future::ready;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate::backup::BackupSchedule;
use quorate::hooks::{bootstrap_as_with_zoo_cfg, simulate_machines, simulated_platform};
use quorate::node::Node;
use quorate::peer::{Ensemble, Limits, PeerConfig, Timing};
use quorate::service::BoxError;
use quorate::storage::{FileStorage, MemoryStorage, Storage};
use quorate::transport::tcp::Security;
use quorate::types::{SeededRng, ServerId};
use quorate::{Server, ServerBuilder};

use super::CLUSTER;
use super::own_parts::{self, ByAddress};
use super::release::Release;
use crate::Host;
use crate::soak::deployment::serve_http;
use crate::soak::draws::DrawnSettings;
use crate::world::host::Starting;

/// The longest session timeout, and so the time that a restore waits for old locks.
pub(super) const SESSION_MAX: Duration = Duration::from_secs(4);

/// The file with which replicas found an ensemble.
pub(super) const BACKUP: &str = "backup";

/// The settings of scheduled backups.
pub(super) const BACKUP_INTERVAL: Duration = Duration::from_secs(2);
pub(super) const KEPT_BACKUPS: usize = 2;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Way {
    pub(super) list: Listing,
    pub(super) parts: Parts,
}

/// How a server learns of the others.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Listing {
    Seeds,
    /// A fixed list, whose addresses are not in the `Ensemble`. The builder gets them with `members`, a `Node` in its transport.
    Members,
    /// A whole configuration, with addresses.
    Config,
}

/// What a server is made of.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Parts {
    /// The builder, with a port and files.
    Usual,
    Http,
    OwnStorage,
    OwnTransport,
    /// `Node::start`, with quorate's links and files.
    Node,
}

/// A member in a list.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Entry {
    pub(super) port: u16,
    pub(super) votes: bool,
}

/// The members by their numbers, which are those of their hosts. With a fixed list they are also their ids.
pub(super) type List = BTreeMap<u64, Entry>;

/// The settings that an operator gives to all servers alike.
#[derive(Clone, Debug)]
pub(super) struct Settings {
    pub(super) way: Way,
    /// With seeds: the seeds, and the server's own port.
    pub(super) list: List,
    /// The setting `voters` of replicas.
    pub(super) voters: usize,
    pub(super) dir: String,
    pub(super) may_found: bool,
    pub(super) waits_for_sync: bool,
    pub(super) ends_previous_session: bool,
    pub(super) founds_from_backup: bool,
    /// The directory of the scheduled backups.
    pub(super) backups: Option<String>,
    /// The bytes that the secret and the other secret repeat.
    pub(super) secrets: (Option<u8>, Option<u8>),
    pub(super) release: Option<Release>,
    /// The optional settings and the slow disk, which differ between the hosts.
    pub(super) drawn: DrawnSettings,
}

impl Way {
    /// How the binary starts with a `zoo.cfg`.
    pub(super) const BINARY: Self = Self { list: Listing::Config, parts: Parts::Node };

    /// Returns all combinations that the library accepts.
    pub(super) fn all() -> impl Iterator<Item = Self> {
        let parts = [Parts::Usual, Parts::Http, Parts::OwnStorage, Parts::OwnTransport, Parts::Node];
        let lists = [Listing::Seeds, Listing::Members, Listing::Config];
        let all = lists.into_iter().flat_map(move |list| parts.map(|parts| Self { list, parts }));
        all.filter(|way| {
            !way.has_seeds() || matches!(way.parts, Parts::Usual | Parts::Http | Parts::OwnStorage)
        })
    }

    pub(super) fn draw(rng: &mut SeededRng) -> Self {
        let is_binary = rng.chance(1, 8);
        match Self::all().min_by_key(|_| rng.next_u64()) {
            Some(way) if !is_binary => way,
            _ => Self::BINARY,
        }
    }

    pub(super) fn has_seeds(self) -> bool {
        self.list == Listing::Seeds
    }
}

pub(super) fn host_name(number: u64) -> String {
    format!("s{number}.app")
}

pub(super) fn addresses(list: &List) -> BTreeMap<u64, String> {
    list.iter().map(|(number, entry)| (*number, format!("{}:{}", host_name(*number), entry.port))).collect()
}

/// Returns the list as an ensemble without addresses.
pub(super) fn roles(list: &List) -> Ensemble {
    let with = |votes| list.iter().filter(move |(_, it)| it.votes == votes).map(|(id, _)| ServerId::new(*id));
    Ensemble::majority(with(true)).with_observers(with(false))
}

/// Returns the list as an ensemble with addresses.
pub(super) fn lines(list: &List) -> Ensemble {
    let parse = |(id, address)| Some((ServerId::new(id), format!("{address}:3888").parse().ok()?));
    let lines = addresses(list).into_iter().filter_map(parse);
    lines.fold(roles(list), |ensemble, (server, line)| ensemble.with_address(server, line))
}

impl Settings {
    /// Starts the server on the host with this number. Only the builder returns a `Server`.
    pub(super) async fn start(
        &self,
        number: u64,
        host: &Host,
        memory: MemoryStorage,
    ) -> Result<(Node, Option<Server>), BoxError> {
        let port = self.list.get(&number).ok_or("the server is not in its own list")?.port;
        if let Some(delay) = self.drawn.sync_delay(number) {
            host.disk(&self.dir).set_sync_delay(delay);
        }
        let builder = match self.way.parts {
            Parts::Node => return Ok((self.start_node(number, port, host)?, None)),
            Parts::OwnTransport => self.builder(number)?.transport(Arc::new(ByAddress::start(number, port)?)),
            Parts::OwnStorage if self.way.has_seeds() => {
                self.secured(self.builder(number)?).open_storage(move |_, _| ready(Ok(memory.clone())))
            }
            Parts::OwnStorage => self.secured(self.builder(number)?).storage(Arc::new(memory)),
            Parts::Usual => self.secured(self.builder(number)?),
            Parts::Http => self.secured(self.builder(number)?).streams(serve_http(port)?),
        };
        let server = builder.start().await?;
        Ok((server.node().clone(), Some(server)))
    }

    fn builder(&self, number: u64) -> Result<ServerBuilder, BoxError> {
        let builder = Server::builder(&self.dir);
        let addresses = addresses(&self.list);
        let builder = match self.way.list {
            Listing::Seeds => {
                let builder = if self.founds_from_backup { builder.found_from(BACKUP) } else { builder };
                builder
                    .address(addresses.get(&number).cloned().unwrap_or_default())
                    .seeds(addresses.into_values())
                    .voters(self.voters)
                    .replace_after(Duration::from_secs(10))
            }
            Listing::Members => {
                let observers = self.list.iter().filter(|(_, entry)| !entry.votes).map(|(id, _)| *id);
                builder.members(number, addresses).observers(observers)
            }
            Listing::Config => builder.config(self.config(number)?.into()),
        };
        let builder = self.release.into_iter().fold(builder, Release::add_to);
        let builder = match &self.backups {
            Some(dir) => {
                builder.backups(BackupSchedule::new(dir).interval(BACKUP_INTERVAL).keep(KEPT_BACKUPS))
            }
            None => builder,
        };
        let builder = self.drawn.of_server(number).add_to(builder);
        let builder = builder.may_found(self.may_found).waits_for_sync(self.waits_for_sync);
        Ok(builder.end_previous_session(self.ends_previous_session).timing(timing()).limits(limits()))
    }

    fn secured(&self, builder: ServerBuilder) -> ServerBuilder {
        match self.secrets {
            (None, _) => builder.security(Security::InsecureTrustedNetwork),
            (Some(secret), None) => builder.secret([secret; 32]),
            (Some(secret), Some(other)) => builder.secret([secret; 32]).other_secret([other; 32]),
        }
    }

    fn config(&self, number: u64) -> Result<PeerConfig, BoxError> {
        let ensemble = if self.way.list == Listing::Config { lines(&self.list) } else { roles(&self.list) };
        let seed = simulated_platform().ok_or("this is no host")?.entropy()?;
        Ok(PeerConfig::new(CLUSTER, ServerId::new(number), ensemble, seed))
    }

    fn start_node(&self, number: u64, port: u16, host: &Host) -> Result<Node, BoxError> {
        let platform = simulated_platform().ok_or("this is no host")?;
        let mut config = self.config(number)?;
        config.timing = timing();
        config.limits = limits();
        config.set_founds_when_all_are_new(self.may_found);
        if self.may_found && self.way == Way::BINARY {
            bootstrap_as_with_zoo_cfg(&mut config);
        }
        config.set_waits_for_sync(self.waits_for_sync);
        self.drawn.of_server(number).apply_to(&mut config);
        if let Some(release) = self.release {
            config.set_machines(release.machines());
        }
        simulate_machines(&mut config);
        let peers = addresses(&self.list).into_iter().map(|(id, at)| (ServerId::new(id), at)).collect();
        let transport = Arc::new(own_parts::links(number, port, &peers)?);
        let dir = Path::new(&self.dir);
        let options = platform.file_options(CLUSTER, config.server);
        let mut storage: Arc<dyn Storage> =
            Arc::new(FileStorage::open_inline(platform.directory(dir)?, options)?);
        let starting =
            Starting { config: &config, list: Some(&peers), dir: Some(dir), storage: &mut storage };
        let monitor = host.observe(starting).ok_or("the world has ended")?;
        let (node, driver) =
            Node::start_monitored(config.into(), transport, storage, platform.clock()?, monitor)?;
        tokio::spawn(driver);
        Ok(node)
    }
}

fn timing() -> Timing {
    Timing { session_max: SESSION_MAX, ..Timing::default() }
}

/// Returns limits with which each world takes snapshots and purges its logs.
fn limits() -> Limits {
    Limits { snapshot_every: 40, log_window: 20, ..Limits::default() }
}
