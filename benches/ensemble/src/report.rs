//! The results, and their Markdown table.

use anyhow::Result;
use bench_harness::rounds::median;
use bench_harness::table::{print_head, print_row, with_commas};

use crate::options::Options;

#[derive(Clone, Copy, PartialEq)]
pub enum Unit {
    PerSecond,
    Milliseconds,
    Megabytes,
    Percent,
}

impl Unit {
    pub fn format(self, value: f64) -> String {
        match self {
            _ if value.is_nan() => "not measured".to_owned(),
            Self::Percent => format!("{value:.0} % of the healthy rate"),
            Self::PerSecond => format!("{}/s", with_commas(value)),
            Self::Milliseconds if value < 1.0 => format!("{value:.3} ms"),
            Self::Milliseconds if value < 100.0 => format!("{value:.2} ms"),
            Self::Milliseconds => format!("{} ms", with_commas(value)),
            Self::Megabytes => format!("{} MB", with_commas(value)),
        }
    }
}

/// One measurement, with a result for each system.
pub struct Row {
    pub title: String,
    pub unit: Unit,
    pub medians: Vec<f64>,
    /// The best figure that the machine allows, and how it is calculated.
    pub limit: Option<(f64, String)>,
}

impl Row {
    /// Creates a row of medians. `figures` holds one list per system, with one result per round.
    pub fn new(title: &str, unit: Unit, figures: Vec<Vec<f64>>) -> Self {
        let medians = figures.into_iter().map(median).collect();
        Self { title: title.to_owned(), unit, medians, limit: None }
    }

    /// Returns how many times better a system is than the first one.
    pub fn ratio(&self, system: usize) -> f64 {
        let ratio = self.medians[system] / self.medians[0];
        if matches!(self.unit, Unit::PerSecond | Unit::Percent) { ratio } else { ratio.recip() }
    }

    fn cell(&self, system: usize) -> String {
        let figure = self.unit.format(self.medians[system]);
        if system == 0 || self.ratio(system).is_nan() {
            figure
        } else {
            format!("{figure} ({:.2} ×)", self.ratio(system))
        }
    }
}

pub struct Report {
    settings: String,
    pub systems: Vec<String>,
    pub rows: Vec<Row>,
}

impl Report {
    pub fn new(options: &Options) -> Result<Self> {
        let Options { voters, observers, clients, in_flight, rounds, .. } = options;
        let cores = std::thread::available_parallelism()?;
        let keys = with_commas(options.keys as f64);
        let mut settings = format!(
            "Voters: {voters}. Observers: {observers}. Cores for all: {cores}. \
             In flight: {clients} × {in_flight}. Rounds: {rounds}."
        );
        if options.large || options.workloads.contains(&"create") {
            settings += &format!(" Keys created: {keys}.");
        }
        let systems = options.systems.iter().map(|system| system.name().to_owned()).collect();
        Ok(Self { settings, systems, rows: Vec::new() })
    }

    pub fn print(&self) {
        println!("\n{}", self.settings);
        if let [first, _, ..] = self.systems.as_slice() {
            println!("In brackets: how many times better than {first}.");
        }
        print_head("", &self.systems);
        for row in &self.rows {
            print_row(&row.title, (0..self.systems.len()).map(|system| row.cell(system)));
            if let Some((limit, parts)) = &row.limit {
                let title =
                    format!("the same, divided by the limit of {} ({parts})", row.unit.format(*limit));
                print_row(&title, row.medians.iter().map(|median| format!("{:.2}", median / limit)));
            }
        }
    }
}
