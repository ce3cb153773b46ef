//! Three ZAB state machines in memory on one thread, without disks and network.

use std::hint::black_box;

use bytes::Bytes;
use quorate::types::{DiskState, Epoch, Lineage, Recovered, SeededRng, ServerId, Time, Zxid};
use quorate::zab::{Zab, ZabConfig, ZabOutput};

/// Three ZAB state machines.
pub struct Trio {
    servers: Vec<Zab>,
    now: Time,
    delivered: usize,
}

impl Trio {
    /// Starts the servers: server 1 leads, 2 and 3 follow.
    pub fn start() -> Self {
        let ids = [1, 2, 3].map(ServerId::new);
        let recovered = Recovered {
            accepted_epoch: Epoch::ZERO,
            current_epoch: Epoch::ZERO,
            membership: Default::default(),
            committed: Zxid::ZERO,
            epoch_ends: Vec::new(),
            snapshot: None,
            log_start: Zxid::ZERO,
            log: Vec::new(),
            disk_state: DiskState::Intact,
        };
        let servers = ids.map(|id| {
            let mut config = ZabConfig::majority(id, ids);
            config.window = 256;
            Zab::new(config, recovered.clone(), Lineage::default(), SeededRng::seed_from_u64(id.number()))
        });
        let mut trio = Self { servers: servers.into(), now: Time::from_millis(1), delivered: 0 };
        trio.servers[0].lead(trio.now);
        trio.servers[1].follow(trio.now, ids[0]);
        trio.servers[2].follow(trio.now, ids[0]);
        trio.run();
        assert!(trio.servers[0].is_established() && trio.servers[1].is_synced());
        trio
    }

    /// Handles outputs and timeouts until no server has an output or a timeout that is due immediately.
    pub fn run(&mut self) {
        loop {
            let mut idle = true;
            let soon = self.now + std::time::Duration::from_micros(1);
            for server in &mut self.servers {
                if server.poll_timeout().is_some_and(|due| due <= soon) {
                    idle = false;
                    self.now = soon;
                    server.handle_timeout(self.now);
                }
            }
            for at in 0..3 {
                while let Some(output) = self.servers[at].poll_output() {
                    idle = false;
                    match output {
                        ZabOutput::Persist { id, op } => {
                            black_box(op);
                            self.servers[at].handle_persisted(self.now, id);
                        }
                        ZabOutput::Send { to, message, .. } => {
                            let from = ServerId::new(at as u64 + 1);
                            self.servers[to.number() as usize - 1].handle_message(self.now, from, message);
                        }
                        ZabOutput::Deliver { zxid, payload } => {
                            black_box((zxid, payload));
                            self.delivered += 1;
                        }
                        other => drop(black_box(other)),
                    }
                }
            }
            if idle {
                return;
            }
        }
    }

    /// Proposes `payload` `batch` times, and runs until all servers have delivered it.
    pub fn commit(&mut self, batch: u64, payload: &Bytes) {
        let before = self.delivered;
        for _ in 0..batch {
            self.servers[0].propose(payload.clone()).expect("server 1 leads");
        }
        self.run();
        assert_eq!(self.delivered - before, 3 * batch as usize);
    }
}
