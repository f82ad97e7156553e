//! Draws how a job used its workers. A small job gets one bar per attempt. A large job gets one
//! curve per worker that shows how busy the worker was, so a million tasks need no more space than
//! a thousand.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use vivat_shared::activity::{JobSummary, WorkerActivity};
use vivat_shared::ids::WorkerId;
use vivat_shared::shown::thousands;
use vivat_shared::view::JobView;
use vivat_view::chart::{
    self, Drawing, Scale, WIDTH, axis, begin, change_of_leader, line, worker_name,
};
use vivat_view::timeline::Attempts;

/// Maximum number of attempts that are drawn as bars.
const BARS_MAX: u32 = 1_200;
/// Maximum number of workers that get a curve. Those with the longest attempts come first.
const WORKERS_MAX: usize = 50;
const TOP: u32 = 70;
const CURVE: u32 = 18;
const GAP: u32 = 6;

/// Returns true if a job has too many attempts to draw one bar for each.
pub fn is_summed_up(summary: &JobSummary) -> bool {
    summary.attempts > BARS_MAX
}

/// Draws the timeline of a job as a part of a page.
pub fn timeline(
    job: &JobView,
    summary: &JobSummary,
    shown: &Attempts,
    names: &BTreeMap<WorkerId, String>,
) -> String {
    let title = job.job_id.to_string();
    if is_summed_up(summary) {
        return curves(&title, summary, names);
    }
    chart::svg(&Drawing {
        title: &title,
        runs: &shown.runs,
        leaders: &shown.leaders,
        end_ms: summary.end_ms.max(shown.end_ms),
        names,
        alone: false,
    })
}

/// Draws a curve for each worker.
fn curves(title: &str, summary: &JobSummary, names: &BTreeMap<WorkerId, String>) -> String {
    let scale = Scale {
        end_ms: summary.end_ms.max(1),
    };
    let mut workers: Vec<&WorkerActivity> = summary.workers.iter().collect();
    workers.sort_by_key(|worker| (std::cmp::Reverse(worker.longest_ms), worker.worker));
    let all = workers.len();
    workers.truncate(WORKERS_MAX);
    let count = u32::try_from(workers.len()).unwrap_or(u32::MAX);
    let bottom = TOP + count * (CURVE + GAP);
    let mut text = begin(WIDTH, bottom + 30, "Timeline", false);
    let which = match all > workers.len() {
        true => format!(" ({} of {} workers)", workers.len(), thousands(all as u64)),
        false => String::new(),
    };
    let attempts = thousands(summary.attempts.into());
    line(
        &mut text,
        &format!(
            "<text x='8' y='20' font-size='15'>{title}: busy slots of each worker{which}, \
             {attempts} attempts</text>"
        ),
    );
    axis(&mut text, &scale, TOP, bottom);
    let mut top = TOP;
    for worker in workers {
        worker_name(&mut text, worker.worker, names, top + CURVE - 4);
        line(&mut text, &curve(&scale, worker, top));
        text.extend(
            worker
                .lost_ms
                .map(|at_ms| chart::loss_of_worker(&scale, at_ms, top, CURVE)),
        );
        top += CURVE + GAP;
    }
    for change in &summary.leaders {
        line(&mut text, &change_of_leader(&scale, change, bottom));
    }
    text.push_str("</svg>\n");
    text
}

/// Draws how busy a worker was, as an area.
fn curve(scale: &Scale, worker: &WorkerActivity, top: u32) -> String {
    let columns = u64::try_from(worker.busy.len()).unwrap_or(u64::MAX).max(1);
    let at = |column: u64| {
        let at_ms = u64::from(scale.end_ms) * column / columns;
        scale.x(u32::try_from(at_ms).unwrap_or(u32::MAX))
    };
    let bottom = top + CURVE;
    let mut path = format!("M{} {bottom}", at(0));
    for (column, busy) in (0_u64..).zip(&worker.busy) {
        let y = bottom - busy.min(&1_000) * CURVE / 1_000;
        // Writing to a string cannot fail.
        let _infallible = write!(path, "V{y}H{}", at(column + 1));
    }
    let (attempts, longest_ms) = (thousands(worker.attempts.into()), worker.longest_ms);
    format!(
        "<path d='{path}V{bottom}Z' fill='hsl(210,60%,45%)'>\
         <title>{attempts} attempts, the longest ran {longest_ms} ms</title></path>"
    )
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use vivat_shared::ids::{AttemptId, JobId, RoundId, TaskId, TaskKind};
    use vivat_shared::timeline::{AttemptEnd, AttemptSpan};

    use super::*;

    /// A million maps on a hundred workers, each of which takes 100 ms.
    fn million() -> Vec<AttemptSpan> {
        let round = RoundId {
            job: JobId(1),
            step: 0,
            round: 0,
        };
        let span = |index: u32| {
            let task = TaskId {
                round,
                kind: TaskKind::Map,
                index,
            };
            let began_ms = index / 100 * 100;
            AttemptSpan {
                time: Default::default(),
                attempt: AttemptId { task, number: 1 },
                worker: WorkerId(index % 100),
                began_ms,
                ended_ms: Some(began_ms + 100),
                end: Some(AttemptEnd::Accepted),
            }
        };
        (0..1_000_000).map(span).collect()
    }

    #[test]
    fn drawing_of_a_million_tasks_stays_small() {
        let spans = million();
        let began = Instant::now();
        let summary = JobSummary::of(&spans, &BTreeMap::new(), 1_000_000, 120, 10);
        let drawing = curves("job-1", &summary, &BTreeMap::new());
        let took = began.elapsed();
        assert_eq!(summary.attempts, 1_000_000);
        assert_eq!(
            summary.workers[0].busy,
            vec![1_000; 119]
                .into_iter()
                .chain([summary.workers[0].busy[119]])
                .collect::<Vec<_>>()
        );
        assert!(drawing.contains("50 of 100 workers"), "{}", &drawing[..600]);
        assert!(drawing.len() < 200_000, "{} bytes", drawing.len());
        // A generous limit, even for a debug build on a busy machine.
        assert!(took.as_secs() < 30, "{took:?}");
    }
}
