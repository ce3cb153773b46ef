pub(super) mod setup;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;

use super::local_options;
use crate::client::ClientOptions;
use crate::consensus::Founders;
use crate::machine::{Machine, Machines};
use crate::node::{Clock, Monitor, NodeConfig, Readiness};
use crate::peer::{Limits, Timing};
use crate::remote::{CONNECTIONS, ClientTlsConfig};
use crate::storage::{Storage, StorageError};
use crate::transport::Transport;
use crate::transport::links::{Security, TcpLimits};
use crate::transport::streams::Streams;
use crate::types::Zxid;
use crate::types::{ClusterId, Epoch, ServerId};

/// The default of `stop_timeout`. Kubernetes waits for 30 seconds.
const STOP_TIMEOUT: Duration = Duration::from_secs(25);

pub(super) type OpenStorage =
    dyn Fn(ClusterId, ServerId) -> BoxFuture<'static, Result<Arc<dyn Storage>, StorageError>> + Send + Sync;

/// The settings of a [`Server`](super::Server). [`start`](Self::start) checks them.
///
/// The servers of an ensemble find each other in one of two ways. With an [`address`](Self::address) and
/// [`seeds`](Self::seeds), they number themselves and keep their own list. With [`members`](Self::members), you do both.
#[must_use = "nothing is started until `start` is awaited"]
pub struct ServerBuilder {
    // The private fields depend on each other. Only `Setup::parse` reads them.
    pub(super) dir: PathBuf,
    pub(super) address: Option<String>,
    pub(super) seeds: Option<Vec<String>>,
    pub(super) name: Option<String>,
    pub(super) zone: Option<String>,
    pub(super) voters: Option<usize>,
    /// `None` unless the host has set it.
    pub(super) replace_after: Option<Option<Duration>>,
    pub(super) backup: Option<PathBuf>,
    pub(super) min_epoch: Option<Epoch>,
    members: Option<(ServerId, BTreeMap<ServerId, String>)>,
    observers: BTreeSet<ServerId>,
    cluster: Option<ClusterId>,
    config: Option<NodeConfig>,
    /// `None` unless the host has set them.
    pub(crate) founders: Option<Founders>,
    pub(super) waits_for_sync: bool,
    pub(super) waits_for_recovery: bool,
    listen: Option<SocketAddr>,
    secret: Option<Vec<u8>>,
    other_secret: Option<Vec<u8>>,
    security: Option<Security>,
    streams: Option<Streams>,
    pub(super) link_limits: TcpLimits,
    transport: Option<Arc<dyn Transport>>,
    storage: Option<Arc<dyn Storage>>,
    open_storage: Option<Arc<OpenStorage>>,
    pub(super) timing: Option<Timing>,
    pub(super) limits: Option<Limits>,
    pub(super) machines: Machines,
    pub(super) direct_reads: Option<bool>,
    pub(super) own_thread: Option<bool>,
    /// The host's clock and seed.
    pub(super) clock: Option<(Arc<dyn Clock>, [u8; 32])>,
    pub(super) stop_timeout: Duration,
    pub(super) monitors: Vec<Arc<dyn Monitor>>,
    pub(super) client_options: ClientOptions,
    pub(super) ends_previous_session: bool,
    pub(super) clients: Option<String>,
    /// Whether the host knows that anyone may connect to `clients`.
    pub(super) clients_are_open: bool,
    /// A further condition for readiness.
    pub(crate) readiness: Option<Readiness>,
    pub(super) client_tls: Option<ClientTlsConfig>,
    pub(super) connections: usize,
}

/// # Replicas that find each other
impl ServerBuilder {
    pub(super) fn new(dir: PathBuf) -> Self {
        Self {
            dir,
            address: None,
            seeds: None,
            name: None,
            zone: None,
            voters: None,
            replace_after: None,
            backup: None,
            min_epoch: None,
            members: None,
            observers: BTreeSet::new(),
            cluster: None,
            config: None,
            founders: None,
            waits_for_sync: false,
            waits_for_recovery: true,
            listen: None,
            secret: None,
            other_secret: None,
            security: None,
            streams: None,
            link_limits: TcpLimits::default(),
            transport: None,
            storage: None,
            open_storage: None,
            timing: None,
            limits: None,
            machines: Machines::new(),
            direct_reads: None,
            own_thread: None,
            clock: None,
            stop_timeout: STOP_TIMEOUT,
            monitors: Vec::new(),
            client_options: local_options(),
            ends_previous_session: false,
            clients: None,
            clients_are_open: false,
            readiness: None,
            client_tls: None,
            connections: CONNECTIONS,
        }
    }

    /// Sets the address at which the others reach this replica, as `host:port`. It may differ at each start.
    ///
    /// The replica listens there. If the host is a name other than `localhost`, it listens at every IPv4 address of the machine,
    /// or at every IPv6 address if the name has only those.
    pub fn address(self, address: impl Into<String>) -> Self {
        Self { address: Some(address.into()), ..self }
    }

    /// Sets where to look for other replicas, each as `host:port`. A name may have several addresses, and may resolve late or
    /// change. It is enough that the seeds lead to one running replica.
    #[doc(alias("discovery", "join"))]
    pub fn seeds(self, seeds: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self { seeds: Some(seeds.into_iter().map(Into::into).collect()), ..self }
    }

    /// Sets the name of the ensemble. A new replica joins no replicas of another name, even if its seeds lead there and the
    /// secret or the authority is the same. A replica without a name goes with any, so a rollout can add one.
    pub fn name(self, name: impl Into<String>) -> Self {
        Self { name: Some(name.into()), ..self }
    }

    /// Sets the zone of this replica: a rack, a data centre, or whatever else fails as a whole. The votes are spread evenly
    /// over the zones.
    pub fn zone(self, zone: impl Into<String>) -> Self {
        Self { zone: Some(zone.into()), ..self }
    }

    /// Sets how many replicas found the ensemble and vote in it; 3 by default. Further replicas are observers. An existing
    /// ensemble takes a new number once all its running replicas were started with it.
    #[doc(alias("single_node", "standalone"))]
    pub fn voters(self, voters: usize) -> Self {
        Self { voters: Some(voters), ..self }
    }

    /// Sets how long a member may be absent before it is removed; 60 seconds by default. A removed replica may return. The
    /// leader's setting counts.
    ///
    /// A voter loses its vote earlier: when it stops, or after five seconds of absence. It keeps its vote and its place as long
    /// as no observer can take over. With `None`, an absent member keeps both in any case, unless a new replica has its
    /// address.
    pub fn replace_after(self, absence: impl Into<Option<Duration>>) -> Self {
        Self { replace_after: Some(absence.into()), ..self }
    }

    /// Sets whether this server may bootstrap an ensemble; by default it may. That happens once all its voters run and
    /// none has data.
    ///
    /// So enough servers without data, which reach no server with data, bootstrap a second ensemble. To rule that out, pass `false`
    /// once the ensemble exists.
    #[doc(alias("bootstrap"))]
    pub fn may_found(self, may_found: bool) -> Self {
        Self { founders: Some(Founders::all_voters_if(may_found)), ..self }
    }

    /// Bootstraps the ensemble with the data of a [backup](crate::backup), instead of none. Give all replicas the same backup. This
    /// has no effect on a replica that has data, or that finds an ensemble. With `may_found(false)`, any other replica logs an
    /// error, and waits for an ensemble.
    ///
    /// Clients of the old ensemble may still hold locks. So the bootstrap waits until no replica of it has answered for
    /// [`Timing::session_max`], which is 60 seconds by default.
    #[doc(alias("bootstrap", "restore"))]
    pub fn found_from(self, backup: impl Into<PathBuf>) -> Self {
        Self { backup: Some(backup.into()), ..self }
    }

    /// Sets the lowest epoch of an ensemble that is [bootstrapped from a backup](Self::found_from); see
    /// [`FoundingOptions::min_epoch`](crate::backup::FoundingOptions::min_epoch).
    pub fn min_epoch(self, epoch: Epoch) -> Self {
        Self { min_epoch: Some(epoch), ..self }
    }
}

/// # A fixed list
impl ServerBuilder {
    /// Sets the id of this server, and the id and address of each server. Use this in place of seeds.
    ///
    /// A custom [`transport`](Self::transport) gets these addresses, unless they are empty or all the same.
    pub fn members(self, own: u64, members: impl IntoIterator<Item = (u64, impl Into<String>)>) -> Self {
        let members = members.into_iter().map(|(id, address)| (ServerId::new(id), address.into())).collect();
        Self { members: Some((ServerId::new(own), members)), ..self }
    }

    /// Sets which of the [`members`](Self::members) do not vote.
    pub fn observers(self, observers: impl IntoIterator<Item = u64>) -> Self {
        Self { observers: observers.into_iter().map(ServerId::new).collect(), ..self }
    }

    /// Sets the id of the ensemble of these [`members`](Self::members); 1 by default. Ensembles that could reach each other by
    /// mistake need different ids.
    pub fn cluster(self, cluster: ClusterId) -> Self {
        Self { cluster: Some(cluster), ..self }
    }

    /// Sets the whole configuration of the node, in place of [`members`](Self::members). The addresses are those in its ensemble.
    /// It also decides whether the server may bootstrap one, unless you call [`may_found`](Self::may_found). If that call
    /// contradicts one of [`set_founds_when_all_are_new`](crate::peer::PeerConfig::set_founds_when_all_are_new), it may not.
    pub fn config(self, config: NodeConfig) -> Self {
        Self { config: Some(config), ..self }
    }

    /// Carries the frames between the servers over the host's own transport. Needs a fixed list; with seeds, use
    /// [`streams`](Self::streams).
    ///
    /// With a [`secret`](Self::secret) and [`listen`](Self::listen), the server also has a port for workers and tools. The secret
    /// does not protect the transport.
    pub fn transport(self, transport: Arc<dyn Transport>) -> Self {
        Self { transport: Some(transport), ..self }
    }

    /// Keeps the data in the host's own storage, and not in the directory. Needs a fixed list; with seeds, use
    /// [`open_storage`](Self::open_storage).
    pub fn storage(self, storage: Arc<dyn Storage>) -> Self {
        Self { storage: Some(storage), ..self }
    }

    /// Keeps the data in the storage that `open` returns, once the ids of the ensemble and of this server are known. Each pair of ids
    /// needs data of its own. `open` may be called several times; each storage is closed and dropped before the next call.
    ///
    /// A replica with seeds still keeps its ids in the directory. So keep or delete the directory and the storage together.
    pub fn open_storage<S, F>(self, open: impl Fn(ClusterId, ServerId) -> F + Send + Sync + 'static) -> Self
    where
        S: Storage + 'static,
        F: Future<Output = Result<S, StorageError>> + Send + 'static,
    {
        let open: Arc<OpenStorage> = Arc::new(move |cluster, server| {
            let opening = open(cluster, server);
            Box::pin(async move { Ok(Arc::new(opening.await?) as _) })
        });
        Self { open_storage: Some(open), ..self }
    }
}

/// # The links between the servers
impl ServerBuilder {
    /// Authenticates and encrypts the links with a secret that all servers share: at least 32 random bytes. White space around a
    /// text is ignored. Anyone who has the secret can read and change all data.
    ///
    /// The same port then also serves [workers](crate::remote::worker_secret), and the tools of the program `quorate`.
    ///
    /// Without a secret or another [`security`](Self::security), the servers use only loopback addresses.
    pub fn secret(self, secret: impl AsRef<[u8]>) -> Self {
        Self { secret: Some(secret.as_ref().to_vec()), ..self }
    }

    /// Also accepts servers, workers and tools that have this secret. That lets the [`secret`](Self::secret) change without an
    /// outage, in three rollouts: add the new one here, swap the two, and remove the old one.
    pub fn other_secret(self, secret: impl AsRef<[u8]>) -> Self {
        Self { other_secret: Some(secret.as_ref().to_vec()), ..self }
    }

    /// Uses certificates or a trusted network, in place of a secret. With seeds, each certificate must have the name
    /// [`TlsConfig::REPLICA_NAME`](crate::transport::tcp::TlsConfig::REPLICA_NAME).
    pub fn security(self, security: Security) -> Self {
        Self { security: Some(security), ..self }
    }

    /// Listens at another address than the one that the others use, as behind NAT.
    pub fn listen(self, listen: SocketAddr) -> Self {
        Self { listen: Some(listen), ..self }
    }

    /// Binds no port, and uses the host's own streams instead. The host must accept streams while [`start`](Self::start) waits.
    /// Needs a secret or a [`security`](Self::security).
    pub fn streams(self, streams: Streams) -> Self {
        Self { streams: Some(streams), ..self }
    }

    /// Sets the queue limits and timeouts of the links.
    pub fn link_limits(self, link_limits: TcpLimits) -> Self {
        Self { link_limits, ..self }
    }
}

/// # The server and its clients
impl ServerBuilder {
    /// Sets the timeouts of elections and sessions.
    pub fn timing(self, timing: Timing) -> Self {
        Self { timing: Some(timing), ..self }
    }

    /// Sets the limits of the server.
    pub fn limits(self, limits: Limits) -> Self {
        Self { limits: Some(limits), ..self }
    }

    /// Sets whether this server's own clients answer reads on their callers' threads. By default they do.
    pub fn direct_reads(self, allowed: bool) -> Self {
        Self { direct_reads: Some(allowed), ..self }
    }

    /// Sets whether the server runs on a thread of its own, so that a busy host causes no election. By default it does, unless it
    /// starts in a tokio runtime with a custom [`transport`](Self::transport), [`storage`](Self::storage) or [`Streams::new`]. If it
    /// starts while tokio's time is paused, only a replica with seeds and more than one voter does. In the simulator, or with a
    /// virtual [`clock`](Self::clock), it never does.
    ///
    /// Machines and monitors run on that thread too, but the tasks that they spawn go to the host's runtime. Clients always stay
    /// on the host's runtime, so that a host that hangs loses its locks.
    pub fn own_thread(self, has_own_thread: bool) -> Self {
        Self { own_thread: Some(has_own_thread), ..self }
    }

    /// Sets the clock of the server and its clients, and the seed of its random numbers. Use this to test a service in tokio's
    /// paused time, or in a simulator such as turmoil. The links and a service use tokio's timers, so the clock must follow those.
    ///
    /// With a [virtual](Clock::is_virtual) clock, no real time, thread or entropy decides anything. Ports and the directory stay
    /// real, so pass [`Streams::new`] or a [`transport`](Self::transport), and a [`storage`](Self::storage). The streams then get the
    /// [`seeds`](Self::seeds) without a lookup of their names.
    ///
    /// **Each start of each server needs another seed,** because ids and the passwords of sessions come from it. Outside tests, use
    /// [`entropy`](crate::node::entropy). A whole [`config`](Self::config) keeps its own seed.
    #[doc(alias("turmoil", "start_paused", "deterministic"))]
    pub fn clock(self, clock: Arc<dyn Clock>, seed: [u8; 32]) -> Self {
        Self { clock: Some((clock, seed)), ..self }
    }

    /// Sets how long a [stop](super::Server::stop) waits while the quorum needs this replica, or its disk hangs; 25 seconds by
    /// default. In a service, it counts from the signal. Set it a few seconds below the time after which the process is killed.
    pub fn stop_timeout(self, stop_timeout: Duration) -> Self {
        Self { stop_timeout, ..self }
    }

    /// Adds a state machine of the host. It takes effect once all members have it. Clients reach it by
    /// [`Client::machine`](crate::Client::machine).
    pub fn machine<M: Machine>(self, name: &str) -> Self {
        Self { machines: self.machines.with::<M>(name), ..self }
    }

    /// Adds the next version of a [`machine`](Self::machine); see [`Machines::with_upgrade`].
    pub fn machine_upgrade<Old: Machine, New: Machine + From<Old>>(self, name: &str) -> Self {
        Self { machines: self.machines.with_upgrade::<Old, New>(name), ..self }
    }

    /// Keeps a second copy of each machine, so that no write waits for a snapshot; see [`Machines::with_second_copies`].
    pub fn second_copies(self) -> Self {
        Self { machines: self.machines.with_second_copies(), ..self }
    }

    /// Keeps a machine's version until a client asks for a higher one; see [`Machines::holding`].
    pub fn hold_machine(self, name: &str) -> Self {
        Self { machines: self.machines.holding(name), ..self }
    }

    /// Deletes a machine once all members ask for that; see [`Machines::removing`].
    pub fn remove_machine(self, name: &str) -> Self {
        Self { machines: self.machines.removing(name), ..self }
    }

    /// Keeps the commands in this range of the log from the machines, after a panic has stopped all servers. The error names the
    /// range, and all servers need the same one; see [`Machines::skipping_range`].
    pub fn skip_commands(self, zxids: RangeInclusive<Zxid>) -> Self {
        Self { machines: self.machines.skipping_range(zxids), ..self }
    }

    /// Adds a monitor.
    pub fn monitor(mut self, monitor: Arc<dyn Monitor>) -> Self {
        self.monitors.push(monitor);
        self
    }

    /// Withholds the server's vote until a leader has synchronised it. Use this for one start, after its directory was restored
    /// from an older image.
    pub fn waits_for_sync(self, waits_for_sync: bool) -> Self {
        Self { waits_for_sync, ..self }
    }

    /// Sets whether [`start`](Self::start) waits until the stored data is loaded; by default it does. Otherwise
    /// [`Server::stopped`](super::Server::stopped) reports data that cannot be loaded.
    pub fn waits_for_recovery(self, waits_for_recovery: bool) -> Self {
        Self { waits_for_recovery, ..self }
    }

    /// Sets the session timeout of the clients of [`Server::client`](super::Server::client) and
    /// [`Server::coordinate`](super::Server::coordinate); 10 seconds by default. After that time, the locks and shards of a
    /// dead process pass on.
    ///
    /// The leader grants at most [`Timing::session_max`], which is 60 seconds by default. For more, raise that on all servers.
    pub fn session_timeout(mut self, timeout: Duration) -> Self {
        self.client_options.session_timeout = timeout;
        self
    }

    /// Sets whether a start after a crash ends the sessions of the dead process, so that its shards and locks pass on at once. By
    /// default they pass on after the [session timeout](Self::session_timeout). This applies to the sessions of
    /// [`Server::coordinate`](super::Server::coordinate) and of a [service](crate::service), and both processes need the option.
    ///
    /// In return, a [lease](crate::Client::valid_until) holds only while its process and its tokio runtime live. Work that outlives
    /// them, such as a child process or a request on its way to a database, can overlap with the next holder's. Guard that work
    /// with a [fencing token](crate::recipes::Guard::token).
    ///
    /// A locked file in the directory proves that the process has ended. That needs Linux. After a reboot, on another machine, in a
    /// copy of the directory, or with a fixed list and a custom storage, the session expires as usual. That can also happen if the server
    /// has stopped before its process. Leave the option off if you clone running virtual machines with their memory, because such a clone looks
    /// like its original.
    pub fn end_previous_session(self, ends_previous_session: bool) -> Self {
        Self { ends_previous_session, ..self }
    }

    /// Accepts clients in other processes at `host:port`; see [`Client::connect`](crate::Client::connect).
    ///
    /// The [`secret`](Self::secret) does not protect this port. Workers with a secret use the port of the servers instead.
    /// Outside loopback, the server logs a warning unless [`client_tls`](Self::client_tls) requires certificates.
    pub fn clients(self, address: impl Into<String>) -> Self {
        Self { clients: Some(address.into()), ..self }
    }

    /// Like [`clients`](Self::clients), without the warning. Everyone who reaches this port can read and change the data.
    pub fn open_clients(self, address: impl Into<String>) -> Self {
        Self { clients_are_open: true, ..self.clients(address) }
    }

    /// Encrypts the connections of those clients.
    pub fn client_tls(self, certificates: ClientTlsConfig) -> Self {
        Self { client_tls: Some(certificates), ..self }
    }

    /// Sets how many of those clients may be connected, and how many workers with a secret; see
    /// [`RemoteClients::with_limit`](crate::remote::RemoteClients::with_limit).
    pub fn connections(self, connections: usize) -> Self {
        Self { connections, ..self }
    }
}

/// Hides the secret.
impl fmt::Debug for ServerBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServerBuilder")
            .field("dir", &self.dir)
            .field("address", &self.address)
            .field("seeds", &self.seeds)
            .field("members", &self.members)
            .finish_non_exhaustive()
    }
}
