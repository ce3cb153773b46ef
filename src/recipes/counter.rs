use crate::client::Client;
use crate::types::PathError;

use super::{RecipeError, SharedValue};

/// A number that several clients change. Each addition is applied exactly once, even if the connection breaks.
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
        let mut sum = Ok(0);
        let add = |data: Option<&[u8]>| {
            let added = self.decode(data).map(|number| number.checked_add(amount));
            sum = added.and_then(|sum| sum.ok_or_else(|| RecipeError::Overflow(self.0.path.clone())));
            sum.as_ref().ok().map(i64::to_string)
        };
        self.0.update(add).await?;
        sum
    }

    fn decode(&self, data: Option<&[u8]>) -> Result<i64, RecipeError> {
        let Some(data) = data.filter(|data| !data.is_empty()) else { return Ok(0) };
        let text = String::from_utf8_lossy(data);
        text.parse().map_err(|error| RecipeError::undecodable(&self.0.path, format!("`{text}`: {error}")))
    }
}
