//! The host as real processes under faults, and its journal by itself. The first test starts its own executable again as the servers.

mod connector;
mod journal;
mod network;
mod processes;
mod server;
mod service;

use std::assert_matches;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{env, process};

use futures::executor::block_on;
use quorate::storage::{Storage, StorageError, conformance};
use quorate::types::{LogOp, WriteBatch};
use quorate::{Epoch, ServerId};

use journal::Journal;
use processes::Processes;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Set for a server: its arguments, one per line.
const SERVER: &str = "QUORATE_TEST_SERVER";

#[test]
fn no_acknowledged_write_is_lost() -> Result<()> {
    if let Ok(arguments) = env::var(SERVER) {
        let [dir, id, members] = arguments.lines().collect::<Vec<_>>()[..] else { panic!("{arguments}") };
        // The test harness has not ended its line.
        println!();
        let Err(error) = service::run(dir.as_ref(), ServerId::new(id.parse()?), members.parse()?);
        return Err(error);
    }
    let mut all = Processes::start_three(|arguments| {
        let mut command = Command::new(env::current_exe()?);
        command
            .args(["--exact", "no_acknowledged_write_is_lost", "--nocapture"])
            .env(SERVER, arguments.join("\n"));
        Ok(command)
    })?;
    all.await_counting()?;
    kill_each(&mut all)?;
    kill_all(&mut all)?;
    truncate_the_only_running_log_with_the_last_writes(&mut all)?;
    wipe(&mut all)?;
    add_a_fourth(&mut all)
}

fn kill_each(all: &mut Processes) -> Result<()> {
    for id in 1..=3 {
        all.kill(id)?;
        all.await_counting()?;
        all.start(id)?;
        all.await_counting()?;
    }
    Ok(())
}

fn kill_all(all: &mut Processes) -> Result<()> {
    (1..=3).try_for_each(|id| all.kill(id))?;
    (1..=3).try_for_each(|id| all.start(id))?;
    all.await_counting().map(drop)
}

fn truncate_the_only_running_log_with_the_last_writes(all: &mut Processes) -> Result<()> {
    let dir = all.dir.join("server-2");
    // After a restart, all further writes are in the journal.
    all.kill(1)?;
    all.kill(2)?;
    all.start(2)?;
    // The record that shows the loss is saved once a second.
    for _ in 0..3 {
        let record = fs::read(dir.join("acknowledged"))?;
        while fs::read(dir.join("acknowledged"))? == record {
            all.await_counting()?;
        }
    }
    all.kill(2)?;
    all.kill(3)?;
    File::options().write(true).open(dir.join("journal"))?.set_len(100)?;

    // These two are a majority, and neither has the last writes.
    all.start(1)?;
    all.start(2)?;
    let reason = all.await_line(2, "the server does not serve")?;
    assert!(reason.contains("may have lost data"), "{reason}");
    all.start(3)?;
    all.await_counting().map(drop)
}

fn wipe(all: &mut Processes) -> Result<()> {
    all.kill(3)?;
    fs::remove_dir_all(all.dir.join("server-3"))?;
    all.start(3)?;
    all.await_counting()?;
    // The wiped server votes again.
    all.kill(1)?;
    all.await_counting()?;
    all.start(1)?;
    all.await_counting().map(drop)
}

fn add_a_fourth(all: &mut Processes) -> Result<()> {
    let line = all.choose_address(4)?;
    all.start(4)?;
    all.tell(1, &line)?;
    all.await_line(1, "the ensemble has 4 members")?;
    // Without server 2, a quorum needs the new one.
    all.kill(2)?;
    all.await_counting().map(drop)
}

/// A directory that is deleted at the end of the test.
struct Scratch(PathBuf);

impl Scratch {
    fn new(name: &str) -> Self {
        let dir = env::temp_dir().join(format!("quorate-journal-{name}-{}", process::id()));
        fs::create_dir_all(&dir).unwrap();
        Self(dir)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        drop(fs::remove_dir_all(&self.0));
    }
}

#[test]
fn journal_conforms() {
    let (scratch, cases) = (Scratch::new("suite"), AtomicU64::new(0));
    conformance::check(&|| {
        let dir = scratch.0.join(cases.fetch_add(1, Ordering::Relaxed).to_string());
        fs::create_dir(&dir).unwrap();
        Box::new(move || Box::new(Journal::new(dir.clone())) as Box<dyn Storage>)
    });
}

/// Promises the epochs 1 to 3, each in its own commit. Then flips a bit of a file, at an offset that is computed from its length.
fn promise_after_damage(
    dir: &Path,
    file: &str,
    offset: fn(usize) -> usize,
) -> std::result::Result<Epoch, StorageError> {
    let journal = Journal::new(dir.to_owned());
    block_on(journal.recover())?;
    for epoch in (1..=3).map(Epoch::new) {
        block_on(journal.write(WriteBatch { ops: vec![LogOp::AcceptedEpoch(epoch)] }))?;
    }
    drop(journal);
    let mut bytes = fs::read(dir.join(file)).unwrap();
    let offset = offset(bytes.len());
    bytes[offset] ^= 1;
    fs::write(dir.join(file), bytes).unwrap();
    Ok(block_on(Journal::new(dir.to_owned()).recover())?.accepted_epoch)
}

#[test]
fn torn_last_commit_is_dropped() {
    assert_eq!(promise_after_damage(&Scratch::new("torn").0, "journal", |len| len - 1), Ok(Epoch::new(2)));
}

#[test]
fn damage_before_the_last_commit_is_an_error() {
    for file in ["journal", "checkpoint"] {
        let result = promise_after_damage(&Scratch::new(file).0, file, |len| len / 2);
        assert_matches!(result, Err(StorageError::Damaged { .. }), "{file}: {result:?}");
    }
}
