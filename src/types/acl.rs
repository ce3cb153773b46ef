use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::{Arc, LazyLock, OnceLock};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::acl_index::{AclIndex, IdentityKey};
use super::{Identity, Permissions};

/// The size limit, in bytes of text, up to which a single-entry ACL is checked directly instead of through an [`AclIndex`].
const MAX_UNINDEXED_LEN: usize = 256;

/// An entry of an ACL: an identity and what it may do.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct AclEntry {
    /// What is allowed.
    pub permissions: Permissions,
    /// Who may do it.
    pub identity: Identity,
}

/// The access control list of one znode. Its children do not inherit it. Cheap to clone.
#[derive(Clone)]
pub struct Acl(Arc<Entries>);

/// The entries of an ACL, and their index. The index is built on first use, because most ACLs never need one: they are
/// only passed on, or the tree already stores an equal ACL.
struct Entries {
    all: Arc<[AclEntry]>,
    index: OnceLock<Box<AclIndex>>,
    text_len: usize,
}

impl Acl {
    /// Creates an ACL with these entries.
    #[must_use]
    pub fn new(entries: impl Into<Arc<[AclEntry]>>) -> Self {
        let all = entries.into();
        let text_len = all.iter().map(|entry| entry.identity.scheme.len() + entry.identity.id.len()).sum();
        Self(Arc::new(Entries { all, index: OnceLock::new(), text_len }))
    }

    /// Returns the ACL that lets everyone do everything, `world:anyone:cdrwa`.
    #[must_use]
    pub fn open() -> Self {
        // Shared, because most nodes are created with this ACL, and building a new `Acl` needs four allocations.
        static OPEN: LazyLock<Acl> = LazyLock::new(|| Acl::world(Permissions::ALL));
        OPEN.clone()
    }

    /// Returns the ACL that lets everyone read, `world:anyone:r`.
    #[must_use]
    pub fn read_only() -> Self {
        Self::world(Permissions::READ)
    }

    /// Returns the ACL that lets only the creator of the node do everything, `auth::cdrwa`.
    ///
    /// The leader replaces `auth` with the identities that the creator has authenticated.
    #[must_use]
    pub fn creator_only() -> Self {
        Self::new([AclEntry { permissions: Permissions::ALL, identity: Identity::new("auth", "") }])
    }

    /// Returns the entries, in order.
    #[must_use]
    pub fn entries(&self) -> &[AclEntry] {
        &self.0.all
    }

    /// Returns the length of all schemes and ids together, in bytes.
    pub(crate) fn text_len(&self) -> usize {
        self.0.text_len
    }

    /// Returns whether a caller with these identities has at least one of the `wanted` permissions. The superuser has all permissions.
    #[must_use]
    pub fn permits(&self, wanted: Permissions, caller: &[Identity]) -> bool {
        self.permits_with_keys(wanted, caller, caller.iter().map(IdentityKey::of))
    }

    /// Like [`permits`](Self::permits), with precomputed keys. `keys` yields the key of each identity in `caller`, in
    /// the same order.
    pub(crate) fn permits_with_keys(
        &self,
        wanted: Permissions,
        caller: &[Identity],
        keys: impl Iterator<Item = IdentityKey>,
    ) -> bool {
        let allows = |entry: &AclEntry| {
            entry.permissions.intersects(wanted)
                && (entry.identity.is_anyone()
                    || caller.iter().any(|identity| entry.identity.covers(identity)))
        };
        let is_allowed = match self.index() {
            Some(index) => {
                let mut candidates = caller.iter().zip(keys).filter(|(_, key)| index.may_match(*key));
                index.permits_anyone(wanted)
                    || candidates.any(|(identity, key)| index.permits(wanted, identity, key))
            }
            None => self.0.all.iter().any(allows),
        };
        // The index finds only the entries with a caller's own name.
        is_allowed
            || caller.iter().any(Identity::is_super)
            || caller.iter().any(Identity::is_sasl_super) && self.0.all.iter().any(allows)
    }

    /// Returns whether both ACLs point to the same allocation. Unlike `==`, this takes constant time.
    pub(crate) fn is_clone_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Builds the index now, so that no later check has to pay for it.
    pub(crate) fn build_index(&self) {
        self.index();
    }

    /// Returns the index for looking up identities, or `None` if there is only one short entry.
    fn index(&self) -> Option<&AclIndex> {
        let Entries { all, index, text_len } = &*self.0;
        let build = || Box::new(AclIndex::new(all.iter().map(|entry| (&entry.identity, entry.permissions))));
        (all.len() > 1 || *text_len > MAX_UNINDEXED_LEN).then(|| &**index.get_or_init(build))
    }

    fn world(permissions: Permissions) -> Self {
        Self::new([AclEntry { permissions, identity: Identity::anyone() }])
    }
}

impl fmt::Debug for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Acl").field(&self.entries()).finish()
    }
}

impl PartialEq for Acl {
    fn eq(&self, other: &Self) -> bool {
        self.is_clone_of(other) || self.entries() == other.entries()
    }
}

impl Eq for Acl {}

impl PartialOrd for Acl {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Acl {
    fn cmp(&self, other: &Self) -> Ordering {
        self.entries().cmp(other.entries())
    }
}

impl Hash for Acl {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.entries().hash(state);
    }
}

impl Serialize for Acl {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.all.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Acl {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let entries: Vec<BorrowedEntry<'_>> = super::items::counted(deserializer)?;
        if let [BorrowedEntry { permissions: Permissions::ALL, identity }] = &entries[..]
            && (&*identity.scheme, &*identity.id) == ("world", "anyone")
        {
            return Ok(Self::open());
        }
        let owned = entries.iter().map(|BorrowedEntry { permissions, identity }| AclEntry {
            permissions: *permissions,
            identity: Identity::new(&identity.scheme, &identity.id),
        });
        Ok(Self::new(owned.collect::<Arc<[_]>>()))
    }
}

/// An [`AclEntry`] that borrows its text from the input. Both types must have the same fields in the same order.
#[derive(Deserialize)]
#[serde(rename = "AclEntry")]
struct BorrowedEntry<'a> {
    permissions: Permissions,
    #[serde(borrow)]
    identity: BorrowedIdentity<'a>,
}

#[derive(Deserialize)]
#[serde(rename = "Identity")]
struct BorrowedIdentity<'a> {
    #[serde(borrow)]
    scheme: Cow<'a, str>,
    #[serde(borrow)]
    id: Cow<'a, str>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(permissions: Permissions, scheme: &str, id: &str) -> AclEntry {
        AclEntry { permissions, identity: Identity::new(scheme, id) }
    }

    #[test]
    fn any_matching_entry_grants() {
        let acl = Acl::new([
            entry(Permissions::READ, "world", "anyone"),
            entry(Permissions::WRITE, "digest", "ann:hash"),
        ]);
        let ann = [Identity::new("digest", "ann:hash")];
        assert!(acl.permits(Permissions::READ, &[]));
        assert!(!acl.permits(Permissions::WRITE, &[]));
        assert!(acl.permits(Permissions::WRITE, &ann));
        assert!(!acl.permits(Permissions::ADMIN, &ann));
        assert!(acl.permits(Permissions::ADMIN, &[Identity::new("super", "")]));
    }

    proptest::proptest! {
        #[test]
        fn index_combines_the_permissions_of_nested_networks_and_repeated_identities(
            entries in proptest::collection::vec((0..32_u32, 0..3, 0..16_u8, 27..34_u32), 2..12),
            (kind, number) in (0..3, 0..16_u8),
        ) {
            let identity = |kind, number, suffix: &str| match kind {
                0 => Identity::new("ip", &format!("10.0.0.{number}{suffix}")),
                1 => Identity::new("ip", &format!("a00:{number:x}::{suffix}")),
                _ => Identity::new("digest", &format!("{}:h", number % 2)),
            };
            let entries = entries.into_iter().map(|(permissions, kind, number, bits)| AclEntry {
                permissions: Permissions::from_bits(permissions),
                identity: identity(kind, number, &format!("/{bits}")),
            });
            let (acl, caller) = (Acl::new(entries.collect::<Vec<_>>()), identity(kind, number, ""));
            for wanted in (0..5).map(|bit| Permissions::from_bits(1 << bit)) {
                let allows = |entry: &AclEntry| entry.permissions.intersects(wanted) && entry.identity.covers(&caller);
                assert_eq!(acl.permits(wanted, std::slice::from_ref(&caller)), acl.entries().iter().any(allows));
            }
        }
    }

    #[test]
    fn index_permits_the_same_as_the_entries_one_by_one() {
        let all = [
            ("digest", "ann:h"),
            ("digest", "bob:h"),
            ("ip", "10.1.0.0/16"),
            ("ip", "10.1.2.3"),
            ("ip", "fd00::/8"),
            ("ip", "0.0.0.0/0"),
            ("ip", "10.0.0.0/33"),
            ("x509", "CN=a"),
            ("world", "anyone"),
            ("world", "nobody"),
        ];
        let entry_of = |permissions, (scheme, id)| entry(permissions, scheme, id);
        for chosen in 1..1 << all.len() {
            let chosen =
                all.iter().enumerate().filter(|(at, _)| chosen & 1 << at != 0).map(|(_, entry)| *entry);
            let few: Vec<_> = chosen.map(|one| entry_of(Permissions::READ, one)).collect();
            let padding = (0..40).map(|n| entry(Permissions::READ, "digest", &format!("{n}:h")));
            let many = Acl::new(padding.chain(few.iter().cloned()).collect::<Vec<_>>());
            for caller in [
                ("digest", "ann:h"),
                ("ip", "10.1.2.3"),
                ("ip", "10.2.2.3"),
                ("ip", "fd12::1"),
                ("x509", "CN=b"),
                ("super", ""),
            ] {
                let caller = [Identity::new(caller.0, caller.1)];
                for wanted in [Permissions::READ, Permissions::WRITE] {
                    assert_eq!(
                        many.permits(wanted, &caller),
                        few.iter().any(|entry| Acl::new([entry.clone()]).permits(wanted, &caller)),
                        "{few:?} {caller:?}"
                    );
                }
            }
        }
    }
}
