//! The kinds of stress that very long paths, names and ACLs cause.

use std::collections::BTreeSet;

use quorate::peer::{Answer, Detail, Request, WatchRequest};
use quorate::types::{
    Acl, AclEntry, ErrorCode, Identity, Permissions, Read, ReadResult, RequestPath, WatchMode,
};

use super::{Outcome, SMALL_WRITE_TIME, Trial, ask, connect, demand, next_reply, read_request};

impl Trial<'_> {
    pub(super) async fn long_paths(&mut self) -> Outcome {
        let server = self.any_server();
        let count = self.between(300, 400);
        let parent = format!("/{}", "p".repeat(self.between(33_000, 36_000)));
        let client = self.client_of(server.id());
        let (mut reader, _) = connect(&server, None).await?;
        client.create(&parent, "").await?;
        for number in 0..count {
            client.create(format!("{parent}/{number}"), "").ephemeral().await?;
        }
        let exists = read_request(Read::Exists { path: RequestPath::from(parent) });
        self.run_with_bystanders(SMALL_WRITE_TIME, async {
            match client.read(Read::Ephemerals { prefix: "/".into() }).await {
                Err(error) if !error.is(ErrorCode::TooExpensive) => return Err(error.into()),
                _ => {}
            }
            server.node().ok_or("the server is down")?.inspect(Detail::Lists).await?;
            for tag in 0..count {
                reader.send(tag as u64, exists.clone()).await?;
            }
            for _ in 0..count {
                next_reply(&mut reader).await?.result?;
            }
            Ok(())
        })
        .await
    }

    pub(super) async fn long_names(&mut self) -> Outcome {
        let server = self.any_server();
        let count = self.between(3, 10);
        let client = self.client_of(server.id());
        let name = "n".repeat(1_100_000 / count);
        for number in 0..count {
            client.create(format!("/long/{name}{number}"), "").with_parents().await?;
        }
        let mut lists = Vec::new();
        for _ in 0..self.between(2, 5) {
            let (mut connection, _) = connect(&server, None).await?;
            let list = read_request(Read::Children { path: "/long".into() });
            if let Answer::Found(ReadResult::Children { names, .. }) =
                ask(&mut connection, list).await?.result?
            {
                lists.push(names);
            }
        }
        // An in-process connection does not copy answers, so the pointers show how many copies the server has made.
        let copies: BTreeSet<_> = lists.iter().flat_map(|names| names.iter().map(str::as_ptr)).collect();
        demand(copies.len() == count, || format!("{} copies of {count} long names were made", copies.len()))
    }

    pub(super) async fn long_acls(&mut self) -> Outcome {
        let server = self.any_server();
        let len = self.between(50, 200);
        let client = self.client_of(server.id());
        let (mut watcher, _) = connect(&server, None).await?;
        let since = self.world.counters().last_committed;
        // In memory, these ACLs need more than 10 MB together.
        for node in 0..100 {
            let entry = |number| {
                let identity = Identity::new("x509", &format!("{node}-{number:0len$}"));
                AclEntry { permissions: Permissions::ALL, identity }
            };
            client
                .create("/guarded", "")
                .acl(Acl::new((0..100_000 / (len + 50)).map(entry).collect::<Vec<_>>()))
                .await?;
            client.delete("/guarded").await?;
        }
        // To report a missed change, a server needs the ACL of the changed node. The answer `Compacted` (the missed changes are
        // no longer available) therefore shows that the server has dropped old ACLs.
        let resume = WatchRequest::Resume { path: "/guarded".into(), mode: WatchMode::Persistent, since };
        let answer = ask(&mut watcher, Request::Watch(resume)).await?.result?;
        demand(matches!(answer, Answer::Compacted { .. }), || {
            "a server keeps the ACLs of all deleted nodes".to_owned()
        })
    }
}
