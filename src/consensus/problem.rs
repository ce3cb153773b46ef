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
        "this server and {} have data of different ensembles, and ignore each other. If both ensembles serve, every lock \
         can have two holders. Check the `server.` lines. If they are right, decide once for all servers which ensemble to \
         keep. Stop the servers of the other one, move their data away, and start them with db.autocreate=false",
        Servers(.servers)
    )]
    #[non_exhaustive]
    OtherEnsemble {
        /// The servers with the other data.
        servers: Vec<ServerId>,
    },
    /// This server is new or has restored data, and founds no ensemble because there is one already.
    #[error(
        "this server founds no ensemble, because there is one already: its data is on {}. To keep that ensemble, start \
         its servers; if this server has restored data, move that away. To give the ensemble up, stop its servers, move \
         their data away, and restart this server",
        Servers(.servers)
    )]
    #[non_exhaustive]
    EnsembleExists {
        /// The servers that have reported the data of an ensemble.
        servers: Vec<ServerId>,
    },
    /// This server and others were restored, recovered or imported from different data.
    #[error(
        "the restored data of this server differs from that of {}. Keep the data of server {newest}, which is the newest. \
         Stop the others of these servers, move their data away, and start them again: they then get the data from it",
        Servers(.servers)
    )]
    #[non_exhaustive]
    CopiesDiffer {
        /// The servers with other data.
        servers: Vec<ServerId>,
        /// The server with the largest zxid, among this one and `servers`.
        newest: ServerId,
    },
    /// There is no leader, and voters that once had data have started as new servers.
    #[error(
        "there is no leader, and {} started as new after having had data. Such a server counts only once a leader has \
         synchronised it. Start the other voters. If they are lost, recover the one server with the newest data",
        Servers(.servers)
    )]
    #[non_exhaustive]
    Emptied {
        /// The voters that have started as new.
        servers: Vec<ServerId>,
    },
    /// The servers have different states, and no quorum agrees. They continue, but take no snapshots. Only the leader reports this.
    #[error(
        "the states of the servers differ since {zxid} or earlier, and no quorum agrees. Start the servers that are down. If \
         a machine is not deterministic, correct it. Then restart the servers one by one: each rebuilds its state from its disk"
    )]
    #[non_exhaustive]
    StatesDiffer {
        /// The zxid at which that was first found.
        zxid: Zxid,
    },
    /// The seeds of this replica lead to another ensemble, or those of another ensemble lead here. Both continue.
    #[error(
        "the `seeds` connect this replica with another ensemble, at {}. If both are of one service, every lock and shard can \
         have two holders: decide once for all replicas which ensemble to keep, stop the replicas of the other one, move their \
         directories away, and start them with `may_found(false)`. Otherwise correct the `seeds`",
        .addresses.join(", ")
    )]
    #[non_exhaustive]
    SecondEnsemble {
        /// The addresses of members of the other ensemble.
        addresses: Vec<String>,
    },
    /// Replicas were started with another number of voters than the ensemble has, and no call of `set_voters` explains that.
    #[error(
        "the ensemble is set to {voters} voters, but {} started with another number of `voters`. Start all replicas with the \
         same number. If they all have it already, call `set_voters` with it",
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
        "only {present} replicas run, but {voters} should vote, so the ensemble survives fewer failures. Start more replicas, \
         or lower the number with `voters` or `set_voters`"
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
        "the state of the machine {name:?} cannot be saved: {cause:?}. The server continues, but takes no snapshots, so its log \
         grows{}. Correct the program and roll it out; the next snapshot then follows by itself",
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
        "version {version} of the machine {name:?} does not take effect, because its state cannot be created or converted: \
         {cause:?}. Nothing was changed. Roll out a corrected program, or the one before"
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
    /// Within the last minute, this server has found that its replies differ from those of the others.
    #[error(
        "replies of the machines {names:?} differ between this server and others. That is harmless in the rollout of a changed \
         text, and the servers compare their states to make sure. If it lasts, sort the collections in the replies, and check \
         that `apply` is deterministic"
    )]
    #[non_exhaustive]
    RepliesDiffer {
        /// The names of the machines.
        names: Vec<String>,
    },
    /// This server's machines differ from those of a quorum with another release. It continues without snapshots.
    #[error(
        "since {zxid}, the machines of this server differ from those of a quorum that runs another release. It continues, but \
         takes no snapshots. If the new release has changed `apply` without a branch on the version, go back to the one \
         before. If it has only changed replies or the fields of the state, complete the rollout"
    )]
    #[non_exhaustive]
    MachinesDiffer {
        /// The zxid at which that was first found.
        zxid: Zxid,
    },
    /// At the last comparison, this server's machines had the same items as those of the others, but a list in another order.
    #[error(
        "a list in the state of the machines {names:?} has another order on this server than on others, so their answers can \
         differ. Check that neither `apply` nor a conversion fills a list from a HashMap or HashSet, and that a changed `apply` \
         branches on the version. Then sort the list with a command or a conversion"
    )]
    #[non_exhaustive]
    OrderDiffers {
        /// The names of the machines.
        names: Vec<String>,
    },
    /// This server's disk is full, and its log lives on the reserve.
    #[error(
        "the disk is full: free up space in {location}, or delete znodes. Writes that create or change znodes are refused unless \
         a quorum of servers still has disk space"
    )]
    #[non_exhaustive]
    DiskFull {
        /// Where the storage is.
        location: String,
    },
    /// A call of this server's storage has been running for five seconds or more.
    #[error(
        "the disk hangs: {operation} in {location} does not finish. Check the disk. The server stops once `storage_timeout` is \
         over"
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
        "the configuration in {path:?} cannot be decoded: {cause:?}. Running processes keep their last value, but those that start \
         use the initial one. Correct the node"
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
        "the configuration in {path:?} was deleted. Running processes keep their last value, but those that start use the \
         initial one. Create the node again"
    )]
    #[non_exhaustive]
    DeletedConfig {
        /// The node.
        path: String,
    },
    /// This server could not lead, and sat out while another one took over. It reports that until it has served for a minute.
    #[error(
        "server {server} could not lead, and another server has taken over: {cause}. Check its disk, and whether its network loses \
         large packets, as with a wrong MTU. If its log warns of a long step, lower `maxRequestWork` instead"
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
        "large frames from server {from} do not reach server {to}, although small ones do. Check the MTU of both and of the \
         network between them, and any limit on the size of messages. A server with such a link to its leader serves no clients"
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
        "the link between server {server} and server {other} does not work, although both run. Check their addresses, \
         firewalls, routes and MTU. While one of them leads, the other serves no clients"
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
        "the links of the leader, server {leader}, are much slower than those of server {faster}, or lose more. Check its network \
         and its CPU. To move the leadership, restart it or set leaderGivesWay=true, which is the default of embedded servers"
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
        "the wall clock of {} agrees with no majority of the voters. Check NTP. Meanwhile a majority's clocks bound the time of \
         writes, and decide when TTL nodes expire",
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
        "files in {location} were deleted, moved or replaced, so this server loses its data when it stops. Save a backup now. If a quorum \
         of servers still has its files, then restart this server with an empty directory. Otherwise restore that backup"
    )]
    #[non_exhaustive]
    FilesDeleted {
        /// Where the storage is.
        location: String,
    },
    /// A certificate of this server has expired, or an intermediate certificate in its chain. The readiness does not depend on that.
    #[error(
        "the certificate for {peers} has expired at {date}. Open connections continue, but new ones can fail. Renew \
         the certificate, or the intermediate certificate in its chain that expired at that time"
    )]
    #[non_exhaustive]
    CertificateExpired {
        /// The other side of the connections, such as "clients".
        peers: &'static str,
        /// The end of the validity, as in RFC 3339.
        date: String,
    },
}
