//! The order of the turns, and the figures of several rounds. `benches/queue` and `benches/features` use this file too.

use std::time::Duration;

use anyhow::{Result, ensure};

/// Returns the index of the contender for each turn. Each round starts with a different one.
pub fn order(rounds: u16, contenders: usize) -> impl Iterator<Item = usize> {
    let round = move |round| (0..contenders).map(move |turn| (round + turn) % contenders);
    (0..usize::from(rounds)).flat_map(round)
}

pub fn parse_seconds(text: &str) -> Result<Duration> {
    let time = Duration::try_from_secs_f64(text.parse()?)?;
    ensure!(!time.is_zero(), "a turn must take some time");
    Ok(time)
}

pub fn print_head(corner: &str, columns: &[&str]) {
    println!("\n| {corner} | {} |\n|---|{}", columns.join(" | "), "--:|".repeat(columns.len()));
}

pub fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<_> = values.collect();
    values.sort_by(f64::total_cmp);
    f64::midpoint(values[(values.len() - 1) / 2], values[values.len() / 2])
}

pub fn with_commas(value: f64) -> String {
    let mut digits = format!("{value:.0}");
    for position in (1..digits.len().saturating_sub(2)).rev().step_by(3) {
        digits.insert(position, ',');
    }
    digits
}
