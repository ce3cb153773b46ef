//! Input from outside of the client protocol: messages of other servers, and a damaged log file.

use std::fs;

use bytes::Bytes;
use futures::executor::block_on;
use quorate::hooks::peer_without_records;
use quorate::peer::{Ensemble, Input, Message, Output, Peer, PeerConfig, StorageDone, StorageTask};
use quorate::storage::{FileStorage, FileStorageOptions, IfEmpty, RecoveryPolicy, Storage as _};
use quorate::types::{DiskState, LeadershipId, LogEntry, LogOp, Recovered, WriteBatch};
use quorate::{ClusterId, Epoch, Now, ServerId, Time, WallTime, Zxid, codec};

use crate::input::Scratch;

/// Sends arbitrary messages to a server of an ensemble of three. It must neither panic nor produce outputs without end.
///
/// In `input`, the id of the sender and the length come before each message. An empty message is a timeout.
///
/// # Panics
///
/// If the server does one of the two.
pub(crate) fn peer_message(mut input: &[u8]) {
    let server = ServerId::new(1);
    let config =
        PeerConfig::new(ClusterId::new(1), server, Ensemble::majority([1, 2, 3].map(ServerId::new)), [7; 32]);
    let blank = Recovered {
        accepted_epoch: Epoch::ZERO,
        current_epoch: Epoch::ZERO,
        membership: Default::default(),
        committed: Zxid::ZERO,
        epoch_ends: Vec::new(),
        snapshot: None,
        log_start: Zxid::ZERO,
        log: Vec::new(),
        disk_state: DiskState::Intact,
    };
    let mut now = Now { time: Time::ZERO, wall: WallTime::from_millis(1) };
    let mut peer = peer_without_records(config, blank, now).expect("a blank server can start");
    drain(&mut peer, now);
    while let [from, len, rest @ ..] = input {
        let (message, rest) = rest.split_at(usize::from(*len).min(rest.len()));
        input = rest;
        if message.is_empty() {
            now.time = peer.poll_timeout().unwrap_or(now.time);
            peer.handle_timeout(now);
        } else if let Ok(message) = codec::decode::<Message>(message) {
            let from = ServerId::new(u64::from(from % 4));
            peer.handle_input(now, Input::Message { from, message });
        }
        drain(&mut peer, now);
    }
}

/// Carries out all outputs. Every write is durable immediately.
fn drain(peer: &mut Peer, now: Now) {
    for _ in 0..10_000 {
        match peer.poll_output() {
            Some(Output::Store(StorageTask::Write { id, .. })) => {
                peer.handle_input(now, Input::Stored(StorageDone::Written(id)))
            }
            Some(_) => {}
            None => return,
        }
    }
    panic!("the server produces outputs without end");
}

/// Overwrites a part of a log. The storage must refuse the log, or recover a history without a gap.
///
/// # Panics
///
/// If the storage does neither.
pub(crate) fn log_file(input: &[u8]) {
    let [high, low, damage @ ..] = input else { return };
    let scratch = Scratch::new();
    let dir = scratch.path("data");
    let mut options = FileStorageOptions::new(ClusterId::new(1), ServerId::new(1), IfEmpty::Refuse);
    options.recovery = RecoveryPolicy::Resynchronise;
    options.preallocate = 512;
    options.reserve = 0;
    FileStorage::format(&dir, &options).expect("the directory is new");
    let recover = || {
        let storage = FileStorage::open(&dir, options.clone()).expect("no other process uses the directory");
        block_on(storage.recover()).map(|found| (storage, found))
    };
    let (storage, _) = recover().expect("the log is intact");
    let entry = |counter: u32| LogEntry {
        zxid: Zxid::new(Epoch::new(1), counter),
        leadership: LeadershipId::new(1),
        payload: Bytes::from(vec![counter as u8; counter as usize * 9]),
    };
    let ops = vec![LogOp::AcceptedEpoch(Epoch::new(1)), LogOp::Append((1..=20).map(entry).collect())];
    block_on(storage.write(WriteBatch { ops })).expect("the disk has space");
    drop(storage);

    let file = dir.join("log-0000000000000001");
    let mut bytes = fs::read(&file).expect("the log can be read");
    let at = usize::from(u16::from_be_bytes([*high, *low])) % bytes.len();
    for (byte, damaged) in bytes.iter_mut().skip(at).zip(damage) {
        *byte = *damaged;
    }
    fs::write(&file, bytes).expect("the log can be written");
    if let Ok((_storage, found)) = recover() {
        assert!(found.log.iter().zip(1..).all(|(kept, counter)| *kept == entry(counter)), "{found:?}");
    }
}
