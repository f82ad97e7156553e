//! Records the outcome of a close attempt, and checks the blocks that outcomes report.

use vivat_shared::attempt::{ClosedBroadcast, Counters, Metrics};
use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::{ReplicatedBlock, output_block};
use vivat_shared::ids::{AttemptId, DatasetId, TaskKind, WorkerEpoch};
use vivat_shared::limits::{
    BROADCAST_BYTES_MAX, BROADCAST_INLINE_BYTES_MAX, METRICS_MAX, NAME_BYTES_MAX,
    OUTPUT_BLOCKS_MAX, REPLICAS_MAX,
};
use vivat_shared::run_time::RunReport;

use super::Context;
use super::append_blocks::known_holders;
use super::effects::{accept, close_round};
use super::finish_attempt::{contradiction, expect_kind};
use crate::limits::BLOCK_BYTES_MAX;
use crate::state::{Job, State};

/// The result of a close attempt.
#[derive(Clone, Copy)]
pub(super) struct CloseResult<'a> {
    pub broadcast: &'a ClosedBroadcast,
    pub metrics: &'a Metrics,
    pub again: bool,
}

pub(super) fn finish_close(
    context: &mut Context<'_>,
    attempt: AttemptId,
    worker: WorkerEpoch,
    verdict: CloseResult<'_>,
    run: &RunReport,
) -> Result<(), FailureCause> {
    expect_kind(attempt, TaskKind::Close)?;
    check_metrics(verdict.metrics)?;
    let active = context.state.job(attempt.job()).and_then(Job::active);
    let partition = active.map_or(0, |active| active.round().reducers);
    let broadcast = checked_broadcast(context.state, attempt, partition, verdict.broadcast)?;
    accept(context, attempt, worker, &Counters::new(), run);
    let CloseResult { metrics, again, .. } = verdict;
    close_round(context, attempt.job(), &broadcast, metrics, again);
    Ok(())
}

fn check_metrics(metrics: &Metrics) -> Result<(), FailureCause> {
    let fits = |name: &String| {
        (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.chars().any(char::is_control)
    };
    if metrics.len() <= METRICS_MAX && metrics.keys().all(fits) {
        return Ok(());
    }
    Err(contradiction(
        "more metrics than a round may have, or names that are none",
    ))
}

/// Checks the broadcast of an attempt, whose blocks are numbered as those of `partition`. Returns
/// it without holders that are not known.
pub(super) fn checked_broadcast(
    state: &State,
    attempt: AttemptId,
    partition: u32,
    broadcast: &ClosedBroadcast,
) -> Result<ClosedBroadcast, FailureCause> {
    let blocks = match broadcast {
        ClosedBroadcast::Inline(bytes) if bytes.len() > BROADCAST_INLINE_BYTES_MAX => {
            return Err(contradiction("a broadcast too large to be inline"));
        }
        ClosedBroadcast::Inline(_) => return Ok(broadcast.clone()),
        ClosedBroadcast::Stored(blocks) => blocks,
    };
    let active = state.job(attempt.job()).and_then(Job::active);
    let Some(output) = active.and_then(|active| active.close_output) else {
        return Err(contradiction("a broadcast that has no place"));
    };
    let bytes = check_blocks(state, output, partition, attempt, blocks)?;
    if !(1..=BROADCAST_BYTES_MAX).contains(&bytes) {
        return Err(contradiction("a broadcast that is empty or too large"));
    }
    let known = blocks.iter().map(|block| known_holders(state, block));
    Ok(ClosedBroadcast::Stored(known.collect()))
}

/// Checks that an attempt may have written these blocks of a partition, and that each has a holder.
/// Returns their total size.
pub(super) fn check_blocks(
    state: &State,
    output: DatasetId,
    partition: u32,
    attempt: AttemptId,
    blocks: &[ReplicatedBlock],
) -> Result<u64, FailureCause> {
    let expected = |number: usize| {
        let number = u16::try_from(number).unwrap_or(u16::MAX);
        output_block(output, partition, attempt.number, number)
    };
    let in_order = blocks.iter().enumerate().all(|(number, block)| {
        let fits = (1..=BLOCK_BYTES_MAX).contains(&block.summary.bytes);
        block.summary.id == expected(number) && fits
    });
    if blocks.len() > OUTPUT_BLOCKS_MAX || !in_order {
        return Err(contradiction("the blocks of a part are not the part"));
    }
    if let Err(full) = state.directory.check_blocks(blocks.len() as u64) {
        let detail = format!("the directory is full: {full}");
        return Err(FailureCause::Storage { detail });
    }
    let is_held = |block: &ReplicatedBlock| {
        block.workers.len() <= usize::from(REPLICAS_MAX)
            && block
                .workers
                .iter()
                .any(|worker| state.reliance().serves(*worker, Some(attempt.job())))
    };
    if !blocks.iter().all(is_held) {
        return Err(FailureCause::Storage {
            detail: "every worker that a block of the output was written to is lost".to_owned(),
        });
    }
    let bytes = blocks.iter().map(|block| block.summary.bytes);
    Ok(bytes.fold(0, u64::saturating_add))
}
