//! The servers of a trial. They run outside the world's own invariants, which demand that a storage reports each loss by itself.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::RemoteHandle;
use quorate::client::ClientOptions;
use quorate::node::NodeError;
use quorate::peer::{Ensemble, PeerConfig};
use quorate::storage::{FileStorage, FileStorageOptions, IfEmpty};
use quorate::{Client, ClusterId, Node, SeededRng, ServerId};

use super::faults::{Directory, Image, StorageFault};
use super::{HOLDER, STALE, Setup, Stop, VICTIM};
use crate::World;

const CLUSTER: ClusterId = ClusterId::new(1);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(super) struct Servers {
    world: World,
    setup: Setup,
    directories: BTreeMap<ServerId, Directory>,
    /// A server is killed when its handle is dropped.
    running: BTreeMap<ServerId, (Node, RemoteHandle<Result<(), NodeError>>)>,
}

impl Setup {
    pub(super) fn options(&self, server: ServerId) -> FileStorageOptions {
        FileStorageOptions {
            recovery: self.policy,
            segment_len: self.segment_len,
            preallocate: 4_096,
            reserve: 0,
            ..FileStorageOptions::new(CLUSTER, server, IfEmpty::SyncBeforeVoting)
        }
    }

    const fn members(&self) -> &'static [ServerId] {
        if self.is_alone { &[VICTIM] } else { &[VICTIM, STALE, HOLDER] }
    }
}

impl Servers {
    pub(super) fn format(world: &World, setup: Setup) -> Result<Self, String> {
        let mut directories = BTreeMap::new();
        for &server in setup.members() {
            let directory = Directory::new(&Image::new(), None);
            FileStorage::format_on(Arc::new(directory.clone()), &setup.options(server))
                .map_err(|error| error.to_string())?;
            directories.insert(server, directory);
        }
        Ok(Self::of(world, setup, directories))
    }

    /// Returns stopped servers with the same files. A start copies its directory, so these stay as they are.
    pub(super) fn copy(&self) -> Self {
        Self::of(&self.world, self.setup, self.directories.clone())
    }

    fn of(world: &World, setup: Setup, directories: BTreeMap<ServerId, Directory>) -> Self {
        Self { world: world.clone(), setup, directories, running: BTreeMap::new() }
    }

    pub(super) fn start_all(&mut self) -> Result<(), String> {
        self.setup.members().iter().try_for_each(|server| self.start(*server, None))
    }

    /// Starts a server, if it is a member.
    pub(super) fn start(&mut self, server: ServerId, fault: Option<&StorageFault>) -> Result<(), String> {
        let Some(directory) = self.directories.get_mut(&server) else { return Ok(()) };
        *directory = Directory::new(&directory.files(), fault);
        let files = FileStorage::open_inline(Arc::new(directory.clone()), self.setup.options(server))
            .map_err(|error| error.to_string())?;
        let storage = match fault {
            Some(fault) => fault.wrap(files),
            None => Box::new(files),
        };
        let settings =
            *self.setup.settings.get(server.number() as usize - 1).ok_or("a server has no settings")?;
        let storage = settings.wrap(&self.world, storage);
        let ensemble = Ensemble::majority(self.setup.members().iter().copied());
        let mut config = PeerConfig::new(CLUSTER, server, ensemble, self.seed(server));
        config.limits.snapshot_every = self.setup.snapshot_every;
        config.set_keeps_clients_during_election(settings.keeps_clients);
        config.set_answers_before_local_sync(settings.answers_before_local_sync);
        let (transport, clock) = (self.world.network().transport(server), self.world.clock());
        let (node, driver) = Node::start(config.into(), Arc::new(transport), storage.into(), Arc::new(clock))
            .map_err(|error| error.to_string())?;
        let (task, handle) = driver.remote_handle();
        drop(self.world.spawn(task));
        self.running.insert(server, (node, handle));
        Ok(())
    }

    pub(super) async fn stop_all(&mut self, stop: Stop) {
        if stop == Stop::Clean {
            for (node, _) in self.running.values() {
                node.shutdown();
            }
        }
        for server in self.setup.members() {
            self.stop(*server, stop).await;
        }
    }

    pub(super) async fn stop(&mut self, server: ServerId, stop: Stop) {
        if let Some((node, handle)) = self.running.remove(&server)
            && stop == Stop::Clean
        {
            node.shutdown();
            drop(handle.await);
        }
        // Dropping the last `Node` begins a clean stop, which must not reach the files after a kill.
        self.set_files(server, &self.files(server));
        self.world.network().close(server);
    }

    pub(super) fn set_files(&mut self, server: ServerId, files: &Image) {
        self.directories.entry(server).and_modify(|directory| *directory = Directory::new(files, None));
    }

    pub(super) fn files(&self, server: ServerId) -> Image {
        self.directories.get(&server).map(Directory::files).unwrap_or_default()
    }

    pub(super) fn client(&self, server: ServerId) -> Result<Client, String> {
        let (node, _) = self.running.get(&server).ok_or("the server does not run")?;
        let options = ClientOptions::new(self.seed(server));
        let (client, driver) =
            Client::new([node], node.clock(), options).map_err(|error| error.to_string())?;
        drop(self.world.spawn(driver));
        Ok(client)
    }

    /// Waits until one of these servers serves, and counts its notes.
    pub(super) async fn notes(&self, among: &[ServerId], limit: Duration) -> Option<usize> {
        let end = self.world.now() + limit;
        while self.world.now() < end {
            self.world.sleep(POLL_INTERVAL).await;
            for (server, (node, _)) in self.running.iter().filter(|(server, _)| among.contains(server)) {
                if node.status().await.is_ok_and(|status| status.serving)
                    && let Ok(client) = self.client(*server)
                    && let Ok(root) = client.with_timeout(limit).children("/").linearizable().await
                {
                    return Some(root.names.iter().filter(|name| name.starts_with("note-")).count());
                }
            }
        }
        None
    }

    /// Returns the error with which a server has stopped by itself.
    pub(super) fn error(&mut self, server: ServerId) -> Option<NodeError> {
        let ended = (&mut self.running.get_mut(&server)?.1).now_or_never()?;
        self.running.remove(&server);
        ended.err()
    }

    #[cfg(test)]
    pub(super) async fn problems(&self, server: ServerId) -> String {
        self.running[&server].0.problems().await.unwrap().iter().map(ToString::to_string).collect()
    }

    fn seed(&self, server: ServerId) -> [u8; 32] {
        let mut seed = [0; 32];
        let start = self.world.now().as_micros() << 2 | server.number();
        SeededRng::seed_from_u64(self.world.seed().rotate_left(40) ^ start).fill(&mut seed);
        seed
    }
}
