//! The top of the first page: whether all is well, and what is running.

use maud::{Html, html};
use vivat_client::{ClusterView, NodeView, Usage};
use vivat_shared::schedule::ScheduleReport;
use vivat_shared::shown::thousands;
use vivat_shared::view::{JobState, JobView, WaitReason, WorkerState};
use vivat_view::cluster::{newest_jobs, not_stored, running_first, why_no_leader};
use vivat_view::disks::FullDisks;
use vivat_view::format::{self, now_ms};
use vivat_view::progress::{Position, WHOLE, pace, share};
use vivat_view::quantity::counted;
use vivat_view::{failed_inputs, health, worker_names};

use super::frame::{card, job_state, statement, text};
use super::site::Site;
use super::usage;

const JOBS_MAX: u32 = 6;
/// So many failed jobs are named, so many that are held up, and so many workers.
const NAMED_MAX: u32 = 3;
/// For how long a failed job or a lost worker needs attention.
const RECENT_MS: u64 = 3_600_000;

/// What only a leader knows.
#[derive(Default)]
pub struct Overview {
    jobs: Vec<JobView>,
    usage: Usage,
    pub disks: FullDisks,
    /// Each with the address of its page.
    problems: Vec<(String, String)>,
}

impl Overview {
    /// Asks the leader. If it does not answer, that needs attention too.
    pub async fn fetch(site: &Site, view: &ClusterView, nodes: &[NodeView]) -> Self {
        let mut overview = Self::default();
        if view.leader_seat.is_none() {
            return overview;
        }
        let client = site.client();
        let (jobs, failed, partial, held_up, datasets, schedules, usage) = tokio::join!(
            running_first(client, JOBS_MAX),
            newest_jobs(client, &[JobState::Failed], NAMED_MAX),
            client.jobs_with_failed_inputs(NAMED_MAX),
            site.held_up_jobs(),
            site.datasets(),
            site.schedules(),
            client.usage(None)
        );
        overview.usage = usage.unwrap_or_default();
        overview.check_members(view, nodes);
        let is_listed = !nodes.is_empty() || view.workers_live == 0;
        overview.disks = FullDisks::fetch(client, is_listed.then_some(nodes)).await;
        let full = overview.disks.lines().join("; ");
        if !full.is_empty() {
            overview.note("/data", format!("There is {full}"));
        }
        let (Ok(jobs), Ok(failed), Ok(partial), Ok(held_up), Ok(datasets)) =
            (jobs, failed, partial, held_up, datasets)
        else {
            overview.note("/jobs", "The leader did not answer in time".to_owned());
            return overview;
        };
        let lost: u64 = datasets.iter().map(|it| u64::from(it.lost_blocks)).sum();
        if lost > 0 {
            overview.note(
                "/data",
                format!(
                    "{} without a copy on a connected worker",
                    counted(lost, "block")
                ),
            );
        }
        if let Some(unstored) = &jobs.unstored {
            overview.note("/jobs", not_stored(unstored));
        }
        // Older masters refuse the request.
        overview.check_schedules(&schedules.unwrap_or_default());
        overview.check_active_jobs(&jobs.jobs, &held_up);
        for job in failed.jobs.iter().chain(&partial) {
            overview.check_job(job);
        }
        overview.jobs = jobs.jobs;
        overview
    }

    /// Checks the jobs that the page lists, and older ones that are held up.
    fn check_active_jobs(&mut self, listed: &[JobView], held_up: &[JobView]) {
        for job in listed.iter().filter(|job| !job.state.is_final()) {
            self.check_job(job);
        }
        let mut others = held_up
            .iter()
            .filter(|job| listed.iter().all(|other| other.job_id != job.job_id));
        for job in others.by_ref().take(NAMED_MAX as usize) {
            self.check_job(job);
        }
        if let more @ 1.. = others.count() as u64 {
            let jobs = counted(more, "more job");
            self.note("/jobs?state=running", format!("{jobs} held up"));
        }
    }

    fn check_schedules(&mut self, schedules: &[ScheduleReport]) {
        let mut problems = schedules.iter().filter_map(|schedule| {
            let problems = vivat_view::schedule::problems(schedule);
            (!problems.is_empty()).then(|| (&schedule.name, problems.join(". ")))
        });
        for (name, problem) in problems.by_ref().take(NAMED_MAX as usize) {
            self.note(
                &super::schedules::link(name),
                format!("Schedule {name}: {problem}"),
            );
        }
        if let more @ 1.. = problems.count() as u64 {
            let schedules = counted(more, "more schedule");
            self.note("/schedules", format!("{schedules} with a problem"));
        }
    }

    fn check_job(&mut self, job: &JobView) {
        if let Some(problem) = problem(job) {
            self.note(
                &format!("/jobs/{}", job.job_id),
                format!("{} ({}) {problem}", job.job_id, job.name),
            );
        }
    }

    fn note(&mut self, address: &str, problem: String) {
        self.problems.push((address.to_owned(), problem));
    }

    fn check_members(&mut self, view: &ClusterView, nodes: &[NodeView]) {
        for master in view
            .masters
            .iter()
            .filter(|it| !it.reachable || it.not_following.is_some())
        {
            self.note(
                "#masters",
                format!("Master {} does not follow the leader", master.seat.0),
            );
        }
        if view.workers_live == 0 {
            self.note("#workers", "No worker takes work".to_owned());
        } else if nodes.is_empty() {
            let problem = "The leader has not listed the workers yet";
            self.note("#workers", problem.to_owned());
        }
        self.check_workers(nodes);
    }

    fn check_workers(&mut self, nodes: &[NodeView]) {
        let mut workers: Vec<_> = nodes
            .iter()
            .filter_map(|node| Some((node, worker_problem(node)?)))
            .collect();
        // Workers that were lost some time ago must not hide one that fails now.
        workers.sort_by_key(|(node, _)| !health::needs_attention(&node.worker));
        let mut workers = workers.into_iter();
        for (node, problem) in workers.by_ref().take(NAMED_MAX as usize) {
            self.note(
                &format!("/workers/{}", node.worker.worker_id),
                format!("{} {problem}", worker_names::label_of(node)),
            );
        }
        if let more @ 1.. = workers.count() as u64 {
            self.note("#workers", counted(more, "more worker"));
        }
    }

    /// Says whether all is well.
    pub fn verdict(&self, view: &ClusterView) -> Html {
        let Some(seat) = view.leader_seat else {
            return html! {
                section.verdict.failure role="alert" {
                    h1 { "No master leads" }
                    p { (why_no_leader(view).unwrap_or_default()) "." }
                }
            };
        };
        let is_well = self.problems.is_empty();
        html! {
            section.verdict.warning[!is_well] {
                h1 { @if is_well { "All is well" } @else { "This needs attention" } }
                @for (address, problem) in &self.problems {
                    p { a href=(address) { (text(problem)) } }
                }
                p.quiet { "Master " (seat.0) " leads in term " (view.term) "." }
            }
        }
    }

    /// Shows running jobs, then the newest others, and the use of slots.
    pub fn work(&self, view: &ClusterView, nodes: &[NodeView]) -> Html {
        let connected = nodes.iter().filter(|it| it.worker.state.is_connected());
        let slots = connected
            .map(|it| it.worker.slots)
            .fold(0, u32::saturating_add);
        let jobs = html! {
            @if self.jobs.is_empty() {
                p { "There are no jobs yet. Try " code { "vivat run word-count FILE" } "." }
            }
            @for it in &self.jobs { (job(it)) }
            p.quiet {
                a href="/jobs?state=running" { (view.jobs_running) " running" } " · "
                a href="/jobs?state=queued" { (view.jobs_queued) " queued" } " · "
                a href="/jobs" { (thousands(view.jobs_finished.into())) " finished" }
            }
        };
        html! { div.row.uneven { (card("Jobs", &jobs)) (usage::slots(&self.usage, slots)) } }
    }
}

/// Says why a worker needs attention, if it does.
fn worker_problem(node: &NodeView) -> Option<String> {
    if let Some(record) = &node.worker.health
        && record.status.needs_attention()
    {
        return Some(format!("is {}", health::describe(record)));
    }
    match node.worker.state {
        WorkerState::Lost if node.lost_for_ms? < RECENT_MS => {
            Some(format!("was lost {}", format::loss(node)?))
        }
        WorkerState::Live | WorkerState::Draining | WorkerState::Lost | WorkerState::Stopped => {
            None
        }
    }
}

/// Says why a job that has not simply succeeded needs attention, if it does.
fn problem(job: &JobView) -> Option<String> {
    let failed = failed_inputs::summary(job);
    let Some(at_ms) = job.finished_at_ms else {
        return wait_problem(&job.reason).or_else(|| Some(format!("runs, but {}", failed?)));
    };
    if now_ms().saturating_sub(at_ms) >= RECENT_MS {
        return None;
    }
    let ended = format!("{} at {}", job.state.word(), format::clock(at_ms));
    Some(match failed.filter(|_| job.state == JobState::Succeeded) {
        Some(failed) => format!("{ended}, but {failed}"),
        None => ended,
    })
}

/// Says what a job waits for, unless that is only a slot. A reason of a later release counts, too.
fn wait_problem(reason: &str) -> Option<String> {
    let is_usual = reason.is_empty() || reason == WaitReason::SlotsBusy.word();
    (!is_usual).then(|| format!("waits: {reason}"))
}

fn job(job: &JobView) -> Html {
    let (done, all) = (
        job.map.completed + job.reduce.completed,
        job.map.total + job.reduce.total,
    );
    let position = Position::new(job).unwrap_or_else(|| Position {
        text: format!(
            "{} of {} tasks",
            thousands(done.into()),
            thousands(all.into())
        ),
        done: share(done.into(), all.into()),
    });
    html! {
        div.job {
            div.ends {
                span { a.id href={ "/jobs/" (job.job_id) } { (job.job_id) } " " (text(&job.name)) }
                (job_state(job))
            }
            (statement(job))
            @if job.state == JobState::Running {
                progress aria-label="Progress" max=(WHOLE) value=(position.done) {}
                div.ends.quiet {
                    span { (position.text) }
                    span { (pace(job).unwrap_or_default()) }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use vivat_shared::health::HealthStatus;

    use super::*;
    use crate::cluster::tests::node_with;

    fn problems(nodes: &[NodeView]) -> Vec<(String, String)> {
        let mut overview = Overview::default();
        overview.check_workers(nodes);
        overview.problems
    }

    #[test]
    fn worker_needs_attention_until_it_is_on_trial() {
        for status in [HealthStatus::Impaired, HealthStatus::Unhealthy] {
            let (address, text) = problems(&[node_with(7, status)]).remove(0);
            assert_eq!(address, "/workers/worker-7");
            assert!(text.starts_with("machine-7 (worker-7) is "), "{text}");
            assert!(text.ends_with(": its disk is read-only"), "{text}");
        }
        assert!(problems(&[node_with(7, HealthStatus::OnTrial)]).is_empty());
    }

    #[test]
    fn lost_workers_do_not_hide_an_unhealthy_one() {
        let mut nodes = Vec::from_iter((1..=5).map(|id| node_with(id, HealthStatus::Unhealthy)));
        for node in &mut nodes[..4] {
            node.worker.health = None;
            node.worker.state = WorkerState::Lost;
            node.lost_for_ms = Some(1_000);
        }
        let problems = problems(&nodes);
        assert_eq!(problems[0].0, "/workers/worker-5");
        assert_eq!(problems[3].1, "2 more workers");
    }

    #[test]
    fn every_wait_but_that_for_a_slot_needs_attention() {
        for reason in WaitReason::ALL {
            let is_usual = reason == WaitReason::SlotsBusy;
            assert_eq!(wait_problem(reason.word()).is_none(), is_usual);
        }
        assert!(wait_problem("WAITING_FOR_A_LATER_RELEASE").is_some());
        assert_eq!(wait_problem(""), None);
    }
}
