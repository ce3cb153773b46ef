use std::time::Duration;

use quorate::hooks::MemoryFault;
use quorate::peer::{Ensemble, MemberChange};
use quorate::types::ServerId;

use crate::checks::{Cluster, Replacement, ServerEvent};
use crate::env::disk::{self, OperationKind};
use crate::env::fault::describe_fault;
use crate::env::report::timeline::EntryKind;
use crate::world::connections::ClientLinks;
use crate::world::servers::{Listing, Machine};
use crate::{Actor, Failure, Fault, LinkFaults, Plan, World};

impl World {
    /// Applies a fault now. Some variants, such as [`Fault::Repair`], end an earlier fault.
    pub fn apply(&self, fault: Fault) {
        self.note(Actor::World, "fault", &[], || fault.to_string());
        self.inner().timeline.add(Actor::World, EntryKind::TracedFault, || describe_fault(&fault));
        if fault.changes_directory() {
            // Check the disks before the fault changes them, so that a write lost by a server is not blamed on the operator.
            let _reported_at_the_end = self.check_disks_keep_writes();
        }
        self.inner().reach.fault(fault);
        let done = match fault {
            Fault::Disconnect(process) => self.with_client_links(process, ClientLinks::disconnect),
            Fault::ExpireSession(process) => self.with_client_links(process, |links| links.set_blocked(true)),
            Fault::Reconnect(process) => self.with_client_links(process, |links| links.set_blocked(false)),
            Fault::ClientClockRate(process, rate) => {
                self.with_client_links(process, |links| links.clock.set_rate(rate))
            }
            Fault::Contend(process, recipe, duration) => self.contend(process, recipe, duration),
            Fault::Roam(duration) => {
                self.roam(duration);
                true
            }
            Fault::Ambush => {
                self.ambush();
                true
            }
            Fault::AmbushDisk(server) => {
                self.ambush_disk(server);
                true
            }
            Fault::Restart(server) => self.start(server),
            Fault::Bounce(server) => {
                let ran = self.stop(server);
                self.start(server) && ran
            }
            Fault::Configure(server, voters) => {
                self.configure(server, self.ensemble_of(voters));
                true
            }
            Fault::ChangeMembers(voters) => {
                self.change_members(MemberChange::replace_all(self.ensemble_of(voters)))
            }
            Fault::RemoveMembers(servers) => {
                let removed = self.ensemble_of(servers).voters();
                self.change_members(MemberChange::remove(removed.iter().map(|voter| voter.server)))
            }
            Fault::LoseList(server) => self.relist(server, Listing::OwnLine),
            Fault::Standalone(server) => self.relist(server, Listing::Standalone),
            Fault::DisconnectClients(server) => self.change_settings(server, |it| it.keeps_clients = false),
            Fault::AnswerBeforeLocalSync(server) => {
                self.change_settings(server, |it| it.answers_before_local_sync = true)
            }
            Fault::RestoreList(server) => self.relist(server, Listing::All),
            Fault::Format(server) => self.format(server),
            Fault::Backup(server) => self.back_up(server),
            Fault::Restore(server, of, min_epoch) => self.restore(server, of, min_epoch),
            Fault::Recover(server, min_epoch) => self.recover(server, min_epoch),
            Fault::Crash(server) => self.stop(server),
            Fault::RestartCleanly(server) => self.restart_cleanly(server),
            Fault::SlowDisk(server, delay) => {
                self.with_machine(server, |machine| machine.disk.set_sync_delay(delay)).is_some()
            }
            Fault::Pause(server) => {
                self.inner().executor().pause(Actor::Server(server));
                self.is_running(server)
            }
            Fault::Resume(server) => {
                let paused = self.inner().executor().is_paused(Actor::Server(server));
                self.inner().executor().resume(Actor::Server(server));
                paused
            }
            Fault::ClockJump(server, duration) => self.with_clock(server, |clock| clock.jump(duration)),
            Fault::ClockRate(server, rate) => self.with_clock(server, |clock| clock.set_rate(rate)),
            Fault::WallJump(server, millis) => self.with_clock(server, |clock| clock.jump_wall(millis)),
            other => self.apply_to_network(other).unwrap_or_else(|| self.apply_to_disk(other)),
        };
        if fault.changes_directory() {
            self.accept_disk_contents();
        }
        if done {
            self.count_fault(fault.name());
            self.inner().holders.fault(fault);
        }
    }

    /// Returns the ensemble in which server `n` votes if bit `n` of `voters` is set, and observes otherwise.
    fn ensemble_of(&self, voters: u64) -> Ensemble {
        let votes = |server: &ServerId| voters >> server.number() & 1 == 1;
        let servers = self.servers().into_iter().map(|server| server.id());
        let (voters, observers): (Vec<_>, Vec<_>) = servers.partition(votes);
        Ensemble::majority(voters).with_observers(observers)
    }

    /// Applies a network fault, and returns whether it had an effect. A fault between a server and itself has none.
    /// Returns `None` if `fault` is not a network fault.
    fn apply_to_network(&self, fault: Fault) -> Option<bool> {
        let network = self.network();
        match fault {
            Fault::Partition(a, b) => network.partition(a, b),
            Fault::PartitionOneway(from, to) => network.partition_oneway(from, to),
            Fault::Hold(from, to) => network.hold(from, to),
            Fault::Release(from, to) => network.release(from, to),
            Fault::Repair(a, b) => network.repair(a, b),
            Fault::Reset(a, b) => network.reset(a, b),
            Fault::Link(from, to, faults) => network.set_faults(from, to, faults),
            Fault::Impair(from, to, impairment) => network.impair(from, to, impairment),
            Fault::Record(server) => network.record(server),
            Fault::Replay(server) => network.replay(server),
            Fault::DropRate(rate) => self.change_links(|faults| faults.drop = rate),
            Fault::DuplicateRate(rate) => self.change_links(|faults| faults.duplicate = rate),
            Fault::Reorder(rate) => self.change_links(|faults| faults.reorder = rate),
            Fault::Latency(latency) => self.change_links(|faults| faults.latency = latency),
            _ => return None,
        }
        let (Fault::Partition(a, b)
        | Fault::PartitionOneway(a, b)
        | Fault::Hold(a, b)
        | Fault::Release(a, b)
        | Fault::Repair(a, b)
        | Fault::Reset(a, b)
        | Fault::Impair(a, b, _)
        | Fault::Link(a, b, _)) = fault
        else {
            return Some(true);
        };
        Some(a != b)
    }

    /// Schedules the faults of a plan, and applies its link faults at once. The world fails as
    /// [`Misused`](Failure::Misused) if the plan can hit nothing. A plan does not reach hosts.
    pub fn schedule(&self, plan: &Plan) {
        self.demand_servers("a plan", "use `chaos`");
        let is_host = |client| self.inner().timeline.lock().names.contains_key(&Actor::Client(client));
        let misses = |fault: &Fault| {
            fault.client().is_some_and(is_host)
                || fault.servers().any(|server| self.inner().ensemble.member(server).is_none())
        };
        if !plan.faults.is_empty() && plan.faults.iter().all(|(_, fault)| misses(fault)) {
            let what = "each fault of the plan names a host, or a server that the world lacks; use `chaos`";
            self.inner().checker().fail(Failure::Misused(what.to_owned()));
        }
        self.network().set_all_faults(plan.links);
        for (at, fault) in &plan.faults {
            let world = self.weak();
            let fault = *fault;
            self.inner().executor().at(*at, move || {
                if let Some(world) = world.upgrade() {
                    world.apply(fault);
                }
            });
        }
    }

    /// Applies a disk fault. Returns whether the caller must count it. Some faults, such as a power loss or an I/O
    /// error, return `false` because they are counted elsewhere, when they actually happen.
    fn apply_to_disk(&self, fault: Fault) -> bool {
        let mut rng = self.fork_rng();
        match fault {
            Fault::PowerLoss(server) => {
                // In half of the cases the power fails at one of the next four operations of the disk, or after 100 ms if
                // the disk has not reached that operation.
                let at = [disk::DiskFault::CrashBefore, disk::DiskFault::CrashAfter, disk::DiskFault::Torn];
                let at = usize::try_from(rng.below(6)).ok().and_then(|index| at.get(index).copied());
                match at {
                    Some(fault) if self.is_running(server) => {
                        let nth = rng.below(4);
                        self.with_machine(server, |machine| machine.fail_operation(nth, fault));
                        let world = self.weak();
                        let soon = self.now() + Duration::from_millis(100);
                        self.inner().executor().at(soon, move || {
                            // Do nothing if the planned fault has already happened, or was cancelled by a disk repair.
                            if let Some(world) = world.upgrade()
                                && world.with_machine(server, |machine| machine.is_fault_planned())
                                    == Some(true)
                            {
                                world.cut_power(server);
                            }
                        });
                    }
                    _ => self.cut_power(server),
                }
            }
            Fault::PowerLossOfAll => {
                for server in self.servers() {
                    self.cut_power(server.id());
                }
            }
            Fault::TornWrite(server) => {
                self.with_machine(server, |machine| {
                    machine.disk.fail_next(&[OperationKind::Write], disk::DiskFault::Torn)
                });
            }
            Fault::IoError(server) => {
                let writes = &[OperationKind::Write, OperationKind::Metadata];
                self.with_machine(server, |machine| machine.disk.fail_next(writes, disk::DiskFault::Error));
            }
            Fault::FsyncError(server) => {
                self.with_machine(server, |machine| {
                    machine.disk.fail_next(&[OperationKind::Sync], disk::DiskFault::Error)
                });
            }
            Fault::DiskFull(server, free_space) => {
                self.with_machine(server, |machine| machine.limit_free_space(free_space));
            }
            Fault::DiskHang(server) => return self.set_disk_hung(server, true),
            Fault::RepairDisk(server) => {
                self.with_machine(server, |machine| machine.repair());
                self.set_disk_hung(server, false);
            }
            Fault::BitFlip(server) => {
                return self.damage(server, |machine| machine.flip_bit(&mut rng)) == Some(true);
            }
            Fault::MemoryFlip(server) => return self.flip_memory(server, MemoryFault::Digest),
            Fault::WipeDisk(server) => {
                self.stop(server);
                return self.damage(server, Machine::wipe).is_some();
            }
            Fault::SwapDisks(a, b) => return self.swap_disks(a, b),
            Fault::CopyDirectory(server) => {
                // With a copy of a swapped disk, the server could never start again.
                if self.with_machine(server, |machine| machine.disk_owner == server) != Some(true) {
                    return false;
                }
                self.inner().checker().handle_event(self.now(), server, &ServerEvent::Copied);
                return self.with_machine(server, Machine::copy_directory).is_some();
            }
            Fault::RestoreDirectory(server) => {
                self.stop(server);
                return self.with_machine(server, |machine| machine.has_copy()) == Some(true)
                    && self.replace_directory(server, Replacement::OlderImage, Machine::restore_directory);
            }
            Fault::Unmount(server) => {
                self.stop(server);
                let done = self.with_machine(server, Machine::unmount) == Some(true);
                if done {
                    self.inner().checker().handle_event(self.now(), server, &ServerEvent::Unmounted);
                }
                return done;
            }
            Fault::Mount(server) => return self.mount(server),
            _ => {}
        }
        false
    }

    /// Flips a bit in a server's memory. Returns whether the server runs.
    pub(crate) fn flip_memory(&self, server: ServerId, fault: MemoryFault) -> bool {
        let node = self.with_machine(server, |machine| {
            machine.memory_damaged = machine.node.is_some();
            machine.node.clone()
        });
        let Some(node) = node.flatten() else { return false };
        self.inner().checker().handle_event(self.now(), server, &ServerEvent::Flipped);
        quorate::hooks::flip_bit(&node, fault);
        true
    }

    /// Makes a server's disk hang, or respond again. Returns whether the server exists.
    fn set_disk_hung(&self, server: ServerId, hung: bool) -> bool {
        // Call `set_hung` outside the world's lock, because a disk that responds again wakes its waiters.
        self.with_machine(server, |machine| machine.disk.clone()).map(|disk| disk.set_hung(hung)).is_some()
    }

    /// Stops two servers and swaps their disks. Returns whether the disks were swapped.
    fn swap_disks(&self, a: ServerId, b: ServerId) -> bool {
        // A new or replaced disk does not belong to any server yet. After a swap, the other server would accept that
        // disk as its own, and so lose the data that it had before.
        let own = |server| self.with_machine(server, |machine| machine.has_own_data()) == Some(true);
        if !own(a) || !own(b) {
            return false;
        }
        self.stop(a);
        self.stop(b);
        let disk = |server| self.with_machine(server, |machine| machine.disk_to_swap());
        let (Some((disk_a, owner_a)), Some((disk_b, owner_b))) = (disk(a), disk(b)) else { return false };
        disk_a.swap(&disk_b);
        self.with_machine(a, |machine| machine.disk_owner = owner_b);
        self.with_machine(b, |machine| machine.disk_owner = owner_a);
        a != b
    }

    /// Mounts a server's directory again. Does nothing if the server already votes with the data in the replacement
    /// directory, because discarding that data is like losing a disk. In a world with images of directories, it mounts the
    /// directory even then. Returns whether it mounted the directory.
    pub(crate) fn mount(&self, server: ServerId) -> bool {
        let checker = self.inner().checker();
        let votes =
            checker.with_cluster(|cluster| cluster.servers.get(&server).is_none_or(|view| !view.damaged));
        let unmounted = self.with_machine(server, |machine| machine.is_unmounted()) == Some(true);
        if !unmounted || votes && !checker.with_cluster(Cluster::has_images) {
            return false;
        }
        self.stop(server);
        checker.handle_event(self.now(), server, &ServerEvent::Mounted);
        self.with_machine(server, Machine::mount).is_some()
    }

    /// Gives a server its own disk back if another server has it.
    pub(crate) fn return_disk(&self, server: ServerId) {
        let holder = self.servers().into_iter().map(|holder| holder.id()).find(|holder| {
            self.with_machine(*holder, |machine| machine.disk_owner == server).unwrap_or(false)
        });
        if let Some(holder) = holder.filter(|holder| *holder != server) {
            self.swap_disks(server, holder);
        }
    }

    /// Cuts the power of the server's machine now, and cancels the planned faults of its disk.
    pub(crate) fn cut_power(&self, server: ServerId) {
        self.stop(server);
        self.count_fault("power_loss");
        let mut rng = self.fork_rng();
        self.with_machine(server, |machine| {
            machine.disk.clear_faults();
            machine.power_loss(&mut rng);
        });
    }

    /// Damages a server's disk. Does nothing if the disk was swapped and belongs to another server, because
    /// the disk's owner might not belong to the minority that is allowed to lose data.
    pub(super) fn damage<T>(&self, server: ServerId, damage: impl FnOnce(&mut Machine) -> T) -> Option<T> {
        if self.with_machine(server, |machine| machine.disk_owner == server) != Some(true) {
            return None;
        }
        self.inner().checker().handle_event(self.now(), server, &ServerEvent::Damaged);
        self.with_machine(server, damage)
    }

    fn is_running(&self, server: ServerId) -> bool {
        self.with_machine(server, |machine| machine.node.is_some()) == Some(true)
    }

    fn with_client_links(&self, process: u64, change: impl FnOnce(&ClientLinks)) -> bool {
        self.client_links(process).map(|links| change(&links)).is_some()
    }

    fn change_links(&self, change: impl Fn(&mut LinkFaults)) {
        let servers = self.servers();
        for a in &servers {
            for b in &servers {
                let mut faults = self.network().faults(a.id(), b.id());
                change(&mut faults);
                self.network().set_faults(a.id(), b.id(), faults);
            }
        }
    }

    /// Changes a server's clock. Returns whether the server exists.
    pub(crate) fn with_clock(&self, server: ServerId, change: impl FnOnce(&crate::SimClock)) -> bool {
        // Call `change` outside the world's lock, because a change of the clock wakes its sleepers.
        self.with_machine(server, |machine| machine.clock.clone()).map(|clock| change(&clock)).is_some()
    }
}
