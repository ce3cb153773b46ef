//! A map of keys to values, as the state machine of quorate and of openraft.

use std::collections::HashMap;
use std::fmt;

use anyhow::{Result, ensure};
use bytes::{Buf as _, Bytes};
use core_bench::peer::Trio;
use quorate::machine::{Context, Machine, Machines};
use quorate::peer::Request;
use quorate::types::{Condition, Conditions, ExpectedVersion, RequestPath, Write};
use serde::{Deserialize, Serialize};

use crate::Library;

const KEYS: u64 = 1_000;

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct KeyValue(HashMap<u64, Bytes>);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Put(u64, Bytes);

impl Put {
    pub fn new(number: u64, value: &Bytes) -> Self {
        Self(number % KEYS, value.clone())
    }

    /// Returns `count` writes that begin with the number `first`.
    pub fn series(first: u64, count: u64, value: Bytes) -> impl DoubleEndedIterator<Item = Self> {
        (first..first + count).map(move |number| Self::new(number, &value))
    }

    /// Returns the key followed by the value, as an entry for `Consensus`.
    pub fn encode(&self) -> Bytes {
        [&self.0.to_be_bytes()[..], &self.1].concat().into()
    }

    pub fn decode(mut entry: Bytes) -> Result<Self> {
        Ok(Self(entry.try_get_u64()?, entry))
    }
}

/// openraft requires this for its tracing.
impl fmt::Display for Put {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "put {}", self.0)
    }
}

impl KeyValue {
    /// Returns whether the key is new.
    pub fn put(&mut self, Put(key, value): Put) -> bool {
        self.0.insert(key, value).is_none()
    }
}

impl Machine for KeyValue {
    type Command = Put;
    type Reply = bool;
    type Query = u64;
    type Answer = Option<Bytes>;

    fn apply(&mut self, put: Put, _: &Context) -> bool {
        self.put(put)
    }

    fn query(&self, key: u64) -> Option<Bytes> {
        self.0.get(&key).cloned()
    }
}

/// The map, with the number of its writes.
#[derive(Clone, Default)]
pub struct CountingMap {
    map: KeyValue,
    pub writes: u64,
}

impl CountingMap {
    /// Returns whether the key is new.
    pub fn put(&mut self, put: Put) -> bool {
        self.writes += 1;
        self.map.put(put)
    }

    /// Checks that exactly `writes` writes were applied, and that each key has `value`.
    pub fn verify(&self, writes: u64, value: &Bytes) -> Result<()> {
        ensure!(self.writes == writes, "a server applied {} of {writes} writes", self.writes);
        ensure!((0..KEYS).all(|key| self.map.0.get(&key) == Some(value)), "a key lacks its value");
        Ok(())
    }
}

/// Three whole peers with the map as their machine. `WHOLE` adds request ids, frames and log records.
pub struct MachineTrio<const WHOLE: bool> {
    trio: Trio,
    node: RequestPath,
}

impl<const WHOLE: bool> Library for MachineTrio<WHOLE> {
    fn start() -> Result<Self> {
        let trio = Trio::tuned(true, WHOLE, |config| {
            config.set_machines(Machines::new().with::<KeyValue>("map"));
            quorate::hooks::identify_program(config, 1);
        });
        Ok(Self { trio, node: "/zookeeper/machines/map".into() })
    }

    fn commit_batch(&mut self, batch: u64, payload: &Bytes) -> Result<()> {
        let before = self.trio.answered;
        for number in before..before + batch {
            let data = Some(rmp_serde::to_vec_named(&Put::new(number, payload))?.into());
            let write = Write::SetData { path: self.node.clone(), data, expected: ExpectedVersion::Any };
            let conditions = Conditions::default().with(0, Condition::Command);
            self.trio.send(Request::write_if(write, conditions, self.trio.next_number()));
        }
        self.trio.run();
        ensure!(self.trio.answered == before + batch, "a command was not answered");
        Ok(())
    }

    fn verify(&self, writes: u64, _: &Bytes) -> Result<()> {
        for peer in &self.trio.peers {
            let applied: u64 = peer.machines().iter().map(|machine| machine.commands).sum();
            ensure!(applied == writes, "a server applied {applied} of {writes} commands");
        }
        Ok(())
    }
}
