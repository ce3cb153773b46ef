//! The conversion of directories that 0.1.0 wrote.

use std::assert_matches;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use quorate::hooks::peer_without_records;
use quorate::peer::{Ensemble, Input, Output, PeerConfig, StateRestore, StorageDone, StorageTask};
use quorate::storage::{FileStorageOptions, IfEmpty, RecoveryPolicy, StorageError};
use quorate::types::{
    ClusterId, DiskState, Epoch, LogEntry, Now, Recovered, SeededRng, ServerId, SnapshotChunk, Zxid,
};
use quorate_sim::disk::{DiskFault, DiskLoss, SimDisk};

use super::support::{self, Driver, zxid};

/// Written through the library: several segments, and a snapshot after every third transaction.
const LIBRARY: &str = "directories/e7dac91";
/// Written through `Storage` alone: the entries 1.1 to 1.12, of which the first four are purged, a snapshot at 1.6, and a
/// snapshot of another history.
const OWN_PAYLOADS: &str = "fixtures/e7dac91/own-payloads";
/// The length of each record in [`OWN_PAYLOADS`].
const RECORD_LEN: usize = 744;
/// The segment of [`OWN_PAYLOADS`] with the entries 1.9 to 1.12.
const LAST_SEGMENT: &str = "log-0000000000000003";

type Files = BTreeMap<String, Vec<u8>>;

/// Everything that a storage returns.
#[derive(PartialEq, Debug)]
struct Content {
    recovered: Recovered,
    snapshot: Option<Vec<u8>>,
    entries: Vec<LogEntry>,
}

fn options() -> FileStorageOptions {
    FileStorageOptions { cluster: ClusterId::new(1), ..support::options() }
}

fn fixture(folder: &str) -> Files {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../releases").join(folder);
    let files = fs::read_dir(folder).unwrap().map(Result::unwrap);
    let files = files.map(|file| (file.file_name().into_string().unwrap(), fs::read(file.path()).unwrap()));
    files.filter(|(name, _)| name != "nodes.txt").collect()
}

fn disk_with(files: &Files) -> SimDisk {
    let disk = SimDisk::new();
    for (name, bytes) in files.iter() {
        disk.put_file(name, bytes);
    }
    disk
}

fn files_of(disk: &SimDisk) -> Files {
    disk.files().into_iter().map(|name| (name.clone(), disk.contents(&name).unwrap())).collect()
}

fn open_with(disk: &SimDisk, options: FileStorageOptions) -> Result<Content, StorageError> {
    let (storage, recovered) = Driver::open_with(disk, options)?;
    let snapshot = recovered.snapshot.map(|at| storage.read_snapshot(at)).transpose()?;
    let entries = storage.read_log(recovered.snapshot.unwrap_or_default())?;
    Ok(Content { recovered, snapshot, entries })
}

fn open(disk: &SimDisk) -> Result<Content, StorageError> {
    open_with(disk, options())
}

fn open_tolerantly(disk: &SimDisk) -> Content {
    open_with(disk, FileStorageOptions { recovery: RecoveryPolicy::Resynchronise, ..options() }).unwrap()
}

/// Asserts that opening fails and changes no file. Returns the error.
fn refusal(files: &Files) -> StorageError {
    let disk = disk_with(files);
    let error = open(&disk).unwrap_err();
    assert!(files_of(&disk) == *files, "a file was changed: {error}");
    error
}

#[test]
fn old_files_are_kept_and_bytes_of_the_host_are_unchanged() {
    let old = fixture(OWN_PAYLOADS);
    let disk = disk_with(&old);
    let Content { recovered, snapshot, entries } = open(&disk).unwrap();
    assert_eq!((recovered.accepted_epoch, recovered.current_epoch), (Epoch::new(2), Epoch::new(1)));
    assert_eq!((recovered.snapshot, recovered.committed), (Some(zxid(1, 6)), zxid(1, 6)));
    assert_eq!((recovered.disk_state, snapshot.unwrap()), (DiskState::Intact, b"the host's state".to_vec()));
    let entries = entries.into_iter().map(|entry| (entry.zxid, entry.payload.to_vec()));
    assert!(entries.eq((7..=12).map(|number| (zxid(1, number), vec![number as u8; 700]))));
    for (name, bytes) in old {
        assert!(disk.contents(&format!("{name}.format-1")) == Some(bytes), "{name} was not kept");
    }
}

#[test]
fn fault_at_any_step_loses_nothing() {
    let old = fixture(OWN_PAYLOADS);
    let whole = disk_with(&old);
    let expected = open(&whole).unwrap();
    let faults = [
        DiskFault::CrashBefore,
        DiskFault::CrashAfter,
        DiskFault::Torn,
        DiskFault::Full,
        DiskFault::Error,
        DiskFault::ErrorAfter,
    ];
    let (mut before_switch, mut after_switch) = (0, 0);
    for (at, fault) in (1..=whole.operations()).flat_map(|at| faults.map(|fault| (at, fault))) {
        for seed in 0..6 {
            let (disk, mut rng) = (disk_with(&old), SeededRng::seed_from_u64(at << 8 | seed));
            let case = format!("{fault:?} at operation {at}, seed {seed}");
            // The second attempt fails too. With an odd seed, it finds what the first one has not synced.
            for (at, is_kill) in [(at, seed % 2 == 1), (1 + rng.next_u64() % 20, false)] {
                disk.fail_at(disk.operations() + at, fault);
                drop(open(&disk));
                disk.clear_faults();
                if is_kill {
                    disk.kill()
                } else {
                    disk.power_loss(&mut rng, DiskLoss::Adversarial)
                }
                // The old release finds either all of its files, or a control file that it refuses.
                if disk.contents("control").expect(&case) == *old.get("control").unwrap() {
                    assert!(
                        old.iter().all(|(name, bytes)| disk.contents(name).as_ref() == Some(bytes)),
                        "{case}"
                    );
                    before_switch += 1;
                } else {
                    after_switch += 1;
                }
            }
            assert!(open(&disk).expect(&case) == expected, "{case}");
            assert_eq!(disk.files(), whole.files(), "{case}");
            for (name, bytes) in &old {
                assert!(disk.contents(&format!("{name}.format-1")).as_ref() == Some(bytes), "{name}: {case}");
            }
        }
    }
    assert!(before_switch > 100 && after_switch > 100, "{before_switch} {after_switch}");
}

#[test]
fn full_disk_is_reported_and_left_as_it_was() {
    let old = fixture(LIBRARY);
    let disk = disk_with(&old);
    disk.limit(Some(old.values().map(|bytes| bytes.len() as u64).sum::<u64>() + 17_000));
    assert_matches!(open(&disk), Err(StorageError::Full { .. }));
    assert!(files_of(&disk) == old);
    disk.limit(None);
    assert_eq!(open(&disk), open(&disk_with(&old)));
}

/// Returns the digest of a peer that has loaded the entries of `log` up to `zxid`.
fn replayed_digest(config: &PeerConfig, log: &Files, zxid: Zxid) -> u64 {
    let Content { recovered, mut entries, .. } = open(&disk_with(log)).unwrap();
    entries.retain(|entry| entry.zxid <= zxid);
    let epoch_ends = vec![entries.last().unwrap().id()];
    let all_committed = Recovered { epoch_ends, log: Vec::new(), ..recovered };
    let mut peer = peer_without_records(config.clone(), all_committed, Now::default()).unwrap();
    while peer.is_loading()
        && let Some(output) = peer.poll_output()
    {
        let done = match output {
            Output::Store(StorageTask::ReadLog { after, .. }) => {
                StorageDone::LogRead { after, entries: std::mem::take(&mut entries) }
            }
            Output::Store(StorageTask::SaveAcknowledged(_)) => StorageDone::AcknowledgedSaved,
            _ => continue,
        };
        peer.handle_input(Now::default(), Input::Stored(done));
    }
    let status = peer.status(Now::default()).unwrap();
    assert_eq!(status.applied, zxid);
    status.digest
}

/// Otherwise two servers with snapshots at different zxids would have different states after the conversion.
#[test]
fn each_snapshot_has_the_state_that_the_entries_before_it_give() {
    let server = ServerId::new(1);
    let config = PeerConfig::new(ClusterId::new(1), server, Ensemble::majority([server]), [0; 32]);
    for folder in [LIBRARY, "fixtures/e7dac91/ensemble/follower"] {
        let (snapshots, log): (Files, Files) =
            fixture(folder).into_iter().partition(|(name, _)| name.starts_with("snapshot-"));
        assert!(snapshots.len() >= 3, "{folder}");
        for (name, bytes) in snapshots {
            let disk = disk_with(&log);
            disk.put_file(&name, &bytes);
            let Content { recovered, snapshot, .. } = open(&disk).unwrap();
            let (zxid, mut state) = (recovered.snapshot.unwrap(), StateRestore::new(&config));
            state
                .feed(&SnapshotChunk { zxid, offset: 0, bytes: snapshot.unwrap().into(), last: true })
                .unwrap();
            assert_eq!(
                state.finish().unwrap().digest(),
                replayed_digest(&config, &log, zxid),
                "{folder}/{name}"
            );
        }
    }
}

#[test]
fn only_entries_that_a_leader_had_applied_count_as_committed() {
    let options = FileStorageOptions { server: ServerId::new(2), ..options() };
    let Content { recovered, entries, .. } =
        open_with(&disk_with(&fixture("fixtures/e7dac91/ensemble/leader")), options).unwrap();
    let (tail, committed) = entries.split_last().unwrap();
    assert_eq!((recovered.committed, recovered.log), (committed.last().unwrap().zxid, vec![tail.clone()]));
}

#[test]
fn flipped_bit_is_reported_or_harmless() {
    let old = fixture(OWN_PAYLOADS);
    let expected = open(&disk_with(&old)).unwrap();
    let (mut refused, mut doubted, mut harmless) = (0, 0, 0);
    for (name, bytes) in &old {
        // Every byte near the start, where the headers are, and a sample of the rest.
        for at in (0..bytes.len()).filter(|at| *at < 60 || at % 37 == 0) {
            let disk = disk_with(&old);
            disk.flip_bit(name, at as u64, (at % 8) as u8);
            let (before, case) = (files_of(&disk), format!("{name}, byte {at}"));
            let found = match open(&disk) {
                Ok(found) if found == expected => {
                    harmless += 1;
                    continue;
                }
                Ok(found) => {
                    doubted += 1;
                    assert!(name == LAST_SEGMENT && at >= 512 + 3 * RECORD_LEN, "{case}");
                    found
                }
                Err(error) => {
                    refused += 1;
                    assert!(
                        matches!(error, StorageError::Damaged { .. }) && files_of(&disk) == before,
                        "{case}: {error}"
                    );
                    open_tolerantly(&disk)
                }
            };
            assert_ne!(found.recovered.disk_state, DiskState::Intact, "{case}");
            assert!(expected.entries.starts_with(&found.entries), "{case}");
        }
    }
    assert!(refused > 100 && doubted > 10 && harmless > 100, "{refused} {doubted} {harmless}");
}

#[test]
fn torn_write_is_no_damage() {
    let mut old = fixture(LIBRARY);
    let tip = open(&disk_with(&old)).unwrap().recovered.tip();
    let (_, segment) = old.iter_mut().rfind(|(name, _)| name.starts_with("log-")).unwrap();
    let end = segment.iter().rposition(|byte| *byte != 0).unwrap();
    segment.truncate(end - 20);
    // The creation of the next segment was interrupted too.
    old.insert("log-00000000000000ff".to_owned(), vec![0; 512]);
    let found = open(&disk_with(&old)).unwrap().recovered;
    assert_eq!((found.tip().next(), found.disk_state), (Some(tip), DiskState::Intact));
}

#[test]
fn missing_file_is_reported_and_the_rest_can_be_used() {
    let old = fixture(OWN_PAYLOADS);
    let (own, received) = ("snapshot-0000000100000006", "snapshot-0000000200000009");
    for (missing, message, tip) in [
        (&["control"][..], "the file is missing", zxid(1, 12)),
        (&[LAST_SEGMENT, received], "previously reached 1.12", zxid(1, 8)),
        (&[LAST_SEGMENT], "previously reached 1.12", zxid(2, 9)),
        (&["log-0000000000000002", received], "an older segment is missing", zxid(1, 6)),
        (&[own], "no intact snapshot", zxid(2, 9)),
        (&[own, received], "no intact snapshot", Zxid::ZERO),
    ] {
        let mut files = old.clone();
        files.retain(|name, _| !missing.contains(&name.as_str()));
        let error = refusal(&files).to_string();
        assert!(error.contains(message), "{error}");
        let found = open_tolerantly(&disk_with(&files)).recovered;
        assert!(found.tip() == tip && found.disk_state != DiskState::Intact, "{missing:?}: {found:?}");
    }
    let only_snapshots = old.into_iter().filter(|(name, _)| name.starts_with("snapshot")).collect();
    assert_matches!(refusal(&only_snapshots), StorageError::LogMissing { .. });
}

#[test]
fn log_without_other_files_is_not_taken_for_an_empty_directory() {
    let only_log = fixture(LIBRARY).into_iter().filter(|(name, _)| name.starts_with("log-")).collect();
    assert_matches!(refusal(&only_log), StorageError::Damaged { .. });
    assert!(open_tolerantly(&disk_with(&only_log)).recovered.tip() > Zxid::ZERO);
}

#[test]
fn data_of_another_server_is_refused() {
    assert_matches!(refusal(&fixture("fixtures/e7dac91/ensemble/stale")), StorageError::WrongOwner { .. });
}

#[test]
fn old_file_among_new_ones_is_not_called_damaged() {
    let old = fixture(OWN_PAYLOADS);
    let disk = disk_with(&old);
    open(&disk).unwrap();
    for name in [LAST_SEGMENT, "snapshot-0000000100000006"] {
        let mut files = files_of(&disk);
        files.insert(name.to_owned(), old.get(name).unwrap().clone());
        assert_matches!(refusal(&files), StorageError::MixedFormats { file } if file.ends_with(name));
    }
}

#[test]
fn interrupted_conversion_is_abandoned_if_the_old_files_are_removed() {
    let leftovers = ["control.converted", "control.converting", "log-0000000000000001.converted"];
    let disk = disk_with(&leftovers.map(|name| (name.to_owned(), vec![1; 600])).into());
    let options = FileStorageOptions { if_empty: IfEmpty::SyncBeforeVoting, ..options() };
    let first = open_with(&disk, options.clone()).unwrap();
    assert_eq!(open_with(&disk, options), Ok(first));
    assert_eq!(disk.files(), ["control", "log-0000000000000001"]);
}
