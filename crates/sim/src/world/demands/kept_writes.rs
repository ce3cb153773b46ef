//! Checks worlds in which operators damage more data directories than a quorum tolerates: on any number of servers, the
//! directory is not mounted, is empty, or is an older copy. Even then, the servers must never delete the last copy of an
//! acknowledged write. At the end of the run, each surviving write must be visible to clients, or kept where an operator
//! can find it.

use std::collections::BTreeSet;
use std::io::BufRead as _;
use std::time::Duration;

use quorate::client::{Client, ClientError};
use quorate::hooks;
use quorate::types::{ServerId, Time};

use crate::checks::LedgerState;
use crate::{Failure, World};

impl World {
    /// Creates numbered nodes until `end`, and records the acknowledged ones in the ledger.
    pub(crate) async fn write_to_ledger(&self, end: Time) {
        self.write_to_ledger_with(|| self.client(), Duration::from_millis(5), end).await;
    }

    /// Spawns a writer for each server, which writes to the ledger through that server until `end`. So every ensemble that
    /// serves has to acknowledge writes.
    pub(crate) fn write_at_each_server(&self, end: Time) {
        for server in self.servers() {
            let world = self.clone();
            let process = self.process();
            self.spawn(async move {
                let connect = || process.client_of(&[server.id()], world.client_options());
                world.write_to_ledger_with(connect, Duration::from_millis(150), end).await;
            });
        }
    }

    /// Writes to the ledger with the clients of `connect`, and waits for `pause` after each write.
    pub(crate) async fn write_to_ledger_with(
        &self,
        connect: impl Fn() -> Client,
        pause: Duration,
        end: Time,
    ) {
        let ledger = &self.inner().ledger;
        let mut client = connect();
        while self.now() < end {
            let number = {
                let mut state = ledger.0.lock();
                state.next += 1;
                state.next
            };
            let write = async { client.create(format!("/w-{number:08}"), "").await };
            match self.timeout(Duration::from_secs(1), write).await {
                Some(Ok(_)) => drop(ledger.0.lock().acknowledged.insert(number)),
                Some(Err(ClientError::Refused(_))) => self.sleep(Duration::from_millis(20)).await,
                // Continue with a new client. The session may no longer exist on any server, or the old client may have
                // seen a later zxid than any server has.
                Some(Err(_)) | None => client = connect(),
            }
            self.sleep(pause).await;
        }
    }

    /// Returns the acknowledged writes that are durable on some disk, in a file for which `includes_file` is true.
    pub(crate) fn writes_on_disks(&self, includes_file: impl Fn(ServerId, &str) -> bool) -> BTreeSet<u32> {
        let acknowledged = self.inner().ledger.0.lock().acknowledged.clone();
        let mut on_disks = BTreeSet::new();
        if acknowledged.is_empty() {
            return on_disks;
        }
        for server in self.servers() {
            let files = self.with_machine(server.id(), |machine| machine.disk.durable_files());
            for (name, bytes) in files.unwrap_or_default() {
                if includes_file(server.id(), &name) {
                    on_disks.extend(if name.starts_with("snapshot") {
                        numbers(&without_checksums(&bytes))
                    } else {
                        // A torn record may contain the name of a write, but no server can read it.
                        numbers(hooks::complete_log_records(&bytes))
                    });
                }
            }
        }
        on_disks.retain(|number| acknowledged.contains(number));
        on_disks
    }

    /// Checks that the disks still hold all acknowledged writes that they held at the last call of this function or of
    /// [`accept_disk_contents`](Self::accept_disk_contents). A write that was only ever in an unfinished snapshot may
    /// disappear.
    ///
    /// # Errors
    ///
    /// Returns [`Failure::Violated`] if a write has disappeared. All later calls return the same error.
    pub(crate) fn check_disks_keep_writes(&self) -> Result<(), Failure> {
        let on_disks = self.writes_on_disks(|_, _| true);
        let complete = self.writes_on_disks(|_, file| !is_unfinished(file));
        let mut state = self.inner().ledger.0.lock();
        let LedgerState { on_disks: before, lost, acknowledged, .. } = &mut *state;
        let missing: Vec<_> = before.difference(&on_disks).collect();
        if let Some(first) = missing.first()
            && lost.is_none()
        {
            let count = missing.len();
            let all = acknowledged.len();
            let what = format!(
                "{count} of {all} acknowledged writes are no longer on any disk; the first is w-{first:08}"
            );
            *lost = Some(Failure::Violated { at: self.now(), invariant: "DisksKeep", what });
        }
        before.extend(complete);
        lost.clone().map_or(Ok(()), Err)
    }

    /// Makes the current contents of the disks the baseline for the next check. Called after an operator has changed a
    /// disk.
    pub(crate) fn accept_disk_contents(&self) {
        let on_disks = self.writes_on_disks(|_, file| !is_unfinished(file));
        self.inner().ledger.0.lock().on_disks = on_disks;
    }

    /// Checks at the end of a run that each acknowledged write that is still on a disk is either visible to clients or kept
    /// for the operator. A write counts as kept if it is in a file that a server has reported, or on a server that is not
    /// serving. Skips this check if there is no leader or more than one ensemble, or if the nodes cannot be listed.
    ///
    /// # Errors
    ///
    /// Returns [`Failure::Violated`] if a write has disappeared from the disks, or is neither served nor kept.
    pub(crate) async fn check_writes_served_or_kept(&self) -> Result<(), Failure> {
        self.check_disks_keep_writes()?;
        if self.inner().ensembles.count() > 1 {
            return Ok(());
        }
        let Some(leader) = self.current_leader() else { return Ok(()) };
        // A write that is acknowledged later need not be in the list.
        let acknowledged = self.inner().ledger.0.lock().acknowledged.clone();
        let client = self.process().client_of(&[leader.id()], self.client_options());
        let listed = async { client.children("/").linearizable().await };
        let Some(Ok(served)) = self.timeout(Duration::from_secs(10), listed).await else { return Ok(()) };
        let serves: BTreeSet<_> = self
            .servers()
            .iter()
            .filter(|server| server.status().is_some_and(|status| status.serving))
            .map(crate::SimServer::id)
            .collect();
        let reported = self.inner().ledger.0.lock().reported.clone();
        let kept = self.writes_on_disks(|server, file| reported.contains(file) || !serves.contains(&server));
        let is_served = |number: &u32| served.names.iter().any(|name| **name == *format!("w-{number:08}"));
        let missing: Vec<_> = self
            .writes_on_disks(|_, _| true)
            .into_iter()
            .filter(|number| acknowledged.contains(number) && !kept.contains(number) && !is_served(number))
            .collect();
        let Some(first) = missing.first() else { return Ok(()) };
        let what = format!(
            "{} acknowledged writes are on a disk, but neither served nor kept for the operator; the first is w-{first:08}",
            missing.len()
        );
        Err(Failure::Violated { at: self.now(), invariant: "ServedOrKept", what })
    }
}

/// Returns whether a file is an unfinished snapshot: either it is still being written, or it was received but has not
/// yet replaced the server's history. A restart removes such a file, just as it removes a torn record.
fn is_unfinished(file: &str) -> bool {
    file.starts_with("snapshot") && file.contains('.')
}

/// Returns the contents of a snapshot file without its header and its checksums. A checksum follows every 64 KiB, so it
/// can split a node name.
fn without_checksums(file: &[u8]) -> Vec<u8> {
    const HEADER: usize = 40;
    const BLOCK: usize = 64 << 10;
    let blocks = file.get(HEADER..).unwrap_or_default().chunks(BLOCK + 4);
    blocks.map(|block| block.get(..BLOCK).unwrap_or(block)).collect::<Vec<_>>().concat()
}

/// Searches a file for node names (`w-` and eight digits), and returns their sequence numbers.
fn numbers(mut bytes: &[u8]) -> BTreeSet<u32> {
    let mut numbers = BTreeSet::new();
    // The file may be megabytes long, and the standard library searches for a byte much faster than we could search for a
    // name.
    while bytes.skip_until(b'w').is_ok_and(|skipped| skipped > 0) {
        let digits = bytes.strip_prefix(b"-").and_then(|name| name.get(..8));
        let number = digits.and_then(|digits| std::str::from_utf8(digits).ok()?.parse::<u32>().ok());
        numbers.extend(number);
    }
    numbers
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Fault, SimServer, WorldConfig};

    const SOON: Duration = Duration::from_secs(3);

    fn run(test: impl AsyncFnOnce(&World, &[SimServer])) {
        let world = World::new(5);
        let servers = world.servers();
        world.run(test(&world, &servers)).unwrap();
        world.end();
    }

    fn violated(found: &Result<(), Failure>) -> &'static str {
        match found {
            Err(Failure::Violated { invariant, .. }) => invariant,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn servers_wait_for_missing_directories() {
        run(async |world, servers| {
            world.write_to_ledger(world.now() + SOON).await;
            let written = world.inner().ledger.len();
            assert!(written > 100);
            for server in servers {
                world.apply(Fault::Unmount(server.id()));
                server.restart();
            }
            world.write_to_ledger(world.now() + SOON).await;
            assert_eq!(world.inner().ledger.len(), written, "no write succeeds while unmounted");
            for server in servers {
                world.apply(Fault::Mount(server.id()));
                server.restart();
            }
            world.write_to_ledger(world.now() + SOON).await;
            assert!(world.inner().ledger.len() > written);
            let listed = world.client().children("/").linearizable().await.unwrap();
            assert!(
                listed.names.len() > world.inner().ledger.len(),
                "the nodes of all acknowledged writes are visible again"
            );
        });
    }

    #[test]
    fn directory_is_not_mounted_again_if_its_server_votes_without_it() {
        run(async |world, servers| {
            world.write_to_ledger(world.now() + SOON).await;
            world.apply(Fault::Unmount(servers[0].id()));
            servers[0].restart();
            world.sleep(SOON).await;
            assert!(!world.mount(servers[0].id()), "the server already votes with its replacement directory");
        });
    }

    #[test]
    fn writes_are_found_in_snapshots_of_any_chunk_size() {
        let mut config = WorldConfig { voters: 1, ..WorldConfig::default() };
        config.limits.snapshot_every = 64;
        config.limits.snapshot_chunk = 1_000;
        let world = World::with(5, config);
        world
            .run(async {
                // The first block of the file, 64 KiB, ends in the middle of the names.
                world.client().create("/large", vec![0; 63_000]).await.unwrap();
                world.write_to_ledger(world.now() + SOON).await;
                let found = world.writes_on_disks(|_, file| file.starts_with("snapshot"));
                let last = *found.last().unwrap();
                assert!(last > 200, "{last}");
                assert!(found.into_iter().eq(1..=last));
            })
            .unwrap();
        world.end();
    }

    #[test]
    fn torn_record_does_not_hold_its_write() {
        run(async |world, servers| {
            world.write_to_ledger(world.now() + Duration::from_secs(1)).await;
            let server = servers[0].id();
            servers[0].crash();
            let in_log = || world.writes_on_disks(|of, file| of == server && file.starts_with("log-"));
            let last = *in_log().last().unwrap();
            let disk = world.with_machine(server, |machine| machine.disk.clone()).unwrap();
            let (file, log) =
                disk.durable_files().into_iter().find(|(file, _)| file.starts_with("log-")).unwrap();
            let name = format!("w-{last:08}");
            let name_at = log.windows(name.len()).rposition(|bytes| bytes == name.as_bytes()).unwrap();
            disk.put_file(&file, &log[..name_at + name.len()]);
            assert_eq!(in_log().last(), Some(&(last - 1)));
        });
    }

    #[test]
    fn received_snapshot_holds_writes_but_need_not_be_kept() {
        run(async |world, servers| {
            let disk = world.with_machine(servers[0].id(), |machine| machine.disk.clone()).unwrap();
            let check_with = |file: &str| {
                disk.wipe();
                disk.put_file(file, &[&[0; 40][..], b"w-00000007"].concat());
                world.check_disks_keep_writes()
            };
            servers[0].crash();
            world.inner().ledger.0.lock().acknowledged.insert(7);
            assert_eq!(check_with("snapshot-1.received"), Ok(()));
            disk.wipe();
            assert_eq!(world.check_disks_keep_writes(), Ok(()));
            assert_eq!(check_with("snapshot-1"), Ok(()));
            assert_eq!(check_with("snapshot-2.received"), Ok(()));
            disk.wipe();
            assert_eq!(violated(&world.check_disks_keep_writes()), "DisksKeep");
        });
    }

    #[test]
    fn write_lost_from_all_disks_is_found_unless_people_removed_it() {
        run(async |world, servers| {
            world.write_to_ledger(world.now() + SOON).await;
            world.accept_disk_contents();
            assert_eq!(world.check_disks_keep_writes(), Ok(()));
            for server in servers {
                server.crash();
                world.with_machine(server.id(), |machine| machine.disk.wipe());
            }
            assert_eq!(violated(&world.check_disks_keep_writes()), "DisksKeep");
        });
        run(async |world, servers| {
            world.write_to_ledger(world.now() + SOON).await;
            world.inner().checker().disable();
            for server in servers.iter() {
                server.wipe_disk();
            }
            assert_eq!(world.check_disks_keep_writes(), Ok(()));
        });
    }
}
