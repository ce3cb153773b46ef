//! Parses and validates the settings of a `zoo.cfg`, both individually and for consistency with each other.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_zookeeper::words::{Word, WordSet};

use super::java::JavaFlags;
use super::server_settings::{
    BackupSettings, Clients, EnsembleServer, EnsembleSettings, FeatureSettings, PeerSecurity, ServerSettings,
    StorageSettings, TimingSettings, TlsSettings,
};
use super::settings::{Settings, Spelling};
use super::stores::{self, ClientTlsSettings};
use super::{
    ClientPort, Entry, HostPort, Listen, Problem, Properties, Warning, admin, ensemble, flags, java_tls,
    login,
};

/// The default listen backlog. It is large because all clients connect at once when a server restarts. A client that
/// does not fit into the backlog waits a whole second before it tries again.
const DEFAULT_BACKLOG: u32 = 4_096;
/// ZooKeeper's default for `jute.maxbuffer`.
const DEFAULT_MAX_BUFFER: u32 = 0xf_ffff;
/// The upper bound for `jute.maxbuffer`: servers cannot replicate larger node data.
const LARGEST_MAX_BUFFER: u32 = 4 << 20;
/// The upper bound for `tickTime`, in milliseconds: one hour. A longer tick is surely a mistake.
const MAX_TICK: i64 = 3_600_000;
/// The numbers that ZooKeeper can read.
const JAVA_INT: RangeInclusive<i64> = i32::MIN as i64..=i32::MAX as i64;

/// Returns `dynamicConfigFile`: the path of a separate file with the `server.` lines, if set.
pub(crate) fn dynamic_file(properties: &Properties) -> Option<PathBuf> {
    let last = properties.entries().iter().rev().find(|entry| entry.key == "dynamicConfigFile")?;
    (!last.value.is_empty()).then(|| PathBuf::from(&last.value))
}

/// All that a configuration says. Its settings are complete and valid only if there are no problems.
pub(crate) struct Parsed {
    pub(crate) settings: ServerSettings,
    pub(crate) problems: Vec<Problem>,
    pub(crate) warnings: Vec<Warning>,
}

impl Parsed {
    /// As in ZooKeeper, the file overrides the Java properties.
    pub(crate) fn new(
        file: &str,
        properties: &Properties,
        dynamic: Option<&Properties>,
        java: &JavaFlags,
    ) -> Self {
        let mut settings = Settings::new(file, properties);
        for entry in properties.entries().iter().chain(dynamic.into_iter().flat_map(Properties::entries)) {
            settings.check_encoding(entry);
        }
        flags::add(&mut settings, java);
        let mut server = server(&mut settings, dynamic, java);
        server.tls.java_restrictions = java_tls::restrictions(&server, java);
        let (problems, warnings) = settings.finish();
        Self { settings: server, problems, warnings }
    }
}

fn server(settings: &mut Settings, dynamic: Option<&Properties>, java: &JavaFlags) -> ServerSettings {
    let (servers, standalone) = ensemble::parse_ensemble(settings, dynamic);
    let data_dir = data_dir(settings).unwrap_or_default();
    let timing = timing(settings, !standalone);
    let clients = clients(settings, &servers);
    let login = login::parse(settings, java);
    let ensemble = EnsembleSettings {
        security: peers(settings, &servers, standalone),
        servers,
        standalone,
        dynamic_file: settings.text("dynamicConfigFile").map(PathBuf::from),
        peer_type: peer_type(settings),
        cluster: settings
            .number("clusterId", "a number", 0..=i64::MAX)
            .map_or(1, |(id, _)| id.unsigned_abs()),
        listen_on_all: settings.flag("quorumListenOnAllIPs").unwrap_or(false),
        // quorate's own clients need only the permission, which `skipACL` gives to all of them.
        reconfig: settings.flag("reconfigEnabled").or(login.skips_acls.then_some(false)),
    };
    check_election_algorithm(settings);
    ServerSettings {
        file: Arc::clone(settings.file()),
        text: settings.lines(),
        data_dir,
        data_log_dir: settings.text("dataLogDir").map(PathBuf::from),
        storage: storage(settings),
        features: features(settings),
        tls: tls(settings, &clients),
        admin: admin::parse(settings, login.digest_algorithm),
        backups: backups(settings),
        metrics: metrics(settings),
        timing,
        ensemble,
        clients,
        login,
    }
}

fn data_dir(settings: &mut Settings) -> Option<PathBuf> {
    let data_dir = settings.text("dataDir").map(PathBuf::from);
    if data_dir.is_none() {
        let file = Arc::clone(settings.file());
        settings.problem(Problem::missing(
            &file,
            "dataDir is not set",
            "write dataDir=/var/lib/quorate, or another directory that no other server uses",
        ));
    }
    data_dir
}

fn timing(settings: &mut Settings, in_ensemble: bool) -> TimingSettings {
    let tick = settings.number("tickTime", "milliseconds", 1..=MAX_TICK).map_or(3_000, |(tick, _)| tick);
    let tick = tick.unsigned_abs();
    let limit = i64::from(i32::MAX);
    let min = settings.number("minSessionTimeout", "milliseconds", -1..=limit).filter(|(min, _)| *min > 0);
    let max = settings.number("maxSessionTimeout", "milliseconds", -1..=limit).filter(|(max, _)| *max > 0);
    let session_min = min.as_ref().map_or(tick.saturating_mul(2), |(min, _)| min.unsigned_abs());
    let session_max = max.as_ref().map_or(tick.saturating_mul(20), |(max, _)| max.unsigned_abs());
    if session_min > session_max {
        let error = format!(
            "the minimum session timeout ({session_min} ms) is larger than the maximum ({session_max} ms)"
        );
        let fix = "write a minSessionTimeout no larger than maxSessionTimeout (by default 2 and 20 ticks)";
        if let Some((_, entry)) = min.or(max) {
            settings.problem(Problem::at(&entry, error, fix));
        }
    }
    let (init_limit, sync_limit) = limits(settings, in_ensemble);
    TimingSettings {
        tick: Duration::from_millis(tick),
        init_limit,
        sync_limit,
        session_min: Duration::from_millis(session_min),
        session_max: Duration::from_millis(session_max),
        container_grace: settings
            .count("znode.container.checkIntervalMs", "milliseconds", 1..=u32::MAX)
            .map(|millis| Duration::from_millis(millis.into())),
    }
}

fn limits(settings: &mut Settings, in_ensemble: bool) -> (u32, u32) {
    let mut limit = |key: &str, example: u32| {
        let is_set = settings.entry(key).is_some();
        let limit = settings.count(key, "ticks", 1..=1_000_000);
        if !is_set && in_ensemble {
            let file = Arc::clone(settings.file());
            let fix = format!("write {key}={example} (in ticks, the same on all servers)");
            settings.problem(Problem::missing(&file, format!("{key} is not set"), fix));
        }
        limit.unwrap_or(example)
    };
    (limit("initLimit", 10), limit("syncLimit", 5))
}

fn clients(settings: &mut Settings, servers: &BTreeMap<u64, EnsembleServer>) -> Clients {
    let host = settings.entry("clientPortAddress");
    let plain_setting = ClientPort {
        host: host.as_ref().map(|entry| entry.value.clone()),
        port: settings.port("clientPort"),
    };
    let plain = plain_setting.listen(None);
    let in_server_lines = servers.values().any(|server| server.line.client.is_some());
    if let (None, Some(host), false) = (plain_setting.port, &host, in_server_lines) {
        settings.problem(Problem::at(host, "clientPort is not set", "add clientPort=2181"));
    }
    let secure = secure(settings);
    if plain.is_none() && secure.is_none() && plain_setting.port.is_none() && !in_server_lines {
        settings.warn_file("clientPort is not set, so clients cannot connect; add clientPort=2181");
    }
    Clients {
        plain_setting,
        plain,
        secure,
        per_address: connection_limit(settings, "maxClientCnxns").unwrap_or(60),
        total: connection_limit(settings, "maxCnxns").unwrap_or(0),
        backlog: settings
            .number("clientPortListenBacklog", "a number of connections", JAVA_INT)
            .and_then(|(backlog, _)| u32::try_from(backlog).ok())
            .unwrap_or(DEFAULT_BACKLOG),
        max_buffer: max_buffer(settings),
        request_work: settings.count("maxRequestWork", "units of work", 1_000..=u32::MAX),
        watch_events: settings.count("maxWatchEvents", "events", 1_000..=u32::MAX),
        watches: settings.count("maxClientWatches", "watches", 1..=u32::MAX),
        watched_kib: settings.count("maxWatchedPathsInKb", "KiB", 1..=u32::MAX),
        identities: settings.count("maxClientIdentities", "identities", 1..=1_024),
    }
}

/// Parses a limit for connections. As in ZooKeeper, a negative one is no limit, like 0.
fn connection_limit(settings: &mut Settings, key: &str) -> Option<u32> {
    let (limit, _) = settings.number(key, "a number of connections", *JAVA_INT.start()..=u32::MAX.into())?;
    Some(u32::try_from(limit).unwrap_or(0))
}

/// Parses `jute.maxbuffer`. Installations often raise it far for long lists of children, which it does not limit here.
fn max_buffer(settings: &mut Settings) -> u32 {
    let Some((bytes, entry)) = settings.number("jute.maxbuffer", "bytes", 1_024..=i64::from(i32::MAX)) else {
        return DEFAULT_MAX_BUFFER;
    };
    if bytes > LARGEST_MAX_BUFFER.into() {
        settings.warn(
            &entry,
            format!("the value is lowered to {LARGEST_MAX_BUFFER}; it limits only writes, not responses"),
        );
    }
    u32::try_from(bytes).map_or(LARGEST_MAX_BUFFER, |bytes| bytes.min(LARGEST_MAX_BUFFER))
}

fn secure(settings: &mut Settings) -> Option<Listen> {
    let host = settings.text("secureClientPortAddress");
    let entry = settings.entry("secureClientPort");
    let port = settings.port("secureClientPort").filter(|port| *port != 0);
    let stores = stores::parse(settings, "ssl");
    let entry = entry?;
    let port = port?;
    stores::check_port(settings, &entry, stores.as_ref());
    stores.map(|_| Listen { host, port })
}

fn peers(settings: &mut Settings, servers: &BTreeMap<u64, EnsembleServer>, standalone: bool) -> PeerSecurity {
    let is_trusted = settings.flag("quorumInsecureTrustedNetwork").unwrap_or(false);
    let tls = settings.entry("sslQuorum");
    let use_tls = settings.flag("sslQuorum").unwrap_or(false);
    if let Some(entry) = settings.empty("sslQuorum") {
        settings.problem(Problem::at(
            &entry,
            "the value is missing",
            "write sslQuorum=true or sslQuorum=false",
        ));
    }
    let auth = settings.entry("ssl.quorum.clientAuth");
    let stores = stores::parse(settings, "ssl.quorum");
    if let (true, Some(tls)) = (use_tls, &tls) {
        if is_trusted {
            let fix = "remove one of the two lines";
            settings.problem(Problem::at(tls, "it contradicts quorumInsecureTrustedNetwork=true", fix));
        }
        if let Some(auth) = auth.filter(|auth| !auth.value.eq_ignore_ascii_case("need")) {
            settings.warn(&auth, "servers always require certificates from each other");
        }
        return match stores.filter(|stores| stores.trusted.is_some()) {
            Some(stores) => PeerSecurity::Tls(Box::new(stores)),
            None => {
                let fix = "write ssl.quorum.keyStore.location=/path/peer.pem (private key and certificates) and \
                     ssl.quorum.trustStore.location=/path/ca.pem (CA certificates)";
                settings.problem(Problem::at(tls, "the key store or the trust store is not set", fix));
                PeerSecurity::Unspecified
            }
        };
    }
    if is_trusted {
        return PeerSecurity::TrustedNetwork;
    }
    let remote = servers.values().find(|server| !server.line.quorum.is_loopback());
    if !standalone && let Some(remote) = remote {
        let file = Arc::clone(settings.file());
        let error = format!(
            "the servers are on several machines ({}), but nothing configures how they authenticate each other",
            remote.line.quorum.host
        );
        let fix = "write sslQuorum=true with ssl.quorum.keyStore.location and ssl.quorum.trustStore.location; or, if you trust \
                   every machine that can reach the quorum ports, write quorumInsecureTrustedNetwork=true";
        settings.problem(Problem::missing(&file, error, fix));
    }
    PeerSecurity::Unspecified
}

fn tls(settings: &mut Settings, clients: &Clients) -> TlsSettings {
    let for_clients = stores::parse(settings, "ssl");
    let unified = settings.enabled("client.portUnification");
    let protocols = settings.list("ssl.enabledProtocols");
    let suites = settings.list("ssl.ciphersuites");
    let client_auth = stores::client_auth(settings);
    if let Some(entry) = &unified {
        stores::check_port(settings, entry, for_clients.as_ref());
    }
    TlsSettings {
        clients: match for_clients {
            Some(stores) if clients.secure.is_some() || unified.is_some() => {
                Some(ClientTlsSettings { stores, client_auth, protocols, suites })
            }
            _ => None,
        },
        has_unified_port: unified.is_some(),
        java_restrictions: Vec::new(),
    }
}

fn peer_type(settings: &mut Settings) -> Option<bool> {
    let entry = settings.entry("peerType")?;
    match entry.value.to_ascii_lowercase().as_str() {
        "observer" => Some(true),
        "participant" => Some(false),
        _ => {
            settings.problem(Problem::at(&entry, "unknown value", "write observer or participant"));
            None
        }
    }
}

fn storage(settings: &mut Settings) -> StorageSettings {
    let kept = settings.number("autopurge.snapRetainCount", "a number of snapshots", JAVA_INT);
    if let Some((..3, entry)) = &kept {
        settings.warn(entry, "the value is raised to 3: at least 3 snapshots are kept, as in ZooKeeper");
    }
    // The value has no effect. ZooKeeper 3.10 allows a unit, as in `30m`.
    let is_off = |entry: &Entry| entry.value.starts_with(['0', '-']);
    if let Some(entry) = settings.entry("autopurge.purgeInterval").filter(is_off) {
        settings.warn(
            &entry,
            "old snapshots are always purged after a new one is saved; 0 does not disable that",
        );
    }
    StorageSettings {
        snapshot_every: settings.count("snapCount", "transactions", 0..=u32::MAX).unwrap_or(100_000).max(2),
        snapshot_kib: snapshot_kib(settings),
        snapshots_kept: kept.and_then(|(kept, _)| u32::try_from(kept).ok()).unwrap_or(3).max(3),
        preallocate_kib: settings
            .count("preAllocSize", "kibibytes", 1..=u32::MAX)
            .map(|kib| kib.min(1 << 20)),
        log_window: settings.count("commitLogCount", "entries", 0..=10_000_000).map(|entries| entries.max(1)),
        autocreate: autocreate(settings),
    }
}

/// Parses `db.autocreate`. As in ZooKeeper, an empty value is false.
fn autocreate(settings: &mut Settings) -> Option<bool> {
    let key = "db.autocreate";
    settings.has(key).then(|| settings.relaxed(key, Spelling::AnyCase("true")).is_some())
}

/// Parses `snapSizeLimitInKb`. As in ZooKeeper, 0 and negative numbers mean that there is no limit.
fn snapshot_kib(settings: &mut Settings) -> Option<u32> {
    let range = i64::from(i32::MIN)..=i64::from(u32::MAX);
    let (kib, entry) = settings.number("snapSizeLimitInKb", "kibibytes", range)?;
    if kib <= 0 {
        settings.warn(
            &entry,
            "without this limit, a server with large transactions may run out of memory when it restarts",
        );
    }
    u32::try_from(kib.max(0)).ok()
}

fn features(settings: &mut Settings) -> FeatureSettings {
    let read_only_mode = settings.flag("readonlymode.enabled").unwrap_or(false);
    FeatureSettings {
        read_only_mode,
        words: words(settings, read_only_mode),
        extended_types: settings.flag("extendedTypesEnabled").unwrap_or(false),
        audits: settings.enabled("audit.enable").is_some(),
        gives_way: settings.flag("leaderGivesWay").unwrap_or(true),
        answers_before_local_sync: settings.flag("answerBeforeLocalSync").unwrap_or(false),
        keeps_clients: settings.flag("keepClientsDuringElection").unwrap_or(true),
        ignores_quotas: settings.flag("enforceQuota") == Some(false),
    }
}

/// Returns the allowed four-letter words. As in ZooKeeper, `srvr` is always one of them. With read-only mode, so is `isro`: clients
/// use it to find a server that has a quorum.
fn words(settings: &mut Settings, read_only_mode: bool) -> WordSet {
    let words = listed_words(settings).with(Word::Srvr);
    if read_only_mode { words.with(Word::Isro) } else { words }
}

fn listed_words(settings: &mut Settings) -> WordSet {
    let Some(entry) = settings.entry("4lw.commands.whitelist") else { return WordSet::default() };
    let (words, unknown) = WordSet::parse(&entry.value);
    for word in unknown {
        settings.warn(&entry, format!("there is no four-letter word `{word}`"));
    }
    words
}

fn backups(settings: &mut Settings) -> Option<BackupSettings> {
    let hours = settings.count("backup.interval", "hours", 1..=24 * 365).unwrap_or(24);
    let kept = settings.count("backup.retainCount", "a number of backups", 1..=100_000).unwrap_or(7);
    let interval = Duration::from_secs(u64::from(hours) * 3_600);
    let dir = settings.text("backup.dir").map(PathBuf::from)?;
    Some(BackupSettings { dir, interval, kept: kept as usize })
}

fn metrics(settings: &mut Settings) -> Option<HostPort> {
    let provider = settings.entry("metricsProvider.className");
    let host = settings.text("metricsProvider.httpHost").unwrap_or_else(|| "0.0.0.0".to_owned());
    let port = settings.port("metricsProvider.httpPort").unwrap_or(7000);
    settings.entry("metricsProvider.exportJvmInfo");
    let provider = provider?;
    match provider.value.rsplit('.').next() {
        Some("PrometheusMetricsProvider") => Some(HostPort::new(host, port)),
        Some("DefaultMetricsProvider" | "NullMetricsProvider") => None,
        _ => {
            let fix = "metrics are at /metrics of the admin server; write \
                       org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider to give them their own port";
            settings.problem(Problem::at(&provider, "unknown metrics provider", fix));
            None
        }
    }
}

/// Checks `electionAlg`, which has only one valid value.
fn check_election_algorithm(settings: &mut Settings) {
    if let Some((_, entry)) =
        settings.number("electionAlg", "3", 0..=3).filter(|(algorithm, _)| *algorithm != 3)
    {
        settings.problem(Problem::at(&entry, "there is only one election algorithm", "remove the line"));
    }
}
