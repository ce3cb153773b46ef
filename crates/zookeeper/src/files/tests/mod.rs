#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing, reason = "a test fails by panicking")]

mod damage;
mod fuzzy;
mod mirror;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use quorate::types::{Lifetime, SessionId, WallTime, Zxid};
use tempfile::TempDir;

use super::database::{Database, Node, Stat};
use super::directory::{self, Loaded};
use super::password::password_of;
use super::{Findings, ReadError, read};
use crate::record::{Decoder, Record as _};

/// The names of the fixtures. A real ZooKeeper 3.8 wrote both data directories while several sessions were writing nodes of all
/// kinds. The second directory uses the format of version 3.5. The fixtures were generated with `import_zookeeper.py
/// --fixture`.
const VERSIONS: [&str; 2] = ["3.8", "3.5"];

fn fixture(version: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures").join(version)
}

/// A copy of a fixture in a temporary directory, which is removed on drop.
struct Copy(TempDir);

impl Copy {
    fn new(version: &str) -> Self {
        let dir = TempDir::new().unwrap();
        for file in fs::read_dir(fixture(version).join("zookeeper/version-2")).unwrap() {
            let file = file.unwrap();
            fs::copy(file.path(), dir.path().join(file.file_name())).unwrap();
        }
        Self(dir)
    }

    /// Returns the files whose names begin with `prefix`, from old to new.
    fn files(&self, prefix: &str) -> Vec<PathBuf> {
        directory::list(self.0.path(), prefix).unwrap().into_iter().map(|(_, file)| file).collect()
    }

    fn load(&self) -> Result<Loaded, ReadError> {
        directory::load(self.0.path(), self.0.path())
    }
}

/// Returns one line for each node, as clients see it, in the format of the fixture's `nodes` file.
fn lines(database: &Database) -> BTreeMap<String, String> {
    let mut children: BTreeMap<&str, i32> = BTreeMap::new();
    for (parent, _) in database.nodes().keys().filter_map(|path| path.rsplit_once('/')) {
        *children.entry(parent).or_default() += 1;
    }
    let nodes = database.nodes().iter().map(|(path, node)| {
        let data = node.data.as_ref();
        let data = data.map_or("-".to_owned(), |data| format!("{:08x}", crc32fast::hash(data)));
        let stat = &node.stat;
        let children = children.get(&**path).copied().unwrap_or_default();
        let is_ephemeral = stat.lifetime() == Lifetime::Ephemeral;
        let owner = if is_ephemeral { stat.owner } else { SessionId::NONE };
        let acl: Vec<_> = node.acl.as_ref().unwrap().entries().iter().collect();
        let acl = acl.iter().map(|entry| format!(" {}:{}", entry.permissions.bits(), entry.identity));
        let shown = if path.is_empty() { "/" } else { path };
        let line = format!(
            "{data} {} {} {} {} {} {} {} {} {} {children} {}{}",
            stat.czxid.as_u64(),
            stat.mzxid.as_u64(),
            stat.ctime.as_millis(),
            stat.mtime.as_millis(),
            stat.version,
            stat.cversion * 2 - children,
            stat.aversion,
            owner.as_u64(),
            node.data.as_ref().map_or_default(|data| data.len()),
            stat.pzxid.as_u64(),
            acl.collect::<String>(),
        );
        (shown.to_owned(), line)
    });
    // Leave out the quota statistics: each server computes them itself, and they are not in the log.
    nodes.filter(|(path, _)| !path.ends_with("/zookeeper_stats")).collect()
}

fn expected_lines(version: &str) -> BTreeMap<String, String> {
    let text = fs::read_to_string(fixture(version).join("nodes")).unwrap();
    let nodes = text.lines().map(|line| line.split_once(' ').unwrap());
    let nodes = nodes.filter(|(path, _)| !path.ends_with("/zookeeper_stats"));
    nodes.map(|(path, line)| (path.to_owned(), line.to_owned())).collect()
}

#[test]
fn every_node_is_what_clients_saw() {
    for version in VERSIONS {
        let dir = fixture(version).join("zookeeper");
        let loaded = directory::load(&dir, &dir).unwrap();
        assert_eq!(lines(&loaded.database), expected_lines(version), "{version}");
    }
}

#[test]
fn sessions_keep_their_timeouts_and_passwords() {
    for version in VERSIONS {
        let dir = fixture(version).join("zookeeper");
        let loaded = directory::load(&dir, &dir).unwrap();
        let text = fs::read_to_string(fixture(version).join("sessions")).unwrap();
        for line in text.lines() {
            let [id, timeout, password] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
            let id = SessionId::from_u64(id.parse().unwrap());
            assert_eq!(loaded.database.sessions()[&id].to_string(), timeout);
            let found: String = password_of(id).as_bytes().iter().map(|byte| format!("{byte:02x}")).collect();
            assert_eq!(found, password);
        }
        assert_eq!(loaded.database.sessions().len(), text.lines().count());
    }
}

#[test]
fn zookeepers_digest_confirms_the_state() {
    let imported = read(&fixture("3.8").join("zookeeper"), None, WallTime::default()).unwrap();
    assert_eq!(imported.digest_matches, Some(true));
    assert!(imported.damaged_snapshots.is_empty());
    assert!(imported.snapshot.last().unwrap().last);
    let imported = read(&fixture("3.5").join("zookeeper"), None, WallTime::default()).unwrap();
    assert_eq!(imported.digest_matches, None);
}

#[test]
fn every_snapshot_leads_to_the_same_state() {
    for version in VERSIONS {
        let copy = Copy::new(version);
        let expected = lines(&copy.load().unwrap().database);
        let mut snapshots = copy.files("snapshot");
        while let Some(newest) = snapshots.pop() {
            assert!(lines(&copy.load().unwrap().database) == expected, "{}", newest.display());
            fs::remove_file(newest).unwrap();
        }
        assert!(matches!(copy.load(), Err(ReadError::NoSnapshot(_))));
    }
}

#[test]
fn compressed_snapshot_is_read() {
    let copy = Copy::new("3.8");
    let expected = lines(&copy.load().unwrap().database);
    let newest = copy.files("snapshot").pop().unwrap();
    let file =
        fs::File::create(newest.with_extension(format!("{}.gz", newest.extension().unwrap().display())));
    let mut output = flate2::write::GzEncoder::new(file.unwrap(), flate2::Compression::fast());
    std::io::copy(&mut fs::File::open(&newest).unwrap(), &mut output).unwrap();
    output.finish().unwrap();
    fs::remove_file(newest).unwrap();
    let loaded = copy.load().unwrap();
    assert!(loaded.damaged_snapshots.is_empty());
    assert_eq!(lines(&loaded.database), expected);
}

/// Returns a database with one node.
fn with_node(path: &str, data: &'static str) -> Database {
    let stat = Stat::decode(&mut Decoder::new(vec![0; 60].into())).unwrap();
    let mut database = Database::default();
    let node = Node { data: Some(data.into()), acl: None, stat };
    database.insert(path.into(), node);
    database
}

#[test]
fn digest_of_a_machine_whose_charset_is_ascii_is_accepted() {
    let digest_of = |path| with_node(path, "").digest(Zxid::ZERO);
    assert!(with_node("/größe", "").has_digest(digest_of("/gr??e")));
    assert!(!with_node("/größe", "").has_digest(digest_of("/gr?e")));
}

#[test]
fn only_hard_quotas_are_found() {
    let found =
        |limits| Findings::of(&with_node("/zookeeper/quota/app/zookeeper_limits", limits)).hard_quotas;
    assert_eq!(found("count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit=2"), ["/app".to_owned()].into());
    assert!(found("count=5,bytes=-1=;byteHardLimit=-1;countHardLimit=-1").is_empty());
}
