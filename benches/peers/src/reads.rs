//! Compares a read of an embedded client with the lookup in a `Peer`. They are timed by the clock, because a read may wait for
//! another thread.

use std::hint::black_box;
use std::time::Instant;

use anyhow::{Result, anyhow};
use bytes::Bytes;
use core_bench::alone::SingleServer;
use quorate::LocalEnsemble;
use quorate::peer::Limits;
use quorate::types::{Acl, CreateMode, Read, Write};

const READS: u32 = 100_000;
const DATA: &[u8] = &[7; 100];

/// Returns the microseconds that a `Peer` takes from a request to its reply.
pub fn lookup() -> Result<f64> {
    let mut server = SingleServer::new(Limits::default());
    server.is_timed = false;
    let client = server.connect();
    let data = Some(Bytes::from_static(DATA));
    let create = Write::Create { path: "/node".into(), data, acl: Acl::open(), mode: CreateMode::PERSISTENT };
    server.write(client, create).map_err(|refusal| anyhow!("{refusal:?}"))?;
    let started = Instant::now();
    for _ in 0..READS {
        black_box(server.read(client, Read::Get { path: "/node".into() }))
            .map_err(|refusal| anyhow!("{refusal:?}"))?;
    }
    Ok(micros_per_read(started))
}

/// Returns the microseconds of a `get`, one at a time. The servers and the client's driver run on another thread.
pub fn embedded() -> Result<f64> {
    let ensemble = LocalEnsemble::start(3)?;
    let client = ensemble.client()?;
    tokio::runtime::Builder::new_current_thread().build()?.block_on(async {
        client.create("/node", DATA).await?;
        let started = Instant::now();
        for _ in 0..READS {
            black_box(client.get("/node").await?);
        }
        Ok(micros_per_read(started))
    })
}

fn micros_per_read(started: Instant) -> f64 {
    started.elapsed().as_secs_f64() * 1e6 / f64::from(READS)
}
