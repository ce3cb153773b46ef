//! What the recipes of one session share. The client keeps it in an opaque slot, and knows nothing of it.
//!
//! Each file adds its methods to [`Client`], because every recipe has a client at hand.

mod lines;
mod lost_guards;
mod server;
mod service;
mod shares;
mod turns;

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

pub(super) use lost_guards::LostMark;
pub(crate) use service::{Permit, Stage, as_admitted};
#[cfg(feature = "tokio-no-provider")]
pub(crate) use service::{Service, is_admitted};
pub(super) use turns::Turn;

use crate::client::Client;
use crate::node::{ExpiredConfigs, HostState};

#[derive(Default)]
pub(super) struct Context {
    /// That of the server that has started the client.
    server: OnceLock<Arc<HostState>>,
    service: OnceLock<Box<dyn service::Service>>,
    /// Shared with the sessions before and after this one.
    pub(super) expired_configs: OnceLock<Arc<ExpiredConfigs>>,
    turns: turns::Turns,
    shares: shares::Shares,
    lines: lines::Lines,
    lost_guards: lost_guards::LostGuards,
    pub(super) has_reported_chroot: AtomicBool,
}

impl Context {
    pub(super) fn of(client: &Client) -> &Self {
        client.attachment()
    }
}

impl Client {
    pub(super) fn expired_configs(&self) -> &ExpiredConfigs {
        Context::of(self).expired_configs.get_or_init(Arc::default)
    }
}
