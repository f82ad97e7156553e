//! Plans a round: checks the job, divides its input, and sends the splits to the leader.

use std::sync::Arc;
use std::time::Duration;

use vivat_client::services::Tasks;
use vivat_client::{ClientError, Refusal};
use vivat_engine::{CsvStarts, InputOptions};
use vivat_failpoint::point;
use vivat_files::datasets::PlannedFile;
use vivat_files::output::Prepared;
use vivat_files::source::{Combining, CutOptions, Parts, PlanSums, PlanWriter, Sharing};
use vivat_proto::convert::attempt::chunk_to_wire;
use vivat_proto::convert::outcome::run_to_wire;
use vivat_proto::v1;
use vivat_proto::v1::error_detail::Kind;
use vivat_shared::attempt::{Outcome, PlanChunk, PlanFindings, Work};
use vivat_shared::cause::FailureCause;
use vivat_shared::details::DiscardedPlan;
use vivat_shared::ids::{AttemptId, DatasetId};
use vivat_shared::job::StepSpec;
use vivat_shared::stage::{PlanWork, ReplanReason};
use vivat_shared::task_settings::{self, KEEP_GOING};

use super::programs::reading_of;
use super::work::step;
use super::{Fault, Runner, SendChunk};
use crate::held::Grant;
use crate::leader::is_stale;

const CHUNK_TIMEOUT: Duration = Duration::from_secs(5);
const SEARCH_BUDGET: Duration = Duration::from_secs(30);

/// A chunk of a plan with its number.
type Piece = (u32, PlanChunk);

impl Runner {
    /// Checks the program, its parameters, the inputs and the output, in the order in which errors
    /// help the user most, and sends the splits. `slots` is the number of slots that can run the
    /// maps, or `None` if a split may not cover several files.
    pub(super) fn plan(
        &self,
        grant: &Arc<Grant>,
        datasets: &[DatasetId],
        previous: Option<DatasetId>,
        slots: Option<u32>,
        send: &mut SendChunk<'_>,
    ) -> Result<Outcome, Fault> {
        let spec = &grant.spec;
        let program = self.programs.get(grant)?;
        let format = step(grant)?.format(spec.format);
        let sharing = match slots {
            // Skipping bad records works only with one file per split.
            Some(slots) if spec.skipped_max == 0 => {
                Sharing::for_program(program.executable.as_ref(), format, slots)
            }
            Some(_) | None => Sharing::Nothing,
        };
        let files = match previous {
            None => self.inputs(grant, step(grant)?, datasets)?,
            Some(written) => self.earlier_output(grant, written)?.files,
        };
        let listed = previous.is_none().then_some(files.as_slice());
        let fingerprint = self.fingerprint(grant, datasets, listed);
        let Prepared {
            replaces,
            staging_is_new,
            ..
        } = self.prepare_output(grant)?;
        let table = reading_of(step(grant)?)?.table;
        let split_bytes = table.split_bytes(spec.split_bytes);
        let combining = Combining::for_files(&files, split_bytes, sharing);
        let (sums, last) = write_plan(self, grant, files, split_bytes, combining, send)?;
        point("plan-done").map_err(self.storage("a plan"))?;
        if grant.cancel.is_cancelled() {
            return Err(Fault::Stopped);
        }
        let planned = Outcome::Planned {
            chunks: sums.chunks,
            files: sums.files,
            splits: sums.splits,
            crc32c: sums.crc32c,
            replaces,
            findings: PlanFindings {
                fingerprint,
                staging_is_new,
                ..PlanFindings::default()
            },
        };
        if let Some((number, chunk)) = last {
            send(number, chunk, Some(&planned))?;
        }
        Ok(planned)
    }

    /// Sends one chunk and blocks until a leader has accepted it.
    pub(super) fn append(
        &self,
        grant: &Grant,
        chunk: u32,
        content: PlanChunk,
        seal: Option<&Outcome>,
    ) -> Result<(), Fault> {
        self.runtime
            .block_on(self.send(grant, chunk, content, seal))
    }

    /// Sends one chunk and waits until a leader has accepted it.
    pub(super) async fn send(
        &self,
        grant: &Grant,
        chunk: u32,
        content: PlanChunk,
        seal: Option<&Outcome>,
    ) -> Result<(), Fault> {
        let (files, splits) = chunk_to_wire(content);
        let request = v1::AppendPlanRequest {
            worker: Some(grant.worker.into()),
            attempt: Some(grant.attempt.into()),
            chunk,
            files,
            splits,
            seal: seal.map(|outcome| {
                run_to_wire(grant.attempt, outcome.clone(), grant.report.lock().clone())
            }),
        };
        point("plan-send").map_err(self.storage("a plan"))?;
        let send = async {
            loop {
                let answer = self
                    .leader
                    .ask_within(SEARCH_BUDGET, CHUNK_TIMEOUT, Tasks::append_plan, &request)
                    .await;
                match answer {
                    Ok(_accepted) => return Ok(()),
                    Err(error) if is_stale(&error) => return Err(Fault::Stopped),
                    // There was no leader, or it was busy for the whole budget: try again.
                    Err(error) if is_temporary(&error) => {}
                    Err(error) => return Err(refused_chunk(grant.attempt, &error)),
                }
            }
        };
        tokio::select! {
            sent = send => sent,
            () = grant.stopped.cancelled() => Err(Fault::Stopped),
        }
    }
}

/// Sends all chunks of the plan but the last. The caller sends that one together with the outcome,
/// so that both are in one log entry.
pub(super) fn write_plan(
    runner: &Runner,
    grant: &Arc<Grant>,
    mut files: Vec<PlannedFile>,
    split_bytes: u64,
    combining: Combining,
    send: &mut SendChunk<'_>,
) -> Result<(PlanSums, Option<Piece>), Fault> {
    let spec = &grant.spec;
    let format = step(grant)?.format(spec.format);
    let multiline = step(grant)?.parameters.get("multiline");
    let multiline = multiline.is_none_or(|value| value != "false");
    let mut last: Option<Piece> = None;
    let mut hold = |number, chunk| match last.replace((number, chunk)) {
        Some((number, chunk)) => send(number, chunk, None),
        None => Ok(()),
    };
    let mut reading = reading_of(step(grant)?)?;
    reading.skips_bad = spec.skipped_max > 0;
    let mut writer = PlanWriter::new(format, split_bytes).combining(combining);
    let options = CutOptions {
        input: InputOptions {
            format,
            reading: &reading,
        },
        split_bytes,
        multiline,
        splits_dialects: all_read_dialect_splits(&grant.work)
            && !vivat_programs::may_use_offsets(&step(grant)?.program),
        starts: csv_starts(grant, step(grant)?),
    };
    runner.add_json_headers(grant, &mut files, options)?;
    let tables = runner.united(grant, &files, options.input)?;
    let mut parts = Parts::within(&runner.rules);
    let keeps_going = task_settings::has(step(grant)?, KEEP_GOING);
    for (number, file) in files.into_iter().enumerate() {
        let undivided = keeps_going.then(|| PlannedFile {
            is_whole: true,
            ..PlannedFile::from_file(file.file.clone())
        });
        let file = match (
            runner.divided(grant, file, options, &mut parts, number, &tables),
            undivided,
        ) {
            // Its task will meet the same fault, and leave the file out.
            (Err(Fault::Cause(FailureCause::InvalidInput { .. })), Some(file)) => file,
            (divided, _) => divided?,
        };
        writer.add(file, &mut hold)?;
    }
    let sums = writer.finish(&mut hold)?;
    Ok((sums, last))
}

/// Returns true if the leader says so. Masters of release 0.3.0 and before never do.
fn all_read_dialect_splits(work: &Work) -> bool {
    matches!(
        work,
        Work::Plan {
            may_split_dialects: true,
            ..
        } | Work::PlanStages(PlanWork {
            may_split_dialects: true,
            ..
        })
    )
}

/// Returns how the tasks of a step find their first record of CSV, if all workers can.
fn csv_starts(grant: &Grant, step: &StepSpec) -> Option<CsvStarts> {
    let (Work::Plan {
        may_cut_anywhere: true,
        ..
    }
    | Work::PlanStages(PlanWork {
        may_cut_anywhere: true,
        ..
    })) = grant.work
    else {
        return None;
    };
    let was_wrong = grant
        .details
        .all::<DiscardedPlan>()
        .any(|plan| plan.replan_reason() == ReplanReason::WrongGuess);
    // Nothing can take back what users' code has done with a record, or a failure for too many
    // skipped ones. Tasks without a shuffle keep their results one by one.
    let is_final = vivat_programs::runs_users_code(&step.program)
        || grant.spec.skipped_max > 0
        || step.has_stages();
    Some(if was_wrong || is_final {
        CsvStarts::Confirmed
    } else {
        CsvStarts::Guessed
    })
}

fn is_temporary(error: &ClientError) -> bool {
    let limit = matches!(error.detail(), Some(Kind::Limit(_)));
    !limit && error.refusal() == Refusal::Temporary
}

fn refused_chunk(attempt: AttemptId, error: &ClientError) -> Fault {
    tracing::warn!(%attempt, error = %error, "a piece of the plan was refused");
    FailureCause::Internal {
        detail: format!("a piece of the plan was refused: {error}"),
    }
    .into()
}
