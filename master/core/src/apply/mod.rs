//! Turns committed commands into state, replies and events.
//!
//! It is total: every command gets a reply, and a refused one changes nothing. It is deterministic:
//! it only reads the state and the entry. Everything that follows from a command happens in the
//! same entry. So there is no state between "the last reduce was accepted" and "the job commits" in
//! which a leader could die.
//!
//! Each command has its own file. `effects` has what several commands share.

mod abandon_dataset;
mod admission;
mod announce_secrets;
mod append_blocks;
mod append_plan;
mod assign_attempts;
mod cancel_job;
mod change_replicas;
mod change_value;
mod describe_job;
mod disk_limit;
mod drain_worker;
mod effects;
mod expire_worker;
mod fail_attempt;
mod failed_inputs;
mod finish_attempt;
mod finish_close;
mod finish_notice;
mod finish_plan;
mod forget_job;
mod full_disk;
mod judge_segment;
mod leave_cluster;
mod mark_temporary;
mod move_segments;
mod open_dataset;
mod open_term;
mod raise_level;
mod recall_attempts;
mod register_worker;
mod remove_dataset;
mod remove_forgotten;
mod remove_worker;
mod replace_lost;
mod report_fetch_failure;
mod restore_segments;
mod retry_job;
mod schedules;
mod seal_dataset;
mod seats;
mod second_opinion;
mod set_health;
mod set_limits;
mod share;
mod shortage;
mod skip_ids;
mod skipped_records;
mod store_jobs;
mod store_outage;
mod submit_job;
mod time_out_job;

use vivat_shared::caller::Caller;
use vivat_shared::identity::{Identity, Name};
use vivat_shared::ids::JobId;

use self::open_dataset::IfTaken;
pub use self::submit_job::check_spec;
use crate::command::{Applied, Command, DataCommand, Event, Proposal, Rejection, Reply, not_yours};
use crate::level::Level;
use crate::state::{Dataset, Job, State};

/// The state and the events that a command writes to, and its caller.
struct Context<'a> {
    state: &'a mut State,
    /// Log index of the entry.
    index: u64,
    events: Vec<Event>,
    /// Who asked for the command.
    caller: Caller,
    /// Jobs that this entry created.
    made: Vec<JobId>,
    /// The time of the entry before, in milliseconds since 1970.
    previous_at_ms: u64,
    /// The cluster's age then.
    previous_age_ms: u64,
}

impl Context<'_> {
    /// Refuses a caller who is neither the owner nor an admin.
    fn check_owner(
        &self,
        owner: Option<&Name>,
        what: impl std::fmt::Display,
    ) -> Result<(), Rejection> {
        if self.caller.may_have(owner) {
            return Ok(());
        }
        Err(not_yours(what))
    }

    /// Refuses a command if the cluster has not reached the level that it needs.
    fn check_level(&self, needed: Level) -> Result<(), Rejection> {
        if self.state.level < needed {
            return Err(Rejection::NeedsLevel(needed));
        }
        Ok(())
    }

    /// Returns the owner of what the command creates.
    fn owner(&self) -> Option<Name> {
        self.caller.owner().cloned()
    }
}

/// Refuses a caller who may not replace or remove a dataset.
fn check_dataset_change(
    state: &State,
    caller: &Caller,
    dataset: &Dataset,
) -> Result<(), Rejection> {
    if state.may_change(caller, dataset) {
        return Ok(());
    }
    let what = format!("`{}`", dataset.spec.name);
    Err(not_to_change(caller, state.may_read(caller, dataset), what))
}

/// Refuses a caller who may not cancel or retry a job.
fn check_job_change(state: &State, caller: &Caller, job: &Job) -> Result<(), Rejection> {
    if state.may_direct(caller, job) {
        return Ok(());
    }
    Err(not_to_change(caller, state.may_see(caller, job), job.id))
}

/// Returns the refusal for a caller who may not change another owner's dataset or job. A caller
/// with read access is told which permission is missing.
fn not_to_change(caller: &Caller, may_read: bool, what: impl std::fmt::Display) -> Rejection {
    let Some(name) = caller.owner().filter(|_| may_read) else {
        return not_yours(what);
    };
    let problem = format!(
        "{what} is shared with {name} for reading only: its owner can add `--may-change {name}`"
    );
    Rejection::NotAllowed { problem }
}

/// Applies one entry. Its index must be above [`State::applied_index`].
pub fn apply(state: &mut State, index: u64, proposal: &Proposal) -> Applied {
    let (previous_at_ms, previous_age_ms) = (state.now_ms, state.age_ms);
    state.now_ms = proposal.proposed_at_ms;
    if proposal.term == state.term {
        state.age_ms = state.age_ms.max(proposal.age_ms);
    }
    let mut context = Context {
        state,
        index,
        events: Vec::new(),
        caller: Caller::Local,
        made: Vec::new(),
        previous_at_ms,
        previous_age_ms,
    };
    let replies = (0..)
        .zip(&proposal.commands)
        .map(|(position, command)| {
            let answered = identify(&mut context, proposal.callers.get(&position))
                .and_then(|()| dispatch(&mut context, command));
            answered.unwrap_or_else(Reply::Rejected)
        })
        .collect();
    let applied = Applied {
        replies,
        events: context.events,
    };
    if state.level >= Level::V0_3 {
        state.timeline.clock.note(state.age_ms, state.now_ms);
    }
    state.seal(index, &applied);
    applied
}

/// Sets the caller of the next command. Records its name, so that nobody else can get that name.
fn identify(context: &mut Context<'_>, caller: Option<&Identity>) -> Result<(), Rejection> {
    let Some(identity) = caller else {
        context.caller = Caller::Local;
        return Ok(());
    };
    context.caller = Caller::Known(identity.clone());
    let now_ms = context.state.now_ms;
    let admission = &mut context.state.admission;
    // The log doesn't name the caller's key. Masters check it before they propose anything.
    if let Some(problem) = admission.refuses(identity, None) {
        return Err(Rejection::NotAllowed { problem });
    }
    admission.note(identity, now_ms);
    Ok(())
}

#[expect(clippy::too_many_lines, reason = "it has one arm for each command")]
fn dispatch(context: &mut Context<'_>, command: &Command) -> Result<Reply, Rejection> {
    match command {
        Command::OpenTerm {
            term,
            cluster,
            leader,
        } => open_term::apply(context, *term, *cluster, leader),
        Command::SubmitJob { key, spec } => submit_job::apply(context, key, spec),
        Command::SubmitRequest { key, request, spec } => {
            submit_job::apply_request(context, key, request, spec)
        }
        Command::Schedule { name, command } => schedules::apply(context, name, command),
        Command::CancelJob { job } => cancel_job::apply(context, *job),
        Command::TimeOutJob { job } => time_out_job::apply(context, *job),
        Command::RegisterWorker { info, crashed } => register_worker::apply(context, info, crashed),
        Command::RestoreSegments { worker, held } => {
            restore_segments::apply(context, *worker, held)
        }
        Command::ExpireWorker {
            worker,
            term,
            reason,
        } => expire_worker::apply(context, *worker, *term, reason),
        Command::DrainWorker {
            worker,
            draining,
            deadline_ms,
        } => drain_worker::apply(context, *worker, *draining, *deadline_ms),
        Command::RevokeAttempts { worker, term } => {
            drain_worker::revoke_attempts(context, *worker, *term)
        }
        Command::AssignAttempts { term, grants } => assign_attempts::apply(context, *term, grants),
        Command::AppendPlan {
            attempt,
            worker,
            chunk,
            content,
        } => append_plan::apply(context, *attempt, *worker, *chunk, content),
        Command::FinishAttempt {
            attempt,
            worker,
            outcome,
            run,
        } => finish_attempt::apply(context, *attempt, *worker, outcome, run),
        Command::ReportFetchFailure { worker, failure } => {
            report_fetch_failure::apply(context, *worker, failure)
        }
        Command::JudgeSegment {
            term,
            map,
            holder,
            healthy,
        } => judge_segment::apply(context, *term, *map, *holder, *healthy),
        Command::ForgetJob { job } => forget_job::apply(context, *job),
        Command::RetryJob { key, job } => retry_job::apply(context, key, *job),
        Command::GiveUpNotice { job } => finish_notice::give_up(context, *job),
        Command::Data(command) => dispatch_data(context, command),
        Command::Admission(command) => admission::apply(context, command),
        Command::Seat(command) => seats::apply(context, command),
        Command::DescribeJob {
            key,
            submission,
            details,
        } => describe_job::apply(context, key, submission, details),
        Command::RaiseLevel { term, to, needs: _ } => raise_level::apply(context, *term, *to),
        Command::RemoveWorker {
            worker,
            with_blocks,
        } => remove_worker::apply(context, *worker, *with_blocks),
        Command::RecallAttempts {
            term,
            worker,
            attempts,
        } => recall_attempts::apply(context, *term, *worker, attempts),
        Command::SetLimits(change) => set_limits::apply(context, change),
        Command::LeaveCluster(request) => leave_cluster::apply(context, *request),
        Command::Share(command) => share::apply(context, command),
        Command::DropKeptTasks { job } => {
            effects::drop_kept_tasks(context, *job);
            Ok(Reply::Done)
        }
        Command::MoveSegments { from, to, maps } => move_segments::apply(context, *from, *to, maps),
        Command::AnnounceSecrets {
            worker,
            sequence,
            secrets,
        } => announce_secrets::apply(context, *worker, *sequence, secrets),
        Command::SetHealth {
            term,
            worker,
            health,
        } => set_health::apply(context, *term, *worker, health.as_ref()),
    }
}

fn dispatch_data(context: &mut Context<'_>, command: &DataCommand) -> Result<Reply, Rejection> {
    match command {
        DataCommand::OpenDataset { key, spec } => {
            open_dataset::apply(context, key, spec, IfTaken::Refuse)
        }
        DataCommand::OpenReplacement { key, spec } => {
            context.check_level(Level::V0_6)?;
            open_dataset::apply(context, key, spec, IfTaken::Replace)
        }
        DataCommand::AppendBlocks {
            dataset,
            first,
            blocks,
        } => append_blocks::apply(context, *dataset, *first, blocks),
        DataCommand::SealDataset { dataset, seal } => {
            seal_dataset::apply(context, *dataset, seal, IfTaken::Refuse)
        }
        DataCommand::SealReplacement { dataset, seal } => {
            context.check_level(Level::V0_6)?;
            seal_dataset::apply(context, *dataset, seal, IfTaken::Replace)
        }
        DataCommand::AbandonDataset { dataset, term } => {
            abandon_dataset::apply(context, *dataset, *term)
        }
        DataCommand::RemoveDataset {
            name,
            dataset,
            when_unread,
        } => remove_dataset::apply(context, name, *dataset, *when_unread),
        DataCommand::AddReplicas { worker, blocks } => {
            change_replicas::add(context, *worker, blocks)
        }
        DataCommand::DropReplicas {
            worker,
            blocks,
            surplus,
        } => change_replicas::drop(context, *worker, blocks, *surplus),
        DataCommand::PutValue {
            key,
            name,
            value,
            expect_version,
        } => change_value::put(context, key, name, value, *expect_version),
        DataCommand::RemoveValue {
            key,
            name,
            expect_version,
        } => change_value::remove(context, key, name, *expect_version),
        DataCommand::RemoveForgotten { until } => remove_forgotten::apply(context, *until),
        DataCommand::StoreJobs {
            dataset,
            seal,
            jobs,
        } => store_jobs::apply(context, *dataset, seal, jobs),
        DataCommand::EnforceDiskLimit { output, bytes } => {
            disk_limit::apply(context, *output, *bytes)
        }
        DataCommand::MarkUpload { dataset } => mark_temporary::upload(context, *dataset),
        DataCommand::MarkResult { job, is_temporary } => {
            mark_temporary::result(context, *job, *is_temporary)
        }
    }
}
