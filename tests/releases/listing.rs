//! Finds the fixtures of the releases, and compares a tree with their lists of nodes. The program's tests use this file too.

use std::fs;
use std::path::{Path, PathBuf};

use quorate::{AclEntry, Client};

/// Returns the folder of each release. `root` is the root of the repository.
pub(crate) fn releases(root: impl AsRef<Path>) -> Vec<PathBuf> {
    let entries = fs::read_dir(root.as_ref().join("tests/releases/fixtures")).unwrap();
    let releases: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    assert!(releases.len() >= 2, "the fixtures of a release are missing: {releases:?}");
    releases
}

/// Copies the files of a folder.
pub(crate) fn copy_files(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for file in fs::read_dir(from).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), to.join(file.file_name())).unwrap();
    }
}

/// Asserts that `client` sees the nodes that the file `nodes.txt` in `fixture` lists.
pub(crate) async fn assert_nodes(client: &Client, fixture: &Path) {
    let expected = fs::read_to_string(fixture.join("nodes.txt")).unwrap();
    let found = list_nodes(client).await;
    for (found, expected) in found.iter().zip(expected.lines()) {
        assert_eq!(found, expected, "{}", fixture.display());
    }
    assert_eq!(found.len(), expected.lines().count(), "{}", fixture.display());
}

/// Like [`assert_nodes`], after a restore. That ends the old sessions, so their nodes are gone, and the parents have counted that.
pub(crate) async fn assert_restored_nodes(client: &Client, fixture: &Path) {
    let listed = fs::read_to_string(fixture.join("nodes.txt")).unwrap();
    let (lasting, ephemeral): (Vec<_>, Vec<_>) = listed.lines().partition(|line| line.ends_with(" owner 0"));
    let parents: Vec<_> =
        ephemeral.iter().filter_map(|line| Some(line.split(' ').next()?.rsplit_once('/')?.0)).collect();
    let comparable = |line: &str| {
        let is_parent = parents.iter().any(|parent| line.split(' ').next() == Some(parent));
        let (cversion, pzxid) = (7, 12);
        let words =
            line.split(' ').enumerate().filter(|(at, _)| !is_parent || ![cversion, pzxid].contains(at));
        words.map(|(_, word)| word).collect::<Vec<_>>().join(" ")
    };
    let found: Vec<_> = list_nodes(client).await.iter().map(|line| comparable(line)).collect();
    assert_eq!(found, lasting.into_iter().map(comparable).collect::<Vec<_>>(), "{}", fixture.display());
}

/// Returns a line for each node, as `tests/deployments/test_release_fixtures.py` does.
async fn list_nodes(client: &Client) -> Vec<String> {
    client.add_auth("digest", "owner:secret").await.unwrap();
    client.sync().await.unwrap();
    let (mut lines, mut open) = (Vec::new(), vec!["/".to_owned()]);
    while let Some(path) = open.pop() {
        if ["/tails", "/zookeeper/config"].contains(&path.as_str()) {
            continue;
        }
        let mut names = client.children(&path).await.unwrap().names.to_vec();
        names.sort_unstable();
        open.extend(names.iter().rev().map(|name| format!("{}/{name}", path.trim_end_matches('/'))));
        let (data, stat) = client.get(&path).await.map(|node| (node.data, node.stat)).unwrap();
        let data = data.map_or("none".to_owned(), |data| {
            let sum = data.iter().fold(0_u32, |sum, byte| sum.wrapping_mul(31).wrapping_add((*byte).into()));
            format!("{}/{sum:x}", data.len())
        });
        let (acl, _) = client.acl(&path).await.unwrap();
        let entry = |AclEntry { permissions, identity }: &_| format!("{identity}:{}", permissions.bits());
        lines.push(format!(
            "{path} data {data} acl {} versions {} {} {} zxids {:x} {:x} {:x} times {} {} owner {:x}",
            acl.entries().iter().map(entry).collect::<Vec<_>>().join(","),
            stat.version,
            stat.cversion,
            stat.aversion,
            stat.czxid.as_u64(),
            stat.mzxid.as_u64(),
            stat.pzxid.as_u64(),
            stat.ctime.as_millis(),
            stat.mtime.as_millis(),
            stat.ephemeral_owner.as_u64(),
        ));
    }
    lines
}
