//! `StoreJobs`: seals a dataset that lists ended jobs, and forgets those jobs. Both happen in one
//! entry, so no job is lost or stored twice if a leader dies.

use std::collections::BTreeMap;

use vivat_shared::ids::{DatasetId, JobId};

use super::open_dataset::IfTaken;
use super::{Context, forget_job, seal_dataset};
use crate::command::{DatasetSeal, Rejection, Reply};
use crate::level::Level;
use crate::state::{Life, Notice, State};

pub(super) fn apply(
    context: &mut Context<'_>,
    dataset: DatasetId,
    seal: &DatasetSeal,
    jobs: &BTreeMap<JobId, u64>,
) -> Result<Reply, Rejection> {
    context.check_level(Level::V0_2)?;
    // Everything is checked before anything changes.
    for (job, ended_at_ms) in jobs {
        check(context.state, *job, *ended_at_ms)?;
    }
    let reply = seal_dataset::apply(context, dataset, seal, IfTaken::Refuse)?;
    for job in jobs.keys() {
        forget_job::apply(context, *job)?;
    }
    Ok(reply)
}

/// Refuses a job that cannot be forgotten, or that was retried and ended again after the dataset
/// was written.
fn check(state: &State, job: JobId, ended_at_ms: u64) -> Result<(), Rejection> {
    let known = state.job(job).ok_or(Rejection::UnknownJob(job))?;
    let is_same = match &known.life {
        Life::Ended(ended) => ended.at_ms == ended_at_ms,
        Life::Active(_) => false,
    };
    if !is_same || known.notice.as_ref().is_some_and(Notice::is_owed) {
        return Err(Rejection::JobNotEnded(job));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use vivat_shared::dataset::DatasetFile;
    use vivat_shared::job::{InputPattern, JobSpec, OutputLocation, StepSpec, Visibility};

    use super::*;
    use crate::apply::apply as apply_entry;
    use crate::command::{Command, DataCommand, Proposal};
    use crate::placement::fixture::{open_dataset, run, world};

    /// Submits a job and cancels it.
    fn cancelled(state: &mut State, key: &str) -> JobId {
        let inputs = vec![InputPattern {
            path: "/in".to_owned(),
            display: "in".to_owned(),
            visibility: Visibility::Everyone,
        }];
        let steps = vec![StepSpec::once("word-count", 1)];
        let output = OutputLocation::Dataset { name: None };
        let submit = Command::SubmitJob {
            key: key.to_owned(),
            spec: JobSpec::new(inputs, steps, output),
        };
        let Reply::Job { job, .. } = run(state, submit) else {
            panic!("it is new");
        };
        run(state, Command::CancelJob { job });
        job
    }

    fn store(dataset: DatasetId, jobs: &[(JobId, u64)]) -> Command {
        let file = DatasetFile {
            name: "jobs.jsonl".to_owned(),
            bytes: 10,
            crc32c: 0,
        };
        let seal = DatasetSeal {
            blocks: 1,
            list_blocks: 0,
            files: vec![file],
            file_count: 1,
            bytes: 10,
        };
        let jobs = jobs.iter().copied().collect();
        DataCommand::StoreJobs {
            dataset,
            seal,
            jobs,
        }
        .into()
    }

    fn refused(state: &mut State, command: Command) -> bool {
        let proposal = Proposal {
            proposed_at_ms: 0,
            term: state.term(),
            age_ms: 0,
            commands: vec![command],
            callers: BTreeMap::new(),
        };
        let index = state.applied_index() + 1;
        let applied = apply_entry(state, index, &proposal);
        matches!(applied.replies[0], Reply::Rejected(_))
    }

    #[test]
    fn jobs_leave_the_state_when_their_dataset_appears_and_not_before() {
        let mut state = world(&["a"]);
        let jobs = ["one", "two"].map(|key| cancelled(&mut state, key));
        let dataset = open_dataset(&mut state, "jobs", 1, &[&[1]]);
        let both = jobs.map(|job| (job, 0));
        assert!(refused(&mut state, store(dataset, &both)), "level 0");
        let raise = Command::RaiseLevel {
            term: state.term(),
            to: Level::V0_2,
            needs: String::new(),
        };
        run(&mut state, raise);
        let other_end = [both[0], (jobs[1], 7)];
        assert!(refused(&mut state, store(dataset, &other_end)));
        assert!(jobs.iter().all(|job| state.job(*job).is_some()));
        assert!(state.directory().named("jobs").is_none());

        run(&mut state, store(dataset, &both));
        assert!(jobs.iter().all(|job| state.job(*job).is_none()));
        assert!(state.directory().named("jobs").is_some());
        // A retry after a lost reply changes nothing.
        assert!(refused(&mut state, store(dataset, &both)));
    }
}
