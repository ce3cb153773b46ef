//! A key-value store with ranges, pages and transactions, as a machine.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate::client::ClientError;
use quorate::machine::{Context, Machine};
use quorate::{Server, Zxid};
use serde::{Deserialize, Serialize};

/// The name of the machine in the server's builder.
pub const NAME: &str = "store";

/// A page ends at this many keys or bytes, so that a query stays quick, and its answer stays below the limit.
const PAGE_KEYS: usize = 1_000;
const PAGE_LEN: usize = 1 << 20;

/// Runs a transaction. Returns its revision, or `None` if a condition has failed. After an error, it may have been executed.
pub async fn commit(server: &Server, transaction: Transaction) -> Result<Option<Zxid>, ClientError> {
    server.shared_client().await?.machine::<Store>(NAME).send(transaction).await
}

/// Reads up to `limit` keys of a range. The page includes every transaction that was acknowledged before.
pub async fn read(server: &Server, range: Range, limit: usize) -> Result<Page, ClientError> {
    server.shared_client().await?.machine::<Store>(NAME).query((range, limit)).linearizable().await
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Store {
    entries: BTreeMap<Bytes, Entry>,
    /// The zxid of the last successful transaction.
    revision: Zxid,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Entry {
    pub value: Bytes,
    /// The zxid of the last transaction that wrote this key.
    pub revision: Zxid,
}

/// Writes that all happen if all conditions hold. Otherwise none does.
#[derive(Serialize, Deserialize)]
pub struct Transaction {
    /// Each key must have this revision. With `None`, the key must be absent.
    pub conditions: Vec<(Bytes, Option<Zxid>)>,
    pub writes: Vec<Write>,
}

#[derive(Serialize, Deserialize)]
pub enum Write {
    Put(Bytes, Bytes),
    Delete(Range),
}

/// The keys from `start` on that are less than `end`, if there is an end.
#[derive(Clone, Serialize, Deserialize)]
pub struct Range {
    pub start: Bytes,
    pub end: Option<Bytes>,
}

impl Range {
    pub fn key(key: &[u8]) -> Self {
        Self { start: Bytes::copy_from_slice(key), end: Some([key, &[0]].concat().into()) }
    }

    pub fn prefix(prefix: &[u8]) -> Self {
        let last = prefix.iter().rposition(|byte| *byte < u8::MAX);
        let end = last.map(|last| [&prefix[..last], &[prefix[last] + 1]].concat().into());
        Self { start: Bytes::copy_from_slice(prefix), end }
    }
}

#[derive(Serialize, Deserialize)]
pub struct Page {
    pub entries: Vec<(Bytes, Entry)>,
    /// The range for the next page, unless this is the last one.
    pub rest: Option<Range>,
    /// Pages with the same revision show the same state of the store.
    pub revision: Zxid,
}

impl Store {
    fn scan(&self, range: &Range) -> impl Iterator<Item = (&Bytes, &Entry)> {
        // `BTreeMap::range` panics if the end is before the start, and a panic in `apply` stops all servers.
        let from_start = self.entries.range(range.start.clone()..);
        from_start.take_while(|(key, _)| range.end.as_ref().is_none_or(|end| *key < end))
    }
}

impl Machine for Store {
    type Command = Transaction;
    type Reply = Option<Zxid>;
    type Query = (Range, usize);
    type Answer = Page;

    fn apply(&mut self, Transaction { conditions, writes }: Transaction, at: &Context) -> Option<Zxid> {
        for (key, expected) in conditions {
            if self.entries.get(&key).map(|entry| entry.revision) != expected {
                return None;
            }
        }
        for write in writes {
            match write {
                Write::Put(key, value) => {
                    self.entries.insert(key, Entry { value, revision: at.zxid });
                }
                Write::Delete(range) => {
                    let keys: Vec<_> = self.scan(&range).map(|(key, _)| key.clone()).collect();
                    for key in keys {
                        self.entries.remove(&key);
                    }
                }
            }
        }
        self.revision = at.zxid;
        Some(at.zxid)
    }

    fn query(&self, (range, limit): (Range, usize)) -> Page {
        let mut page = Page { entries: Vec::new(), rest: None, revision: self.revision };
        let mut len = 0;
        for (key, entry) in self.scan(&range) {
            if page.entries.len() >= limit.clamp(1, PAGE_KEYS) || len >= PAGE_LEN {
                page.rest = Some(Range { start: key.clone(), end: range.end.clone() });
                break;
            }
            len += key.len() + entry.value.len();
            page.entries.push((key.clone(), entry.clone()));
        }
        page
    }
}
