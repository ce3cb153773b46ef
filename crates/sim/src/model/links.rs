use std::collections::BTreeMap;

use quorate::zab::{Body, LinkId, Zab, ZabMessage, ZabRole};

/// The links of one server, derived from the messages that its `Zab` sent and received. The `Zab` itself does not use this
/// data. The model checker uses the data to prove that the order of some events makes no difference, and skips an ordering
/// only if it has such a proof.
#[derive(Clone, Hash, Default)]
pub(super) struct Links {
    /// The newest link of a follower, and the last sequence number that the follower sent on that link.
    own: Option<(LinkId, u64)>,
    /// The link on which a leader announced its epoch to each learner.
    informed: BTreeMap<u64, LinkId>,
    /// The last sequence number that a leader received in order on the newest link of each learner.
    received: BTreeMap<u64, (LinkId, u64)>,
    /// Whether the server has asked for a message or repeated one, in this role. It may then hold messages that are not counted here.
    has_repaired: bool,
}

impl Links {
    pub(super) fn send(&mut self, to: u64, message: &ZabMessage) {
        if quorate::hooks::is_repair(message) {
            self.has_repaired = true;
            return;
        }
        match message.body {
            Body::Join(_) => self.own = Some((message.link, message.sequence)),
            Body::LeaderInfo { .. } => {
                self.informed.insert(to, message.link);
            }
            _ => {}
        }
        if let Some((link, sent)) = &mut self.own
            && *link == message.link
        {
            *sent = message.sequence.max(*sent);
        }
    }

    pub(super) fn receive(&mut self, from: u64, message: &ZabMessage) {
        if matches!(message.body, Body::Join(_)) {
            self.received.insert(from, (message.link, message.sequence));
        } else if let Some((link, received)) = self.received.get_mut(&from)
            && (*link, *received + 1) == (message.link, message.sequence)
        {
            *received = message.sequence;
        }
    }

    /// Removes the links that `zab` no longer has.
    pub(super) fn prune(&mut self, zab: &Zab) {
        if zab.role() == ZabRole::Leader {
            let is_learner = |sid: u64| zab.learners().any(|learner| learner.server.number() == sid);
            self.own = None;
            self.informed.retain(|sid, _| is_learner(*sid));
            self.received.retain(|sid, _| is_learner(*sid));
        } else {
            self.informed.clear();
            self.received.clear();
        }
        if zab.role() == ZabRole::Idle {
            self.own = None;
            self.has_repaired = false;
        }
    }

    /// Returns whether a follower has sent this numbered message before.
    pub(super) fn has_sent(&self, message: &ZabMessage) -> bool {
        self.own.is_some_and(|(link, sent)| link == message.link && (1..=sent).contains(&message.sequence))
    }

    /// Returns whether a follower may process messages of this link.
    pub(super) fn listens_to(&self, link: LinkId) -> bool {
        self.own.is_some_and(|(own, _)| own == link)
    }

    /// Returns whether the leader has sent its epoch on this follower's current link, and has received everything on that link
    /// except the messages in flight. `own` is the follower's id, and `next` is the first message in flight.
    pub(super) fn is_complete(&self, own: u64, leader: &Self, next: Option<&ZabMessage>) -> bool {
        if self.has_repaired || leader.has_repaired {
            return false;
        }
        let Some((link, sent)) = self.own else { return false };
        let Some((leader_link, received)) = leader.received.get(&own).copied() else { return false };
        let follows = match next {
            Some(next) => (next.link, next.sequence) == (link, received + 1),
            None => received == sent,
        };
        leader_link == link && leader.informed.get(&own) == Some(&link) && follows
    }
}
