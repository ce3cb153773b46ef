//! Reads the fields that a certificate of any version has (RFC 5280, section 4.1).

use der::asn1::{AnyRef, BitStringRef, GeneralizedTime, ObjectIdentifier, UtcTime};
use der::{Decode as _, Reader as _, SliceReader, Tagged as _};

const COMMON_NAME: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.3");
const BASIC_CONSTRAINTS: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.19");

/// A certificate. Its names and algorithms are in DER, without the tag and length of their sequences.
pub(super) struct Certificate<'a> {
    pub(super) is_version_1: bool,
    pub(super) issuer: &'a [u8],
    subject: &'a [u8],
    /// The validity, in seconds since 1970.
    pub(super) valid_from: u64,
    pub(super) valid_until: u64,
    pub(super) key: PublicKey<'a>,
    /// The key with its tag and length.
    pub(super) key_info: &'a [u8],
    /// What the issuer has signed, and how.
    pub(super) signed: &'a [u8],
    pub(super) algorithm: &'a [u8],
    pub(super) signature: &'a [u8],
    /// The last of the optional fields.
    extensions: Option<&'a [u8]>,
}

pub(super) struct PublicKey<'a> {
    pub(super) algorithm: &'a [u8],
    pub(super) bits: &'a [u8],
}

impl<'a> Certificate<'a> {
    pub(super) fn parse(der: &'a [u8]) -> Option<Self> {
        let [signed, algorithm, signature] = items(value(der)?)?[..] else { return None };
        let fields = items(value(signed)?)?;
        let is_version_1 = !AnyRef::from_der(fields.first()?).ok()?.tag().is_context_specific();
        let [_serial, inner, issuer, validity, subject, key_info, ref rest @ ..] =
            *fields.get(usize::from(!is_version_1)..)?
        else {
            return None;
        };
        let [from, until] = items(value(validity)?)?[..] else { return None };
        if inner != algorithm || is_version_1 && !rest.is_empty() {
            return None;
        }
        Some(Self {
            is_version_1,
            issuer: value(issuer)?,
            subject: value(subject)?,
            valid_from: seconds(from)?,
            valid_until: seconds(until)?,
            key: PublicKey::parse(value(key_info)?)?,
            key_info,
            signed,
            algorithm: value(algorithm)?,
            signature: bits(signature)?,
            extensions: rest.last().copied(),
        })
    }

    /// Returns whether the certificate says that it is not one of an authority.
    pub(super) fn is_end_entity(&self) -> bool {
        let denies = |extension| match items(value(extension)?)?[..] {
            [kind, .., content] if ObjectIdentifier::from_der(kind) == Ok(BASIC_CONSTRAINTS) => Some(
                items(value(value(content)?)?)?.first().is_none_or(|flag| bool::from_der(flag) != Ok(true)),
            ),
            _ => None,
        };
        let extensions = self.extensions.and_then(|field| items(value(value(field)?)?));
        extensions.into_iter().flatten().find_map(denies).unwrap_or(false)
    }

    /// Returns the most specific common name of the subject.
    pub(super) fn common_name(&self) -> Option<&'a str> {
        let attributes = items(self.subject)?.into_iter().filter_map(|part| items(value(part)?)).flatten();
        let name = |attribute| match items(value(attribute)?)?[..] {
            [kind, name] if ObjectIdentifier::from_der(kind) == Ok(COMMON_NAME) => {
                str::from_utf8(value(name)?).ok()
            }
            _ => None,
        };
        attributes.filter_map(name).next_back()
    }
}

impl<'a> PublicKey<'a> {
    /// Reads the content of a `SubjectPublicKeyInfo`.
    pub(super) fn parse(content: &'a [u8]) -> Option<Self> {
        let [algorithm, key] = items(content)?[..] else { return None };
        Some(Self { algorithm: value(algorithm)?, bits: bits(key)? })
    }
}

/// Splits the content of a sequence or set into its encoded items.
fn items(content: &[u8]) -> Option<Vec<&[u8]>> {
    let (mut reader, mut items) = (SliceReader::new(content).ok()?, Vec::new());
    while !reader.is_finished() {
        items.push(reader.tlv_bytes().ok()?);
    }
    Some(items)
}

fn value(item: &[u8]) -> Option<&[u8]> {
    AnyRef::from_der(item).ok().map(AnyRef::value)
}

fn bits(item: &[u8]) -> Option<&[u8]> {
    BitStringRef::from_der(item).ok()?.as_bytes()
}

fn seconds(item: &[u8]) -> Option<u64> {
    let short = UtcTime::from_der(item).map(|time| time.to_unix_duration());
    Some(
        short
            .or_else(|_| GeneralizedTime::from_der(item).map(|time| time.to_unix_duration()))
            .ok()?
            .as_secs(),
    )
}
