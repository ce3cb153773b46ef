//! What members send each other about their health.
//!
//! `Message` is a closed type, and two followers have no link of ZAB. So these messages travel as replies on the link with the
//! number 0, which no learner opens. Every release drops a reply on an unknown link in silence.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::codec;
use crate::types::{EnsembleId, Epoch, ServerId, Time, WallTime};
use crate::zab::{Body, LinkId, ZabMessage};

const LINK: LinkId = LinkId { incarnation: 0, number: 0 };

/// The members that a server reaches in both directions, each with the usual delay of a round trip.
pub(super) type Links = BTreeMap<ServerId, Duration>;

/// A message about health. It may be lost, late or wrong. A receiver ignores a variant that it does not know.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum HealthMessage {
    Report(Report),
    /// Tries whether a frame of this size gets through the bulk lane.
    Probe(Bytes),
    /// A probe of this many bytes has arrived.
    ProbeArrived(usize),
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) ensemble: EnsembleId,
    pub(super) state: State,
    /// The epoch of the sender's history.
    pub(super) epoch: Epoch,
    /// The sender's sync timeout, which sets the pace of its reports.
    pub(super) timeout: Duration,
    /// The sender's two clocks.
    pub(super) sent: Time,
    pub(super) wall: WallTime,
    /// The field `sent` of the receiver's last report, and how long ago that arrived. `None` if the sender does not hear the receiver.
    pub(super) echo: Option<(Time, Duration)>,
    /// Whether the sender's probes do not reach the receiver.
    pub(super) loses_frames: bool,
    /// Whether the sender is fit to take over as the leader.
    pub(super) may_lead: bool,
    /// Only a voter sends its links, and only to its leader.
    pub(super) links: Option<Links>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum State {
    Looking,
    /// The server has a role, but does not serve yet.
    Joining,
    Following,
    Leading,
}

impl HealthMessage {
    /// Creates a probe for a message with the estimated size `len`.
    pub(super) fn probe(len: usize) -> Self {
        Self::Probe(vec![0; len].into())
    }

    pub(super) fn wrap(&self) -> Option<ZabMessage> {
        let payload = codec::encode(self).ok()?;
        let body = match self {
            Self::Probe(_) => Body::Reply { payloads: vec![payload] },
            Self::Report(_) | Self::ProbeArrived(_) => Body::ReplyUrgent { payload },
        };
        Some(ZabMessage { link: LINK, sequence: 0, body })
    }

    pub(super) fn inside(message: &ZabMessage) -> Option<Self> {
        match &message.body {
            Body::ReplyUrgent { payload } => codec::decode(payload).ok(),
            Body::Reply { payloads } => codec::decode(payloads.first()?).ok(),
            _ => None,
        }
    }
}

/// Returns whether a message is about health, and so not for ZAB.
pub(crate) fn is_about_health(message: &ZabMessage) -> bool {
    message.link == LINK
}
