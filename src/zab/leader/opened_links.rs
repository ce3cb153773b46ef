//! Recognises a Join that the network may have repeated after its link has ended.
//!
//! `AckNewLeader` names no entry: it acknowledges whatever was sent before NEWLEADER. Say that the leader drops a link, and the
//! network then repeats that learner's Join, `AckEpoch` and `AckNewLeader`. If the leader opened the link again, the old answer would
//! acknowledge entries that the learner never received.
//!
//! The leader cannot ignore such a Join either, because a server with a fixed seed repeats its link ids after a restart. So it first
//! sends a heartbeat, and continues only if the answer shows that the learner has received nothing on that link.
//!
//! Links of earlier leaderships need no record. Their `AckEpoch` names an earlier epoch.

use std::collections::BTreeMap;

use crate::types::ServerId;

use super::super::message::LinkId;

/// How many processes a leader remembers. After that many process starts under one leader, each link of a new process is treated as
/// repeated. It costs an extra round trip and gets no link repair, so one lost or reordered frame resets it.
const MAX_PROCESSES: usize = 1_024;

/// For each server and incarnation, the number of the newest link that this leader has opened.
#[derive(Clone, Hash, Debug, Default)]
pub(super) struct OpenedLinks(BTreeMap<(ServerId, u64), u64>);

impl OpenedLinks {
    /// Records a link. Returns whether it is certain that this leader has not opened it before.
    pub(super) fn insert(&mut self, server: ServerId, link: LinkId) -> bool {
        let process = (server, link.incarnation);
        let is_new = match self.0.get(&process) {
            Some(newest) => link.number > *newest,
            None => self.0.len() < MAX_PROCESSES,
        };
        if is_new {
            self.0.insert(process, link.number);
        }
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_is_never_new_twice_however_many_processes_join() {
        let mut opened = OpenedLinks::default();
        let mut insert =
            |incarnation, number| opened.insert(ServerId::new(1), LinkId { incarnation, number });
        assert_eq!([insert(0, 2), insert(0, 2), insert(0, 1), insert(0, 3)], [true, false, false, true]);
        let processes = 1..2 * MAX_PROCESSES as u64;
        assert_eq!(processes.clone().filter(|process| insert(*process, 1)).count(), MAX_PROCESSES - 1);
        assert_eq!(processes.filter(|process| insert(*process, 1)).count(), 0);
        assert!(insert(0, 4));
    }
}
