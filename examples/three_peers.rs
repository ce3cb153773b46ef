//! Three `Peer`s elect a leader and commit a write, in one loop. They need no thread, file, clock or entropy, so this also runs as
//! WebAssembly.

use std::collections::VecDeque;
use std::error::Error;
use std::time::Duration;

use futures::FutureExt as _;
use quorate::peer::{
    ClientRequest, Ensemble, Input, Output, Peer, PeerConfig, PeerEvent, Request, SessionRequest,
};
use quorate::storage::{MemoryStorage, Storage};
use quorate::types::{ClientId, Now, Write};
use quorate::{Acl, ClusterId, CreateMode, ServerId, Time, WallTime, Zxid};

fn main() -> Result<(), Box<dyn Error>> {
    let (ids, client) = ([1, 2, 3].map(ServerId::new), ClientId::new(1));
    let mut now = Now { time: Time::ZERO, wall: WallTime::from_millis(0) };
    let mut peers = Vec::new();
    for id in ids {
        // In production, the seed is fresh entropy.
        let config = PeerConfig::new(ClusterId::new(1), id, Ensemble::majority(ids), [id.number() as u8; 32]);
        let empty = MemoryStorage::new().recover().now_or_never().ok_or("memory never waits")??;
        peers.push(Peer::new(config, empty, None, now)?);
    }

    let (mut inputs, mut written) = (VecDeque::<(ServerId, Input)>::new(), None);
    while written.is_none_or(|zxid| peers.iter().any(|peer| peer.status(now).applied < zxid)) {
        assert!(now.time < Time::from_millis(10_000), "the write was not committed");
        match inputs.pop_front() {
            Some((to, input)) => peers[to.number() as usize - 1].handle_input(now, input),
            None => {
                now.time += Duration::from_millis(1);
                peers.iter_mut().for_each(|peer| peer.handle_timeout(now));
            }
        }
        for (from, peer) in ids.into_iter().zip(&mut peers) {
            while let Some(output) = peer.poll_output() {
                match output {
                    Output::Send { to, message, .. } => {
                        inputs.push_back((to, Input::Message { from, message }))
                    }
                    // These peers never restart. A real host stores the batch first.
                    Output::Persist { id, .. } => inputs.push_back((from, Input::Persisted(id))),
                    Output::Event(PeerEvent::Serving { .. }) if from == ids[0] => {
                        let session = SessionRequest {
                            resume: None,
                            timeout_millis: 10_000,
                            last_seen: Zxid::ZERO,
                            identities: Vec::new(),
                            accepts_read_only: false,
                        };
                        inputs.push_back((from, Input::Connect(client, session)));
                    }
                    Output::Connected(_) => {
                        let write = Write::Create {
                            path: "/hello".into(),
                            data: None,
                            acl: Acl::open(),
                            mode: CreateMode::PERSISTENT,
                        };
                        let request = Request::Write { write, number: None };
                        inputs.push_back((from, Input::Request(ClientRequest { client, tag: 1, request })));
                    }
                    Output::Reply(reply) => written = Some(reply.result.map(|_| reply.zxid)?),
                    Output::Halt(reason) => return Err(reason.into()),
                    _ => {}
                }
            }
        }
    }
    println!(
        "server {} leads, and all three have the write",
        peers[0].status(now).leader.ok_or("nobody leads")?
    );
    Ok(())
}
