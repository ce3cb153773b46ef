//! The names that earlier releases had for today's items, so that their programs compile. Nothing in this crate uses them.
//!
//! Each module here is re-exported by the module of the same name. A renamed variant is a constant or a function; only the constant
//! works in a pattern. A renamed trait is a re-export, for which the compiler gives no warning.
//!
//! `CHANGELOG.md#renamed-names` lists what cannot be brought back.
#![expect(non_snake_case, non_upper_case_globals, reason = "constants and functions stand in for variants")]

pub(crate) mod client {
    use std::time::Duration;

    use crate::client::{Client, ClientError, SessionStates, Watch};
    use crate::types::Zxid;

    #[deprecated(since = "0.1.2", note = "use `SessionStates`")]
    pub type States = SessionStates;

    #[doc(hidden)]
    impl Client {
        #[deprecated(since = "0.1.2", note = "use `with_timeout`")]
        pub fn within(&self, timeout: Duration) -> Self {
            self.with_timeout(timeout)
        }
    }

    #[doc(hidden)]
    impl ClientError {
        #[deprecated(since = "0.1.2", note = "use `UnexpectedAnswer`")]
        pub const Mismatched: Self = Self::UnexpectedAnswer;
    }

    #[doc(hidden)]
    impl Watch {
        #[deprecated(since = "0.1.2", note = "use `since`")]
        pub fn from(self, zxid: Zxid) -> Self {
            self.since(zxid)
        }
    }
}

mod codec {
    use crate::codec::CodecError;

    #[doc(hidden)]
    impl CodecError {
        #[deprecated(since = "0.1.2", note = "use `Decode`")]
        pub fn Record(reason: String) -> Self {
            Self::Decode(reason)
        }
    }
}

pub(crate) mod conformance {
    #[deprecated(since = "0.1.2", note = "use `TestNetwork`")]
    pub use crate::transport::conformance::TestNetwork as Network;
}

pub(crate) mod election {
    use crate::election::{Election, ElectionOutput, Vote};

    #[deprecated(since = "0.1.2", note = "use `ElectionOutput`")]
    pub type Output = ElectionOutput;

    #[doc(hidden)]
    impl Election {
        #[deprecated(since = "0.1.2", note = "use `update_vote`")]
        pub fn settle(&mut self, vote: Vote) {
            self.update_vote(vote);
        }
    }
}

pub(crate) mod node {
    use std::sync::Arc;

    use crate::node::{Clock, Connection, Monitor, Node, NodeConfig, NodeDriver, ServerEnd};
    use crate::peer::{ConfigError, Ensemble, SessionRequest};
    use crate::storage::Storage;
    use crate::transport::Transport;
    use crate::types::ClientId;

    #[deprecated(since = "0.1.2", note = "use `Monitor`")]
    pub use crate::node::Monitor as Observer;

    #[deprecated(since = "0.1.2", note = "use `peer::SessionRequest`")]
    pub type Attach = SessionRequest;

    #[doc(hidden)]
    impl Connection {
        #[deprecated(since = "0.1.2", note = "use `pair`")]
        pub fn pair_within(
            client: ClientId,
            inbound: usize,
            outbound: usize,
            outbound_len: usize,
        ) -> (Self, ServerEnd) {
            Self::pair_with_len(client, inbound, outbound, outbound_len)
        }
    }

    #[doc(hidden)]
    impl Node {
        #[deprecated(since = "0.1.2", note = "use `start_monitored`")]
        pub fn start_observed(
            config: NodeConfig,
            transport: Arc<dyn Transport>,
            storage: Arc<dyn Storage>,
            clock: Arc<dyn Clock>,
            monitor: Arc<dyn Monitor>,
        ) -> Result<(Self, NodeDriver), ConfigError> {
            Self::start_monitored(config, transport, storage, clock, monitor)
        }

        #[deprecated(
            since = "0.1.2",
            note = "use `members`; this is only the list that the server was configured with"
        )]
        pub fn ensemble(&self) -> &Ensemble {
            &self.config().peer.ensemble
        }
    }
}

pub(crate) mod peer {
    use crate::peer::{ConfigError, EnsembleError, ReplicatedState, RestoreError};

    #[deprecated(since = "0.1.2", note = "use `ReplicatedState`")]
    pub type State = ReplicatedState;

    #[doc(hidden)]
    impl ConfigError {
        #[deprecated(since = "0.1.2", note = "use `Ensemble(EnsembleError::NoVoters)`")]
        pub const NoVoters: Self = Self::Ensemble(EnsembleError::NoVoters);

        #[deprecated(since = "0.1.2", note = "use `ZeroDuration`")]
        pub fn ZeroSpan(name: &'static str) -> Self {
            Self::ZeroDuration(name)
        }
    }

    #[doc(hidden)]
    impl RestoreError {
        #[deprecated(since = "0.1.2", note = "use `Truncated`")]
        pub const Short: Self = Self::Truncated;
    }
}

mod quorum {
    use crate::quorum::Quorum;
    use crate::types::ServerId;

    #[doc(hidden)]
    impl Quorum {
        #[deprecated(since = "0.1.2", note = "use `largest_reached`")]
        pub fn reached<T: Ord + Copy>(&self, of: impl Fn(ServerId) -> Option<T>) -> Option<T> {
            self.largest_reached(of)
        }
    }
}

pub(crate) mod session {
    use std::time::Duration;

    use crate::session::{
        MAX_UNACKNOWLEDGED_ANSWERS, RecordedAnswer, SessionDeadlines, SessionOwners, Sessions, WriteStatus,
        negotiate_timeout,
    };
    use crate::types::{RequestId, SessionId, Time};

    #[deprecated(since = "0.1.2", note = "use `SessionDeadlines`")]
    pub type Deadlines = SessionDeadlines;
    #[deprecated(since = "0.1.2", note = "use `SessionOwners`")]
    pub type Owners = SessionOwners;
    #[deprecated(since = "0.1.2", note = "use `RecordedAnswer`")]
    pub type Recorded = RecordedAnswer;
    #[deprecated(since = "0.1.2", note = "use `WriteStatus`")]
    pub type Seen<'a> = WriteStatus<'a>;
    #[deprecated(since = "0.1.2", note = "use `MAX_UNACKNOWLEDGED_ANSWERS`")]
    pub const MAX_ANSWERS: usize = MAX_UNACKNOWLEDGED_ANSWERS;

    #[deprecated(since = "0.1.2", note = "use `negotiate_timeout`")]
    pub fn negotiate(requested_millis: u32, min: Duration, max: Duration) -> u32 {
        negotiate_timeout(requested_millis, min, max)
    }

    #[doc(hidden)]
    impl SessionDeadlines {
        #[deprecated(since = "0.1.2", note = "use `advance_clock`")]
        pub fn observe(&mut self, now: Time) {
            self.advance_clock(now);
        }

        #[deprecated(since = "0.1.2", note = "use `next_deadline`")]
        pub fn next(&self) -> Option<Time> {
            self.next_deadline()
        }
    }

    #[doc(hidden)]
    impl Sessions {
        #[deprecated(since = "0.1.2", note = "use `recorded_answer`")]
        pub fn recorded(&self, id: SessionId, request: RequestId) -> Option<&RecordedAnswer> {
            self.recorded_answer(id, request)
        }

        #[deprecated(since = "0.1.2", note = "use `write_status`")]
        pub fn seen(&self, id: SessionId, request: RequestId) -> WriteStatus<'_> {
            self.write_status(id, request)
        }
    }
}

mod storage {
    use std::sync::Arc;

    use crate::storage::fs::FileSystem;
    use crate::storage::{FileStorage, FileStorageOptions, IfEmpty, MemoryStorage, StorageError};

    #[doc(hidden)]
    impl FileStorage {
        #[deprecated(since = "0.1.2", note = "use `open_inline`")]
        pub fn inline(fs: Arc<dyn FileSystem>, options: FileStorageOptions) -> Result<Self, StorageError> {
            Self::open_inline(fs, options)
        }
    }

    #[doc(hidden)]
    impl IfEmpty {
        #[deprecated(since = "0.1.2", note = "use `SyncBeforeVoting`")]
        pub const AwaitSync: Self = Self::SyncBeforeVoting;
    }

    #[doc(hidden)]
    impl MemoryStorage {
        #[deprecated(since = "0.1.2", note = "use `with_lost_data`")]
        pub fn lost() -> Self {
            Self::with_lost_data()
        }
    }

    #[doc(hidden)]
    impl StorageError {
        #[deprecated(since = "0.1.2", note = "use `NotFound`")]
        pub fn Absent(what: String) -> Self {
            Self::NotFound(what)
        }
    }
}

#[cfg(feature = "tokio-no-provider")]
#[expect(deprecated, reason = "these items use each other")]
pub(crate) mod server {
    use std::collections::BTreeMap;
    use std::path::PathBuf;
    use std::sync::Arc;

    use crate::consensus::Founders;
    use crate::node::{EmbedError, Node, NodeDriver, SystemClock, entropy};
    use crate::peer::{Ensemble, PeerConfig};
    use crate::remote::{CONNECTIONS, ClientTlsConfig};
    use crate::storage::{FileStorage, FileStorageOptions};
    use crate::transport::tcp::{Security, TcpConfig, TcpTransport};
    use crate::types::{ClusterId, ServerId};
    use crate::{Server, ServerBuilder, StartError};

    /// The options of [`Server::start`].
    #[deprecated(since = "0.1.2", note = "use `Server::builder`")]
    #[derive(Clone, Debug)]
    pub struct ServerOptions {
        /// The directory for the server's data. It is created if it does not exist.
        pub dir: PathBuf,
        /// The id of this server.
        pub server: ServerId,
        /// The address of each server, of the form `host:port`, at which the other servers reach it.
        pub peers: BTreeMap<ServerId, String>,
        /// How the servers authenticate each other. By default there is no authentication, and the servers must use
        /// loopback addresses.
        pub security: Security,
        /// The address at which the server accepts clients in other processes. `None` if it accepts none.
        pub clients: Option<String>,
        /// The certificates for connections of remote clients. `None` if their connections are not encrypted.
        pub client_tls: Option<ClientTlsConfig>,
        /// How many remote clients may be connected, 500 by default.
        pub connections: usize,
        /// The id of the ensemble. Ensembles that could reach each other by mistake need different ids.
        pub cluster: ClusterId,
    }

    impl ServerOptions {
        /// Returns the default options for the server whose id is `number`. `peers` lists the addresses of all servers,
        /// starting with server 1.
        pub fn new(
            dir: impl Into<PathBuf>,
            number: u64,
            peers: impl IntoIterator<Item = impl Into<String>>,
        ) -> Self {
            Self {
                dir: dir.into(),
                server: ServerId::new(number),
                peers: (1..).map(ServerId::new).zip(peers.into_iter().map(Into::into)).collect(),
                security: Security::LoopbackOnly,
                clients: None,
                client_tls: None,
                connections: CONNECTIONS,
                cluster: ClusterId::new(1),
            }
        }

        fn into_builder(self) -> ServerBuilder {
            let members = self.peers.into_iter().map(|(server, address)| (server.number(), address));
            let mut builder = Server::builder(self.dir)
                .members(self.server.number(), members)
                .cluster(self.cluster)
                .security(self.security)
                .connections(self.connections)
                .may_found(false);
            if let Some(address) = self.clients {
                builder = builder.clients(address);
            }
            if let Some(certificates) = self.client_tls { builder.client_tls(certificates) } else { builder }
        }
    }

    impl Server {
        /// Starts a server for the first time. A majority of such servers founds the ensemble.
        #[doc(hidden)]
        #[deprecated(since = "0.1.2", note = "use `Server::builder`, which needs no special first start")]
        pub async fn create(options: ServerOptions) -> Result<Self, StartError> {
            let mut builder = options.into_builder();
            builder.founders = Some(Founders::Majority);
            builder.start().await
        }

        /// Starts a server that founds no ensemble.
        #[doc(hidden)]
        #[deprecated(since = "0.1.2", note = "use `Server::builder` with `members`")]
        pub async fn start(options: ServerOptions) -> Result<Self, StartError> {
            options.into_builder().start().await
        }
    }

    impl Node {
        /// Prepares a server with files in `dir`, TCP between all `peers`, majority quorums and the system clock. Call this
        /// within a tokio runtime that has I/O and time enabled, and lives as long as the server.
        #[doc(hidden)]
        #[deprecated(since = "0.1.3", note = "use `Server::builder` with `members`, or else `Node::start`")]
        pub fn embed(
            dir: impl Into<PathBuf>,
            options: FileStorageOptions,
            peers: BTreeMap<ServerId, String>,
            security: Security,
        ) -> Result<(Self, NodeDriver), EmbedError> {
            let (cluster, server) = (options.cluster, options.server);
            let ensemble = Ensemble::majority(peers.keys().copied());
            let config = PeerConfig::new(cluster, server, ensemble, entropy()?);
            config.validate()?;
            let clock = Arc::new(SystemClock::new()?);
            let storage = Arc::new(FileStorage::open(dir, options)?);
            let tcp = Arc::new(TcpTransport::bind(TcpConfig::from_peers(peers, cluster, server, security)?)?);
            Ok(Self::start(config.into(), tcp, storage, clock)?)
        }
    }
}

#[cfg(feature = "tokio-no-provider")]
pub(crate) mod tcp {
    use std::collections::BTreeMap;
    use std::net::SocketAddr;

    use crate::transport::tcp::{ConnectionRefusal, LinkError, Security, TcpConfig, TransportError};
    use crate::types::{ClusterId, ServerId};

    #[deprecated(since = "0.1.2", note = "use `ConnectionRefusal`")]
    pub type Refusal = ConnectionRefusal;

    #[doc(hidden)]
    impl ConnectionRefusal {
        #[deprecated(since = "0.1.2", note = "use `WrongServer`")]
        pub const Addressee: Self = Self::WrongServer;
        #[deprecated(since = "0.1.2", note = "use `WrongCertificate`")]
        pub const Identity: Self = Self::WrongCertificate;
        #[deprecated(since = "0.1.2", note = "use `SameId`")]
        pub const OwnNumber: Self = Self::SameId;
    }

    #[doc(hidden)]
    impl LinkError {
        #[deprecated(since = "0.1.2", note = "use `NotLoopback`")]
        pub fn Exposed(address: SocketAddr) -> Self {
            Self::NotLoopback(address)
        }
    }

    #[doc(hidden)]
    impl TcpConfig {
        #[deprecated(since = "0.1.2", note = "use `from_peers`")]
        pub fn among(
            peers: BTreeMap<ServerId, String>,
            cluster: ClusterId,
            server: ServerId,
            security: Security,
        ) -> Result<Self, TransportError> {
            Self::from_peers(peers, cluster, server, security)
        }
    }

    #[doc(hidden)]
    impl TransportError {
        #[deprecated(since = "0.1.2", note = "use `NotLoopback`")]
        pub fn Exposed(address: SocketAddr) -> Self {
            Self::NotLoopback(address)
        }
    }
}

pub(crate) mod tree {
    use crate::tree::{OutstandingChanges, Tree};
    use crate::types::{WallTime, ZnodePath};

    #[deprecated(since = "0.1.2", note = "use `OutstandingChanges`")]
    pub type Outstanding = OutstandingChanges;

    #[doc(hidden)]
    impl Tree {
        #[deprecated(since = "0.1.2", note = "use `nodes_to_reap`")]
        pub fn due(&self, now: WallTime, limit: usize) -> Vec<ZnodePath> {
            self.nodes_to_reap(now, limit)
        }

        #[deprecated(since = "0.1.2", note = "use `next_reap_time`")]
        pub fn next_due(&self) -> Option<WallTime> {
            self.next_reap_time()
        }
    }
}

pub(crate) mod types {
    use crate::types::{DiskState, ErrorCode, ExpectedVersion, Read, ReadResult, SeededRng, WriteResult};

    #[deprecated(since = "0.1.2", note = "use `ExpectedVersion`")]
    pub type Expected = ExpectedVersion;
    #[deprecated(since = "0.1.2", note = "use `ReadResult`")]
    pub type Found = ReadResult;
    #[deprecated(since = "0.1.2", note = "use `DiskState`")]
    pub type Standing = DiskState;
    #[deprecated(since = "0.1.2", note = "use `WriteResult`")]
    pub type Written = WriteResult;

    #[doc(hidden)]
    impl DiskState {
        #[deprecated(since = "0.1.2", note = "use `Intact`")]
        pub const Whole: Self = Self::Intact;

        #[deprecated(since = "0.1.2", note = "use `MaybeLost`")]
        pub const fn Suspect(reason: String) -> Self {
            Self::MaybeLost(reason)
        }
    }

    #[doc(hidden)]
    impl ExpectedVersion {
        #[deprecated(since = "0.1.2", note = "use `Exactly`")]
        pub const fn Version(version: i32) -> Self {
            Self::Exactly(version)
        }

        #[deprecated(since = "0.1.2", note = "use `matches`")]
        pub const fn admits(self, version: i32) -> bool {
            self.matches(version)
        }
    }

    #[doc(hidden)]
    impl Read {
        #[deprecated(since = "0.1.2", note = "use `Multi`")]
        pub fn Many(reads: Vec<Self>) -> Self {
            Self::Multi(reads)
        }
    }

    #[doc(hidden)]
    impl ReadResult {
        #[deprecated(since = "0.1.2", note = "use `Multi`")]
        pub fn Many(results: Vec<Result<Self, ErrorCode>>) -> Self {
            Self::Multi(results)
        }
    }

    #[doc(hidden)]
    impl SeededRng {
        #[deprecated(since = "0.1.2", note = "use `seed_from_u64`")]
        pub fn from_number(seed: u64) -> Self {
            Self::seed_from_u64(seed)
        }
    }
}

pub(crate) mod watch {
    use crate::types::{Change, Zxid};
    use crate::watch::{RecentChanges, WatchesToRestore};

    #[deprecated(since = "0.1.2", note = "use `WatchesToRestore`")]
    pub type LostWatches = WatchesToRestore;

    #[doc(hidden)]
    impl RecentChanges {
        #[deprecated(since = "0.1.2", note = "use `record`")]
        pub fn take(&mut self, changes: &mut Vec<Change>) {
            self.record(changes);
        }

        #[deprecated(since = "0.1.2", note = "use `compacted_through`")]
        pub fn through(&self) -> Zxid {
            self.compacted_through()
        }
    }
}

pub(crate) mod zab {
    use bytes::Bytes;

    use crate::types::{ServerId, Time};
    use crate::zab::{
        JoinRefusal, Promise, ProposeError, StepDownReason, Zab, ZabEvent, ZabMessage, ZabOutput, ZabRole,
    };

    #[deprecated(since = "0.1.2", note = "use `ZabMessage`")]
    pub type Message = ZabMessage;
    #[deprecated(since = "0.1.2", note = "use `ZabEvent`")]
    pub type Note = ZabEvent;
    #[deprecated(since = "0.1.2", note = "use `ZabOutput`")]
    pub type Output = ZabOutput;
    #[deprecated(since = "0.1.2", note = "use `JoinRefusal`")]
    pub type Refused = JoinRefusal;
    #[deprecated(since = "0.1.2", note = "use `ZabRole`")]
    pub type Role = ZabRole;
    #[deprecated(since = "0.1.2", note = "use `StepDownReason`")]
    pub type StandDown = StepDownReason;

    #[doc(hidden)]
    impl Promise {
        #[deprecated(since = "0.1.2", note = "use `AlreadyGiven`")]
        pub const Standing: Self = Self::AlreadyGiven;
    }

    #[doc(hidden)]
    impl ProposeError {
        #[deprecated(since = "0.1.2", note = "use `CounterExhausted`")]
        pub const CounterSpent: Self = Self::CounterExhausted;
    }

    #[doc(hidden)]
    impl StepDownReason {
        #[deprecated(since = "0.1.2", note = "use `EpochsExhausted`")]
        pub const EpochsSpent: Self = Self::EpochsExhausted;
        #[deprecated(since = "0.1.2", note = "use `LeaderNotLeading`")]
        pub const LeaderGone: Self = Self::LeaderNotLeading;
        #[deprecated(since = "0.1.2", note = "use `LeaderProcessEnded`")]
        pub const LeaderVanished: Self = Self::LeaderProcessEnded;
        #[deprecated(since = "0.1.2", note = "use `MustNotLead`")]
        pub const Unfit: Self = Self::MustNotLead;
    }

    #[doc(hidden)]
    impl Zab {
        #[deprecated(since = "0.1.2", note = "use `reply`")]
        pub fn answer(&mut self, to: ServerId, payload: Bytes) {
            self.reply(to, payload);
        }

        #[deprecated(
            since = "0.1.2",
            note = "use `follow`; the list of voters decides whether a server observes"
        )]
        pub fn observe(&mut self, now: Time, leader: ServerId) {
            self.follow(now, leader);
        }

        #[deprecated(since = "0.1.2", note = "use `step_down`")]
        pub fn stand_down(&mut self, now: Time) {
            self.step_down(now);
        }
    }

    #[doc(hidden)]
    impl ZabOutput {
        #[deprecated(since = "0.1.2", note = "use `Event`")]
        pub fn Note(event: ZabEvent) -> Self {
            Self::Event(event)
        }
    }
}

#[cfg(test)]
#[expect(deprecated, reason = "these names are the subject")]
mod tests {
    use bytes::Bytes;
    use futures::FutureExt as _;

    use crate::Expected;
    use crate::client::ClientError;
    use crate::peer::ConfigError;
    use crate::transport::Transport;
    use crate::types::{Lane, ServerId, Standing};

    #[test]
    fn old_variant_means_the_same_as_the_new_one() {
        assert!(Expected::Version(3).admits(3));
        assert!(!Expected::Version(3).admits(4));
        assert!(matches!(Standing::Suspect(String::new()), Standing::MaybeLost(_)));
    }

    #[test]
    fn old_variant_without_fields_works_in_a_pattern() {
        assert!(matches!(ClientError::UnexpectedAnswer, ClientError::Mismatched));
        assert!(matches!(Standing::Intact, Standing::Whole));
        assert!(!matches!(ConfigError::ZeroDuration("tick"), ConfigError::NoVoters));
    }

    #[test]
    fn old_transport_reports_an_ended_process() {
        struct Old;

        #[async_trait::async_trait]
        impl Transport for Old {
            fn send(&self, _to: ServerId, _lane: Lane, _frame: Bytes) {}

            async fn recv(&self) -> Option<(ServerId, Bytes)> {
                None
            }

            async fn gone(&self) -> ServerId {
                ServerId::new(2)
            }
        }

        assert_eq!(Old.next_gone().now_or_never(), Some(ServerId::new(2)));
    }
}
