//! The settings of a server, as types.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate::types::{HostPort, ServerLine};
use quorate_zookeeper::words::WordSet;

use super::admin::AdminSettings;
use super::client_port::{ClientPort, Listen};
use super::java::JavaRestriction;
use super::login::LoginSettings;
use super::stores::{ClientAuth, ClientTlsSettings, Stores};

/// All that a `zoo.cfg` and its Java properties configure, by subject.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ServerSettings {
    /// The path of the file, as the user wrote it.
    pub(crate) file: Arc<str>,
    /// All settings as lines, without their secrets.
    pub(crate) text: String,
    /// `dataDir`: contains `myid` and the subdirectory `quorate`, which holds the snapshots, and also the log unless
    /// `dataLogDir` names another directory.
    pub(crate) data_dir: PathBuf,
    /// `dataLogDir`: the directory of the log, if it is a separate one.
    pub(crate) data_log_dir: Option<PathBuf>,
    pub(crate) storage: StorageSettings,
    pub(crate) timing: TimingSettings,
    pub(crate) ensemble: EnsembleSettings,
    pub(crate) clients: Clients,
    pub(crate) features: FeatureSettings,
    pub(crate) tls: TlsSettings,
    pub(crate) login: LoginSettings,
    pub(crate) admin: AdminSettings,
    /// `backup.*`: the settings for scheduled backups, if they are enabled. Only quorate has these keys.
    pub(crate) backups: Option<BackupSettings>,
    /// `metricsProvider.*`: the address of a port for metrics only, if one is configured.
    pub(crate) metrics: Option<HostPort>,
}

impl ServerSettings {
    /// Returns the keys of the optional features that are on, separated by commas, or `None` if none is.
    pub(crate) fn enabled_features(&self) -> Option<String> {
        let switches = [
            ("answerBeforeLocalSync", self.features.answers_before_local_sync),
            ("audit.enable", self.features.audits),
            ("extendedTypesEnabled", self.features.extended_types),
            ("readonlymode.enabled", self.features.read_only_mode),
            ("reconfigEnabled", self.ensemble.reconfig == Some(true)),
        ];
        let keys: Vec<_> = switches.into_iter().filter(|(_, is_on)| *is_on).map(|(key, _)| key).collect();
        (!keys.is_empty()).then(|| keys.join(", "))
    }
}

/// The tick, and the timeouts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct TimingSettings {
    /// `tickTime`.
    pub(crate) tick: Duration,
    /// `initLimit`, in ticks.
    pub(crate) init_limit: u32,
    /// `syncLimit`, in ticks.
    pub(crate) sync_limit: u32,
    /// `minSessionTimeout`; 2 ticks by default.
    pub(crate) session_min: Duration,
    /// `maxSessionTimeout`; 20 ticks by default.
    pub(crate) session_max: Duration,
    /// `znode.container.checkIntervalMs`, if set: how long an empty container is kept.
    pub(crate) container_grace: Option<Duration>,
}

/// The members, and how they reach each other.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct EnsembleSettings {
    /// The members by server id, from the `server.*`, `group.*` and `weight.*` keys.
    pub(crate) servers: BTreeMap<u64, EnsembleServer>,
    /// Whether this is a single server that runs standalone: there are no `server.` lines, or there is only one and
    /// `standaloneEnabled` is true.
    pub(crate) standalone: bool,
    /// `dynamicConfigFile`: the file with the `server.` lines, if it is a separate one.
    pub(crate) dynamic_file: Option<PathBuf>,
    /// `peerType`, if set: whether this server is an observer.
    pub(crate) peer_type: Option<bool>,
    /// `clusterId`: distinguishes this ensemble from others; 1 by default. Only quorate has this key.
    pub(crate) cluster: u64,
    pub(crate) security: PeerSecurity,
    /// `quorumListenOnAllIPs`.
    pub(crate) listen_on_all: bool,
    /// `reconfigEnabled`, if set or implied by `skipACL`. ZooKeeper clients can change the members only if it is true, and quorate's own clients
    /// unless it is false. Both need the permission too.
    pub(crate) reconfig: Option<bool>,
}

/// The features that an operator can switch on or off.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct FeatureSettings {
    /// `readonlymode.enabled`: whether a server without a quorum serves reads to clients that allow read-only mode.
    pub(crate) read_only_mode: bool,
    /// `4lw.commands.whitelist`: the four-letter words that are allowed.
    pub(crate) words: WordSet,
    /// `extendedTypesEnabled`: whether ZooKeeper clients can create nodes with a time to live. It does not restrict
    /// quorate's own clients.
    pub(crate) extended_types: bool,
    /// Whether `enforceQuota` is set to false.
    pub(crate) ignores_quotas: bool,
    /// `leaderGivesWay`: whether a leader hands over to a voter with clearly better links.
    pub(crate) gives_way: bool,
    /// `answerBeforeLocalSync`: whether a write is answered without waiting for this server's own disk.
    pub(crate) answers_before_local_sync: bool,
    /// `keepClientsDuringElection`: whether clients stay connected while the ensemble replaces its leader.
    pub(crate) keeps_clients: bool,
    /// `audit.enable`.
    pub(crate) audits: bool,
}

/// The TLS of the ports for clients.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct TlsSettings {
    /// The TLS of the secure client port, and of the other one if `has_unified_port`.
    pub(crate) clients: Option<ClientTlsSettings>,
    /// `client.portUnification`.
    pub(crate) has_unified_port: bool,
    pub(crate) java_restrictions: Vec<JavaRestriction>,
}

/// One server of the ensemble.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EnsembleServer {
    /// Its `server.` line.
    pub line: ServerLine,
    /// The weight of its vote; 1 by default.
    pub weight: u32,
    /// Its group, or 0 if there are no groups.
    pub group: u32,
}

/// How the servers of an ensemble authenticate each other.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PeerSecurity {
    /// No authentication is configured. This is valid only if all servers are on this machine.
    Unspecified,
    /// `quorumInsecureTrustedNetwork=true`, a key that only quorate has.
    TrustedNetwork,
    /// `sslQuorum=true`.
    Tls(Box<Stores>),
}

impl PeerSecurity {
    pub(crate) fn stores(&self) -> Option<&Stores> {
        if let Self::Tls(stores) = self { Some(stores) } else { None }
    }
}

/// The ports and limits for clients.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Clients {
    /// What the file says about the port without TLS.
    pub(crate) plain_setting: ClientPort,
    /// Where the port without TLS is opened. In a [`ServerPlan`](super::ServerPlan), the server's own line counts too.
    pub plain: Option<Listen>,
    /// `secureClientPort` and `secureClientPortAddress`.
    pub secure: Option<Listen>,
    /// `maxClientCnxns`: the maximum number of connections from one address; 0 for no limit.
    pub per_address: u32,
    /// `maxCnxns`: the maximum number of connections in total. With 0, only the limit of open files and a fixed limit
    /// of 100,000 apply.
    pub total: u32,
    /// `clientPortListenBacklog`: how many connections may wait to be accepted. The system may have a lower limit.
    pub backlog: u32,
    /// `jute.maxbuffer`, in bytes.
    pub max_buffer: u32,
    /// `maxRequestWork`: the work budget of one request, in units of work, if set. Only quorate has
    /// this key.
    pub request_work: Option<u32>,
    /// `maxWatchEvents`, if set: how many watch events one write, or a backlog of writes, may cause on this server.
    /// Above this limit, the clients with the most events are disconnected. Only quorate has this key.
    pub watch_events: Option<u32>,
    /// `maxClientWatches`: how many watches one client may have, if set. Only quorate has this key.
    pub watches: Option<u32>,
    /// `maxWatchedPathsInKb`: the limit for the total size of all watched paths in KiB, if set. Above it, only clients
    /// that watch little can add watches. Only quorate has this key.
    pub watched_kib: Option<u32>,
    /// `maxClientIdentities`: how many identities one client may have, if set. Only quorate has this key.
    pub identities: Option<u32>,
}

/// The settings of the storage.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StorageSettings {
    /// `snapCount`: the number of transactions after which a snapshot is due. A large tree is saved less often; see
    /// `Limits::snapshot_every`.
    pub snapshot_every: u32,
    /// `snapSizeLimitInKb`: after how many KiB of transactions a snapshot is due, if set; 0 for no limit. A large tree
    /// is saved less often; see `Limits::snapshot_len`.
    pub snapshot_kib: Option<u32>,
    /// `autopurge.snapRetainCount`: how many snapshots are kept.
    pub snapshots_kept: u32,
    /// `preAllocSize`, in KiB, if set.
    pub preallocate_kib: Option<u32>,
    /// `commitLogCount`: how many log entries are kept in memory for learners, if set.
    pub log_window: Option<u32>,
    /// `db.autocreate`, if set: whether a server without data may vote.
    pub autocreate: Option<bool>,
}

/// The settings for scheduled backups.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BackupSettings {
    /// `backup.dir`: the directory for the backup files. It must exist.
    pub dir: PathBuf,
    /// `backup.interval`: the time between two backups. `zoo.cfg` specifies it in hours.
    pub interval: Duration,
    /// `backup.retainCount`: how many backups of this server are kept.
    pub kept: usize,
}

impl ServerSettings {
    /// Returns whether the admin server may show nodes to a caller without the key. That caller must have authenticated, or be able to
    /// read the nodes at one of the ports in `clients` anyway.
    pub(crate) fn admin_shows_nodes(&self, clients: &Clients) -> bool {
        let Some(address) = &self.admin.address else { return false };
        if self.admin.needs_certificate() || !self.admin.users.is_empty() {
            return true;
        }
        let secure = match &self.tls.clients {
            Some(tls) if tls.client_auth != ClientAuth::Need => clients.secure.as_ref(),
            _ => None,
        };
        let is_as_reachable =
            |port: &Listen| address.is_loopback() || port.only_host().is_none_or(|host| host == address.host);
        self.login.required_schemes.is_empty() && clients.plain.iter().chain(secure).any(is_as_reachable)
    }
}
