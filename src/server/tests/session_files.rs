//! The proof that a client is gone, with the locks of the operating system.

use std::io;
use std::sync::Barrier;

use super::*;
use crate::platform::{self, FileLocks, LockedFile};
use crate::server::session_files::SessionFiles;
use crate::types::{Password, SessionId};

fn open(dir: &Dir) -> SessionFiles {
    let platform = platform::current();
    SessionFiles {
        files: platform.directory(&dir.0).unwrap(),
        locks: platform.file_locks(&dir.0).unwrap(),
        platform,
    }
}

#[test]
fn only_the_unlocked_original_of_a_session_file_gives_its_password() {
    let dirs = ["session-original", "session-copy", "session-link"].map(Dir::new);
    let [original, copy, link] = dirs.each_ref().map(open);
    let paths = dirs.each_ref().map(|dir| dir.0.join("session-0000000000000007"));
    let session = SessionId::from_u64(7);
    let password = Password::new([3; 16]);
    let lock = original.create(session, &password).unwrap();
    fs::copy(&paths[0], &paths[1]).unwrap();
    fs::hard_link(&paths[0], &paths[2]).unwrap();
    for files in [&original, &copy, &link] {
        assert_eq!(files.password_if_dead(session), None);
    }
    assert_eq!(paths.each_ref().map(|path| path.exists()), [true, false, true]);
    drop(lock);
    // A child that another test forks has the lock until its `exec`.
    while original.password_if_dead(session) != Some(password) {
        assert!(paths[0].exists());
    }
}

/// Locks that hang until the test has reached the barrier.
struct Hanging(Barrier);

impl FileLocks for Hanging {
    fn lock(&self, _: &str) -> io::Result<LockedFile> {
        self.0.wait();
        Err(io::ErrorKind::TimedOut.into())
    }
}

#[tokio::test]
async fn session_does_not_wait_for_its_file() {
    let dir = Dir::new("session-hangs");
    let mut server = alone(&dir.0, &free_address()).end_previous_session(true).start().await.unwrap();
    let locks = Arc::new(Hanging(Barrier::new(2)));
    server.closing.session_files.as_mut().unwrap().locks = locks.clone();
    server.coordinate(async |client| client.put("/a", "").await).await.unwrap().unwrap();
    server.stop().await;
    locks.0.wait();
}
