//! The results, as a Markdown table and as an SVG plot.

use anyhow::{Result, ensure};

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
    unit: Unit,
    pub medians: Vec<f64>,
    /// The best figure that the machine allows, and how it is calculated.
    pub limit: Option<(f64, String)>,
}

impl Row {
    /// Creates a row of medians. `figures` holds one list per system, with one result per round.
    pub fn new(title: &str, unit: Unit, figures: Vec<Vec<f64>>) -> Result<Self> {
        let medians = figures.into_iter().map(median).collect::<Result<_>>()?;
        Ok(Self { title: title.to_owned(), unit, medians, limit: None })
    }

    /// Returns how many times better a system is than the first one.
    fn ratio(&self, system: usize) -> f64 {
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
    systems: Vec<String>,
    pub rows: Vec<Row>,
}

impl Report {
    pub fn new(options: &Options) -> Result<Self> {
        let Options { voters, observers, clients, in_flight, rounds, .. } = options;
        let (cores, keys) = (std::thread::available_parallelism()?, with_commas(options.keys as f64));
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

    pub fn table(&self) -> String {
        let Self { settings, systems, rows } = self;
        let mut table = format!("\n{settings}\n");
        if let [first, _, ..] = systems.as_slice() {
            table += &format!("In brackets: how many times better than {first}.\n");
        }
        table += &format!("\n| | {} |\n|---|{}\n", systems.join(" | "), "---:|".repeat(systems.len()));
        for row in rows {
            let cells: Vec<_> = (0..systems.len()).map(|system| row.cell(system)).collect();
            table += &format!("| {} | {} |\n", row.title, cells.join(" | "));
            if let Some((limit, parts)) = &row.limit {
                let cells: Vec<_> =
                    row.medians.iter().map(|median| format!("{:.2}", median / limit)).collect();
                let limit = row.unit.format(*limit);
                table += &format!(
                    "| the same, divided by the limit of {limit} ({parts}) | {} |\n",
                    cells.join(" | ")
                );
            }
        }
        table
    }

    /// Returns a bar chart. In each row, the best system has a bar of full length.
    pub fn plot(&self) -> String {
        const COLOURS: [&str; 5] = ["#999999", "#e69f00", "#0072b2", "#009e73", "#cc79a7"];
        const LINE_HEIGHT: usize = 16;
        const BAR_START: usize = 250;
        const BAR_LENGTH: f64 = 360.0;
        let mut body = text(12, 22, &format!("Speed compared with {}. Longer is better.", self.systems[0]));
        body += &text(12, 22 + LINE_HEIGHT, &self.settings);
        let mut y = 56;
        for row in &self.rows {
            body += &text(12, y + 11, &row.title);
            let best = (0..self.systems.len()).map(|system| row.ratio(system)).fold(1.0, f64::max);
            for ((system, name), colour) in self.systems.iter().enumerate().zip(COLOURS.iter().cycle()) {
                let width = (BAR_LENGTH * row.ratio(system) / best).ceil() as usize;
                body +=
                    &format!("<rect x='{BAR_START}' y='{y}' width='{width}' height='13' fill='{colour}'/>\n");
                body += &text(BAR_START + width + 6, y + 11, &format!("{name}: {}", row.cell(system)));
                y += LINE_HEIGHT;
            }
            y += 12;
        }
        format!(
            "<svg xmlns='http://www.w3.org/2000/svg' width='860' height='{y}' viewBox='0 0 860 {y}' \
             font-family='sans-serif' font-size='12'>\n\
             <rect width='100%' height='100%' fill='white'/>\n{body}</svg>\n"
        )
    }
}

fn text(x: usize, y: usize, content: &str) -> String {
    format!("<text x='{x}' y='{y}'>{}</text>\n", content.replace('&', "&amp;").replace('<', "&lt;"))
}

fn with_commas(value: f64) -> String {
    let mut digits = format!("{value:.0}");
    for position in (1..digits.len().saturating_sub(2)).rev().step_by(3) {
        digits.insert(position, ',');
    }
    digits
}

pub fn median(values: Vec<f64>) -> Result<f64> {
    quantile(values, 0.5)
}

/// Returns a quantile, interpolated between the two nearest values.
pub fn quantile(mut values: Vec<f64>, fraction: f64) -> Result<f64> {
    ensure!(!values.is_empty(), "nothing was measured; increase --seconds");
    values.sort_by(f64::total_cmp);
    let position = (values.len() - 1) as f64 * fraction;
    let (below, above) = (values[position.floor() as usize], values[position.ceil() as usize]);
    Ok(below + (above - below) * position.fract())
}
