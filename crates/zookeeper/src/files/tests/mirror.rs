//! Tests of `ZooKeeperMirror` against a scripted leader.

use std::fs;
use std::io::{self, Cursor, ErrorKind, Write};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use bytes::{BufMut as _, Bytes};
use quorate::Zxid;
use quorate::types::WallTime;

use super::super::mirror::ZooKeeperMirror;
use super::super::packet::Packet;
use super::super::snapshot;
use super::super::source::Source;
use super::{expected_lines, fixture, lines};

/// The zxid of the snapshot that the leader sends. The later transactions come from the logs.
const SNAPSHOT: u64 = 0x53;

/// The bytes that the mirror has sent to the leader.
#[derive(Clone, Default)]
struct Received(Arc<Mutex<Vec<u8>>>);

impl Write for Received {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns the error that `ZooKeeperMirror::join` reports when it receives the given bytes from the leader.
fn refusal(sends: &[u8]) -> io::Error {
    ZooKeeperMirror::join(Cursor::new(sends.to_vec()), io::sink()).unwrap_err()
}

fn file(name: &str) -> PathBuf {
    fixture("3.8").join("zookeeper/version-2").join(name)
}

fn put(output: &mut Vec<u8>, kind: i32, zxid: u64, data: &[u8]) {
    Packet { kind, zxid: Zxid::from_u64(zxid), data: Bytes::copy_from_slice(data) }.write(output).unwrap();
}

/// Returns the transactions from `SNAPSHOT` on, as the logs of the fixture contain them.
fn transactions() -> Vec<(u64, Vec<u8>)> {
    let mut all = Vec::new();
    for log in ["log.1", "log.5a", "log.f1", "log.16c", "log.1de"] {
        let log = fs::read(file(log)).unwrap();
        let mut rest = &log[16..];
        while let [_, _, _, _, _, _, _, _, a, b, c, d, after @ ..] = rest {
            let (transaction, end) = after.split_at(u32::from_be_bytes([*a, *b, *c, *d]) as usize);
            let zxid = u64::from_be_bytes(transaction[12..20].try_into().unwrap());
            all.push((zxid, transaction.to_vec()));
            rest = &end[1..];
        }
    }
    all.retain(|(zxid, _)| *zxid >= SNAPSHOT);
    all
}

/// Returns the bytes that a leader sends until the copy is up to date, including the snapshot and all of `transactions`.
fn start(transactions: &[(u64, Vec<u8>)]) -> Vec<u8> {
    let mut sends = Vec::new();
    put(&mut sends, Packet::LEADER_INFO, 1 << 32, &0x1_0000_i32.to_be_bytes());
    put(&mut sends, Packet::SNAP, SNAPSHOT, &[]);
    let snapshot = fs::read(file("snapshot.53")).unwrap();
    // A leader sends neither the header nor the checksum.
    let mut source = Source::new(&snapshot[16..]);
    snapshot::read_database(&mut source).unwrap();
    sends.extend_from_slice(&snapshot[16..][..source.offset() as usize]);
    sends.put_i32(10);
    sends.extend_from_slice(b"BenWasHere");
    for (zxid, transaction) in transactions {
        put(&mut sends, Packet::PROPOSAL, *zxid, transaction);
        put(&mut sends, Packet::COMMIT, *zxid, &[]);
    }
    put(&mut sends, Packet::NEW_LEADER, 1 << 32, b"version=0");
    put(&mut sends, Packet::UP_TO_DATE, u64::MAX, &[]);
    sends
}

#[test]
fn copy_of_a_running_ensemble_has_what_clients_saw() {
    let transactions = transactions();
    let (early, late) = transactions.split_at(9);
    let mut sends = start(early);
    put(&mut sends, Packet::PING, early[8].0, &[]);
    for (zxid, transaction) in late {
        put(&mut sends, Packet::INFORM, *zxid, transaction);
    }
    put(&mut sends, Packet::SYNC, 0, &[]);
    let received = Received::default();

    let mut mirror = ZooKeeperMirror::join(Cursor::new(sends), received.clone()).unwrap();
    assert_eq!(mirror.last_zxid().as_u64(), early[8].0);
    // The mirror is asked to stop one transaction early. It still receives the last transaction, before the reply to its final
    // sync request.
    let mut packets = late.iter();
    mirror.follow(|| packets.next().is_none()).unwrap();
    assert_eq!(mirror.last_zxid().as_u64(), transactions.last().unwrap().0);
    assert_eq!(lines(&mirror.database), expected_lines("3.8"));
    assert_eq!(mirror.finish(WallTime::default()).unwrap().digest_matches, Some(true));

    let received = received.0.lock().unwrap();
    let mut received = Source::new(&**received);
    let kinds: Vec<_> =
        std::iter::from_fn(|| Packet::read(&mut received).ok()).map(|packet| packet.kind).collect();
    assert_eq!(kinds, [Packet::OBSERVER_INFO, Packet::ACK_EPOCH, Packet::ACK, Packet::PING, Packet::REQUEST]);
}

#[test]
fn missing_transaction_is_an_error() {
    let mut transactions = transactions();
    transactions.truncate(9);
    transactions.remove(4);
    let error = refusal(&start(&transactions));
    assert_eq!(error.kind(), ErrorKind::InvalidData, "{error}");
}

#[test]
fn copy_is_incomplete_until_the_leader_confirms_it() {
    let sends = start(&transactions()[..9]);
    for len in (0..sends.len()).step_by(97) {
        let error = refusal(&sends[..len]);
        assert_eq!(error.kind(), ErrorKind::UnexpectedEof, "{len}: {error}");
    }
}

#[test]
fn other_services_and_endless_packets_are_refused() {
    let mut endless = Vec::new();
    endless.put_i32(Packet::LEADER_INFO);
    endless.put_i64(0);
    endless.put_i32(i32::MAX);
    let tls_alert = [21, 3, 3, 0, 2, 2, 80];
    for sends in [&b"HTTP/1.1 400 Bad Request\r\n"[..], b"SSH-2.0-OpenSSH_9.2\r\n", &tls_alert, &endless] {
        let error = refusal(sends);
        assert_eq!(error.kind(), ErrorKind::InvalidData, "{error}");
    }
}
