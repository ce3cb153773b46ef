//! Tickets that no KDC would issue. `tests/deployments/test_logins.py` uses a real KDC and ZooKeeper's Java client.

use std::time::Duration;

use der::Encode as _;
use der::asn1::GeneralizedTime;

use super::message::{APPLICATION, MECHANISM, encrypt, item, message, sequence};
use super::*;

const NOW: u64 = 1_800_000_000;

fn key(byte: u8) -> Key {
    Key::new(18, &[byte; 32]).unwrap()
}

fn keytab() -> Vec<u8> {
    let entry =
        [&b"\0\x02\0\x04HERE\0\x09zookeeper\0\x02zk"[..], &[0; 9], b"\0\x12\0\x20", &[1; 32]].concat();
    [&b"\x05\x02\xff\xff\xff\xfe??"[..], &(entry.len() as u32).to_be_bytes(), &entry].concat()
}

#[derive(Clone, Copy)]
struct Attempt {
    realm: &'static str,
    service_key: u8,
    session_key: u8,
    prover: &'static str,
    valid: (u64, u64),
    time: u64,
}

const GOOD: Attempt = Attempt {
    realm: "HERE",
    service_key: 1,
    session_key: 2,
    prover: "ann",
    valid: (NOW - 9, NOW + 9),
    time: NOW,
};

impl Attempt {
    fn token(self) -> Vec<u8> {
        let text = |text: &str| item(0x1b, text.as_bytes()).unwrap();
        let name =
            |parts: [&str; 2]| sequence(&[(1, &item(0x30, &parts.map(text).concat()).unwrap())]).unwrap();
        let time =
            |at| GeneralizedTime::from_unix_duration(Duration::from_secs(at)).unwrap().to_der().unwrap();
        let flags = item(3, &[0; 5]).unwrap();
        let realm = text(self.realm);
        let session = sequence(&[(0, &18_u8.to_der().unwrap()), (1, &item(4, &[2; 32]).unwrap())]).unwrap();
        let client = name(["ann", "pc"]);
        let from = time(self.valid.0);
        let until = time(self.valid.1);
        let part =
            message(3, &[(0, &flags), (1, &session), (2, &realm), (3, &client), (5, &from), (7, &until)])
                .unwrap();
        let part = encrypt(&key(self.service_key), TICKET, &part).unwrap();
        let ticket = message(1, &[(1, &text("HERE")), (2, &name(["zookeeper", "zk"])), (3, &part)]).unwrap();
        let proof =
            message(2, &[(1, &realm), (2, &name([self.prover, "pc"])), (5, &time(self.time))]).unwrap();
        let proof = encrypt(&key(self.session_key), AUTHENTICATOR, &proof).unwrap();
        let request = message(14, &[(2, &flags), (3, &ticket), (4, &proof)]).unwrap();
        item(APPLICATION, &[MECHANISM, &[1, 0], &request].concat()).unwrap()
    }
}

fn service() -> Kerberos {
    Kerberos::new(&keytab(), "zookeeper/zk").unwrap()
}

fn log_in(service: &Kerberos, token: &[u8], signer: u8) -> Result<String, String> {
    let (mut exchange, _) = service.accept(WallTime::from_millis(NOW as i64 * 1_000), token)?;
    Ok(exchange.step(&key(signer).wrap(CLIENT_WRAP, 0, &[NO_LAYER, 0, 0, 0]).unwrap())?.1.unwrap())
}

#[test]
fn only_names_of_the_own_realm_are_shortened() {
    let short = || service().without_host().without_realm();
    assert_eq!(log_in(&service(), &GOOD.token(), 2).unwrap(), "ann/pc@HERE");
    assert_eq!(log_in(&short(), &GOOD.token(), 2).unwrap(), "ann");
    assert_eq!(log_in(&short(), &Attempt { realm: "THERE", ..GOOD }.token(), 2).unwrap(), "ann/pc@THERE");
}

#[test]
fn namesake_outside_the_default_realm_keeps_its_whole_name() {
    let short = || service().with_default_realm("THERE").without_host().without_realm();
    assert_eq!(log_in(&short(), &GOOD.token(), 2).unwrap(), "ann/pc@HERE");
    assert_eq!(log_in(&short(), &Attempt { realm: "THERE", ..GOOD }.token(), 2).unwrap(), "ann");

    let entry = [&b"\0\x01\0\x05THERE\0\x02zk"[..], &[0; 9], b"\0\x12\0\x20", &[3; 32]].concat();
    let two_realms = [&keytab()[..], &(entry.len() as u32).to_be_bytes(), &entry].concat();
    let ambiguous = Kerberos::new(&two_realms, "*").unwrap().without_host().without_realm();
    assert_eq!(log_in(&ambiguous, &GOOD.token(), 2).unwrap(), "ann/pc@HERE");
}

#[test]
fn rules_shorten_the_names_of_other_realms_too() {
    let rules =
        |name: &[&str], own: &str| (name == ["THERE", "ann", "pc"]).then(|| format!("guest-of-{own}"));
    let short = || service().with_short_names(rules).without_realm();
    assert_eq!(log_in(&short(), &Attempt { realm: "THERE", ..GOOD }.token(), 2).unwrap(), "guest-of-HERE/pc");
    assert_eq!(log_in(&short(), &GOOD.token(), 2).unwrap(), "ann/pc@HERE");
}

#[test]
fn replaced_keytab_reaches_all_clones() {
    let service = service();
    let renewed = Attempt { service_key: 3, ..GOOD };
    let mut keytab = keytab();
    for byte in keytab.iter_mut().rev().take(32) {
        *byte = 3;
    }
    assert!(service.replace_keytab(&keytab[..9]).is_err() && log_in(&service, &renewed.token(), 2).is_err());
    service.clone().replace_keytab(&keytab).unwrap();
    assert!(log_in(&service, &renewed.token(), 2).is_ok() && log_in(&service, &GOOD.token(), 2).is_err());
}

#[test]
fn every_cipher_opens_its_own_messages_and_no_altered_ones() {
    for (kind, len) in [(17, 16), (18, 32), (19, 16), (20, 32)] {
        let key = Key::new(kind, &vec![7; len]).unwrap();
        for plain in [1, 16, 17, 40].map(|len| vec![9; len]) {
            let message = key.encrypt(TICKET, &plain).unwrap();
            assert_eq!((key.decrypt(TICKET, &message), key.decrypt(REPLY, &message)), (Some(plain), None));
            for at in 0..message.len() {
                let mut altered = message.clone();
                altered[at] ^= 1;
                assert_eq!(
                    (key.decrypt(TICKET, &altered), key.decrypt(TICKET, &message[..at])),
                    (None, None)
                );
            }
        }
    }
    assert!(Kind::of(23).unwrap_err().starts_with("RC4"));
}

#[test]
fn wrong_log_in_is_refused_with_its_reason() {
    let service = service();
    let replayed = GOOD.token();
    log_in(&service, &replayed, 2).unwrap();
    for (token, signer, reason) in [
        (replayed, 2, "is a replay"),
        (Attempt { valid: (0, NOW - SKEW - 1), ..GOOD }.token(), 2, "has expired"),
        (Attempt { valid: (NOW + SKEW + 1, NOW + 999), ..GOOD }.token(), 2, "not valid yet"),
        (Attempt { time: NOW - SKEW - 1, ..GOOD }.token(), 2, "more than 300 s off"),
        (Attempt { service_key: 3, ..GOOD }.token(), 2, "no key in the keytab decrypts"),
        (Attempt { session_key: 3, ..GOOD }.token(), 2, "does not match the ticket"),
        (Attempt { prover: "eve", ..GOOD }.token(), 2, "does not match the ticket"),
        (GOOD.token(), 3, "invalid signature"),
    ] {
        let error = log_in(&service, &token, signer).unwrap_err();
        assert!(error.contains(reason), "{reason}: {error}");
    }
}

#[test]
fn cut_tokens_and_keytabs_are_refused() {
    let token = GOOD.token();
    let keytab = keytab();
    assert!((0..token.len()).all(|len| log_in(&service(), &token[..len], 2).is_err()));
    assert!((0..keytab.len()).all(|len| Kerberos::new(&keytab[..len], "*").is_err()));
    assert_eq!(
        Kerberos::new(&keytab, "other").unwrap_err(),
        KeytabError::NoKey(vec!["zookeeper/zk@HERE".to_owned()])
    );
}

#[test]
fn keytab_ends_at_a_length_of_zero() {
    let with_remains = [&keytab()[..], &[0; 4], b"\0\0\0\x40the start of an entry"].concat();
    assert!(log_in(&Kerberos::new(&with_remains, "zookeeper/zk").unwrap(), &GOOD.token(), 2).is_ok());

    let behind_the_end = [&b"\x05\x02\0\0\0\0"[..], &keytab()[2..]].concat();
    assert_eq!(Kerberos::new(&behind_the_end, "*").unwrap_err(), KeytabError::NoKey(Vec::new()));
}

#[test]
fn entry_whose_name_is_not_utf8_is_skipped() {
    for name in [&b"\0\x01\0\x04HERE\0\x04j\xf6rg"[..], b"\0\x01\0\x04K\xd6LN\0\x03ann"] {
        let entry = [name, &[0; 9], b"\0\x12\0\x20", &[3; 32]].concat();
        let keytab = [&b"\x05\x02"[..], &(entry.len() as u32).to_be_bytes(), &entry, &keytab()[2..]].concat();
        assert!(log_in(&Kerberos::new(&keytab, "zookeeper/zk").unwrap(), &GOOD.token(), 2).is_ok());
    }
}
