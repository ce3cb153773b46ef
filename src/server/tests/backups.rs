//! Scheduled backups of replicas, whose ids change.

use super::*;
use crate::backup::BackupSchedule;

async fn until(condition: impl Fn() -> bool) {
    let wait = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), wait).await.unwrap();
}

#[tokio::test]
async fn old_backups_of_former_members_are_removed_if_a_new_one_has_their_history() {
    let data = Dir::new("backups");
    let dir = tempfile::tempdir().unwrap();
    let schedule = BackupSchedule::new(dir.path()).interval(Duration::from_secs(1)).keep(1_000);
    let server = alone(&data.0, &free_address()).backups(schedule).start().await.unwrap();
    server.client().unwrap().put("/a", "").await.unwrap();
    let last = || server.node().host_state().backups.lock().last;
    until(|| last() > 0).await;
    let mut names =
        fs::read_dir(dir.path()).unwrap().map(|file| file.unwrap().file_name().into_string().unwrap());
    let own = names.find(|name| name.ends_with(".backup")).unwrap();
    let recent = dir.path().join(own.replace("quorate-1-", "quorate-7-"));
    let [foreign, old, part] = [
        "8-20200101T000000Z.backup",
        "7-20200102T000000Z.backup",
        "7-20200103T000000Z.backup.0123456789abcdef.part",
    ]
    .map(|name| dir.path().join(format!("quorate-{name}")));
    fs::write(&foreign, "the backup of another ensemble").unwrap();
    for file in [&recent, &old, &part] {
        fs::copy(dir.path().join(&own), file).unwrap();
    }
    until(|| !old.exists() && !part.exists()).await;
    let removed_at = last();
    until(|| last() > removed_at).await;
    assert!(recent.exists() && foreign.exists() && dir.path().join(own).exists());
    server.stop().await;
}
