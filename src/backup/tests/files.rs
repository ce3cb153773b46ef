use std::assert_matches;
use std::time::Instant;

use futures::executor::block_on;

use super::*;

use crate::backup::record::Record;
use crate::backup::{BackupFile, Survivor, check, restore_into};
use crate::codec;
use crate::storage::MemoryStorage;

/// Returns the bytes of a small backup.
fn small_backup() -> Vec<u8> {
    let dir = TempDir::new();
    let servers = Servers::new();
    let node = servers.start(1, &[1], MemoryStorage::new());
    let client = servers.client(&node);
    block_on(async {
        client.create("/a", "x").await.unwrap();
        node.backup().await.unwrap().save(dir.path("backup")).await.unwrap();
        node.stop().await;
    });
    fs::read(dir.path("backup")).unwrap()
}

#[test]
fn truncated_damaged_and_foreign_files_are_refused_and_nothing_is_changed() {
    let dir = TempDir::new();
    let whole = small_backup();
    let refuse = |bytes: &[u8]| {
        fs::write(dir.path("backup"), bytes).unwrap();
        let error = restore(dir.path("backup"), dir.files("1"), &options(1)).unwrap_err();
        assert_eq!(contents(&dir.path("1")), BTreeMap::new(), "{error}");
        error
    };
    for len in 0..whole.len() {
        let error = refuse(&whole[..len]);
        assert_eq!(matches!(error, BackupError::Foreign), len < 8, "{len}: {error}");
        assert_eq!(matches!(error, BackupError::Truncated(_)), len >= 8, "{len}: {error}");
    }
    for at in 0..whole.len() {
        let mut damaged = whole.clone();
        damaged[at] ^= 0x10;
        let error = refuse(&damaged);
        match at {
            0..7 => assert_eq!(error, BackupError::Foreign),
            7 => assert_eq!(error, BackupError::Newer(0x11)),
            _ => assert_matches!(
                error,
                BackupError::Damaged { .. } | BackupError::Truncated(_),
                "{at}: {error}"
            ),
        }
    }
    let (magic, records) = whole.split_at(8);
    let (first, others) = records.split_at(codec::frame_len(records).unwrap());
    let Ok(Record::Facts(facts)) = codec::decode_frame(first) else { panic!("expected `Record::Facts`") };
    let newer = Record::Facts(BackupFacts { feature_level: 99, ..facts });
    let newer = [magic, &codec::encode_frame(&newer).unwrap(), others].concat();
    assert_matches!(refuse(&newer), BackupError::FeatureLevel(needs) if needs.level == 99);
    let twice = [&whole[..], &whole[8..]].concat();
    assert_matches!(refuse(&twice), BackupError::Damaged { .. });
    fs::write(dir.path("backup"), &whole).unwrap();
    restore(dir.path("backup"), dir.files("1"), &options(1)).unwrap();
}

#[test]
fn directory_with_data_is_refused_and_not_changed() {
    let dir = TempDir::new();
    fs::write(dir.path("backup"), small_backup()).unwrap();
    restore(dir.path("backup"), dir.files("1"), &options(1)).unwrap();
    let before = contents(&dir.path("1"));
    let error = restore(dir.path("backup"), dir.files("1"), &options(1)).unwrap_err();
    assert_matches!(error, BackupError::NotEmpty(_));
    assert_eq!(contents(&dir.path("1")), before);
    // A formatted directory is refused too. Its server may vote, so an interrupted restore would leave a voter without data.
    FileStorage::format(dir.path("2"), &options(2)).unwrap();
    let error = restore(dir.path("backup"), dir.files("2"), &options(2)).unwrap_err();
    assert_matches!(error, BackupError::NotEmpty(_));
}

#[test]
fn file_appears_when_it_is_complete_and_only_its_owner_can_read_it() {
    let dir = TempDir::new();
    let whole = small_backup();
    let path = dir.path("backup");
    fs::write(&path, "the backup of yesterday").unwrap();
    let mut file = BackupFile::create(&path).unwrap();
    file.write(&whole[..whole.len() - 1]).unwrap();
    assert_matches!(file.finish(), Err(BackupError::Truncated(_)));
    let yesterday = BTreeMap::from([(path.clone(), b"the backup of yesterday".to_vec())]);
    assert_eq!(contents(dir.0.path()), yesterday);

    let mut file = BackupFile::create(&path).unwrap();
    for bytes in whole.chunks(100) {
        file.write(bytes).unwrap();
    }
    let (facts, kept) = file.finish().unwrap();
    assert_eq!(check(&path), Ok(facts));
    assert_eq!(
        contents(dir.0.path()),
        BTreeMap::from([(path.clone(), whole), (kept.unwrap(), b"the backup of yesterday".to_vec())])
    );
    #[cfg(unix)]
    {
        use std::os::unix::fs::PermissionsExt as _;
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    }
}

#[test]
fn overlapping_backups_to_one_file_never_replace_it_by_an_incomplete_one() {
    let dir = TempDir::new();
    let whole = small_backup();
    let path = dir.path("backup");
    fs::write(&path, "the backup of yesterday").unwrap();
    let mut first = BackupFile::create(&path).unwrap();
    first.write(&whole).unwrap();
    let mut second = BackupFile::create(&path).unwrap();
    assert_matches!(first.finish(), Err(BackupError::Io { .. }));
    assert_eq!(fs::read(&path).unwrap(), b"the backup of yesterday");
    second.write(&whole).unwrap();
    second.finish().unwrap();
    assert_eq!(fs::read(&path).unwrap(), whole);
}

#[test]
fn missing_directory_is_not_created() {
    let dir = TempDir::new();
    let error = BackupFile::create(dir.path("not-mounted/backup")).unwrap_err();
    assert_matches!(error, BackupError::Io { .. });
    assert!(!dir.path("not-mounted").exists());
}

#[test]
fn backup_is_replaced_only_by_one_with_all_its_history() {
    let dir = TempDir::new();
    let servers = Servers::new();
    FileStorage::format(dir.path("1"), &options(1)).unwrap();
    fs::create_dir(dir.path("backups")).unwrap();
    let starts = std::cell::Cell::new(0);
    // Runs the server in a directory, and returns how many files there are after its backup.
    let run = |data: &str, writes: usize| {
        starts.set(starts.get() + 1);
        let node = servers.start_with(1, &[1], open(dir.path(data), 1), |config| {
            config.peer.limits.snapshot_every = 20;
            config.peer.seed = [starts.get(); 32];
        });
        block_on(async {
            let client = servers.client(&node);
            for _ in 0..writes {
                client.create("/n-", "").sequential().await.unwrap();
            }
            node.backup().await.unwrap().save(dir.path("backups/nightly")).await.unwrap();
            node.stop().await;
        });
        contents(&dir.path("backups")).len()
    };
    assert_eq!(run("1", 1), 1);
    fs::create_dir(dir.path("image")).unwrap();
    for (file, bytes) in contents(&dir.path("1")) {
        fs::write(dir.path("image").join(file.file_name().unwrap()), bytes).unwrap();
    }
    assert_eq!(run("1", 5), 1);
    let last = fs::read(dir.path("backups/nightly")).unwrap();
    assert_eq!(run("image", 100), 2, "a rolled-back disk has reached a higher zxid in the same epoch");
    assert!(contents(&dir.path("backups")).into_values().any(|bytes| bytes == last));
    assert_eq!(run("image", 100), 2, "the old zxid is now within the snapshot");
    FileStorage::format(dir.path("empty"), &options(1)).unwrap();
    assert_eq!(run("empty", 1), 3);
}

#[cfg(unix)]
#[test]
fn file_that_is_not_regular_is_not_replaced() {
    let dir = TempDir::new();
    std::os::unix::net::UnixListener::bind(dir.path("socket")).unwrap();
    std::os::unix::fs::symlink("elsewhere", dir.path("link")).unwrap();
    for name in ["socket", "link"] {
        assert!(BackupFile::create(dir.path(name)).unwrap_err().to_string().contains("not a regular file"));
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "only the least duration is checked")]
fn restore_and_recovery_outlast_the_old_sessions() {
    let dir = TempDir::new();
    let wait = Duration::from_millis(500);
    assert_eq!(FoundingOptions::default().session_max, Duration::from_secs(60));
    let founding = FoundingOptions::default().session_max(wait);
    fs::write(dir.path("backup"), small_backup()).unwrap();
    let began = Instant::now();
    restore_with(dir.path("backup"), dir.files("1"), &options(1), &founding).unwrap();
    assert!(began.elapsed() >= wait);
    Survivor::open(dir.files("1"), &options(1)).unwrap().recover_with(dir.files("2"), &founding).unwrap();
    assert!(began.elapsed() >= 2 * wait);
    block_on(restore_into(dir.path("backup"), &MemoryStorage::with_lost_data(), &founding)).unwrap();
    assert!(began.elapsed() >= 3 * wait);
}
