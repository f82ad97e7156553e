//! Closes a round: the program reads all parts, and decides what the next round gets.

use std::collections::BTreeMap;

use vivat_engine::{ClosePart, CloseTask};
use vivat_failpoint::point;
use vivat_shared::attempt::{Broadcast, Counters, Metric, Metrics, Outcome, PartOutput};
use vivat_shared::dataset::LocatedBlock;
use vivat_shared::ids::DatasetId;
use vivat_shared::limits::METRICS_MAX;

use crate::attempt::broadcast::round_inputs;
use crate::attempt::opener::block_reader;
use crate::attempt::{Attempt, Fault};
use crate::outputs::dataset::store_broadcast;

/// A close attempt's work, as it was granted.
#[derive(Debug)]
pub(crate) struct RoundEnd<'t> {
    pub(crate) parts: &'t [Vec<LocatedBlock>],
    pub(crate) outputs: &'t [PartOutput],
    pub(crate) round: u32,
    pub(crate) rounds_max: u32,
    pub(crate) broadcast: &'t Broadcast,
    pub(crate) output: DatasetId,
}

/// Closes a round: runs the program's close function over the parts, and stores its broadcast
/// if that is large.
pub(crate) fn run(attempt: &Attempt<'_>, end: &RoundEnd<'_>) -> Result<Outcome, Fault> {
    if end.parts.len() != end.outputs.len() {
        return Err(Fault::internal(
            "a round ends with parts that are not described",
        ));
    }
    let program = attempt.program()?;
    let given = round_inputs(attempt, end.broadcast)?;
    let described = end.parts.iter().zip(end.outputs);
    let parts = described.map(|(blocks, output)| ClosePart {
        output: *output,
        open: Box::new(|| block_reader(attempt, output.bytes, blocks)),
    });
    let report = program.executable.close(&mut CloseTask {
        round: end.round,
        rounds_max: end.rounds_max,
        parts: parts.collect(),
        parameters: &program.parameters,
        broadcast: &given.broadcast,
        side_files: &given.side_files,
        progress: &attempt.grant.progress,
        cancel: &attempt.grant.cancel,
    })?;

    point("close-done").map_err(attempt.disk_fault("the end of a round"))?;
    let closed = report.closed;
    let partition = u32::try_from(end.parts.len()).unwrap_or(u32::MAX);
    let broadcast = store_broadcast(attempt, (end.output, partition), closed.broadcast)?;
    Ok(Outcome::Closed {
        broadcast,
        metrics: round_metrics(&closed.metrics, report.counters),
        again: closed.again,
    })
}

/// Returns the metrics that the program reported for the round. Its counters are added as long as
/// there is room.
fn round_metrics(told: &BTreeMap<String, f64>, counters: Counters) -> Metrics {
    let told = told.iter().map(|(name, value)| (name.clone(), *value));
    let mut metrics: Metrics = told
        .map(|(name, value)| (name, Metric::from(value)))
        .collect();
    for (name, sum) in counters {
        if metrics.len() >= METRICS_MAX {
            break;
        }
        metrics.entry(name).or_insert_with(|| Metric::from(sum));
    }
    metrics
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_of_a_close_are_told_as_metrics_where_there_is_room() {
        let told = BTreeMap::from([("error".to_owned(), 0.5)]);
        let counters = [("error", 3), ("rows", 2)].map(|(name, sum)| (name.to_owned(), sum));
        let metrics = round_metrics(&told, counters.into());
        assert_eq!(metrics["error"].value().to_bits(), 0.5_f64.to_bits());
        assert_eq!(metrics["rows"].value().to_bits(), 2.0_f64.to_bits());
    }
}
