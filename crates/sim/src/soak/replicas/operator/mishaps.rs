//! The steps in which the host of a whole service misbehaves. They run only in calm worlds, so the quorum must outlast each.

use std::pin::pin;

use futures::future::{join, join_all, select};

use quorate::peer::{Detail, EnsembleProblem};
use quorate::{ErrorCode, Node};

use super::super::demands;
use super::super::draws::{millis, pick, seconds};
use super::super::program::add_replica;
use super::super::replica::{Flaw, Order};
use super::super::service::{DIR, Service};
use super::{Operator, end, remove};
use crate::soak::deployment::Deployment as _;

impl Operator<'_> {
    pub(super) async fn mishap(&mut self) {
        match self.rng.below(6) {
            0 => self.try_a_broken_canary().await,
            1 => self.roll_out_a_failing_release().await,
            2 => self.scale_down_to_slow_takers().await,
            3 => self.fill_disks_with_log().await,
            4 => self.hang_a_disk().await,
            _ => self.fill_disks_with_files().await,
        }
    }

    /// Starts a replica whose set-up never returns. It must keep no shards.
    async fn try_a_broken_canary(&mut self) {
        let service = self.service;
        let flaw = pick(&mut self.rng, [Flaw::SetUpHangs, Flaw::SetUpPanics]);
        self.begin("broken_canary", format!("{flaw:?}"));
        let canary = add_replica(service);
        service.with(canary, |replica| replica.flaw = Some(flaw));
        service.world.sleep(demands::with_names(service, seconds(4))).await;
        demands::shards_are_served(service, seconds(10)).await;
        remove(service, canary, Order::Stop).await;
        service.with(canary, |replica| replica.flaw = None);
    }

    /// Replaces all replicas at once by some that fail one after the other. These keep their directories, and get a correction.
    async fn roll_out_a_failing_release(&mut self) {
        let service = self.service;
        let (old, new) = self.surge("failing_release").await;
        for index in new.iter() {
            service.with(*index, |replica| replica.flaw = Some(Flaw::TaskFails));
        }
        let signalled = service.world.now();
        join_all(old.iter().map(|index| remove(service, *index, Order::Stop))).await;
        // With slow names, the new replicas can exit before the leader learns that all others stop. A voter then waits in vain.
        let has_waited_in_vain = service.conditions.name_latency >= seconds(1)
            && service.world.now().since(signalled) >= seconds(25);
        self.sleep_up_to(seconds(20)).await;
        for index in new {
            service.on_host(index, crate::Host::crash);
            service.with(index, |replica| {
                replica.flaw = None;
                replica.begin_process(service.world.now());
            });
            service.on_host(index, crate::Host::restart);
        }
        service.note_mishap();
        if !has_waited_in_vain {
            demands::quorum_is_left(service);
        }
    }

    /// Ends all old replicas at once, while the new ones are too busy to take their votes.
    async fn scale_down_to_slow_takers(&mut self) {
        let service = self.service;
        let (old, new) = self.surge("slow_takers").await;
        let busy = async {
            for index in new.iter() {
                service.pause(*index);
            }
            service.world.sleep(millis(self.rng.below(12_000))).await;
            for index in new.iter() {
                service.heal(*index);
            }
        };
        join(busy, join_all(old.iter().map(|index| remove(service, *index, Order::Stop)))).await;
        demands::quorum_is_left(service);
    }

    /// Adds as many replicas as there are voters, for a mishap. Returns the old and the new ones.
    async fn surge(&mut self, step: &'static str) -> (Vec<usize>, Vec<usize>) {
        let old = self.shuffled();
        let voters = self.service.lock().voters;
        let new: Vec<_> = (0..voters).map(|_| add_replica(self.service)).collect();
        self.await_ready(&new).await;
        self.begin(step, format!("{old:?} to {new:?}"));
        self.service.note_mishap();
        (old, new)
    }

    /// Overwrites one node with three times what the disks have room for.
    async fn fill_disks_with_log(&mut self) {
        let (service, Some(node)) = (self.service, self.nodes().pop()) else { return };
        // No purge helps a disk on which the state itself has no room.
        let state_len = node.inspect(Detail::Counts).await.unwrap_or_default().data_size;
        let room = 60_000 + 8 * state_len + self.rng.below(100_000);
        self.begin("log_fills_disks", format!("{room} bytes"));
        limit_disks(service, &service.desired(), Some(room));
        let writes = async {
            for _ in 0..3 * room / VALUE_LEN {
                while self.is_refused("/cursor").await {
                    service.world.sleep(seconds(1)).await;
                }
                // A disk that stalls saves no snapshot. The others would write all that it has room for within two seconds.
                let clients: Vec<_> =
                    service.lock().replicas.iter().filter_map(|it| it.process.handle.client().ok()).collect();
                let synced = join_all(clients.iter().map(|client| client.sync().into_future()));
                service.world.timeout(seconds(2), synced).await;
                service.world.sleep(millis(20)).await;
            }
        };
        if service.world.timeout(seconds(120), writes).await.is_none() {
            service.violated("DisksRecover", "the log has filled the disks, and they stay full");
        }
        self.free_disks().await;
    }

    /// Leaves the disks no room, and adds data until that is refused. That must be a problem, and end no replica.
    async fn fill_disks_with_files(&mut self) {
        let service = self.service;
        self.begin("full_disks", String::new());
        let replicas = service.desired();
        // The other files take what a purge frees, to the end. Otherwise some disks get room, and one that alone is full stops its server.
        let keep_full = async {
            loop {
                limit_disks(service, &replicas, Some(0));
                service.world.sleep(millis(20)).await;
            }
        };
        select(pin!(keep_full), pin!(self.use_full_disks())).await;
        self.free_disks().await;
    }

    async fn use_full_disks(&mut self) {
        let service = self.service;
        while !self.is_refused(&format!("/data-{}", service.world.now().as_micros())).await {
            service.world.sleep(millis(20)).await;
        }
        let nodes = self.nodes();
        let mut problems = join_all(nodes.iter().map(Node::problems)).await.into_iter().flatten().flatten();
        if !problems.any(|problem| matches!(problem, EnsembleProblem::DiskFull { .. }))
            && self.is_refused("/cursor").await
        {
            service.violated("DisksRecover", "writes are refused, and no replica reports a full disk");
        }
        // Its set-up must wait for the disks.
        self.scale_up();
        self.sleep_up_to(seconds(10)).await;
    }

    /// Lets a disk hang. That must be a problem, and its replica must still end in time.
    async fn hang_a_disk(&mut self) {
        let (service, Some(index)) = (self.service, self.dispensable()) else { return };
        let Some(node) = service.with(index, |replica| replica.process.handle.node().ok()) else { return };
        self.begin("hung_disk", format!("{index}"));
        service.on_host(index, |host| host.disk(DIR).set_hung(true));
        service.world.sleep(seconds(8)).await;
        let problems = node.problems().await.unwrap_or_default();
        if !problems.iter().any(|problem| matches!(problem, EnsembleProblem::DiskHangs { .. })) {
            service.violated("DisksRecover", "a disk hangs, and its replica does not report that");
        }
        service.note_mishap();
        end(service, index, Order::Stop).await;
        service.on_host(index, |host| host.disk(DIR).set_hung(false));
        service.note_mishap();
        service.revive(index);
    }

    fn nodes(&self) -> Vec<Node> {
        let state = self.service.lock();
        state
            .replicas
            .iter()
            .filter(|it| it.host.is_running())
            .filter_map(|it| it.process.handle.node().ok())
            .collect()
    }

    /// Writes a node, and returns whether full disks have refused that.
    async fn is_refused(&self, path: &str) -> bool {
        let client =
            self.service.lock().replicas.iter().find_map(|replica| replica.process.handle.client().ok());
        let Some(client) = client else { return false };
        client.put(path, [7; VALUE_LEN as usize]).await.is_err_and(|error| error.is(ErrorCode::DiskFull))
    }

    /// Gives all disks room, and waits until the servers have noticed.
    async fn free_disks(&self) {
        limit_disks(self.service, &self.service.desired(), None);
        self.service.world.sleep(seconds(11)).await;
    }
}

/// Gives the disk of each of these replicas this much room beyond its files and its reserve.
fn limit_disks(service: &Service, replicas: &[usize], room: Option<u64>) {
    for index in replicas {
        let disk = service.with(*index, |replica| replica.host.disk(DIR));
        let files = disk.files();
        if room.is_some() && files.iter().all(|name| name != "reserve") {
            continue;
        }
        let used: usize =
            files.iter().filter_map(|name| disk.contents(name)).map(|contents| contents.len()).sum();
        disk.limit(room.map(|room| used as u64 + room));
    }
}

/// The length of the values that fill a disk, in bytes.
const VALUE_LEN: u64 = 1_500;
