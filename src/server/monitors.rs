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
        for monitor in self.0.iter() {
            monitor.attach(node.clone());
        }
    }

    fn input(&self, now: Now, input: &Input) {
        for monitor in self.0.iter() {
            monitor.input(now, input);
        }
    }

    fn output(&self, now: Now, output: &Output) {
        for monitor in self.0.iter() {
            monitor.output(now, output);
        }
    }

    fn worked(&self, work: u64) {
        for monitor in self.0.iter() {
            monitor.worked(work);
        }
    }

    fn turn(&self, now: Now, status: &Status) {
        for monitor in self.0.iter() {
            monitor.turn(now, status);
        }
    }
}
