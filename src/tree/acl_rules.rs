//! Validates the ACLs that clients send, and hides password hashes in the ACLs that clients read.

use std::net::IpAddr;

use hashbrown::HashSet;

use crate::types::{Acl, AclEntry, ErrorCode, Identity, Permissions};

/// Returns the final form of an ACL that a client sent (ZooKeeper's "fixup"). An `auth` entry becomes one entry for
/// each identity that the caller has authenticated. Duplicates are removed. All other identities must have a known
/// scheme.
///
/// # Errors
///
/// Returns `InvalidAcl` if the ACL is empty or too long, if an entry has an unknown scheme or an invalid identity, or
/// if there is an `auth` entry and the caller has authenticated no identity.
pub(super) fn finish(acl: &Acl, caller: &[Identity], limit: usize) -> Result<Acl, ErrorCode> {
    let entries = acl.entries();
    if let [entry] = entries
        && entry.identity.is_anyone()
    {
        return Ok(acl.clone());
    }
    if entries.is_empty() || entries.len() > limit {
        return Err(ErrorCode::InvalidAcl);
    }
    // This set is never iterated, so its random order has no effect.
    let mut seen = HashSet::with_capacity(entries.len());
    let mut finished = Vec::with_capacity(entries.len());
    let mut add = |permissions, identity| {
        if seen.insert((permissions, identity)) {
            finished.push((permissions, identity));
        }
    };
    for entry in entries {
        if &*entry.identity.scheme == "auth" {
            let authenticated = authenticated(caller);
            if authenticated.is_empty() {
                return Err(ErrorCode::InvalidAcl);
            }
            for identity in authenticated {
                add(entry.permissions, identity);
            }
        } else if is_valid(&entry.identity) {
            add(entry.permissions, &entry.identity);
        } else {
            return Err(ErrorCode::InvalidAcl);
        }
    }
    if finished.len() > limit {
        return Err(ErrorCode::InvalidAcl);
    }
    if entries.iter().map(|entry| (entry.permissions, &entry.identity)).eq(finished.iter().copied()) {
        return Ok(acl.clone());
    }
    let to_entry =
        |(permissions, identity): (_, &Identity)| AclEntry { permissions, identity: identity.clone() };
    Ok(Acl::new(finished.into_iter().map(to_entry).collect::<Vec<_>>()))
}

/// Returns the ACL as the caller may see it. Without ADMIN permission, the password hash of a `digest` identity is
/// replaced by `x`, so that nobody can test passwords against it.
pub(super) fn redact(acl: &Acl, caller: &[Identity]) -> Acl {
    let hidden = |identity: &Identity| &*identity.scheme == "digest";
    if acl.permits(Permissions::ADMIN, caller) || !acl.entries().iter().any(|entry| hidden(&entry.identity)) {
        return acl.clone();
    }
    let shown = acl.entries().iter().map(|entry| {
        if hidden(&entry.identity) {
            let user = entry.identity.id.split(':').next().unwrap_or_default();
            AclEntry { identity: Identity::new("digest", &format!("{user}:x")), ..*entry }
        } else {
            entry.clone()
        }
    });
    Acl::new(shown.collect::<Vec<_>>())
}

/// Returns the identities that `auth` stands for: those that the caller has authenticated. An IP address is not
/// authenticated. The superuser is included only if the caller has no other identity.
fn authenticated(caller: &[Identity]) -> Vec<&Identity> {
    let known = |identity: &&Identity| !matches!(&*identity.scheme, "ip" | "world" | "auth");
    let named: Vec<&Identity> = caller.iter().filter(known).filter(|identity| !identity.is_super()).collect();
    if named.is_empty() { caller.iter().filter(|identity| identity.is_super()).collect() } else { named }
}

fn is_valid(identity: &Identity) -> bool {
    let id = &*identity.id;
    match &*identity.scheme {
        "world" => id == "anyone",
        "digest" => {
            let mut parts = id.split(':');
            parts.next().is_some_and(|user| !user.is_empty())
                && parts.next().is_some_and(|hash| !hash.is_empty())
                && parts.next().is_none()
        }
        "ip" => is_network(id),
        "x509" | "sasl" => !id.is_empty(),
        "super" => true,
        _ => false,
    }
}

fn is_network(id: &str) -> bool {
    let (base, bits) = match id.split_once('/') {
        Some((base, bits)) => (base, Some(bits)),
        None => (id, None),
    };
    let Ok(base) = base.parse::<IpAddr>() else { return false };
    let most = if base.is_ipv4() { 32 } else { 128 };
    bits.is_none_or(|bits| {
        // Limit the length. Otherwise a client could add any number of leading zeros, which would make checks of the
        // ACL slow.
        bits.len() <= 3
            && bits.bytes().all(|b| b.is_ascii_digit())
            && bits.parse::<u32>().is_ok_and(|bits| bits <= most)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acl(entries: &[(&str, &str)]) -> Acl {
        let entries = entries.iter().map(|(scheme, id)| AclEntry {
            permissions: Permissions::ALL,
            identity: Identity::new(scheme, id),
        });
        Acl::new(entries.collect::<Vec<_>>())
    }

    #[test]
    fn auth_entry_becomes_the_authenticated_identities() {
        let caller =
            [Identity::new("ip", "10.0.0.1"), Identity::new("digest", "ann:h"), Identity::new("super", "")];
        assert_eq!(finish(&Acl::creator_only(), &caller, 10), Ok(acl(&[("digest", "ann:h")])));
        assert_eq!(finish(&Acl::creator_only(), &caller[..1], 10), Err(ErrorCode::InvalidAcl));
        assert_eq!(finish(&Acl::creator_only(), &caller[2..], 10), Ok(acl(&[("super", "")])));
    }

    #[test]
    fn duplicates_are_removed_and_the_order_is_kept() {
        let twice = acl(&[("digest", "b:h"), ("world", "anyone"), ("digest", "b:h"), ("auth", "")]);
        let caller = [Identity::new("digest", "b:h"), Identity::new("digest", "a:h")];
        let expected = acl(&[("digest", "b:h"), ("world", "anyone"), ("digest", "a:h")]);
        assert_eq!(finish(&twice, &caller, 10), Ok(expected));
    }

    #[test]
    fn unknown_schemes_and_malformed_identities_are_invalid() {
        for (scheme, id) in [
            ("world", "everyone"),
            ("digest", "ann"),
            ("digest", "ann:h:i"),
            ("digest", ":h"),
            ("ip", "10.0.0"),
            ("ip", "10.0.0.0/33"),
            ("ip", "10.0.0.0/+8"),
            ("ip", "10.0.0.0/"),
            ("ip", "10.0.0.0/0008"),
            ("x509", ""),
            ("nonsense", "x"),
            ("", ""),
        ] {
            assert_eq!(finish(&acl(&[(scheme, id)]), &[], 10), Err(ErrorCode::InvalidAcl), "{scheme}:{id}");
        }
        assert_eq!(finish(&Acl::new([]), &[], 10), Err(ErrorCode::InvalidAcl));
        for (scheme, id) in
            [("digest", "ann:h"), ("ip", "10.0.0.0/8"), ("ip", "::1"), ("ip", "fd00::/8"), ("x509", "CN=a")]
        {
            assert!(finish(&acl(&[(scheme, id)]), &[], 10).is_ok(), "{scheme}:{id}");
        }
        assert_eq!(finish(&acl(&[("digest", "a:h"), ("digest", "b:h")]), &[], 1), Err(ErrorCode::InvalidAcl));
    }

    #[test]
    fn password_hashes_are_shown_to_administrators_only() {
        let reader = AclEntry { permissions: Permissions::READ, identity: Identity::anyone() };
        let owner =
            AclEntry { permissions: Permissions::ALL, identity: Identity::new("digest", "ann:secret") };
        let acl = Acl::new([reader, owner]);
        assert_eq!(redact(&acl, &[Identity::new("digest", "ann:secret")]), acl);
        assert_eq!(&*redact(&acl, &[]).entries()[1].identity.id, "ann:x");
    }
}
