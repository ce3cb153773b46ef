//! Frees the space of purged files gradually.
//!
//! Freeing hundreds of megabytes at once can delay the syncs of the log by hundreds of milliseconds, for example on a
//! file system that is mounted with `discard`.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use crate::storage::fs::File;

/// The minimum number of bytes freed in one step. In addition, a step frees as many bytes as the storage has written since the
/// previous step.
const STEP_LEN: u64 = 1 << 20;

/// The pause between two steps.
const PAUSE: Duration = Duration::from_millis(40);

/// The pace at which space is freed. Space is freed faster than the storage writes new data, so disk usage does not grow
/// while files are being released.
#[derive(Default)]
pub(super) struct Pace {
    state: Mutex<PaceState>,
    hurried: Condvar,
}

#[derive(Default)]
struct PaceState {
    /// How many bytes were written since the last step.
    written: u64,
    /// The number of `Hurry` guards. Each stands for a call that waits for the purge thread.
    waiting: usize,
}

/// A guard that makes its [`Pace`] free all space at once.
pub(super) struct Hurry(Arc<Pace>);

impl Pace {
    /// Records that the storage writes `len` bytes.
    pub(super) fn record_write(&self, len: usize) {
        self.state.lock().written += len as u64;
    }

    /// Ends the current pause, and skips all further pauses until the returned guard is dropped.
    pub(super) fn hurry(self: &Arc<Self>) -> Hurry {
        self.state.lock().waiting += 1;
        self.hurried.notify_all();
        Hurry(Arc::clone(self))
    }

    /// Returns whether a call waits for the purge thread.
    pub(super) fn is_hurried(&self) -> bool {
        self.state.lock().waiting > 0
    }

    /// Shrinks removed files step by step, and closes them.
    pub(super) fn release(&self, files: Vec<Arc<dyn File>>) -> io::Result<()> {
        self.state.lock().written = 0;
        // A log segment that is still being read must stay whole; its reader closes it. Readers of snapshots have
        // handles of their own, and report a shortened snapshot as not found.
        for file in files.into_iter().filter(|file| Arc::strong_count(file) == 1) {
            let mut len = STEP_LEN;
            while file.shrink_removed(len)? {
                let Some(written) = self.pause() else { return Ok(()) };
                len = STEP_LEN + written;
            }
        }
        Ok(())
    }

    /// Waits for the next step. Returns how many bytes were written since the previous step. Returns `None` as soon as
    /// a `Hurry` guard exists.
    fn pause(&self) -> Option<u64> {
        let mut state = self.state.lock();
        self.hurried.wait_while_for(&mut state, |state| state.waiting == 0, PAUSE);
        (state.waiting == 0).then(|| std::mem::take(&mut state.written))
    }
}

impl Drop for Hurry {
    fn drop(&mut self) {
        self.0.state.lock().waiting -= 1;
    }
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use super::*;
    use crate::storage::fs::{FileSystem as _, OsFileSystem};

    /// Creates a file of `3 * STEP_LEN` bytes, opens it twice, and removes it. Returns both handles.
    fn removed_file(name: &str) -> (Arc<dyn File>, Box<dyn File>) {
        let files = OsFileSystem::new(std::env::temp_dir()).unwrap();
        let name = format!("quorate-{name}-{}", std::process::id());
        let handles = (files.create_new(&name).unwrap().into(), files.open(&name).unwrap());
        handles.1.set_len(3 * STEP_LEN).unwrap();
        files.remove(&name).unwrap();
        handles
    }

    #[test]
    fn file_is_shrunk_unless_it_is_being_read() {
        let (file, witness) = removed_file("release");
        Pace::default().release(vec![Arc::clone(&file)]).unwrap();
        assert_eq!(witness.len().unwrap(), 3 * STEP_LEN);
        Pace::default().release(vec![file]).unwrap();
        assert_eq!(witness.len().unwrap(), 0);
    }

    #[test]
    fn file_is_closed_after_one_step_in_a_hurry() {
        let (file, witness) = removed_file("hurry");
        let pace = Arc::new(Pace::default());
        let hurry = pace.hurry();
        pace.release(vec![file]).unwrap();
        assert_eq!(witness.len().unwrap(), 2 * STEP_LEN);
        drop(hurry);
        pace.record_write(7);
        assert_eq!([pace.pause(), pace.pause()], [Some(7), Some(0)]);
    }
}
