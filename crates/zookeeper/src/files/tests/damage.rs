//! Damaged and incomplete directories.

use std::assert_matches;
use std::fs;

use bytes::{BufMut as _, BytesMut};

use super::super::ReadError;
use super::{Copy, lines};

#[test]
fn torn_last_transaction_is_left_out() {
    let copy = Copy::new("3.8");
    let log = copy.files("log").pop().unwrap();
    let intact = fs::read(&log).unwrap();
    let last = copy.load().unwrap().last_zxid;
    for missing in (1..200).step_by(3) {
        let mut torn = intact[..intact.len() - missing].to_vec();
        // ZooKeeper preallocates its logs, so the rest of the file is usually zero.
        torn.resize(intact.len() + 100 * (missing % 2), 0);
        fs::write(&log, torn).unwrap();
        let loaded = copy.load().unwrap();
        assert!(loaded.last_zxid < last);
        assert_eq!(loaded.digest_matches, Some(true));
    }
}

#[test]
fn flipped_bit_is_detected() {
    let copy = Copy::new("3.8");
    let expected = copy.load().unwrap();
    for file in copy.files("log").into_iter().chain(copy.files("snapshot")) {
        let intact = fs::read(&file).unwrap();
        for at in (0..intact.len()).step_by(397) {
            let mut damaged = intact.clone();
            damaged[at] ^= 1 << (at % 8);
            fs::write(&file, damaged).unwrap();
            match copy.load() {
                Err(ReadError::Damaged { file: named, .. }) => assert_eq!(named, file),
                Err(ReadError::Missing { .. }) => {}
                Err(error) => panic!("{} at {at}: {error}", file.display()),
                // The file was not needed, or only the last transaction is affected.
                Ok(loaded) => {
                    assert!(loaded.last_zxid.as_u64() + 1 >= expected.last_zxid.as_u64(), "{at}");
                    assert_eq!(loaded.digest_matches, Some(true));
                }
            }
        }
        fs::write(&file, intact).unwrap();
    }
}

#[test]
fn damaged_snapshot_is_replaced_by_an_older_one() {
    let copy = Copy::new("3.8");
    let expected = lines(&copy.load().unwrap().database);
    let newest = copy.files("snapshot").pop().unwrap();
    let bytes = fs::read(&newest).unwrap();
    fs::write(&newest, &bytes[..bytes.len() / 2]).unwrap();
    let loaded = copy.load().unwrap();
    assert_matches!(&loaded.damaged_snapshots[..], [ReadError::Damaged { file, .. }] if *file == newest);
    assert_eq!(lines(&loaded.database), expected);
}

#[test]
fn damaged_snapshot_is_an_error_if_the_log_ends_before_it() {
    let copy = Copy::new("3.8");
    let snapshots = copy.files("snapshot");
    for newer in &snapshots[1..] {
        fs::write(newer, "").unwrap();
    }
    for log in &copy.files("log")[1..] {
        fs::remove_file(log).unwrap();
    }
    let error = copy.load().err().unwrap();
    assert_matches!(&error, ReadError::Damaged { file, .. } if Some(file) == snapshots.last());
}

#[test]
fn log_without_a_header_is_an_error_unless_it_is_empty() {
    let copy = Copy::new("3.8");
    let log = copy.files("log").pop().unwrap();
    let mut bytes = fs::read(&log).unwrap();
    fs::write(copy.0.path().join("log.ffff"), [0; 4096]).unwrap();
    copy.load().unwrap();
    bytes[..512].fill(0);
    fs::write(&log, bytes).unwrap();
    let error = copy.load().err().unwrap();
    assert_matches!(&error, ReadError::Damaged { file, .. } if *file == log);
}

#[test]
fn damaged_snapshot_is_an_error_without_a_digest() {
    let copy = Copy::new("3.5");
    let newest = copy.files("snapshot").pop().unwrap();
    fs::write(&newest, "").unwrap();
    let error = copy.load().err().unwrap();
    assert_matches!(&error, ReadError::Damaged { file, .. } if *file == newest);
}

#[test]
fn missing_epoch_is_found_by_the_digest() {
    let copy = Copy::new("3.8");
    // The first transaction of the next epoch creates a session. Its digest does not match the tree, as if earlier
    // transactions were missing.
    let mut transaction = BytesMut::new();
    transaction.put_i64(7);
    transaction.put_i32(1);
    transaction.put_i64(1 << 32 | 1);
    transaction.put_i64(0);
    for number in [-10, 4_000, 2] {
        transaction.put_i32(number);
    }
    transaction.put_i64(12_345);
    let mut log = BytesMut::from(&b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0"[..]);
    log.put_i64(adler2::adler32_slice(&transaction).into());
    log.put_i32(i32::try_from(transaction.len()).unwrap());
    log.extend_from_slice(&transaction);
    log.put_u8(b'B');
    fs::write(copy.0.path().join("log.100000001"), log).unwrap();
    assert_eq!(copy.load().unwrap().digest_matches, Some(false));
    // If the newest snapshot is damaged too, loading fails: that snapshot may contain the missing transactions.
    fs::write(copy.files("snapshot").pop().unwrap(), "").unwrap();
    assert!(matches!(copy.load(), Err(ReadError::Damaged { .. })));
}

#[test]
fn missing_log_is_an_error() {
    let copy = Copy::new("3.8");
    let snapshots = copy.files("snapshot");
    for snapshot in &snapshots[1..] {
        fs::remove_file(snapshot).unwrap();
    }
    let logs = copy.files("log");
    fs::remove_file(&logs[1]).unwrap();
    let error = copy.load().err().unwrap();
    assert_matches!(error, ReadError::Missing { .. });
}

#[test]
fn foreign_file_is_an_error() {
    let copy = Copy::new("3.8");
    let log = copy.files("log").pop().unwrap();
    fs::write(&log, "text that is no log of any server").unwrap();
    let error = copy.load().err().unwrap();
    assert_matches!(&error, ReadError::Damaged { offset: 0, .. });
}
