//! The messages of Kerberos that a service reads and writes (RFC 4120, section 5). Their fields have explicit numbers.

use std::fmt;

use der::asn1::{AnyRef, GeneralizedTime};
use der::{Decode as _, Encode as _, Length, Reader as _, SliceReader};

use super::REPLY;
use super::cipher::Key;

/// The object identifier of Kerberos 5, with its tag and length.
pub(super) const MECHANISM: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x12\x01\x02\x02";

/// The first of the tags for whole messages, and the first of those for fields.
pub(super) const APPLICATION: u8 = 0x60;
const FIELD: u8 = 0xa0;

#[derive(Clone, PartialEq, Eq)]
pub(super) struct Principal {
    pub(super) names: Vec<String>,
    pub(super) realm: String,
}

pub(super) struct Encrypted<'a> {
    pub(super) kind: u32,
    pub(super) bytes: &'a [u8],
}

/// `AP-REQ`, a client's first token.
pub(super) struct Request<'a> {
    pub(super) wants_reply: bool,
    pub(super) service: Principal,
    pub(super) ticket: Encrypted<'a>,
    pub(super) authenticator: Encrypted<'a>,
}

/// `EncTicketPart`. Times are seconds since 1970.
pub(super) struct Ticket {
    pub(super) is_invalid: bool,
    pub(super) key: Key,
    pub(super) client: Principal,
    pub(super) valid_from: u64,
    pub(super) valid_until: u64,
}

/// The proof that the client has the key in its ticket.
pub(super) struct Authenticator<'a> {
    pub(super) client: Principal,
    pub(super) time: u64,
    pub(super) key: Option<Key>,
    pub(super) sequence: u32,
    fields: Fields<'a>,
}

impl Principal {
    /// Returns the name with its first `parts`. Separators within a part are escaped, so different names stay different.
    pub(super) fn text(&self, parts: usize, has_realm: bool) -> String {
        let escape = |part: &String| part.replace('\\', r"\\").replace('/', r"\/").replace('@', r"\@");
        let name = self.names.iter().take(parts).map(escape).collect::<Vec<_>>().join("/");
        if has_realm { format!("{name}@{}", self.realm) } else { name }
    }
}

impl fmt::Debug for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.text(self.names.len(), true).chars().take(200).collect::<String>().fmt(f)
    }
}

impl<'a> Request<'a> {
    pub(super) fn parse(token: &'a [u8]) -> Option<Self> {
        let message = value(token)?.strip_prefix(MECHANISM)?.strip_prefix(&[1, 0])?;
        let request = Fields::of_message(14, message)?;
        let ticket = Fields::of_message(1, request.get(3)?)?;
        Some(Self {
            wants_reply: request.has_flag(2, 2)?,
            service: ticket.principal(1)?,
            ticket: ticket.encrypted(3)?,
            authenticator: request.encrypted(4)?,
        })
    }
}

impl Ticket {
    pub(super) fn parse(plain: &[u8]) -> Option<Self> {
        let fields = Fields::of_message(3, plain)?;
        Some(Self {
            is_invalid: fields.has_flag(0, 7)?,
            key: fields.key(1)?,
            client: fields.principal(2)?,
            valid_from: fields.time(6).or_else(|| fields.time(5))?,
            valid_until: fields.time(7)?,
        })
    }
}

impl<'a> Authenticator<'a> {
    pub(super) fn parse(plain: &'a [u8]) -> Option<Self> {
        let fields = Fields::of_message(2, plain)?;
        let key = if fields.get(6).is_some() { Some(fields.key(6)?) } else { None };
        let sequence = fields.number(7).unwrap_or(0);
        Some(Self { client: fields.principal(1)?, time: fields.time(5)?, key, sequence, fields })
    }

    /// Returns `AP-REP`, which proves that the server could open the ticket. Both sides count from the same number.
    pub(super) fn reply(&self, key: &Key) -> Option<Vec<u8>> {
        let time = self.fields.get(5)?;
        let micros = self.fields.get(4)?;
        let plain = message(27, &[(0, time), (1, micros), (3, &self.sequence.to_der().ok()?)])?;
        let reply = message(
            15,
            &[(0, &5_u8.to_der().ok()?), (1, &15_u8.to_der().ok()?), (2, &encrypt(key, REPLY, &plain)?)],
        )?;
        item(APPLICATION, &[MECHANISM, &[2, 0], &reply].concat())
    }
}

/// The content of a sequence.
#[derive(Clone, Copy)]
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn of_message(number: u8, bytes: &'a [u8]) -> Option<Self> {
        let message =
            items(bytes).next().filter(|message| message.first() == Some(&(APPLICATION | number)))?;
        value(value(message)?).map(Self)
    }

    /// Returns a field with its own tag and length.
    fn get(self, number: u8) -> Option<&'a [u8]> {
        value(items(self.0).find(|field| field.first() == Some(&(FIELD | number)))?)
    }

    fn bytes(self, number: u8) -> Option<&'a [u8]> {
        value(self.get(number)?)
    }

    /// Some senders write the numbers from 2³¹ on as negative ones.
    fn number(self, number: u8) -> Option<u32> {
        i64::from_der(self.get(number)?).ok().map(|number| number as u32)
    }

    fn time(self, number: u8) -> Option<u64> {
        Some(GeneralizedTime::from_der(self.get(number)?).ok()?.to_unix_duration().as_secs())
    }

    /// Reads one of the first eight flags of a bit string.
    fn has_flag(self, number: u8, flag: u8) -> Option<bool> {
        Some(self.bytes(number)?.get(1).is_some_and(|flags| flags & (0x80 >> flag) != 0))
    }

    /// Reads a realm, and the name in the next field.
    fn principal(self, number: u8) -> Option<Principal> {
        let text = |item| String::from_utf8(value(item)?.to_vec()).ok();
        let names = items(Self(self.bytes(number + 1)?).bytes(1)?).map(text).collect::<Option<Vec<_>>>()?;
        Some(Principal { names, realm: text(self.get(number)?)? })
            .filter(|principal| !principal.names.is_empty())
    }

    fn key(self, number: u8) -> Option<Key> {
        let fields = Self(self.bytes(number)?);
        Key::new(fields.number(0)?, fields.bytes(1)?)
    }

    fn encrypted(self, number: u8) -> Option<Encrypted<'a>> {
        let fields = Self(self.bytes(number)?);
        Some(Encrypted { kind: fields.number(0)?, bytes: fields.bytes(2)? })
    }
}

fn items(content: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut reader = SliceReader::new(content).ok();
    std::iter::from_fn(move || reader.as_mut()?.tlv_bytes().ok())
}

fn value(item: &[u8]) -> Option<&[u8]> {
    AnyRef::from_der(item).ok().map(AnyRef::value)
}

pub(super) fn item(tag: u8, content: &[u8]) -> Option<Vec<u8>> {
    Some([&[tag][..], &Length::try_from(content.len()).ok()?.to_der().ok()?, content].concat())
}

pub(super) fn sequence(fields: &[(u8, &[u8])]) -> Option<Vec<u8>> {
    let fields =
        fields.iter().map(|(number, field)| item(FIELD | number, field)).collect::<Option<Vec<_>>>()?;
    item(0x30, &fields.concat())
}

pub(super) fn message(number: u8, fields: &[(u8, &[u8])]) -> Option<Vec<u8>> {
    item(APPLICATION | number, &sequence(fields)?)
}

/// Returns `EncryptedData`.
pub(super) fn encrypt(key: &Key, usage: i32, plain: &[u8]) -> Option<Vec<u8>> {
    sequence(&[(0, &(key.kind as u8).to_der().ok()?), (2, &item(4, &key.encrypt(usage, plain)?)?)])
}
