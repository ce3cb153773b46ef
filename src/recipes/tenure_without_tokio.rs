//! Without tokio there is no service, so nothing is started inside a term, and nothing drains.

use std::future::pending;
use std::ops::Deref;

use crate::client::Client;

#[derive(Clone, Debug)]
pub(super) struct Tenure;

pub(super) struct TenureOwner(Tenure);

pub(super) struct Duty;

impl TenureOwner {
    pub(super) fn new() -> Self {
        Self(Tenure)
    }

    pub(super) fn end(self, _: &Client) -> impl Future<Output = ()> {
        std::future::ready(())
    }
}

impl Deref for TenureOwner {
    type Target = Tenure;

    fn deref(&self) -> &Tenure {
        &self.0
    }
}

impl Tenure {
    pub(super) fn enter<F>(&self, work: F) -> F {
        work
    }

    pub(super) fn duty(&self) -> Duty {
        Duty
    }

    pub(super) async fn stopping(&self, _: &Client) {
        pending().await
    }

    pub(super) async fn relieved(&self, _: &Client) {
        pending().await
    }
}
