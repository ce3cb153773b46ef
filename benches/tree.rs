//! How fast the tree is: `cargo bench --bench tree`.

#![expect(clippy::expect_used, reason = "a benchmark may panic on failure")]

use std::hint::black_box;
use std::time::Duration;

use bytes::Bytes;
use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use quorate::tree::{OutstandingChanges, Tree, TreeLimits};
use quorate::types::{
    Acl, Caller, CreateMode, ExpectedVersion, Lifetime, Read, RequestPath, SessionId, Txn, WallTime, Write,
    ZnodePath, Zxid,
};

const DATA: [u8; 100] = [7; 100];
const DIRECTORIES: u64 = 1_000;

/// The leader of a single-server ensemble.
struct SingleServer {
    tree: Tree,
    outstanding: OutstandingChanges,
    caller: Caller,
    zxid: u64,
}

impl SingleServer {
    /// Creates `nodes` nodes of 100 bytes in a thousand directories.
    fn new(nodes: u64) -> Self {
        let mut server = Self {
            tree: Tree::new(TreeLimits::default()),
            outstanding: OutstandingChanges::new(),
            caller: Caller { session: SessionId::from_u64(1), identities: Vec::new() },
            zxid: 1 << 32,
        };
        for directory in 0..DIRECTORIES.min(nodes) {
            server.apply(&created(&format!("/d{directory}")));
        }
        for node in 0..nodes {
            server.apply(&created(&path_of(node)));
        }
        server
    }

    fn write(&mut self, write: &Write) {
        self.zxid += 1;
        let zxid = Zxid::from_u64(self.zxid);
        let time = WallTime::from_millis(1);
        let txn = self
            .tree
            .prepare(&mut self.outstanding, &self.caller, zxid, time, write)
            .expect("the write is valid");
        self.tree
            .apply(zxid, self.caller.session, time, &txn, &mut Vec::new())
            .expect("the transaction applies");
        self.outstanding.retire(zxid);
    }

    fn apply(&mut self, txn: &Txn) {
        self.zxid += 1;
        let zxid = Zxid::from_u64(self.zxid);
        let time = WallTime::from_millis(1);
        self.tree
            .apply(zxid, self.caller.session, time, txn, &mut Vec::new())
            .expect("the transaction applies");
    }
}

fn path_of(node: u64) -> String {
    format!("/d{}/node-{node}", node % DIRECTORIES)
}

fn created(path: &str) -> Txn {
    let path = ZnodePath::parse(path).expect("the path is valid");
    Txn::Create {
        path,
        data: Some(Bytes::from_static(&DATA)),
        acl: Acl::open(),
        lifetime: Lifetime::Persistent,
    }
}

fn operations(c: &mut Criterion) {
    for nodes in [1_000, 1_000_000] {
        let mut server = SingleServer::new(nodes);
        let mut group = c.benchmark_group(format!("{nodes} nodes"));
        group.throughput(Throughput::Elements(1)).measurement_time(Duration::from_secs(3)).sample_size(20);
        // The paths are far apart, so that the CPU cache does not help.
        let paths: Vec<RequestPath> =
            (0..100_000).map(|at| RequestPath::from(path_of((at * 7_919) % nodes))).collect();
        let mut next = paths.iter().cycle();
        group.bench_function("get", |b| {
            b.iter(|| {
                let path = next.next().expect("the iterator never ends").clone();
                black_box(server.tree.read(&server.caller, &Read::Get { path })).expect("the node exists");
            });
        });
        group.bench_function("children of a directory", |b| {
            let read = Read::Children { path: "/d7".into() };
            b.iter(|| black_box(server.tree.read(&server.caller, &read)).expect("the node exists"));
        });
        group.bench_function("set: prepare and apply", |b| {
            b.iter(|| {
                let path = next.next().expect("the iterator never ends").clone();
                let data = Some(Bytes::from_static(&DATA));
                server.write(&Write::SetData { path, data, expected: ExpectedVersion::Any });
            });
        });
        group.bench_function("ephemeral create and delete: prepare and apply", |b| {
            b.iter(|| {
                let name = format!("/d7/s{}", server.zxid);
                server.write(&Write::Create {
                    path: name.as_str().into(),
                    data: Some(Bytes::from_static(&DATA)),
                    acl: Acl::open(),
                    mode: CreateMode::EPHEMERAL,
                });
                server.write(&Write::Delete { path: name.into(), expected: ExpectedVersion::Any });
            });
        });
        group.finish();
    }
}

criterion_group!(benches, operations);
criterion_main!(benches);
