//! A remote worker that reads much data, over a link that is slow or long.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::channel::mpsc;
use futures::future::{join, select, try_join_all};
use futures::{FutureExt as _, StreamExt as _};
use quorate::client::SubtreeItem;
use quorate::peer::Limits;
use quorate::recipes::{Lock, Mirror};
use quorate::service::BoxError;
use quorate::{Client, ExpectedVersion};
use quorate_sim::{World, WorldConfig, check_with, net};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, split};
use tokio::time::{Instant, sleep_until};

use super::support::seconds;

const MBIT: u32 = 125_000;

#[derive(Clone, Copy)]
struct Link {
    bytes_per_second: u32,
    one_way: Duration,
    /// Whether the worker's greeting is changed, so that both sides use the protocol of 0.2.0.
    has_old_protocol: bool,
}

impl Link {
    const fn of_mbit(mbit: u32) -> Self {
        Self { bytes_per_second: mbit * MBIT, one_way: Duration::from_millis(1), has_old_protocol: false }
    }

    /// Passes each connection on to the quorum.
    async fn relay(self) -> Result<(), BoxError> {
        let mut listener = net::listen(2181)?;
        while let Some(worker) = listener.next().await {
            let (mut from_worker, to_worker) = split(worker?);
            let (from_server, mut to_server) = split(net::connect("quorum:2181").await?);
            if self.has_old_protocol {
                from_worker.read_exact(&mut [0; 12]).await?;
                to_server.write_all(b"QRT-user\0\x03\0\x03").await?;
            }
            let up = Box::pin(self.carry(from_worker, to_server));
            let down = Box::pin(self.carry(from_server, to_worker));
            tokio::spawn(select(up, down).map(drop));
        }
        Ok(())
    }

    async fn carry(self, mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) {
        let (sender, mut under_way) = mpsc::unbounded();
        let send = async move {
            let (mut buffer, mut busy_until) = (vec![0; 16 << 10], Instant::now());
            while let Ok(len @ 1..) = from.read(&mut buffer).await {
                busy_until = busy_until.max(Instant::now()) + seconds(len as u64) / self.bytes_per_second;
                drop(sender.unbounded_send((busy_until + self.one_way, buffer[..len].to_vec())));
            }
        };
        let deliver = async move {
            while let Some((arrival, bytes)) = under_way.next().await {
                if arrival > Instant::now() {
                    sleep_until(arrival).await;
                }
                drop(to.write_all(&bytes).await);
            }
        };
        join(send, deliver).await;
    }
}

#[derive(Clone, Copy)]
enum Reader {
    Mirror,
    Subtree,
}

impl Reader {
    /// Returns the bytes in all nodes.
    async fn read(self, client: &Client) -> Result<usize, BoxError> {
        match self {
            Self::Mirror => {
                let (mirror, _changes) = Mirror::of_children(client, "/rules").await?;
                Ok(mirror.nodes().values().map(|node| node.bytes().len()).sum())
            }
            Self::Subtree => match client.subtree("/rules").next().await.unwrap()? {
                SubtreeItem::Nodes(nodes) => Ok(nodes.values().map(|node| node.data.len()).sum()),
                other => panic!("the stream begins with {other:?}"),
            },
        }
    }
}

/// Asserts that a worker reads the nodes within `limit`, and keeps its lock meanwhile. A group is a number of nodes, and their size.
fn assert_reads(reader: Reader, groups: &[(usize, usize)], link: Link, limit: Duration) {
    let limits = Limits { data_len: 4 << 20, ..Limits::default() };
    check_with(0..1, &WorldConfig { voters: 1, limits, ..WorldConfig::default() }, async |world: World| {
        let admin = world.client();
        admin.create("/rules", "").await.unwrap();
        let lens = groups.iter().flat_map(|&(count, len)| std::iter::repeat_n(len, count));
        let create = |len| admin.create("/rules/", vec![1; len]).sequential().into_future();
        try_join_all(lens.clone().map(create)).await.unwrap();

        let (outcomes, mut outcome) = mpsc::unbounded();
        world.host("link", move |_| link.relay());
        world.host("worker", move |_| {
            let outcomes = outcomes.clone();
            async move {
                let client = Client::connect("link:2181").await?;
                let guard = Lock::new(&client, "/lock")?.acquire().await?;
                let began = Instant::now();
                tokio::select! {
                    biased;
                    loss = guard.lost() => panic!("the lock is lost after {:?}: {loss:?}", began.elapsed()),
                    len = reader.read(&client) => outcomes.unbounded_send((len?, began.elapsed()))?,
                }
                Ok::<_, BoxError>(())
            }
        });
        let (len, took) = outcome.next().await.unwrap();
        assert_eq!(len, lens.sum::<usize>());
        assert!(took < limit, "the reads took {took:?}");
    });
}

#[test]
fn holder_keeps_its_lock_while_it_fills_a_slow_link() {
    for reader in [Reader::Mirror, Reader::Subtree] {
        assert_reads(reader, &[(400, 25_000)], Link::of_mbit(8), seconds(12));
        assert_reads(reader, &[(40, 50_000)], Link::of_mbit(2), seconds(10));
    }
}

#[test]
fn large_nodes_behind_many_small_ones_cost_no_lock() {
    assert_reads(Reader::Mirror, &[(2_000, 10), (40, 50_000)], Link::of_mbit(2), seconds(15));
}

#[test]
fn nodes_of_the_largest_default_size_arrive_one_by_one() {
    assert_reads(Reader::Mirror, &[(10, 100), (5, 1 << 20)], Link::of_mbit(3), seconds(20));
}

#[test]
fn request_that_is_refused_for_its_size_is_split() {
    let groups = [(20, 50_000), (1, 10), (1, 4 << 20), (1, 10), (1, 4 << 20)];
    assert_reads(Reader::Mirror, &groups, Link::of_mbit(1_000), seconds(2));
}

#[test]
fn fast_and_long_link_needs_few_round_trips() {
    let link = Link { one_way: Duration::from_millis(50), ..Link::of_mbit(1_000) };
    assert_reads(Reader::Mirror, &[(500, 100_000)], link, Duration::from_millis(1_600));
}

/// Asserts that a worker's mirror shows only whole transactions, and keeps advancing, while a writer never pauses. Each transaction writes
/// its number to `hot` nodes of `len` bytes, and replaces a short-lived node.
fn assert_follows(link: Link, hot: usize, len: usize) {
    check_with(0..2, &WorldConfig { voters: 1, ..WorldConfig::default() }, async |world: World| {
        let writer = world.client();
        let write = move |writer: &Client, number: i32| {
            let value = format!("{number:len$}");
            let sets =
                (0..hot).fold(writer.multi(), |multi, node| multi.put(format!("/app/hot-{node}"), &value));
            let multi = sets.put(format!("/app/short-{number}"), "");
            if number == 0 {
                multi
            } else {
                multi.delete(format!("/app/short-{}", number - 1), ExpectedVersion::Any)
            }
        };
        writer.create("/app", "").await.unwrap();
        write(&writer, 0).await.unwrap();
        world.spawn(async move {
            for number in 1..i32::MAX {
                write(&writer, number).await.unwrap();
            }
        });

        let (ends, mut end) = mpsc::unbounded();
        world.host("link", move |_| link.relay());
        world.host("worker", move |_| {
            let ends = ends.clone();
            async move {
                let client = Client::connect("link:2181").await?;
                let (mirror, mut changes) = Mirror::of_children(&client, "/app").await?;
                let mut numbers = BTreeSet::new();
                while numbers.len() < 5 {
                    changes.next().await.unwrap()?;
                    let nodes = mirror.nodes();
                    let first = &nodes["/app/hot-0"];
                    let number: i32 = first.text()?.trim().parse()?;
                    assert_eq!(nodes.len(), hot + 2);
                    assert_eq!(nodes[format!("/app/short-{number}").as_str()].stat.czxid, first.stat.mzxid);
                    for node in nodes.values().skip(1).take(hot) {
                        assert_eq!((&node.data, node.stat.version), (&first.data, number));
                    }
                    numbers.insert(number);
                }
                ends.unbounded_send(())?;
                Ok::<_, BoxError>(())
            }
        });
        world.timeout(seconds(5), end.next()).await.expect("the mirror does not advance");
    });
}

#[test]
fn mirror_advances_in_whole_transactions_under_constant_writes() {
    let link = Link { one_way: Duration::from_millis(20), ..Link::of_mbit(1_000) };
    assert_follows(link, 2, 10);
    assert_follows(link, 20, 2_000);
    assert_follows(Link { has_old_protocol: true, ..link }, 2, 10);
}

#[test]
fn mirror_advances_although_the_writes_exceed_its_link() {
    assert_follows(Link::of_mbit(4), 2, 20_000);
}
