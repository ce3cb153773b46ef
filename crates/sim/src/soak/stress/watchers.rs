//! The kinds of stress that many watches cause.

use std::future::IntoFuture as _;
use std::time::Duration;

use futures::future::try_join_all;

use quorate::node::Connection;
use quorate::peer::{Request, WatchRequest};
use quorate::types::{ExpectedVersion, RequestPath, Zxid};

use super::{Outcome, SMALL_WRITE_TIME, Trial, ask, connect};
use crate::SimServer;

impl Trial<'_> {
    pub(super) async fn many_events(&mut self) -> Outcome {
        let server = self.any_server();
        let count = self.between(250, 300);
        let (multis, operations) =
            if self.rng.chance(1, 2) { (1, self.between(400, 500)) } else { (self.between(120, 150), 25) };
        let writer = self.client_of(self.leader.id());
        writer.create("/w", "").await?;
        let _watchers = watchers(&server, count, &["/w".into()]).await?;
        let multi = |_| {
            (0..operations)
                .fold(writer.multi(), |multi, _| multi.set("/w", "", ExpectedVersion::Any))
                .into_future()
        };
        self.run_with_bystanders(SMALL_WRITE_TIME, async {
            try_join_all((0..multis).map(multi)).await?;
            // The watchers' server may lag behind the writer's, so give it time to send the events.
            self.world.sleep(SMALL_WRITE_TIME).await;
            Ok(())
        })
        .await
    }

    pub(super) async fn leaving_watchers(&mut self) -> Outcome {
        let server = self.any_server();
        let count = self.between(20, 30);
        let paths: Vec<_> = (0..self.between(900, 1_100)).map(|number| format!("/{number}").into()).collect();
        let watchers = watchers(&server, count, &paths).await?;
        self.run_with_bystanders(SMALL_WRITE_TIME, async {
            drop(watchers);
            self.world.sleep(Duration::from_secs(1)).await;
            Ok(())
        })
        .await
    }
}

/// Returns `count` connections to `server`, each with a persistent watch on all `paths`.
async fn watchers(server: &SimServer, count: usize, paths: &[RequestPath]) -> Outcome<Vec<Connection>> {
    let watcher = |_| async {
        let (mut connection, _) = connect(server, None).await?;
        let restore = WatchRequest::Restore {
            since: Zxid::ZERO,
            data: Vec::new(),
            exist: Vec::new(),
            child: Vec::new(),
            persistent: paths.to_vec(),
            recursive: Vec::new(),
        };
        ask(&mut connection, Request::Watch(restore)).await?.result?;
        Ok(connection)
    };
    try_join_all((0..count).map(watcher)).await
}
