//! A whole host for `Peer`: three servers elect a leader and commit a write, and one of them crashes and restarts from its storage.
//! They need no thread, file, clock or entropy, so this also runs as WebAssembly.

use std::collections::{BTreeMap, VecDeque};
use std::error::Error;

use futures::FutureExt as _;
use quorate::peer::{
    ClientRequest, Delivery, DeliveryBatch, Ensemble, Input, Output, Peer, PeerConfig, Request,
    SessionRequest,
};
use quorate::storage::{MemoryStorage, Storage, perform};
use quorate::types::{ClientId, Now, Write};
use quorate::{Acl, ClusterId, CreateMode, ServerId, Time, Zxid};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const IDS: [ServerId; 3] = [ServerId::new(1), ServerId::new(2), ServerId::new(3)];
const CLIENT: ClientId = ClientId::new(1);

fn main() -> Result<()> {
    let mut host = Host::default();
    IDS.into_iter().try_for_each(|id| host.start(id))?;
    host.run_until(|host| host.peers.values().all(|peer| peer.why_not_serving(host.now).is_none()))?;
    let leader =
        host.peers[&IDS[0]].status(host.now).and_then(|status| status.leader).ok_or("nobody leads")?;

    let session = SessionRequest {
        resume: None,
        timeout_millis: 10_000,
        last_seen: Zxid::ZERO,
        identities: Vec::new(),
        accepts_read_only: false,
    };
    host.inputs.push_back((leader, Input::Connect(CLIENT, session)));
    host.run_until(|host| host.written.is_some())?;
    println!("server {leader} leads, and has committed the write");

    // A crash loses the peer and its inputs. Only its storage remains.
    host.peers.remove(&leader);
    host.inputs.retain(|(to, _)| *to != leader);
    host.run_until(|host| {
        let mut leaders = host.peers.values().map(|peer| peer.status(host.now)?.leader);
        leaders.all(|new| new.is_some_and(|new| new != leader))
    })?;
    println!("it has crashed, and the others have a new leader");

    host.start(leader)?;
    host.run_until(|host| host.peers[&leader].why_not_serving(host.now).is_none())?;
    assert!(host.peers[&leader].status(host.now).map(|status| status.applied) >= host.written);
    println!("it has restarted, and still has the write");
    Ok(())
}

/// The network, the disks and the clock of all three servers.
#[derive(Default)]
struct Host {
    now: Now,
    peers: BTreeMap<ServerId, Peer>,
    disks: BTreeMap<ServerId, MemoryStorage>,
    inputs: VecDeque<(ServerId, Input)>,
    starts: u8,
    written: Option<Zxid>,
}

impl Host {
    fn start(&mut self, id: ServerId) -> Result<()> {
        // Each start needs its own seed. In production, that is fresh entropy.
        self.starts += 1;
        let mut config = PeerConfig::new(ClusterId::new(1), id, Ensemble::majority(IDS), [self.starts; 32]);
        // A storage on a real disk cannot tell a first start from a loss of its data. With this, all voters must be empty.
        config.set_founds_when_all_are_new(true);
        let disk = self.disks.entry(id).or_default();
        let recovered = at_once(disk.recover())??;
        self.peers.insert(id, Peer::new(config, recovered, self.now)?);
        self.carry_out(id)
    }

    fn run_until(&mut self, is_done: impl Fn(&Self) -> bool) -> Result<()> {
        while !is_done(self) {
            assert!(self.now.time < Time::from_millis(60_000), "the servers make no progress");
            let id = if let Some((to, input)) = self.inputs.pop_front() {
                // A message to a server that is down is lost.
                let Some(peer) = self.peers.get_mut(&to) else { continue };
                peer.handle_input(self.now, input);
                to
            } else {
                // A real host sleeps until the next timeout. This one moves its clock there.
                let timeouts =
                    self.peers.iter_mut().filter_map(|(id, peer)| Some((peer.poll_timeout()?, *id, peer)));
                let (time, id, peer) = timeouts.min_by_key(|(time, ..)| *time).ok_or("nothing is due")?;
                self.now.time = self.now.time.max(time);
                peer.handle_timeout(self.now);
                id
            };
            self.carry_out(id)?;
        }
        Ok(())
    }

    fn carry_out(&mut self, id: ServerId) -> Result<()> {
        let (peer, disk) = (self.peers.get_mut(&id).ok_or("the server is down")?, &self.disks[&id]);
        while let Some(output) = peer.poll_output() {
            match output {
                Output::Store(task) => {
                    self.inputs.push_back((id, Input::Stored(at_once(perform(disk, task))??)))
                }
                Output::Send { to, message, .. } => {
                    self.inputs.push_back((to, Input::Message { from: id, message }))
                }
                Output::Deliver(_, DeliveryBatch::One(Delivery::Connected(_))) => {
                    self.inputs.push_back((id, Input::Request(create("/hello"))))
                }
                Output::Deliver(_, DeliveryBatch::One(Delivery::Reply(reply))) => {
                    self.written = Some(reply.result.map(|_| reply.zxid)?)
                }
                Output::Halt(reason) => return Err(reason.into()),
                _ => {}
            }
        }
        Ok(())
    }
}

fn create(path: &str) -> ClientRequest {
    let write =
        Write::Create { path: path.into(), data: None, acl: Acl::open(), mode: CreateMode::PERSISTENT };
    ClientRequest { client: CLIENT, tag: 1, request: Request::Write { write, number: None } }
}

/// Returns the result of a storage in memory, which never waits.
fn at_once<T>(call: impl Future<Output = T>) -> Result<T> {
    Ok(call.now_or_never().ok_or("the storage waits")?)
}
