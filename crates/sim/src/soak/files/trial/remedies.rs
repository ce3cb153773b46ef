//! A server that waits names the cause, and a remedy that works.

use super::*;
use crate::{WorldConfig, check_with};

const WAIT: Duration = Duration::from_secs(12);

const YOUNG: Setup = Setup {
    is_alone: false,
    stop: Stop::KilledIdle,
    policy: RecoveryPolicy::Strict,
    segment_len: 1 << 20,
    snapshot_every: 1 << 20,
    notes: [3, 3],
    settings: [Settings::DEFAULT; 3],
};

fn check(setup: Setup, test: impl AsyncFn(&World, &Past, Servers)) {
    check_with(0..1, &WorldConfig::without_servers(), async |world: World| {
        let past = Past::write(&world, setup).await.unwrap();
        test(&world, &past, past.servers.copy()).await;
    });
}

#[test]
fn copies_of_running_voters_serve_once_their_records_are_deleted() {
    check(YOUNG, async |world, past, mut servers| {
        // Each copy has its record from a later moment than its log.
        let mut later = servers.copy();
        later.start_all().unwrap();
        later.client(VICTIM).unwrap().create("/later", "").await.unwrap();
        world.sleep(RECORD_DELAY).await;
        later.stop_all(Stop::KilledIdle).await;
        let all = [VICTIM, STALE, HOLDER];
        for server in all {
            let mut files = servers.files(server);
            files.insert("acknowledged".to_owned(), later.files(server)["acknowledged"].clone());
            servers.set_files(server, &files);
        }

        // A restart does not hide the loss.
        for _ in 0..2 {
            servers.start_all().unwrap();
            assert_eq!(servers.notes(&all, WAIT).await, None);
            assert!(servers.problems(VICTIM).await.contains("delete the file `acknowledged`"));
            servers.stop_all(Stop::Clean).await;
        }
        for server in all {
            let mut files = servers.files(server);
            files.remove("acknowledged");
            servers.set_files(server, &files);
        }
        servers.start_all().unwrap();
        assert_eq!(servers.notes(&all, WAIT).await, Some(past.notes));
    });
}

#[test]
fn lone_server_names_its_damaged_last_record_and_advises_no_formatting() {
    check(Setup { is_alone: true, ..YOUNG }, async |_, past, mut servers| {
        let mut files = past.files.clone();
        let segment = files.get_mut("log-0000000000000001").unwrap();
        let last_note = segment.windows(8).rposition(|bytes| bytes == b"xxxxxxxx").unwrap();
        segment[last_note] ^= 1;
        servers.set_files(VICTIM, &files);
        servers.start_all().unwrap();
        assert_eq!(servers.notes(&[VICTIM], WAIT).await, None);
        let problems = servers.problems(VICTIM).await;
        assert!(problems.contains("last record is damaged"), "{problems}");
        assert!(problems.contains("recover --accept-loss") && !problems.contains("format"), "{problems}");
    });
}

#[test]
fn storage_that_contradicts_itself_gets_the_blame() {
    check(Setup { is_alone: true, ..YOUNG }, async |_, _, mut servers| {
        servers.start(VICTIM, Some(&StorageFault::ShortScan)).unwrap();
        assert_eq!(servers.notes(&[VICTIM], WAIT).await, None);
        assert!(servers.problems(VICTIM).await.contains("the storage is at fault"));
    });
}
