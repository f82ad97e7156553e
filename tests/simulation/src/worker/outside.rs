//! What attempts meet outside the cluster: mounts, a store, web files, tables, and whatever
//! commands do.

use std::collections::{BTreeMap, BTreeSet};

use vivat_shared::attempt::Outcome;
use vivat_shared::cause::FailureCause;
use vivat_shared::details::{
    Absence, Details, DownloadHolder, DownloadSource, GrantTerms, JobOrigin, LoadStart,
    StoreOutage, UncheckedAbsence,
};
use vivat_shared::ids::{AttemptId, DatasetId, JobId, TaskId, TaskKind};
use vivat_shared::job::JobSpec;

use super::attempts::failed;
use super::{Held, Mount};
use crate::event::MachineAt;
use crate::evidence::Fact;
use crate::jobs::{self, APPENDS, Nature, READS_FEED, USES_STORE};
use crate::leader::pipeline;
use crate::oracle::Violation;
use crate::world::World;

/// The things that no restore takes back.
#[derive(Debug, Default)]
pub struct Outside {
    pub is_store_away: bool,
    /// The transaction id of each job in the table that all jobs append to.
    transactions: BTreeMap<JobId, i64>,
    /// The transaction id that the first plan of a job has seen. Its commit deletes this note.
    first_plans: BTreeMap<JobId, i64>,
    /// The jobs whose rows the table has, by id and time of submission.
    appended: BTreeSet<(JobId, u64)>,
    /// The tasks whose command an order has stopped, with the retries of their job.
    pub interrupted: BTreeSet<(TaskId, u32)>,
    /// Whether a worker that has always had the mount was registered when a plan was delivered.
    pub has_witness: BTreeMap<AttemptId, bool>,
    /// The tasks of which a process was stopped.
    pub stopped: BTreeSet<TaskId>,
    /// The outputs of stages that have taken room on the disks.
    pub stage_outputs: BTreeMap<DatasetId, JobId>,
    /// How many restores had happened when each attempt began.
    begun: BTreeMap<AttemptId, u64>,
}

/// Checks that no attempt gets the id of one that a restore has forgotten. Files carry these ids.
pub(super) fn note_id(world: &mut World, attempt: AttemptId) {
    let restores = world.env.evidence.count(Fact::BackupRestored);
    let earlier = world.outside.begun.insert(attempt, restores);
    // A notification leaves no file.
    if earlier.is_some_and(|earlier| earlier != restores) && attempt.task.kind != TaskKind::Notify {
        let detail = format!("{attempt} has run before the restore, too");
        world.oracle.report(Violation::new("recurring id", detail));
    }
}

fn uses_mount(spec: &JobSpec, task: TaskId) -> bool {
    let reads_files = spec.inputs.iter().any(|input| input.dataset().is_none());
    reads_files && task.round.step == 0 && matches!(task.kind, TaskKind::Plan | TaskKind::Map)
}

/// Returns true if an attempt stands still, because the disk or the mount hangs.
pub(super) fn is_blocked(world: &World, at: MachineAt, held: &Held) -> bool {
    let task = held.assignment.attempt.task;
    let faults = world.machines[at].faults;
    let hangs = faults.disk_hangs() || faults.mount == Mount::Hangs && uses_mount(&held.spec, task);
    hangs && task.kind != TaskKind::Notify && !held.has_begun_command
}

fn retries(world: &World, job: JobId) -> u32 {
    world.oracle.state().job(job).map_or(0, |job| job.retries)
}

/// Begins the command of an attempt, if it has one and can. Returns true if it has.
pub(super) fn begin_command(world: &mut World, at: MachineAt, attempt: AttemptId) -> bool {
    let Some(held) = world.held(at, attempt) else {
        return false;
    };
    let has_command = Nature::of(&held.spec) == Nature::Command && !attempt.task.kind.is_control();
    if !has_command || held.has_begun_command || is_blocked(world, at, held) {
        return false;
    }
    world.env.note(Fact::CommandBegan);
    let run = (attempt.task, retries(world, attempt.job()));
    if world.outside.interrupted.contains(&run) && world.oracle.is_live(attempt) {
        let detail = format!("{attempt} repeats a command that the leader has stopped");
        world
            .oracle
            .report(Violation::new("single attempt", detail));
    }
    let now_ms = world.env.now_ms;
    if let Some(held) = world.held_mut(at, attempt) {
        held.has_begun_command = true;
        // Commands are silent.
        held.still_since_ms = Some(now_ms);
    }
    true
}

/// Records that an order stops a command, although its worker is not lost.
pub(super) fn interrupt_command(world: &mut World, at: MachineAt, attempt: AttemptId) {
    let is_current = world.machines[at]
        .process
        .as_ref()
        .and_then(|process| process.epoch)
        .is_some_and(|own| world.oracle.state().current_epoch(own.worker) == Some(own.epoch));
    if is_current && let Some(held) = world.held(at, attempt) {
        let run = (attempt.task, held.retries);
        world.outside.interrupted.insert(run);
    }
}

/// Lets an attempt use what its job uses. Returns its outcome if it cannot go on. `told` gets the
/// details of its report.
pub(super) fn meet(
    world: &mut World,
    at: MachineAt,
    held: &Held,
    told: &mut Details,
) -> Option<Outcome> {
    let task = held.assignment.attempt.task;
    let faults = world.machines[at].faults;
    if task.kind == TaskKind::Notify {
        return None;
    }
    if world.outside.is_store_away && jobs::has(&held.spec, USES_STORE) {
        return Some(miss_store(world, told));
    }
    if faults.is_full && task.kind == TaskKind::Map {
        let what = "a segment".to_owned();
        return Some(failed(FailureCause::DiskFull { what }));
    }

    let appends = jobs::has(&held.spec, APPENDS);
    if faults.mount == Mount::Missing && appends && task.kind == TaskKind::Plan {
        if find_nothing(world, held, told) {
            return Some(Outcome::HandedBack);
        }
    } else if faults.mount == Mount::Missing && uses_mount(&held.spec, task) {
        world.oracle.allow_missing_input(task.round.job);
        let path = "in".to_owned();
        return Some(failed(FailureCause::InputNotFound { path }));
    }

    if jobs::has(&held.spec, READS_FEED) && !read_feed(world, at, held, told) {
        return Some(failed(FailureCause::InputChanged {
            path: "http://127.0.0.1/feed".to_owned(),
            detail: "it has another size".to_owned(),
        }));
    }
    if appends && task.kind == TaskKind::Plan {
        plan_append(world, held, told);
    } else if appends && task.kind == TaskKind::Commit {
        let is_new_window = commit_append(world, held) && pipeline::note_append(world, &held.spec);
        // The store takes the commit, and goes away before it answers.
        if is_new_window && world.faulty && world.env.dice.chance(300) {
            world.env.note(Fact::CommitUnanswered);
            world.outside.is_store_away = true;
            return Some(miss_store(world, told));
        }
    }
    None
}

fn miss_store(world: &mut World, told: &mut Details) -> Outcome {
    world.env.note(Fact::StoreWasAway);
    told.add(&StoreOutage {
        store: "s3://lake".to_owned(),
        answer: "503".to_owned(),
        is_certain: true,
        retry_after_ms: 0,
    });
    let detail = "the store is away".to_owned();
    failed(FailureCause::Storage { detail })
}

/// Tells that a plan finds no table. Returns true if it leaves the task to another worker.
fn find_nothing(world: &mut World, held: &Held, told: &mut Details) -> bool {
    let attempt = held.assignment.attempt;
    let place = "table".to_owned();
    let terms: GrantTerms = held.assignment.details.get().unwrap_or_default();
    let is_confirmed = terms.known_absent.contains(&place);
    told.add(&Absence {
        place: place.clone(),
    });
    if is_confirmed {
        return false;
    }
    if terms.asks_others {
        world.env.note(Fact::PlanGaveWay);
        return true;
    }

    if terms.lacks_witness {
        world.env.note(Fact::AbsenceUnchecked);
        told.add(&UncheckedAbsence { place });
    } else if world.outside.has_witness.get(&attempt) == Some(&true) {
        let detail = format!("{attempt} goes on without a second opinion, and has no remark");
        world
            .oracle
            .report(Violation::new("second opinion", detail));
    }
    false
}

/// Lets a plan download the feed, or a map get a planner's copy. Returns false if a map gets none.
fn read_feed(world: &mut World, at: MachineAt, held: &Held, told: &mut Details) -> bool {
    let attempt = held.assignment.attempt;
    let copy = (attempt.job(), held.retries);
    if attempt.task.kind == TaskKind::Plan
        && let Some(worker) = world.machines[at].worker
    {
        world.env.note(Fact::FeedDownloaded);
        world.machines[at].downloads.insert(copy);
        told.add(&DownloadHolder {
            worker: worker.0,
            retries: held.retries,
        });
    }
    if attempt.task.kind != TaskKind::Map || world.machines[at].downloads.contains(&copy) {
        return true;
    }

    let mut sources = held.assignment.details.all::<DownloadSource>();
    let has_copy = sources.any(|source| {
        let mut machines = world.machines.iter().enumerate();
        machines.any(|(there, machine)| {
            machine.address() == source.address
                && machine.downloads.contains(&copy)
                && world.can_fetch(at, there)
        })
    });
    if has_copy {
        world.env.note(Fact::FeedTakenFromPlanner);
    }
    has_copy
}

/// Returns the transaction id that a job writes: its time of submission, as its grant tells it.
fn own_transaction(held: &Held) -> i64 {
    let origin = held.assignment.details.get::<JobOrigin>();
    origin.map_or(1, |origin| origin.submitted_at_ms.cast_signed())
}

/// Notes the job's transaction id, unless the job has committed, as `vivat_files` does.
fn plan_append(world: &mut World, held: &Held, told: &mut Details) {
    let job = held.assignment.attempt.job();
    let commits = world.outside.transactions.get(&job).copied().unwrap_or(0);
    let noted = world.outside.first_plans.get(&job).copied();
    let is_committed = noted.map_or(commits == own_transaction(held), |noted| commits > noted);
    if is_committed {
        world.env.note(Fact::OwnCommitFound);
        return;
    }
    let commits = *world.outside.first_plans.entry(job).or_insert(commits);
    told.add(&LoadStart {
        commits,
        ..LoadStart::default()
    });
}

/// Adds the job's rows to the table, unless its transaction id has risen since its plan. Returns
/// true if it has added them.
fn commit_append(world: &mut World, held: &Held) -> bool {
    let job = held.assignment.attempt.job();
    let Some(known) = world.oracle.state().job(job) else {
        return false;
    };
    let rows = (job, known.submitted_at_ms);
    let outside = &mut world.outside;
    let commits = outside.transactions.get(&job).copied().unwrap_or(0);
    let start = held.assignment.details.get::<LoadStart>();
    let is_new = start.is_some_and(|start| commits <= start.commits);
    let is_right = if is_new {
        world.env.note(Fact::TableCommitted);
        outside
            .transactions
            .insert(job, own_transaction(held).max(commits + 1));
        outside.first_plans.remove(&job);
        outside.appended.insert(rows)
    } else {
        outside.appended.contains(&rows)
    };
    if !is_right {
        let detail = format!("the table does not have the rows of {job} exactly once");
        world.oracle.report(Violation::new("commit once", detail));
    }
    is_new
}
