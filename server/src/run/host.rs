use std::path::PathBuf;
use std::sync::Arc;

use quorate_zookeeper::words::HostFacts;

use super::environment::environment;
use crate::admin::{disk, settings};
use crate::config::{ServerPlan, ZooCfg};
use crate::observe::Counters;

/// Supplies the four-letter words with data that the node does not have: settings, directories and metrics.
pub(super) struct Host {
    settings: Vec<(String, String)>,
    directories: [PathBuf; 2],
    counters: Arc<Counters>,
}

impl Host {
    pub(super) fn new(cfg: &ZooCfg, plan: &ServerPlan, counters: Arc<Counters>) -> Self {
        Self { settings: settings::lines(cfg, plan), directories: plan.directories.both(), counters }
    }
}

impl HostFacts for Host {
    fn configuration(&self) -> Vec<(String, String)> {
        let (snapshots, log) = self.directory_sizes();
        let current = |(name, at_start): &(String, String)| {
            let value = match name.as_str() {
                "dataDirSize" => snapshots.to_string(),
                "dataLogSize" => log.to_string(),
                _ => at_start.clone(),
            };
            (name.clone(), value)
        };
        self.settings.iter().map(current).collect()
    }

    fn environment(&self) -> Vec<(String, String)> {
        environment().into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }

    fn directory_sizes(&self) -> (u64, u64) {
        let [snapshots, log] = &self.directories;
        (disk::size(snapshots), disk::size(log))
    }

    fn metrics(&self) -> Vec<(String, String)> {
        let metrics = crate::admin::own_metrics(&self.counters.totals());
        metrics.into_iter().map(|(name, value)| (name, value.to_string())).collect()
    }
}
