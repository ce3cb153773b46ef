//! Measures how much of the rate of sets is left while one follower is slow or far away.

use std::time::Duration;

use anyhow::{Result, ensure};
use rustix::process::Signal;
use tokio::time::sleep;

use crate::distance::{DISTANT, Relays};
use crate::ensemble::Ensemble;
use crate::load::{self, Requests};
use crate::options::Options;

/// The slow follower runs for a tenth of each period.
const PERIOD: Duration = Duration::from_millis(100);

/// How long a message to or from the distant follower takes.
const DELAY: Duration = Duration::from_millis(50);

/// Returns the rate while one follower runs a tenth of the time, in percent of the rate before.
pub async fn with_slow_follower(ensemble: &mut Ensemble, options: &Options, sets: Requests) -> Result<f64> {
    let slow = usize::from(ensemble.leader().await? == 0);
    let healthy = rate_without(ensemble, options, slow, sets.clone()).await?;
    let hinder = async {
        loop {
            ensemble.signal_one(slow, Signal::STOP)?;
            sleep(PERIOD * 9 / 10).await;
            ensemble.signal_one(slow, Signal::CONT)?;
            sleep(PERIOD / 10).await;
        }
    };
    let rate = tokio::select! {
        rate = rate_without(ensemble, options, slow, sets) => rate,
        failed = hinder => failed,
    }?;
    ensemble.resume().await?;
    Ok(100.0 * rate / healthy)
}

/// Returns the rate while one follower is far away, in percent of the rate through the same relays without a delay.
pub async fn with_distant_follower(
    ensemble: &Ensemble,
    relays: &Relays,
    options: &Options,
    sets: Requests,
) -> Result<f64> {
    let distant = DISTANT as usize - 1;
    ensure!(ensemble.leader().await? != distant, "the distant server was elected; run the benchmark again");
    let healthy = rate_without(ensemble, options, distant, sets.clone()).await?;
    relays.delay.set(DELAY);
    Ok(100.0 * rate_without(ensemble, options, distant, sets).await? / healthy)
}

/// Returns the rate of clients that are connected to all servers but the one at this index.
async fn rate_without(ensemble: &Ensemble, options: &Options, index: usize, sets: Requests) -> Result<f64> {
    let connections = ensemble.connect_except(options.clients, Some(index)).await?;
    load::throughput_of(connections, options, sets, options.turn).await
}
