//! Reads a keytab: the version 0x0502, and then entries with their lengths. A negative length marks a deleted entry.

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
    let (mut rest, mut keys) = (keytab.strip_prefix(&[5, 2])?, Vec::new());
    while !rest.is_empty() {
        let len = rest.try_get_i32().ok()?;
        let mut entry = rest.split_off(..len.unsigned_abs() as usize)?;
        if len > 0 {
            let (count, realm) = (entry.try_get_u16().ok()?, text(&mut entry)?);
            let names = (0..count).map(|_| text(&mut entry)).collect::<Option<_>>()?;
            // The type of the name, a time, and the version of the key.
            entry.split_off(..9)?;
            let key = Key::new(entry.try_get_u16().ok()?.into(), counted(&mut entry)?);
            keys.extend(key.map(|key| (Principal { names, realm }, key)));
        }
    }
    Some(keys)
}

fn counted<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = input.try_get_u16().ok()?;
    input.split_off(..usize::from(len))
}

fn text(input: &mut &[u8]) -> Option<String> {
    String::from_utf8(counted(input)?.to_vec()).ok()
}
