//! What operators do to the lists and the data of servers. Backups and restores use the code of the product.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt as _;

use quorate::backup::{BackupError, BackupFacts, FoundingOptions, Survivor};
use quorate::peer::MemberChange;
use quorate::storage::FileStorageOptions;
use quorate::storage::fs::FileSystem;
use quorate::types::{EnsembleId, Epoch, ServerId, Zxid};

use crate::checks::{CopyFacts, Replacement, ServerEvent, ServerView};
use crate::env::disk::SimDisk;
use crate::world::servers::{Listing, Machine};
use crate::{Actor, CoveragePoint, Failure, World};

impl World {
    /// Requests a membership change as the superuser. It may fail, because other faults may prevent it.
    pub(super) fn change_members(&self, change: MemberChange) -> bool {
        let process = self.process();
        let client = process.client_with(self.superuser_options());
        process.spawn(async move { drop(client.change_members(change).await) });
        true
    }

    /// Restarts a server with another list. Returns whether it did.
    pub(crate) fn relist(&self, server: ServerId, listing: Listing) -> bool {
        // A server without data that lists only itself is a new ensemble. It must be the first.
        let is_second_ensemble = self.inner().checker().with_cluster(|cluster| {
            let is_unused = |view: &ServerView| {
                view.status.is_none() && matches!(view.replacement, Some(Replacement::Emptied))
            };
            cluster.servers.get(&server).is_some_and(|view| view.damaged || view.durable.tip() == Zxid::ZERO)
                && !cluster.servers.iter().all(|(other, view)| *other == server || is_unused(view))
        });
        let is_same = self.with_machine(server, |machine| machine.listing == listing) != Some(false);
        if is_same || is_second_ensemble && listing != Listing::All {
            return false;
        }
        self.stop(server);
        self.with_machine(server, |machine| machine.listing = listing);
        self.start(server);
        true
    }

    /// Stops a server, and gives it the directory of a new server. Returns whether it did.
    pub(super) fn format(&self, server: ServerId) -> bool {
        self.replace_directory(server, Replacement::Emptied, Machine::format)
    }

    /// Begins a backup of a server. Returns whether the server runs.
    pub(super) fn back_up(&self, server: ServerId) -> bool {
        let Some(node) = self.with_machine(server, |machine| machine.node.clone()).flatten() else {
            return false;
        };
        let (shown, is_ahead) = self.inner().checker().with_cluster(|cluster| {
            let shown = cluster.servers.get(&server).map_or(Zxid::ZERO, |view| view.shown);
            (shown, cluster.is_ahead_of_disk(server))
        });
        let world = self.weak();
        self.inner().executor().spawn(Actor::Server(server), "backup", async move {
            let backup = node.backup().await.ok()?;
            let facts = backup.facts().clone();
            let parts: Result<Vec<Bytes>, _> = backup.try_collect().await;
            let world = world.upgrade()?;
            let parts = parts.inspect_err(|error| world.check_failed_backup(server, &facts, error)).ok()?;
            let inner = world.inner();
            inner.checker().handle_event(
                world.now(),
                server,
                &ServerEvent::BackedUp { shown, last: facts.zxid },
            );
            inner.coverage.sometimes(CoveragePoint::BackupMade);
            if is_ahead {
                inner.coverage.sometimes(CoveragePoint::BackupAheadOfDisk);
            }
            world.with_machine(server, |machine| {
                machine.backup = Some((parts.concat().into(), Some(facts.ensemble)))
            })
        });
        true
    }

    /// Checks that a backup has not failed merely because it did not wait for a slow disk.
    fn check_failed_backup(&self, server: ServerId, facts: &BackupFacts, error: &BackupError) {
        let is_healthy =
            self.with_machine(server, |machine| !machine.may_fail() && !machine.is_stopping) == Some(true);
        let is_still_writing = |view: &ServerView| {
            view.status.as_ref().is_some_and(|status| status.serving && status.epoch == facts.epoch)
                && view.durable.tip() < facts.zxid
        };
        let checker = self.inner().checker();
        if is_healthy
            && checker.with_cluster(|cluster| cluster.servers.get(&server).is_some_and(is_still_writing))
        {
            let what =
                format!("S{server}: a backup fails before its disk has reached {}: {error}", facts.zxid);
            checker.fail(Failure::Violated { at: self.now(), invariant: "ShownIsStored", what });
        }
    }

    /// Stops a server, and replaces its data by the last backup of `of`. Returns whether there was a backup.
    pub(super) fn restore(&self, server: ServerId, of: ServerId, min_epoch: u32) -> bool {
        let Some((bytes, source)) = self.with_machine(of, |machine| machine.backup.clone()).flatten() else {
            return false;
        };
        self.install_copy(server, source, min_epoch, |into, options, founding| {
            quorate::hooks::restore_from_bytes(&bytes, into, options, founding)
        })
    }

    /// Stops a server, and recovers it as a survivor. Returns whether it had data.
    pub(super) fn recover(&self, server: ServerId, min_epoch: u32) -> bool {
        self.stop(server);
        // Planned faults of the disk are meant for the server, so read a copy.
        let Some(old) = self.with_machine(server, |machine| machine.duplicate_disk()) else { return false };
        let source = self.inner().checker().with_cluster(|cluster| cluster.ensemble_of(server));
        self.install_copy(server, source, min_epoch, |into, options, founding| {
            Survivor::open(Arc::new(old), options)?.recover_with(into, founding)
        })
    }

    /// Runs a command that fills a new directory. If it succeeds, the directory replaces that of `server`.
    fn install_copy(
        &self,
        server: ServerId,
        source: Option<EnsembleId>,
        min_epoch: u32,
        command: impl FnOnce(
            Arc<dyn FileSystem>,
            &FileStorageOptions,
            &FoundingOptions,
        ) -> Result<(), BackupError>,
    ) -> bool {
        let new = SimDisk::new();
        let min_epoch = Epoch::new(min_epoch);
        let Some(options) = self.with_machine(server, |machine| machine.storage_options()) else {
            return false;
        };
        // A fault happens at one instant of virtual time.
        let founding = FoundingOptions::default()
            .session_max(Duration::ZERO)
            .voters(self.inner().ensemble.voters())
            .min_epoch(min_epoch);
        if let Err(error) = command(Arc::new(new.clone()), &options, &founding) {
            self.note(Actor::Server(server), "refused", &[], || error.to_string());
            return false;
        }
        // The operator has chosen to go back in the history.
        self.inner().checker().end_history();
        let facts = CopyFacts { made: self.now(), source, min_epoch };
        self.replace_directory(server, Replacement::Copy(facts), |machine| machine.install(&new))
    }

    /// Stops a server and replaces its directory. Returns whether it did.
    pub(super) fn replace_directory(
        &self,
        server: ServerId,
        by: Replacement,
        replace: impl FnOnce(&mut Machine),
    ) -> bool {
        self.stop(server);
        let done = self.damage(server, replace).is_some();
        if done {
            self.inner().checker().handle_event(self.now(), server, &ServerEvent::Replaced(by));
        }
        done
    }
}
