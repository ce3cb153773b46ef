//! Opens the directories of servers whose process has crashed.
//!
//! `QUORATE_WRITE_RELEASE=COMMIT` adds those of this release. They have:
//!
//! * a file `session-*`, for a session that holds a lock;
//! * an item of a queue that `retry_after` has delayed by an hour.

use std::assert_matches;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::future::join_all;
use quorate::peer::Timing;
use quorate::recipes::{Lock, Queue, RecipeError};
use quorate::{Client, Server};

use super::HOUR;
use super::place::{Place, await_logs, fixtures, new_fixture};

const SUBNET: &str = "192.0.2";
const PASSWORD_LEN: usize = 16;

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
    let queue = Queue::new(&first.client().unwrap(), "/jobs").unwrap();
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
        assert_matches!(acquired, Ok(Ok(_)), "the session of the old holder was not closed");

        let client = first.client().unwrap();
        let names = client.children("/jobs/entries").await.unwrap().names;
        let [name] = &names[..] else { panic!("the items are {names:?}") };
        assert_eq!(client.get(format!("/jobs/entries/{name}")).await.unwrap().bytes(), "delayed");
        let due: i64 = name.split('-').nth(2).unwrap().parse().unwrap();

        // The older item comes first, once it is due. That depends on the day of the test, so the ensemble tells its time.
        let (queue, is_due) = (Queue::new(&client, "/jobs").unwrap(), async || {
            due <= client.put("/now", "").await.unwrap().mtime.as_millis()
        });
        queue.put("new").await.unwrap();
        let (was_due, item) = (is_due().await, queue.consumer().take().await.unwrap());
        assert!(if item.data() == "delayed" { is_due().await } else { !was_due }, "{:?}", item.data());
        item.done().await.unwrap();
        join_all(servers.into_iter().map(Server::stop)).await;
    }
}
