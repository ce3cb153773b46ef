use std::future::IntoFuture;
use std::time::Duration;

use bytes::Bytes;

use super::call::Call;
use super::queued_call::{CallOutcome, Operation};
use super::{Client, ClientError, Created};

use crate::peer::{Answer, Request};
use crate::types::{
    Acl, Condition, Conditions, CreateMode, ErrorCode, ExpectedVersion, Lifetime, RequestPath, Stat, Ttl,
    Write, WriteResult, Zxid,
};

/// A create request. Sent when awaited. By default the node is persistent, and has the client's
/// [default ACL](Client::with_default_acl).
#[must_use = "nothing is created unless it is awaited"]
#[derive(Debug)]
pub struct Create {
    client: Client,
    path: RequestPath,
    data: Option<Bytes>,
    acl: Acl,
    mode: CreateMode,
    parents: bool,
    error: Option<ClientError>,
}

impl Create {
    pub(super) fn new(client: &Client, path: RequestPath, data: &[u8]) -> Self {
        Self {
            client: client.clone(),
            path,
            data: Some(Bytes::copy_from_slice(data)),
            acl: client.default_acl(),
            mode: CreateMode::PERSISTENT,
            parents: false,
            error: None,
        }
    }

    /// Makes the node ephemeral: it is deleted when the client's session ends.
    #[doc(alias("lease"))]
    pub fn ephemeral(self) -> Self {
        self.lifetime(Lifetime::Ephemeral)
    }

    /// Makes the node a container: it is deleted after its last child was deleted.
    pub fn container(self) -> Self {
        self.lifetime(Lifetime::Container)
    }

    /// Gives the node a time to live: it is deleted after `duration` has passed with no children and no write to its data.
    pub fn ttl(mut self, duration: Duration) -> Self {
        match Ttl::new(duration) {
            Ok(ttl) => self.lifetime(Lifetime::Ttl(ttl)),
            Err(error) => {
                self.error = Some(error.into());
                self
            }
        }
    }

    /// Makes the node sequential: the parent's counter is appended to the name, as ten digits.
    pub fn sequential(mut self) -> Self {
        self.mode.sequential = true;
        self
    }

    /// Sets the whole mode: the lifetime, and whether the node is sequential.
    pub fn mode(self, mode: CreateMode) -> Self {
        Self { mode, ..self }
    }

    /// Sets the ACL. Without this or a [default ACL](Client::with_default_acl), everyone has all permissions.
    pub fn acl(self, acl: Acl) -> Self {
        Self { acl, ..self }
    }

    /// Leaves the node without data, which is not the same as empty data.
    pub fn without_data(self) -> Self {
        Self { data: None, ..self }
    }

    /// Creates missing parent nodes first. They are persistent, have no data, and get the same ACL.
    ///
    /// Missing parents cost two more round trips, and other calls of this client may be executed in between. If the call
    /// fails, some parents may have been created.
    ///
    /// ```
    /// # use quorate::client::{Client, ClientError};
    /// # async fn example(client: Client) -> Result<(), ClientError> {
    /// let lock = client.create("/app/locks/build/n-", "").sequential().ephemeral().with_parents().await?;
    /// println!("{}", lock.path);
    /// # Ok(())
    /// # }
    /// ```
    pub fn with_parents(self) -> Self {
        Self { parents: true, ..self }
    }

    /// Returns `None`, and changes nothing, if the node already exists.
    ///
    /// ```
    /// # use quorate::client::{Client, ClientError};
    /// # async fn example(client: Client) -> Result<(), ClientError> {
    /// if client.create("/app", "first").if_absent().await?.is_none() {
    ///     println!("another was first: {:?}", client.get("/app").await?.text());
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn if_absent(self) -> CreateIfAbsent {
        CreateIfAbsent(self)
    }

    fn call<T: Send + 'static>(
        self,
        finish: fn(Result<Created, ClientError>) -> Result<T, ClientError>,
    ) -> Call<T> {
        let Self { client, path, data, acl, mode, parents, error } = self;
        if let Some(error) = error {
            return Call::failed(error);
        }
        if parents {
            let client = client.with_persistent_parents().with_default_acl(acl);
            return Call::composed(&client, move |client| async move {
                finish(client.create_with_parents(path, data, mode).await)
            });
        }
        let create = Write::Create { path, data, acl, mode };
        Call::new(client, Operation::write(create), move |outcome| finish(created(outcome)))
    }

    fn lifetime(mut self, lifetime: Lifetime) -> Self {
        self.mode.lifetime = lifetime;
        self
    }
}

impl IntoFuture for Create {
    type Output = Result<Created, ClientError>;
    type IntoFuture = Call<Created>;

    fn into_future(self) -> Call<Created> {
        self.call(|created| created)
    }
}

/// A create request that does not fail if the node already exists. Sent when awaited.
#[must_use = "nothing is created unless it is awaited"]
#[derive(Debug)]
pub struct CreateIfAbsent(Create);

impl CreateIfAbsent {
    /// Creates missing parent nodes first, like [`Create::with_parents`].
    pub fn with_parents(self) -> Self {
        Self(self.0.with_parents())
    }
}

impl IntoFuture for CreateIfAbsent {
    type Output = Result<Option<Created>, ClientError>;
    type IntoFuture = Call<Option<Created>>;

    fn into_future(self) -> Call<Option<Created>> {
        self.0.call(|created| match created {
            Err(error) if error.is(ErrorCode::NodeExists) => Ok(None),
            other => other.map(Some),
        })
    }
}

/// A request to replace a node's data. Sent when awaited.
#[must_use = "nothing is set unless it is awaited"]
#[derive(Debug)]
pub struct SetData {
    pub(super) client: Client,
    pub(super) path: RequestPath,
    pub(super) data: Option<Bytes>,
    pub(super) expected: ExpectedVersion,
    pub(super) conditions: Conditions,
}

impl SetData {
    /// Sets the data only if the node was created at `zxid`, and is not a later one at the same path. Otherwise the call fails with
    /// [`NoNode`](ErrorCode::NoNode). This replaces [`if_modified_at`](Self::if_modified_at).
    pub fn if_created_at(self, zxid: Zxid) -> Self {
        Self { conditions: self.conditions.with(0, Condition::CreatedAt(zxid)), ..self }
    }

    /// Fails with [`BadVersion`](ErrorCode::BadVersion) unless the node's [`mzxid`](Stat::mzxid) is `zxid`. Unlike a version,
    /// a zxid does not repeat when the node is deleted and created again.
    pub fn if_modified_at(self, zxid: Zxid) -> Self {
        Self { conditions: self.conditions.with(0, Condition::ModifiedAt(zxid)), ..self }
    }

    /// Fails with [`BadVersion`](ErrorCode::BadVersion) unless the data has this version.
    pub fn version(self, version: i32) -> Self {
        Self { expected: ExpectedVersion::Exactly(version), ..self }
    }

    /// Leaves the node without data, which is not the same as empty data.
    pub fn without_data(self) -> Self {
        Self { data: None, ..self }
    }
}

impl IntoFuture for SetData {
    type Output = Result<Stat, ClientError>;
    type IntoFuture = Call<Stat>;

    fn into_future(self) -> Call<Stat> {
        let Self { client, path, data, expected, conditions } = self;
        write_if(client, Write::SetData { path, data, expected }, conditions, |written| match written {
            WriteResult::DataSet(stat) => Some(stat),
            _ => None,
        })
    }
}

/// A request to replace a node's ACL. Sent when awaited.
#[must_use = "nothing is set unless it is awaited"]
#[derive(Debug)]
pub struct SetAcl {
    pub(super) client: Client,
    pub(super) path: RequestPath,
    pub(super) acl: Acl,
    pub(super) expected: ExpectedVersion,
}

impl SetAcl {
    /// Fails with [`BadVersion`](ErrorCode::BadVersion) unless the ACL has this version.
    pub fn version(self, version: i32) -> Self {
        Self { expected: ExpectedVersion::Exactly(version), ..self }
    }
}

impl IntoFuture for SetAcl {
    type Output = Result<Stat, ClientError>;
    type IntoFuture = Call<Stat>;

    fn into_future(self) -> Call<Stat> {
        let Self { client, path, acl, expected } = self;
        write(client, Write::SetAcl { path, acl, expected }, |written| match written {
            WriteResult::AclSet(stat) => Some(stat),
            _ => None,
        })
    }
}

/// A request to delete a node that has no children. Sent when awaited.
#[must_use = "nothing is deleted unless it is awaited"]
#[derive(Debug)]
pub struct Delete {
    pub(super) client: Client,
    pub(super) path: RequestPath,
    pub(super) expected: ExpectedVersion,
    pub(super) conditions: Conditions,
}

impl Delete {
    /// Fails with [`BadVersion`](ErrorCode::BadVersion) unless the node's [`mzxid`](Stat::mzxid) is `zxid`. Unlike a version,
    /// a zxid does not repeat when the node is deleted and created again.
    pub fn if_modified_at(self, zxid: Zxid) -> Self {
        Self { conditions: self.conditions.with(0, Condition::ModifiedAt(zxid)), ..self }
    }

    /// Fails with [`BadVersion`](ErrorCode::BadVersion) unless the data has this version.
    pub fn version(self, version: i32) -> Self {
        Self { expected: ExpectedVersion::Exactly(version), ..self }
    }
}

impl IntoFuture for Delete {
    type Output = Result<(), ClientError>;
    type IntoFuture = Call<()>;

    fn into_future(self) -> Call<()> {
        let Self { client, path, expected, conditions } = self;
        write_if(client, Write::Delete { path, expected }, conditions, |written| {
            (written == WriteResult::Deleted).then_some(())
        })
    }
}

/// A request to delete a node and everything below it, in one transaction. Sent when awaited; returns the number of
/// deleted nodes.
#[must_use = "nothing is deleted unless it is awaited"]
#[derive(Debug)]
pub struct DeleteTree {
    pub(super) client: Client,
    pub(super) path: RequestPath,
    pub(super) limit: u32,
}

impl DeleteTree {
    /// Sets the maximum number of nodes to delete; 100,000 by default. If there are more, the request fails with
    /// [`BadArguments`](crate::ErrorCode::BadArguments).
    ///
    /// The servers have their own limit, about 100,000 nodes by default (fewer if they are deeply nested), and reject larger requests with
    /// [`TooExpensive`](crate::ErrorCode::TooExpensive). To remove a larger tree, such as a long queue, first delete the
    /// children of its largest nodes with many requests at a time:
    ///
    /// ```
    /// # use quorate::client::{Client, ClientError};
    /// use futures::TryStreamExt as _;
    ///
    /// # async fn example(client: Client) -> Result<(), ClientError> {
    /// let deletes = client.child_pages("/orders/entries", 1_000).map_ok(|name| client.delete_tree(format!("/orders/entries/{name}")).into_future());
    /// deletes.try_buffer_unordered(256).try_for_each(async |_| Ok(())).await?;
    /// client.delete_tree("/orders").await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn limit(self, limit: u32) -> Self {
        Self { limit, ..self }
    }
}

impl IntoFuture for DeleteTree {
    type Output = Result<u32, ClientError>;
    type IntoFuture = Call<u32>;

    fn into_future(self) -> Call<u32> {
        let Self { client, path, limit } = self;
        write(client, Write::DeleteTree { path, limit }, |written| match written {
            WriteResult::TreeDeleted { count } => Some(count),
            _ => None,
        })
    }
}

impl Client {
    pub(super) fn default_acl(&self) -> Acl {
        self.default_acl.clone().unwrap_or_else(Acl::open)
    }
}

fn created(outcome: CallOutcome) -> Result<Created, ClientError> {
    match outcome.accepted()? {
        Answer::Written(WriteResult::Created { path, stat }) => Ok(Created { path, stat }),
        _ => Err(ClientError::UnexpectedAnswer),
    }
}

/// Executes `write`. `finish` extracts the result.
pub(super) fn write<T: 'static>(
    client: Client,
    write: Write,
    finish: fn(WriteResult) -> Option<T>,
) -> Call<T> {
    write_if(client, write, Conditions::default(), finish)
}

/// Executes `write` if the conditions hold. `finish` extracts the result.
pub(super) fn write_if<T: 'static>(
    client: Client,
    write: Write,
    conditions: Conditions,
    finish: fn(WriteResult) -> Option<T>,
) -> Call<T> {
    let operation = Operation::Request(Request::write_if(write, conditions, None));
    Call::new(client, operation, move |outcome: CallOutcome| match outcome.accepted()? {
        Answer::Written(written) => finish(written).ok_or(ClientError::UnexpectedAnswer),
        _ => Err(ClientError::UnexpectedAnswer),
    })
}

/// Executes `writes` in one transaction.
pub(super) fn write_all(
    client: Client,
    writes: Vec<Write>,
    conditions: Conditions,
) -> Call<Vec<WriteResult>> {
    write_if(client, Write::Multi(writes), conditions, |written| match written {
        WriteResult::Multi(results) => Some(results),
        _ => None,
    })
}
