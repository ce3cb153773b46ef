//! A network for openraft in which each RPC is a direct call.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse};
use openraft::type_config::alias::{SnapshotOf, VoteOf};
use openraft::{EmptyNode, RaftNetworkFactory, RaftNetworkV2};
use parking_lot::Mutex;

use super::{Server, Types};

type RpcResult<T> = Result<T, RPCError<Types>>;

#[derive(Clone, Default)]
pub(super) struct Network(Arc<Mutex<BTreeMap<u64, Server>>>);

impl Network {
    pub fn add(&self, id: u64, server: Server) {
        self.0.lock().insert(id, server);
    }
}

impl RaftNetworkFactory<Types> for Network {
    type Network = DirectLink;

    async fn new_client(&mut self, target: u64, _: &EmptyNode) -> DirectLink {
        DirectLink(self.0.lock()[&target].clone())
    }
}

pub(super) struct DirectLink(Server);

impl RaftNetworkV2<Types> for DirectLink {
    type SnapshotData = ();

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> RpcResult<AppendResult<Types>> {
        self.0.append_entries(request).await.map_err(|error| Unreachable::new(&error).into())
    }

    /// Pipelines the requests. The default method waits for each response.
    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        _: RPCOption,
    ) -> BoxFuture<'s, RpcResult<BoxStream<'s, RpcResult<AppendResult<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        let responses = self.0.stream_append(requests).map_err(|error| Unreachable::new(&error).into());
        Box::pin(async { Ok(responses.boxed()) })
    }

    async fn vote(&mut self, request: VoteRequest<Types>, _: RPCOption) -> RpcResult<VoteResponse<Types>> {
        self.0.vote(request).await.map_err(|error| Unreachable::new(&error).into())
    }

    async fn full_snapshot(
        &mut self,
        _: VoteOf<Types>,
        _: SnapshotOf<Types, ()>,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        unreachable!("snapshots are off")
    }
}
