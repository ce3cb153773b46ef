//! Removes servers before their pods go, and lets a removed one return.

use std::future::pending;
use std::io;
use std::pin::pin;
use std::time::Duration;

use quorate::peer::{MemberChange, Status};
use quorate::{Node, ServerId, Zxid};
use tokio::time::sleep;

use crate::error::RunError;
use crate::run::{self, RunningServer};
use crate::setup::Setup;

const INTERVAL: Duration = Duration::from_millis(500);

/// How many times in a row a server must find itself removed. Meanwhile the others would have sent it newer members.
const CONFIRMATIONS: u32 = 10;

/// Runs a guest until it has removed the servers `ids`. Its certificate, or the trusted network, gives it that right.
pub(super) async fn remove(
    mut setup: Setup,
    ids: &[u64],
    stop: impl Future<Output = &'static str> + Send,
) -> Result<(), RunError> {
    setup.settings.admin.address = None;
    setup.settings.metrics = None;
    setup.settings.backups = None;
    setup.plan.clients.plain = None;
    setup.plan.clients.secure = None;
    setup.plan.may_start_new = false;
    setup.plan.node.peer.set_founds_when_all_are_new(false);
    let interrupted = || RunError::System {
        what: "confirmation that the servers were removed",
        source: io::Error::new(io::ErrorKind::Interrupted, "a signal interrupted the command; run it again"),
    };
    let mut stop = pin!(stop);
    let mut guest = run::start(setup, &mut stop).await?.ok_or_else(interrupted)?;
    let change = MemberChange::remove(ids.iter().copied().map(ServerId::new));
    tokio::select! {
        result = change_members(&mut guest, &change) => result?,
        _ = stop => return Err(interrupted()),
    }
    tracing::info!("the servers {ids:?} are no longer members");
    guest.stop().await
}

async fn change_members(guest: &mut RunningServer, change: &MemberChange) -> Result<(), RunError> {
    loop {
        if guest.node().until(|status| status.serving).await.is_err() {
            return Err(guest.wait_for_failure().await);
        }
        match guest.admin().change_members(change.clone()).await {
            Ok(_) => return Ok(()),
            Err(error) => tracing::warn!("the servers were not removed, trying again: {error}"),
        }
        sleep(INTERVAL).await;
    }
}

/// Resolves if a server has started with its old data, although it was removed. Such a server never serves again. One that is
/// removed while it runs is left alone, because its pod is about to go.
pub(super) async fn until_found_removed(node: Node) {
    let mut confirmations = 0;
    while confirmations < CONFIRMATIONS {
        match node.status().await {
            Ok(status) if !status.serving => {
                confirmations = if is_removed(&status) { confirmations + 1 } else { 0 }
            }
            _ => pending().await,
        }
        sleep(INTERVAL).await;
    }
}

/// Returns whether a server with data is no member, although most voters answer it.
fn is_removed(status: &Status) -> bool {
    let is_member = [&status.members]
        .into_iter()
        .chain(&status.next_members)
        .any(|list| list.member(status.server).is_some());
    let is_answered =
        status.missing.as_ref().is_some_and(|missing| missing.silent.len() * 2 < missing.voter_count);
    !is_member && is_answered && status.leader.is_none() && status.logged > Zxid::ZERO
}
