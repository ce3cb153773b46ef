//! What only programs of earlier releases use: the names that 0.1.0 had for today's items, and `ZooCfg`. Nothing in this crate
//! uses them.
//!
//! A module here is re-exported by the module of the same name. A renamed variant is a constant or a function.
#![expect(non_snake_case, non_upper_case_globals, reason = "constants and functions stand in for variants")]

mod admin {
    use std::sync::Arc;

    use crate::admin::Admin;

    #[doc(hidden)]
    impl Admin {
        #[deprecated(since = "0.1.2", note = "use `record_history`")]
        pub async fn look(self: Arc<Self>) {
            self.record_history().await;
        }
    }
}

pub(crate) mod config {
    use crate::config::{DataDirState, InvalidConfig, PeerSecurity, Problem, ServerPlan};

    pub use super::zoo_cfg::ZooCfg;

    #[deprecated(since = "0.1.2", note = "use `DataDirState`")]
    pub type Found = DataDirState;
    #[deprecated(since = "0.1.2", note = "use `ServerPlan`")]
    pub type Plan = ServerPlan;
    #[deprecated(since = "0.1.2", note = "use `InvalidConfig`")]
    pub type Refused = InvalidConfig;

    #[deprecated(since = "0.1.2", note = "use `InvalidConfig`")]
    pub fn Refused(problems: Vec<Problem>) -> InvalidConfig {
        InvalidConfig(problems)
    }

    #[doc(hidden)]
    impl PeerSecurity {
        #[deprecated(since = "0.1.2", note = "use `Unspecified`")]
        pub const Unsaid: Self = Self::Unspecified;
    }
}

pub(crate) mod process {
    use std::time::Duration;

    use crate::process::{WordError, send_four_letter_word};

    #[deprecated(since = "0.1.2", note = "use `send_four_letter_word`")]
    pub async fn ask(host: &str, port: u16, word: &str, limit: Duration) -> Result<String, WordError> {
        send_four_letter_word(host, port, word, limit).await
    }
}

pub(crate) mod run {
    use std::io;
    use std::path::Path;

    use crate::config::InvalidConfig;
    use crate::run::{Holder, RunError, RunningServer, find_holder};

    pub use super::zoo_cfg::{LoadedConfig, load};

    #[deprecated(since = "0.1.2", note = "use `RunError`")]
    pub type Failure = RunError;
    #[deprecated(since = "0.1.2", note = "use `LoadedConfig`")]
    pub type Loaded = LoadedConfig;
    #[deprecated(since = "0.1.2", note = "use `RunningServer`")]
    pub type Server = RunningServer;

    #[deprecated(
        since = "0.1.2",
        note = "use `find_holder`, which also reports a process that is not visible from here"
    )]
    pub fn running(data_dir: &Path) -> io::Result<Option<u32>> {
        match find_holder(data_dir)? {
            Holder::None => Ok(None),
            Holder::Process(id) => Ok(Some(id)),
            // `None` would claim that the directory is free.
            Holder::Invisible => Err(io::Error::new(
                io::ErrorKind::ResourceBusy,
                "a process that is not visible from here uses the directory",
            )),
        }
    }

    #[doc(hidden)]
    impl RunError {
        #[deprecated(since = "0.1.2", note = "use `EndedUnexpectedly`")]
        pub const Vanished: Self = Self::EndedUnexpectedly;

        #[deprecated(since = "0.1.2", note = "use `InvalidConfig`")]
        pub fn Refused(problems: InvalidConfig) -> Self {
            Self::InvalidConfig(problems)
        }
    }

    #[doc(hidden)]
    impl RunningServer {
        #[deprecated(since = "0.1.2", note = "use `wait_for_failure`")]
        pub async fn ended(&mut self) -> RunError {
            self.wait_for_failure().await
        }
    }
}

pub(crate) mod up {
    #[deprecated(since = "0.1.2", note = "use `UpOptions`")]
    pub type Options = crate::up::UpOptions;
}

/// The released form of the settings, and the functions that take it. `ZooCfg` is closed, so it lacks all newer settings.
mod zoo_cfg {
    use std::collections::BTreeMap;
    use std::path::{Path, PathBuf};
    use std::sync::Arc;
    use std::time::Duration;

    use quorate::node::{Clock, Node};
    use quorate_zookeeper::words::WordSet;
    use quorate_zookeeper::{DigestAlgorithm, Service};

    use crate::admin::Admin;
    use crate::config::java::JavaFlags;
    use crate::config::{
        self, AdminSettings, BackupSettings, ClientTlsSettings, Clients, DataDirState, EnsembleServer,
        EnsembleSettings, Entry, FeatureSettings, HostPort, InvalidConfig, JAAS, LoginSettings, Parsed,
        PeerSecurity, Problem, Properties, ServerPlan, ServerSettings, StorageSettings, Stores,
        TimingSettings, TlsSettings, Warning, printable,
    };
    use crate::error::RunError;
    use crate::observe::Counters;
    use crate::run::RunningServer;
    use crate::setup::{Setup, read_files};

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

    impl ZooCfg {
        /// Returns `dynamicConfigFile`: the path of a separate file with the `server.` lines, if set.
        #[must_use]
        pub fn dynamic_file(properties: &Properties) -> Option<PathBuf> {
            config::dynamic_file(properties)
        }

        /// Parses and validates the settings. `dynamic` are the settings of the [`dynamic_file`](Self::dynamic_file), if there is one.
        ///
        /// # Errors
        ///
        /// Returns all problems that were found. A `ZooCfg` cannot hold the settings for SASL, for the audit log and for a protected
        /// admin server. So these are refused too; [`run::main`](crate::run::main) supports them.
        pub fn read(
            file: &str,
            properties: &Properties,
            dynamic: Option<&Properties>,
        ) -> Result<(Self, Vec<Warning>), InvalidConfig> {
            let Parsed { settings, mut problems, mut warnings } =
                Parsed::new(file, properties, dynamic, &JavaFlags::default());
            let lost = properties.entries().iter().filter(|entry| is_lost(&settings, &entry.key));
            warnings.extend(lost.map(|Entry { key, place, .. }| Warning {
                place: Some(place.clone()),
                text: format!("`{}` has no effect: a `ZooCfg` cannot hold it", printable(key)),
            }));
            if loses_protection(&settings) {
                let error = "it enables a protection that a `ZooCfg` cannot hold";
                problems.push(Problem::missing(
                    &settings.file,
                    error,
                    "run the server with `quorate server`, or with `run::main`",
                ));
            }
            if problems.is_empty() {
                Ok((Self::of(settings), warnings))
            } else {
                Err(InvalidConfig(problems))
            }
        }

        fn of(settings: ServerSettings) -> Self {
            let ServerSettings { timing, ensemble, features, login, .. } = settings;
            Self {
                file: settings.file,
                data_dir: settings.data_dir,
                data_log_dir: settings.data_log_dir,
                tick: timing.tick,
                init_limit: timing.init_limit,
                sync_limit: timing.sync_limit,
                session_min: timing.session_min,
                session_max: timing.session_max,
                container_grace: timing.container_grace,
                read_only_mode: features.read_only_mode,
                servers: ensemble.servers,
                standalone: ensemble.standalone,
                peer_type: ensemble.peer_type,
                cluster: ensemble.cluster,
                peers: ensemble.security,
                listen_on_all: ensemble.listen_on_all,
                clients: settings.clients,
                storage: settings.storage,
                words: features.words,
                extended_types: features.extended_types,
                reconfig: ensemble.reconfig == Some(true),
                super_digest: login.super_digest,
                super_subject: login.super_subject,
                admin: settings.admin.address,
                backups: settings.backups,
                metrics: settings.metrics,
            }
        }

        /// Returns the settings, with the defaults for all that a `ZooCfg` cannot hold.
        fn into_settings(self) -> ServerSettings {
            let secure = self.clients.secure.as_ref();
            let tls = TlsSettings {
                clients: secure
                    .map(|secure| ClientTlsSettings::new(Stores::of(&secure.keys), secure.client_auth)),
                has_unified_port: false,
                peers: if let PeerSecurity::Tls(files) = &self.peers {
                    Some(Stores::of(files))
                } else {
                    None
                },
            };
            ServerSettings {
                file: self.file,
                text: String::new(),
                data_dir: self.data_dir,
                data_log_dir: self.data_log_dir,
                storage: self.storage,
                timing: TimingSettings {
                    tick: self.tick,
                    init_limit: self.init_limit,
                    sync_limit: self.sync_limit,
                    session_min: self.session_min,
                    session_max: self.session_max,
                    container_grace: self.container_grace,
                },
                ensemble: EnsembleSettings {
                    servers: self.servers,
                    standalone: self.standalone,
                    dynamic_file: None,
                    peer_type: self.peer_type,
                    cluster: self.cluster,
                    security: self.peers,
                    listen_on_all: self.listen_on_all,
                    reconfig: self.reconfig.then_some(true),
                },
                clients: self.clients,
                features: FeatureSettings {
                    read_only_mode: self.read_only_mode,
                    words: self.words,
                    extended_types: self.extended_types,
                    ignores_quotas: false,
                    gives_way: false,
                    answers_before_local_sync: false,
                    keeps_clients: false,
                    audits: false,
                },
                tls,
                login: LoginSettings {
                    super_digest: self.super_digest,
                    super_subject: self.super_subject,
                    ..LoginSettings::default()
                },
                admin: AdminSettings { address: self.admin, ..AdminSettings::default() },
                backups: self.backups,
                metrics: self.metrics,
            }
        }
    }

    /// Returns whether a [`ZooCfg`] loses this key, although [`loses_protection`] does not refuse it.
    fn is_lost(settings: &ServerSettings, key: &str) -> bool {
        let ends = [".keyLocation", "Store.password", "Store.passwordPath"];
        match key {
            "enforceQuota" => settings.features.ignores_quotas,
            "leaderGivesWay" => settings.features.gives_way,
            "answerBeforeLocalSync" => settings.features.answers_before_local_sync,
            "keepClientsDuringElection" => settings.features.keeps_clients,
            "skipACL" => settings.login.skips_acls,
            "ensembleAuthName" | "ssl.ciphersuites" | "ssl.enabledProtocols" | JAAS => true,
            _ => key.starts_with("superUser") || ends.iter().any(|end| key.ends_with(end)),
        }
    }

    /// Returns whether a server would be less protected with only a [`ZooCfg`].
    fn loses_protection(ServerSettings { features, tls, login, admin, .. }: &ServerSettings) -> bool {
        features.audits
            || tls.has_unified_port
            || admin.tls.is_some()
            || admin.forces_https
            || !admin.users.is_empty()
            || login.needs_sasl.is_some()
            || login.name_rules.is_some()
            || !login.required_schemes.is_empty()
            || login.digest_algorithm != DigestAlgorithm::Sha1
    }

    /// A configuration, combined with the files in the data directory that affect it.
    #[derive(Clone, Debug)]
    pub struct LoadedConfig {
        /// The settings of the configuration file.
        pub cfg: ZooCfg,
        /// How to run the server.
        pub plan: ServerPlan,
        /// Warnings for the operator.
        pub warnings: Vec<Warning>,
    }

    /// Reads a configuration file, its dynamic configuration file if it names one, and `myid`. Unlike [`main`](crate::run::main), it
    /// reads no Java properties.
    ///
    /// # Errors
    ///
    /// Returns an error if a file cannot be read, or if [`ZooCfg::read`] refuses the configuration.
    pub fn load(file: &Path) -> Result<LoadedConfig, RunError> {
        let (properties, dynamic) = read_files(file)?;
        let (cfg, warnings) = ZooCfg::read(&file.display().to_string(), &properties, dynamic.as_ref())?;
        let Setup { settings, plan, warnings } = Setup::new(cfg.into_settings(), warnings)?;
        Ok(LoadedConfig { cfg: ZooCfg::of(settings), plan, warnings })
    }

    impl ServerPlan {
        /// Creates the plan from the configuration and the state of the data directory. `seed` must be fresh entropy.
        ///
        /// # Errors
        ///
        /// Returns an error if `myid` does not match the configuration, or if the library does not accept the settings.
        pub fn new(cfg: &ZooCfg, data_dir: &DataDirState, seed: [u8; 32]) -> Result<Self, InvalidConfig> {
            Self::of(&cfg.clone().into_settings(), data_dir, seed)
        }
    }

    impl RunningServer {
        /// Binds the ports for clients, opens the storage and the transport to the other servers, and starts the node, in
        /// this order.
        ///
        /// # Errors
        ///
        /// Returns the error of the first step that failed. After an error, nothing is left running.
        pub async fn start(loaded: LoadedConfig) -> Result<Self, RunError> {
            let LoadedConfig { cfg, plan, warnings } = loaded;
            Self::start_with(Setup { settings: cfg.into_settings(), plan, warnings }).await
        }
    }

    impl Admin {
        /// Creates the admin server. It accepts no connections until [`serve`](Self::serve) is called.
        #[must_use]
        pub fn new(
            node: Node,
            service: Option<Service>,
            clock: Arc<dyn Clock>,
            counters: Arc<Counters>,
            cfg: ZooCfg,
            plan: ServerPlan,
        ) -> Arc<Self> {
            let setup = Setup { settings: cfg.into_settings(), plan, warnings: Vec::new() };
            Self::of(node, service, clock, counters, setup, None)
        }
    }
}
