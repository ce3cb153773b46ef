//! Reads a keytab: the version 0x0502, and then entries with their lengths. A negative length marks a deleted entry. As in MIT's
//! library, a length of zero marks the end, and whatever follows it is ignored.

use bytes::Buf as _;
use thiserror::Error;

use super::cipher::Key;
use super::message::Principal;

/// Why a keytab cannot be used.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum KeytabError {
    /// The file is not a keytab, or is damaged.
    #[error("it is not a keytab, or is corrupt")]
    Damaged,
    /// There is no key of the principal that can be used. The field lists the principals that have one.
    #[error(
        "it has no AES key for that principal, and RC4 is not supported; the principals with AES keys are {0:?}"
    )]
    NoKey(Vec<String>),
}

pub(super) fn read(keytab: &[u8], wanted: &str) -> Result<Vec<(Principal, Key)>, KeytabError> {
    let all = entries(keytab).ok_or(KeytabError::Damaged)?;
    let name = |owner: &Principal, has_realm| owner.text(owner.names.len(), has_realm);
    let (keys, others): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|(owner, _)| wanted == "*" || wanted == name(owner, wanted.contains('@')));
    let mut others: Vec<_> = others.iter().map(|(owner, _)| name(owner, true)).collect();
    others.dedup();
    if keys.is_empty() { Err(KeytabError::NoKey(others)) } else { Ok(keys) }
}

fn entries(keytab: &[u8]) -> Option<Vec<(Principal, Key)>> {
    let mut rest = keytab.strip_prefix(&[5, 2])?;
    let mut keys = Vec::new();
    while !rest.is_empty() {
        let len = rest.try_get_i32().ok()?;
        if len == 0 {
            break;
        }
        let mut entry = rest.split_off(..len.unsigned_abs() as usize)?;
        if len > 0 {
            let count = entry.try_get_u16().ok()?;
            let realm = counted(&mut entry)?;
            let names: Vec<_> = (0..count).map(|_| counted(&mut entry)).collect::<Option<_>>()?;
            // The type of the name, a time, and the version of the key.
            entry.split_off(..9)?;
            let key = Key::new(entry.try_get_u16().ok()?.into(), counted(&mut entry)?);
            keys.extend(principal(&names, realm).zip(key));
        }
    }
    Some(keys)
}

fn counted<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = input.try_get_u16().ok()?;
    input.split_off(..usize::from(len))
}

/// Returns `None` for a name that is not UTF-8. No configuration can name such a principal, so its entry is skipped.
fn principal(names: &[&[u8]], realm: &[u8]) -> Option<Principal> {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).ok();
    Some(Principal {
        names: names.iter().map(|name| text(name)).collect::<Option<_>>()?,
        realm: text(realm)?,
    })
}
