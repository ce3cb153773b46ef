//! A replica whose comparison takes longer than a voter may take to stop.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate::machine::{Context, Machine};
use quorate::{Server, ServerBuilder};
use serde::{Deserialize, Serialize, Serializer};

use super::Place;

static MAY_HASH: AtomicBool = AtomicBool::new(false);

/// A sum in a large state. If it `IS_SLOW`, it cannot be hashed until the test allows it.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Sum<const IS_SLOW: bool> {
    padding: String,
    #[serde(serialize_with = "write::<IS_SLOW, _>")]
    sum: u64,
}

#[expect(clippy::disallowed_methods, reason = "the server hashes on a real thread, outside any runtime")]
fn write<const IS_SLOW: bool, S: Serializer>(sum: &u64, to: S) -> Result<S::Ok, S::Error> {
    while IS_SLOW && !MAY_HASH.load(Ordering::Relaxed) {
        std::thread::sleep(Duration::from_millis(20));
    }
    sum.serialize(to)
}

impl<const IS_SLOW: bool> Machine for Sum<IS_SLOW> {
    type Command = u64;
    type Reply = u64;
    type Query = ();
    type Answer = ();

    fn apply(&mut self, more: u64, _: &Context) -> u64 {
        self.padding = " ".repeat(2 << 20);
        self.sum += more;
        self.sum
    }

    fn query(&self, (): ()) {}
}

fn replica<const IS_SLOW: bool>(place: &Place, number: usize) -> ServerBuilder {
    Server::builder(place.dir.join(number.to_string()))
        .address(&place.addresses[number])
        .seeds([&place.addresses[0]])
        .secret("the secret of this test's replicas")
        .voters(1)
        .machine::<Sum<IS_SLOW>>("sum")
}

async fn add(server: &Server, more: u64) -> u64 {
    server.client().unwrap().machine::<Sum<false>>("sum").send(more).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn only_voter_hands_over_to_a_replica_that_is_still_being_compared() {
    let place = Place::new("slow-start", 2);
    let first = replica::<false>(&place, 0).start().await.unwrap();
    add(&first, 7).await;
    let second = replica::<true>(&place, 1).start().await.unwrap();
    while !first.node().status().await.unwrap().learners.iter().any(|learner| learner.synced) {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }

    first.stop().await;

    let sum = tokio::time::timeout(Duration::from_secs(60), add(&second, 1)).await;
    MAY_HASH.store(true, Ordering::Relaxed);
    assert_eq!(sum.expect("the quorum was lost"), 8);
    second.stop().await;
}
