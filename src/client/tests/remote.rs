//! Runs the ensemble tests again, with clients that are connected as if they were in another process.

use std::cell::Cell;
use std::io;
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use futures::channel::mpsc::{self, UnboundedSender};
use futures::executor::LocalSpawner;
use futures::future::BoxFuture;
use futures::task::LocalSpawnExt as _;
use futures::{FutureExt as _, StreamExt as _};
use tokio::runtime::{Builder, EnterGuard, Runtime};

use super::ensemble::ServerSlot;
use super::{ensemble, scenarios};

use crate::client::ClientOptions;
use crate::client::servers::Servers;
use crate::node::Clock;
use crate::remote::RemoteClients;
use crate::remote::connector::Spawn;
use crate::remote::dialler::NetworkDialler;
use crate::transport::links::StreamNetwork;
use crate::transport::links::frames::Stream;

thread_local! {
    static IS_REMOTE: Cell<bool> = const { Cell::new(false) };
}

/// Returns whether the clients of this test are remote.
pub(super) fn is_remote() -> bool {
    IS_REMOTE.get()
}

/// Runs connections on the executor of the test, through pipes in memory.
pub(super) struct RemoteServers {
    tasks: UnboundedSender<BoxFuture<'static, ()>>,
    /// Provides the Tokio timers that the server side of a connection needs. No timer fires during a test.
    _timers: EnterGuard<'static>,
}

impl RemoteServers {
    pub(super) fn new(spawner: &LocalSpawner) -> Self {
        static TIMERS: OnceLock<Runtime> = OnceLock::new();
        let timers = TIMERS
            .get_or_init(|| Builder::new_multi_thread().worker_threads(1).enable_time().build().unwrap());
        let (tasks, receiver) = mpsc::unbounded::<BoxFuture<'static, ()>>();
        spawner.spawn_local(receiver.for_each_concurrent(None, |task| task)).unwrap();
        Self { tasks, _timers: timers.enter() }
    }

    /// Returns servers that a client tries in the order of `slots`.
    pub(super) fn of(
        &self,
        slots: Vec<ServerSlot>,
        clock: Arc<dyn Clock>,
        options: ClientOptions,
    ) -> Servers {
        let addresses = (0..slots.len()).map(|index| index.to_string()).collect();
        let tasks = self.tasks.clone();
        // Sending fails only at the end of the test.
        let spawn: Spawn = Arc::new(move |task| drop(tasks.unbounded_send(task)));
        let network = Arc::new(Pipes { slots, spawn: Arc::clone(&spawn) });
        Servers::Remote(Box::new(NetworkDialler::in_order(network, addresses, spawn, clock, options)))
    }
}

/// A network in which the address of a server is the index of its slot.
struct Pipes {
    slots: Vec<ServerSlot>,
    spawn: Spawn,
}

#[async_trait]
impl StreamNetwork for Pipes {
    async fn resolve(&self, address: &str) -> io::Result<Vec<String>> {
        Ok(vec![address.to_owned()])
    }

    async fn connect(&self, address: &str) -> io::Result<Box<dyn Stream>> {
        let node =
            self.slots[address.parse::<usize>().unwrap()].node().ok_or(io::ErrorKind::ConnectionRefused)?;
        let (client, server) = tokio::io::duplex(64 << 10);
        (self.spawn)(
            async move { drop(RemoteClients::new(&node).serve(server, Vec::new(), |_| ()).await) }.boxed(),
        );
        Ok(Box::new(client))
    }
}

macro_rules! again_with_remote_clients {
    ($($module:ident $test:ident,)*) => {$(
        #[test]
        fn $test() {
            IS_REMOTE.set(true);
            $module::$test();
        }
    )*};
}

again_with_remote_clients! {
    ensemble three_servers_elect_a_leader_and_any_of_them_answers,
    ensemble create_makes_missing_parents_and_only_absent_nodes,
    ensemble timeout_covers_all_requests_of_a_composed_call,
    ensemble client_keeps_a_server_running_only_if_it_owns_the_node,
    ensemble client_follows_a_server_that_restarts_in_the_same_process,
    ensemble writes_pending_during_a_crash_are_executed_once_and_in_order,
    ensemble acknowledged_writes_and_sessions_survive_a_crash_of_all_servers,
    ensemble client_notices_that_its_servers_have_lost_all_data,
    ensemble watches_miss_no_event_when_their_server_crashes,
    ensemble sessions_end_by_close_or_by_local_expiry,
    ensemble ephemeral_of_a_killed_client_is_deleted_when_its_session_expires,
    scenarios scn_46_a_leader_whose_disk_fails_stops_at_once_and_another_takes_over,
    scenarios scn_57_a_megabyte_of_watches_moves_to_another_server,
    scenarios dropped_watches_are_removed_at_the_server,
    scenarios client_with_a_large_window_respects_the_servers_limit,
    scenarios scn_63_watch_never_repeats_or_silently_loses_an_event,
    scenarios watch_reports_both_of_two_equal_events_that_it_missed,
    scenarios scn_65_fencing_token_stops_a_client_that_has_lost_its_lock,
}
