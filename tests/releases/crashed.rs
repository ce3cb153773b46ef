//! Opens the directories of servers whose process has crashed.
//!
//! `QUORATE_WRITE_RELEASE=COMMIT` adds those of this release. They have:
//!
//! * a file `session-*`, for a session that holds a lock;
//! * an item of a queue that `retry_after` has delayed by an hour.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use quorate::client::ClientOptions;
use quorate::node::{Clock, Sleep};
use quorate::peer::Timing;
use quorate::recipes::{Lock, Queue, RecipeError};
use quorate::types::{Now, Time, WallTime};
use quorate::{Client, Server};

use super::HOUR;
use super::place::{Place, await_logs, fixtures, new_fixture};

const SUBNET: &str = "192.0.2";
const PASSWORD_LEN: usize = 16;

/// A clock whose wall time stands still, so that a delay does not depend on the day of the test.
struct StoppedWall(Arc<dyn Clock>, WallTime);

impl Clock for StoppedWall {
    fn now(&self) -> Now {
        Now { time: self.0.now().time, wall: self.1 }
    }

    fn sleep_until(&self, deadline: Time) -> Sleep {
        self.0.sleep_until(deadline)
    }
}

/// Returns the queue, as a client sees it this many minutes after the crash.
fn queue_after(server: &Server, minutes: i64) -> Queue {
    let wall = WallTime::from_millis(1_800_000_000_000 + minutes * 60_000);
    let clock = Arc::new(StoppedWall(server.node().clock(), wall));
    let (client, driver) = Client::new([server.node()], clock, ClientOptions::new([1; 32])).unwrap();
    tokio::spawn(driver);
    Queue::new(&client, "/jobs").unwrap()
}

/// Starts three servers whose sessions do not expire during a test.
async fn start(place: &Place) -> Vec<Server> {
    let start = async |id| {
        let builder = place.builder(id).members(id, (1..=3).map(|id| (id, place.address(id))));
        let builder = builder.timing(Timing { session_max: HOUR, ..Timing::default() }).session_timeout(HOUR);
        builder.end_previous_session(true).start().await.unwrap()
    };
    join_all((1..=3).map(start)).await
}

/// Returns the session file of server 1, once it has its contents.
fn session_file(place: &Place) -> Option<PathBuf> {
    let mut files = fs::read_dir(place.dir.join("1")).unwrap().map(Result::unwrap);
    let file = files.find(|file| file.file_name().to_string_lossy().starts_with("session-"))?;
    (file.metadata().unwrap().len() > 0).then(|| file.path())
}

/// Makes the copy of a session file look like the original on this machine.
fn adopt(file: &Path) {
    let stored = fs::read(file).unwrap();
    let (password, identity) = stored.split_at(PASSWORD_LEN);
    assert_eq!(str::from_utf8(identity).unwrap().split(' ').count(), 3);
    let boot_id = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap();
    let metadata = fs::metadata(file).unwrap();
    let identity = format!("{} {} {}", boot_id.trim(), metadata.dev(), metadata.ino());
    fs::write(file, [password, identity.as_bytes()].concat()).unwrap();
}

/// Writes the fixture of this release.
async fn write(out: &Path) {
    let place = Place::new("new-crashed", SUBNET);
    let servers = start(&place).await;
    let first = servers.first().unwrap();
    let queue = queue_after(first, 0);
    queue.put("delayed").await.unwrap();
    queue.consumer().take().await.unwrap().retry_after(HOUR).await.unwrap();

    let save_while_it_holds = async |holder: Client| {
        let _guard = Lock::new(&holder, "/lock")?.acquire().await?;
        while session_file(&place).is_none() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        await_logs(&servers).await;
        place.save(&servers, out);
        Ok::<_, RecipeError>(())
    };
    first.coordinate(&save_while_it_holds).await.unwrap().unwrap();
}

#[tokio::test]
async fn servers_keep_their_session_file_and_delayed_item() {
    if let Some(out) = new_fixture("crashed") {
        write(&out).await;
    }
    for fixture in fixtures("crashed") {
        let place = Place::new("crashed", SUBNET).with(&fixture);
        adopt(&session_file(&place).unwrap());
        let servers = start(&place).await;
        let first = servers.first().unwrap();

        let lock = Lock::new(&first.client().unwrap(), "/lock").unwrap();
        let acquired = tokio::time::timeout(Duration::from_secs(120), lock.acquire()).await;
        assert!(matches!(acquired, Ok(Ok(_))), "the session of the old holder was not closed");

        // The older item comes first, once it is due.
        for (minutes, expected) in [(59, "new"), (60, "delayed")] {
            let queue = queue_after(first, minutes);
            queue.put("new").await.unwrap();
            let item = queue.consumer().take().await.unwrap();
            assert_eq!(item.data(), expected);
            item.done().await.unwrap();
        }
        join_all(servers.into_iter().map(Server::stop)).await;
    }
}
