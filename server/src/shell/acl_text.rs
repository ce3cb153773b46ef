use quorate::{Acl, AclEntry, Identity, Permissions};

/// Parses an ACL like zkCli: `scheme:id:perms[,…]`. Returns the ACL, and an error message for each invalid part. With any such
/// part the ACL is empty, which servers refuse. zkCli stores the rest, which can lock its user out.
pub(super) fn parse(text: &str) -> (Acl, Vec<String>) {
    let mut errors = Vec::new();
    let entries: Vec<_> = text.split(',').filter_map(|entry| parse_entry(entry, &mut errors)).collect();
    (Acl::new(if errors.is_empty() { entries } else { Vec::new() }), errors)
}

/// Parses an entry of an ACL: `scheme:id:perms`. Adds a message to `errors` for each invalid part.
pub(crate) fn parse_entry(entry: &str, errors: &mut Vec<String>) -> Option<AclEntry> {
    // An identity may contain colons (`digest:user:hash`): the scheme ends at the first colon, and the permissions start after the last.
    let parts = entry
        .split_once(':')
        .and_then(|(scheme, rest)| rest.rsplit_once(':').map(|(id, perms)| (scheme, id, perms)));
    let Some((scheme, id, perms)) = parts else {
        errors.push(format!("{entry} does not have the form scheme:id:perm"));
        return None;
    };
    Some(AclEntry { permissions: permissions(perms, errors), identity: Identity::new(scheme, id) })
}

/// Returns the text of an entry, as [`parse_entry`] reads it.
pub(crate) fn format_entry(entry: &AclEntry) -> String {
    format!("{}:{:?}", entry.identity, entry.permissions)
}

fn permissions(letters: &str, errors: &mut Vec<String>) -> Permissions {
    let mut permissions = Permissions::NONE;
    for letter in letters.chars() {
        permissions |= match letter {
            'r' => Permissions::READ,
            'w' => Permissions::WRITE,
            'c' => Permissions::CREATE,
            'd' => Permissions::DELETE,
            'a' => Permissions::ADMIN,
            letter => {
                errors.push(format!("Unknown perm type: {letter}"));
                Permissions::NONE
            }
        };
    }
    permissions
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(permissions: Permissions, scheme: &str, id: &str) -> AclEntry {
        AclEntry { permissions, identity: Identity::new(scheme, id) }
    }

    #[test]
    fn acls_are_parsed_like_in_zkcli() {
        for (text, entries, errors) in [
            ("world:anyone:r", vec![entry(Permissions::READ, "world", "anyone")], vec![]),
            (
                "world:anyone:cdrwa,digest:u:p:wr",
                vec![
                    entry(Permissions::ALL, "world", "anyone"),
                    entry(Permissions::READ | Permissions::WRITE, "digest", "u:p"),
                ],
                vec![],
            ),
            ("auth::cdrwa", vec![entry(Permissions::ALL, "auth", "")], vec![]),
            ("world:anyone:", vec![entry(Permissions::NONE, "world", "anyone")], vec![]),
            ("world:anyone:z", vec![], vec!["Unknown perm type: z"]),
            ("world:anyone:r,bad", vec![], vec!["bad does not have the form scheme:id:perm"]),
            ("bad", vec![], vec!["bad does not have the form scheme:id:perm"]),
            ("ip:1", vec![], vec!["ip:1 does not have the form scheme:id:perm"]),
        ] {
            let (acl, reported) = parse(text);
            assert_eq!(
                (acl.entries(), reported),
                (&*entries, errors.into_iter().map(str::to_owned).collect()),
                "{text}"
            );
        }
    }
}
