//! A machine that remembers numbers.

use serde::{Deserialize, Serialize};

use quorate::machine::{Context, Machine};

pub(crate) const NAME: &str = "tally";

/// The numbers, in the order of their commands.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Tally(pub(crate) Vec<u64>);

impl Machine for Tally {
    type Command = u64;
    type Reply = ();
    type Query = ();
    type Answer = Vec<u64>;

    fn apply(&mut self, number: u64, _: &Context) {
        self.0.push(number);
    }

    fn query(&self, (): ()) -> Vec<u64> {
        self.0.clone()
    }
}
