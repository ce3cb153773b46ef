use thiserror::Error;

use crate::election::Servers;
use crate::types::{ServerId, Zxid};
use crate::zab::StepDownReason;

/// A condition that an operator should look at, and usually has to end. Nothing was changed because of it.
///
/// The text says what to do. Each advice is safe even if it is followed on all servers at once.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum EnsembleProblem {
    /// Servers in this server's list have data that does not belong to its ensemble.
    #[error(
        "this server and {} have data from different ensembles, so they are ignoring each other. If both ensembles are serving (split \
         brain), every lock can have two holders. Check the `server.` lines in the configuration, or the `members` of an embedded \
         server. If they are correct, choose one ensemble to keep, the same for all servers. Then stop the servers of the other \
         ensemble, move their data aside, and start them with db.autocreate=false, or embedded servers with `may_found(false)`",
        Servers(.servers)
    )]
    #[non_exhaustive]
    OtherEnsemble {
        /// The servers with the other data.
        servers: Vec<ServerId>,
    },
    /// This server is new or has restored data, and founds no ensemble because there is one already.
    #[error(
        "this server will not bootstrap an ensemble, because one already exists, with data on {}. To keep that ensemble, start its \
         servers, and if this server holds restored data, move that data aside. To abandon that ensemble, stop its servers, move \
         their data aside, and restart this server",
        Servers(.servers)
    )]
    #[non_exhaustive]
    EnsembleExists {
        /// The servers that have reported the data of an ensemble.
        servers: Vec<ServerId>,
    },
    /// This server and others were restored, recovered or imported from different data.
    #[error(
        "this server and {} were restored from different data. Keep the data on server {newest}, which is the newest. Stop the rest \
         of these servers, move their data aside, and start them again so that they synchronise from that server",
        Servers(.servers)
    )]
    #[non_exhaustive]
    CopiesDiffer {
        /// The servers with other data.
        servers: Vec<ServerId>,
        /// The server with the largest zxid, among this one and `servers`.
        newest: ServerId,
    },
    /// There is no leader, and voters that have joined the ensemble before report no data. They have started as new servers, unless
    /// their first synchronisation never completed, or a slow transport has delayed a vote from before it.
    #[error(
        "there is no leader, and {} joined this ensemble earlier but reported having no data. If such a voter has kept its data \
         directory, its first synchronisation failed or its messages are delayed, so check the network and the transport. If it was \
         wiped, it does not count towards a quorum until a leader has resynchronised it. In that case start the other voters; if they \
         are permanently lost, recover the ensemble from the one server with the newest data (see docs/operate/lost-data.md)",
        Servers(.servers)
    )]
    #[non_exhaustive]
    Emptied {
        /// The voters without data.
        servers: Vec<ServerId>,
    },
    /// The servers have different states, and no quorum agrees. They continue, but take no snapshots. Only the leader reports this.
    #[error(
        "the servers' states diverged at or before {zxid}, and no quorum agrees on one state. Start any servers that are down. If a \
         state machine is not deterministic, fix it. Then stop all servers, delete the file `last-stop` on each if it exists, and \
         start them, so that each rebuilds its state from disk"
    )]
    #[non_exhaustive]
    StatesDiffer {
        /// The zxid at which that was first found.
        zxid: Zxid,
    },
    /// The seeds of this replica lead to another ensemble, or those of another ensemble lead here. Both continue.
    #[error(
        "the `seeds` connect this replica to a second ensemble, at {}. If both ensembles belong to the same service (split brain), \
         every lock and shard can have two holders. In that case, choose one ensemble to keep, the same for all replicas; then stop \
         the replicas of the other ensemble, move their data directories aside, and start them with `may_found(false)`. If they \
         belong to different services, correct the `seeds`",
        .addresses.join(", ")
    )]
    #[non_exhaustive]
    SecondEnsemble {
        /// The addresses of members of the other ensemble.
        addresses: Vec<String>,
    },
    /// Replicas were started with another number of voters than the ensemble has, and no call of `set_voters` explains that.
    #[error(
        "the ensemble is configured for {voters} voters, but {} started with a different `voters` setting. Start all replicas with \
         the same value. If they already have the same value, call `set_voters` to apply it to the ensemble",
        Servers(.servers)
    )]
    #[non_exhaustive]
    VotersDiffer {
        /// The number of the ensemble.
        voters: usize,
        /// The replicas with another number.
        servers: Vec<ServerId>,
    },
    /// Fewer replicas run than should vote, so the ensemble survives fewer failures.
    #[error(
        "only {present} replicas are connected, but the ensemble is configured for {voters} voters, so it tolerates fewer failures \
         than intended. Start more replicas, or lower the voter count with `voters` or `set_voters`"
    )]
    #[non_exhaustive]
    TooFewReplicas {
        /// How many should vote.
        voters: usize,
        /// How many members have a link to the leader, with the leader itself.
        present: usize,
    },
    /// The state of a machine cannot be cloned, encoded or read back. The server continues without snapshots.
    #[error(
        "the state of the machine {name:?} cannot be saved: {cause:?}. The server keeps running but takes no snapshots, so its log is \
         growing{}. Roll out a fixed build; snapshots then resume automatically",
        .free_bytes.map(|bytes| format!(" ({} MiB of the disk are free)", bytes >> 20)).unwrap_or_default()
    )]
    #[non_exhaustive]
    MachineNotSaved {
        /// The name of the machine.
        name: String,
        /// The error of serde, or the message of the panic.
        cause: String,
        /// The free space of the storage in bytes, if it is known.
        free_bytes: Option<u64>,
    },
    /// The `Default` of a new machine has panicked, or the conversion to its next type. Only the leader reports this.
    #[error(
        "version {version} of the machine {name:?} cannot be activated, because its state cannot be created or converted: {cause:?}. \
         Nothing was changed. Roll out a fixed build, or roll back to the previous one"
    )]
    #[non_exhaustive]
    VersionFails {
        /// The name of the machine.
        name: String,
        /// The version that does not take effect.
        version: u16,
        /// The message of the panic.
        cause: String,
    },
    /// Within the last minute, this server has found that its replies differ from those of the others. It is not reported while the
    /// servers run different builds, because a new build may change its replies.
    #[error(
        "the state machines {names:?} returned different replies on this server than on others, so the servers are comparing their \
         states. Sort any collections in the replies, and check that `apply` is deterministic"
    )]
    #[non_exhaustive]
    RepliesDiffer {
        /// The names of the machines.
        names: Vec<String>,
    },
    /// This server's machines differ from those of a quorum with another release. It continues without snapshots.
    #[error(
        "since {zxid}, this server's state machines have differed from those of a quorum that runs a different release. The server \
         keeps running but takes no snapshots. If the new release changed `apply` without a branch on the version, roll back to the \
         previous release. If it only changed replies or the fields of the state, complete the rollout"
    )]
    #[non_exhaustive]
    MachinesDiffer {
        /// The zxid at which that was first found.
        zxid: Zxid,
    },
    /// At the last comparison, this server's machines had the same items as those of the others, but a list in another order.
    #[error(
        "a list in the state of the machines {names:?} is in a different order on this server than on others, so their replies can \
         differ. Check that neither `apply` nor a conversion fills a list from a HashMap or HashSet, and that any change to `apply` \
         branches on the version. Then sort the list with a command or a conversion"
    )]
    #[non_exhaustive]
    OrderDiffers {
        /// The names of the machines.
        names: Vec<String>,
    },
    /// Comparisons of the machines keep timing out, so no server saves a snapshot. Only the leader reports this.
    #[error(
        "comparisons of the state machines keep timing out, because the result of {} was still missing a minute after the leader had \
         hashed its own state. The servers keep running but take no snapshots, so their logs are growing. Give the slow servers as \
         much CPU and memory as the leader, or make the state smaller",
        Servers(.servers)
    )]
    #[non_exhaustive]
    ComparisonsTimeOut {
        /// The servers that did not respond in time to the last comparison.
        servers: Vec<ServerId>,
    },
    /// This server's disk is full, and its log lives on the reserve.
    #[error(
        "the disk is full: free up space in {location}, or delete znodes. Writes that create or change znodes are rejected unless a \
         quorum of servers still has disk space"
    )]
    #[non_exhaustive]
    DiskFull {
        /// Where the storage is.
        location: String,
    },
    /// A call of this server's storage has been running for five seconds or more.
    #[error(
        "the disk hangs: {operation} in {location} has not completed. The server will stop if this lasts longer than \
         `storage_timeout`. Check the disk"
    )]
    #[non_exhaustive]
    DiskHangs {
        /// What the call does.
        operation: String,
        /// Where the storage is.
        location: String,
    },
    /// A client of this server cannot decode a live configuration.
    #[error(
        "the configuration in {path:?} cannot be decoded: {cause:?}. Running processes keep their last valid value, but newly started \
         ones wait for a valid one, unless they use `open_or_initial`. Write a valid value to the znode, for example with `quorate shell`"
    )]
    #[non_exhaustive]
    InvalidConfig {
        /// The node.
        path: String,
        /// The error of serde.
        cause: String,
    },
    /// A client of this server uses a live configuration whose node was deleted.
    #[error(
        "the configuration in {path:?} was deleted. Running processes keep their last value, but newly started ones use the initial \
         value. Recreate the znode"
    )]
    #[non_exhaustive]
    DeletedConfig {
        /// The node.
        path: String,
    },
    /// This server could not lead, and sat out while another one took over. It reports that until it has served for a minute.
    #[error(
        "server {server} could not lead, and another server has taken over: {cause}. Possible causes are a slow disk, a network that \
         drops large packets (an MTU mismatch), and a custom transport that is too slow, such as one that awaits a response for each \
         frame. If the server's log warns that a step took longer than the sync timeout, lower `maxRequestWork`"
    )]
    #[non_exhaustive]
    CannotLead {
        /// This server.
        server: ServerId,
        /// Why it stepped down.
        cause: StepDownReason,
    },
    /// Heartbeats pass between this server and another, but requests or entries do not.
    #[error(
        "large frames from server {from} do not reach server {to} in time, although small ones do. A server cannot serve clients \
         while its link to the leader has this fault. Check the MTU on both servers and on the network between them, and any limit on \
         message size. With a custom transport, check that it does not await a response for each frame"
    )]
    #[non_exhaustive]
    LargeFramesLost {
        /// The sender.
        from: ServerId,
        /// The receiver.
        to: ServerId,
    },
    /// Two members run, but do not reach each other. Only the leader reports this, for one link at a time.
    #[error(
        "the link between server {server} and server {other} is down or too slow, although both servers are running. While one of \
         them is the leader, the other cannot serve clients. Check their addresses, firewalls, routes and MTU, and that a custom \
         transport does not await a response for each frame"
    )]
    #[non_exhaustive]
    LinkBroken {
        /// A voter.
        server: ServerId,
        /// The member that it does not reach.
        other: ServerId,
    },
    /// The leader's links delay every write, and a follower's would not. Only the leader reports this.
    #[error(
        "the leader, server {leader}, has much slower or lossier links than server {faster}, which delays every write. Check the \
         leader's network and CPU, and that a custom transport does not await a response for each frame. To transfer leadership, \
         restart the leader. If leaderGivesWay is false, remove that setting"
    )]
    #[non_exhaustive]
    SlowLeader {
        /// This server.
        leader: ServerId,
        /// A voter that would commit faster.
        faster: ServerId,
    },
    /// Wall clocks are more than ten seconds apart. The leader reports this, and so does each of the servers.
    #[error(
        "the wall clock of {} agrees with no majority of the voters. Until this is fixed, the clocks of a majority bound the \
         timestamps of writes and decide when TTL nodes expire. Check NTP",
        Servers(.servers)
    )]
    #[non_exhaustive]
    ClocksDiffer {
        /// The servers whose clocks may be wrong.
        servers: Vec<ServerId>,
    },
    /// This server has served no clients for ten seconds: it finds no quorum, is not a member, or is far behind. The problem
    /// remains during failed attempts to lead or to join, until a leader is established or a synchronisation makes progress. Only a
    /// `Node` reports this.
    #[error("the server does not serve: {reason}")]
    #[non_exhaustive]
    NotServing {
        /// The reason, which the readiness check gives too.
        reason: String,
    },
    /// The files of this server were deleted, moved or replaced while it runs. It still has all data in memory.
    #[error(
        "files in {location} were deleted, moved or replaced while this server was running, so it will lose its data when it stops. \
         Save a backup now. Then, if a quorum of servers still has intact files, restart this server with an empty directory; \
         otherwise, restore that backup"
    )]
    #[non_exhaustive]
    FilesDeleted {
        /// Where the storage is.
        location: String,
    },
    /// A certificate of this server has expired, or an intermediate certificate in its chain. The readiness does not depend on that.
    #[error(
        "the certificate for {peers} has expired at {date}. Existing connections stay open, but new ones can fail. Renew the \
         certificate, or the intermediate certificate in its chain that expired at that time"
    )]
    #[non_exhaustive]
    CertificateExpired {
        /// The other side of the connections, such as "clients".
        peers: &'static str,
        /// The end of the validity, as in RFC 3339.
        date: String,
    },
}

impl EnsembleProblem {
    /// Returns whether a correct rollout can cause this problem, and then ends it by itself. A replica may take minutes to restart, and
    /// the `voters` setting changes on one replica after the other. Such a problem is a warning, and raises no critical alert.
    pub(crate) const fn is_usual_in_rollout(&self) -> bool {
        matches!(self, Self::TooFewReplicas { .. } | Self::VotersDiffer { .. })
    }
}
