//! The memory that a million nodes need: `cargo bench --bench tree_footprint`.
//!
//! Memory is the growth of the process's resident set (Linux), so it includes the overhead of the allocator. Times
//! are processor time of the thread, so other work on a busy machine does not affect them.

#![expect(clippy::expect_used, reason = "a benchmark may panic on failure")]

use std::time::Duration;

use bytes::Bytes;
use core_bench::pauses::{Pauses, cpu_time, resident};
use quorate::tree::{Tree, TreeLimits};
use quorate::types::{Acl, Caller, Change, Lifetime, Read, SessionId, Txn, WallTime, ZnodePath, Zxid};

const NODES: u64 = 1_000_000;
const DIRECTORIES: u64 = 1_000;
const DATA: [u8; 100] = [7; 100];

fn main() {
    let mut changes = Vec::new();
    let mut creates = Pauses(vec![Duration::MAX; (NODES + DIRECTORIES) as usize]);
    creates.0.clear();
    let before = resident();
    let mut tree = Tree::new(TreeLimits::default());
    let started = cpu_time();
    for node in 0..NODES + DIRECTORIES {
        let path = match node.checked_sub(DIRECTORIES) {
            None => format!("/d{node}"),
            Some(node) => path_of(node),
        };
        let txn = Txn::Create {
            path: ZnodePath::parse(path).expect("the path is valid"),
            data: Some(Bytes::from_static(&DATA)),
            acl: Acl::open(),
            lifetime: Lifetime::Persistent,
        };
        creates.measure(|| apply(&mut tree, node, &txn, &mut changes));
    }
    println!("a million creates, applied: {:?}; each: {creates}", cpu_time() - started);
    println!("per znode: {} bytes resident", per_node(before));

    let caller = Caller { session: SessionId::NONE, identities: Vec::new() };
    let started = cpu_time();
    for node in 0..NODES {
        let path = path_of(node).into();
        std::hint::black_box(tree.read(&caller, &Read::Get { path }).expect("the node exists"));
    }
    println!("a million gets: {:?}", cpu_time() - started);
    println!("per znode, each read once: {} bytes resident", per_node(before));
}

fn path_of(node: u64) -> String {
    format!("/d{}/node-{node:07}", node % DIRECTORIES)
}

fn apply(tree: &mut Tree, number: u64, txn: &Txn, changes: &mut Vec<Change>) {
    changes.clear();
    let zxid = Zxid::from_u64((1 << 32) | number);
    tree.apply(zxid, SessionId::NONE, WallTime::from_millis(1), txn, changes)
        .expect("the transaction applies");
}

fn per_node(before: u64) -> u64 {
    resident().saturating_sub(before) / NODES
}
