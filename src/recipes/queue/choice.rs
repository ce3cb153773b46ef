//! Decides what a [dispatcher](super::dispatcher) does next, while it looks for items.

/// What the decision depends on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Situation {
    pub(super) has_idle_handlers: bool,
    pub(super) is_any_due: bool,
    /// How many of the due items an idle handler would take. A handler that backs off takes no retries.
    pub(super) available: usize,
    pub(super) place: Place,
}

/// The dispatcher's place in the line of consumers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Place {
    /// It has none, and may claim without one.
    Unneeded,
    /// It has none, but has rivals.
    Needed,
    First,
    /// Those in front wanted `ahead` items when it last looked.
    Behind {
        ahead: usize,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Action {
    /// End the turn without a claim, and leave the line.
    GiveUp,
    /// Wait until a handler's backoff ends, or an item arrives that it takes.
    AwaitHandlers,
    Join,
    /// Without an item, the first in line is idle, and not stalled. So all keep their places.
    AwaitItems,
    Claim,
    /// Wait for the turn, or for more items than those in front want.
    AwaitTurn,
    /// Look how many items those in front want, and claim later ones.
    ClaimBehindOthers,
}

impl Situation {
    pub(super) const fn next_action(self) -> Action {
        let backs_off = self.is_any_due && self.available == 0;
        match self.place {
            _ if !self.has_idle_handlers => Action::GiveUp,
            // A place would keep others from the retries that are due.
            Place::First | Place::Behind { .. } if backs_off => Action::GiveUp,
            _ if backs_off => Action::AwaitHandlers,
            Place::Needed => Action::Join,
            _ if !self.is_any_due => Action::AwaitItems,
            Place::Unneeded | Place::First => Action::Claim,
            Place::Behind { ahead } if self.available <= ahead => Action::AwaitTurn,
            Place::Behind { .. } => Action::ClaimBehindOthers,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dispatcher_holds_a_place_only_while_it_could_use_an_item() {
        let behind = Place::Behind { ahead: 2 };
        for (has_idle_handlers, is_any_due, available, place, action) in [
            (false, true, 0, Place::First, Action::GiveUp),
            (true, true, 0, behind, Action::GiveUp),
            (true, true, 0, Place::Needed, Action::AwaitHandlers),
            (true, false, 0, Place::Needed, Action::Join),
            (true, false, 0, Place::First, Action::AwaitItems),
            (true, true, 1, Place::Unneeded, Action::Claim),
            (true, true, 1, Place::First, Action::Claim),
            (true, true, 2, behind, Action::AwaitTurn),
            (true, true, 3, behind, Action::ClaimBehindOthers),
        ] {
            let situation = Situation { has_idle_handlers, is_any_due, available, place };
            assert_eq!(situation.next_action(), action, "{situation:?}");
        }
    }
}
