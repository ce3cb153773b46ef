use std::hash::BuildHasher as _;
use std::iter::successors;
use std::net::IpAddr;

use hashbrown::{DefaultHashBuilder, HashTable};

use super::hash::{xxh3, xxh3_seeded};
use super::network::Network;
use super::{Identity, Permissions};

/// The key by which an [`AclIndex`] looks up a caller's identity. Computing the key reads the identity's whole text, so
/// cache the key if the identity is checked often.
#[derive(Clone, Copy, Debug)]
pub(crate) enum IdentityKey {
    Hash(u64),
    Address(IpAddr),
}

impl IdentityKey {
    pub(crate) fn of(identity: &Identity) -> Self {
        let address = if &*identity.scheme == "ip" { identity.id.parse().ok() } else { None };
        address.map_or_else(|| Self::Hash(hash(identity)), Self::Address)
    }
}

/// Finds the permissions that an ACL gives to an identity, without reading all its entries.
///
/// Without the index, a permission check would compare every ACL entry with every identity of the caller. Checks are frequent:
/// each change of a node needs one for every client that watches the node.
#[derive(Default)]
pub(super) struct AclIndex {
    /// The permissions of `world:anyone`.
    anyone: Permissions,
    /// The identities that need an exact match. Never iterated, so the table's random order has no effect.
    exact: HashTable<IndexedIdentity>,
    /// Seeded differently on each server, so that nobody can construct identities that collide in `exact`.
    hasher: DefaultHashBuilder,
    /// A Bloom filter with one bit set for each identity in `exact`. It avoids most look-ups of identities that are not
    /// in `exact`.
    filter: [u64; 4],
    /// The multiplier that maps an identity's hash to its bit in `filter`. Odd, and random like `hasher`.
    filter_seed: u64,
    /// The networks of the `ip` entries, sorted so that each network comes after all networks that contain it.
    networks: Vec<IndexedNetwork>,
}

struct IndexedIdentity {
    hash: u64,
    identity: Identity,
    permissions: Permissions,
}

struct IndexedNetwork {
    network: Network,
    /// Includes the permissions of all networks that contain this one.
    permissions: Permissions,
    /// The index in `networks` of the smallest other network that contains this one.
    outer: Option<usize>,
}

impl AclIndex {
    /// Creates the index of the ACL with these entries.
    pub(super) fn new<'a>(entries: impl Iterator<Item = (&'a Identity, Permissions)>) -> Self {
        let mut index = Self::default();
        let mut networks = Vec::new();
        index.filter_seed = index.hasher.hash_one(0) | 1;
        for (identity, permissions) in entries {
            match &*identity.scheme {
                "world" if identity.is_anyone() => index.anyone |= permissions,
                "world" => {}
                "ip" => networks.extend(Network::parse(&identity.id).map(|network| (network, permissions))),
                _ => index.add_exact(identity, permissions),
            }
        }
        networks.sort_unstable();
        for same in networks.chunk_by(|one, other| one.0 == other.0) {
            let Some(&(network, _)) = same.first() else { continue };
            let outer = index.smallest_containing(network);
            let inherited = outer.map_or(Permissions::NONE, |(_, outer)| outer.permissions);
            let permissions = same.iter().fold(inherited, |all, (_, more)| all | *more);
            index.networks.push(IndexedNetwork { network, permissions, outer: outer.map(|(at, _)| at) });
        }
        index
    }

    fn add_exact(&mut self, identity: &Identity, permissions: Permissions) {
        let hash = hash(identity);
        let hasher = &self.hasher;
        let (word, bit) = self.filter_position(hash);
        if let Some(word) = self.filter.get_mut(word) {
            *word |= bit;
        }
        let is_same = |known: &IndexedIdentity| known.hash == hash && known.identity == *identity;
        self.exact
            .entry(hasher.hash_one(hash), is_same, |known| hasher.hash_one(known.hash))
            .and_modify(|known| known.permissions |= permissions)
            .or_insert_with(|| IndexedIdentity { hash, identity: identity.clone(), permissions });
    }

    /// Returns the index into `filter` and the bit mask for this hash.
    const fn filter_position(&self, hash: u64) -> (usize, u64) {
        let position = hash.wrapping_mul(self.filter_seed) >> 56;
        ((position / 64) as usize, 1 << (position % 64))
    }

    /// Returns `false` if no entry can match the identity with this key.
    #[inline]
    pub(super) fn may_match(&self, key: IdentityKey) -> bool {
        let IdentityKey::Hash(hash) = key else { return true };
        let (word, bit) = self.filter_position(hash);
        self.filter.get(word).is_some_and(|word| word & bit != 0)
    }

    /// Returns whether `world:anyone` has at least one of the `wanted` permissions.
    pub(super) fn permits_anyone(&self, wanted: Permissions) -> bool {
        self.anyone.intersects(wanted)
    }

    /// Returns whether an entry other than `world:anyone` grants `identity` at least one of the `wanted` permissions. `key`
    /// must be the key of `identity`.
    pub(super) fn permits(&self, wanted: Permissions, identity: &Identity, key: IdentityKey) -> bool {
        match key {
            IdentityKey::Hash(hash) => {
                let is_same = |known: &IndexedIdentity| known.hash == hash && known.identity == *identity;
                let found = self.exact.find(self.hasher.hash_one(hash), is_same);
                found.is_some_and(|found| found.permissions.intersects(wanted))
            }
            IdentityKey::Address(address) => self
                .smallest_containing(Network::of(address))
                .is_some_and(|(_, found)| found.permissions.intersects(wanted)),
        }
    }

    /// Returns the smallest indexed network that contains `inner`, with its position.
    ///
    /// Two networks are either disjoint, or one contains the other. So the search starts at the last network that sorts
    /// at or before `inner`, and follows the `outer` links from that network.
    fn smallest_containing(&self, inner: Network) -> Option<(usize, &IndexedNetwork)> {
        let get = |at: usize| Some((at, self.networks.get(at)?));
        let last = self.networks.partition_point(|known| known.network <= inner).checked_sub(1)?;
        successors(get(last), |(_, known)| get(known.outer?)).find(|(_, known)| known.network.contains(inner))
    }
}

fn hash(identity: &Identity) -> u64 {
    let scheme = xxh3(identity.scheme.as_bytes());
    xxh3_seeded(scheme, identity.id.as_bytes())
}
