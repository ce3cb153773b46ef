//! The kinds of stress in which some clients try to use all of the leader's capacity.

use std::future::IntoFuture as _;

use futures::future::try_join_all;

use quorate::client::Client;
use quorate::peer::Request;
use quorate::types::{
    Acl, AclEntry, CreateMode, ErrorCode, ExpectedVersion, Identity, NumberedRequest, Permissions, RequestId,
    RequestPath, Write,
};

use super::{ELECTION_TIME, Outcome, SMALL_WRITE_TIME, Trial, ask, connect, demand, first_of, next_reply};

impl Trial<'_> {
    pub(super) async fn busy_leader(&mut self) -> Outcome {
        // A write visits all ancestors of its node. At these depths, the leader never runs out of entries to apply.
        let depth = self.between(50, 60);
        self.flood_leader(depth, 1, 400).await
    }

    pub(super) async fn small_multis(&mut self) -> Outcome {
        let operations = self.between(15, 18);
        self.flood_leader(3, operations, 100).await
    }

    pub(super) async fn hidden_costs(&mut self) -> Outcome {
        let server = self.any_server().id();
        let pairs = self.between(700, 900);
        // If this path were accepted, each server would hash all its ancestors to find recursive watches: more than 100 MB.
        let deep = format!("/{}", "n".repeat(self.between(50, 100))).repeat(self.between(2_000, 4_000));
        // Each of these deletes would scan the pending changes of all earlier operations in the multi.
        let paths = (0..pairs).map(|number| RequestPath::from(format!("/{number}")));
        let creates = paths.clone().map(|path| create(path, Acl::open()));
        let scans = creates.chain(paths.map(|path| Write::DeleteTree { path, limit: 1 })).collect();
        // Each check of this ACL would parse all the leading zeros of the prefix length.
        let network = format!("10.0.0.0/{}8", "0".repeat(self.between(100, 100_000)));
        let entry = AclEntry { permissions: Permissions::ALL, identity: Identity::new("ip", &network) };
        let client = self.client_of(server);
        self.run_with_bystanders(SMALL_WRITE_TIME, async {
            for (what, write, code) in [
                ("a long and deep path", create(deep.into(), Acl::open()), ErrorCode::TooExpensive),
                ("a multi of many recursive deletes", Write::Multi(scans), ErrorCode::TooExpensive),
                (
                    "a network with a long prefix",
                    create("/net".into(), Acl::new([entry])),
                    ErrorCode::InvalidAcl,
                ),
            ] {
                let is_refused = client.write(write).await.is_err_and(|error| error.is(code));
                demand(is_refused, || format!("{what} was not refused with {code:?}"))?;
            }
            Ok(())
        })
        .await
    }

    pub(super) async fn full_leader(&mut self) -> Outcome {
        let writer = self.client_of(self.learner.id());
        let count = self.between(2, 10);
        let servers: Vec<_> = (0..count).map(|_| self.any_server()).collect();
        self.repeat_behind_other_writes().await?;
        self.repeat_refused_write().await?;
        let writes = (0..100).map(|_| async {
            loop {
                match writer.set("/", "").await {
                    Err(error) if !error.is(ErrorCode::Throttled) => return Err(error.into()),
                    _ => {}
                }
            }
        });
        let writes = async { try_join_all(writes).await.map(|_: Vec<()>| ()) };
        let sessions = async {
            self.world.sleep(SMALL_WRITE_TIME).await;
            let opens = try_join_all(servers.iter().map(|server| connect(server, None)));
            self.with_timeout(ELECTION_TIME, "opening the sessions", opens).await?.map(drop)
        };
        first_of(sessions, writes).await?;
        self.check_leader_stays()
    }

    pub(super) async fn many_connects(&mut self) -> Outcome {
        let servers: Vec<_> = (0..self.between(10, 30)).map(|_| self.any_server()).collect();
        let client = self.client_of(self.leader.id());
        client.connected().await?;
        let connects = servers.iter().map(|server| async {
            loop {
                connect(server, None).await?;
            }
        });
        let connects = async { try_join_all(connects).await.map(|_: Vec<()>| ()) };
        let write = async {
            self.world.sleep(SMALL_WRITE_TIME).await;
            self.with_timeout(ELECTION_TIME, "a write", client.set("/", "").into_future()).await??;
            Ok(())
        };
        first_of(write, connects).await
    }

    /// Checks that a retried write gets its original answer, even while the leader throttles the writes ahead of it.
    async fn repeat_behind_other_writes(&mut self) -> Outcome {
        let (mut connection, _) = connect(&self.learner, None).await?;
        let others = self.between(10, 50) as u64;
        let write = create("/once".into(), Acl::open());
        let id = RequestId::new(1);
        let once = Request::Write {
            write: write.clone(),
            number: Some(NumberedRequest { id, acknowledged_below: id }),
        };
        let first = match ask(&mut connection, once.clone()).await?.result {
            // The clients of the background workload have already used up the leader's limit of outstanding proposals. Skip the check.
            Err(refusal) if refusal.code == ErrorCode::Throttled => return Ok(()),
            first => first?,
        };
        for tag in 0..others {
            connection.send(tag, Request::Write { write: write.clone(), number: None }).await?;
        }
        connection.send(others, once).await?;
        for _ in 0..others {
            next_reply(&mut connection).await?;
        }
        let second = next_reply(&mut connection).await?.result;
        demand(second == Ok(first), || format!("the retry of an executed write got {second:?}"))
    }

    /// Checks that a refused write gets the same refusal when it is sent again after a later write was executed.
    async fn repeat_refused_write(&mut self) -> Outcome {
        let (mut connection, _) = connect(&self.learner, None).await?;
        let count = self.between(10, 50) as u64;
        let numbered = |id| Request::Write {
            write: Write::Multi(Vec::new()),
            number: Some(NumberedRequest { id: RequestId::new(id), acknowledged_below: RequestId::new(1) }),
        };
        for id in 1..=count {
            connection.send(id, numbered(id)).await?;
        }
        let mut refused = None;
        for id in 1..=count {
            refused =
                next_reply(&mut connection).await?.result.err().map(|refusal| (id, refusal)).or(refused);
        }
        // The later write may be refused too, if the background workload uses up the leader's limit of outstanding proposals.
        // Then the check is skipped.
        let is_passed = ask(&mut connection, numbered(count + 1)).await?.result.is_ok();
        if !is_passed {
            return Ok(());
        }
        let Some((id, first)) = refused else { return Ok(()) };
        let second = ask(&mut connection, numbered(id)).await?.result;
        demand(second.as_ref() == Err(&first), || format!("a write got {first:?}, its retry {second:?}"))
    }

    /// Runs a few clients of the leader, each with `concurrency` multis in flight. Each multi stays below the cost at
    /// which the leader treats a write as expensive.
    async fn flood_leader(&mut self, depth: usize, operations: usize, concurrency: usize) -> Outcome {
        let clients: Vec<_> = (0..self.between(3, 4)).map(|_| self.client_of(self.leader.id())).collect();
        let path =
            &self.client_of(self.leader.id()).create("/d".repeat(depth), "").with_parents().await?.path;
        let until = self.world.now() + SMALL_WRITE_TIME * 2;
        let lane = async |client: &Client| {
            while self.world.now() < until {
                (0..operations)
                    .fold(client.multi(), |multi, _| multi.set(path, "", ExpectedVersion::Any))
                    .await?;
            }
            Ok(())
        };
        let concurrency = clients.iter().flat_map(|client| (0..concurrency).map(|_| lane(client)));
        self.run_with_bystanders(SMALL_WRITE_TIME, async { try_join_all(concurrency).await.map(drop) }).await
    }
}

fn create(path: RequestPath, acl: Acl) -> Write {
    Write::Create { path, data: None, acl, mode: CreateMode::PERSISTENT }
}
