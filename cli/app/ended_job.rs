//! What commands print of a job that has succeeded: its summary, and the metrics of its rounds.

use vivat_shared::attempt::counters;
use vivat_shared::details::{
    Inputs, LoadFiles, OtherResults, RepeatedKey, TableCommit, WrittenFiles,
};
use vivat_shared::shown::shown;
use vivat_shared::view::JobView;
use vivat_view::curve::{names, readable};
use vivat_view::failed_inputs::InputCounts;
use vivat_view::failure::Failure;
use vivat_view::quantity::{ByteSize, TimeSpan, counted};
use vivat_view::{format, receipts, stages};

use super::App;
use super::table::{TextTable, number, text};

/// Summarises a job that succeeded, in one line. Its receipts and a training's result follow.
pub fn summary(job: &JobView) -> String {
    let took = TimeSpan(format::took(job).unwrap_or_default());
    let input = ByteSize(job.input_bytes);
    // The counts of tasks are those of the last step, which may not have read the input.
    let sum = |name| job.counters.get(name).copied().unwrap_or_default();
    let work = match job.step {
        _ if job.details.get::<RepeatedKey>().is_some() => {
            "wrote nothing, because the table has this key already".to_owned()
        }
        0 if let Some(inputs) = job.details.get::<Inputs>() => inputs_done(job, &inputs),
        0 if matches!(job.details.get(), Some(LoadFiles { new: 0, .. })) => {
            "nothing to load".to_owned()
        }
        0 if let Some(restored) = vivat_view::restore::report(job) => {
            vivat_view::restore::summary(&restored)
        }
        0 if let Some(vacuumed) = job.details.get() => vivat_view::vacuum::summary(&vacuumed),
        // The written rows are mostly old ones. A receipt counts those that were removed and added.
        0 if job.details.get::<TableCommit>().is_some() => {
            let files = counted(job.details.sums::<WrittenFiles>().count, "file");
            format!(
                "wrote {files} from {}",
                ByteSize(sum(counters::MAP_INPUT_BYTES))
            )
        }
        // A query has no maps, and reads its input itself.
        0 if stages::is_staged(job) => {
            let rows = counted(sum(counters::REDUCE_OUTPUT_RECORDS), "row");
            let files = job.details.get::<WrittenFiles>();
            let files = files.map_or_else(String::new, |files| {
                format!(" in {}", counted(files.count, "file"))
            });
            format!(
                "{rows}{files} from {}",
                ByteSize(sum(counters::MAP_INPUT_BYTES))
            )
        }
        0 => {
            let maps = counted(job.map.total.into(), "map");
            let reduces = counted(job.reduce.total.into(), "reduce");
            format!("{maps} over {input}, {reduces}")
        }
        last => format!("{} steps over {input}", u32::from(last) + 1),
    };
    let mut lines = vec![format!("{} succeeded in {took}: {work}", job.job_id)];
    lines.extend(receipts::all(job).into_iter().map(|receipt| receipt.text));
    lines.extend(vivat_view::models::summary(job));
    lines.join("\n")
}

/// Says what has become of the inputs of a step per input.
fn inputs_done(job: &JobView, inputs: &Inputs) -> String {
    let InputCounts {
        succeeded,
        reused,
        failed,
        ..
    } = InputCounts::new(job);
    let without = inputs.without_result;
    let more = [
        (reused, "reused"),
        (failed, "failed"),
        (without, "left no result"),
        (
            job.details.sums::<OtherResults>().count,
            "kept of other inputs",
        ),
        (inputs.results_dropped, "dropped"),
    ];
    let more = more
        .iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, what)| format!(", {count} {what}"));
    format!(
        "{} done{}",
        counted(succeeded, "input"),
        more.collect::<String>()
    )
}

/// Prints the rounds with their metrics.
///
/// # Errors
///
/// If standard output cannot be written.
pub fn rounds_table(app: &App, job: &JobView) -> Result<(), Failure> {
    let names = names(&job.rounds);
    let heads: Vec<String> = ["STEP", "ROUND", "TOOK"]
        .into_iter()
        .map(str::to_owned)
        .chain(names.iter().map(|name| shown(name).to_uppercase()))
        .collect();
    let heads: Vec<&str> = heads.iter().map(String::as_str).collect();
    let mut sheet = TextTable::new(app, &heads);
    for round in &job.rounds {
        let took = TimeSpan::from_ms(round.elapsed_ms);
        let metric = |name: &&str| {
            let metric = round.metrics.get(*name);
            number(metric.map_or_else(|| "-".to_owned(), |metric| readable(metric.value())))
        };
        let front = [number(round.step), number(round.round), text(took)];
        sheet.row(front.into_iter().chain(names.iter().map(metric)));
    }
    sheet.print(app, "no round is over yet")
}
