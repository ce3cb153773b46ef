//! Sends SIGKILL at random times to a process that writes to the storage. Every write that the process reported as
//! durable must survive.

use std::env;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use bytes::Bytes;
use futures::executor::block_on;
use quorate::storage::{FileStorage, FileStorageOptions, IfEmpty, Storage as _};
use quorate::types::{DiskState, LeadershipId, LogEntry, LogOp, Recovered, SnapshotChunk, WriteBatch};
use quorate::{ClusterId, Epoch, SeededRng, ServerId, Zxid};

/// The environment variable that names the directory to write to. It is set only for the child process, which will be killed.
const APPEND_TO: &str = "QUORATE_APPEND_TO";
const NAME: &str = "kill_nine::acknowledged_writes_survive_sigkill";
const KILLS: u64 = 15;

/// Returns options with small segments, so that some kills hit the switch from one segment to the next.
fn options() -> FileStorageOptions {
    let mut options = FileStorageOptions::new(ClusterId::new(1), ServerId::new(1), IfEmpty::Refuse);
    options.segment_len = 32 << 10;
    options.preallocate = 8 << 10;
    options
}

/// Returns the entry at `zxid`. Its content is computed from `zxid`.
fn entry(zxid: Zxid) -> LogEntry {
    let byte = (zxid.as_u64() ^ (zxid.as_u64() >> 32)) as u8;
    LogEntry {
        zxid,
        leadership: LeadershipId::new(1),
        payload: Bytes::from(vec![byte; 1 + zxid.counter() as usize * 37 % 900]),
    }
}

fn recover(dir: &Path) -> (FileStorage, Recovered) {
    let storage = FileStorage::open(dir, options()).unwrap();
    let recovered = block_on(storage.recover()).unwrap();
    (storage, recovered)
}

/// Writes until the process is killed. Prints the epoch and the last zxid once they are durable.
fn append(dir: &Path) {
    let (storage, found) = recover(dir);
    let epoch = found.accepted_epoch.next().unwrap();
    let mut rng = SeededRng::seed_from_u64(u64::from(epoch.number()));
    block_on(storage.write(WriteBatch { ops: vec![LogOp::AcceptedEpoch(epoch)] })).unwrap();
    println!("\n+ {} {}", epoch.number(), found.tip().as_u64());
    let mut last = 0;
    let mut ops = vec![LogOp::CurrentEpoch(epoch)];
    loop {
        let first = last + 1;
        last += 1 + rng.below(8) as u32;
        ops.push(LogOp::Append((first..=last).map(|counter| entry(Zxid::new(epoch, counter))).collect()));
        let tip = Zxid::new(epoch, last);
        if rng.below(40) == 0 {
            let bytes = Bytes::from(vec![7; 3_000]);
            block_on(storage.write(WriteBatch { ops: std::mem::take(&mut ops) })).unwrap();
            block_on(storage.save_snapshot(SnapshotChunk { zxid: tip, offset: 0, bytes, last: true }))
                .unwrap();
            ops.push(LogOp::PurgeUpTo(tip));
        }
        block_on(storage.write(WriteBatch { ops: std::mem::take(&mut ops) })).unwrap();
        println!("+ {} {}", epoch.number(), tip.as_u64());
    }
}

#[test]
fn acknowledged_writes_survive_sigkill() {
    if let Ok(dir) = env::var(APPEND_TO) {
        return append(Path::new(&dir));
    }
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("data");
    FileStorage::format(&dir, &options()).unwrap();
    let mut rng = SeededRng::seed_from_u64(9);
    let (mut epoch, mut tip, mut batches) = (0, 0, 0);
    for kill in 0..KILLS {
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["--exact", NAME, "--nocapture"]).env(APPEND_TO, &dir).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let mut acknowledged = lines.map_while(Result::ok).filter_map(|line| {
            let (epoch, tip) = line.strip_prefix("+ ")?.split_once(' ')?;
            Some((epoch.parse::<u32>().ok()?, tip.parse::<u64>().ok()?))
        });
        // Kill the child after a random number of batches, while it writes the next ones. Sometimes it has not written any yet.
        let before_kill: Vec<_> = acknowledged.by_ref().take(rng.below(60) as usize).collect();
        child.kill().unwrap();
        child.wait().unwrap();
        // The lines that the child printed just before it died count as acknowledgements too.
        let acknowledged: Vec<_> = before_kill.into_iter().chain(acknowledged).collect();
        batches += acknowledged.len();
        (epoch, tip) = acknowledged.last().copied().unwrap_or((epoch, tip));

        let (_storage, found) = recover(&dir);
        assert_eq!(found.disk_state, DiskState::Intact, "kill {kill}");
        assert!(
            found.accepted_epoch >= Epoch::new(epoch),
            "kill {kill}: the accepted epoch is {:?}, but {epoch} was acknowledged",
            found.accepted_epoch
        );
        let least = Zxid::from_u64(tip);
        assert!(
            found.tip() >= least,
            "kill {kill}: the log ends at {}, but {least} was acknowledged",
            found.tip()
        );
        let mut before = found.snapshot.unwrap_or(found.log_start);
        for kept in &found.log {
            assert!(kept.zxid.follows(before), "kill {kill}: {} does not follow {before}", kept.zxid);
            assert_eq!(*kept, entry(kept.zxid), "kill {kill}");
            before = kept.zxid;
        }
    }
    assert!(batches > 100, "only {batches} batches were acknowledged");
}
