//! Snapshots that are encoded from second copies of the machines.

use std::cell::Cell;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::cluster::{Cluster, sid};
use super::machines::{add, running, snapshots, use_machines};
use crate::machine::{Context, Machine, Machines};
use crate::peer::PeerConfig;
use crate::types::ClientId;

thread_local!(static CLONES: Cell<usize> = const { Cell::new(0) });

/// A sum that counts its clones. Each clone is too large by `ERROR`.
#[derive(Default, Serialize, Deserialize)]
struct Sum<const ERROR: u64>(u64);

impl<const ERROR: u64> Clone for Sum<ERROR> {
    fn clone(&self) -> Self {
        CLONES.set(CLONES.get() + 1);
        // Only the first clone is wrong, which is that of the empty state.
        Self(if self.0 == 0 { ERROR } else { self.0 })
    }
}

impl<const ERROR: u64> Machine for Sum<ERROR> {
    type Command = u64;
    type Reply = u64;
    type Query = ();
    type Answer = ();

    fn apply(&mut self, more: u64, _: &Context) -> u64 {
        self.0 += more;
        self.0
    }

    fn query(&self, (): ()) {}
}

fn with_copies<const ERROR: u64>(config: &mut PeerConfig) {
    use_machines(config, Machines::new().with::<Sum<ERROR>>("sum").with_second_copies());
    config.limits.log_window = 1;
}

/// Adds 1 thirty times, within three seconds. Returns the sum.
fn add_slowly(cluster: &mut Cluster, client: ClientId) -> u64 {
    let add_one = |_| {
        cluster.run_for(Duration::from_millis(100));
        add(cluster, client, 1)
    };
    (0..30).map(add_one).fold(0, u64::max)
}

/// Returns the sum on a server that has lost its disk, and has received a snapshot.
fn sum_from_snapshot(cluster: &mut Cluster) -> u64 {
    cluster.stop(sid(1));
    cluster.replace_disk(sid(1));
    cluster.start(sid(1));
    cluster.await_serving();
    assert!(cluster.peer(sid(1)).machines()[0].commands < 30, "the server has replayed the whole log");
    let client = cluster.connect(sid(1));
    add(cluster, client, 0)
}

#[test]
fn no_command_waits_for_a_snapshot_and_no_state_is_cloned() {
    let mut cluster = running([with_copies::<0>; 3]);
    let client = cluster.connect(sid(2));
    CLONES.set(0);
    cluster.stalled_tasks = (1..=3).map(sid).collect();
    assert_eq!(add_slowly(&mut cluster, client), 30);
    cluster.stalled_tasks.clear();
    cluster.events.clear();
    assert_eq!(add_slowly(&mut cluster, client), 60);
    assert!(snapshots(&cluster) >= 6, "{}", snapshots(&cluster));
    assert_eq!(CLONES.get(), 0);
    assert_eq!(sum_from_snapshot(&mut cluster), 60);
}

#[test]
fn first_clone_runs_in_a_task_and_no_command_clones_meanwhile() {
    let mut cluster = running([with_copies::<0>; 3]);
    let client = cluster.connect(sid(2));
    assert_eq!(add(&mut cluster, client, 5), 5);
    cluster.stop(sid(1));
    cluster.stalled_tasks.push(sid(1));
    cluster.start(sid(1));
    cluster.run_until("it follows", |cluster| cluster.peer(sid(1)).is_serving());
    let commands = |cluster: &Cluster| cluster.peer(sid(1)).machines()[0].commands;
    let before = commands(&cluster);
    CLONES.set(0);
    let task = cluster.peer_mut(sid(1)).poll_machine_task().unwrap();
    assert_eq!(add(&mut cluster, client, 1), 6);
    cluster.run_for(Duration::from_millis(100));
    assert_eq!((CLONES.get(), commands(&cluster)), (0, before));
    let now = cluster.clock();
    cluster.peer_mut(sid(1)).handle_machine_task(now, task.run());
    cluster.stalled_tasks.clear();
    cluster.run_until("the command is applied", |cluster| commands(cluster) == before + 1);
    assert_eq!(CLONES.get(), 1);
}

#[test]
fn copy_with_other_replies_is_given_up_and_never_saved() {
    let mut cluster = running([with_copies::<7>; 3]);
    let client = cluster.connect(sid(2));
    add_slowly(&mut cluster, client);
    for server in 1..=3 {
        let failure = cluster.peer(sid(server)).machines().remove(0).second_copy_failure;
        assert!(failure.is_some_and(|cause| cause.contains("another reply to the command 1")));
    }
    cluster.run_for(Duration::from_secs(61));
    let client = cluster.connect(sid(2));
    assert_eq!(add_slowly(&mut cluster, client), 60);
    assert_eq!(cluster.peer(sid(2)).problems(cluster.clock()), []);
    assert_eq!(sum_from_snapshot(&mut cluster), 60);
}
