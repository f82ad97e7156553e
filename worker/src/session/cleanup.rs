//! Deletes the files of ended jobs. A job that keeps its tasks for a retry keeps its segments and
//! parts, while the disk has room for them.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::task::JoinHandle;
use vivat_shared::ids::JobId;

use super::Session;
use crate::dir::WorkerDir;
use crate::held::Held;
use crate::outputs::cleanup::delete_leftover_objects;

/// The bytes of the segments of each job that keeps its tasks.
type KeptBytes = BTreeMap<JobId, u64>;

/// The deletion of files. It runs beside the heartbeats, because it may take long.
#[derive(Debug, Default)]
pub(super) struct Cleanup {
    task: Option<JoinHandle<()>>,
    kept: Arc<Mutex<KeptBytes>>,
}

impl Session {
    /// Starts to delete what these jobs no longer need. Jobs that are skipped now are in the answer
    /// to the next heartbeat, too.
    pub(super) fn clean_up(
        &self,
        mut ended: Vec<JobId>,
        mut kept: Vec<JobId>,
        state: &mut Cleanup,
    ) {
        if state.task.as_ref().is_some_and(|task| !task.is_finished()) {
            return;
        }
        let mut known = state.kept.lock();
        known.retain(|job, _| kept.contains(job));
        drop(known);
        if ended.is_empty() && kept.is_empty() {
            return;
        }
        let busy = self.attempts.read(Held::busy_jobs);
        ended.retain(|job| !busy.contains(job));
        kept.retain(|job| !busy.contains(job));
        let programs = self.services.forget_jobs(&[&ended[..], &kept[..]].concat());
        let (services, known) = (self.services.clone(), state.kept.clone());
        let deletion = self.dir.threads().run(move || {
            drop(programs);
            let objects = delete_leftover_objects(&services, &ended);
            services.runtime.spawn(objects);
            delete(&services.dir, &ended);
            let mut known = known.lock();
            keep(&services.dir, &kept, &mut known);
        });
        state.task = Some(tokio::spawn(async {
            // The only error is a panic, which the panic hook has reported.
            let _done = deletion.await;
        }));
    }
}

fn delete(dir: &WorkerDir, ended: &[JobId]) {
    for &job in ended {
        match dir.remove_job(job) {
            Ok(()) => tracing::debug!(job_id = %job, "files of an ended job deleted"),
            Err(error) => tracing::warn!(job_id = %job, error = %error, "cannot delete files"),
        }
    }
}

fn keep(dir: &WorkerDir, jobs: &[JobId], known: &mut KeptBytes) {
    for &job in jobs {
        if let Entry::Vacant(new) = known.entry(job) {
            new.insert(dir.segment_bytes(job));
            if let Err(error) = dir.trim_job(job) {
                tracing::warn!(job_id = %job, error = %error, "cannot delete files");
            }
        }
    }
    if known.is_empty() {
        return;
    }
    for job in without_room(known, dir.free_bytes()) {
        known.insert(job, 0);
        match dir.remove_segments(job) {
            Ok(()) => tracing::warn!(job_id = %job, "segments for a retry deleted: little room"),
            Err(error) => tracing::warn!(job_id = %job, error = %error, "cannot delete segments"),
        }
    }
}

/// Returns the oldest jobs whose segments must go, so that the others take no more than is free.
fn without_room(kept: &KeptBytes, mut free_bytes: u64) -> Vec<JobId> {
    let mut taken_bytes: u64 = kept.values().sum();
    let mut jobs = Vec::new();
    for (job, bytes) in kept.iter().filter(|(_, bytes)| **bytes > 0) {
        if taken_bytes <= free_bytes {
            break;
        }
        taken_bytes -= bytes;
        free_bytes = free_bytes.saturating_add(*bytes);
        jobs.push(*job);
    }
    jobs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kept_segments_take_no_more_than_is_free_and_the_oldest_give_way() {
        let kept = [(1, 30), (2, 0), (3, 50), (4, 20)].map(|(job, bytes)| (JobId(job), bytes));
        let going = |free_bytes| without_room(&kept.into(), free_bytes);
        assert_eq!(going(100), []);
        assert_eq!(going(40), [JobId(1)]);
        assert_eq!(going(0), [JobId(1), JobId(3)]);
    }
}
