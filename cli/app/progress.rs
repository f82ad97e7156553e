//! Shows the progress of a job: a bar on a terminal, elsewhere a line at most every ten seconds.
//! Shows nothing with `--quiet` or for JSON output, unless progress is wanted as JSON.

use std::fmt;
use std::io::{self, IsTerminal};
use std::sync::Arc;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressState, ProgressStyle};
use parking_lot::Mutex;
use vivat_client::{JobChange, LeaderView};
use vivat_exec::echo;
use vivat_shared::attempt::counters::{self, MAP_INPUT_BYTES};
use vivat_shared::details::{running_reduces, waiting_reduces};
use vivat_shared::ids::JobId;
use vivat_shared::shown::shown;
use vivat_shared::view::JobView;
use vivat_view::details::Remark;
use vivat_view::health::is_held_up;
use vivat_view::progress::{Change, Position, WHOLE, pace, share};
use vivat_view::quantity::counted;
use vivat_view::reasons::replans;
use vivat_view::{format, installation, slow_joins, stages};

use crate::app::{App, logs};
use crate::args::ProgressChoice;
use crate::process::terminal::note;

/// Minimum time between two lines of progress.
pub const LINE_INTERVAL: Duration = Duration::from_secs(10);
/// Rates are averages over about this time.
const RATE_WINDOW: Duration = Duration::from_secs(3);
/// A leader is reported as missing after this time.
pub(super) const GAP_SHOWN: Duration = Duration::from_millis(150);
/// It is reported again after this time, and then whenever the time has doubled.
const GAP_SHOWN_AGAIN: Duration = Duration::from_secs(12);
/// Every job waits for a moment at first. The reason is shown only after this time.
const WAIT_SHOWN: Duration = Duration::from_secs(1);
/// The length of the bar, to which tasks and bytes are scaled.
pub const BAR_LENGTH: u64 = WHOLE;

/// How many counters are shown below a bar, and at the end of a line.
const COUNTER_LINES_MAX: usize = 12;
const OWN_COUNTERS_ON_A_LINE: usize = 4;
/// The built-in counters that are shown, once they exist.
const ALWAYS_SHOWN: [&str; 6] = [
    counters::MAP_INPUT_RECORDS,
    counters::MAP_OUTPUT_RECORDS,
    counters::MAP_SPILLED_BYTES,
    counters::SHUFFLE_BYTES,
    counters::REDUCE_OUTPUT_RECORDS,
    counters::MAP_RECORDS_SKIPPED,
];
const PAINTED: &str = "{prefix} {bar:16.cyan/dim} {wide_msg}";
const PLAIN: &str = "{prefix} {bar:16} {wide_msg}";

/// How progress is shown.
#[derive(Debug)]
pub(super) enum Form {
    /// The bar, and the lines below it.
    Bar(ProgressBar, Below),
    Lines,
    /// A JSON object for each change.
    Json,
    Nothing,
}

/// The progress of one job.
#[derive(Debug)]
pub struct Progress {
    form: Form,
    began: Instant,
    latest: Option<JobChange>,
    last_line: Option<Instant>,
    last_text: String,
    gap_told: Option<Instant>,
    /// The time without a leader after which the next line says so.
    gap_next: Duration,
    has_told_installation: bool,
    pub is_watch: bool,
}

/// Lines below a bar.
type Below = Arc<Mutex<String>>;

impl Progress {
    /// Prepares to show progress, in the form that the flags of the command ask for.
    pub fn new(app: &App) -> Self {
        let form = match app.progress {
            ProgressChoice::Json => Form::Json,
            ProgressChoice::Auto => Form::new(app),
        };
        Self {
            is_watch: false,
            form,
            began: Instant::now(),
            latest: None,
            last_line: None,
            last_text: String::new(),
            gap_told: None,
            gap_next: GAP_SHOWN,
            has_told_installation: false,
        }
    }

    /// Like [`Progress::new`], but also shows the job's counters.
    pub fn with_counters(app: &App) -> Self {
        let progress = Self::new(app);
        if let Form::Bar(bar, below) = &progress.form {
            stand_over(bar, below, app.paint_err);
        }
        Self {
            is_watch: true,
            ..progress
        }
    }

    /// Shows a change of the job.
    pub fn change(&mut self, change: &JobChange) {
        let known = self.latest.replace(change.clone());
        let known = known.map(|known| replans(&known.job)).unwrap_or_default();
        for plan in replans(&change.job) {
            if plan.retries == change.job.retries && !known.contains(&plan) {
                self.print_line(&format!("{}: replanned {}", change.job.job_id, plan.text));
            }
        }
        if change.job.state.is_final() {
            self.print_logs(&echo::finish());
        }
        self.gap_over();
        self.draw();
    }

    /// Returns true if a store or stalled attempts hold the job up, and a person would be told.
    pub fn wants_delays(&self) -> bool {
        let is_for_people = matches!(self.form, Form::Bar(..) | Form::Lines);
        let latest = self.latest.as_ref();
        is_for_people && latest.is_some_and(|change| is_held_up(&change.job.reason))
    }

    /// Prints the lines that say what holds the job up, unless it has gone on meanwhile.
    pub fn delays(&self, job: JobId, lines: &[String]) {
        if !self.wants_delays() {
            return;
        }
        for line in lines {
            self.print_line(&format!("{job}: {}", shown(line)));
        }
    }

    /// Returns true if the statuses of the job's running tasks may have something to show.
    pub fn wants_statuses(&self) -> bool {
        self.wants_installation() || self.wants_remarks()
    }

    /// Shows the installation and the slow joins that the statuses of running tasks report.
    pub fn statuses(&mut self, app: &App, job: &JobView) {
        if self.wants_installation()
            && let Some(text) = installation::status(job)
        {
            self.installation(text.to_owned());
        }
        if self.wants_remarks() {
            for remark in slow_joins::remarks(job) {
                self.remark(app, remark);
            }
        }
    }

    /// Returns true if a person watches a job that runs in stages, as queries do.
    fn wants_remarks(&self) -> bool {
        let is_for_people = matches!(self.form, Form::Bar(..) | Form::Lines);
        let latest = self.latest.as_ref();
        is_for_people && latest.is_some_and(|change| stages::is_staged(&change.job))
    }

    /// Prints a remark on the running job.
    fn remark(&self, app: &App, remark: Remark) {
        match &self.form {
            Form::Bar(bar, _) => bar.suspend(|| app.note_early(remark)),
            Form::Lines | Form::Json | Form::Nothing => app.note_early(remark),
        }
    }

    /// Returns true if the job may install packages, and that has not been shown yet.
    fn wants_installation(&self) -> bool {
        let latest = self.latest.as_ref();
        !self.has_told_installation
            && latest.is_some_and(|change| installation::is_possible(&change.job))
    }

    /// Shows an installation as a line of the job's log, which the Python module prints, too.
    fn installation(&mut self, text: String) {
        self.has_told_installation = true;
        let input = "vivat".to_owned();
        self.print_logs(&[echo::Line { input, text }]);
    }

    /// Updates the progress as time passes, and says if there is no leader.
    pub fn tick(&mut self, job: JobId, leader: &LeaderView) {
        self.print_logs(&echo::take());
        let Some(gap) = leader.gone_for().filter(|gap| *gap >= GAP_SHOWN) else {
            match &self.form {
                Form::Bar(bar, _) => bar.tick(),
                Form::Lines if self.gap_told.is_none() => self.draw_line(),
                Form::Lines | Form::Json | Form::Nothing => {}
            }
            return;
        };
        let text = format!("no leader for {:.1} s, tasks go on", gap.as_secs_f64());
        match &self.form {
            Form::Bar(bar, _) => bar.set_message(text),
            Form::Lines if self.gap_told.is_none() || gap >= self.gap_next => {
                note(&format!("{job}: {text}"));
                self.gap_next = (gap * 2).max(GAP_SHOWN_AGAIN);
            }
            Form::Lines | Form::Json | Form::Nothing => {}
        }
        self.gap_told = self.gap_told.or(leader.none_since.map(Into::into));
    }

    /// Reports the end of a time without a leader, if its start was reported.
    fn gap_over(&mut self) {
        let (Some(since), Some(change)) = (self.gap_told.take(), &self.latest) else {
            return;
        };
        let line = format!(
            "{}: seat {} leads (term {}), after {:.1} s without a leader",
            change.job.job_id,
            change.leader_seat,
            change.term,
            since.elapsed().as_secs_f64()
        );
        self.print_line(&line);
    }

    /// Prints what is over too soon to be read in the bar.
    fn print_line(&self, line: &str) {
        match &self.form {
            Form::Bar(bar, _) => bar.suspend(|| note(line)),
            Form::Lines => note(line),
            Form::Json | Form::Nothing => {}
        }
    }

    fn print_logs(&self, lines: &[echo::Line]) {
        if lines.is_empty() {
            return;
        }
        match &self.form {
            Form::Bar(bar, _) => bar.suspend(|| logs::print(lines, false)),
            Form::Lines => logs::print(lines, false),
            Form::Json => logs::print(lines, true),
            Form::Nothing => {}
        }
    }

    fn draw(&mut self) {
        let Some(change) = &self.latest else { return };
        match &self.form {
            Form::Nothing => {}
            Form::Json => note(&serde_json::json!(Change::new(change)).to_string()),
            Form::Bar(bar, below) => {
                if self.is_watch {
                    let table = counter_table(&change.job);
                    *below.lock() = table;
                }
                bar.set_position(position(change));
                bar.set_prefix(change.job.job_id.to_string());
                bar.set_message(self.describe(change));
            }
            Form::Lines => self.draw_line(),
        }
    }

    fn draw_line(&mut self) {
        let Some(change) = &self.latest else { return };
        let job = &change.job;
        let text = self.tasks_and_wait(job);
        let due = self
            .last_line
            .is_none_or(|last| last.elapsed() >= LINE_INTERVAL);
        if text == self.last_text || !due || job.state.is_final() {
            return;
        }
        note(&format!("{}: {}", job.job_id, self.describe(change)));
        self.last_text = text;
        self.last_line = Some(Instant::now());
    }

    /// Returns the part of the progress whose change is worth a new line.
    fn tasks_and_wait(&self, job: &JobView) -> String {
        let waits = !job.reason.is_empty() && !job.state.is_final();
        if waits && (self.began.elapsed() >= WAIT_SHOWN || is_held_up(&job.reason)) {
            format!("{}, {}", tasks(job), job.reason)
        } else {
            tasks(job)
        }
    }

    fn describe(&self, change: &JobChange) -> String {
        let mut text = self.tasks_and_wait(&change.job);
        text.extend(pace(&change.job).map(|pace| format!(", {pace}")));
        text.push_str(&format!(", seat {} leads", change.leader_seat));
        if self.is_watch && matches!(self.form, Form::Lines) {
            for (name, sum) in own_counters(&change.job).take(OWN_COUNTERS_ON_A_LINE) {
                text.push_str(&format!(", {} {sum}", shown(name)));
            }
        }
        text
    }
}

/// A bar of [`BAR_LENGTH`] on standard error, with a prefix and a message.
pub fn bar(painted: bool) -> ProgressBar {
    let bar = ProgressBar::with_draw_target(Some(BAR_LENGTH), ProgressDrawTarget::stderr());
    let template = if painted { PAINTED } else { PLAIN };
    let style = ProgressStyle::with_template(template)
        .unwrap_or_else(|_| ProgressStyle::default_bar())
        .progress_chars("━╸ ");
    bar.set_style(style);
    bar
}

/// Draws the current content of `below` under a bar.
fn stand_over(bar: &ProgressBar, below: &Below, painted: bool) {
    let below = Arc::clone(below);
    let write = move |_: &ProgressState, out: &mut dyn fmt::Write| {
        let lines = below.lock();
        let _infallible = out.write_str(&lines);
    };
    let style = bar.style().with_key("below", write);
    let template = if painted { PAINTED } else { PLAIN };
    if let Ok(style) = style.template(&format!("{template}\n{{below}}")) {
        bar.set_style(style);
    }
}

/// Returns the counters of the job's own programs.
fn own_counters(job: &JobView) -> impl Iterator<Item = (&String, &u64)> {
    let counters = job.counters.iter();
    counters.filter(|(name, _)| counters::is_users(name))
}

/// Returns a line for each counter that shows how far the job is, and for each counter of its
/// programs.
fn counter_table(job: &JobView) -> String {
    let known = ALWAYS_SHOWN.iter().filter_map(|name| {
        let sum = job.counters.get(*name)?;
        Some((*name, *sum))
    });
    let own = own_counters(job).map(|(name, sum)| (name.as_str(), *sum));
    let line = |(name, sum)| format!("  {:<32}{sum:>16}", shown(name));
    let lines: Vec<String> = known.chain(own).take(COUNTER_LINES_MAX).map(line).collect();
    lines.join("\n")
}

/// Returns the phase, and how many tasks are done, running and failed.
fn tasks(job: &JobView) -> String {
    let word = if job.phase.is_empty() {
        job.state.word()
    } else {
        format::phase(job)
    };
    let mut text = match word {
        "map" => format!("map {}/{}", job.map.completed, job.map.total),
        "tasks" if let Some(position) = Position::new(job) => position.text,
        "reduce" | "tasks" => format!("{word} {}/{}", job.reduce.completed, job.reduce.total),
        other => other.to_owned(),
    };
    if !job.state.is_final() {
        text.insert_str(0, &place(job));
    }
    let granted = match word {
        "map" => format::granted(job.map.running, job.waiting_on_workers.maps),
        "reduce" => format::granted_of(job),
        "tasks" => match running_reduces(job).saturating_sub(waiting_reduces(job)) {
            0 => String::new(),
            running => format!("{} running", counted(running.into(), "task")),
        },
        _ => String::new(),
    };
    if !granted.is_empty() {
        text.push_str(&format!(", {granted}"));
    }
    for (count, end) in [(job.attempts.failed, "failed"), (job.attempts.lost, "lost")] {
        if count > 0 {
            text.push_str(&format!(", {} {end}", counted(count, "attempt")));
        }
    }
    text
}

/// Returns step and round, if there are several. People count from 1.
fn place(job: &JobView) -> String {
    let mut place = String::new();
    if job.programs.len() > 1 {
        place = format!("step {}/{}, ", job.step + 1, job.programs.len());
    }
    let repeats = job.round > 0 || job.rounds.iter().any(|round| round.round > 0);
    if repeats && !stages::is_staged(job) {
        place.push_str(&format!("round {}, ", job.round + 1));
    }
    place
}

fn bytes_done(change: &JobChange) -> u64 {
    let completed = change.job.counters.get(MAP_INPUT_BYTES).copied();
    completed.unwrap_or(0).saturating_add(change.running_bytes)
}

/// Returns the position on the bar. Maps take its first two thirds.
fn position(change: &JobChange) -> u64 {
    let job = &change.job;
    if let Some(position) = Position::new(job) {
        return position.done;
    }
    let reduces = share(job.reduce.completed.into(), job.reduce.total.into());
    if stages::is_staged(job) {
        return reduces;
    }

    let by_tasks = share(u64::from(job.map.completed), u64::from(job.map.total));
    let by_bytes = share(bytes_done(change), job.input_bytes);
    let maps = if job.map.total > 0 && job.map.completed == job.map.total {
        BAR_LENGTH
    } else {
        by_tasks.max(by_bytes.min(BAR_LENGTH - 1))
    };
    (maps * 2 + reduces) / 3
}

/// Bytes per second over a sliding window.
#[derive(Debug, Default)]
pub struct Rate {
    marks: std::collections::VecDeque<(Instant, u64)>,
}

impl Rate {
    /// Records how many bytes were done at a time.
    pub fn add(&mut self, bytes: u64, now: Instant) {
        // The count falls if a transfer begins again.
        if self.marks.back().is_some_and(|(_, last)| *last > bytes) {
            self.marks.clear();
        }
        self.marks.push_back((now, bytes));
        while self.marks.len() > 2 && now - self.marks[1].0 > RATE_WINDOW {
            self.marks.pop_front();
        }
    }

    /// Returns the rate, or `None` if too little was measured.
    pub fn bytes_per_second(&self) -> Option<u64> {
        let (began, first) = self.marks.front()?;
        let (ended, last) = self.marks.back()?;
        let millis = u64::try_from((*ended - *began).as_millis()).ok()?;
        let bytes = last - first;
        (millis >= 200 && bytes > 0).then(|| bytes.saturating_mul(1_000) / millis)
    }
}

impl Drop for Form {
    fn drop(&mut self) {
        if let Self::Bar(bar, _) = self {
            bar.finish_and_clear();
        }
    }
}

impl Form {
    /// Chooses the form for people.
    pub(super) fn new(app: &App) -> Self {
        if app.quiet || app.print.is_json() {
            Self::Nothing
        } else if io::stderr().is_terminal() {
            Self::Bar(bar(app.paint_err), Below::default())
        } else {
            Self::Lines
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_is_bytes_over_time_and_begins_anew_after_a_fall() {
        let start = Instant::now();
        let mut rate = Rate::default();
        rate.add(0, start);
        assert_eq!(rate.bytes_per_second(), None);
        rate.add(5_000, start + Duration::from_secs(1));
        assert_eq!(rate.bytes_per_second(), Some(5_000));
        rate.add(100, start + Duration::from_secs(2));
        assert_eq!(rate.bytes_per_second(), None);
    }
}
