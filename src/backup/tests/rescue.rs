use std::assert_matches;
use std::io;
use std::sync::atomic::{AtomicU32, Ordering};

use futures::executor::block_on;

use super::*;

use crate::backup::rescue::read;
use crate::backup::{check, rescue};
use crate::storage::fs::{DirLock, File};
use crate::types::Zxid;

const PATHS: [&str; 3] = ["/first", "/middle", "/last"];

/// Lets server 5 create the nodes in the directory `old`, with short files of the log. Returns it, and the zxids of the nodes.
fn write_nodes(dir: &TempDir, servers: &Servers) -> (Node, [Zxid; 3]) {
    let options = FileStorageOptions { segment_len: 4 << 10, preallocate: 512, ..options(5) };
    FileStorage::format(dir.path("old"), &options).unwrap();
    let node = servers.start(5, &[5], FileStorage::open(dir.path("old"), options).unwrap());
    let client = servers.client(&node);
    let create = |path| block_on(client.create(path, vec![1; 5 << 10]).into_future()).unwrap().stat.czxid;
    (node, PATHS.map(create))
}

/// Restores the file `backup` for server 1, and returns which of the nodes it has.
fn restored_nodes(dir: &TempDir, servers: &Servers) -> [bool; 3] {
    restore(dir.path("backup"), dir.files("new"), &options(1)).unwrap();
    let node = servers.start(1, &[1], open(dir.path("new"), 1));
    let client = servers.client(&node);
    let found = PATHS.map(|path| block_on(client.exists(path).into_future()).unwrap().is_some());
    block_on(node.stop());
    found
}

#[test]
fn stopped_server_is_rescued_without_its_ids_and_left_unchanged() {
    let dir = TempDir::new();
    let servers = Servers::new();
    let (node, [.., last]) = write_nodes(&dir, &servers);
    block_on(node.stop());
    fs::remove_file(dir.path("old/lock")).unwrap();
    let before = contents(&dir.path("old"));
    let rescued = block_on(rescue(dir.path("old"), dir.path("backup"))).unwrap();
    assert_eq!(contents(&dir.path("old")), before);
    assert!(rescued.facts.zxid >= last && rescued.facts.epoch == last.epoch(), "{rescued:?}");
    assert_eq!((rescued.damage, check(dir.path("backup")).unwrap()), (None, rescued.facts));
    assert_eq!(restored_nodes(&dir, &servers), [true; 3]);
}

/// File permissions do not restrict root. So this checks how the files are opened, and `tests/deployments/test_volumes.py` uses a real mount.
#[test]
fn view_for_a_rescue_opens_no_file_for_writing_and_respects_the_lock() {
    let dir = TempDir::new();
    let servers = Servers::new();
    let (node, _) = write_nodes(&dir, &servers);
    let view = dir.files("old").read_only_view().unwrap();
    assert_eq!(view.lock("lock").err().unwrap().kind(), io::ErrorKind::WouldBlock);
    block_on(node.stop());
    view.open("control").unwrap().write_at(0, b"x").unwrap_err();
}

#[test]
fn server_that_lost_its_control_file_is_rescued_and_the_damage_is_reported() {
    let dir = TempDir::new();
    let servers = Servers::new();
    block_on(write_nodes(&dir, &servers).0.stop());
    fs::remove_file(dir.path("old/control")).unwrap();
    let rescued = block_on(rescue(dir.path("old"), dir.path("backup"))).unwrap();
    assert!(rescued.damage.unwrap().contains("control"));
    assert_eq!(restored_nodes(&dir, &servers), [true; 3]);
}

#[test]
fn wrong_paths_are_refused_and_nothing_is_created() {
    let dir = TempDir::new();
    fs::create_dir(dir.path("empty")).unwrap();
    let error = |from, to| block_on(rescue(dir.path(from), dir.path(to))).unwrap_err();
    assert_matches!(error("empty", "backup"), BackupError::NoData(_));
    assert_matches!(error("missing", "backup"), BackupError::Io { .. });
    assert!(error("empty", "empty/../empty/control").to_string().contains("choose a different directory"));
    let count = |name| fs::read_dir(dir.path(name)).unwrap().count();
    assert_eq!((count(""), count("empty")), (1, 0));
}

/// A directory whose later files of the log appear only once the first one is opened, as if a server wrote them meanwhile.
struct Growing {
    real: Arc<dyn FileSystem>,
    opened: AtomicU32,
}

impl FileSystem for Growing {
    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        self.opened.fetch_add(name.starts_with("log-").into(), Ordering::Relaxed);
        self.real.open(name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let is_later = |name: &String| name.starts_with("log-") && !name.ends_with("01");
        let has_grown = self.opened.load(Ordering::Relaxed) > 0;
        Ok(self.real.list()?.into_iter().filter(|name| has_grown || !is_later(name)).collect())
    }

    fn display(&self, name: &str) -> String {
        self.real.display(name)
    }

    fn create_new(&self, name: &str) -> io::Result<Box<dyn File>> {
        panic!("{name} is created")
    }

    fn rename(&self, name: &str, _: &str) -> io::Result<()> {
        panic!("{name} is renamed")
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        panic!("{name} is removed")
    }

    fn sync_dir(&self) -> io::Result<()> {
        panic!("the directory is synced")
    }

    fn lock(&self, _: &str) -> io::Result<Box<dyn DirLock>> {
        panic!("the directory is locked")
    }
}

#[test]
fn directory_that_gains_a_file_meanwhile_is_read_again() {
    let dir = TempDir::new();
    let servers = Servers::new();
    let (node, [.., last]) = write_nodes(&dir, &servers);
    block_on(node.stop());
    let files: Arc<dyn FileSystem> = Arc::new(Growing { real: dir.files("old"), opened: AtomicU32::new(0) });
    assert!(files.list().unwrap().len() < dir.files("old").list().unwrap().len());
    let survivor = read(&files).unwrap();
    assert!(survivor.last() >= last && survivor.damage().is_none(), "{survivor:?}");
}
