//! Decides which settings of the builder can be combined, and parses them into the settings of the node and three choices.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use super::{OpenStorage, ServerBuilder};
use crate::backup::BackupSchedule;
use crate::consensus::Founders;
use crate::node::NodeConfig;
use crate::peer::{Ensemble, PeerConfig};
use crate::server::StartError;
use crate::storage::{Storage, StorageError};
use crate::transport::Transport;
use crate::transport::links::Security;
use crate::transport::streams::Streams;
use crate::types::{ClusterId, ServerId};

/// The choices of the host. The start checks their values where it uses them.
pub(in crate::server) struct Setup {
    /// Its identity is a placeholder, unless the members come from the `config`.
    node: NodeConfig,
    members: Members,
    network: Network,
    store: Store,
}

impl Setup {
    /// Parses the settings. Of several mistakes, reports the first in the order of this function.
    pub(in crate::server) fn parse(builder: &mut ServerBuilder) -> Result<Self, StartError> {
        check_missing_secret(builder)?;
        if let Some(mistake) = builder.backup_schedule.as_ref().and_then(BackupSchedule::mistake) {
            return Err(StartError::Settings(mistake.to_owned()));
        }
        if let Some(for_seeds) = setting_for_seeds(builder)
            && let Some(other) = setting_for_list(builder).or(setting_with_fixed_id(builder))
        {
            return Err(conflict(for_seeds, other));
        }
        let store = Store::parse(builder)?;
        let members = Members::parse(builder)?;
        let network = Network::parse(builder)?;
        Ok(Self { node: node_settings(builder, &members)?, members, network, store })
    }

    pub(in crate::server) fn node(&self) -> &NodeConfig {
        &self.node
    }

    pub(in crate::server) fn members(&self) -> &Members {
        &self.members
    }

    pub(in crate::server) fn network(&self) -> &Network {
        &self.network
    }

    pub(in crate::server) fn store(&self) -> &Store {
        &self.store
    }

    /// Returns whether the server uses code of the host that may need the host's runtime.
    pub(in crate::server) fn has_parts_of_host(&self) -> bool {
        match &self.network {
            Network::Custom { .. } => true,
            Network::Links(PortSetup { binding: Binding::Streams(streams), .. }) if !streams.is_http => true,
            Network::Links(_) => self.store.is_custom(),
        }
    }
}

/// How a server learns its id and the other members.
pub(in crate::server) enum Members {
    /// From the replicas that its seeds lead to. This is the default, so the seeds may be missing.
    Seeds,
    List(MemberList),
    /// From the `config`, which has a fixed list too.
    Config,
}

pub(in crate::server) struct MemberList {
    pub(in crate::server) cluster: ClusterId,
    pub(in crate::server) own: ServerId,
    pub(in crate::server) addresses: BTreeMap<ServerId, String>,
    pub(in crate::server) observers: BTreeSet<ServerId>,
}

impl Members {
    fn parse(builder: &ServerBuilder) -> Result<Self, StartError> {
        if let Some(config) = &builder.config {
            let lists_members = config.peer.standalone || config.peer.ensemble.members().count() > 1;
            return match (setting_for_list(builder), setting_for_seeds(builder)) {
                (Some(for_list), _) => Err(conflict(for_list, "config")),
                (None, Some(for_seeds)) if lists_members => Err(StartError::Settings(format!(
                    "`{for_seeds}` cannot be combined with a `config` that is standalone or lists other servers; remove one"
                ))),
                (None, Some(_)) => Ok(Self::Seeds),
                (None, None) => Ok(Self::Config),
            };
        }
        let Some((own, mut addresses)) = builder.members.clone() else { return Ok(Self::Seeds) };
        // To the application's own transport or streams, an address can be any text.
        if builder.transport.is_none() && builder.streams.as_ref().is_none_or(|streams| streams.is_http) {
            for address in addresses.values_mut() {
                *address = address.trim().to_owned();
            }
        }
        let cluster = builder.cluster.unwrap_or(ClusterId::new(1));
        Ok(Self::List(MemberList { cluster, own, addresses, observers: builder.observers.clone() }))
    }
}

/// What carries the frames between the servers.
pub(in crate::server) enum Network {
    /// The server's own links.
    Links(PortSetup),
    /// A transport of the host. The port serves only workers and tools.
    Custom { transport: Arc<dyn Transport>, port: Option<PortSetup> },
}

impl Network {
    fn parse(builder: &ServerBuilder) -> Result<Self, StartError> {
        let Some(transport) = builder.transport.clone() else {
            return PortSetup::parse(builder).map(Self::Links);
        };
        if builder.secret.is_some() && (builder.listen.is_some() || builder.streams.is_some()) {
            return Ok(Self::Custom { transport, port: Some(PortSetup::parse(builder)?) });
        }
        match setting_for_port(builder) {
            Some(for_port) => Err(conflict("transport", for_port)),
            None => Ok(Self::Custom { transport, port: None }),
        }
    }

    pub(in crate::server) fn port(&self) -> Option<&PortSetup> {
        match self {
            Self::Links(port) => Some(port),
            Self::Custom { port, .. } => port.as_ref(),
        }
    }
}

/// The port at which a server accepts other servers, workers and tools.
pub(in crate::server) struct PortSetup {
    pub(in crate::server) protection: Protection,
    pub(in crate::server) binding: Binding,
}

/// Who may use a port.
pub(in crate::server) enum Protection {
    Secret { own: Vec<u8>, other: Option<Vec<u8>> },
    Security(Security),
}

/// Where the streams of a port come from.
pub(in crate::server) enum Binding {
    /// A socket at the address that the other servers use.
    OwnAddress,
    /// A socket at another address.
    Listen(SocketAddr),
    Streams(Streams),
}

impl PortSetup {
    fn parse(builder: &ServerBuilder) -> Result<Self, StartError> {
        let protection = match (builder.secret.clone(), builder.security.clone()) {
            (Some(_), Some(_)) => return Err(conflict("secret", "security")),
            (Some(own), None) => Protection::Secret { own, other: builder.other_secret.clone() },
            (None, Some(security)) => Protection::Security(security),
            (None, None) => Protection::Security(Security::LoopbackOnly),
        };
        let binding = match (builder.listen, builder.streams.clone()) {
            (Some(_), Some(_)) => return Err(conflict("listen", "streams")),
            (Some(address), None) => Binding::Listen(address),
            (None, Some(streams)) => Binding::Streams(streams),
            (None, None) => Binding::OwnAddress,
        };
        Ok(Self { protection, binding })
    }

    /// Returns the security that decides which addresses are allowed.
    pub(in crate::server) fn security(&self) -> &Security {
        match &self.protection {
            // The links are encrypted, so any address is allowed.
            Protection::Secret { .. } => &Security::InsecureTrustedNetwork,
            Protection::Security(security) => security,
        }
    }

    pub(in crate::server) fn has_secret(&self) -> bool {
        matches!(self.protection, Protection::Secret { .. })
    }

    pub(in crate::server) fn has_streams(&self) -> bool {
        matches!(self.binding, Binding::Streams(_))
    }
}

/// Where a server keeps its data.
pub(in crate::server) enum Store {
    Directory,
    Custom(Arc<dyn Storage>),
    /// In a custom storage that is opened once the ids are known.
    OpenCustom(Arc<OpenStorage>),
}

impl Store {
    fn parse(builder: &ServerBuilder) -> Result<Self, StartError> {
        match (builder.storage.clone(), builder.open_storage.clone()) {
            (Some(_), Some(_)) => Err(conflict("storage", "open_storage")),
            (Some(storage), None) => Ok(Self::Custom(storage)),
            (None, Some(open)) => Ok(Self::OpenCustom(open)),
            (None, None) => Ok(Self::Directory),
        }
    }

    pub(in crate::server) fn is_custom(&self) -> bool {
        !matches!(self, Self::Directory)
    }

    /// Returns the custom storage for these ids, or `None` if the data is in the directory.
    pub(in crate::server) async fn open_custom(
        &self,
        cluster: ClusterId,
        server: ServerId,
    ) -> Result<Option<Arc<dyn Storage>>, StorageError> {
        match self {
            Self::Directory => Ok(None),
            Self::Custom(storage) => Ok(Some(Arc::clone(storage))),
            Self::OpenCustom(open) => open(cluster, server).await.map(Some),
        }
    }
}

/// Applies the builder's edits to the `config`, or else to the defaults.
fn node_settings(builder: &mut ServerBuilder, members: &Members) -> Result<NodeConfig, StartError> {
    let one = ServerId::new(1);
    let defaults = || PeerConfig::new(ClusterId::new(1), one, Ensemble::majority([one]), [0; 32]).into();
    let mut node = builder.config.clone().unwrap_or_else(defaults);
    let given = node.peer.chosen_founders.take();
    let waited = node.peer.founding.waits_for_sync;
    for edit in builder.edits.drain(..) {
        edit(&mut node);
    }
    let PeerConfig { founding, chosen_founders: chosen, .. } = &mut node.peer;
    if given == Some(Founders::Nobody) && *chosen == Some(Founders::AllVoters) {
        return Err(conflict("may_found(true)", "set_founds_when_all_are_new(false)"));
    }
    if waited && !founding.waits_for_sync {
        return Err(conflict("waits_for_sync(false)", "set_waits_for_sync(true)"));
    }
    founding.founders = match members {
        // The autopilot decides, and formats the storage of each bootstrapping replica.
        Members::Seeds => Founders::Declared,
        Members::List(_) => chosen.unwrap_or(Founders::AllVoters),
        Members::Config => chosen.unwrap_or(founding.founders),
    };
    *chosen = chosen.or(given);
    node.peer.has_seeds = matches!(members, Members::Seeds);
    Ok(node)
}

fn check_missing_secret(builder: &ServerBuilder) -> Result<(), StartError> {
    if builder.streams.is_some() && builder.secret.is_none() && builder.security.is_none() {
        let problem = "anyone who reaches the host's port could join through `streams`; set a `secret`, or a `security`";
        return Err(StartError::Settings(problem.to_owned()));
    }
    if builder.other_secret.is_some() && builder.secret.is_none() {
        return Err(StartError::Settings("`other_secret` needs a `secret`; set both".to_owned()));
    }
    Ok(())
}

fn setting_for_seeds(builder: &ServerBuilder) -> Option<&'static str> {
    first_set(&[
        ("address", builder.address.is_some()),
        ("seeds", builder.seeds.is_some()),
        ("voters", builder.voters.is_some()),
        ("name", builder.name.is_some()),
        ("zone", builder.zone.is_some()),
        ("found_from", builder.backup.is_some()),
        ("min_epoch", builder.min_epoch.is_some()),
    ])
}

fn setting_for_list(builder: &ServerBuilder) -> Option<&'static str> {
    first_set(&[
        ("members", builder.members.is_some()),
        ("observers", !builder.observers.is_empty()),
        ("cluster", builder.cluster.is_some()),
    ])
}

/// Returns a setting whose value was made for one server id. A replica with seeds learns its id only later.
fn setting_with_fixed_id(builder: &ServerBuilder) -> Option<&'static str> {
    first_set(&[("transport", builder.transport.is_some()), ("storage", builder.storage.is_some())])
}

fn setting_for_port(builder: &ServerBuilder) -> Option<&'static str> {
    first_set(&[
        ("secret", builder.secret.is_some()),
        ("security", builder.security.is_some()),
        ("listen", builder.listen.is_some()),
        ("streams", builder.streams.is_some()),
    ])
}

/// Returns the name of the first of these settings that the host has set.
fn first_set(settings: &[(&'static str, bool)]) -> Option<&'static str> {
    settings.iter().find(|(_, is_set)| *is_set).map(|(name, _)| *name)
}

fn conflict(one: &str, other: &str) -> StartError {
    StartError::Settings(format!("`{one}` cannot be combined with `{other}`; remove one"))
}
