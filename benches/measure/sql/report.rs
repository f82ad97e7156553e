//! The figures of the rows, their ratios, and the goals. The name of the queries' folder says which
//! suite they are: `tpch`, `tpcds`, `click` and `everyday` have goals of their own.

use super::REFERENCE;
use crate::figures::{Seconds, listed, medians, print_ratios, ratio_goal};

/// The times of one row.
#[derive(Clone, Default)]
pub(super) struct Measured {
    pub wall: Seconds,
    pub processor: Seconds,
    /// Ends the row's first line.
    pub remark: String,
}

impl Measured {
    /// Reads what the peers' script has printed.
    pub fn from_peer(printed: &str) -> Self {
        let lines = |prefix: &'static str| {
            printed
                .lines()
                .filter_map(move |line| line.strip_prefix(prefix))
        };
        let figure = |line: &str| -> Option<(String, f64)> {
            let (query, seconds) = line.rsplit_once(' ')?;
            Some((query.to_owned(), seconds.parse().ok()?))
        };
        Self {
            wall: lines("wall ").filter_map(figure).collect(),
            processor: lines("processor ").filter_map(figure).collect(),
            remark: lines("refused ")
                .flat_map(|query| [", refuses ", query])
                .collect(),
        }
    }

    /// Returns the median of each query, and the last remark.
    pub fn median(runs: &[Self]) -> Self {
        let wall: Vec<Seconds> = runs.iter().map(|run| run.wall.clone()).collect();
        let processor: Vec<Seconds> = runs.iter().map(|run| run.processor.clone()).collect();
        Self {
            wall: medians(&wall),
            processor: medians(&processor),
            remark: runs.last().expect("there is a run").remark.clone(),
        }
    }
}

/// One row's times divided by another's, for the queries that both have answered.
struct Ratios {
    of_sums: f64,
    mean: f64,
    worst: f64,
}

/// Prints each row, and compares it with the peers and with its counterpart.
pub(super) fn print(suite: &str, rows: &[&str], measured: &[Measured]) {
    for (&row, own) in rows.iter().zip(measured) {
        println!(
            "{row:<14} {:>7.2} s, {:.2} processor seconds, {} queries{}",
            own.wall.values().sum::<f64>(),
            own.processor.values().sum::<f64>(),
            own.wall.len(),
            own.remark
        );
        println!("  processor seconds: {}", listed(&own.processor));
        for (&other_row, other) in rows.iter().zip(measured) {
            let is_baseline = [REFERENCE, "duckdb"].contains(&other_row)
                || other_row.strip_prefix("old-") == Some(row)
                || [("far", "near"), ("cluster", "alone")].contains(&(row, other_row));
            if is_baseline && ![other_row, REFERENCE].contains(&row) {
                let wall = compare("wall", other_row, &own.wall, &other.wall);
                let processor = compare("processor", other_row, &own.processor, &other.processor);
                print_goals(suite, row, other_row, &wall, &processor);
            }
        }
    }
}

fn compare(clock: &str, other_row: &str, own: &Seconds, other: &Seconds) -> Ratios {
    let sum = |of: &Seconds, also_in: &Seconds| -> f64 {
        also_in.keys().filter_map(|query| of.get(query)).sum()
    };
    let of_sums = sum(own, other) / sum(other, own);
    let what = format!("  {clock} time {of_sums:.2} x {other_row}");
    let (mean, each) = print_ratios(&what, own, other);
    Ratios {
        of_sums,
        mean,
        worst: each.into_values().fold(0.0, f64::max),
    }
}

fn print_goals(suite: &str, row: &str, other_row: &str, wall: &Ratios, processor: &Ratios) {
    let processor_goal = |goal| ratio_goal("the mean processor time", processor.mean, goal);
    match (suite, row, other_row) {
        (_, "alone", REFERENCE) => processor_goal(1.0),
        ("tpch" | "tpcds" | "click", "alone", "duckdb") => processor_goal(1.15),
        ("everyday", "alone", "duckdb") => {
            ratio_goal("the mean wall time", wall.mean, 1.5);
            ratio_goal("each wall time", wall.worst, 3.0);
        }
        ("tpch", "cluster", REFERENCE) => ratio_goal("all wall time", wall.of_sums, 1.0),
        ("tpch", "cluster", "alone") => ratio_goal("all wall time", wall.of_sums, 1.2),
        (_, "far", "near") => ratio_goal("all wall time", wall.of_sums, 1.3),
        _ => {}
    }
}
