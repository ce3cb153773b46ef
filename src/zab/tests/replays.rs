//! The network repeats a learner's messages after the leader has dropped their link.

use std::time::Duration;

use crate::types::{SeededRng, Zxid};
use crate::zab::{Body, Zab, ZabEvent, ZabMessage};

use super::net::{Net, sid};

/// Lets server 1 lead server 2, and then drop their link unnoticed. Returns what server 2 has sent.
fn drop_link(net: &mut Net) -> Vec<ZabMessage> {
    net.keep_trace = true;
    net.crash(3);
    net.form(1, &[2]);
    net.run(Duration::from_millis(300));
    net.loses = |body| matches!(body, Body::Reset | Body::Propose { .. });
    let now = net.now;
    net.zab(1).handle_peer_gone(now, sid(2));
    net.drain(1);
    let sent = net.trace.iter().filter(|(from, to, _)| (*from, *to) == (sid(2), sid(1)));
    sent.map(|(_, _, message)| message.clone()).collect()
}

#[test]
fn repeated_handshake_commits_nothing_and_accuses_nobody() {
    for is_learner_alive in [true, false] {
        let mut net = Net::new(3, 0, 70);
        let sent = drop_link(&mut net);
        if !is_learner_alive {
            net.crash(2);
        }
        net.propose(1, 1);
        for message in sent {
            net.inject(sid(2), sid(1), message);
            net.run(Duration::from_millis(2));
        }
        assert_eq!(net.zab(1).committed(), Zxid::ZERO);
        assert!(!net.server(1).events.iter().any(|event| matches!(event, ZabEvent::Misbehaved { .. })));
    }
}

#[test]
fn server_that_restarts_with_the_same_seed_joins_again() {
    let mut net = Net::new(3, 0, 71);
    net.form(1, &[2, 3]);
    for _ in 0..3 {
        net.crash(2);
        let now = net.now;
        net.zab(1).handle_peer_gone(now, sid(2));
        net.drain(1);
        net.run(Duration::from_millis(1));
        net.start(2);
        let server = net.server(2);
        let recovered = server.disk.recover();
        let (_, (_, lineage)) = server.disk.newest_snapshot();
        server.zab = Some(Zab::new(server.config.clone(), recovered, lineage, SeededRng::seed_from_u64(1)));
        let began = net.now;
        net.follow(2, 1);
        net.until("S2 is synced", |net| net.zab(2).is_synced());
        assert!(net.now.since(began) < Duration::from_millis(20), "its first Join was not accepted");
        net.commit(1, 1, &[1, 2, 3]);
    }
}

#[test]
fn answers_to_an_earlier_bid_on_the_same_link_confirm_nothing() {
    let mut net = Net::new(3, 0, 72);
    net.keep_trace = true;
    net.crash(3);
    // The first bid gets a Join and answers to its heartbeats, but the learner hears neither of its epoch nor of its end.
    net.loses = |body| !matches!(body, Body::Join(_) | Body::Ping { .. } | Body::Pong { .. });
    net.server(1).config.heartbeat = Duration::from_millis(5);
    net.crash(1);
    net.start(1);
    net.lead(1);
    net.follow(2, 1);
    net.run(Duration::from_millis(47));
    let old: Vec<_> =
        net.trace.iter().filter(|(from, ..)| *from == sid(2)).map(|sent| sent.2.clone()).collect();
    net.lead(1);
    net.loses = |_| false;
    net.inject(sid(2), sid(1), old[0].clone());
    net.until("S2 is synced", |net| net.zab(2).is_synced());
    assert!(net.trace.iter().all(|(.., message)| message.link == old[0].link), "the link was replaced");

    net.crash(2);
    let now = net.now;
    net.zab(1).confirm(now);
    net.drain(1);
    let pongs: Vec<_> = old.into_iter().filter(|sent| matches!(sent.body, Body::Pong { .. })).collect();
    assert!(pongs.len() > 4);
    for pong in pongs {
        net.inject(sid(2), sid(1), pong);
    }
    net.run(Duration::from_millis(2));
    assert_eq!(net.server(1).confirmed, []);
}
