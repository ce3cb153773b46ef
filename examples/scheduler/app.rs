//! What the service would have without quorate too: its settings and its work.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::forward::Connect;

/// The largest job, in bytes.
pub const MAX_JOB_LEN: usize = 64 << 10;

/// How long a shutdown waits for the open requests, and then for their responses to be sent.
pub const DRAIN_LIMIT: Duration = Duration::from_secs(4);

/// Gets the name and the content of a job.
pub type Run = dyn Fn(&str, &[u8]) + Send + Sync;

#[derive(Clone)]
pub struct App {
    pub dir: PathBuf,
    /// Where the other replicas reach its HTTP server.
    pub address: String,
    pub seeds: Vec<String>,
    pub secret: Vec<u8>,
    /// Without it, no admin page shows nodes.
    pub operator_password: Option<String>,
    /// Whether empty replicas may bootstrap a new ensemble.
    pub may_found: bool,
    /// How long the load balancer needs to notice that this replica is no longer ready.
    pub drain_pause: Duration,
    pub connect: Connect,
    pub runner: Arc<Run>,
}

pub fn is_job_name(name: &str) -> bool {
    name.len() <= 100 && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}
