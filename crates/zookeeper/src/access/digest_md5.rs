//! The SASL mechanism DIGEST-MD5 (RFC 2831), as ZooKeeper uses it: only to authenticate, and with a fixed realm.

use std::collections::BTreeMap;
use std::fmt;

use md5::{Digest as _, Md5};
use subtle::ConstantTimeEq as _;

const REALM: &str = "zk-sasl-md5";
const URI: &str = "zookeeper/zk-sasl-md5";
const FIRST: &str = "00000001";

/// The longest response, in bytes (section 2.1.2).
const MAX_LEN: usize = 4_096;

pub(super) fn challenge(nonce: &str) -> Vec<u8> {
    format!(r#"realm="{REALM}",nonce="{nonce}",qop="auth",charset=utf-8,algorithm=md5-sess"#).into_bytes()
}

/// Checks a client's response. Returns its user, and the server's proof that it knows the password too.
pub(super) fn verify(
    passwords: &BTreeMap<String, String>,
    nonce: &str,
    token: &[u8],
) -> Result<(String, Vec<u8>), String> {
    let fields = parse(token).ok_or("its response is not a valid DIGEST-MD5 response")?;
    let field = |name: &str| fields.get(name).map(String::as_str);
    let needed = |name| field(name).ok_or_else(|| format!("its response has no {name} field"));
    let user = needed("username")?;
    let response = needed("response")?;
    if field("nonce") != Some(nonce) || field("nc") != Some(FIRST) {
        return Err(format!(
            "its response for {user:?} answers a different challenge, so it may be a replay"
        ));
    }
    if field("qop").is_some_and(|qop| qop != "auth") {
        return Err("it requested an unsupported quality of protection; use `auth`, with TLS for encryption"
            .to_owned());
    }
    let exchange = Exchange {
        user,
        // An unknown user takes as long as a known one.
        password: passwords.get(user).map_or_default(String::as_str),
        realm: field("realm").unwrap_or_default(),
        nonce,
        cnonce: needed("cnonce")?,
        uri: needed("digest-uri")?,
        authzid: field("authzid"),
    };
    let is_right = |encode: &Encode| {
        bool::from(exchange.hash("AUTHENTICATE", *encode).as_bytes().ct_eq(response.as_bytes()))
    };
    // The RFC and Java hash Latin-1 where they can. Other clients always hash UTF-8.
    let encodings: [Encode; 2] = [latin_1_if_possible, |text| text.into()];
    match (encodings.into_iter().find(is_right), passwords.contains_key(user)) {
        (_, false) => Err(format!("there is no user {user:?}")),
        (None, true) => Err(format!("the password of {user:?} is wrong")),
        (Some(encode), true) => {
            Ok((user.to_owned(), format!("rspauth={}", exchange.hash("", encode)).into_bytes()))
        }
    }
}

/// A client's answer to a server's challenge of DIGEST-MD5.
pub struct DigestResponse {
    token: String,
    proof: String,
}

impl DigestResponse {
    /// Answers `challenge`, which a server sends after an empty token. `random` must be fresh entropy. Returns `None` if the
    /// challenge is not one of DIGEST-MD5.
    #[must_use]
    pub fn new(challenge: &[u8], user: &str, password: &str, random: [u8; 32]) -> Option<Self> {
        let fields = parse(challenge)?;
        let nonce = fields.get("nonce")?;
        let realm = fields.get("realm").map_or_default(String::as_str);
        let cnonce = &hex::encode(random);
        let exchange = Exchange { user, password, realm, nonce, cnonce, uri: URI, authzid: None };
        let [user, realm, nonce] =
            [user, realm, nonce].map(|text| text.replace('\\', r"\\").replace('"', r#"\""#));
        let response = exchange.hash("AUTHENTICATE", latin_1_if_possible);
        let token = format!(
            r#"charset=utf-8,username="{user}",realm="{realm}",nonce="{nonce}",nc={FIRST},cnonce="{cnonce}",digest-uri="{URI}",response={response},qop=auth"#
        );
        Some(Self { token, proof: exchange.hash("", latin_1_if_possible) })
    }

    /// Returns the token to send.
    #[must_use]
    pub fn token(&self) -> &[u8] {
        self.token.as_bytes()
    }

    /// Returns whether the server's last token shows that it knows the password.
    #[must_use]
    pub fn is_confirmed_by(&self, token: &[u8]) -> bool {
        parse(token).is_some_and(|fields| fields.get("rspauth") == Some(&self.proof))
    }
}

impl fmt::Debug for DigestResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DigestResponse(..)")
    }
}

struct Exchange<'a> {
    user: &'a str,
    password: &'a str,
    realm: &'a str,
    nonce: &'a str,
    cnonce: &'a str,
    uri: &'a str,
    authzid: Option<&'a str>,
}

type Encode = fn(&str) -> Vec<u8>;

impl Exchange<'_> {
    /// Computes the value of section 2.1.2.1. The server's proof has an empty `method`.
    fn hash(&self, method: &str, encode: Encode) -> String {
        let Self { user, password, realm, nonce, cnonce, uri, authzid } = self;
        let secret = Md5::digest([user, realm, password].map(|text| encode(text)).join(&b':'));
        let authzid = authzid.map(|id| format!(":{id}")).unwrap_or_default();
        let first = hex::encode(
            Md5::new_with_prefix(secret).chain_update(format!(":{nonce}:{cnonce}{authzid}")).finalize(),
        );
        let second = hex::encode(Md5::digest(format!("{method}:{uri}")));
        hex::encode(Md5::digest(format!("{first}:{nonce}:{FIRST}:{cnonce}:auth:{second}")))
    }
}

fn latin_1_if_possible(text: &str) -> Vec<u8> {
    text.chars()
        .map(|character| u8::try_from(character).ok())
        .collect::<Option<_>>()
        .unwrap_or_else(|| text.into())
}

/// Parses `name=value,name="value"`. No name may appear twice.
fn parse(token: &[u8]) -> Option<BTreeMap<String, String>> {
    let mut rest = str::from_utf8(token).ok().filter(|text| text.len() <= MAX_LEN)?;
    let mut fields = BTreeMap::new();
    while let Some((name, after)) = rest.split_once('=') {
        let mut value = String::new();
        let mut is_quoted = false;
        let mut characters = after.chars();
        while let Some(character) = characters.next().filter(|character| is_quoted || *character != ',') {
            match character {
                '"' => is_quoted = !is_quoted,
                '\\' if is_quoted => value.push(characters.next()?),
                _ if character.is_ascii_whitespace() && !is_quoted => {}
                _ => value.push(character),
            }
        }
        if is_quoted || fields.insert(name.trim().to_ascii_lowercase(), value).is_some() {
            return None;
        }
        rest = characters.as_str();
    }
    rest.trim().is_empty().then_some(fields)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn users() -> BTreeMap<String, String> {
        [("ann", "secret"), ("j\"ö\\rg", "pä,ß€")]
            .map(|(user, password)| (user.into(), password.into()))
            .into()
    }

    fn respond(nonce: &str, user: &str, password: &str) -> DigestResponse {
        DigestResponse::new(&challenge(nonce), user, password, [7; 32]).unwrap()
    }

    /// The exchange in section 4 of RFC 2831.
    #[test]
    fn hashes_are_those_of_the_rfc() {
        let realm = "elwood.innosoft.com";
        let uri = "imap/elwood.innosoft.com";
        let nonce = "OA6MG9tEQGm2hh";
        let cnonce = "OA6MHXh6VqTrRk";
        let exchange =
            Exchange { user: "chris", password: "secret", realm, nonce, cnonce, uri, authzid: None };
        assert_eq!(exchange.hash("AUTHENTICATE", latin_1_if_possible), "d388dad90d4bbd760a152321f2143af7");
        assert_eq!(exchange.hash("", latin_1_if_possible), "ea40f60335c427b5527b84dbabcdfffd");
    }

    #[test]
    fn both_sides_prove_that_they_know_the_password() {
        for (user, password) in users() {
            let response = respond("n", &user, &password);
            let (found, proof) = verify(&users(), "n", response.token()).unwrap();
            assert_eq!(found, user);
            assert!(response.is_confirmed_by(&proof) && !response.is_confirmed_by(b"rspauth=0"));
        }
    }

    #[test]
    fn wrong_response_is_refused_with_its_reason() {
        let right = respond("n", "ann", "secret").token;
        for (token, reason) in [
            (respond("n", "ann", "guess").token, "the password of \"ann\" is wrong"),
            (respond("n", "eve\n", "").token, "there is no user \"eve\\n\""),
            (respond("old", "ann", "secret").token, "may be a replay"),
            (respond("old", "ann", "secret").token.replace("\"old\"", "\"n\""), "is wrong"),
            (right.replace("qop=auth", "qop=auth-conf"), "quality of protection"),
            (format!("{right},username=bob"), "not a valid DIGEST-MD5 response"),
            ("username=\"ann".to_owned(), "not a valid DIGEST-MD5 response"),
            (String::new(), "has no username"),
        ] {
            let error = verify(&users(), "n", token.as_bytes()).unwrap_err();
            assert!(error.contains(reason), "{token}: {error}");
        }
    }
}
