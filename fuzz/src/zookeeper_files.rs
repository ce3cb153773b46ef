//! A data directory of ZooKeeper. The pieces of an input are the snapshot up to its checksum, the rest of the snapshot, and then the
//! transactions of the log.

use std::fs;
use std::io::Write as _;
use std::path::Path;

use adler2::adler32_slice;
use flate2::Compression;
use flate2::write::GzEncoder;
use quorate::backup::NewEnsemble;
use quorate_zookeeper::files;

use crate::input::{self, RAW, SEALED, Scratch};
use crate::server::{START, directory, options, serve_directory};

/// Like `RAW`, and the name of the snapshot says that it is compressed.
const RAW_GZIP: u8 = 2;

const LOG_HEADER: &[u8] = b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0";

/// The length of the checksum and the length before a transaction.
const PREFIX_LEN: usize = 12;

/// The offset of the zxid in a transaction.
const ZXID_AT: usize = 12;

/// Imports the files. If they are accepted, a server must start on the result, and serve.
///
/// Returns whether they were accepted.
pub(crate) fn check(input: &[u8]) -> bool {
    let scratch = Scratch::new();
    write_files(&scratch, input);
    let Ok(mut imported) = files::read(&scratch.path(""), None, START) else { return false };
    let data = scratch.path("data");
    let mut ensemble = NewEnsemble::begin(directory(&data), &options()).expect("the directory is new");
    let written = imported.snapshot.try_for_each(|chunk| ensemble.add_snapshot(chunk));
    if written.and_then(|()| ensemble.finish(imported.last_zxid.epoch())).is_err() {
        return false;
    }
    serve_directory(&data).expect("the imported data can be served");
    true
}

fn write_files(scratch: &Scratch, input: &[u8]) {
    let (mode, mut pieces) = input::split(input);
    pieces.resize(pieces.len().max(2), &[]);
    let transactions = &pieces[2..];
    let (snapshot, log, first) = if let RAW | RAW_GZIP = mode {
        let log = transactions.concat();
        let first = log.get(LOG_HEADER.len() + PREFIX_LEN..).and_then(zxid_of);
        (pieces[..2].concat(), log, first)
    } else {
        let checksum = u64::from(adler32_slice(pieces[0])).to_be_bytes();
        let first = transactions.first().copied().and_then(zxid_of);
        ([pieces[0], &checksum, pieces[1]].concat(), log_of(transactions), first)
    };
    // The snapshot is named so that the log continues it.
    let first = first.unwrap_or(1);
    let suffix = if mode == RAW_GZIP { ".gz" } else { "" };
    scratch.write(&format!("snapshot.{:x}{suffix}", first.saturating_sub(1)), &snapshot);
    scratch.write(&format!("log.{first:x}"), &log);
}

fn log_of(transactions: &[&[u8]]) -> Vec<u8> {
    let mut log = LOG_HEADER.to_vec();
    for bytes in transactions {
        let checksum = u64::from(adler32_slice(bytes));
        let len = bytes.len() as u32;
        log.extend([&checksum.to_be_bytes()[..], &len.to_be_bytes(), bytes, b"B"].concat());
    }
    log
}

fn zxid_of(transaction: &[u8]) -> Option<u64> {
    transaction.get(ZXID_AT..)?.first_chunk().copied().map(u64::from_be_bytes)
}

/// Returns parts of the files that real servers have written for the tests of `quorate-zookeeper`.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for (version, later_snapshot, logs) in [
        ("3.5", "snapshot.20", ["log.1", "log.25", "log.48"]),
        ("3.8", "snapshot.53", ["log.1", "log.5a", "log.f1"]),
    ] {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../crates/zookeeper/fixtures").join(version);
        let read = |name| fs::read(dir.join("zookeeper/version-2").join(name)).expect("the fixture exists");
        let first = read("snapshot.0");
        let logs = logs.map(read);
        let transactions: Vec<_> = logs.iter().flat_map(|log| transactions_of(log)).collect();
        // The import ignores changes of missing nodes, so any part of the log fits the empty snapshot.
        for part in transactions.chunks(12) {
            seeds.push(input::join(SEALED, [&without_checksum(&first), part].concat()));
        }
        let [later, _digest] = without_checksum(&read(later_snapshot)).map(<[u8]>::to_vec);
        seeds.push(input::join(SEALED, [later]));

        let log = log_of(&transactions[..12]);
        let mut gzip = GzEncoder::new(Vec::new(), Compression::default());
        let compressed =
            gzip.write_all(&first).and_then(|()| gzip.finish()).expect("it is written to memory");
        seeds.push(input::join(RAW, [&first[..], &[], &log]));
        seeds.push(input::join(RAW_GZIP, [&compressed[..], &[], &log]));
    }
    seeds
}

/// Returns the bytes of a snapshot before and after its first checksum.
fn without_checksum(snapshot: &[u8]) -> [&[u8]; 2] {
    let is_checksum =
        |at: &usize| snapshot[*at..].starts_with(&u64::from(adler32_slice(&snapshot[..*at])).to_be_bytes());
    let at = (snapshot.len() - 100..snapshot.len()).find(is_checksum).expect("the snapshot is intact");
    [&snapshot[..at], &snapshot[at + 8..]]
}

fn transactions_of(log: &[u8]) -> Vec<&[u8]> {
    let mut rest = &log[LOG_HEADER.len()..];
    let mut transactions = Vec::new();
    while let Some(([.., a, b, c, d], later)) = rest.split_first_chunk::<PREFIX_LEN>()
        && let len @ 1.. = u32::from_be_bytes([*a, *b, *c, *d]) as usize
    {
        transactions.push(&later[..len]);
        rest = &later[len + 1..];
    }
    transactions
}

#[test]
fn each_seed_is_imported() {
    for (number, seed) in seeds().iter().enumerate() {
        assert!(check(seed), "seed {number}");
    }
}

#[test]
fn data_with_a_negative_zxid_is_refused() {
    let seeds = seeds();
    let mut pieces: Vec<_> = input::split(&seeds[0]).1.into_iter().take(3).map(<[u8]>::to_vec).collect();
    for (epoch, is_imported) in [(1_u32 << 30, true), (1 << 31, false), (u32::MAX, false)] {
        pieces[2][ZXID_AT..][..4].copy_from_slice(&epoch.to_be_bytes());
        assert_eq!(check(&input::join(SEALED, &pieces)), is_imported, "epoch {epoch}");
    }
}
