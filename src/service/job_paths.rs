//! The paths of a session's jobs. A second job at one path could never run.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::recipes::Tenure;
use crate::types::ZnodePath;

/// The path of each job, with the term or shard that it ends with.
#[derive(Clone, Debug, Default)]
pub(super) struct JobPaths(Arc<Mutex<BTreeMap<ZnodePath, Option<Tenure>>>>);

/// Lives as long as the task of a job, and then removes the path if that job has ended with a term or a shard.
pub(super) struct TakenPath {
    paths: JobPaths,
    path: ZnodePath,
}

impl JobPaths {
    /// Returns `None` unless the path is free. It is free again as soon as the term or shard of its job has ended.
    pub(super) fn take(&self, path: &ZnodePath) -> Option<TakenPath> {
        let earlier = self.0.lock().insert(path.clone(), Tenure::current());
        let is_free = earlier.is_none_or(|tenure| has_ended(tenure.as_ref()));
        is_free.then(|| TakenPath { paths: self.clone(), path: path.clone() })
    }
}

impl Drop for TakenPath {
    fn drop(&mut self) {
        let mut paths = self.paths.0.lock();
        // A later job may have the path already.
        if paths.get(&self.path).is_some_and(|tenure| has_ended(tenure.as_ref())) {
            paths.remove(&self.path);
        }
    }
}

fn has_ended(tenure: Option<&Tenure>) -> bool {
    tenure.is_some_and(Tenure::has_ended)
}

#[cfg(test)]
mod tests {
    use futures::executor::block_on;

    use super::*;
    use crate::LocalEnsemble;
    use crate::recipes::Leadership;

    #[test]
    fn path_of_a_nested_job_is_forgotten_once_its_term_and_its_task_have_ended() {
        let ensemble = LocalEnsemble::start(1).unwrap();
        let leadership = Leadership::new(&ensemble.client().unwrap(), "/planner").unwrap();
        let paths = JobPaths::default();
        let path = ZnodePath::parse("/batch").unwrap();
        let first = Mutex::new(block_on(leadership.lead(async |_| paths.take(&path))).unwrap());
        let second = block_on(leadership.lead(async |_| {
            let second = paths.take(&path);
            drop(first.lock().take().unwrap());
            assert_eq!(paths.0.lock().len(), 1);
            second
        }));
        drop(second.unwrap().unwrap());
        assert!(paths.0.lock().is_empty());
    }
}
