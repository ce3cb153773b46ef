//! Tests of the lists of ephemerals and watches that operators can inspect.

use super::cluster::{Cluster, create, read, sid, write};
use crate::peer::{Detail, Inspection, ListCursor, Request, WatchRequest};
use crate::types::{Acl, CreateMode, Identity, Read, WatchMode, Write};

#[test]
fn public_lists_omit_names_that_are_not_public() {
    let mut cluster = Cluster::running(1);
    let client = cluster.connect(sid(1));
    cluster.ask(client, Request::AddIdentity(Identity::new("digest", "ann:x"))).unwrap();
    for (path, mode) in [("/closed", CreateMode::PERSISTENT), ("/own", CreateMode::EPHEMERAL)] {
        let closed = Write::Create { path: path.into(), data: None, acl: Acl::creator_only(), mode };
        cluster.ask(client, write(closed)).unwrap();
    }
    for path in ["/open", "/closed/secret"] {
        cluster.ask(client, write(create(path, CreateMode::EPHEMERAL))).unwrap();
    }
    for path in ["/closed", "/closed/secret", "/open", "/none/below"] {
        let Request::Read { read, level, .. } = read(Read::Exists { path: path.into() }) else { panic!() };
        // The last path has no node, but can be watched.
        let _found_or_not = cluster.ask(client, Request::Read { read, level, watch: true });
    }
    let lists = |detail| {
        let inspection = cluster.peer(sid(1)).inspect(detail).unwrap();
        let texts =
            |paths: &[crate::types::ZnodePath]| paths.iter().map(ToString::to_string).collect::<Vec<_>>();
        (texts(&inspection.sessions[0].ephemerals), texts(&inspection.watches[0].paths))
    };
    let (ephemerals, watches) = lists(Detail::Lists);
    assert_eq!((ephemerals.len(), watches.len()), (3, 4));
    let (ephemerals, watches) = lists(Detail::PublicLists);
    assert_eq!(ephemerals, ["/open"]);
    assert_eq!(watches, ["/closed", "/none/below", "/open"]);
}

#[test]
fn very_long_paths_are_listed_one_per_step() {
    let mut cluster = Cluster::running(1);
    let client = cluster.connect(sid(1));
    for number in 0..3 {
        let path = format!("/{}{number}", "p".repeat(100_000));
        cluster.create(client, &path, CreateMode::EPHEMERAL);
        let watch = WatchRequest::Add { path: path.into(), mode: WatchMode::Persistent };
        cluster.ask(client, Request::Watch(watch)).unwrap();
    }
    let mut inspection = Inspection::default();
    let mut cursor = ListCursor::start(Detail::Lists);
    let mut listed = Vec::new();
    while let Some(from) = cursor {
        cursor = cluster.peer(sid(1)).list_more(&mut inspection, from);
        let watched: usize = inspection.watches.iter().map(|report| report.paths.len()).sum();
        listed.push(inspection.sessions[0].ephemerals.len() + watched);
    }
    listed.dedup();
    assert_eq!(listed, [1, 2, 3, 4, 5, 6]);
}
