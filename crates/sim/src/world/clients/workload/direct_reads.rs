//! Reads that a client answers on its own thread. The oracle checks their results. Only the client can see their order.

use std::future::IntoFuture as _;

use futures::FutureExt as _;
use futures::future::join;

use quorate::client::{Client, ClientError, OneShotWatch};
use quorate::types::{Stat, Zxid};

use super::Worker;
use crate::CoveragePoint;

/// The node that all clients write and watch. Its ACL stays open, and nobody deletes it.
const SHARED: &str = "/shared";

/// What a client knows of the shared node.
#[derive(Default)]
pub(super) struct SharedNode {
    /// The newest `mzxid` that the client has seen.
    seen: Zxid,
    /// A watch of the node, and the `mzxid` at which it was registered.
    watch: Option<(OneShotWatch, Zxid)>,
}

impl Worker {
    /// Reads the shared node a few times, while this client and others write it.
    pub(super) async fn read_directly(
        &mut self,
        client: &Client,
        node: &mut SharedNode,
    ) -> Result<(), ClientError> {
        if self.rng.chance(1, 2) {
            // The read is issued while the write is unanswered.
            let (written, read) = join(client.put(SHARED, ""), client.exists(SHARED).into_future()).await;
            node.seen = node.seen.max(written?.mzxid);
            self.check_shared(client, node, read?);
        }
        if self.rng.chance(1, 2) {
            // A local read need not wait for the write, at whatever point of its way that is.
            let read = self.pause().then(|()| client.exists(SHARED).local().into_future());
            let (written, read) = join(client.put(SHARED, ""), read).await;
            self.check_shared(client, node, read?);
            node.seen = node.seen.max(written?.mzxid);
        }
        for _ in 0..self.rng.below(8) {
            if node.watch.is_none() {
                let found = client.exists(SHARED).watch().await?;
                node.watch = Some((found.watch, modified(found.value)));
            }
            self.pause().await;
            let mut read = client.exists(SHARED).into_future();
            // Only a direct read is answered without any other task.
            let stat = match (&mut read).now_or_never() {
                Some(answer) => answer.inspect(|_| self.sometimes(CoveragePoint::ReadDirect))?,
                None => read.await?,
            };
            self.check_shared(client, node, stat);
        }
        Ok(())
    }

    fn check_shared(&self, client: &Client, node: &mut SharedNode, stat: Option<Stat>) {
        if let Err(what) = node.check(modified(stat), client.last_seen()) {
            self.violated("ReadInOrder", what);
        }
    }
}

impl SharedNode {
    /// Checks a read that shows this `mzxid`. `last_seen` is the zxid with which the client would reconnect.
    fn check(&mut self, shown: Zxid, last_seen: Zxid) -> Result<(), String> {
        if shown < self.seen {
            return Err(format!("a read shows the data of {shown} after that of {}", self.seen));
        }
        if shown > last_seen {
            return Err(format!(
                "a read shows the data of {shown}, but the client only remembers {last_seen}"
            ));
        }
        self.seen = shown;
        match self.watch.take_if(|(_, since)| *since < shown).map(|(watch, _)| watch.now_or_never()) {
            Some(None) => {
                Err(format!("a read shows the data of {shown} before the watch has reported a change"))
            }
            _ => Ok(()),
        }
    }
}

fn modified(stat: Option<Stat>) -> Zxid {
    stat.map_or(Zxid::ZERO, |stat| stat.mzxid)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{World, check};

    #[test]
    fn read_that_goes_back_or_overtakes_an_event_is_found() {
        check(0..1, async |world: World| {
            let client = world.client();
            let first = client.put(SHARED, "").await.unwrap().mzxid;
            let second = Zxid::from_u64(first.as_u64() + 1);
            let watched = async || {
                let watch = client.exists(SHARED).watch().await.unwrap().watch;
                SharedNode { seen: first, watch: Some((watch, first)) }
            };
            assert_eq!(watched().await.check(first, first), Ok(()));
            assert!(watched().await.check(Zxid::ZERO, first).unwrap_err().contains("after that of"));
            assert!(watched().await.check(second, first).unwrap_err().contains("only remembers"));
            assert!(watched().await.check(second, second).unwrap_err().contains("before the watch"));
            let mut node = watched().await;
            let third = client.put(SHARED, "").await.unwrap().mzxid;
            assert_eq!(node.check(third, third), Ok(()));
        });
    }

    #[test]
    fn client_reads_directly_only_if_its_links_allow_it() {
        check(0..1, async |world: World| {
            for is_allowed in [false, true] {
                let process = world.process();
                world.client_links(process.number()).unwrap().set_direct_reads(is_allowed);
                let client = process.client();
                client.put(SHARED, "").await.unwrap();
                world.sleep(Duration::from_secs(1)).await;
                let checked = world.counters().oracle.reads;
                assert_eq!(client.exists(SHARED).into_future().now_or_never().is_some(), is_allowed);
                assert_eq!(world.counters().oracle.reads, checked + u64::from(is_allowed));
            }
        });
    }
}
