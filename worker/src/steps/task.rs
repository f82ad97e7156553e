//! What all tasks that write a part have in common: reduces, and the tasks of stages.

use vivat_engine::PartReport;
use vivat_shared::attempt::{Outcome, counters};
use vivat_shared::ids::DatasetId;

use crate::attempt::times::Times;
use crate::attempt::{Attempt, Fault};
use crate::outputs::part::StagedPart;

/// Opens the task's part, lets `write` fill it, and returns the outcome. The part is in `dataset`
/// if the grant names one.
///
/// The outcome is `Reduced` for every kind of step, because masters know all such tasks as reduces.
pub(super) fn write_part(
    attempt: &Attempt<'_>,
    dataset: Option<DatasetId>,
    write: impl FnOnce(&mut StagedPart<'_>) -> Result<PartReport, Fault>,
) -> Result<Outcome, Fault> {
    let dir = &attempt.services.dir;
    let times = Times::start(dir.threads());
    let mut part = StagedPart::open(attempt, dataset)?;
    let report = write(&mut part)?;
    let finished = part.finish(report)?;

    let mut report = finished.report;
    attempt.grant.tell_all(&report.details);
    if let Err(error) = dir.remove_scratch(attempt.id) {
        tracing::warn!(attempt = %attempt.id, error = %error, "cannot delete fetched segments");
    }
    times.count(
        &mut report.counters,
        counters::REDUCE_ELAPSED_US,
        counters::REDUCE_CPU_US,
    );
    Ok(Outcome::Reduced {
        log: None,
        output: report.output,
        blocks: finished.blocks,
        counters: report.counters,
        skipped: Vec::new(),
    })
}
