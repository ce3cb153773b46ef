use super::support::*;
use quorate::storage::{FileStorageOptions, RecoveryPolicy, StorageError};
use quorate::types::{DiskState, EnsembleId, Epoch, LogOp, Membership, Recovered, ServerId, VoterList};
use quorate_sim::disk::SimDisk;

/// Returns a small store with epochs, voters, log records and a snapshot, together with the result of recovering it.
fn small() -> (SimDisk, Recovered) {
    let disk = SimDisk::new();
    let (storage, _) = Driver::open_with(&disk, tiny()).unwrap();
    let membership = Membership {
        ensemble: Some(EnsembleId::new(7)),
        voters: VoterList::equal([1, 2, 3].map(ServerId::new)),
        previous: None,
        ..Membership::default()
    };
    storage.write(vec![LogOp::AcceptedEpoch(Epoch::new(2)), LogOp::Membership(membership)]).unwrap();
    storage.append(entries(1, 1..=2, 30)).unwrap();
    storage.append(vec![entry(1, 3, 700)]).unwrap();
    storage.append(entries(1, 4..=5, 20)).unwrap();
    storage.write(vec![LogOp::Append(entries(2, 1..=1, 10)), LogOp::CurrentEpoch(Epoch::new(2))]).unwrap();
    storage.save(zxid(1, 4), &[4; 100]).unwrap();
    storage.append(entries(2, 2..=4, 30)).unwrap();
    drop(storage);
    let (_, found) = Driver::open_with(&disk, tiny()).unwrap();
    (disk, found)
}

fn tiny() -> FileStorageOptions {
    FileStorageOptions { preallocate: 512, ..options() }
}

#[test]
fn any_flipped_bit_is_harmless_or_detected() {
    let (disk, whole) = small();
    let (mut intact, mut maybe_lost, mut damaged) = (0, 0, 0);
    for name in disk.files() {
        let bytes = disk.contents(&name).unwrap();
        // Each block of the control file has a single checksum, so flipping a bit in every fifth byte is enough.
        let stride = if name == "control" { 5 } else { 1 };
        for offset in (0..bytes.len()).step_by(stride) {
            // Work on a copy, so that a repair by the recovery does not hide the next flip.
            let copy = SimDisk::new();
            for other in disk.files() {
                copy.put_file(&other, &disk.contents(&other).unwrap());
            }
            assert!(copy.flip_bit(&name, offset as u64, (offset % 8) as u8));
            match Driver::open_with(&copy, tiny()) {
                Ok((storage, found)) if found.disk_state == DiskState::Intact => {
                    assert_eq!((found.accepted_epoch, found.current_epoch), (Epoch::new(2), Epoch::new(2)));
                    assert_eq!(found.tip(), whole.tip(), "{name} at {offset}");
                    assert_eq!(found.membership, whole.membership, "{name} at {offset}");
                    let log = storage.read_log(zxid(1, 4)).unwrap();
                    assert_eq!(log, whole.log, "{name} at {offset}");
                    intact += 1;
                }
                Ok((_, found)) => {
                    let kept = whole.log.iter().zip(&found.log).take_while(|(a, b)| a == b).count();
                    assert_eq!(kept, found.log.len(), "{name} at {offset}: recovered an altered entry");
                    maybe_lost += 1;
                }
                Err(StorageError::Damaged { .. } | StorageError::WrongOwner { .. }) => damaged += 1,
                Err(error) => panic!("{name} at {offset}: {error}"),
            }
        }
    }
    assert!(
        intact > 100 && maybe_lost > 20 && damaged > 500,
        "{intact} intact, {maybe_lost} maybe lost, {damaged} damaged"
    );
}

#[test]
fn resynchronise_starts_after_any_flipped_bit_and_reports_losses() {
    let (disk, whole) = small();
    for name in disk.files() {
        let len = disk.contents(&name).unwrap().len();
        for offset in (0..len).step_by(13) {
            let copy = SimDisk::new();
            for other in disk.files() {
                copy.put_file(&other, &disk.contents(&other).unwrap());
            }
            assert!(copy.flip_bit(&name, offset as u64, (offset % 8) as u8));
            let options = FileStorageOptions { recovery: RecoveryPolicy::Resynchronise, ..tiny() };
            let (storage, found) = Driver::open_with(&copy, options.clone())
                .unwrap_or_else(|error| panic!("{name} at {offset}: {error}"));
            assert!(
                found.tip() == whole.tip() || found.disk_state != DiskState::Intact,
                "{name} at {offset}"
            );
            drop(storage);
            let (_, again) = Driver::open_with(&copy, options).unwrap();
            assert_eq!(again, found, "{name} at {offset}: a second recovery must give the same result");
        }
    }
}
