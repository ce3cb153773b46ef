//! A map of keys to values, as the state machine of quorate and of openraft.

use std::collections::HashMap;

use anyhow::{Result, ensure};
use bytes::Bytes;
use quorate::machine::{Context, Machine, Machines};
use quorate::peer::Request;
use quorate::types::{Condition, Conditions, ExpectedVersion, RequestPath, Write};
use serde::{Deserialize, Serialize};

use crate::Library;
use crate::peer_trio::Trio;

const KEYS: u64 = 1_000;

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct KeyValue(HashMap<u64, Bytes>);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Put(u64, Bytes);

impl Put {
    pub fn new(number: u64, value: &Bytes) -> Self {
        Self(number % KEYS, value.clone())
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
}
