//! The content of the node `/zookeeper/replicas`: what one leader passes on to the next. It is JSON.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::types::{ClusterId, ServerId, Zxid};

/// How many absent servers may return. The earliest is forgotten first, and then counts as removed.
const MAX_ABSENT: usize = 1_024;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Rules {
    /// The node of a restored backup belongs to another cluster, and is ignored.
    pub(crate) cluster: ClusterId,
    /// How many members should vote.
    pub(super) voters: usize,
    pub(super) next_id: ServerId,
    /// The servers that may become members: new ones, replaced ones and those that have left. Each has the version of the members
    /// at which it was entered. The entry precedes the removal, so it must stay while the members have that version.
    #[serde(rename = "welcome")]
    pub(super) may_join: BTreeMap<ServerId, Zxid>,
    /// The last number of voters that all replicas were started with. `None` after a write of 0.1.2.
    #[serde(default)]
    pub(super) setting: Option<usize>,
    /// Whether `voters` comes from `Server::set_voters`.
    #[serde(default)]
    pub(super) is_set_by_call: bool,
}

impl Rules {
    /// Returns the rules of an ensemble that was founded with this number of voters.
    pub(super) fn new(cluster: ClusterId, voters: usize) -> Self {
        let next_id = ServerId::new(1);
        let may_join = BTreeMap::new();
        Self { cluster, voters, next_id, may_join, setting: Some(voters), is_set_by_call: false }
    }

    /// Returns the rules after a call of `Server::set_voters`.
    pub(crate) fn with_voters(self, voters: usize) -> Self {
        Self { voters, is_set_by_call: true, ..self }
    }

    /// Takes the number of voters from the settings of the present members, if all have changed to the same one.
    pub(super) fn follow(&mut self, mut settings: impl Iterator<Item = Option<usize>>) {
        let Some(Some(first)) = settings.next() else { return };
        if self.setting != Some(first) && settings.all(|setting| setting == Some(first)) {
            self.voters = first;
            self.setting = Some(first);
            self.is_set_by_call = false;
        }
    }

    /// Returns whether a replica with this setting gets the number of voters that its operator expects.
    pub(super) fn explains(&self, setting: usize) -> bool {
        setting == self.voters || self.is_set_by_call && self.setting == Some(setting)
    }

    /// Returns an id that no server has had, and lets that server join.
    pub(super) fn new_id(&mut self, version: Zxid) -> ServerId {
        let server = self.next_id;
        self.reserve(server);
        self.let_join(server, version);
        server
    }

    /// Makes sure that this id is never given out.
    pub(super) fn reserve(&mut self, server: ServerId) {
        self.next_id = self.next_id.max(ServerId::new(server.number().saturating_add(1)));
    }

    pub(super) fn let_join(&mut self, server: ServerId, version: Zxid) {
        self.may_join.insert(server, version);
        if self.may_join.len() > MAX_ABSENT {
            let earliest =
                self.may_join.iter().min_by_key(|(_, version)| **version).map(|(server, _)| *server);
            self.may_join.retain(|server, _| Some(*server) != earliest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(mut rules: Rules, settings: &[Option<usize>]) -> Rules {
        rules.follow(settings.iter().copied());
        rules
    }

    #[test]
    fn voters_follow_the_settings_once_all_are_known_to_have_changed() {
        let founded = || Rules::new(ClusterId::new(1), 1);
        assert_eq!(after(founded(), &[Some(3), Some(1)]).voters, 1);
        assert_eq!(after(founded(), &[Some(3), None]).voters, 1);
        assert_eq!(after(founded(), &[Some(3), Some(3)]).voters, 3);
        assert!(!founded().explains(3));
    }

    #[test]
    fn only_a_changed_setting_undoes_a_call() {
        let called = after(Rules::new(ClusterId::new(1), 3).with_voters(5), &[Some(3); 5]);
        assert_eq!(
            (called.voters, [3, 5, 7].map(|setting| called.explains(setting))),
            (5, [true, true, false])
        );
        let changed = after(called, &[Some(7); 5]);
        assert_eq!((changed.voters, changed.explains(3)), (7, false));
    }
}
