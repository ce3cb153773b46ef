//! The commands and queries of a user's release, without their types.

use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;

use quorate::client::{Client, ClientError};
use quorate::machine::Machine;
use quorate::types::SeededRng;

use super::NAME;

pub(super) type Draw<T> = Arc<dyn Fn(&mut SeededRng) -> T + Send + Sync>;

/// A command or a query, which is sent when `result` is awaited.
pub(super) struct Prepared {
    /// Its MessagePack, or nothing if it has no plain encoding.
    pub(super) encoded: Vec<u8>,
    pub(super) result: BoxFuture<'static, Result<(), ClientError>>,
}

pub(super) trait Requests: Send + Sync {
    fn draw_command(&self, client: &Client, rng: &mut SeededRng) -> Prepared;

    /// Returns `None` if the release draws no queries.
    fn draw_query(&self, client: &Client, rng: &mut SeededRng) -> Option<Prepared>;

    /// Returns the command of a different release as this release would send it, or `None` if this release cannot decode it.
    fn translate_command(&self, client: &Client, encoded: &[u8]) -> Option<Prepared>;
}

pub(super) struct RequestsOf<M: Machine> {
    pub(super) command: Draw<M::Command>,
    pub(super) query: Option<Draw<M::Query>>,
}

impl<M: Machine> Requests for RequestsOf<M> {
    fn draw_command(&self, client: &Client, rng: &mut SeededRng) -> Prepared {
        prepare_command::<M>(client, (self.command)(rng))
    }

    fn draw_query(&self, client: &Client, rng: &mut SeededRng) -> Option<Prepared> {
        let query = self.query.as_ref()?(rng);
        let encoded = rmp_serde::to_vec_named(&query).unwrap_or_default();
        let send = client.machine::<M>(NAME).query(query);
        Some(Prepared { encoded, result: async { send.await.map(drop) }.boxed() })
    }

    fn translate_command(&self, client: &Client, encoded: &[u8]) -> Option<Prepared> {
        Some(prepare_command::<M>(client, rmp_serde::from_slice(encoded).ok()?))
    }
}

fn prepare_command<M: Machine>(client: &Client, command: M::Command) -> Prepared {
    let encoded = rmp_serde::to_vec_named(&command).unwrap_or_default();
    let send = client.machine::<M>(NAME).send(command);
    Prepared { encoded, result: async { send.await.map(drop) }.boxed() }
}
