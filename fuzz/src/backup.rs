//! Backups. The pieces of an input are the magic bytes, and then the bodies of the records.

use futures::TryStreamExt as _;
use quorate::backup::{FoundingOptions, restore_with};
use quorate::storage::MemoryStorage;
use quorate::{Zxid, codec};

use crate::input::{self, RAW, SEALED, Scratch};
use crate::native_frames::{conversation, converse};
use crate::requests;
use crate::server::{directory, options, serve_directory, with_server};

/// The length of the bytes before the first record.
const MAGIC_LEN: usize = 8;

/// Restores the backup, and starts a server on the result, which decodes the snapshot and the transactions. Both may refuse the data.
///
/// Returns whether the server has served.
pub(crate) fn check(input: &[u8]) -> bool {
    let scratch = Scratch::new();
    let file = scratch.write("backup", &input::frames(input));
    let data = scratch.path("data");
    let founding = FoundingOptions::default().session_max(std::time::Duration::ZERO);
    restore_with(file, directory(&data), &options(), &founding).is_ok() && serve_directory(&data).is_ok()
}

/// Returns backups with only a log, and with a snapshot.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for (requests, snapshot_every) in requests::groups().iter().flat_map(|group| [(group, 1_000), (group, 2)])
    {
        let file = with_server(MemoryStorage::new(), snapshot_every, async |node| {
            converse(node, &input::frames(&conversation(requests))).await;
            Ok(node.backup().await?.try_collect::<Vec<_>>().await?.concat())
        });
        let mut file = file.expect("the server makes a backup");
        seeds.push(input::join(RAW, [&file]));
        disable_digest(&mut file);
        let (magic, records) = file.split_at(MAGIC_LEN);
        seeds.push(input::join(SEALED, [magic].into_iter().chain(input::bodies(records))));
    }
    seeds
}

/// Gives the digest of the snapshot an unknown version. Then a server does not compare it, and accepts other nodes.
fn disable_digest(file: &mut [u8]) {
    let Some(header) = find(file, b"QSTATE") else { return };
    // The feature level and the zxid come before the digest.
    let zxid = header + 8;
    let end = (zxid..).find(|end| codec::decode::<Zxid>(&file[zxid..*end]).is_ok()).expect("a zxid follows");
    file[end] = 0;
}

fn find(bytes: &[u8], part: &[u8]) -> Option<usize> {
    bytes.windows(part.len()).position(|window| window == part)
}

#[test]
fn each_seed_is_restored_and_served() {
    assert!(seeds().iter().all(|seed| check(seed)));
}

#[test]
fn changed_node_passes_the_checksum_and_the_digest() {
    let changed = seeds().into_iter().filter(|seed| seed[0] == SEALED).find_map(|seed| {
        let mut pieces: Vec<_> = input::split(&seed).1.into_iter().map(<[u8]>::to_vec).collect();
        let snapshot = pieces.iter_mut().find(|piece| find(piece, b"QSTATE").is_some())?;
        let data = find(snapshot, b"data")?;
        snapshot[data] = b'D';
        Some(input::join(SEALED, pieces))
    });
    assert!(check(&changed.expect("a seed has a snapshot with this data")));
}
