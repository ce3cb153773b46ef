use std::sync::Arc;

use crate::node::{Monitor, NodeConnector};
use crate::peer::{Input, Output, Status};
use crate::types::Now;

/// Several monitors as one.
struct Monitors(Vec<Arc<dyn Monitor>>);

/// Returns one monitor for all of these, or `None` if there are none.
pub(super) fn combine(mut monitors: Vec<Arc<dyn Monitor>>) -> Option<Arc<dyn Monitor>> {
    if monitors.len() > 1 { Some(Arc::new(Monitors(monitors))) } else { monitors.pop() }
}

impl Monitor for Monitors {
    fn attach(&self, node: NodeConnector) {
        self.0.iter().for_each(|monitor| monitor.attach(node.clone()));
    }

    fn input(&self, now: Now, input: &Input) {
        self.0.iter().for_each(|monitor| monitor.input(now, input));
    }

    fn output(&self, now: Now, output: &Output) {
        self.0.iter().for_each(|monitor| monitor.output(now, output));
    }

    fn worked(&self, work: u64) {
        self.0.iter().for_each(|monitor| monitor.worked(work));
    }

    fn turn(&self, now: Now, status: &Status) {
        self.0.iter().for_each(|monitor| monitor.turn(now, status));
    }
}
