//! Scheduled backups of an embedded server, and their metrics.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate::backup::{self, BackupSchedule};
use quorate_admin::AdminService;

use super::builder;

const SECOND: Duration = Duration::from_secs(1);

async fn until(condition: impl AsyncFn() -> bool) {
    let wait = async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(30 * SECOND, wait).await.unwrap();
}

async fn metric(admin: &AdminService, name: &str) -> u64 {
    let text = admin.metrics().await.unwrap();
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok()).unwrap()
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let mut files: Vec<_> = fs::read_dir(dir).unwrap().map(|file| file.unwrap().path()).collect();
    files.retain(|file| file.extension().unwrap() == "backup");
    files.sort();
    files
}

#[tokio::test]
async fn failed_backup_is_reported_and_keeps_the_earlier_ones_until_the_next_succeeds() {
    let admin = AdminService::new();
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("backups");
    let unmounted = home.path().join("unmounted");
    fs::create_dir(&dir).unwrap();
    let schedule = BackupSchedule::new(&dir).interval(SECOND).keep(2);
    let _server = builder(&admin, 1).backups(schedule).start().await.unwrap();
    until(async || metric(&admin, "last_backup").await > 0).await;

    fs::rename(&dir, &unmounted).unwrap();
    until(async || metric(&admin, "backup_failures").await > 0).await;
    let due = metric(&admin, "backup_due").await;
    assert!(due > 0);
    let first = files(&unmounted).remove(0);
    backup::check(&first).unwrap();

    fs::rename(&unmounted, &dir).unwrap();
    until(async || metric(&admin, "backup_failures").await == 0).await;
    until(async || metric(&admin, "backup_due").await > due).await;
    until(async || !dir.join(first.file_name().unwrap()).exists() && files(&dir).len() == 2).await;
}

#[tokio::test]
async fn schedule_does_not_keep_a_dropped_server_running() {
    let admin = AdminService::new();
    let dir = tempfile::tempdir().unwrap();
    for voters in [1, 3] {
        let schedule = BackupSchedule::new(dir.path());
        let server = builder(&admin, voters).backups(schedule).start().await.unwrap();
        until(async || !files(dir.path()).is_empty()).await;
        drop(server);
        until(async || admin.metrics().await.is_err()).await;
    }
}

#[tokio::test]
async fn schedule_without_a_pause_a_kept_backup_or_a_directory_is_refused() {
    let admin = AdminService::new();
    let schedule = BackupSchedule::new("unused");
    for schedule in [schedule.clone().interval(SECOND / 2), schedule.keep(0), BackupSchedule::new("")] {
        let error = builder(&admin, 1).backups(schedule).start().await.unwrap_err();
        assert!(error.to_string().contains("`backups`"), "{error}");
    }
}
