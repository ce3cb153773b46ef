//! Tests in which operators mishandle the directories of servers: they empty them, restore older copies in full or in
//! part, or delete the file `conflict`. They do so on any number of servers and in any order. This can lose more data
//! than a quorum tolerates. The tests check that the servers never delete the last copy of an acknowledged write. Each
//! surviving write must be served, or kept where the operator can find it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate::storage::RecoveryPolicy;
use quorate::types::{SeededRng, ServerId};

use crate::env::disk::SimDisk;
use crate::{Fault, SimServer, StorageConfig, World, WorldConfig};

/// The files of a directory: names and contents.
type Directory = Vec<(String, Vec<u8>)>;

struct Operators {
    world: World,
    rng: SeededRng,
    copies: BTreeMap<ServerId, Directory>,
    done: Vec<String>,
}

impl Operators {
    fn new(seed: u64) -> Self {
        // As in the server program, damaged data is not repaired automatically, but left to an operator.
        let files = StorageConfig { recovery: RecoveryPolicy::Strict, ..StorageConfig::default() };
        let mut config = WorldConfig { files, ..WorldConfig::default() };
        config.limits.snapshot_every = 20;
        let world = World::with(seed, config);
        world.inner().checker().disable();
        let rng = SeededRng::seed_from_u64(seed);
        Self { world, rng, copies: BTreeMap::new(), done: Vec::new() }
    }

    /// Keeps sending writes for `duration`. Returns the number of acknowledged writes.
    async fn write(&self, duration: Duration) -> usize {
        let before = self.world.inner().ledger.len();
        let end = self.world.now() + duration;
        self.world.write_to_ledger_with(|| self.world.client(), Duration::from_millis(40), end).await;
        self.world.inner().ledger.len() - before
    }

    fn directory(&self, server: &SimServer) -> Directory {
        let read = |disk: &SimDisk| {
            let files = disk.files().into_iter();
            files.map(|name| (name.clone(), disk.contents(&name).unwrap())).collect()
        };
        self.world.with_machine(server.id(), |machine| read(&machine.disk)).unwrap()
    }

    /// Returns the acknowledged writes that are on at least one disk.
    fn writes_on_disks(&self) -> BTreeSet<u32> {
        self.world.writes_on_disks(|_, _| true)
    }

    /// Replaces the files whose names match `which`, on a stopped server.
    fn put(&self, server: &SimServer, directory: &Directory, which: impl Fn(&str) -> bool) {
        let replace = |disk: &SimDisk| {
            for name in disk.files().iter().filter(|name| which(name)) {
                disk.lose_file(name);
            }
            for (name, bytes) in directory.iter().filter(|(name, _)| which(name)) {
                disk.put_file(name, bytes);
            }
        };
        self.world.with_machine(server.id(), |machine| replace(&machine.disk)).unwrap();
    }

    /// Applies a random action of an operator to a stopped server.
    fn act(&mut self, server: &SimServer) {
        let number = server.id();
        let copy = self.copies.get(&number).cloned();
        let action = self.rng.below(6);
        let done = match (action, copy) {
            (0 | 1, Some(copy)) => {
                self.put(server, &copy, |_| true);
                "restored from an older copy"
            }
            (2, Some(copy)) => {
                self.put(server, &copy, |name| !name.starts_with("snapshot"));
                "restored from an older copy, except for its snapshots"
            }
            (3, _) => {
                self.world.apply(Fault::WipeDisk(number));
                "empty, and waits for data from a leader"
            }
            (4, _) => {
                self.put(server, &Vec::new(), |name| name == "conflict");
                "without the file `conflict`"
            }
            _ => "unchanged",
        };
        self.done.push(format!("S{number} is {done}"));
    }

    /// Stops some servers, changes their directories, and starts all servers in a random order.
    async fn round(&mut self) {
        let mut servers = self.world.servers();
        for index in (1..servers.len()).rev() {
            servers.swap(index, self.rng.below(index as u64 + 1) as usize);
        }
        let count = self.rng.below(servers.len() as u64 + 1) as usize;
        if self.rng.chance(1, 2) {
            self.copies = servers.iter().map(|server| (server.id(), self.directory(server))).collect();
            self.done.push("all directories are copied".to_owned());
            self.write(Duration::from_secs(2)).await;
        }
        let all_stop = self.rng.chance(1, 3);
        for server in servers.iter().take(if all_stop { 3 } else { count }) {
            server.crash();
        }
        for server in servers.iter().take(count) {
            self.act(server);
        }
        for server in &servers {
            let pause = [0, 0, 300, 8_000][self.rng.below(4) as usize];
            self.world.sleep(Duration::from_millis(pause)).await;
            server.restart();
            self.done.push(format!("S{} starts after {pause} ms", server.id()));
        }
    }
}

fn run(seed: u64) {
    let mut operators = Operators::new(seed);
    let world = operators.world.clone();
    let outcome = world.run(async {
        operators.write(Duration::from_secs(3)).await;
        for _ in 0..5 {
            operators.round().await;
            let on_disks = operators.writes_on_disks();
            operators.write(Duration::from_secs(2)).await;
            operators.world.sleep(Duration::from_secs(6)).await;
            let lost: Vec<_> = on_disks.difference(&operators.writes_on_disks()).copied().collect();
            let ended: Vec<_> = operators.world.servers().iter().map(SimServer::exit_reason).collect();
            assert!(
                lost.is_empty(),
                "seed {seed}: {} of {} acknowledged writes are no longer on any disk, the first is {:?}\n{}\n{ended:#?}",
                lost.len(),
                on_disks.len(),
                lost.first(),
                operators.done.join("\n"),
            );
            operators.world.accept_disk_contents();
            let served_or_kept = operators.world.check_writes_served_or_kept().await;
            assert_eq!(served_or_kept, Ok(()), "seed {seed}:\n{}", operators.done.join("\n"));
        }
    });
    world.end();
    outcome.unwrap();
}

/// Runs 6 seeds, or as many as `QUORATE_SEEDS` specifies.
#[test]
fn acknowledged_writes_stay_on_a_disk_whatever_happens_to_directories() {
    let seeds = std::env::var("QUORATE_SEEDS").ok().and_then(|seeds| seeds.parse().ok()).unwrap_or(6);
    for seed in 0..seeds {
        run(seed);
    }
}

#[test]
fn ensemble_in_which_no_server_has_data_reports_it() {
    let operators = Operators::new(9);
    let world = operators.world.clone();
    world
        .run(async {
            world.leader().await;
            for server in world.servers() {
                server.wipe_disk();
            }
            for server in world.servers() {
                server.restart();
            }
            world.sleep(Duration::from_secs(5)).await;
            for server in world.servers() {
                let missing =
                    server.status().and_then(|status| status.missing).expect("the server looks for a leader");
                assert_eq!(missing.without_data.len(), 3, "{missing}");
            }
        })
        .unwrap();
    world.end();
}
