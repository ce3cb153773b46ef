use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use quorate::node::Clock;
use quorate_zookeeper::words::HostFacts;

use crate::admin::settings;
use crate::config::{ServerPlan, ServerSettings};
use crate::disk;
use crate::environment::environment;
use crate::observe::Counters;

/// Supplies the four-letter words with data that the node does not have: settings, directories and metrics.
pub(super) struct Host {
    settings: Vec<(String, String)>,
    directories: [PathBuf; 2],
    counters: Arc<Counters>,
    /// The clock of the node, which starts after the ports are set up.
    pub(super) clock: Arc<OnceLock<Arc<dyn Clock>>>,
}

impl Host {
    pub(super) fn new(settings: &ServerSettings, plan: &ServerPlan, counters: Arc<Counters>) -> Self {
        let settings = settings::lines(settings, plan);
        let directories = plan.directories.both();
        Self { settings, directories, counters, clock: Arc::default() }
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
        let totals = self.counters.totals();
        let led =
            totals.leading_since.zip(self.clock.get()).map(|(since, clock)| clock.now().time.since(since));
        let led = led.map(|led| ("leader_uptime".to_owned(), led.as_millis().to_string()));
        let metrics = crate::admin::own_metrics(&totals).into_iter();
        metrics.map(|(name, value)| (name, value.to_string())).chain(led).collect()
    }
}
