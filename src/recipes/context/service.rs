//! What a recipe may ask of the service that owns its session. It is defined here, because the service uses the recipes.

use std::fmt::Debug;
use std::future::pending;

use futures::FutureExt as _;
use futures::future::BoxFuture;

use super::Context;
use crate::client::Client;

/// How far a service's session has come. It only moves forward, and may skip stages.
///
/// | from this stage on | these stop |
/// |---|---|
/// | `Draining` | the readiness; candidates; consumers and periodic jobs after their items and runs, and then their terms |
/// | `HandingOver` | shards, and the instances in registries |
/// | `Refusing` | new requests, and the items of `Consumer::take` |
///
/// All other work is aborted once the requests, items and runs in progress have finished, or have used up the drain's limit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[cfg_attr(not(feature = "tokio-no-provider"), expect(dead_code, reason = "only a service enters stages"))]
pub(crate) enum Stage {
    SettingUp,
    Serving,
    /// The shutdown has begun, and requests are served as before.
    Draining,
    HandingOver,
    Refusing,
}

/// The service that owns a session.
pub(crate) trait Service: Send + Sync {
    /// Makes a drain wait for the runs of a periodic job, until the result is dropped.
    fn track_runs(&self) -> Permit;

    /// Makes a drain wait for an item, until the result is dropped.
    fn track_item(&self) -> Permit;

    /// Records that other processes find this one through the session, so that a drain gives them time to notice its end.
    fn record_routing(&self);

    /// Waits until the session has reached `stage`, or a later one.
    fn reached(&self, stage: Stage) -> BoxFuture<'_, ()>;
}

pub(crate) type Permit = Box<dyn Debug + Send + Sync>;

#[cfg(feature = "tokio-no-provider")]
tokio::task_local! {
    static ADMITTED: ();
}

/// Marks `work` as a periodic run or the handling of an item, which can still reach its service while that refuses requests.
pub(crate) fn as_admitted<F: Future>(work: F) -> impl Future<Output = F::Output> {
    #[cfg(feature = "tokio-no-provider")]
    let work = ADMITTED.scope((), work);
    work
}

/// Returns whether the caller is inside [`as_admitted`].
#[cfg(feature = "tokio-no-provider")]
pub(crate) fn is_admitted() -> bool {
    ADMITTED.try_with(|()| ()).is_ok()
}

impl Client {
    /// Marks this as the session of a service.
    #[cfg(feature = "tokio-no-provider")]
    pub(crate) fn give_to_service(&self, service: impl Service + 'static) {
        Context::of(self).service.get_or_init(|| Box::new(service));
    }

    /// Returns whether this is the session of a service. No recipe may close that, because the service needs it to drain.
    pub(crate) fn belongs_to_service(&self) -> bool {
        Context::of(self).service.get().is_some()
    }

    /// Calls [`Service::track_runs`].
    pub(crate) fn track_runs(&self) -> Option<Permit> {
        Context::of(self).service.get().map(|service| service.track_runs())
    }

    /// Calls [`Service::track_item`].
    pub(crate) fn track_item(&self) -> Option<Permit> {
        Context::of(self).service.get().map(|service| service.track_item())
    }

    /// Calls [`Service::record_routing`].
    pub(crate) fn record_routing(&self) {
        if let Some(service) = Context::of(self).service.get() {
            service.record_routing();
        }
    }

    pub(crate) fn service_has_reached(&self, stage: Stage) -> bool {
        self.service_reached(stage).now_or_never().is_some()
    }

    /// Calls [`Service::reached`]. Without a service, never returns.
    pub(crate) async fn service_reached(&self, stage: Stage) {
        match Context::of(self).service.get() {
            Some(service) => service.reached(stage).await,
            None => pending().await,
        }
    }
}
