//! Shows the progress of a transfer to or from the cluster: a bar on a terminal, elsewhere a line
//! at most every ten seconds. Shows nothing with `--quiet` or for JSON output.

use std::time::{Duration, Instant};

use vivat_view::quantity::{ByteSize, TimeSpan, counted};

use super::progress::{BAR_LENGTH, Form, GAP_SHOWN, LINE_INTERVAL, Rate};
use crate::app::App;
use crate::process::terminal::note;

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
        Self {
            form: Form::new(app),
            name: name.to_owned(),
            rate: Rate::default(),
            told: None,
            gap_told: false,
        }
    }

    /// Updates the progress. `gap` is how long there has been no leader.
    pub fn tick(&mut self, done: Transferred, gap: Option<Duration>) {
        self.rate.add(done.bytes, Instant::now());
        let gap = gap.filter(|gap| *gap >= GAP_SHOWN);
        let mut text = self.describe(done);
        if let Some(gap) = gap {
            text.push_str(&format!(", no leader for {:.1} s", gap.as_secs_f64()));
        }
        match &self.form {
            Form::Nothing | Form::Json => {}
            Form::Bar(bar, _) => {
                bar.set_position(position(done));
                bar.set_prefix(self.name.clone());
                bar.set_message(text);
                bar.tick();
            }
            Form::Lines => {
                let due = match &self.told {
                    None => done.bytes > 0,
                    Some((at, told)) => at.elapsed() >= LINE_INTERVAL && *told != done,
                };
                if due || gap.is_some() != self.gap_told {
                    note(&format!("{}: {text}", self.name));
                    self.told = Some((Instant::now(), done));
                }
            }
        }
        self.gap_told = gap.is_some();
    }

    fn describe(&self, done: Transferred) -> String {
        let mut text = ByteSize(done.bytes).to_string();
        if let Some(total) = done.total {
            text.push_str(&format!(" of {}", ByteSize(total)));
        }
        if done.blocks > 0 {
            text.push_str(&format!(", {}", counted(done.blocks, "block")));
        }
        if let Some(rate) = self.rate.bytes_per_second() {
            text.push_str(&format!(", {}/s", ByteSize(rate)));
            let left = done.total.map(|all| all.saturating_sub(done.bytes));
            if let Some(seconds) = left.map(|left| left / rate).filter(|seconds| *seconds > 0) {
                let left = TimeSpan(Duration::from_secs(seconds));
                text.push_str(&format!(", about {} left", left.coarse()));
            }
        }
        text
    }
}

fn position(done: Transferred) -> u64 {
    match done.total {
        None | Some(0) => 0,
        Some(total) => {
            let share = u128::from(done.bytes.min(total)) * u128::from(BAR_LENGTH);
            u64::try_from(share / u128::from(total)).unwrap_or(BAR_LENGTH)
        }
    }
}
