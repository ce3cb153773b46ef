use std::collections::VecDeque;
use std::fmt;
use std::future::IntoFuture;
use std::pin::Pin;
use std::str::Utf8Error;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::{FutureExt as _, Stream};

use super::call::Call;
use super::queued_call::{CallOutcome, Operation};
use super::watch::OneShotWatch;
use super::{Client, ClientError};

use crate::peer::{Answer, ReadLevel, Request};
use crate::types::{Acl, ChildCursor, Read, ReadResult, RequestPath, Stat};

/// The data and the stat of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeData {
    /// The data. A node without data is not the same as one with empty data.
    pub data: Option<Bytes>,
    /// The stat of the node.
    pub stat: Stat,
}

impl NodeData {
    /// Returns the data, or empty bytes if the node has none.
    #[must_use]
    pub fn bytes(&self) -> Bytes {
        self.data.clone().unwrap_or_default()
    }

    /// Returns the data as text, or an empty string if the node has none.
    ///
    /// ```
    /// # use quorate::client::Client;
    /// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let limit: u32 = client.get("/config/limit").await?.text()?.parse()?;
    /// # drop(limit);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Returns an error if the data is not valid UTF-8.
    pub fn text(&self) -> Result<&str, Utf8Error> {
        std::str::from_utf8(self.data.as_deref().unwrap_or_default())
    }
}

/// The children of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChildList {
    /// The names of the children, in the order of their creation.
    pub names: Vec<Box<str>>,
    /// The stat of the parent node.
    pub stat: Stat,
}

/// The result of a read, and the one-shot watch that it registered.
#[derive(Debug)]
pub struct Watched<T> {
    /// The result of the read.
    pub value: T,
    /// The watch: on the node's data, its creation, or its children.
    pub watch: OneShotWatch,
}

/// A read. Sent when awaited. By default it is answered by the client's current server, in the order of its task: after that
/// task's earlier writes and the session's answered ones, and never from an older state than the session has seen.
///
/// It never sees a later write of its task, even if it is retried after a reconnect. If such a write could change its answer, it is sent
/// only once that has arrived. The client's later writes wait behind it.
///
/// If the server is in this process and the task has no unanswered call, the read is answered on the caller's thread, in the first poll.
#[must_use = "a read does nothing unless it is awaited"]
pub struct ReadCall<T> {
    client: Client,
    read: Read,
    level: ReadLevel,
    finish: fn(CallOutcome) -> Result<T, ClientError>,
}

impl<T: Send + 'static> ReadCall<T> {
    pub(super) fn new(
        client: &Client,
        read: Read,
        finish: fn(CallOutcome) -> Result<T, ClientError>,
    ) -> Self {
        Self { client: client.clone(), read, level: ReadLevel::default(), finish }
    }

    /// Makes the read linearizable: its result includes everything that was acknowledged to any client before the
    /// read was sent. Costs a round trip to a quorum.
    pub fn linearizable(self) -> Self {
        Self { level: ReadLevel::Linearizable, ..self }
    }

    /// Reads the server's current state, which may not include the client's own pending writes. The read waits only if the
    /// server has [pending events](crate::peer::Status::has_pending_events).
    pub fn local(self) -> Self {
        Self { level: ReadLevel::Local, ..self }
    }

    /// Sends the read for a caller that does not mind if it sees later writes of this client. So those do not wait for it.
    pub(crate) fn probe(self) -> Call<T> {
        self.call(Operation::Probe)
    }

    fn call(self, kind: fn(Request) -> Operation) -> Call<T> {
        let operation = kind(Request::Read { read: self.read, level: self.level, watch: false });
        Call::new(self.client, operation, self.finish)
    }
}

impl<T: Send + 'static> IntoFuture for ReadCall<T> {
    type Output = Result<T, ClientError>;
    type IntoFuture = Call<T>;

    fn into_future(self) -> Call<T> {
        self.call(Operation::Request)
    }
}

impl<T> fmt::Debug for ReadCall<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReadCall")
            .field("read", &self.read)
            .field("level", &self.level)
            .finish_non_exhaustive()
    }
}

/// A [`ReadCall`] that can also register a one-shot watch.
#[must_use = "a read does nothing unless it is awaited"]
#[derive(Debug)]
pub struct WatchableRead<T>(pub(super) ReadCall<T>);

impl<T: Send + 'static> WatchableRead<T> {
    /// Makes the read linearizable: its result includes everything that was acknowledged to any client before the
    /// read was sent. Costs a round trip to a quorum.
    pub fn linearizable(self) -> Self {
        Self(self.0.linearizable())
    }

    /// Reads the server's current state, which may not include the client's own pending writes. The read waits only if the
    /// server has [pending events](crate::peer::Status::has_pending_events).
    pub fn local(self) -> Self {
        Self(self.0.local())
    }

    /// Also registers a one-shot watch, which reports the first change after the state that was read.
    ///
    /// If the node does not exist, `get` and `children` fail and register no watch, whereas `exists` registers one
    /// that reports the creation.
    pub fn watch(self) -> Call<Watched<T>> {
        let ReadCall { client, read, level, finish } = self.0;
        let operation = Operation::Request(Request::Read { read, level, watch: true });
        Call::new(client, operation, move |mut outcome| {
            let watch = outcome.watch.take();
            let value = finish(outcome)?;
            Ok(Watched { value, watch: watch.ok_or(ClientError::UnexpectedAnswer)? })
        })
    }
}

impl<T: Send + 'static> IntoFuture for WatchableRead<T> {
    type Output = Result<T, ClientError>;
    type IntoFuture = Call<T>;

    fn into_future(self) -> Call<T> {
        self.0.call(Operation::Request)
    }
}

/// A `Stream` of the names of a node's children, fetched page by page, in the order of creation. A child that exists
/// the whole time appears exactly once. A child that is created or deleted meanwhile may or may not appear.
///
/// The stream ends after an error.
#[must_use = "nothing is read unless the stream is polled"]
#[derive(Debug)]
pub struct ChildPages {
    client: Client,
    path: RequestPath,
    limit: u32,
    names: VecDeque<Box<str>>,
    state: PageState,
}

/// The child names in one page, and the cursor for the next page.
type Page = (Vec<Box<str>>, Option<ChildCursor>);

#[derive(Debug)]
enum PageState {
    Next(Option<ChildCursor>),
    Loading(Box<Call<Page>>),
    Done,
}

impl ChildPages {
    pub(super) fn new(client: &Client, path: RequestPath, limit: u32) -> Self {
        Self { client: client.clone(), path, limit, names: VecDeque::new(), state: PageState::Next(None) }
    }

    /// Returns the next name, or `None` after the last.
    pub async fn next(&mut self) -> Option<Result<Box<str>, ClientError>> {
        std::future::poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }
}

impl Stream for ChildPages {
    type Item = Result<Box<str>, ClientError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if let Some(name) = self.names.pop_front() {
                return Poll::Ready(Some(Ok(name)));
            }
            match &mut self.state {
                PageState::Done => return Poll::Ready(None),
                PageState::Next(after) => {
                    let after = *after;
                    let read = Read::ChildrenPage { path: self.path.clone(), after, limit: self.limit };
                    self.state = PageState::Loading(Box::new(
                        ReadCall::new(&self.client, read, page).call(Operation::Request),
                    ));
                }
                PageState::Loading(call) => match ready!(call.poll_unpin(context)) {
                    Ok((names, next)) => {
                        self.names = names.into();
                        self.state = next.map_or(PageState::Done, |cursor| PageState::Next(Some(cursor)));
                    }
                    Err(error) => {
                        self.state = PageState::Done;
                        return Poll::Ready(Some(Err(error)));
                    }
                },
            }
        }
    }
}

pub(super) fn found(outcome: CallOutcome) -> Result<ReadResult, ClientError> {
    match outcome.accepted()? {
        Answer::Found(found) => Ok(found),
        _ => Err(ClientError::UnexpectedAnswer),
    }
}

pub(super) fn data(outcome: CallOutcome) -> Result<NodeData, ClientError> {
    match found(outcome)? {
        ReadResult::Data { data, stat } => Ok(NodeData { data, stat }),
        _ => Err(ClientError::UnexpectedAnswer),
    }
}

pub(super) fn stat_if_exists(outcome: CallOutcome) -> Result<Option<Stat>, ClientError> {
    match outcome.if_exists()? {
        None => Ok(None),
        Some(Answer::Found(ReadResult::Stat(stat))) => Ok(Some(stat)),
        Some(_) => Err(ClientError::UnexpectedAnswer),
    }
}

pub(super) fn children(outcome: CallOutcome) -> Result<ChildList, ClientError> {
    match found(outcome)? {
        ReadResult::Children { names, stat } => Ok(ChildList { names: names.into(), stat }),
        _ => Err(ClientError::UnexpectedAnswer),
    }
}

pub(super) fn acl(outcome: CallOutcome) -> Result<(Acl, Stat), ClientError> {
    match found(outcome)? {
        ReadResult::Acl { acl, stat } => Ok((acl, stat)),
        _ => Err(ClientError::UnexpectedAnswer),
    }
}

fn page(outcome: CallOutcome) -> Result<Page, ClientError> {
    match found(outcome)? {
        ReadResult::ChildrenPage { names, next, .. } => Ok((names, next)),
        _ => Err(ClientError::UnexpectedAnswer),
    }
}
