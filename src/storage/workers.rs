//! Spreads the work of a start over all cores.

use std::collections::VecDeque;
use std::num::NonZeroUsize;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::mpsc::{self, Receiver, Sender};
use std::{io, thread};

/// The jobs for this many bytes run on the caller's thread. So little data starts no threads.
const LOCAL_LEN: usize = 4 << 20;

/// How many jobs may wait for each thread, or wait to be collected.
const JOBS_PER_THREAD: usize = 3;

/// The caller could not collect the results of more threads.
const MAX_THREADS: usize = 16;

type Job<T> = Box<dyn FnOnce() -> T + Send>;

/// Runs jobs on threads, and returns their results in order. As an iterator, it returns the remaining results.
///
/// The caller blocks while it waits for a result. So nothing that it does depends on the timing of the threads, and it can run in
/// the simulator. The threads end when this is dropped.
pub(crate) struct Workers<T> {
    /// How many more bytes are handled before the threads start. `None` if they have started, or never do.
    local_len: Option<usize>,
    threads: Vec<Worker<T>>,
    /// The threads of the jobs whose results were not returned yet.
    running: VecDeque<usize>,
}

struct Worker<T> {
    jobs: Sender<Job<T>>,
    results: Receiver<thread::Result<T>>,
}

impl<T: Send + 'static> Workers<T> {
    /// Without `uses_threads`, all jobs run on the caller's thread.
    pub(crate) fn new(uses_threads: bool) -> Self {
        Self { local_len: uses_threads.then_some(LOCAL_LEN), threads: Vec::new(), running: VecDeque::new() }
    }

    /// Starts a job that handles `len` bytes. Returns the oldest result, unless the threads have room for more jobs.
    pub(crate) fn push(&mut self, len: usize, job: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        if self.local_len.take_if(|left| *left < len).is_some() {
            let cores = thread::available_parallelism().map_or(1, NonZeroUsize::get);
            self.threads = (0..cores.min(MAX_THREADS)).map_while(|_| Worker::start().ok()).collect();
        }
        self.local_len = self.local_len.map(|left| left - len);
        let index = self.running.back().map_or_default(|last| (last + 1) % self.threads.len());
        let Some(worker) = self.threads.get(index) else { return Some(job()) };
        // A thread ends only when its `Worker` is dropped.
        drop(worker.jobs.send(Box::new(job)));
        self.running.push_back(index);
        if self.running.len() > self.threads.len() * JOBS_PER_THREAD { self.next() } else { None }
    }
}

impl<T> Iterator for Workers<T> {
    type Item = T;

    fn next(&mut self) -> Option<T> {
        let result = self.threads.get(self.running.pop_front()?)?.results.recv().ok()?;
        Some(result.unwrap_or_else(|panic| resume_unwind(panic)))
    }
}

impl<T: Send + 'static> Worker<T> {
    fn start() -> io::Result<Self> {
        let (jobs, queue) = mpsc::channel::<Job<T>>();
        let (done, results) = mpsc::channel();
        let run = move || queue.into_iter().all(|job| done.send(catch_unwind(AssertUnwindSafe(job))).is_ok());
        thread::Builder::new().name("quorate-start".to_owned()).spawn(run)?;
        Ok(Self { jobs, results })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether each of 100 jobs of 1 MiB has run on this thread. Checks their order.
    fn run_locally(uses_threads: bool) -> Vec<bool> {
        let mut workers = Workers::new(uses_threads);
        let caller = thread::current().id();
        let start = |number| workers.push(1 << 20, move || (number, thread::current().id() == caller));
        let mut results: Vec<_> = (0..100).filter_map(start).collect();
        results.extend(workers);
        let (numbers, local): (Vec<_>, _) = results.into_iter().unzip();
        assert_eq!(numbers, Vec::from_iter(0..100));
        local
    }

    #[test]
    fn only_the_first_jobs_run_on_the_callers_thread() {
        assert_eq!(run_locally(true), [[true; 4].as_slice(), &[false; 96]].concat());
        assert_eq!(run_locally(false), [true; 100]);
    }

    #[test]
    #[should_panic = "in a job"]
    fn panic_of_a_job_reaches_the_caller() {
        let mut workers = Workers::<()>::new(true);
        workers.push(LOCAL_LEN + 1, || panic!("in a job"));
        workers.next();
    }
}
