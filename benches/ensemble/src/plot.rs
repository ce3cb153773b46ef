//! A small bar chart of the main workloads, in SVG.
//!
//! The chart has no background, and its colours are readable on white and on dark pages. It does not use `prefers-color-scheme`,
//! because a page's theme can differ from that of the browser.

use anyhow::Result;

use crate::options::Options;
use crate::report::{Report, Row};
use crate::workload::Workload;

/// The workloads that the chart shows, in this order.
const SHOWN: [&str; 4] = ["set", "get", "mix", "create"];

/// Both colours have a contrast of more than 4 : 1 to white and to `#0d1117`.
const GREY: &str = "#737b85";
const BLUE: &str = "#2678e8";

const COLUMNS: usize = 2;
const BAR_LENGTH: f64 = 140.0;
const LINE_HEIGHT: usize = 19;

/// Both widths leave room for DejaVu Sans, the wide font that Linux often uses in place of Helvetica.
const LABEL_WIDTH: usize = 164;
const LETTER_WIDTH: usize = 7;

/// Returns the lines below the chart.
pub fn caption(options: &Options) -> Result<String> {
    let servers = options.members();
    let cores = std::thread::available_parallelism()?;
    let Options { clients, in_flight, .. } = options;
    let ratio = match options.systems.as_slice() {
        [first, _, ..] => format!("\nIn brackets: the ratio to {}.", first.name()),
        _ => String::new(),
    };
    let has_etcd = options.systems.iter().any(|system| system.name() == "etcd");
    let note = if has_etcd {
        " gRPC costs the load generator more CPU time, which lowers etcd's figures."
    } else {
        ""
    };
    Ok(format!(
        "{servers} servers with synced logs and {clients} clients share {cores} cores. Each client has {in_flight} \
         requests in flight.{ratio}{note}"
    ))
}

/// Returns a chart with a panel for each workload, or `None` if none of its workloads was measured.
pub fn draw(report: &Report, caption: &str) -> Option<String> {
    let titles = SHOWN.iter().filter_map(|name| Some(Workload::find(name).ok()?.title));
    let rows: Vec<_> = titles.filter_map(|title| report.rows.iter().find(|row| row.title == title)).collect();
    if rows.is_empty() {
        return None;
    }
    let panel_width = bar_start(&report.systems) + BAR_LENGTH as usize + LABEL_WIDTH;
    let panel_height = (report.systems.len() + 1) * LINE_HEIGHT + 16;
    let mut body = String::new();
    for (index, row) in rows.iter().enumerate() {
        let x = index % COLUMNS * panel_width;
        let y = index / COLUMNS * panel_height;
        body += &format!("<g transform='translate({x} {y})'>\n{}</g>\n", panel(row, &report.systems));
    }
    let width = COLUMNS * panel_width;
    let mut height = rows.len().div_ceil(COLUMNS) * panel_height;
    for line in caption.lines() {
        body += &format!("<g font-size='12'>\n{}</g>\n", text(0, height + 12, line));
        height += LINE_HEIGHT;
    }
    Some(format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{width}' height='{height}' viewBox='0 0 {width} {height}' role='img' \
         font-family='Helvetica, Arial, sans-serif' font-size='13' fill='{GREY}'>\n\
         <title>Requests per second of {}</title>\n{body}</svg>\n",
        escape(&report.systems.join(", "))
    ))
}

/// Draws a bar for each system. The fastest one has the full length. The last system stands out, with its ratio to the first.
fn panel(row: &Row, systems: &[String]) -> String {
    let mut panel = format!("<g font-size='14' font-weight='bold'>\n{}</g>\n", text(0, 14, &row.title));
    let start = bar_start(systems);
    let best = row.medians.iter().copied().fold(1.0, f64::max);
    for (system, (name, &median)) in systems.iter().zip(&row.medians).enumerate() {
        let top = (system + 1) * LINE_HEIGHT + 4;
        let length = (BAR_LENGTH * median / best).ceil() as usize;
        let mut label = row.unit.format(median);
        let mut style = String::new();
        if system > 0 && system == systems.len() - 1 {
            label += &format!(" ({:.1} ×)", row.ratio(system));
            style = format!(" fill='{BLUE}' font-weight='bold'");
        }
        panel += &format!(
            "<g{style}>\n{}<rect x='{start}' y='{top}' width='{length}' height='13' rx='1.5'/>\n{}</g>\n",
            text(0, top + 11, name),
            text(start + length + 6, top + 11, &label),
        );
    }
    panel
}

/// Returns where the bars begin, after the longest name.
fn bar_start(systems: &[String]) -> usize {
    (systems.iter().map(String::len).max().unwrap_or(0) + 2) * LETTER_WIDTH
}

fn text(x: usize, y: usize, content: &str) -> String {
    format!("<text x='{x}' y='{y}'>{}</text>\n", escape(content))
}

fn escape(content: &str) -> String {
    content.replace('&', "&amp;").replace('<', "&lt;")
}
