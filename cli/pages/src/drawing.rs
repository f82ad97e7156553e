//! Draws how a job used its workers. A small job gets one bar per attempt. A large job gets one
//! curve per worker that shows how busy the worker was, so a million tasks need no more space than
//! a thousand.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use vivat_shared::activity::{JobSummary, WorkerActivity};
use vivat_shared::ids::WorkerId;
use vivat_shared::shown::thousands;
use vivat_view::chart::axis::{ABOVE, BELOW, Scale};
use vivat_view::chart::{self, NAME, line, worker_name};
use vivat_view::timeline::Attempts;

/// Maximum number of attempts that are drawn as bars.
const BARS_MAX: u32 = 1_200;
/// Maximum number of workers that get a curve. Those with the longest attempts come first.
const WORKERS_MAX: usize = 50;
const CURVE: u32 = 18;

/// Returns true if a job has too many attempts to draw one bar for each.
pub fn is_summed_up(summary: &JobSummary) -> bool {
    summary.attempts > BARS_MAX
}

/// Draws the timeline of a job as a part of a page.
pub fn timeline(
    summary: &JobSummary,
    shown: &Attempts,
    names: &BTreeMap<WorkerId, String>,
) -> String {
    if is_summed_up(summary) {
        curves(summary, names)
    } else {
        chart::in_page(shown, names)
    }
}

/// Draws a curve for each worker.
fn curves(summary: &JobSummary, names: &BTreeMap<WorkerId, String>) -> String {
    let scale = Scale {
        end_ms: summary.end_ms.max(1),
    };
    let mut workers: Vec<&WorkerActivity> = summary.workers.iter().collect();
    workers.sort_by_key(|worker| (std::cmp::Reverse(worker.longest_ms), worker.worker));
    let all = workers.len();
    workers.truncate(WORKERS_MAX);
    let count = u32::try_from(workers.len()).unwrap_or(u32::MAX);
    let bottom = ABOVE + count * (NAME + CURVE);

    let mut body = String::new();
    scale.draw_marks(&mut body, ABOVE, bottom);
    scale.draw_leaders(&mut body, &summary.leaders, ABOVE, bottom);
    for (worker, top) in workers
        .iter()
        .zip((ABOVE..).step_by((NAME + CURVE) as usize))
    {
        worker_name(&mut body, worker.worker, names, top);
        line(&mut body, &curve(&scale, worker, top + NAME));
        body.extend(
            worker
                .lost_ms
                .map(|at_ms| scale.loss_of_worker(at_ms, top + NAME, CURVE)),
        );
    }

    let which = if all > workers.len() {
        format!(" ({count} of {} workers)", thousands(all as u64))
    } else {
        String::new()
    };
    let attempts = thousands(summary.attempts.into());
    format!("<p class='legend quiet'>busy slots of each worker{which}, {attempts} attempts</p>")
        + &chart::stretched(bottom + BELOW, &body)
}

/// Draws how busy a worker was, as an area.
fn curve(scale: &Scale, worker: &WorkerActivity, top: u32) -> String {
    let mut path = format!("M0 {CURVE}");
    for busy in &worker.busy {
        let _infallible = write!(path, "V{}h1", CURVE - busy.min(&1_000) * CURVE / 1_000);
    }
    let (place, columns) = (scale.between(0, scale.end_ms), worker.busy.len().max(1));
    let (attempts, longest_ms) = (thousands(worker.attempts.into()), worker.longest_ms);
    format!(
        "<svg {place} y='{top}' height='{CURVE}' viewBox='0 0 {columns} {CURVE}' \
         preserveAspectRatio='none'><path d='{path}V{CURVE}Z' fill='hsl(210,60%,45%)'>\
         <title>{attempts} attempts, the longest ran {longest_ms} ms</title></path></svg>"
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
                kill_reason: None,
            }
        };
        (0..1_000_000).map(span).collect()
    }

    #[test]
    fn drawing_of_a_million_tasks_stays_small() {
        let spans = million();
        let began = Instant::now();
        let summary = JobSummary::of(&spans, &BTreeMap::new(), 1_000_000, 120, 10);
        let drawing = curves(&summary, &BTreeMap::new());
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
