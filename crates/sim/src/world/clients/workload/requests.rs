//! Draws single requests on a few shared paths.

use std::future::IntoFuture as _;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;

use quorate::client::{Client, ClientError};
use quorate::types::{
    Acl, AclEntry, CreateMode, ExpectedVersion, Identity, Lifetime, Permissions, Read, RequestPath, Ttl,
    Write,
};

use super::Worker;

impl Worker {
    /// Returns a random write or read. It is sent when it is awaited.
    pub(super) fn call(&mut self, client: &Client) -> BoxFuture<'static, Result<(), ClientError>> {
        match self.rng.below(10) {
            0..=5 => match self.write(0) {
                Write::SetData { path, data: Some(data), .. } if self.rng.chance(1, 4) => {
                    client.put(path, data).map(|result| result.map(drop)).boxed()
                }
                write => client.write(write).map(|result| result.map(drop)).boxed(),
            },
            _ => {
                let read = self.read(0);
                let read = client.read(read);
                let call = match self.rng.below(4) {
                    0 => read.local(),
                    1 => read.linearizable(),
                    _ => read,
                };
                call.into_future().map(|result| result.map(drop)).boxed()
            }
        }
    }

    /// Returns a random change of a quota on one of the subtrees that clients use.
    fn quota(&mut self) -> Write {
        const LIMITS: [&str; 4] = ["count=5,bytes=-1", "countHardLimit=9", "byteHardLimit=900", "nonsense"];
        let target = if self.rng.chance(1, 2) { "/a" } else { "/b" };
        let limits = usize::try_from(self.rng.below(4)).ok().and_then(|index| LIMITS.get(index));
        let data = limits.map(|limits| Bytes::from_static(limits.as_bytes()));
        let of = format!("/zookeeper/quota{target}");
        let at = format!("{of}/zookeeper_limits");
        let path: RequestPath = at.as_str().into();
        let acl = Acl::open();
        let mode = CreateMode::PERSISTENT;
        match self.rng.below(5) {
            0 => Write::Create { path: of.as_str().into(), data: None, acl, mode },
            1 => Write::Delete { path, expected: ExpectedVersion::Any },
            2 => Write::SetData { path, data, expected: ExpectedVersion::Any },
            _ => Write::Create { path, data, acl, mode },
        }
    }

    fn write(&mut self, depth: u32) -> Write {
        if self.options.quotas && self.rng.chance(1, 12) {
            return self.quota();
        }
        let path = self.path();
        match self.rng.below(if depth == 0 { 12 } else { 10 }) {
            0..=4 => {
                let lifetime = match self.rng.below(8) {
                    0 | 1 => Lifetime::Ephemeral,
                    2 => Lifetime::Container,
                    3 => {
                        let duration = Duration::from_millis(1 + self.rng.below(3_000));
                        Ttl::new(duration).map_or(Lifetime::Persistent, Lifetime::Ttl)
                    }
                    _ => Lifetime::Persistent,
                };
                let mode = CreateMode { lifetime, sequential: self.rng.chance(1, 4) };
                // The parents of recipes have no data.
                let data = match self.data() {
                    Some(data) if lifetime != Lifetime::Container || self.rng.chance(1, 2) => Some(data),
                    _ => None,
                };
                Write::Create { path, data, acl: self.acl(), mode }
            }
            5 | 6 => Write::SetData { path, data: self.data(), expected: self.expected() },
            7 => Write::Delete { path, expected: self.expected() },
            8 => Write::Check { path, expected: self.expected() },
            9 => match self.rng.below(4) {
                0 => Write::DeleteTree { path, limit: u32::try_from(self.rng.below(20)).unwrap_or(1) },
                // The ACL of the root must stay open. Otherwise all clients would soon be locked out.
                _ if path.as_str() == "/" => Write::Check { path, expected: ExpectedVersion::Any },
                _ => Write::SetAcl { path, acl: self.acl(), expected: ExpectedVersion::Any },
            },
            _ => {
                let count = self.rng.below(5);
                Write::Multi((0..count).map(|_| self.write(depth + 1)).collect())
            }
        }
    }

    fn read(&mut self, depth: u32) -> Read {
        let path = self.path();
        match self.rng.below(if depth == 0 { 9 } else { 8 }) {
            0 | 1 => Read::Get { path },
            2 => Read::Exists { path },
            3 => Read::Children { path },
            4 => Read::ChildrenPage {
                path,
                after: None,
                limit: 1 + u32::try_from(self.rng.below(4)).unwrap_or(1),
            },
            5 => Read::Acl { path },
            6 => Read::Ephemerals { prefix: path },
            7 => Read::CountDescendants { path },
            _ => {
                let count = self.rng.below(4);
                Read::Multi((0..count).map(|_| self.read(depth + 1)).collect())
            }
        }
    }

    /// Returns a random path from a small set or, occasionally, an invalid path.
    pub(super) fn path(&mut self) -> RequestPath {
        const NAMES: [&str; 4] = ["a", "b", "c", "dd"];
        if self.rng.chance(1, 200) {
            return "not/a/path".into();
        }
        let depth = self.rng.below(4);
        let mut path = String::new();
        for _ in 0..depth {
            path.push('/');
            path.push_str(NAMES.get(usize::try_from(self.rng.below(4)).unwrap_or(0)).unwrap_or(&"a"));
        }
        if path.is_empty() { "/".into() } else { path.as_str().into() }
    }

    pub(super) fn data(&mut self) -> Option<Bytes> {
        if self.rng.chance(1, 10) {
            return None;
        }
        if self.options.huge && self.rng.chance(1, 200) {
            // Just below, at and just above the maximum size.
            let length = (1 << 20) - 1 + usize::try_from(self.rng.below(3)).unwrap_or(0);
            return Some(vec![7; length].into());
        }
        let length = self.rng.below(self.options.data_len.max(1)) >> self.rng.below(6);
        let mut bytes = vec![0; usize::try_from(length).unwrap_or(0)];
        self.rng.fill(&mut bytes);
        Some(bytes.into())
    }

    fn expected(&mut self) -> ExpectedVersion {
        match self.rng.below(3) {
            0 => ExpectedVersion::Exactly(i32::try_from(self.rng.below(3)).unwrap_or(0)),
            _ => ExpectedVersion::Any,
        }
    }

    fn acl(&mut self) -> Acl {
        let anyone = |permissions| AclEntry { permissions, identity: Identity::anyone() };
        match self.rng.below(12) {
            0 => Acl::read_only(),
            1 => Acl::creator_only(),
            2 => Acl::new([anyone(Permissions::WRITE), anyone(Permissions::CREATE)]),
            3 => Acl::new([]),
            _ => Acl::open(),
        }
    }
}
