//! Finds the temporary datasets that a leader should remove. `apply` itself removes an upload with
//! its last reader.

use std::collections::{BTreeMap, BTreeSet};

use vivat_shared::identity::Name;
use vivat_shared::ids::{DatasetId, JobId};
use vivat_shared::job::OutputLocation;

use crate::limits::UNFETCHED_FOR_MS;
use crate::placement::DiskView;
use crate::state::{Dataset, Job, Lifetime, State};

impl State {
    /// Returns the uploads that an active job reads.
    pub(crate) fn uploads(&self, job: JobId) -> BTreeSet<DatasetId> {
        self.job(job)
            .into_iter()
            .flat_map(|job| job.datasets.iter().chain(&job.side_datasets))
            .filter_map(|dataset| self.directory.get(*dataset))
            .filter(|dataset| dataset.lifetime == Lifetime::Upload)
            .map(|dataset| dataset.id)
            .collect()
    }

    /// Returns the dataset that is a job's result, unless it was removed or replaced.
    pub(crate) fn result_dataset(&self, job: &Job) -> Option<&Dataset> {
        let OutputLocation::Dataset { name } = &job.spec.output else {
            return None;
        };
        let name = name.clone().unwrap_or_else(|| job.id.to_string());
        self.directory
            .named(&name)
            .filter(|dataset| dataset.job == Some(job.id))
    }
}

fn is_named(dataset: &Dataset, lifetime: Lifetime) -> bool {
    dataset.lifetime == lifetime && dataset.sealed.as_ref().is_some_and(|sealed| sealed.named)
}

/// Returns the complete uploads that no job has taken yet.
pub fn unclaimed(state: &State) -> impl Iterator<Item = &Dataset> {
    state
        .directory
        .iter()
        .filter(|dataset| is_named(dataset, Lifetime::Upload) && dataset.readers.is_empty())
}

/// Returns the results that nobody has fetched in time. `now_ms` is in milliseconds since 1970.
pub fn unfetched(state: &State, now_ms: u64) -> impl Iterator<Item = &Dataset> {
    state.directory.iter().filter(move |dataset| {
        is_named(dataset, Lifetime::UntilFetched)
            && now_ms.saturating_sub(dataset.created_at_ms) >= UNFETCHED_FOR_MS
            && !may_be_fetched_again(state, dataset)
    })
}

/// Returns the temporary results of forgotten jobs, but for the newest `kept_max` of each owner.
/// Each printed result with a key leaves one, and they must not use up the quota of datasets.
#[must_use]
pub fn surplus_results(state: &State, kept_max: usize) -> Vec<&Dataset> {
    let mut by_owner: BTreeMap<Option<&Name>, Vec<&Dataset>> = BTreeMap::new();
    for dataset in state.directory.iter() {
        if is_named(dataset, Lifetime::UntilFetched)
            && dataset.job.is_some_and(|job| state.job(job).is_none())
        {
            by_owner
                .entry(dataset.owner.as_ref())
                .or_default()
                .push(dataset);
        }
    }
    by_owner
        .into_values()
        .flat_map(|results| results.into_iter().rev().skip(kept_max))
        .collect()
}

/// Returns true while a repeated request would find the job, and print its result again.
fn may_be_fetched_again(state: &State, result: &Dataset) -> bool {
    result
        .job
        .and_then(|job| state.job(job)?.request())
        .is_some()
}

/// Returns the uploads of ended jobs that must make room, those of the oldest jobs first. The
/// others take no more space than is free then. Returns none until every worker has reported.
#[must_use]
pub fn beyond_room<'s>(state: &'s State, disks: &DiskView) -> Vec<&'s Dataset> {
    let Some(free_bytes) = free_bytes(state, disks) else {
        return Vec::new();
    };
    let kept = state
        .ended
        .iter()
        .filter_map(|job| state.job(*job)?.resume())
        .flat_map(|resume| &resume.uploads)
        .filter_map(|dataset| state.directory.get(*dataset));
    excess(kept.collect(), free_bytes)
}

/// Returns the ended jobs whose kept stages must make room, by the same rule. Propose
/// `DropKeptTasks`.
#[must_use]
pub fn stages_beyond_room(state: &State, disks: &DiskView) -> BTreeSet<JobId> {
    let Some(free_bytes) = free_bytes(state, disks) else {
        return BTreeSet::new();
    };
    let kept = state
        .ended
        .iter()
        .filter_map(|job| state.job(*job))
        .flat_map(|job| job.kept_stages.datasets())
        .filter_map(|dataset| state.directory.get(dataset));
    excess(kept.collect(), free_bytes)
        .iter()
        .filter_map(|dataset| dataset.job)
        .collect()
}

/// Returns the free space of all workers, or `None` until each has reported.
fn free_bytes(state: &State, disks: &DiskView) -> Option<u64> {
    state
        .workers()
        .filter(|worker| worker.is_registered())
        .map(|worker| disks.free.get(&worker.id).copied())
        .reduce(|sum, free| Some(sum?.saturating_add(free?)))?
}

/// Returns the first datasets, so that the others take no more space than is free without them.
fn excess(kept: Vec<&Dataset>, free_bytes: u64) -> Vec<&Dataset> {
    let kept_bytes = kept
        .iter()
        .map(|dataset| stored_bytes(dataset))
        .fold(0, u64::saturating_add);

    // Each removed byte also becomes a free one.
    let mut excess_bytes = kept_bytes.saturating_sub(free_bytes) / 2;
    let mut removed = Vec::new();
    for dataset in kept {
        if excess_bytes == 0 {
            break;
        }
        excess_bytes = excess_bytes.saturating_sub(stored_bytes(dataset));
        removed.push(dataset);
    }
    removed
}

fn stored_bytes(dataset: &Dataset) -> u64 {
    let copies = dataset
        .blocks
        .rows()
        .first()
        .map_or(0, |row| row.workers.len());
    dataset
        .blocks
        .bytes_before(u32::MAX)
        .saturating_mul(copies as u64)
}

#[cfg(test)]
mod tests {
    use vivat_shared::job::{InputPattern, JobSpec, StepSpec, Visibility};

    use super::*;
    use crate::command::{Command, DataCommand, Reply};
    use crate::placement::fixture::{dataset, run, view, world};
    use crate::{Level, snapshot};

    fn cluster() -> State {
        let mut state = world(&["a", "b"]);
        let (term, to, needs) = (state.term(), Level::V0_5, String::new());
        run(&mut state, Command::RaiseLevel { term, to, needs });
        state
    }

    /// Uploads two copies of ten bytes.
    fn upload(state: &mut State, name: &str) -> DatasetId {
        let dataset = dataset(state, name, 2, &[&[1, 2]]);
        run(state, DataCommand::MarkUpload { dataset }.into());
        dataset
    }

    fn cancelled_job(state: &mut State, input: &str) -> JobId {
        let inputs = vec![InputPattern {
            path: format!("vivat://{input}"),
            display: input.to_owned(),
            visibility: Visibility::Everyone,
        }];
        let steps = vec![StepSpec::once("word-count", 1)];
        let spec = JobSpec::new(inputs, steps, OutputLocation::Dataset { name: None });
        let key = input.to_owned();
        run(state, Command::SubmitJob { key, spec });
        let job = JobId(state.last_job);
        run(state, Command::CancelJob { job });
        job
    }

    #[test]
    fn upload_stays_for_retries_and_across_snapshots_until_its_job_is_forgotten() {
        let mut state = cluster();
        let dataset = upload(&mut state, "in");
        assert_eq!(unclaimed(&state).count(), 1);
        let job = cancelled_job(&mut state, "in");
        assert_eq!(unclaimed(&state).count(), 0);
        assert_eq!(snapshot::decode(&snapshot::encode(&state)).unwrap(), state);

        let key = "again".to_owned();
        assert_eq!(
            run(&mut state, Command::RetryJob { key, job }),
            Reply::Retried { step: 0 }
        );
        run(&mut state, Command::CancelJob { job });
        assert!(!state.is_gone(dataset));
        run(&mut state, Command::ForgetJob { job });
        assert!(state.is_gone(dataset));
    }

    #[test]
    fn uploads_of_the_oldest_jobs_make_room_once_all_workers_have_reported() {
        let mut state = cluster();
        for name in ["old", "new"] {
            upload(&mut state, name);
            cancelled_job(&mut state, name);
        }
        assert!(beyond_room(&state, &view(&[20, 20])).is_empty());
        assert!(beyond_room(&state, &view(&[0])).is_empty());
        let [oldest] = beyond_room(&state, &view(&[10, 10]))[..] else {
            panic!("one upload makes enough room");
        };
        assert_eq!(oldest.spec.name, "old");

        let (name, dataset) = (oldest.spec.name.clone(), oldest.id);
        run(
            &mut state,
            DataCommand::RemoveDataset {
                name,
                dataset,
                when_unread: false,
            }
            .into(),
        );
        assert!(state.is_gone(dataset));
    }

    #[test]
    fn only_a_temporary_result_expires() {
        let mut state = cluster();
        dataset(&mut state, "kept", 2, &[&[1, 2]]);
        let result = dataset(&mut state, "result", 2, &[&[1, 2]]);
        state
            .directory
            .update(result, |known| known.lifetime = Lifetime::UntilFetched);
        let end_ms = state.directory.get(result).unwrap().created_at_ms + UNFETCHED_FOR_MS;
        assert_eq!(unfetched(&state, end_ms - 1).count(), 0);
        let expired: Vec<DatasetId> = unfetched(&state, end_ms).map(|known| known.id).collect();
        assert_eq!(expired, [result]);
    }
}
