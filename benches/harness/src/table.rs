//! Markdown tables on stdout. Each row is printed immediately, so that a later failure does not lose it.

use std::fmt::Display;

/// Starts a table with a column for the titles of its rows, and right-aligned columns for the figures.
pub fn print_head(corner: &str, columns: impl IntoIterator<Item: Display>) {
    let columns = Vec::from_iter(columns);
    println!();
    print_row(corner, &columns);
    println!("|---|{}", "--:|".repeat(columns.len()));
}

pub fn print_row(title: &str, cells: impl IntoIterator<Item: Display>) {
    let cells: String = cells.into_iter().map(|cell| format!(" {cell} |")).collect();
    println!("| {title} |{cells}");
}

/// Rounds to a whole number, and separates the thousands.
pub fn with_commas(value: f64) -> String {
    let mut digits = format!("{value:.0}");
    for position in (1..digits.len().saturating_sub(2)).rev().step_by(3) {
        digits.insert(position, ',');
    }
    digits
}
