//! What a server without a leader may do with its clients.

use std::time::Duration;

use quorate::peer::Request;
use quorate::types::Time;

use super::{Verdict, ensure};

/// Checks a request that a server has answered while it was not serving.
pub fn check_response(server: usize, request: &Request) -> Verdict {
    ensure!(*request != Request::Heartbeat, Leaderless, "server {server} answers a heartbeat");
    Ok(())
}

/// Checks a server that stopped serving at `since` and still has clients. `limit` is how long it may keep them, if at all.
///
/// A timer can fire arbitrarily late here, so this checks when the timer is due. Because a handled timeout moves the timer into the
/// future, the server cannot pass the check once it has handled a timeout at the limit.
pub fn check_kept(server: usize, since: Time, limit: Option<Duration>, timer: Option<Time>) -> Verdict {
    let is_in_time = limit.zip(timer).is_some_and(|(limit, timer)| timer <= since + limit);
    ensure!(
        is_in_time,
        Leaderless,
        "server {server} has kept clients since {since}, with a timer at {timer:?}"
    );
    Ok(())
}
