//! This module runs a benchmark with the binaries of two commits in turn, and prints its tables with the ratios.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use e2e::process::{ChildGuard, program};

use crate::stats::median_of;

/// Repeats this program's command line `pairs` times with the binaries in `baseline`, and as often with the current
/// ones.
pub(crate) fn compare(baseline: &Path, pairs: u16) -> Result<()> {
    let current = program("scalws-controller")?;
    let sides = [("baseline", baseline), ("current", current.parent().context("no parent directory")?)];
    let mut runs = [Vec::new(), Vec::new()];
    for pair in 1..=pairs {
        // The current binaries run last, so that their plots remain.
        for ((name, dir), runs) in sides.iter().zip(&mut runs) {
            let mut command = Command::new(std::env::current_exe()?);
            command.args(std::env::args_os().skip(1)).arg("--measure-only").env("SCALWS_BIN_DIR", dir);
            let mut child = ChildGuard::spawn(command.stdout(Stdio::piped()))?;
            let mut rows = Vec::new();
            for line in BufReader::new(child.0.stdout.take().context("no stdout")?).lines() {
                let line = line?;
                println!("{name} {pair}/{pairs}: {line}");
                rows.extend(line.starts_with('|').then_some(line));
            }
            ensure!(child.0.wait()?.success(), "the benchmark failed with the binaries in {}", dir.display());
            runs.push(rows);
        }
    }
    println!("\nMedians of {pairs} runs, as baseline → current (ratio):\n{}", merge(&runs));
    Ok(())
}

/// Merges the table rows of the baseline's runs and the current runs, cell by cell.
fn merge(runs: &[Vec<Vec<String>>; 2]) -> String {
    let mut text = String::new();
    let rows = &runs[1][0];
    for (row, line) in rows.iter().enumerate() {
        if rows.get(row + 1).is_some_and(|next| next.starts_with("| ---")) {
            text.push('\n');
        }
        for column in 1..line.matches('|').count() {
            let [before, after] = runs.each_ref().map(|runs| {
                median_cell(runs.iter().filter_map(|rows| rows.get(row)?.split('|').nth(column)).map(str::trim))
            });
            text += &match (before.parse::<f64>(), after.parse::<f64>()) {
                _ if before == after => format!("| {after} "),
                (Ok(old), Ok(new)) if old > 0.0 => format!("| {before} → {after} ({:.2}) ", new / old),
                _ => format!("| {before} → {after} "),
            };
        }
        text.push_str("|\n");
    }
    text
}

/// Returns the cell with the median value, or the first if they are not numbers.
fn median_cell<'a>(cells: impl Iterator<Item = &'a str> + Clone) -> &'a str {
    let median = median_of(cells.clone().flat_map(str::parse));
    cells.clone().find(|cell| cell.parse() == Ok(median)).or_else(|| cells.clone().next()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_that_differ_show_both_medians_and_their_ratio() {
        let run = |cells: &str| ["| n | ms | ok |", "| --- | --- | --- |", cells].map(str::to_owned).to_vec();
        let before = vec![run("| 5 | 90 | no |"), run("| 5 | 10.0 | no |"), run("| 5 | 8 | no |")];
        let merged = merge(&[before, vec![run("| 5 | 2.5 | yes |")]]);
        assert_eq!(merged, "\n| n | ms | ok |\n| --- | --- | --- |\n| 5 | 10.0 → 2.5 (0.25) | no → yes |\n");
    }
}
