//! A data directory in file format 1, of 0.1.0.
//!
//! The pieces of an input are the fields of the control record, the snapshot, and then the entries of the log. The snapshot and each entry
//! begin with their zxid. A shorter piece is a missing snapshot, or the start of another segment. In raw mode, the content of the snapshot
//! is its whole file, and the third piece is the only segment.

use std::fs;
use std::path::Path;

use crc32c::{crc32c, crc32c_append};
use futures::executor::block_on;
use quorate::storage::{FileStorage, FileStorageOptions, RecoveryPolicy, Storage as _};

use crate::input::{self, RAW, SEALED, Scratch};
use crate::server::{CLUSTER, SERVER, directory, options, serve_directory};

/// The bit of the mode that lets the storage accept damage.
const RESYNCHRONISE: u8 = 0x80;

/// The length of a segment's header, and of a control block.
const BLOCK_LEN: usize = 512;
/// The length of a record before its payload.
const HEAD_LEN: usize = 32;

/// Opens the directory. If that fails, the files must be unchanged. Otherwise a second start must find the same history. Then starts a
/// server, which may refuse the history.
///
/// Returns whether the server has served.
pub(crate) fn check(input: &[u8]) -> bool {
    let (mode, pieces) = input::split(input);
    let files = files_of(mode & !RESYNCHRONISE == RAW, pieces);
    let scratch = Scratch::new();
    for (name, bytes) in &files {
        scratch.write(name, bytes);
    }
    let dir = scratch.path("");
    let recovery =
        if mode & RESYNCHRONISE == 0 { RecoveryPolicy::Strict } else { RecoveryPolicy::Resynchronise };
    let recover = || {
        block_on(
            FileStorage::open_inline(directory(&dir), FileStorageOptions { recovery, ..options() })?
                .recover(),
        )
    };
    let Ok(first) = recover() else {
        for (name, bytes) in &files {
            assert!(fs::read(scratch.path(name)).is_ok_and(|found| found == *bytes), "{name} has changed");
        }
        return false;
    };
    assert_eq!(recover(), Ok(first));
    serve_directory(&dir).is_ok()
}

/// Returns the name and the content of each file.
fn files_of(is_raw: bool, mut pieces: Vec<&[u8]>) -> Vec<(String, Vec<u8>)> {
    pieces.resize(pieces.len().max(2), &[]);
    let mut files = Vec::new();
    if !pieces[0].is_empty() {
        files.push(("control".to_owned(), control(pieces[0])));
    }
    let mut start = 0;
    if let Some((zxid, content)) = split_zxid(pieces[1]) {
        files.push((
            format!("snapshot-{zxid:016x}"),
            if is_raw { content.to_vec() } else { snapshot(zxid, content) },
        ));
        start = zxid;
    }
    let segments = if is_raw { vec![pieces[2..].concat()] } else { segments(start, &pieces[2..]) };
    files.extend(
        segments.into_iter().zip(1_u64..).map(|(bytes, number)| (format!("log-{number:016x}"), bytes)),
    );
    files
}

fn split_zxid(piece: &[u8]) -> Option<(u64, &[u8])> {
    piece.split_first_chunk().map(|(zxid, rest)| (u64::from_be_bytes(*zxid), rest))
}

/// Returns the ids of the cluster and the server, and a number.
fn identity(number: u64) -> Vec<u8> {
    [CLUSTER.number(), SERVER.number(), number].map(u64::to_be_bytes).concat()
}

/// Joins the parts, and appends their checksum.
fn sealed(seed: u32, parts: &[&[u8]]) -> Vec<u8> {
    let bytes = parts.concat();
    [&bytes[..], &crc32c_append(seed, &bytes).to_be_bytes()].concat()
}

fn checksum_of(sealed: &[u8]) -> u32 {
    u32::from_be_bytes(*sealed.last_chunk().expect("it ends with a checksum"))
}

fn control(fields: &[u8]) -> Vec<u8> {
    let mut block = [b"QRTCTL\0\x01", fields].concat();
    block.resize(BLOCK_LEN - 4, 0);
    let mut file = Vec::new();
    for number in 0..4_u64 {
        file.resize(number as usize * 4096, 0);
        file.extend(sealed(crc32c(&number.to_be_bytes()), &[&block]));
    }
    file
}

fn snapshot(zxid: u64, content: &[u8]) -> Vec<u8> {
    let seed = crc32c(&identity(zxid));
    let mut file = sealed(0, &[b"QRTSNP\0\x01", &identity(zxid)]);
    let mut chain = seed;
    for (block, number) in content.chunks(64 << 10).zip(0_u64..) {
        file.extend(sealed(crc32c_append(seed, &number.to_be_bytes()), &[block]));
        chain = crc32c_append(chain, &checksum_of(&file).to_be_bytes());
    }
    let len = (content.len() as u64).to_be_bytes();
    file.extend(sealed(0, &[b"QRTSNPE\x01", &identity(zxid), &len, &chain.to_be_bytes()]));
    file
}

/// Returns the segments of a log that begins after the zxid `tip`.
fn segments(mut tip: u64, pieces: &[&[u8]]) -> Vec<Vec<u8>> {
    let mut files = Vec::new();
    let mut chain = 0_u32;
    for (entries, number) in pieces.split(|piece| split_zxid(piece).is_none()).zip(1..=8) {
        let kind = if number == 1 { 2_u32 } else { 1 }.to_be_bytes();
        let mut file =
            sealed(0, &[b"QRTLOG\0\x01", &identity(number), &kind, &chain.to_be_bytes(), &tip.to_be_bytes()]);
        file.resize(BLOCK_LEN, 0);
        for (zxid, payload) in entries.iter().copied().filter_map(split_zxid) {
            let seed = crc32c_append(crc32c(&identity(number)), &(file.len() as u64).to_be_bytes());
            let fields = [payload.len() as u32, chain, BLOCK_LEN as u32].map(u32::to_be_bytes).concat();
            file.extend(sealed(seed, &[b"qRec", &fields, &zxid.to_be_bytes(), &1_u32.to_be_bytes()]));
            tip = zxid;
            chain = crc32c_append(checksum_of(&file), payload);
            file.extend_from_slice(payload);
            file.resize(file.len().next_multiple_of(8), 0);
            file.extend([chain.to_be_bytes(), *b"end!"].concat());
        }
        files.push(file);
    }
    files
}

/// Returns each snapshot of two directories that the release has written, and the empty state, with the entries after it.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    // The sequence number and the owner, the two epochs, and the first segment.
    let control = [&1_u64.to_be_bytes()[..], &identity(2 << 32 | 2), &1_u64.to_be_bytes()].concat();
    let mut seeds = Vec::new();
    for dir in ["directories/e7dac91", "fixtures/e7dac91/ensemble/follower"] {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/releases").join(dir);
        let entries: Vec<_> = read_all(&dir, "log-").iter().flat_map(|file| entries_of(file)).collect();
        // A snapshot of one block has a header of 36 bytes that ends with the zxid and a checksum, and 52 bytes after its content.
        let snapshots = read_all(&dir, "snapshot-")
            .into_iter()
            .map(|file| [&file[24..32], &file[36..file.len() - 52]].concat());
        for snapshot in snapshots.chain([Vec::new()]) {
            let later = entries.iter().filter(|entry| entry.get(..8) > snapshot.get(..8)).take(12);
            let mut pieces: Vec<_> =
                [&control, &snapshot].into_iter().chain(later).map(Vec::as_slice).collect();
            seeds.push(input::join(SEALED, &pieces));
            if !snapshot.is_empty() && seeds.len() % 4 == 0 {
                let files = files_of(false, pieces.clone());
                seeds
                    .push(input::join(RAW, [&control, &[&snapshot[..8], &files[1].1].concat(), &files[2].1]));
                pieces.insert(pieces.len().min(3), &[]);
                seeds.push(input::join(SEALED | RESYNCHRONISE, &pieces));
            }
        }
    }
    seeds
}

/// Returns the content of the files whose names have this prefix, in the order of the names.
fn read_all(dir: &Path, prefix: &str) -> Vec<Vec<u8>> {
    let names = fs::read_dir(dir)
        .expect("the fixture exists")
        .filter_map(|file| file.ok()?.file_name().into_string().ok());
    let mut names: Vec<_> = names.filter(|name| name.starts_with(prefix)).collect();
    names.sort();
    names.iter().map(|name| fs::read(dir.join(name)).expect("the fixture can be read")).collect()
}

/// Returns the zxid and the payload of each record of an intact segment.
fn entries_of(segment: &[u8]) -> Vec<Vec<u8>> {
    let mut rest = &segment[BLOCK_LEN..];
    let mut entries = Vec::new();
    while let Some([a, b, c, d, ..]) = rest.strip_prefix(b"qRec") {
        let len = u32::from_be_bytes([*a, *b, *c, *d]) as usize;
        entries.push([&rest[16..24], &rest[HEAD_LEN..][..len]].concat());
        rest = &rest[HEAD_LEN + len.next_multiple_of(8) + 8..];
    }
    entries
}

#[test]
fn each_seed_is_converted_and_served() {
    for (number, seed) in seeds().iter().enumerate() {
        assert!(check(seed), "seed {number}");
    }
}
