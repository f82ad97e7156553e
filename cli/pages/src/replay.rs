//! A job at one moment of its life: what ran where, who led, and what was done and lost by then.
//!
//! The masters' log has the times of every attempt, so this needs no recording. The leader counts
//! the attempts, however many there are, and lists some of them.

use std::cmp::Reverse;

use maud::{Html, html};
use serde_json::json;
use vivat_shared::activity::{AttemptRun, HeldAttempts, JobMoment, JobSummary};
use vivat_shared::ids::JobId;
use vivat_shared::shown::thousands;
use vivat_shared::timeline::{AttemptEnd, AttemptSpan, LeaderChange};
use vivat_view::failure::Failure;
use vivat_view::timeline;
use vivat_view::worker_names::{self, WorkerNames, label};

use super::Page;
use super::address::Address;
use super::cluster::span;
use super::frame::{heads, state, table};
use super::job::worker;
use super::site::Site;

const WORKER_COLUMNS: [&str; 3] = ["Worker", ">Running", ">Waiting"];
const COLUMNS: [&str; 5] = ["Attempt", "Then", ">Granted", ">Ended", "What became of it"];
const MISHAP_COLUMNS: [&str; 4] = ["Attempt", "Worker", ">Ended", "How"];
/// Maximum number of workers shown, the busiest first.
const WORKERS_MAX: usize = 200;
/// Maximum number of failed, lost or killed attempts shown, the latest first.
const MISHAPS_MAX: usize = 100;

/// Makes the page.
pub async fn page(site: &Site, address: &Address, job: JobId) -> Result<Page, Failure> {
    let view = site.client().get_job(job).await?;
    let at_ms = match address.get("at") {
        Some(typed) => typed
            .parse::<u32>()
            .map_err(|error| Failure::usage(format!("at: {error}")))?,
        None => site.summary(job, view.state.is_final()).await?.end_ms / 2,
    };
    let (summary, then) = site.client().job_at(job, at_ms).await?;
    // An attempt of a running job may have been granted since the leader counted.
    let started = match view.state.is_final() {
        true => view.attempts.started,
        false => 0,
    };
    let moment = Moment {
        job,
        unknown: started.saturating_sub(summary.attempts.into()),
        then,
        names: worker_names::from_nodes(&site.nodes().await),
        summary,
    };
    Ok(Page {
        title: format!("{job} at {}", timeline::seconds(moment.then.at_ms)),
        command: format!("vivat job timeline {job}"),
        body: moment.body(),
        is_live: false,
        json: Box::new(move || moment.json()),
    })
}

struct Moment {
    job: JobId,
    /// Attempts whose times are no longer kept.
    unknown: u64,
    then: JobMoment,
    names: WorkerNames,
    summary: JobSummary,
}

impl Moment {
    /// Returns the last change of the leader before the moment.
    fn leader(&self) -> Option<&LeaderChange> {
        let mut before = self.summary.leaders.iter().rev();
        before.find(|change| change.at_ms <= self.then.at_ms)
    }

    fn is_in_outage(&self) -> bool {
        self.summary
            .leaders
            .iter()
            .any(|change| change.outage().contains(&self.then.at_ms))
    }

    /// Returns what happened to an attempt later.
    fn later(span: &AttemptSpan) -> &'static str {
        span.end.map_or("not ended yet", AttemptEnd::word)
    }

    /// Returns whether a granted attempt was running or waiting at this moment.
    fn did(&self, run: &AttemptRun) -> &'static str {
        match run.runs_at(self.then.at_ms) {
            true => "running",
            false => "waiting",
        }
    }

    /// Returns true if workers had more attempts than are listed.
    fn has_more(&self) -> bool {
        let (running, waiting) = self.then.running_and_waiting();
        running + waiting > self.then.held.len() as u64
    }

    fn json(&self) -> serde_json::Value {
        let then = &self.then;
        let row = |span: &AttemptSpan, did: &str| {
            json!({
                "attempt": span.attempt.to_string(),
                "then": did,
                "worker": span.worker.to_string(),
                "worker_name": self.names.get(&span.worker),
                "start_ms": span.began_ms,
                "end_ms": span.ended_ms,
                "result": span.end.map(AttemptEnd::word),
            })
        };
        let held = then.held.iter().map(|run| row(&run.span, self.did(run)));
        let mishaps = then.mishaps.iter().map(|span| row(span, "ended"));
        let workers = then.workers.iter().map(|held| {
            json!({
                "worker": held.worker.to_string(),
                "worker_name": self.names.get(&held.worker),
                "running": held.running,
                "waiting": held.waiting,
            })
        });
        json!({
            "job_id": self.job.to_string(),
            "at_ms": then.at_ms,
            "end_ms": self.summary.end_ms,
            "leader_id": self.leader().filter(|_| !self.is_in_outage()).map(|change| change.seat.0),
            "outage": self.is_in_outage(),
            "workers": workers.collect::<Vec<_>>(),
            "attempts": held.collect::<Vec<_>>(),
            "more": self.has_more(),
            "accepted": then.accepted,
            "failed": then.failed,
            "killed": then.killed,
            "lost": then.lost,
            "mishaps": mishaps.collect::<Vec<_>>(),
            "unknown": self.unknown,
        })
    }

    fn body(&self) -> Html {
        let (at_ms, end_ms) = (self.then.at_ms, self.summary.end_ms);
        html! {
            h1 { a href={ "/jobs/" (self.job) } { (self.job) } " after " (span(at_ms.into())) }
            form method="get" {
                label for="at" { "Moment, in milliseconds since the submission" }
                input #at type="range" name="at" min="0" max=(end_ms) value=(at_ms)
                    aria-valuetext=(timeline::seconds(at_ms))
                    step=(end_ms.div_ceil(1_000).max(1));
                " " output for="at" { (timeline::seconds(at_ms)) }
                " of " (timeline::seconds(end_ms)) " "
                button { "Show" }
            }
            p {
                @match self.leader() {
                    _ if self.is_in_outage() => "No master led.",
                    Some(change) => {
                        "Seat " (change.seat.0) " led, since " (timeline::seconds(change.at_ms)) "."
                    },
                    None => "The leader was still the master that accepted the job.",
                }
            }
            (self.counts())
            (self.workers())
            (self.attempts())
            (self.mishaps())
        }
    }

    /// Shows how many attempts were running, waiting and finished at this moment.
    fn counts(&self) -> Html {
        let then = &self.then;
        let (running, waiting) = then.running_and_waiting();
        html! {
            p {
                (thousands(running)) " attempts ran, and " (thousands(waiting))
                " waited on workers. By then " (thousands(then.accepted.into()))
                " had a result, " (thousands(then.failed.into())) " had failed, "
                (thousands(then.lost.into())) " were lost and " (thousands(then.killed.into()))
                " killed."
            }
            @if self.unknown > 0 {
                p {
                    "The times of " (thousands(self.unknown))
                    " older attempts are not kept. They are not counted here."
                }
            }
        }
    }

    /// Shows how many attempts each worker had.
    fn workers(&self) -> Html {
        let mut workers: Vec<&HeldAttempts> = self.then.workers.iter().collect();
        workers.sort_by_key(|held| Reverse((held.running, held.waiting)));
        let shown = workers.len().min(WORKERS_MAX);
        let rows = html! {
            @for held in &workers[..shown] {
                tr {
                    th scope="row" { (worker(held.worker, &self.names)) }
                    td.number { (thousands(held.running.into())) }
                    td.number { (thousands(held.waiting.into())) }
                }
            }
        };
        html! {
            @if shown > 0 {
                h2 { "Workers" }
                @if shown < workers.len() {
                    p { (shown) " of " (thousands(workers.len() as u64)) ", the busiest first:" }
                }
                (table("Workers", &heads(&WORKER_COLUMNS), &rows))
            }
        }
    }

    /// Lists the attempts that were granted at this moment, by worker.
    fn attempts(&self) -> Html {
        let by_worker = |one: &AttemptRun, next: &AttemptRun| one.span.worker == next.span.worker;
        html! {
            @if self.has_more() {
                p { "The first " (thousands(self.then.held.len() as u64)) " attempts on workers:" }
            }
            @for runs in self.then.held.chunk_by(by_worker) {
                @let held_by = runs[0].span.worker;
                @let caption = format!("Attempts on {}", label(held_by, &self.names));
                h2 { (worker(held_by, &self.names)) }
                (table(&caption, &heads(&COLUMNS), &html! {
                    @for run in runs { (self.row(run)) }
                }))
            }
        }
    }

    fn row(&self, run: &AttemptRun) -> Html {
        let span = &run.span;
        html! {
            tr {
                th scope="row" { (span.attempt) }
                td { (state(self.did(run))) }
                td.number { (timeline::seconds(span.began_ms)) }
                td.number { (span.ended_ms.map_or_else(String::new, timeline::seconds)) }
                td { (state(Self::later(span))) }
            }
        }
    }

    /// Lists attempts that had ended without a result.
    fn mishaps(&self) -> Html {
        let then = &self.then;
        let all = u64::from(then.failed) + u64::from(then.killed) + u64::from(then.lost);
        let shown = then.mishaps.len().min(MISHAPS_MAX);
        let rows = html! {
            @for span in &then.mishaps[..shown] {
                tr {
                    th scope="row" { (span.attempt) }
                    td { (worker(span.worker, &self.names)) }
                    td.number { (span.ended_ms.map_or_else(String::new, timeline::seconds)) }
                    td { (state(Self::later(span))) }
                }
            }
        };
        html! {
            @if shown > 0 {
                h2 { "Failed, lost and killed by then" }
                @if (shown as u64) < all { p { "The last " (shown) " of " (thousands(all)) ":" } }
                (table("Failed, lost and killed by then", &heads(&MISHAP_COLUMNS), &rows))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use vivat_shared::activity::AttemptTimes;
    use vivat_shared::ids::{AttemptId, RoundId, TaskId, TaskKind, WorkerId};

    use super::*;

    /// A million maps, a third of them lost, on ten thousand workers that hold a hundred each.
    fn million() -> AttemptTimes {
        let round = RoundId {
            job: JobId(1),
            step: 0,
            round: 0,
        };
        let mut attempts = AttemptTimes::default();
        for index in 0..1_000_000_u32 {
            let kind = TaskKind::Map;
            let task = TaskId { round, kind, index };
            let end = match index % 3 {
                0 => AttemptEnd::Lost,
                _ => AttemptEnd::Accepted,
            };
            attempts.push(&AttemptSpan {
                time: Default::default(),
                attempt: AttemptId { task, number: 1 },
                worker: WorkerId(index % 10_000),
                began_ms: 0,
                ended_ms: Some(index / 10_000 * 10 + 10),
                end: Some(end),
                kill_reason: None,
            });
        }
        attempts
    }

    #[test]
    fn moment_of_a_million_tasks_is_exact_and_its_page_small() {
        let mut summary = million().summary_at(&BTreeMap::new(), 1_000, 1, 0, Some(500));
        let then = summary.moment.take().expect("it was asked for");
        assert_eq!(then.running_and_waiting(), (10_000, 490_000));
        assert_eq!(then.accepted + then.lost, 500_000);
        let moment = Moment {
            job: JobId(1),
            unknown: 0,
            then,
            names: WorkerNames::new(),
            summary,
        };
        let page = moment.body().into_string();
        for told in ["10,000 attempts ran", "490,000 waited", "200 of 10,000"] {
            assert!(page.contains(told), "no {told}");
        }
        assert!(page.len() < 500_000, "{} bytes", page.len());
    }
}
