//! The hashes of a state, field by field. They show what its [content](super::survey) cannot:
//!
//! * whether the states of two releases differ in a field that both have;
//! * whether two states with the same content differ in the order of a list.
//!
//! A *field* is a path of names and positions from the root of the state. All items of a collection share their fields. Servers
//! compare these hashes from feature level 6, so a change to them is a change of format.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// How many fields are kept. A recursive type has any number. Those with the lowest ids stay, so every server keeps the same.
const MAX_FIELDS: usize = 512;

/// A set can keep its order by chance. A field counts as a list once that chance is below one in 2 to this power.
const LIKELY: u32 = 16;

/// At this power, no further copy is decoded.
const CERTAIN: u32 = 32;

/// How many bytes of copies are decoded at most, after the first copy.
const COPIES_LEN: usize = 1 << 20;

/// The hashes of a state.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct FieldHashes {
    /// The content, as a build without serde_json's [arbitrary precision](super::numbers) computes it.
    pub(crate) content: u64,
    fields: BTreeMap<u64, Field>,
}

/// Sums over all occurrences of a field.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Field {
    occurrences: u64,
    /// The hash of its values, without those of the fields within it.
    values: u64,
    /// The hash of the order of its items, or 0 if it is not known to be a list.
    order: u64,
    /// The binary logarithm of the number of possible orders, rounded down.
    #[serde(skip)]
    order_bits: u32,
}

impl Field {
    pub(super) fn add_value(&mut self, hash: u64) {
        self.values = self.values.wrapping_add(hash);
    }

    /// Adds an item of a sequence. `hash` includes its `index`, which starts at 1.
    pub(super) fn add_item(&mut self, index: u64, hash: u64) {
        self.order = self.order.wrapping_add(hash);
        self.order_bits = self.order_bits.saturating_add(index.max(1).ilog2());
    }
}

impl FieldHashes {
    /// Adds one occurrence of the field `id`.
    pub(super) fn add(&mut self, id: u64, occurrence: Field) {
        let field = self.fields.entry(id).or_default();
        field.occurrences += 1;
        field.add_value(occurrence.values);
        field.order = field.order.wrapping_add(occurrence.order);
        field.order_bits = field.order_bits.saturating_add(occurrence.order_bits);
        if self.fields.len() > MAX_FIELDS {
            self.fields.pop_last();
        }
    }

    /// Forgets each order that decoding does not keep, because serde shows no other difference between a list and a set. `copy`
    /// decodes the state again, which has `len` bytes, and returns its hashes.
    pub(super) fn keep_lists(&mut self, len: usize, copy: impl Fn() -> Option<Self>) {
        let mut copies = 0;
        let is_open =
            |field: &Field, copies| field.order_bits > 0 && field.order_bits.saturating_mul(copies) < CERTAIN;
        while copies as usize <= COPIES_LEN / len.max(1)
            && self.fields.values().any(|field| is_open(field, copies))
            && let Some(copy) = copy()
        {
            copies += 1;
            for (id, field) in &mut self.fields {
                field.order_bits *=
                    u32::from(copy.fields.get(id).is_some_and(|its| its.order == field.order));
            }
        }
        for field in self.fields.values_mut() {
            field.order *= u64::from(std::mem::take(&mut field.order_bits).saturating_mul(copies) >= LIKELY);
        }
    }

    /// Returns whether the states differ in a field that both have. A field with more occurrences may be new in another variant
    /// of an enum, so it proves nothing.
    pub(crate) fn differs_in_shared_field(&self, other: &Self) -> bool {
        self.shared(other).any(|(own, its)| own.occurrences == its.occurrences && own.values != its.values)
    }

    /// Returns whether the states have the same content, but a list in another order.
    pub(crate) fn differs_in_order(&self, other: &Self) -> bool {
        let differs =
            |(own, its): (&Field, &Field)| own.order != 0 && its.order != 0 && own.order != its.order;
        self.content == other.content && self.shared(other).any(differs)
    }

    /// Returns whether the order of any list is known.
    pub(crate) fn has_orders(&self) -> bool {
        self.fields.values().any(|field| field.order != 0)
    }

    /// Returns hashes for tests.
    #[cfg(test)]
    pub(crate) fn example() -> Self {
        Self {
            content: 1,
            fields: [(2, Field { occurrences: 3, values: 4, order: 5, order_bits: 0 })].into(),
        }
    }

    fn shared<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = (&'a Field, &'a Field)> {
        self.fields.iter().filter_map(|(id, own)| Some((own, other.fields.get(id)?)))
    }
}
