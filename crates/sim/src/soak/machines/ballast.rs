//! A second machine, so large that a comparison without a snapshot only hashes it.
//!
//! It gets no commands, because a simulated server encodes the whole state for each.

use std::cell::Cell;
use std::sync::LazyLock;

use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use quorate::machine::{Context, Machine};
use quorate::peer::Limits;

use super::Release;

/// As long as the largest state that a server encodes at each comparison.
static TEXT: LazyLock<String> = LazyLock::new(|| "x".repeat(1 << 20));

thread_local! {
    static ONLY_HASHED: Cell<u64> = const { Cell::new(0) };
}

#[derive(Clone, Serialize, Deserialize)]
struct Ballast {
    text: Text,
    /// Only a server that encodes the state learns that this has an order. It must still agree with one that only hashes.
    list: Vec<u64>,
}

/// A field that is [`TEXT`] in a snapshot, and takes no memory.
#[derive(Clone)]
struct Text;

/// Adds the large machine to a release.
pub(super) fn add(release: Release) -> Release {
    Release { machines: release.machines.with::<Ballast>("ballast"), has_ballast: true, ..release }
}

/// Lifts the tiny limits of snapshots. With those, each comparison would save the state, and in chunks of a few bytes.
pub(super) fn lift_limits(limits: &mut Limits) {
    let usual = Limits::default();
    limits.snapshot_every = usual.snapshot_every;
    limits.snapshot_len = usual.snapshot_len;
    limits.snapshot_chunk = usual.snapshot_chunk;
}

/// Returns how often the servers on this thread have hashed the machine, and then found it too large to encode.
pub(super) fn only_hashed() -> u64 {
    ONLY_HASHED.get()
}

impl Default for Ballast {
    fn default() -> Self {
        Self { text: Text, list: (0..32).collect() }
    }
}

impl Machine for Ballast {
    type Command = ();
    type Reply = ();
    type Query = ();
    type Answer = ();

    fn apply(&mut self, (): (), _: &Context) {}

    fn query(&self, (): ()) {}
}

impl Serialize for Text {
    /// Only one serializer refuses the text: the one by which a server that needs no snapshot measures the state.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&TEXT).inspect_err(|_| ONLY_HASHED.set(ONLY_HASHED.get() + 1))
    }
}

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_str(IgnoredAny).map(|_| Self)
    }
}
