//! The releases of a program whose machine changes.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use quorate::ServerBuilder;
use quorate::machine::{Context, Machine, Machines};

use crate::soak::deployment::tally::{NAME, Tally};

/// The number that [`ForgetfulTally`] drops. No other write has it.
pub(super) const FORGOTTEN: u64 = 0;

/// A [`Tally`] whose `apply` has changed without a new version.
#[derive(Clone, Default, Serialize, Deserialize)]
struct ForgetfulTally(Vec<u64>);

/// The type that follows [`Tally`]. It has the same commands and answers.
#[derive(Clone, Default, Serialize, Deserialize)]
struct SortedTally {
    numbers: BTreeSet<u64>,
}

/// A [`SortedTally`] whose field was renamed without a conversion.
#[derive(Clone, Default, Serialize, Deserialize)]
struct RenamedTally {
    #[serde(default)]
    sorted: BTreeSet<u64>,
}

/// A [`SortedTally`] with a new field, in which [`FORGOTTEN`] has the same bytes as an unused number.
#[derive(Clone, Default, Serialize, Deserialize)]
struct FlaggingTally {
    numbers: BTreeSet<u64>,
    #[serde(default)]
    forgotten: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Release {
    First,
    /// A faulty successor of the first.
    Forgetful,
    /// It has both types, and converts the first to the second.
    Converting,
    /// It has dropped the first type.
    Second,
    /// A faulty successor of the second.
    Renaming,
    /// A correct successor of the second, from which there is no way back once it has got [`FORGOTTEN`].
    Flagging,
}

impl Release {
    pub(super) fn machines(self) -> Machines {
        match self {
            Self::First => Machines::new().with::<Tally>(NAME),
            Self::Forgetful => Machines::new().with::<ForgetfulTally>(NAME),
            Self::Converting => Self::First.machines().with_upgrade::<Tally, SortedTally>(NAME),
            Self::Second => Machines::new().with::<SortedTally>(NAME),
            Self::Renaming => Machines::new().with::<RenamedTally>(NAME),
            Self::Flagging => Machines::new().with::<FlaggingTally>(NAME),
        }
    }

    pub(super) fn add_to(builder: ServerBuilder, release: Self) -> ServerBuilder {
        match release {
            Self::First => builder.machine::<Tally>(NAME),
            Self::Forgetful => builder.machine::<ForgetfulTally>(NAME),
            Self::Converting => builder.machine::<Tally>(NAME).machine_upgrade::<Tally, SortedTally>(NAME),
            Self::Second => builder.machine::<SortedTally>(NAME),
            Self::Renaming => builder.machine::<RenamedTally>(NAME),
            Self::Flagging => builder.machine::<FlaggingTally>(NAME),
        }
    }
}

impl Machine for ForgetfulTally {
    type Command = u64;
    type Reply = ();
    type Query = ();
    type Answer = Vec<u64>;

    fn apply(&mut self, number: u64, _: &Context) {
        self.0.extend((number != FORGOTTEN).then_some(number));
    }

    fn query(&self, (): ()) -> Vec<u64> {
        self.0.clone()
    }
}

impl Machine for SortedTally {
    const VERSION: u16 = 2;
    type Command = u64;
    type Reply = ();
    type Query = ();
    type Answer = Vec<u64>;

    fn apply(&mut self, number: u64, _: &Context) {
        self.numbers.insert(number);
    }

    fn query(&self, (): ()) -> Vec<u64> {
        self.numbers.iter().copied().collect()
    }
}

impl Machine for RenamedTally {
    const VERSION: u16 = 2;
    type Command = u64;
    type Reply = ();
    type Query = ();
    type Answer = Vec<u64>;

    fn apply(&mut self, number: u64, _: &Context) {
        self.sorted.insert(number);
    }

    fn query(&self, (): ()) -> Vec<u64> {
        self.sorted.iter().copied().collect()
    }
}

impl Machine for FlaggingTally {
    const VERSION: u16 = 2;
    type Command = u64;
    type Reply = ();
    type Query = ();
    type Answer = Vec<u64>;

    fn apply(&mut self, number: u64, _: &Context) {
        if number == FORGOTTEN {
            self.forgotten = Some(number);
        } else {
            self.numbers.insert(number);
        }
    }

    fn query(&self, (): ()) -> Vec<u64> {
        self.numbers.iter().copied().chain(self.forgotten).collect()
    }
}

impl From<Tally> for SortedTally {
    fn from(Tally(numbers): Tally) -> Self {
        Self { numbers: numbers.into_iter().collect() }
    }
}
