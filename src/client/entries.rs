use std::future::IntoFuture;

use super::queued_call::{CallOutcome, Operation};
use super::{Call, Client, ClientError};

use crate::peer::{Answer, ReadLevel, Request};
use crate::types::{EntryPage, Query, RequestPath};

/// # Children with their data
impl Client {
    /// Reads a page of a node's children with their data, in the byte order of their names. Children that the client may not
    /// read are left out.
    ///
    /// A page ends after 1,000 entries or about 1 MiB. Each page shows one moment. A child that exists the whole time is
    /// on exactly one page.
    ///
    /// ```
    /// # use quorate::client::{Client, ClientError};
    /// # async fn example(client: Client) -> Result<(), ClientError> {
    /// let mut after = Some(Box::<str>::default());
    /// while let Some(name) = after {
    ///     let page = client.entries("/users").after(name).await?;
    ///     for entry in &page.entries {
    ///         println!("{}: {:?}", entry.name, entry.data);
    ///     }
    ///     after = page.next;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn entries(&self, path: impl Into<RequestPath>) -> Entries {
        let after = Box::default();
        let limit = u32::MAX;
        let level = ReadLevel::default();
        Entries { client: self.clone(), path: path.into(), after, limit, level }
    }

    pub(super) fn query(&self, query: Query, level: ReadLevel) -> Call<Answer> {
        Call::new(self.clone(), Operation::Request(Request::Query(query, level)), CallOutcome::accepted)
    }
}

/// A request for a page of children with their data. Sent when awaited. Only the last page can be empty.
#[must_use = "a read does nothing unless it is awaited"]
#[derive(Debug)]
pub struct Entries {
    client: Client,
    path: RequestPath,
    after: Box<str>,
    limit: u32,
    level: ReadLevel,
}

impl Entries {
    /// Begins with the first name that is larger than `name`. No child needs to have that name.
    pub fn after(self, name: impl AsRef<str>) -> Self {
        Self { after: name.as_ref().into(), ..self }
    }

    /// Ends the page after this many entries. A limit of 0 is refused with `BadArguments`.
    pub fn limit(self, limit: u32) -> Self {
        Self { limit, ..self }
    }

    /// Makes the read [linearizable](super::ReadCall::linearizable).
    pub fn linearizable(self) -> Self {
        Self { level: ReadLevel::Linearizable, ..self }
    }
}

impl IntoFuture for Entries {
    type Output = Result<EntryPage, ClientError>;
    type IntoFuture = Call<EntryPage>;

    fn into_future(self) -> Call<EntryPage> {
        let Self { client, path, mut after, limit, mut level } = self;
        Call::composed(&client, move |client| async move {
            loop {
                match client.query(Query::Entries { path: path.clone(), after, limit }, level).await? {
                    Answer::Entries(EntryPage { entries, next: Some(next) }) if entries.is_empty() => {
                        after = next
                    }
                    Answer::Entries(page) => return Ok(page),
                    _ => return Err(ClientError::UnexpectedAnswer),
                }
                // A session never goes back in time.
                level = ReadLevel::Session;
            }
        })
    }
}
