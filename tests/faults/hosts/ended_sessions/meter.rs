//! Measures whether a program makes progress, and whether it yields between its errors.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use quorate::Client;
use quorate::service::BoxError;

/// A program that fails this often within one poll is spinning.
const SPIN: u32 = 200;

/// A program gives up after this many errors in one session, because virtual time stands still while it keeps retrying.
const MAX_ERRORS: u32 = 1_000;

/// The name of a program, and its work in one session.
pub type Program = (&'static str, fn(Client, Meter) -> BoxFuture<'static, Result<(), BoxError>>);

#[derive(Clone)]
pub struct Meter {
    program: Program,
    counts: Arc<Mutex<Counts>>,
}

#[derive(Default)]
struct Counts {
    sessions: u32,
    steps: u32,
    errors_in_session: u32,
    errors_in_poll: u32,
    has_spun: bool,
}

impl Meter {
    pub fn new(program: Program) -> Self {
        Self { program, counts: Arc::default() }
    }

    /// Runs the program in the session of `client`.
    pub fn run(&self, client: Client) -> BoxFuture<'static, Result<(), BoxError>> {
        let (mut work, counts) = (self.program.1(client, self.clone()), Arc::clone(&self.counts));
        counts.lock().sessions += 1;
        counts.lock().errors_in_session = 0;
        Box::pin(poll_fn(move |context| {
            counts.lock().errors_in_poll = 0;
            work.as_mut().poll(context)
        }))
    }

    /// Records that the program has done a piece of its work.
    pub async fn step(&self) {
        self.counts.lock().steps += 1;
        tokio::time::sleep(Duration::from_millis(300)).await;
    }

    pub async fn step_forever(&self) {
        loop {
            self.step().await;
        }
    }

    /// Stands for logging an error. Fails once the program must give up.
    pub fn ignore_error(&self) -> Result<(), BoxError> {
        let mut counts = self.counts.lock();
        counts.errors_in_session += 1;
        counts.errors_in_poll += 1;
        counts.has_spun |= counts.errors_in_poll >= SPIN;
        if counts.errors_in_session >= MAX_ERRORS { Err("the program gives up".into()) } else { Ok(()) }
    }

    pub fn name(&self) -> &'static str {
        self.program.0
    }

    /// Returns a path that no other program uses.
    pub fn path(&self) -> String {
        format!("/{}", self.name())
    }

    pub fn sessions(&self) -> u32 {
        self.counts.lock().sessions
    }

    pub fn steps(&self) -> u32 {
        self.counts.lock().steps
    }

    pub fn has_spun(&self) -> bool {
        self.counts.lock().has_spun
    }
}
