//! The kinds of stress in which clients try to fill the memory of a server.

use std::time::Duration;

use futures::future::try_join_all;

use quorate::node::Connection;
use quorate::peer::{Request, WatchRequest};
use quorate::types::{Acl, CreateMode, ErrorCode, NumberedRequest, Read, RequestId, WatchMode, Write};

use super::{Outcome, SMALL_WRITE_TIME, Trial, ask, connect, demand, next_reply, read_request};

/// How many requests a server may accept from a client that never reads, if each answer has at least 20 kB. After 53
/// requests, a megabyte of answers is queued, which triggers backpressure. The server may accept 64 more requests in
/// the same turn of its event loop, and another 64 fit into the queue of the connection (`NodeConfig::inbound`).
const MAX_UNREAD: u64 = 181;

impl Trial<'_> {
    pub(super) async fn greedy_clients(&mut self) -> Outcome {
        let server = self.any_server();
        let count = self.between(1, 4);
        let len = self.between(10_000, 20_000);
        let client = self.client_of(server.id());
        let name = &"n".repeat(len);
        for child in 0..2 {
            client.create(format!("/long/{name}{child}"), "").with_parents().await?;
        }
        let greedy = (0..count).map(|_| async {
            let (mut connection, _) = connect(&server, None).await?;
            self.watch_until_refused(&mut connection, name).await?;
            self.list_without_reading(&mut connection).await
        });
        self.run_with_bystanders(SMALL_WRITE_TIME, async { try_join_all(greedy).await.map(drop) }).await
    }

    pub(super) async fn unacknowledged_answers(&mut self) -> Outcome {
        let server = self.any_server();
        let len = self.between(200, 2_000);
        let (mut connection, _) = connect(&server, None).await?;
        let limit = self.world.inner().config.limits.answers_len;
        let path = format!("/{}", "n".repeat(len));
        let mode = CreateMode { sequential: true, ..CreateMode::PERSISTENT };
        // Each answer contains the path.
        let write = Write::Create { path: path.into(), data: None, acl: Acl::open(), mode };
        for id in (1..=limit / len + 2).map(|number| RequestId::new(number as u64)) {
            let number = Some(NumberedRequest { id, acknowledged_below: RequestId::new(1) });
            if let Err(refusal) =
                ask(&mut connection, Request::Write { write: write.clone(), number }).await?.result
            {
                let is_due =
                    refusal.code == ErrorCode::Throttled && 2 * len as u64 * id.number() >= limit as u64;
                return demand(is_due, || format!("write {} was refused: {refusal}", id.number()));
            }
        }
        Err(format!("the servers keep more than {limit} bytes of answers for one client").into())
    }

    async fn watch_until_refused(&self, connection: &mut Connection, name: &str) -> Outcome {
        let limit = self.world.inner().config.limits.watched_len;
        for tag in 0..=(limit / name.len()) as u64 {
            let path = format!("/{name}{tag}").into();
            let mode = WatchMode::Persistent;
            connection.send(tag, Request::Watch(WatchRequest::Add { path, mode })).await?;
            if let Err(refusal) = next_reply(connection).await?.result {
                return demand(refusal.code == ErrorCode::TooManyWatches, || refusal.to_string());
            }
        }
        Err(format!("a client watches more than {limit} bytes of paths").into())
    }

    /// Requests child lists without reading the replies, until the server accepts no more requests. Checks that all accepted
    /// requests are answered once the client reads again.
    async fn list_without_reading(&self, connection: &mut Connection) -> Outcome {
        let list = read_request(Read::Children { path: "/long".into() });
        let first = 1_000;
        let mut sent = 0;
        let timeout = Duration::from_secs(3);
        while let Some(result) =
            self.world.timeout(timeout, connection.send(first + sent, list.clone())).await
        {
            result?;
            sent += 1;
            demand(sent <= MAX_UNREAD, || {
                format!("a server accepted {sent} requests from a client that never reads")
            })?;
        }
        for _ in 0..sent {
            self.with_timeout(SMALL_WRITE_TIME, "a waiting answer", next_reply(connection)).await??.result?;
        }
        Ok(())
    }
}
