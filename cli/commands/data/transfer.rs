//! Shows the progress of a transfer to or from the cluster: a bar on a terminal, elsewhere a line
//! for each change. Shows nothing with `--quiet` or for JSON output.

use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use indicatif::ProgressBar;

use crate::app::{App, note};
use crate::form::data::count;
use crate::progress::{BAR_LENGTH, Rate, bar};
use crate::quantity::{ByteSize, TimeSpan};

/// Minimum time between two lines of progress.
const LINE_INTERVAL: Duration = Duration::from_secs(1);
/// A leader is reported as missing after this time.
const GAP_SHOWN: Duration = Duration::from_millis(150);

#[derive(Debug)]
enum Form {
    Bar(ProgressBar),
    Lines,
    Nothing,
}

/// How far a transfer is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Transferred {
    /// Bytes done.
    pub bytes: u64,
    /// Total bytes, if known.
    pub total: Option<u64>,
    /// Blocks done.
    pub blocks: u64,
}

/// The progress of one transfer.
#[derive(Debug)]
pub struct Transfer {
    form: Form,
    name: String,
    rate: Rate,
    told: Option<(Instant, Transferred)>,
    gap_told: bool,
}

impl Transfer {
    /// Prepares to show the transfer of a dataset, in the form that the flags of the command ask
    /// for.
    pub fn new(app: &App, name: &str) -> Self {
        let form = if app.quiet || app.print.is_json() {
            Form::Nothing
        } else if io::stderr().is_terminal() {
            Form::Bar(bar(app.paint_err))
        } else {
            Form::Lines
        };
        Self {
            form,
            name: name.to_owned(),
            rate: Rate::default(),
            told: None,
            gap_told: false,
        }
    }

    /// Updates the progress. `gap` is how long there has been no leader.
    pub fn tick(&mut self, standing: Transferred, gap: Option<Duration>) {
        self.rate.add(standing.bytes, Instant::now());
        let gap = gap.filter(|gap| *gap >= GAP_SHOWN);
        let mut text = self.describe(standing);
        if let Some(gap) = gap {
            text.push_str(&format!(", no leader for {:.1} s", gap.as_secs_f64()));
        }
        match &self.form {
            Form::Nothing => {}
            Form::Bar(bar) => {
                bar.set_position(position(standing));
                bar.set_prefix(self.name.clone());
                bar.set_message(text);
                bar.tick();
            }
            Form::Lines => {
                let due = match &self.told {
                    None => standing.bytes > 0,
                    Some((at, told)) => at.elapsed() >= LINE_INTERVAL && *told != standing,
                };
                if due || gap.is_some() != self.gap_told {
                    note(&format!("{}: {text}", self.name));
                    self.told = Some((Instant::now(), standing));
                }
            }
        }
        self.gap_told = gap.is_some();
    }

    /// Removes the bar.
    pub fn finish(&self) {
        if let Form::Bar(bar) = &self.form {
            bar.finish_and_clear();
        }
    }

    fn describe(&self, standing: Transferred) -> String {
        let mut text = ByteSize(standing.bytes).to_string();
        if let Some(total) = standing.total {
            text.push_str(&format!(" of {}", ByteSize(total)));
        }
        if standing.blocks > 0 {
            text.push_str(&format!(", {}", count(standing.blocks, "block")));
        }
        if let Some(rate) = self.rate.bytes_per_second() {
            text.push_str(&format!(", {}/s", ByteSize(rate)));
            let left = standing.total.map(|all| all.saturating_sub(standing.bytes));
            if let Some(seconds) = left.map(|left| left / rate).filter(|seconds| *seconds > 0) {
                let left = TimeSpan(Duration::from_secs(seconds));
                text.push_str(&format!(", about {} left", left.coarse()));
            }
        }
        text
    }
}

fn position(standing: Transferred) -> u64 {
    match standing.total {
        None | Some(0) => 0,
        Some(total) => {
            let share = u128::from(standing.bytes.min(total)) * u128::from(BAR_LENGTH);
            u64::try_from(share / u128::from(total)).unwrap_or(BAR_LENGTH)
        }
    }
}
