//! The results, as Markdown tables.

use bench_harness::rounds::median;
use bench_harness::table::{print_head, print_row, with_commas};

use crate::ensemble::Measured;
use crate::options::System;

/// The turns of one contender under one load.
pub struct Series {
    name: String,
    turns: Vec<Measured>,
}

impl Series {
    pub fn new(name: &str) -> Self {
        Self { name: name.to_owned(), turns: Vec::new() }
    }

    /// Adds a turn, and prints it to stderr.
    pub fn push(&mut self, title: &str, turn: Measured) {
        self.turns.push(turn);
        eprintln!(
            "{title}, round {}, {}: {:.0}/s ({} writes in {:.1?}, the longest {:.1} ms, {:.1} µs of processor time each, \
             snapshots at {} servers)",
            self.turns.len(),
            self.name,
            rate(&turn),
            turn.outcome.writes,
            turn.outcome.time,
            longest_millis(&turn),
            micros_per_write(&turn),
            turn.saving_servers,
        );
    }

    fn median(&self, figure: fn(&Measured) -> f64) -> f64 {
        median(self.turns.iter().map(figure))
    }

    /// Returns the median ratio to the turn of `other` in the same round.
    fn ratio(&self, other: &Self, figure: fn(&Measured) -> f64) -> f64 {
        median(self.turns.iter().zip(&other.turns).map(|(own, other)| figure(own) / figure(other)))
    }

    /// Prints a note if the servers did not simply keep their leader and answer.
    fn print_disturbances(&self, title: &str) {
        let elections = self.turns.iter().filter(|turn| turn.had_election).count();
        let retries: u64 = self.turns.iter().map(|turn| turn.outcome.retries).sum();
        if elections > 0 || retries > 0 {
            println!("\n{title}, {}: {elections} turns with an election, {retries} retries.", self.name);
        }
    }
}

/// Prints a row for each load, and a column for each contender. With two contenders, the ratio is that of the second to the first.
pub fn print_rates(unit: &str, rows: &[(&str, Vec<Series>)]) {
    let Some((_, first)) = rows.first() else { return };
    let names = first.iter().map(|series| series.name.as_str());
    print_head(unit, names.chain((first.len() == 2).then_some("ratio")));
    for (title, row) in rows {
        let mut cells: Vec<_> = row.iter().map(|series| with_commas(series.median(rate))).collect();
        if let [first, second] = row.as_slice() {
            cells.push(format!("{:.2} ×", second.median(rate) / first.median(rate)));
        }
        print_row(title, cells);
    }
    for (title, row) in rows {
        for series in row {
            series.print_disturbances(title);
        }
    }
}

/// Prints a column for each system.
pub fn print_large(title: &str, systems: &[System], all: &[Series]) {
    let find = |wanted| systems.iter().position(|system| *system == wanted).map(|index| &all[index]);
    let print_figure = |title: &str, skipped: &[System], cell: &dyn Fn(&Series) -> String| {
        let cell = |(system, series)| if skipped.contains(system) { String::new() } else { cell(series) };
        print_row(title, systems.iter().zip(all).map(cell));
    };
    print_head(title, all.iter().map(|series| &series.name));
    print_figure("writes per second", &[], &|series| with_commas(series.median(rate)));
    if let Some(hiqlite) = find(System::Hiqlite) {
        print_figure("ratio to hiqlite", &[System::Hiqlite], &|series| {
            format!("{:.2} ×", series.median(rate) / hiqlite.median(rate))
        });
    }
    print_figure("processor time per write", &[], &|series| {
        format!("{:.1} µs", series.median(micros_per_write))
    });
    print_figure("longest write", &[], &|series| format!("{:.1} ms", series.median(longest_millis)));
    if let Some(without) = find(System::NoSnapshots) {
        let skipped = [System::Hiqlite, System::NoSnapshots];
        print_figure("longest write, ratio to that without snapshots", &skipped, &|series| {
            format!("{:.2} ×", series.median(longest_millis) / without.median(longest_millis))
        });
        print_figure("share of snapshots in the processor time", &skipped, &|series| {
            format!("{:.0} %", 100.0 * (1.0 - without.ratio(series, micros_per_write)))
        });
    }
    for series in all {
        series.print_disturbances(title);
    }
}

fn rate(turn: &Measured) -> f64 {
    turn.outcome.writes as f64 / turn.outcome.time.as_secs_f64()
}

fn longest_millis(turn: &Measured) -> f64 {
    turn.outcome.longest_write.as_secs_f64() * 1e3
}

fn micros_per_write(turn: &Measured) -> f64 {
    turn.processor_time.as_secs_f64() * 1e6 / turn.outcome.writes as f64
}
