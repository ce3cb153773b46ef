//! The order of the turns, and the figures of several rounds.
//!
//! A turn measures one contender under one load. In a round, each contender has one turn.

use std::time::Duration;

use anyhow::{Result, ensure};

/// Returns the index of the contender for each turn of all rounds.
pub fn order(rounds: u16, contenders: usize) -> impl Iterator<Item = usize> {
    (0..usize::from(rounds)).flat_map(move |round| order_in(round, contenders))
}

/// Returns the index of the contender for each turn of one round. Each round starts with a different one.
pub fn order_in(round: usize, contenders: usize) -> impl Iterator<Item = usize> {
    (0..contenders).map(move |turn| (round + turn) % contenders)
}

/// Parses the duration of a turn from the command line.
pub fn parse_seconds(text: &str) -> Result<Duration> {
    let time = Duration::try_from_secs_f64(text.parse()?)?;
    ensure!(!time.is_zero(), "a turn must take some time");
    Ok(time)
}

/// Returns NaN if there are no values.
pub fn median(values: impl IntoIterator<Item = f64>) -> f64 {
    quantile(values, 0.5)
}

/// Returns a quantile, interpolated between the two nearest values, or NaN if there are no values.
pub fn quantile(values: impl IntoIterator<Item = f64>, fraction: f64) -> f64 {
    let mut values = Vec::from_iter(values);
    let Some(last) = values.len().checked_sub(1) else { return f64::NAN };
    values.sort_by(f64::total_cmp);
    let position = last as f64 * fraction;
    let below = values[position.floor() as usize];
    let above = values[position.ceil() as usize];
    below + (above - below) * position.fract()
}
