use std::pin::pin;
use std::sync::{Arc, OnceLock, Weak};

use futures::FutureExt as _;
use futures::future::{BoxFuture, Either, Shared, WeakShared, select};
use parking_lot::Mutex;

use crate::client::Client;
use crate::types::PathError;

use super::{RecipeError, SharedValue};

/// A number that several clients change. Each addition is applied exactly once, even if the connection breaks.
///
/// The waiting additions of one client share a write. Separate clients take turns.
///
/// The number is stored as text. It is compatible with kazoo's `Counter` at the same path.
///
/// ```
/// # use quorate::client::Client;
/// # use quorate::recipes::{Counter, RecipeError};
/// # async fn example(client: Client) -> Result<(), RecipeError> {
/// let invoice = Counter::new(&client, "/app/invoices")?.add(1).await?;
/// println!("invoice {invoice}");
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
#[doc(alias("DistributedAtomicLong"))]
pub struct Counter(SharedValue);

/// The additions of one client to one counter. All their callers drive the same round, so any of them may be dropped or paused.
struct Additions {
    counter: Counter,
    /// Those that no round has taken yet.
    waiting: Mutex<Vec<Weak<Addition>>>,
    /// The update that is in progress.
    round: Mutex<Option<WeakShared<BoxFuture<'static, ()>>>>,
}

type Round = Shared<BoxFuture<'static, ()>>;

struct Addition {
    amount: i64,
    /// Keeps the round that has taken this addition alive, if the callers that poll it are dropped.
    round: OnceLock<Round>,
    sum: OnceLock<Result<i64, RecipeError>>,
}

impl Counter {
    /// Creates a handle to the counter at `path`. Does not contact the servers. A counter whose node does not exist is 0.
    ///
    /// # Errors
    ///
    /// Returns an error if the path is invalid.
    pub fn new(client: &Client, path: impl AsRef<str>) -> Result<Self, PathError> {
        SharedValue::new(client, path).map(Self)
    }

    /// Returns the value, which reflects every addition completed before this call.
    ///
    /// # Errors
    ///
    /// Returns an error if the call fails, or if the node contains no number.
    pub async fn get(&self) -> Result<i64, RecipeError> {
        self.decode(self.0.get().await?.as_deref())
    }

    /// Adds `amount`, which may be negative. Returns the new value.
    ///
    /// Do not retry after a timeout, because the first attempt may still add its amount. Keep waiting for it instead.
    ///
    /// # Errors
    ///
    /// Returns an error if a call fails, the node contains no number, or the sum does not fit into `i64`. Unless the
    /// session has ended or the call timed out, nothing was added.
    pub async fn add(&self, amount: i64) -> Result<i64, RecipeError> {
        let SharedValue { client, path } = &self.0;
        let new = || Additions {
            counter: Self(SharedValue { client: client.uncounted(), path: path.clone() }),
            waiting: Mutex::default(),
            round: Mutex::default(),
        };
        let additions =
            client.shared_at(path, |known: &Additions| known.counter.0.client.calls_like(client), new);
        let own = Arc::new(Addition { amount, round: OnceLock::new(), sum: OnceLock::new() });
        additions.waiting.lock().push(Arc::downgrade(&own));
        loop {
            if let Either::Right((error, _)) = select(additions.round(), pin!(client.timed_out())).await {
                return Err(error.into());
            }
            if let Some(sum) = own.sum.get() {
                return sum.clone();
            }
        }
    }

    fn decode(&self, data: Option<&[u8]>) -> Result<i64, RecipeError> {
        let Some(data) = data.filter(|data| !data.is_empty()) else { return Ok(0) };
        let text = String::from_utf8_lossy(data);
        text.parse().map_err(|error| RecipeError::undecodable(&self.0.path, format!("`{text}`: {error}")))
    }
}

impl Additions {
    /// Returns the round that is in progress, or a new one.
    fn round(self: &Arc<Self>) -> Round {
        let mut round = self.round.lock();
        round.as_ref().and_then(WeakShared::upgrade).unwrap_or_else(|| {
            let new = Arc::clone(self).add_all().boxed().shared();
            *round = new.downgrade();
            new
        })
    }

    fn take_waiting(&self) -> Vec<Weak<Addition>> {
        let taken = std::mem::take(&mut *self.waiting.lock());
        if let Some(round) = self.round.lock().as_ref().and_then(WeakShared::upgrade) {
            for addition in taken.iter().filter_map(Weak::upgrade) {
                drop(addition.round.set(round.clone()));
            }
        }
        taken
    }

    /// Executes the additions that arrive before the write is sent.
    async fn add_all(self: Arc<Self>) {
        let mut taken = self.take_waiting();
        let mut sums = Vec::new();
        let add = |data: Option<&[u8]>| {
            taken.extend(self.take_waiting());
            // A call that was dropped by now adds nothing.
            taken.retain(|addition| addition.strong_count() > 0);
            let mut number = self.counter.decode(data);
            let mut is_changed = false;
            let overflow = || RecipeError::Overflow(self.counter.0.path.clone());
            sums.clear();
            for amount in
                taken.iter().map(|addition| addition.upgrade().map_or_default(|addition| addition.amount))
            {
                let sum = number.clone().and_then(|number| number.checked_add(amount).ok_or_else(overflow));
                if let Ok(sum) = sum {
                    number = Ok(sum);
                    is_changed = true;
                }
                sums.push(sum);
            }
            is_changed.then_some(number.ok()?.to_string())
        };
        if let Err(error) = self.counter.0.update(add).await {
            sums = vec![Err(error); taken.len()];
        }
        for (addition, sum) in taken.iter().zip(sums) {
            addition.upgrade().inspect(|addition| drop(addition.sum.set(sum)));
        }
        *self.round.lock() = None;
    }
}
