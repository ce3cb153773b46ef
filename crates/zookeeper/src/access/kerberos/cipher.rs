//! The encryption types with AES: those with SHA-1 (RFC 3962), and those with SHA-2 (RFC 8009).
//!
//! `picky-krb` has only the first two. The other two are put together here from RustCrypto's AES, CTS and HMAC.

use aes::{Aes128, Aes256};
use cts::{CbcCs3, Decrypt as _, Encrypt as _, KeyIvInit as _};
use hmac::{Hmac, KeyInit, Mac};
use picky_krb::crypto::CipherSuite;
use sha1::Sha1;
use sha2::{Sha256, Sha384};
use subtle::ConstantTimeEq as _;

const BLOCK_LEN: usize = 16;
const ZERO_IV: [u8; BLOCK_LEN] = [0; BLOCK_LEN];
const SHA1_MAC_LEN: usize = 12;

// The last byte of the label from which a key for one purpose is derived.
const CHECKSUM: u8 = 0x99;
const ENCRYPTION: u8 = 0xaa;
const INTEGRITY: u8 = 0x55;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    Aes128Sha1 = 17,
    Aes256Sha1 = 18,
    Aes128Sha256 = 19,
    Aes256Sha384 = 20,
}

#[derive(Clone)]
pub(super) struct Key {
    pub(super) kind: Kind,
    bytes: Vec<u8>,
}

impl Kind {
    /// Returns the type with this number, or why it cannot be used.
    pub(super) fn of(number: u32) -> Result<Self, String> {
        let all = [Self::Aes128Sha1, Self::Aes256Sha1, Self::Aes128Sha256, Self::Aes256Sha384];
        all.into_iter().find(|kind| *kind as u32 == number).ok_or_else(|| {
            let name = match number {
                1..=3 => "DES",
                16 => "Triple DES",
                23 | 24 => "RC4",
                25 | 26 => "Camellia",
                _ => "an unknown cipher",
            };
            format!("{name} (encryption type {number}), but only AES is supported; enable AES for the principal in the KDC")
        })
    }

    const fn key_len(self) -> usize {
        if matches!(self, Self::Aes128Sha1 | Self::Aes128Sha256) { 16 } else { 32 }
    }

    /// Returns the length of a MAC with SHA-2. The key for that MAC is as long.
    const fn mac_len(self) -> usize {
        if matches!(self, Self::Aes128Sha256) { 16 } else { 24 }
    }

    const fn with_sha1(self) -> Option<CipherSuite> {
        match self {
            Self::Aes128Sha1 => Some(CipherSuite::Aes128CtsHmacSha196),
            Self::Aes256Sha1 => Some(CipherSuite::Aes256CtsHmacSha196),
            Self::Aes128Sha256 | Self::Aes256Sha384 => None,
        }
    }
}

impl Key {
    pub(super) fn new(kind: u32, bytes: &[u8]) -> Option<Self> {
        let kind = Kind::of(kind).ok().filter(|kind| kind.key_len() == bytes.len())?;
        Some(Self { kind, bytes: bytes.to_vec() })
    }

    pub(super) fn encrypt(&self, usage: i32, plain: &[u8]) -> Option<Vec<u8>> {
        if let Some(suite) = self.kind.with_sha1() {
            return suite.cipher().encrypt(&self.bytes, usage, plain).ok();
        }
        let mut text = [quorate::node::entropy().ok()?.get(..BLOCK_LEN)?, plain].concat();
        let key = self.derive(usage, ENCRYPTION, self.kind.key_len())?;
        match self.kind {
            Kind::Aes128Sha256 => {
                CbcCs3::<Aes128>::new_from_slices(&key, &ZERO_IV).ok()?.encrypt(&mut text).ok()?
            }
            _ => CbcCs3::<Aes256>::new_from_slices(&key, &ZERO_IV).ok()?.encrypt(&mut text).ok()?,
        }
        text.extend(self.mac(usage, INTEGRITY, &[&ZERO_IV, &text])?);
        Some(text)
    }

    /// Returns `None` if the message was encrypted with another key, or was altered.
    pub(super) fn decrypt(&self, usage: i32, message: &[u8]) -> Option<Vec<u8>> {
        if let Some(suite) = self.kind.with_sha1() {
            // The library's own comparison of the MAC does not take constant time.
            let opened = suite.cipher().decrypt_no_checksum(&self.bytes, usage, message).ok()?;
            let mac = hmac::<Hmac<Sha1>>(&opened.ki, &[&opened.confounder, &opened.plaintext], SHA1_MAC_LEN)?;
            return bool::from(mac.ct_eq(&opened.checksum)).then_some(opened.plaintext);
        }
        let (text, mac) = message.split_at_checked(message.len().checked_sub(self.kind.mac_len())?)?;
        if !bool::from(self.mac(usage, INTEGRITY, &[&ZERO_IV, text])?.ct_eq(mac)) {
            return None;
        }
        let mut text = text.to_vec();
        let key = self.derive(usage, ENCRYPTION, self.kind.key_len())?;
        match self.kind {
            Kind::Aes128Sha256 => {
                CbcCs3::<Aes128>::new_from_slices(&key, &ZERO_IV).ok()?.decrypt(&mut text).ok()?
            }
            _ => CbcCs3::<Aes256>::new_from_slices(&key, &ZERO_IV).ok()?.decrypt(&mut text).ok()?,
        }
        text.get(BLOCK_LEN..).map(<[u8]>::to_vec)
    }

    pub(super) fn checksum(&self, usage: i32, message: &[u8]) -> Option<Vec<u8>> {
        match self.kind.with_sha1() {
            Some(suite) => suite.cipher().checksum_type().hasher().checksum(&self.bytes, usage, message).ok(),
            None => self.mac(usage, CHECKSUM, &[message]),
        }
    }

    fn mac(&self, usage: i32, purpose: u8, parts: &[&[u8]]) -> Option<Vec<u8>> {
        let len = self.kind.mac_len();
        self.sha2(&self.derive(usage, purpose, len)?, parts, len)
    }

    /// Derives a key of `len` bytes (RFC 8009, section 3).
    fn derive(&self, usage: i32, purpose: u8, len: usize) -> Option<Vec<u8>> {
        let bits = u32::try_from(len * 8).ok()?.to_be_bytes();
        self.sha2(&self.bytes, &[&1_u32.to_be_bytes(), &usage.to_be_bytes(), &[purpose, 0], &bits], len)
    }

    fn sha2(&self, key: &[u8], parts: &[&[u8]], len: usize) -> Option<Vec<u8>> {
        match self.kind {
            Kind::Aes128Sha256 => hmac::<Hmac<Sha256>>(key, parts, len),
            _ => hmac::<Hmac<Sha384>>(key, parts, len),
        }
    }
}

/// Returns the first `len` bytes of an HMAC.
fn hmac<M: Mac + KeyInit>(key: &[u8], parts: &[&[u8]], len: usize) -> Option<Vec<u8>> {
    let mut mac = M::new_from_slice(key).ok()?;
    for part in parts.iter() {
        mac.update(part);
    }
    mac.finalize().into_bytes().get(..len).map(<[u8]>::to_vec)
}
