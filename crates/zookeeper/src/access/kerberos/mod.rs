//! The server's side of the SASL mechanism GSSAPI (RFC 4752), on Kerberos 5 (RFC 4120 and 4121).
//!
//! A server needs only its keytab, and never calls the KDC. The system's GSSAPI library would keep the program from being
//! static. The messages of `picky-krb` allow only ASCII in names, so `message` reads them with `der`.

mod cipher;
mod keytab;
mod message;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};
use quorate::types::WallTime;
use sha2::{Digest as _, Sha256};
use subtle::ConstantTimeEq as _;

use self::cipher::{Key, Kind};
use self::message::{Authenticator, Encrypted, Principal, Request, Ticket};

pub use self::keytab::KeytabError;

/// How far the clocks of a client, the KDC and this server may differ, in seconds. This is the default of all implementations.
const SKEW: u64 = 300;

/// How many log-ins are remembered, to recognise their replays. Further ones are refused until the oldest are too old anyway.
const MAX_REMEMBERED: usize = 1 << 20;

// The numbers from which the key for each message is derived.
const TICKET: i32 = 2;
const AUTHENTICATOR: i32 = 11;
const REPLY: i32 = 12;
const SERVER_WRAP: i32 = 22;
const CLIENT_WRAP: i32 = 24;

/// The bit for "no security layer", in the last two tokens.
const NO_LAYER: u8 = 1;

/// The keys of a service, for the log-ins of its clients.
///
/// A client's identity is `sasl:name/host@REALM`. Tickets must use AES, with SHA-1 or SHA-2. A replayed log-in is recognised only
/// by this value and its clones, which also share the keys. So give each server its own principal.
#[derive(Clone)]
pub struct Kerberos {
    shared: Arc<AssertUnwindSafe<Shared>>,
    principal: String,
    default_realm: Option<String>,
    keeps_host: bool,
    keeps_realm: bool,
    short_name: Option<Arc<AssertUnwindSafe<ShortName>>>,
}

struct Shared {
    keys: RwLock<Vec<(Principal, Key)>>,
    /// The time and the hash of each recent authenticator.
    seen: Mutex<BTreeSet<(u64, [u8; 32])>>,
}

type ShortName = Box<dyn Fn(&[&str], &str) -> Option<String> + Send + Sync>;

/// A log-in whose ticket was accepted.
pub(super) struct Exchange {
    user: String,
    key: Key,
    sequence: u32,
    has_offered: bool,
}

impl Kerberos {
    /// Reads a keytab, and uses the keys of `principal`, or all keys if that is `*`. The realm may be left out.
    ///
    /// # Errors
    ///
    /// Returns an error if the keytab is damaged, or has no such key.
    pub fn new(keytab: &[u8], principal: &str) -> Result<Self, KeytabError> {
        let shared = Shared { keys: RwLock::new(keytab::read(keytab, principal)?), seen: Mutex::default() };
        let shared = Arc::new(AssertUnwindSafe(shared));
        let principal = principal.to_owned();
        Ok(Self {
            shared,
            principal,
            default_realm: None,
            keeps_host: true,
            keeps_realm: true,
            short_name: None,
        })
    }

    /// Uses the keys in this keytab from now on, also in all clones.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`new`](Self::new). Then the old keys stay in use.
    pub fn replace_keytab(&self, keytab: &[u8]) -> Result<(), KeytabError> {
        *self.shared.keys.write() = keytab::read(keytab, &self.principal)?;
        Ok(())
    }

    /// Returns the realms of the keys in use.
    #[must_use]
    pub fn realms(&self) -> BTreeSet<String> {
        self.shared.keys.read().iter().map(|(owner, _)| owner.realm.clone()).collect()
    }

    /// Sets the realm whose names are shortened, like `default_realm` in `krb5.conf`. Without this call, it is the realm of the keys.
    /// If they are in several realms, there is none.
    #[must_use]
    pub fn with_default_realm(self, realm: impl Into<String>) -> Self {
        Self { default_realm: Some(realm.into()), ..self }
    }

    /// Replaces the first part of clients' names, like ZooKeeper's `auth_to_local`. `rules` gets the realm and the one or two
    /// parts of a name, and the default realm, which is empty if there is none. If it returns `None`, the client keeps its whole name.
    #[must_use]
    pub fn with_short_names(
        self,
        rules: impl Fn(&[&str], &str) -> Option<String> + Send + Sync + 'static,
    ) -> Self {
        Self { short_name: Some(Arc::new(AssertUnwindSafe(Box::new(rules)))), ..self }
    }

    /// Leaves the host out of the identities of clients in the default realm, or of those with a short name.
    #[must_use]
    pub fn without_host(self) -> Self {
        Self { keeps_host: false, ..self }
    }

    /// Leaves the realm out of the identities of clients in the default realm, or of those with a short name.
    #[must_use]
    pub fn without_realm(self) -> Self {
        Self { keeps_realm: false, ..self }
    }

    /// Checks a client's first token. Returns the server's first one.
    pub(super) fn accept(&self, now: WallTime, token: &[u8]) -> Result<(Exchange, Vec<u8>), String> {
        let now = u64::try_from(now.as_millis() / 1_000).unwrap_or(0);
        let Request { wants_reply, service, ticket, authenticator } =
            Request::parse(token).ok_or("its token is not a valid Kerberos token")?;
        let ticket = self.open(&service, &ticket, now)?;
        let client = &ticket.client;
        let plain = ticket.key.decrypt(AUTHENTICATOR, authenticator.bytes);
        let proof = plain.as_deref().and_then(Authenticator::parse).filter(|proof| proof.client == *client);
        let proof =
            proof.ok_or_else(|| format!("its authenticator does not match the ticket of {client:?}"))?;
        if proof.time.abs_diff(now) > SKEW {
            return Err(format!(
                "the clock of {client:?} is more than {SKEW} s off, or the log-in is a replay; check that the clocks are synchronised"
            ));
        }
        self.remember(now, proof.time, authenticator.bytes)
            .map_err(|why| format!("the log-in of {client:?} {why}"))?;
        let user = self.user(client);
        let key = proof.key.clone().unwrap_or_else(|| ticket.key.clone());
        let mut exchange = Exchange { user, key, sequence: proof.sequence, has_offered: false };
        let token = if wants_reply { proof.reply(&ticket.key) } else { exchange.offer() };
        Ok((exchange, token.ok_or("the server's response could not be encrypted")?))
    }

    /// Decrypts a ticket, and checks that it is valid now.
    fn open(&self, service: &Principal, ticket: &Encrypted<'_>, now: u64) -> Result<Ticket, String> {
        let kind =
            Kind::of(ticket.kind).map_err(|reason| format!("its ticket is encrypted with {reason}"))?;
        let keys = self.shared.keys.read();
        let keys = keys.iter().filter(|(owner, key)| owner == service && key.kind == kind);
        let plain = keys.filter_map(|(_, key)| key.decrypt(TICKET, ticket.bytes)).next();
        let plain = plain.ok_or_else(|| {
            format!("no key in the keytab decrypts its ticket for {service:?}; check that the keytab is up to date")
        })?;
        let ticket = Ticket::parse(&plain).ok_or(
            "its ticket is malformed, or has a session key of an unsupported type such as RC4; only AES is supported",
        )?;
        if ticket.is_invalid || ticket.valid_from > now + SKEW {
            return Err(format!("the ticket of {:?} is not valid yet", ticket.client));
        }
        if ticket.valid_until + SKEW < now {
            return Err(format!("the ticket of {:?} has expired", ticket.client));
        }
        Ok(ticket)
    }

    fn remember(&self, now: u64, time: u64, authenticator: &[u8]) -> Result<(), &'static str> {
        let mut seen = self.shared.seen.lock();
        while seen.first().is_some_and(|(time, _)| time + SKEW < now) {
            seen.pop_first();
        }
        if seen.len() >= MAX_REMEMBERED {
            return Err(
                "exceeds the capacity of the replay cache, because there were too many log-ins within five minutes",
            );
        }
        seen.insert((time, Sha256::digest(authenticator).into())).ok_or("is a replay")
    }

    /// Returns the id for ACLs. Unless a rule shortens it, a client of another realm keeps its whole name, so that it cannot
    /// pass for a local one.
    fn user(&self, client: &Principal) -> String {
        let default_realm = self.default_realm.clone().or_else(|| self.only_realm());
        let name: Vec<_> = [&client.realm].into_iter().chain(&client.names).map(String::as_str).collect();
        let short = match &self.short_name {
            _ if client.names.len() > 2 => None,
            Some(rules) => rules(&name, default_realm.as_deref().unwrap_or_default()),
            None if default_realm.as_ref() == Some(&client.realm) => client.names.first().cloned(),
            None => None,
        };
        let Some(short) = short else { return client.text(client.names.len(), true) };
        let names = [short].into_iter().chain(client.names.iter().skip(1).cloned()).collect();
        let shortened = Principal { names, realm: client.realm.clone() };
        shortened.text(if self.keeps_host { 2 } else { 1 }, self.keeps_realm)
    }

    fn only_realm(&self) -> Option<String> {
        let mut realms = self.realms();
        if realms.len() == 1 { realms.pop_first() } else { None }
    }
}

impl fmt::Debug for Kerberos {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Kerberos(..)")
    }
}

impl Exchange {
    /// Handles a further token. Returns the server's token, or else the user once the exchange is complete.
    pub(super) fn step(&mut self, token: &[u8]) -> Result<(Option<Vec<u8>>, Option<String>), String> {
        if !self.has_offered {
            return Ok((Some(self.offer().ok_or("the server's response could not be signed")?), None));
        }
        match self.key.unwrap(token).as_deref() {
            Some([NO_LAYER, _, _, _, ..]) => Ok((None, Some(self.user.clone()))),
            Some(_) => Err(format!(
                "{:?} requested a SASL security layer, which is not supported; use TLS for integrity and encryption",
                self.user
            )),
            None => Err(format!("the last token of {:?} has an invalid signature", self.user)),
        }
    }

    /// Returns the token that offers no security layer.
    fn offer(&mut self) -> Option<Vec<u8>> {
        self.has_offered = true;
        self.key.wrap(SERVER_WRAP, self.sequence, &[NO_LAYER, 0, 0, 0])
    }
}

impl Key {
    /// Signs a wrap token. Its two counts are not signed (RFC 4121, section 4.2.4).
    fn sign(&self, usage: i32, payload: &[u8], flags: u8, sequence: &[u8]) -> Option<Vec<u8>> {
        let signed = [payload, &[5, 4, flags, 0xff, 0, 0, 0, 0], sequence].concat();
        self.checksum(usage, &signed)
    }

    /// Returns a wrap token without encryption.
    fn wrap(&self, usage: i32, sequence: u32, payload: &[u8]) -> Option<Vec<u8>> {
        let flags = u8::from(usage == SERVER_WRAP);
        let sequence = u64::from(sequence).to_be_bytes();
        let signature = self.sign(usage, payload, flags, &sequence)?;
        Some(
            [&[5, 4, flags, 0xff, 0, signature.len() as u8, 0, 0][..], &sequence, payload, &signature]
                .concat(),
        )
    }

    /// Returns the payload of a client's wrap token without encryption.
    fn unwrap(&self, token: &[u8]) -> Option<Vec<u8>> {
        let (&[5, 4, 0, 0xff, 0, signature_len, high, low, ref sequence @ ..], rest) =
            token.split_first_chunk::<16>()?
        else {
            return None;
        };
        let mut rest = rest.to_vec();
        let rotation = usize::from(u16::from_be_bytes([high, low])).checked_rem(rest.len())?;
        rest.rotate_left(rotation);
        let signature = rest.split_off(rest.len().checked_sub(signature_len.into())?);
        bool::from(self.sign(CLIENT_WRAP, &rest, 0, sequence)?.ct_eq(&signature)).then_some(rest)
    }
}
