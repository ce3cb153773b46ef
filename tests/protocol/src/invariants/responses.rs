//! What a client may see: the order and the content of responses.

use std::collections::BTreeMap;

use quorate::peer::{Answer, ReadLevel, Reply, Request};
use quorate::types::{ErrorCode, Read, ReadResult, SessionId, Time, Zxid};

use super::tree::{Node, Tree};
use super::{Verdict, ensure};

/// The requests of one connection that have no response yet, by their tags.
pub struct OpenRequests {
    open: BTreeMap<u64, Sent>,
    last_tag: u64,
    last_seen: Zxid,
}

/// A request, and what was known when it was sent.
pub struct Sent {
    pub request: Request,
    /// The newest zxid in any response to any client.
    pub newest_seen: Zxid,
    pub time: Time,
}

impl OpenRequests {
    pub fn new(last_seen: Zxid) -> Self {
        Self { open: BTreeMap::new(), last_tag: 0, last_seen }
    }

    /// Adds a request, and returns its tag.
    pub fn push(&mut self, sent: Sent) -> u64 {
        self.last_tag += 1;
        self.open.insert(self.last_tag, sent);
        self.last_tag
    }

    pub fn last_tag(&self) -> u64 {
        self.last_tag
    }

    pub fn get(&self, tag: u64) -> &Request {
        &self.open.get(&tag).expect("a request has only one response").request
    }

    pub fn iter(&self) -> impl Iterator<Item = &Request> {
        self.open.values().map(|sent| &sent.request)
    }

    /// Removes the request that `reply` answers. Only heartbeats may be answered out of order.
    pub fn take(&mut self, reply: &Reply) -> Verdict<Sent> {
        let sent = self.open.remove(&reply.tag).expect("a request has only one response");
        if sent.request != Request::Heartbeat {
            let is_next = self.open.range(..reply.tag).all(|(_, sent)| sent.request == Request::Heartbeat);
            ensure!(is_next, ResponseOrder, "{reply:?} precedes the response to an earlier request");
            ensure!(reply.zxid >= self.last_seen, ResponseOrder, "{reply:?} follows {}", self.last_seen);
            self.last_seen = reply.zxid;
        }
        Ok(sent)
    }
}

impl Sent {
    pub fn check_response(&self, reply: &Reply, session: SessionId, tree: &Tree) -> Verdict {
        let Self { request, newest_seen, .. } = self;
        if matches!(request, Request::Sync | Request::Read { level: ReadLevel::Linearizable, .. }) {
            ensure!(reply.zxid >= *newest_seen, Linearizability, "{reply:?} is older than {newest_seen}");
        }
        let error = reply.result.as_ref().err().map(|refusal| refusal.code);
        let is_correct = match (request, &reply.result) {
            (Request::Write { number: Some(number), .. }, _) => {
                let executed = tree.result(session, number.id);
                executed.is_some_and(|(zxid, expected)| zxid <= reply.zxid && error == expected)
            }
            (Request::Read { read: Read::Get { path }, .. }, result) => {
                let expected = tree.node(path.as_str(), reply.zxid);
                if let Ok(Answer::Found(ReadResult::Data { stat, .. })) = result {
                    expected == Some(Node { modified: stat.mzxid, owner: stat.ephemeral_owner })
                } else {
                    expected.is_none() && error == Some(ErrorCode::NoNode)
                }
            }
            _ => true,
        };
        ensure!(is_correct, TreeModel, "{reply:?} answers {request:?}");
        Ok(())
    }
}
