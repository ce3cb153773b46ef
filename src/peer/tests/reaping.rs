use std::time::Duration;

use super::cluster::{Cluster, sid};
use crate::types::{CreateMode, Lifetime, Ttl};

const fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

#[test]
fn clock_jump_at_most_halves_the_lifetime_of_ttl_nodes() {
    let minute = CreateMode { lifetime: Lifetime::Ttl(Ttl::new(seconds(60)).unwrap()), sequential: false };
    let mut cluster = Cluster::running(3);
    let exists = |cluster: &mut Cluster, path| {
        let client = cluster.connect(sid(1));
        cluster.exists(client, path)
    };
    // The leader follows a jump of the wall clock only gradually. When the clock jumps for the second time, the leader
    // has not caught up with the first jump yet.
    for (old, new) in [("/old", "/new"), ("/old-again", "/new-again")] {
        let client = cluster.connect(sid(1));
        cluster.create(client, old, minute);
        cluster.clock_offset += seconds(365 * 24 * 60 * 60);
        cluster.run_for(seconds(1));
        cluster.create(client, new, minute);
        cluster.run_for(seconds(28));
        assert!(exists(&mut cluster, old), "{old} was deleted too early");
        cluster.run_for(seconds(30));
        assert!(exists(&mut cluster, new), "{new} was deleted too early");
        cluster.run_for(seconds(4));
        assert!(!exists(&mut cluster, new), "{new} is still there");
        assert!(!exists(&mut cluster, old), "{old} is still there");
    }
}
