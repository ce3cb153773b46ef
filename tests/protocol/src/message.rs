//! The messages of both subjects, in one form that can be inspected.
//!
//! The fields of a `ZabMessage` are public, but hidden from the documentation.

use quorate::codec;
use quorate::consensus::ConsensusMessage;
use quorate::election::{Notification, ServerState, Vote};
use quorate::peer::Message;
use quorate::types::{EnsembleId, Epoch, ServerId, Zxid};
use quorate::zab::{Body, ZabMessage};

/// A type with the same encoding as the opaque `ConsensusMessage`, whose two variants are a vote and a ZAB message.
type ConsensusContent = Result<(Option<EnsembleId>, Notification), ZabMessage>;

pub fn from_consensus(message: &ConsensusMessage) -> Message {
    let content = codec::encode(message).and_then(codec::decode_shared::<ConsensusContent>);
    match content.expect("`ConsensusContent` matches the encoding") {
        Ok((ensemble, notification)) => Message::Election { ensemble, members: Zxid::ZERO, notification },
        Err(message) => Message::Zab(message),
    }
}

pub fn to_consensus(message: Message) -> ConsensusMessage {
    let content: ConsensusContent = match message {
        Message::Election { ensemble, notification, .. } => Ok((ensemble, notification)),
        Message::Zab(message) => Err(message),
        Message::Members { .. } => unreachable!("only a `Peer` sends its members"),
    };
    codec::encode(&content).and_then(codec::decode_shared).expect("`ConsensusContent` matches the encoding")
}

/// Returns the body of a message of ZAB itself. Health reports and link repairs reuse its variants with a different meaning.
pub fn zab_body(message: &Message) -> Option<&Body> {
    let Message::Zab(ZabMessage { link, sequence, body }) = message else { return None };
    (link.number > 0 && *sequence < u64::MAX - 1).then_some(body)
}

/// Makes the Join of a learner that has a history request a snapshot.
pub fn request_snapshot(message: &mut Message) {
    if let Message::Zab(ZabMessage { body: Body::Join(join), .. }) = message {
        join.needs_snapshot |= join.history_epoch > Epoch::ZERO;
    }
}

/// Forges a response from `from` to a candidate's vote, which makes the candidate accept `leader`.
pub fn forge_vote(vote: &Message, from: ServerId, leader: ServerId) -> Option<Message> {
    let Message::Election { ensemble, members, notification } = *vote else { return None };
    let candidate = notification.candidate?;
    let (state, rival) = if leader == candidate.sid {
        (ServerState::Looking, Some(Vote { epoch: Epoch::ZERO, zxid: Zxid::ZERO, sid: from }))
    } else if leader == from {
        (ServerState::Leading, None)
    } else {
        (ServerState::Following, None)
    };
    let notification = Notification {
        state,
        round: notification.round,
        vote: Some(Vote { sid: leader, ..candidate }),
        candidate: rival,
        hears_you: true,
        reaches_quorum: false,
        wants_answer: false,
    };
    Some(Message::Election { ensemble, members, notification })
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Kind {
    Vote,
    Join,
    LeaderInfo,
    AckEpoch,
    Sync,
    Chunk,
    NewLeader,
    AckNewLeader,
    UpToDate,
    Entries,
    Ack,
    HandOver,
    Forward,
    Reply,
    EndOfLink,
    Heartbeat,
    Other,
}

impl Kind {
    /// The messages that mark a change of phase.
    pub const PHASES: [Self; 11] = {
        use Kind::*;
        [Join, LeaderInfo, AckEpoch, Sync, Chunk, NewLeader, AckNewLeader, UpToDate, Entries, Ack, HandOver]
    };

    pub fn of(message: &Message) -> Self {
        if let Message::Election { .. } | Message::Members { .. } = message {
            return Self::Vote;
        }
        let Some(body) = zab_body(message) else { return Self::Other };
        match body {
            Body::Join(_) => Self::Join,
            Body::LeaderInfo { .. } => Self::LeaderInfo,
            Body::AckEpoch(_) => Self::AckEpoch,
            Body::Sync(_) => Self::Sync,
            Body::Chunk(_) => Self::Chunk,
            Body::NewLeader { .. } => Self::NewLeader,
            Body::AckNewLeader { .. } => Self::AckNewLeader,
            Body::UpToDate { .. } => Self::UpToDate,
            Body::Propose { .. } | Body::Inform { .. } => Self::Entries,
            Body::Ack { .. } => Self::Ack,
            Body::HandOver { .. } => Self::HandOver,
            Body::Forward { .. } | Body::ForwardUrgent { .. } => Self::Forward,
            Body::Reply { .. } | Body::ReplyUrgent { .. } => Self::Reply,
            Body::Reset | Body::NotLeading | Body::Refused(_) => Self::EndOfLink,
            Body::Ping { .. } | Body::Pong { .. } => Self::Heartbeat,
            _ => Self::Other,
        }
    }
}
