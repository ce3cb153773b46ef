//! An example of each kind of message, in the order of the enum variants.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::election::{Notification, ServerState, Vote};
use crate::machine::encoding::FieldHashes;
use crate::machine::{Offer, Program};
use crate::peer::comparison::{Digest, Summary};
use crate::peer::leader_messages::{
    Answers, ForwardedWrite, HeartbeatAck, LeaderReply, LeaderRequest, Question, Tried, UrgentReply,
};
use crate::peer::{Ensemble, MemberChange, Message};
use crate::session::{RecordedAnswer, SessionRecord};
use crate::types::{
    Acl, Caller, ClientId, Condition, Conditions, CreateMode, DiskId, DiskRecord, EnsembleId, EntryId, Epoch,
    ErrorCode, ExpectedVersion, Identity, LeadershipId, Lineage, LogEntry, Membership, NumberedRequest,
    Password, RequestId, ServerId, SessionId, SnapshotChunk, VersionRange, VoterList, Write, WriteResult,
    Zxid,
};
use crate::zab::{AckEpoch, Body, Join, JoinRefusal, LinkId, Promise, SyncMode, Timeouts, ZabMessage};

const EPOCH: Epoch = Epoch::new(2);
const ZXID: Zxid = Zxid::new(EPOCH, 3);
const LEADERSHIP: LeadershipId = LeadershipId::new(13);
const DISK: DiskRecord = DiskRecord { disk: DiskId::new(14), since: EPOCH };
const CLIENT: ClientId = ClientId::new(4);
const SESSION: SessionId = SessionId::from_u64(5);
const PASSWORD: Password = Password::new([6; 16]);
const REQUEST: NumberedRequest =
    NumberedRequest { id: RequestId::new(8), acknowledged_below: RequestId::new(7) };

fn payload() -> Bytes {
    Bytes::from_static(b"xy")
}

fn membership() -> Membership {
    let voters = VoterList::equal([1, 2].map(ServerId::new));
    Membership {
        ensemble: Some(EnsembleId::new(9)),
        previous: Some(voters.clone()),
        voters,
        disks: [(ServerId::new(1), DISK)].into(),
        own_disk: Some(DISK.disk),
    }
}

fn members() -> Ensemble {
    "server.1=zk1:2888:3888:participant;0.0.0.0:2181\nserver.2=zk2:2888:3888:observer".parse().unwrap()
}

fn lineage() -> Lineage {
    let mut lineage = Lineage::default();
    lineage.push(EntryId { zxid: ZXID, leadership: LEADERSHIP });
    lineage
}

pub(super) fn messages() -> Vec<Message> {
    let vote = Vote { epoch: EPOCH, zxid: ZXID, sid: ServerId::new(1) };
    let notification = Notification {
        state: ServerState::Looking,
        round: 1,
        vote: Some(vote),
        candidate: Some(vote),
        hears_you: true,
        reaches_quorum: false,
        wants_answer: true,
    };
    let link = LinkId { incarnation: 10, number: 11 };
    vec![
        Message::Election { ensemble: Some(EnsembleId::new(9)), members: ZXID, notification },
        Message::Members { version: ZXID, members: members() },
        Message::Zab(ZabMessage { link, sequence: 12, body: Body::Reset }),
    ]
}

pub(super) fn zab_bodies() -> Vec<Body> {
    let timeouts = Timeouts { sync: Duration::from_millis(1), init: Duration::from_millis(2) };
    let join = Join {
        levels: VersionRange::new(1, 1),
        membership: membership(),
        disk: DISK.disk,
        observer: false,
        may_have_lost_data: true,
        needs_snapshot: false,
        accepted: EPOCH,
        timeouts,
        history_epoch: EPOCH,
    };
    let entries = || vec![LogEntry { zxid: ZXID, leadership: LEADERSHIP, payload: payload() }];
    vec![
        Body::Join(Box::new(join)),
        Body::LeaderInfo { epoch: EPOCH, leadership: LEADERSHIP, disk: DISK.disk, history_epoch: EPOCH },
        Body::AckEpoch(AckEpoch {
            epoch: EPOCH,
            promise: Promise::Given,
            current: EPOCH,
            lineage: lineage(),
        }),
        Body::Membership(Box::new(membership())),
        Body::Sync(SyncMode::Diff(ZXID)),
        Body::Conflict { epoch: EPOCH, committed: lineage(), common: Some(ZXID) },
        Body::Chunk(SnapshotChunk { zxid: ZXID, offset: 1, bytes: payload(), last: true }),
        Body::ChunkSaved { zxid: ZXID, through: 1 },
        Body::Propose { entries: entries(), committed: ZXID },
        Body::Inform { entries: entries() },
        Body::Ack { zxid: ZXID },
        Body::Commit { zxid: ZXID },
        Body::NewLeader { epoch: EPOCH, tip: ZXID },
        Body::AckNewLeader { epoch: EPOCH },
        Body::UpToDate { committed: ZXID },
        Body::HandOver { successor: ServerId::new(1) },
        Body::Forward { payloads: vec![payload()] },
        Body::Reply { payloads: vec![payload()] },
        Body::ForwardUrgent { payload: payload() },
        Body::ReplyUrgent { payload: payload() },
        Body::Ping { round: 1, received: 2, processed: 3, timeouts },
        Body::Pong { round: 1, received: 2 },
        Body::SentCount { sent: 1 },
        Body::Reset,
        Body::NotLeading,
        Body::Refused(JoinRefusal::Ensemble),
        Body::Acknowledged([(ServerId::new(1), ZXID)].into()),
    ]
}

pub(super) fn join_refusals() -> Vec<JoinRefusal> {
    vec![
        JoinRefusal::FeatureLevel(1),
        JoinRefusal::Ensemble,
        JoinRefusal::NotAMember,
        JoinRefusal::Epoch,
        JoinRefusal::ConflictingHistory(EPOCH),
        JoinRefusal::Cluster(crate::types::ClusterId::new(7)),
    ]
}

pub(super) fn leader_requests() -> Vec<LeaderRequest> {
    let caller = Arc::new(Caller { session: SESSION, identities: vec![Identity::new("ip", "::1")] });
    let other_caller = Arc::clone(&caller);
    let write = Write::Check { path: "/a".into(), expected: ExpectedVersion::Exactly(1) };
    let write = ForwardedWrite::from((CLIENT, 1, caller, write, Some(REQUEST)));
    let offers = vec![Offer { name: "a".into(), version: 2, upgrades: Some(1) }];
    let remove = vec![ServerId::new(3)];
    let change = MemberChange { add: members(), remove, remove_others: false, expected: Some(ZXID) };
    vec![
        LeaderRequest::Open { client: CLIENT, number: 1, timeout_millis: 2 },
        LeaderRequest::Resume { client: CLIENT, session: SESSION, password: PASSWORD },
        LeaderRequest::Write(write.clone()),
        LeaderRequest::Close { client: CLIENT, number: 1, session: SESSION },
        LeaderRequest::ChangeMembers { client: CLIENT, number: 1, caller: other_caller, change },
        LeaderRequest::ConfiguredMembers(members().to_string()),
        LeaderRequest::Touch(vec![SESSION]),
        LeaderRequest::Heartbeats { sessions: vec![SESSION], round: 1 },
        LeaderRequest::ReadIndex { token: 1 },
        LeaderRequest::Digest { zxid: ZXID, digest: Digest::example() },
        LeaderRequest::DiskFull(true),
        LeaderRequest::ConditionalWrite(write, Conditions::default().with(0, Condition::CreatedAt(ZXID))),
        LeaderRequest::Machines(offers.clone()),
        LeaderRequest::Program(Program {
            identity: Some(1),
            offers,
            held: vec!["a".into()],
            removed: vec!["b".into()],
            oldest: vec![1],
        }),
        LeaderRequest::Answers(Answers {
            through: 2,
            refusals: vec![(1, 3..=4)],
            tried: Some(Tried { zxid: ZXID, target: ("a".into(), 2), result: Err("b".into()) }),
        }),
        LeaderRequest::Summary { zxid: ZXID, summary: Summary::example() },
        LeaderRequest::CompareMachines,
        LeaderRequest::SummaryWithFields {
            zxid: ZXID,
            summary: Summary::example(),
            fields: vec![Some(FieldHashes::example())],
        },
        LeaderRequest::VerifyState,
    ]
}

pub(super) fn writes() -> Vec<Write> {
    let path = || "/a".into();
    let expected = ExpectedVersion::Any;
    vec![
        Write::Create { path: path(), data: Some(payload()), acl: Acl::open(), mode: CreateMode::EPHEMERAL },
        Write::Delete { path: path(), expected },
        Write::DeleteTree { path: path(), limit: 1 },
        Write::SetData { path: path(), data: None, expected },
        Write::SetAcl { path: path(), acl: Acl::read_only(), expected },
        Write::Check { path: path(), expected },
        Write::Multi(vec![Write::Check { path: path(), expected }]),
    ]
}

pub(super) fn leader_replies() -> Vec<LeaderReply> {
    vec![
        LeaderReply::Resumed { client: CLIENT, session: SESSION, password: PASSWORD, timeout_millis: 1 },
        LeaderReply::NotResumed { client: CLIENT },
        LeaderReply::NotOpened { client: CLIENT },
        LeaderReply::Moved { client: CLIENT },
        LeaderReply::Denied { client: CLIENT, number: 1, code: ErrorCode::Throttled },
        LeaderReply::MembersChanged { client: CLIENT, number: 1 },
        LeaderReply::ReadIndex { token: 1 },
        LeaderReply::SendDigest { zxid: ZXID },
        LeaderReply::QuorumDigest { zxid: ZXID, digest: Digest::example() },
        LeaderReply::Supports { level: 3 },
        LeaderReply::SendFullDigest { zxid: ZXID },
        LeaderReply::Decode(Question {
            number: 2,
            released: 1,
            name: "a".into(),
            version: 3,
            command: payload(),
        }),
        LeaderReply::QuorumSummary { zxid: ZXID, summary: Summary::example() },
        LeaderReply::Programs(vec![(ServerId::new(1), Some(2))]),
        LeaderReply::TryVersion { zxid: ZXID, name: "a".into(), version: 2 },
        LeaderReply::QuorumSummaryWithFields {
            zxid: ZXID,
            summary: Summary::example(),
            fields: vec![Some(FieldHashes::example())],
        },
    ]
}

pub(super) fn urgent_replies() -> Vec<UrgentReply> {
    vec![UrgentReply::Heartbeats(HeartbeatAck { round: 1, ended: vec![SESSION] })]
}

pub(super) fn session_records() -> Vec<SessionRecord> {
    let recorded = RecordedAnswer { zxid: ZXID, answer: Ok(WriteResult::Deleted) };
    vec![
        SessionRecord::Session { id: SESSION, timeout_millis: 1, password: PASSWORD },
        SessionRecord::Answer { session: SESSION, request: REQUEST, recorded },
    ]
}
