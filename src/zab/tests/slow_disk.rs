//! A slow disk makes servers wait longer for writes, but not for servers that are absent.

use std::time::Duration;

use crate::zab::StepDownReason;

use super::net::{Net, sid};

/// Returns three servers without roles, whose last write took 20 to 40 s. Also returns twice their configured init timeout.
fn after_a_slow_write() -> (Net, Duration) {
    let mut net = Net::new(3, 0, 1);
    net.form(1, &[2, 3]);
    net.disk_delay = Duration::from_secs(20);
    net.propose(1, 1);
    net.run(Duration::from_millis(50));
    for server in [3, 2, 1] {
        net.step_down(server);
    }
    net.run(Duration::from_secs(41));
    let timeout = net.server(1).config.init_timeout;
    (net, timeout * 2)
}

#[test]
fn learner_gives_up_a_server_that_does_not_lead() {
    let (mut net, _) = after_a_slow_write();
    net.follow(2, 1);
    net.run(Duration::from_millis(50));
    assert_eq!(net.server(2).ended, [StepDownReason::LeaderNotLeading]);
}

#[test]
fn learner_waits_for_the_successor_of_a_hand_over_until_the_sync_timeout() {
    let mut net = Net::new(2, 0, 1);
    net.form(1, &[2]);
    let now = net.now;
    assert_eq!(net.zab(1).hand_over(now), Some(sid(2)));
    net.follow(1, 2);
    net.run(Duration::from_millis(990));
    assert_eq!(net.server(1).ended, [], "S1 waits, because S2 may not know of the hand-over yet");
    net.run(Duration::from_millis(900));
    assert_eq!(net.server(1).ended, [StepDownReason::LeaderNotLeading]);
}

#[test]
fn learner_gives_up_a_leader_that_crashes_during_discovery() {
    let (mut net, timeout) = after_a_slow_write();
    net.lead(1);
    net.follow(2, 1);
    net.run(Duration::from_secs(41));
    assert_eq!(net.server(2).ended, [], "S2 waits for the leader's slow disk and for its own");
    net.crash_hard(1);
    net.run(timeout);
    assert_eq!(net.server(2).ended, [StepDownReason::LeaderSilent]);
}

#[test]
fn learner_that_is_still_applying_gives_up_a_silent_leader_after_the_sync_timeout() {
    let mut net = Net::new(3, 0, 1);
    net.form(1, &[2]);
    net.commit(1, 3, &[1, 2]);
    net.zab(3).hold_deliveries(true);
    net.follow(3, 1);
    net.run(Duration::from_millis(200));
    assert!(!net.zab(3).is_synced());
    net.crash_hard(1);
    let timeout = net.server(3).config.sync_timeout;
    net.run(timeout * 11 / 10);
    assert_eq!(net.server(3).ended, [StepDownReason::LeaderSilent]);
}

#[test]
fn leader_that_nobody_joins_steps_down() {
    let (mut net, timeout) = after_a_slow_write();
    net.lead(1);
    net.run(timeout);
    assert_eq!(net.server(1).ended, [StepDownReason::NoQuorum]);
}

#[test]
fn slow_bid_continues_after_a_short_loss_of_its_quorum() {
    let (mut net, timeout) = after_a_slow_write();
    net.lead(1);
    net.follow(2, 1);
    net.run(timeout);
    net.step_down(2);
    net.run(timeout / 4);
    net.follow(2, 1);
    net.run(timeout);
    assert_eq!(net.server(1).ended, []);
}
