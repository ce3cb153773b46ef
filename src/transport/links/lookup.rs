//! A lookup of a name that outlasts one attempt to connect.
//!
//! An attempt waits only briefly for the name service if it knows an earlier address. If each attempt began a new lookup, a
//! slow name service would never reveal that the peer has moved.

use std::io;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use tokio::time::timeout;

type Answer = Shared<BoxFuture<'static, Result<Vec<String>, String>>>;

/// The latest lookup, and its name.
#[derive(Default)]
pub(super) struct Lookup(Option<(String, Answer)>);

impl Lookup {
    /// Returns the lookup of `name` whose answer nobody has received yet. If there is none, begins `new`, which may take `limit`.
    pub(super) fn resume_or<F: Future<Output = io::Result<Vec<String>>> + Send + 'static>(
        &mut self,
        name: &str,
        limit: Duration,
        new: F,
    ) -> impl Future<Output = io::Result<Vec<String>>> + use<F> {
        self.0.take_if(|(of, answer)| of != name || answer.peek().is_some());
        let (_, answer) = self.0.get_or_insert_with(|| {
            let answer = timeout(limit, new).map(|found| match found {
                Ok(found) => found.map_err(|error| error.to_string()),
                Err(_) => Err("the DNS lookup timed out".to_owned()),
            });
            (name.to_owned(), answer.boxed().shared())
        });
        answer.clone().map(|found| found.map_err(io::Error::other))
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures::channel::oneshot;

    use super::*;

    #[test]
    fn answer_that_is_too_late_for_one_attempt_serves_the_next_one_only() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let _entered = runtime.enter();
        let mut lookup = Lookup::default();
        let limit = Duration::from_secs(3_600);
        let (answer, slow) = oneshot::channel();
        assert!(lookup.resume_or("app:1", limit, slow.map(Result::unwrap)).now_or_never().is_none());
        answer.send(Ok(vec!["10.0.0.2:1".to_owned()])).unwrap();
        let resumed = lookup.resume_or("app:1", limit, pending()).now_or_never();
        assert_eq!(resumed.unwrap().unwrap(), ["10.0.0.2:1"]);
        let fresh = lookup.resume_or("app:1", limit, ready(Ok(Vec::new()))).now_or_never();
        assert!(fresh.unwrap().unwrap().is_empty());
    }
}
