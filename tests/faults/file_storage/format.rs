use super::support::*;
use quorate::storage::StorageError;
use quorate::types::{Epoch, LogOp, VersionRange};
use quorate_sim::disk::SimDisk;

/// Returns a disk with a control file, a segment and a snapshot.
fn written() -> SimDisk {
    let disk = SimDisk::new();
    let (storage, _) = Driver::open(&disk);
    storage.write(vec![LogOp::AcceptedEpoch(Epoch::new(2)), LogOp::Append(entries(2, 1..=3, 100))]).unwrap();
    storage.write(vec![LogOp::CurrentEpoch(Epoch::new(2))]).unwrap();
    storage.save(zxid(2, 2), &[5; 70_000]).unwrap();
    drop(storage);
    disk
}

/// If this test fails, the file format has changed, and existing data would be refused. Raise the version in
/// `src/storage/file/version.rs`: see `internals/formats.md`.
#[test]
fn file_formats_are_unchanged() {
    let disk = written();
    let sums: Vec<(String, u32)> = disk
        .files()
        .into_iter()
        .map(|name| (name.clone(), crc32c::crc32c(&disk.contents(&name).unwrap())))
        .collect();
    let expected = [
        ("control", 2_839_161_807),
        ("log-0000000000000001", 2_405_228_269),
        ("snapshot-0000000200000002", 1_326_537_066),
    ];
    assert_eq!(sums, expected.map(|(name, sum)| (name.to_owned(), sum)));
}

#[test]
fn file_of_an_incompatible_release_is_refused_and_nothing_is_changed() {
    let control_slots = [0, 4096, 8192, 12_288].map(|at| ("control", at));
    let starts =
        [("log-0000000000000001", 0), ("snapshot-0000000200000002", 0)].into_iter().chain(control_slots);
    let releases = [(4, "was written by a newer release"), (2, "was written by an older release")];
    for ((name, at), (version, message)) in starts.flat_map(|start| releases.map(|release| (start, release)))
    {
        let disk = written();
        let mut bytes = disk.contents(name).unwrap();
        let start = &mut bytes[at..at + 12];
        start[7] = version;
        let sum = crc32c::crc32c(&start[..8]);
        start[8..].copy_from_slice(&sum.to_be_bytes());
        disk.put_file(name, &bytes);
        let before: Vec<_> = disk.files().into_iter().map(|name| disk.contents(&name)).collect();
        let Err(error) = Driver::open_with(&disk, options()) else { panic!("{name} was accepted") };
        let StorageError::Version { found, readable, .. } = &error else { panic!("{error}") };
        assert_eq!((*found, *readable), (version.into(), VersionRange::new(3, 3)));
        assert!(error.to_string().contains(message), "{error}");
        let after: Vec<_> = disk.files().into_iter().map(|name| disk.contents(&name)).collect();
        assert!(before == after, "{name}, byte {at}: a file was changed");
    }
}
