//! Reads Java's key store JKS. The only crate for it allocates whatever a damaged file announces.
//!
//! The file has entries with counted fields, and ends with a SHA-1 of the password and the rest. A private key is encrypted with
//! a chain of SHA-1 hashes.

use bytes::Buf as _;
use pkcs8::der::Decode as _;
use pkcs8::der::asn1::AnyRef;
use sha1::{Digest as _, Sha1};

use super::{Content, DAMAGED, WRONG_PASSWORD};

pub(super) const MAGIC: &[u8] = &[0xfe, 0xed, 0xfe, 0xed, 0, 0, 0, 2];
const HASH_LEN: usize = 20;

/// Like Java, this reads the certificates without a password too.
pub(super) fn read(file: &[u8], password: &str) -> Result<Content, &'static str> {
    let password: Vec<u8> = password.encode_utf16().flat_map(u16::to_be_bytes).collect();
    let (body, hash) = file.split_last_chunk::<HASH_LEN>().ok_or(DAMAGED)?;
    let mut content = entries(body.strip_prefix(MAGIC).ok_or(DAMAGED)?).ok_or(DAMAGED)?;
    if !password.is_empty() && Sha1::digest([&password, &b"Mighty Aphrodite"[..], body].concat())[..] != *hash
    {
        return Err(WRONG_PASSWORD);
    }
    content.key = content.key.map(|key| decrypt(&key, &password).ok_or(WRONG_PASSWORD)).transpose()?;
    Ok(content)
}

fn entries(mut rest: &[u8]) -> Option<Content> {
    let mut keys = Vec::new();
    let mut others = Vec::new();
    for _ in 0..rest.try_get_u32().ok()? {
        let has_key = rest.try_get_u32().ok()? == 1;
        skip_text(&mut rest)?;
        let _created = rest.try_get_u64().ok()?;
        if !has_key {
            others.push(certificate(&mut rest)?);
            continue;
        }
        let key = counted(&mut rest)?;
        let chain = (0..rest.try_get_u32().ok()?).map(|_| certificate(&mut rest)).collect::<Option<_>>()?;
        keys.push((key, chain));
    }
    rest.is_empty().then(|| Content::with_keys(keys, others))
}

fn certificate(rest: &mut &[u8]) -> Option<Vec<u8>> {
    skip_text(rest)?;
    counted(rest)
}

fn skip_text(rest: &mut &[u8]) -> Option<()> {
    let len = rest.try_get_u16().ok()?;
    rest.split_off(..usize::from(len)).map(drop)
}

fn counted(rest: &mut &[u8]) -> Option<Vec<u8>> {
    let len = rest.try_get_u32().ok()?;
    rest.split_off(..len as usize).map(<[u8]>::to_vec)
}

/// Decrypts an `EncryptedPrivateKeyInfo`, whose data is a salt, the key, and a hash of the key.
fn decrypt(info: &[u8], password: &[u8]) -> Option<Vec<u8>> {
    let data = Vec::<AnyRef<'_>>::from_der(info).ok()?.pop()?.value();
    let (salt, rest) = data.split_first_chunk::<HASH_LEN>()?;
    let (encrypted, hash) = rest.split_last_chunk::<HASH_LEN>()?;
    let with_password = |bytes: &[u8]| <[u8; HASH_LEN]>::from(Sha1::digest([password, bytes].concat()));
    let stream =
        std::iter::successors(Some(with_password(salt)), |block| Some(with_password(block))).flatten();
    let key: Vec<u8> = encrypted.iter().zip(stream).map(|(byte, mask)| byte ^ mask).collect();
    (with_password(&key) == *hash).then_some(key)
}
