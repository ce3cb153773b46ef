//! Logging in, and clients that must.

use bytes::Bytes;
use quorate::peer::Request;
use quorate::types::{Identity, Now, Time, WallTime};

use super::host::{Host, connect_request};
use crate::record::{
    AuthPacket, Decoder, ReconfigRequest, Record as _, RequestBody, SaslRequest, SaslResponse, frame_of,
};
use crate::{Access, ConnectionEvent, ConnectionOptions, DigestAlgorithm, DigestResponse};

fn open(access: Access, seed: u8) -> Host {
    let mut host = Host::new(ConnectionOptions::default());
    host.connection.set_access(
        access.into(),
        [seed; 32],
        Now { time: Time::ZERO, wall: WallTime::default() },
    );
    host.feed(&frame_of(&connect_request()));
    host.sent.clear();
    host
}

fn with_ann() -> Access {
    Access::default().with_user("ann", "secret")
}

/// Returns the error code and the token of the answer.
fn send(host: &mut Host, token: &[u8]) -> (i32, Option<Bytes>) {
    host.call(1, &RequestBody::Sasl(SaslRequest { token: Some(Bytes::copy_from_slice(token)) }));
    let reply = host.replies().pop().unwrap();
    (reply.err, SaslResponse::decode(&mut Decoder::new(reply.body)).unwrap().token)
}

fn respond(host: &mut Host, password: &str) -> DigestResponse {
    DigestResponse::new(&send(host, b"").1.unwrap(), "ann", password, [0; 32]).unwrap()
}

fn add_auth(host: &mut Host, scheme: &str, auth: &'static str) -> i32 {
    host.call(-4, &RequestBody::Auth(AuthPacket { kind: 0, scheme: scheme.into(), auth: Some(auth.into()) }));
    host.replies().pop().unwrap().err
}

fn added(host: &Host) -> Vec<Identity> {
    let identity = |event: &ConnectionEvent| match event {
        ConnectionEvent::Request { request: Request::AddIdentity(identity), .. } => Some(identity.clone()),
        _ => None,
    };
    host.events.iter().filter_map(identity).collect()
}

#[test]
fn log_in_gives_its_identity_and_cannot_be_replayed() {
    let mut host = open(with_ann().with_superuser("ann"), 1);
    let response = respond(&mut host, "secret");
    assert!(response.is_confirmed_by(&send(&mut host, response.token()).1.unwrap()));
    assert_eq!(added(&host), [Identity::new("super", ""), Identity::new("sasl", "ann")]);

    let mut other = open(with_ann(), 2);
    send(&mut other, b"");
    assert_eq!((send(&mut other, response.token()), added(&other)), ((-115, None), Vec::new()));
}

#[test]
fn failed_log_in_gets_an_empty_token_and_no_identity() {
    for (access, err) in [
        (with_ann(), -115),
        (with_ann().keeping_failed_clients(), 0),
        (with_ann().keeping_failed_clients().requiring("sasl"), -124),
    ] {
        let mut host = open(access, 1);
        let response = respond(&mut host, "guess");
        assert_eq!((send(&mut host, response.token()), added(&host)), ((err, None), Vec::new()));
        assert_eq!(host.connection.is_closing(), err != 0);
    }
    assert_eq!(send(&mut Host::open(), b""), (-115, None));
}

#[test]
fn request_is_refused_until_the_client_has_a_required_scheme() {
    for (required, err) in [("sasl", -124), ("digest", 0)] {
        let mut host = open(with_ann().requiring(required), 1);
        add_auth(&mut host, "digest", "ann:secret");
        host.call(2, &RequestBody::Ping);
        assert_eq!((host.replies().pop().unwrap().err, host.connection.is_closing()), (err, err != 0));
    }
}

#[test]
fn client_that_expects_another_ensemble_is_disconnected_without_an_answer() {
    let mut host = open(Access::default().with_ensemble_name("blue"), 1);
    assert_eq!(add_auth(&mut host, "ensemble", "blue"), 0);
    host.call(
        -4,
        &RequestBody::Auth(AuthPacket { kind: 0, scheme: "ensemble".into(), auth: Some("green".into()) }),
    );
    assert!(host.connection.is_closing() && host.replies().len() == 1);
}

#[test]
fn sasl_user_super_passes_only_the_entries_of_its_scheme() {
    use quorate::{Acl, AclEntry, Permissions};
    let entry = |permissions, scheme| AclEntry { permissions, identity: Identity::new(scheme, "bob") };
    let read = entry(Permissions::READ, "sasl");
    let write = entry(Permissions::WRITE, "x509");
    for acl in [Acl::new([read.clone()]), Acl::new([read, write])] {
        let permits = |wanted, scheme| acl.permits(wanted, &[Identity::new(scheme, "super")]);
        assert!(permits(Permissions::READ, "sasl"));
        assert!(!permits(Permissions::WRITE, "sasl") && !permits(Permissions::READ, "x509"));
    }
}

#[test]
fn reconfig_without_permission_reports_a_stale_version_first() {
    use quorate::peer::Answer;
    use quorate::types::{ErrorCode, ReadResult};
    let list = "server.1=a:1:2\nversion=1f";
    for (list, current, err) in [(list, 0x1f, -102), (list, 0x20, -103), ("", 0, -102), ("", 0x20, -103)] {
        let mut host = Host::open_with(ConnectionOptions { reconfig: true, ..ConnectionOptions::default() });
        host.is_silent = true;
        let request = ReconfigRequest { joining: None, leaving: Some("2".into()), members: None, current };
        host.call(7, &RequestBody::Reconfig(request));
        let data = Some(list.into());
        host.reply(0, Ok(Answer::Found(ReadResult::Data { data, stat: super::host::stat() })));
        host.reply(1, Err(ErrorCode::NoAuth.into()));
        assert_eq!(host.headers(), [(7, err)]);
    }
}

#[test]
fn digest_has_the_configured_hash() {
    let mut host = open(Access::default().with_digest_algorithm(DigestAlgorithm::Sha256), 1);
    add_auth(&mut host, "digest", "ann:secret");
    assert_eq!(added(&host), [Identity::new("digest", "ann:gW+b8HZum3TwTstGfpl32bPArFr4tjcyRtV13gDSyK0=")]);
}
