//! The gRPC calls.

use futures::{StreamExt as _, TryStreamExt as _, stream, stream::BoxStream};
use quorate::client::MachineClient;
use quorate_tonic::{GrpcService, status};
use tonic::{Request, Response, Result, Status};

use crate::store::{Query, Store, follow};
use crate::{Cursor, Deployment, Listing, Page, plane_server::Plane};

pub(crate) struct Api(pub GrpcService<MachineClient<Store>>);

#[tonic::async_trait]
impl Plane for Api {
    async fn put(&self, request: Request<Deployment>) -> Result<Response<Deployment>> {
        let wanted = Deployment { is_applied: false, ..request.into_inner() };
        if !(1..=250).contains(&wanted.name.len()) || wanted.image.len().max(wanted.revision.len()) > 1_000 {
            return Err(Status::invalid_argument(
                "a name has 1 to 250 bytes, and other fields at most 1,000",
            ));
        }
        let stored = self.0.current()?.send(wanted).await.map_err(status)?;
        stored
            .map(Response::new)
            .ok_or(Status::aborted("the deployment has a different revision; list it again"))
    }

    async fn list(&self, request: Request<Page>) -> Result<Response<Listing>> {
        let query = Query::Deployments(request.into_inner().after);
        let listing = self.0.current()?.query(query).linearizable().await.map_err(status)?;
        Ok(Response::new(listing.unwrap_or_default()))
    }

    type WatchStream = BoxStream<'static, Result<Deployment>>;

    async fn watch(&self, request: Request<Cursor>) -> Result<Response<Self::WatchStream>> {
        let changes = follow((*self.0.current()?).clone(), request.into_inner().revision).map_err(status);
        let gap = Status::out_of_range("the revision is too old, or from a different history; list again");
        Ok(Response::new(self.0.stream(changes.chain(stream::iter([Err(gap)])))?))
    }
}
