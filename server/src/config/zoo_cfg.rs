use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate::types::{HostPort, ServerLine};
use quorate_zookeeper::words::WordSet;

/// A parsed `zoo.cfg`: typed, complete and free of contradictions. It depends only on the file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ZooCfg {
    /// The path of the file, as the user wrote it.
    pub file: Arc<str>,
    /// `dataDir`: contains `myid` and the subdirectory `quorate`, which holds the snapshots, and also the log unless
    /// `dataLogDir` names another directory.
    pub data_dir: PathBuf,
    /// `dataLogDir`: the directory of the log, if it is a separate one.
    pub data_log_dir: Option<PathBuf>,
    /// `tickTime`.
    pub tick: Duration,
    /// `initLimit`, in ticks.
    pub init_limit: u32,
    /// `syncLimit`, in ticks.
    pub sync_limit: u32,
    /// `minSessionTimeout`; 2 ticks by default.
    pub session_min: Duration,
    /// `maxSessionTimeout`; 20 ticks by default.
    pub session_max: Duration,
    /// `znode.container.checkIntervalMs`, if set: how long an empty container is kept.
    pub container_grace: Option<Duration>,
    /// `readonlymode.enabled`: whether a server without a quorum serves reads to clients that allow read-only mode.
    pub read_only_mode: bool,
    /// The members by server id, from the `server.*`, `group.*` and `weight.*` keys.
    pub servers: BTreeMap<u64, EnsembleServer>,
    /// Whether this is a single server that runs standalone: there are no `server.` lines, or there is only one and
    /// `standaloneEnabled` is true.
    pub standalone: bool,
    /// `peerType`, if set: whether this server is an observer.
    pub peer_type: Option<bool>,
    /// `clusterId`: distinguishes this ensemble from others; 1 by default. Only quorate has this key.
    pub cluster: u64,
    /// How the servers authenticate each other.
    pub peers: PeerSecurity,
    /// `quorumListenOnAllIPs`.
    pub listen_on_all: bool,
    /// The ports and limits for clients.
    pub clients: Clients,
    /// The settings of the storage.
    pub storage: StorageSettings,
    /// `4lw.commands.whitelist`: the four-letter words that are allowed.
    pub words: WordSet,
    /// `extendedTypesEnabled`: whether ZooKeeper clients can create nodes with a time to live. It does not restrict
    /// quorate's own clients.
    pub extended_types: bool,
    /// `reconfigEnabled`: whether ZooKeeper clients can change the members of the ensemble, if they have permission.
    /// quorate's own clients need only the permission, unless the file sets the key to false.
    pub reconfig: bool,
    /// `DigestAuthenticationProvider.superDigest`: the identity of the super user. Only ZooKeeper clients can use it.
    pub super_digest: Option<String>,
    /// `X509AuthenticationProvider.superUser`: the subject of the certificate that makes a client the super user.
    pub super_subject: Option<String>,
    /// `admin.*`: the address of the admin server, or `None` if it is disabled.
    pub admin: Option<HostPort>,
    /// `backup.*`: the settings for scheduled backups, if they are enabled. Only quorate has these keys.
    pub backups: Option<BackupSettings>,
    /// `metricsProvider.*`: the address of a port for metrics only, if one is configured.
    pub metrics: Option<HostPort>,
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
    Tls(KeyFiles),
}

/// PEM files for TLS.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyFiles {
    /// The file with the private key and its certificate chain.
    pub keys: PathBuf,
    /// The file with the trusted CA certificates.
    pub authorities: Option<PathBuf>,
}

/// The ports and limits for clients.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Clients {
    /// `clientPort` and `clientPortAddress`.
    pub plain: Option<Listen>,
    /// `secureClientPort` and `secureClientPortAddress`.
    pub secure: Option<SecureListen>,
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

/// An address to listen at.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Listen {
    /// The host, or `None` for every address of the machine.
    pub host: Option<String>,
    /// The port.
    pub port: u16,
}

/// An address to listen at with TLS.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SecureListen {
    /// The address.
    pub listen: Listen,
    /// The key and the certificates.
    pub keys: KeyFiles,
    /// Whether clients must present a certificate.
    pub client_auth: ClientAuth,
}

/// `ssl.clientAuth`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClientAuth {
    /// Clients must present a certificate; the default.
    Need,
    /// Clients may present a certificate.
    Want,
    /// Clients are not asked for a certificate.
    None,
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
