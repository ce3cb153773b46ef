//! Recovery scenarios in which real systems have failed (see `tests/docs/scenarios.txt`). They vary which data is on which disk
//! when the power fails.

use std::assert_matches;
use std::time::Duration;

use crate::types::{EntryId, Lineage, LogEntry, LogOp, Zxid};
use crate::zab::{Body, Promise, StepDownReason, SyncMode, ZabEvent};

use super::net::{Net, entry, sid, zx};
use super::synchronise::modes;

fn log(entries: &[(u32, u32)]) -> Vec<LogEntry> {
    entries.iter().map(|(epoch, counter)| entry(*epoch, *counter)).collect()
}

fn rolled_back(net: &mut Net, number: u64) -> Vec<(Zxid, Zxid)> {
    let events = net.server(number).events.iter();
    events
        .filter_map(
            |event| if let ZabEvent::RolledBack { from, to } = event { Some((*from, *to)) } else { None },
        )
        .collect()
}

/// Checks that all servers in `on` have logged and applied exactly the committed entries.
fn assert_same_history(net: &mut Net, on: &[u64]) {
    let truth = net.ghost.committed.clone();
    for number in on {
        assert_eq!(net.server(*number).applied, truth, "S{number} has applied the wrong entries");
        assert_eq!(net.server(*number).disk.history(), truth, "S{number} has logged the wrong entries");
    }
}

#[test]
fn scn_01_candidate_reports_its_log_not_its_applied_state() {
    let mut net = Net::new(3, 0, 1);
    net.form(1, &[2, 3]);
    net.commit(1, 2, &[1, 2, 3]);
    net.isolate(1);
    let alone = net.propose(1, 1)[0];
    net.until("the leader loses its quorum", |net| net.server(1).ended == [StepDownReason::QuorumLost]);
    assert_eq!(
        net.zab(1).candidate().map(|(_, tip)| tip),
        Some(alone),
        "S1's vote includes the entry that is logged but not applied"
    );
    assert_eq!(net.zab(1).delivered(), zx(1, 2));
    net.form(2, &[3]);
    net.heal();
    net.follow(1, 2);
    net.until("the server is synced", |net| net.zab(1).is_synced());
    assert_eq!(rolled_back(&mut net, 1), [(alone, zx(1, 2))]);
    net.commit(2, 1, &[1, 2, 3]);
    net.crash(1);
    net.start(1);
    assert!(!net.server(1).disk.history().iter().any(|(zxid, _)| *zxid == alone));
    assert_same_history(&mut net, &[2, 3]);
}

#[test]
fn scn_02_epoch_without_entries_outranks_entries_of_an_older_epoch() {
    let mut net = Net::new(3, 0, 2);
    net.form(2, &[1]);
    net.commit(2, 2, &[1, 2]);
    net.follow(3, 2);
    net.until("all servers have entry 1.2", |net| net.zab(3).is_synced());
    for number in 1..=3 {
        net.step_down(number);
    }
    net.until("everything is durable", |net| (1..=3).all(|number| net.zab(number).is_settled()));
    net.form(2, &[1]);
    net.isolate(2);
    let lost = net.propose(2, 1)[0];
    net.run(Duration::from_millis(50));
    assert_eq!(lost, zx(2, 1));
    assert_eq!(net.server(2).disk.tip(), lost);
    net.crash(2);
    net.step_down(1);
    net.run(Duration::from_millis(50));
    net.form(1, &[3]);
    net.crash(1);
    net.step_down(3);
    net.heal();
    net.start(2);
    net.run(Duration::from_millis(50));
    assert!(
        net.zab(3).candidate() > net.zab(2).candidate(),
        "S3 is the better candidate because of its newer epoch, although its log ends with 1.2"
    );
    net.form(3, &[2]);
    assert_eq!(rolled_back(&mut net, 2), [(lost, zx(1, 2))]);
    net.commit(3, 1, &[2, 3]);
    assert_same_history(&mut net, &[2, 3]);
}

#[test]
fn scn_03_tip_in_the_leaders_range_but_not_in_its_history_is_truncated() {
    for common in 0..5_u32 {
        for stray in 1..4_u32 {
            for newer in 0..4_u32 {
                let mut net = Net::new(3, 0, 3);
                let shared: Vec<_> = (1..=common).map(|counter| entry(7, counter)).collect();
                let ahead: Vec<_> = (1..=common + stray).map(|counter| entry(7, counter)).collect();
                net.start_with_log(1, 7, 7, &ahead);
                net.start_with_log(2, 7, 7, &shared);
                net.start_with_log(3, 7, 7, &shared);
                net.form(3, &[2]);
                if newer > 0 {
                    net.commit(3, newer as usize, &[2, 3]);
                }
                net.follow(1, 3);
                net.until("the server is synced", |net| net.zab(1).is_synced());
                let kept = if common == 0 { Zxid::ZERO } else { zx(7, common) };
                assert_eq!(rolled_back(&mut net, 1), [(zx(7, common + stray), kept)]);
                net.commit(3, 1, &[1, 2, 3]);
                assert_same_history(&mut net, &[1, 2, 3]);
            }
        }
    }
}

/// Prepares the histories for a synchronisation in the given mode.
fn before_sync(mode: &str, seed: u64) -> Net {
    let mut net = Net::with(3, 0, seed, |config| config.chunk = 60);
    let (follower, leader) = match mode {
        "DIFF" => (log(&[(1, 1)]), log(&[(1, 1), (1, 2), (1, 3), (1, 4)])),
        "TRUNC" => (log(&[(1, 1), (1, 2), (1, 3)]), log(&[(1, 1)])),
        "TRUNC+DIFF" => (log(&[(1, 1), (1, 2), (1, 3)]), log(&[(1, 1), (2, 1), (2, 2), (3, 1)])),
        _ => (log(&[(1, 1)]), log(&[(1, 1), (1, 2), (1, 3), (1, 4)])),
    };
    let epoch = leader.last().unwrap().zxid.epoch().number().max(2);
    net.start_with_log(1, epoch, epoch, &leader);
    net.start_with_log(3, epoch, epoch, &leader);
    net.start_with_log(2, 1, 1, &follower);
    if mode == "SNAP" {
        // The leader has a snapshot, and no log before it.
        net.form(1, &[3]);
        net.commit(1, 3, &[1, 3]);
        net.snapshot(1);
        net.commit(1, 2, &[1, 3]);
        net.snapshot(1);
        net.commit(1, 2, &[1, 3]);
        for number in [1, 3] {
            net.run(Duration::from_millis(50));
            net.crash(number);
            net.start(number);
        }
    }
    // Without S3, S1 needs S2 for a quorum.
    net.crash(3);
    net
}

#[test]
fn scn_04_06_25_newleader_is_acknowledged_only_when_all_is_durable() {
    for mode in ["DIFF", "TRUNC", "TRUNC+DIFF", "SNAP"] {
        let mut net = before_sync(mode, 4);
        let history = net.server(1).disk.history();
        net.keep_trace = true;
        // Use a slow disk, so that a premature acknowledgement would arrive while entries are still missing from the disk.
        net.disk_delay = Duration::from_millis(80);
        net.lead(1);
        net.follow(2, 1);
        net.until("NEWLEADER is acknowledged", |net| {
            net.bodies(2, 1).iter().any(|body| matches!(body, Body::AckNewLeader { .. }))
        });
        let [sync] = modes(&mut net, 1, 2)[..] else { panic!("{mode}: expected exactly one sync") };
        assert!(sync.to_string().starts_with(mode.split('+').next().unwrap()), "{mode}: {sync}");
        let epoch = net.zab(1).epoch().unwrap();
        assert_eq!(
            (net.server(2).disk.current, net.server(2).disk.history()),
            (epoch, history.clone()),
            "{mode}"
        );
        // The leader and its only follower lose power as soon as the leader is established.
        net.until("the leader is established", |net| net.zab(1).is_established());
        net.crash_hard(1);
        net.crash_hard(2);
        net.start(2);
        net.start(3);
        assert!(net.zab(2).candidate() > net.zab(3).candidate());
        net.form(2, &[3]);
        assert_eq!(net.server(2).applied[..history.len()], history[..], "{mode}");
        assert_same_history(&mut net, &[2, 3]);
    }
}

#[test]
fn scn_05_07_14_15_power_cut_at_any_step_of_a_synchronisation_loses_nothing() {
    for mode in ["DIFF", "TRUNC", "TRUNC+DIFF", "SNAP"] {
        let mut steps = 0;
        loop {
            let mut net = before_sync(mode, 5);
            let complete = net.server(1).disk.history();
            net.lead(1);
            net.follow(2, 1);
            let mut done = 0;
            let mut waiting = net.server(2).writes.len();
            while done < steps && !net.zab(2).is_synced() {
                net.step();
                // Count the writes that completed since the last step.
                let now = net.server(2).writes.len();
                done += waiting.saturating_sub(now);
                waiting = now;
            }
            let finished = net.zab(2).is_synced();
            net.crash_hard(2);
            let disk = net.server(2).disk.clone();
            for pair in disk.log.windows(2) {
                assert!(pair[1].zxid.follows(pair[0].zxid), "{mode}: a gap on disk");
            }
            if disk.current == net.zab(1).epoch().unwrap_or_default() {
                assert_eq!(disk.history(), complete, "{mode}: the epoch is durable before the history");
            }
            net.crash_hard(1);
            // S2 and S3 remain. The more recent one leads, and no committed entry is missing.
            net.start(2);
            net.start(3);
            let (best, other) = if net.zab(2).candidate() > net.zab(3).candidate() { (2, 3) } else { (3, 2) };
            net.form(best, &[other]);
            net.commit(best, 1, &[2, 3]);
            assert_same_history(&mut net, &[2, 3]);
            if finished {
                break;
            }
            steps += 1;
        }
        assert!(steps >= 2, "{mode}: only {steps} steps");
    }
}

#[test]
fn scn_08_19_24_proposals_during_a_join_reach_the_learner_once() {
    for window in [1, 3, 50] {
        for seed in 0..20 {
            let mut net = Net::with(3, 1, seed, |config| config.window = window);
            net.disk_delay = Duration::from_micros(100 * seed);
            net.form(1, &[2]);
            net.commit(1, 20, &[1, 2]);
            net.follow(3, 1);
            net.follow(4, 1);
            net.propose(1, 1);
            net.until("the learners are synced", |net| {
                if net.rng.below(4) == 0 {
                    net.propose(1, 1);
                }
                net.zab(3).is_synced() && net.zab(4).is_synced()
            });
            let last = net.commit(1, 1, &[1, 2, 3, 4]);
            assert!(last[0].counter() > 21);
            assert_same_history(&mut net, &[1, 2, 3, 4]);
            assert_eq!(net.server(3).events, [], "the learner joined without a link reset");
            assert_eq!(net.server(4).events, [], "the learner joined without a link reset");
        }
    }
}

#[test]
fn scn_10_learner_serves_only_after_delivering_all_committed_entries() {
    let mut net = Net::new(3, 0, 10);
    net.form(1, &[2]);
    net.commit(1, 30, &[1, 2]);
    net.disk_delay = Duration::from_millis(40);
    net.follow(3, 1);
    let committed = net.zab(1).committed();
    net.until("the server is synced", |net| net.zab(3).is_synced());
    assert!(net.zab(3).delivered() >= committed);
}

#[test]
fn scn_11_late_writes_of_an_earlier_role_change_nothing() {
    let mut net = Net::new(3, 0, 11);
    net.form(1, &[2, 3]);
    net.commit(1, 2, &[1, 2, 3]);
    // S3's disk becomes slow. S1's proposals reach only S3.
    net.disk_delay = Duration::from_millis(300);
    net.blocked.insert((sid(1), sid(2)));
    net.propose(1, 3);
    net.until("S3 has the proposals in memory", |net| net.zab(3).tip() == zx(1, 5));
    assert!(!net.zab(3).is_settled());
    assert_eq!(net.zab(3).candidate(), None, "entries that are not durable are not reported");
    net.isolate(1);
    net.step_down(2);
    net.step_down(3);
    // S3 follows while its old writes are still in progress.
    net.keep_trace = true;
    net.lead(2);
    net.follow(3, 2);
    net.until("S3 promises", |net| net.bodies(3, 2).iter().any(|body| matches!(body, Body::AckEpoch(_))));
    assert_eq!(net.server(3).disk.tip(), zx(1, 5), "the old writes were durable before the promise was sent");
    net.until("S2 is established or gives up its bid", |net| {
        net.zab(2).is_established() || !net.server(2).ended.is_empty()
    });
    assert_eq!(net.server(2).ended, [StepDownReason::LessRecent(sid(3))], "S3 reported its late writes");
    net.step_down(3);
    net.until("everything is durable", |net| net.zab(2).is_settled() && net.zab(3).is_settled());
    net.form(3, &[2]);
    assert_same_history(&mut net, &[2, 3]);
    net.step_down(1);
    net.heal();
    net.follow(1, 3);
    net.until("S1 is synced", |net| net.zab(1).is_synced());
    net.commit(3, 1, &[1, 2, 3]);
    assert_same_history(&mut net, &[1, 2, 3]);
}

#[test]
fn scn_13_newleader_follows_the_whole_snapshot_and_all_entries() {
    let mut net = before_sync("SNAP", 13);
    net.keep_trace = true;
    net.form(1, &[2]);
    let bodies = net.bodies(1, 2);
    let at = |is: &dyn Fn(&Body) -> bool| bodies.iter().position(|body| is(body)).unwrap();
    let last_chunk = at(&|body| matches!(body, Body::Chunk(chunk) if chunk.last));
    let new_leader = at(&|body| matches!(body, Body::NewLeader { .. }));
    let sync = at(&|body| matches!(body, Body::Sync(_)));
    let first_entries = at(&|body| matches!(body, Body::Propose { .. }));
    assert!(sync < last_chunk && last_chunk < first_entries && first_entries < new_leader);
    assert_eq!(bodies.iter().filter(|body| matches!(body, Body::NewLeader { .. })).count(), 1);
    assert!(
        bodies.iter().filter(|body| matches!(body, Body::Chunk(_))).count() > 1,
        "the snapshot was sent in several chunks"
    );
}

#[test]
fn scn_14_crash_during_a_snapshot_keeps_the_old_state() {
    let mut net = before_sync("SNAP", 14);
    net.keep_trace = true;
    net.lead(1);
    net.follow(2, 1);
    net.until("a first chunk is stored", |net| {
        net.bodies(2, 1).iter().any(|body| matches!(body, Body::ChunkSaved { .. }))
    });
    net.crash(2);
    let disk = net.server(2).disk.clone();
    assert_eq!((disk.tip(), disk.snapshots.len()), (zx(1, 1), 0));
    net.start(2);
    net.step_down(1);
    net.start(3);
    net.run(Duration::from_millis(50));
    // Another leader still has the log and synchronises S2 with a DIFF.
    net.form(3, &[2]);
    assert_matches!(modes(&mut net, 3, 2)[..], [SyncMode::Diff(_)]);
    assert_same_history(&mut net, &[2, 3]);
}

#[test]
fn scn_18_promise_is_durable_before_it_is_sent() {
    let mut net = Net::new(3, 0, 18);
    net.disk_delay = Duration::from_millis(50);
    net.keep_trace = true;
    net.lead(1);
    net.follow(2, 1);
    net.until("the epoch is announced", |net| {
        net.bodies(1, 2).iter().any(|body| matches!(body, Body::LeaderInfo { .. }))
    });
    let epoch = net.zab(1).epoch().unwrap();
    assert_eq!(net.server(1).disk.accepted, epoch);
    net.until("S2 promises", |net| net.bodies(2, 1).iter().any(|body| matches!(body, Body::AckEpoch(_))));
    let epoch = net.zab(1).epoch().unwrap();
    assert_eq!(net.server(2).disk.accepted, epoch);
    // A power cut must not lead to a second use of the epoch.
    let used = net.zab(1).epoch().unwrap();
    net.crash_hard(1);
    net.step_down(2);
    net.form(2, &[3]);
    assert!(net.zab(2).epoch().unwrap() > used);
}

#[test]
fn scn_20_new_leader_starts_with_its_log_committed_and_delivered() {
    let mut net = Net::new(5, 0, 20);
    let all = log(&[(1, 1), (1, 2), (1, 3)]);
    net.start_with_log(1, 1, 1, &all);
    net.start_with_log(2, 1, 1, &all[..1]);
    assert_eq!(net.zab(1).delivered(), Zxid::ZERO, "entries that are only logged may still be removed");
    net.form(1, &[2, 3]);
    assert_eq!(net.ghost.committed.len(), 3);
    assert_same_history(&mut net, &[1, 2, 3]);
    net.follow(5, 1);
    net.until("a new server is synced", |net| net.zab(5).is_synced());
    assert_same_history(&mut net, &[5]);
}

#[test]
fn scn_33_exhausted_counter_starts_a_new_epoch_and_loses_nothing() {
    let mut net = Net::with(3, 0, 33, |config| config.last_counter = 5);
    net.form(1, &[2, 3]);
    let first = net.propose(1, 5);
    assert_eq!(net.zab(1).next_zxid(), None);
    assert!(net.zab(1).propose(bytes::Bytes::new()).is_err());
    net.until("the next epoch begins", |net| net.zab(1).next_zxid() == Some(zx(2, 1)));
    assert_eq!(net.zab(1).delivered(), first[4], "all entries of the old epoch are delivered");
    assert_eq!(net.commit(1, 1, &[1, 2, 3]), [zx(2, 1)]);
    for number in 1..=3 {
        assert!(
            net.server(number).ended.is_empty() && net.server(number).links_lost == 0,
            "S{number} keeps its role and its links"
        );
    }
    assert_same_history(&mut net, &[1, 2, 3]);
}

#[test]
fn next_epoch_does_not_repeat_an_earlier_snapshot() {
    let mut net = Net::with(3, 0, 36, |config| config.last_counter = 5);
    net.form(1, &[2, 3]);
    net.commit(1, 2, &[1, 2, 3]);
    net.snapshot(1);
    net.request_snapshot(3);
    net.until("S3 is synced again", |net| net.zab(3).is_synced());
    let lost = net.server(3).links_lost;
    net.propose(1, 3);
    net.until("the next epoch begins", |net| net.zab(1).next_zxid() == Some(zx(2, 1)));
    net.commit(1, 1, &[1, 2, 3]);
    assert_eq!(net.server(3).links_lost, lost, "S3 must keep its link, or its clients are disconnected");
}

#[test]
fn scn_33_last_counter_of_an_epoch_does_not_overflow() {
    let mut net = Net::new(3, 0, 34);
    let near = |counter: u32| entry(9, counter);
    // The log starts at a high counter of its epoch, after a snapshot.
    let snapshot = zx(9, u32::MAX - 3);
    let mut lineage = Lineage::default();
    lineage.push(EntryId { zxid: snapshot, leadership: near(1).leadership });
    for number in 1..=3 {
        net.crash(number);
        let disk = &mut net.server(number).disk;
        disk.accepted = crate::Epoch::new(9);
        disk.current = crate::Epoch::new(9);
        disk.log_start = snapshot;
        let before = vec![(snapshot, bytes::Bytes::from_static(b"all before"))];
        disk.snapshots.insert(snapshot, crate::codec::encode(&(&before, &lineage)).unwrap());
        disk.apply(LogOp::Append((0..3).map(|step| near(u32::MAX - 2 + step)).collect()));
        for entry in net.server(number).disk.log.clone() {
            net.record_proposed(&entry);
        }
        net.ghost.committed = before;
        net.start(number);
    }
    net.form(1, &[2, 3]);
    assert_eq!(net.zab(1).delivered(), zx(9, u32::MAX));
    assert_eq!(net.commit(1, 1, &[1, 2, 3]), [zx(10, 1)]);
}

#[test]
fn scn_33_no_server_leads_without_an_epoch_left() {
    let mut net = Net::new(1, 0, 35);
    net.start_with_log(1, u32::MAX, 7, &[]);
    net.lead(1);
    net.until("S1 gives up", |net| net.server(1).ended == [StepDownReason::EpochsExhausted]);
}

#[test]
fn scn_34_leader_that_hears_only_one_follower_steps_down() {
    let mut net = Net::new(5, 0, 34);
    net.form(1, &[2, 3, 4, 5]);
    for number in [3, 4, 5] {
        net.blocked.insert((sid(number), sid(1)));
    }
    let blocked_at = net.now;
    net.until("the leader steps down", |net| net.server(1).ended == [StepDownReason::QuorumLost]);
    let limit = net.server(1).config.sync_timeout + 2 * net.server(1).config.heartbeat;
    assert!(net.now.since(blocked_at) <= limit);
}

#[test]
fn returning_leader_rolls_back() {
    let mut net = Net::new(3, 0, 36);
    net.form(2, &[1, 3]);
    net.commit(2, 3, &[1, 2, 3]);
    net.isolate(2);
    let lost = net.propose(2, 1)[0];
    net.run(Duration::from_millis(20));
    assert_eq!(net.server(2).disk.tip(), lost);
    net.crash(2);
    net.heal();
    net.step_down(1);
    net.step_down(3);
    net.run(Duration::from_millis(20));
    net.form(3, &[1]);
    net.commit(3, 2, &[1, 3]);
    net.start(2);
    net.follow(2, 3);
    net.until("S2 is synced", |net| net.zab(2).is_synced());
    assert_eq!(rolled_back(&mut net, 2), [(lost, zx(1, 3))]);
    assert_eq!(net.zab(2).tip(), zx(2, 2));
    assert_same_history(&mut net, &[1, 2, 3]);
    assert!(net.ghost.committed.iter().all(|(zxid, _)| *zxid != lost), "no server delivered the lost entry");
}

#[test]
fn two_bids_for_one_epoch_do_not_share_a_promise() {
    let mut net = Net::new(5, 0, 37);
    // S5 chooses epoch 1 with S3 and S4, but S3 moves to S1 before S5 announces the epoch.
    net.lead(5);
    net.follow(4, 5);
    net.follow(3, 5);
    net.until("S5 chooses its epoch", |net| net.zab(5).epoch().is_some());
    net.keep_trace = true;
    net.lead(1);
    net.follow(2, 1);
    net.follow(3, 1);
    net.until("S3 promises", |net| net.bodies(3, 1).iter().any(|body| matches!(body, Body::AckEpoch(_))));
    assert_eq!(net.zab(1).epoch(), net.zab(5).epoch());
    net.follow(3, 5);
    net.until("S5 gives up", |net| net.server(5).ended == [StepDownReason::NoQuorum]);
    let already_given = net
        .bodies(3, 5)
        .into_iter()
        .any(|body| matches!(body, Body::AckEpoch(ack) if ack.promise == Promise::AlreadyGiven));
    assert!(already_given, "S3 reported its earlier promise");
}
