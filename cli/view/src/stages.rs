//! The finished stages of a job's queries, as people see them.

use vivat_shared::attempt::counters::INPUTS_REUSED;
use vivat_shared::shown::thousands;
use vivat_shared::stage::{PROGRAMS, metrics};
use vivat_shared::view::{JobView, RoundView};

use crate::quantity::{ByteSize, TimeSpan};

/// The names of the cells of [`rows`].
pub const COLUMNS: [&str; 5] = ["Stage", "Tasks", "Rows", "Bytes", "Time"];

fn count(round: &RoundView, name: &str) -> Option<u64> {
    #[expect(clippy::cast_possible_truncation, reason = "it was a count")]
    round.metrics.get(name).map(|it| it.value() as u64)
}

/// Returns true if a step of the job may have stages.
pub fn has_stages(job: &JobView, step: u16) -> bool {
    let program = job.programs.get(usize::from(step));
    // The plan of every step without a shuffle sets this counter.
    program.is_some_and(|program| PROGRAMS.contains(&program.as_str()))
        || job.counters.contains_key(INPUTS_REUSED)
}

/// Returns the finished rounds that are not stages.
pub fn other_rounds(job: &JobView) -> Vec<RoundView> {
    let rounds = job.rounds.iter();
    let is_stage = |it: &RoundView| has_stages(job, it.step) && count(it, metrics::STAGE).is_some();
    rounds.filter(|it| !is_stage(it)).cloned().collect()
}

/// Returns a row for each finished stage. After a new plan, the numbers begin again.
pub fn rows(job: &JobView) -> Vec<[String; 5]> {
    let row = |round: &RoundView| {
        let (stage, stages) = (
            count(round, metrics::STAGE)?,
            count(round, metrics::STAGES)?,
        );
        let step = match job.programs.len() {
            1 => String::new(),
            _ => format!(" in step {}", round.step + 1),
        };
        Some([
            format!("{stage} of {stages}{step}"),
            thousands(count(round, metrics::TASKS)?),
            thousands(count(round, metrics::ROWS)?),
            ByteSize(count(round, metrics::BYTES)?).to_string(),
            TimeSpan::from_ms(round.elapsed_ms).to_string(),
        ])
    };
    let rounds = job.rounds.iter().filter(|it| has_stages(job, it.step));
    rounds.filter_map(row).collect()
}

/// Returns which stage runs, like `stage 2/5`, if one has finished before it.
pub fn current(job: &JobView) -> Option<String> {
    let last = job.rounds.last().filter(|_| job.phase == "reduce")?;
    let (stage, stages) = (count(last, metrics::STAGE)?, count(last, metrics::STAGES)?);
    let follows = (last.step, last.round + 1) == (job.step, job.round);
    follows.then(|| format!("stage {}/{stages}", stage + 1))
}
