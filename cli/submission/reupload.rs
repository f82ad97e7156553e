//! Lets a command that waits for its job upload the files again, if the cluster has lost them.
//!
//! A job is bound to the datasets that it was submitted with, so a new job takes its place. That
//! happens only after the job has failed. Until then the masters wait for the workers that have the
//! copies, and the job may not need the lost blocks any more.

use std::collections::HashSet;
use std::path::Path;
use std::time::{Instant, SystemTime};

use vivat_client::LeaderClient;
use vivat_shared::cause::FailureCause;
use vivat_shared::commands::has_side_effects;
use vivat_shared::dataset::SCHEME;
use vivat_shared::limits::JOB_KEY_BYTES_MAX;
use vivat_shared::view::{JobState, JobView};
use vivat_view::quantity::TimeSpan;

use super::input_names;
use crate::app::App;
use crate::datasets::uploads;
use crate::draft::Draft;
use crate::draft::paths::{Location, LocationKind};

/// How often a command uploads its files, including the first time.
const UPLOADS_MAX: u32 = 3;

/// The size and the time of a regular file; `None` for a pipe, which can be read only once.
type Stamp = Option<(u64, SystemTime)>;

/// What a command needs to submit its job again.
pub struct Reupload {
    /// The job before datasets took the place of its files.
    original: Draft,
    side_file_stamps: Vec<Stamp>,
    uploads: u32,
    waiting_since: Option<Instant>,
    /// The uploads of the job that has failed.
    obsolete: Vec<String>,
}

impl Reupload {
    /// Keeps a draft whose files were not uploaded yet.
    pub fn new(draft: &Draft) -> Self {
        Self {
            original: draft.clone(),
            side_file_stamps: side_file_stamps(draft),
            uploads: 1,
            waiting_since: None,
            obsolete: Vec::new(),
        }
    }

    /// Returns what is left of `--timeout`. It counts from the first call, for all jobs together.
    pub fn time_left(&mut self, timeout: Option<TimeSpan>) -> Option<TimeSpan> {
        let waited = self
            .waiting_since
            .get_or_insert_with(Instant::now)
            .elapsed();
        timeout.map(|timeout| TimeSpan(timeout.0.saturating_sub(waited)))
    }

    /// Returns the draft to submit next, if `job` has failed because its upload is lost.
    /// `submitted` is the draft of that job. Tells the user what happens.
    pub async fn next_draft(
        &mut self,
        app: &App,
        client: &LeaderClient,
        submitted: &Draft,
        job: &JobView,
    ) -> Option<Draft> {
        let failure = job.failure.as_ref()?;
        let uploaded = uploaded_places(&self.original, submitted);
        if job.state != JobState::Failed || !is_lost(client, &failure.cause, &uploaded).await {
            return None;
        }

        let lost = format!("{} has failed because its upload is lost", job.job_id);
        if let Some(obstacle) = self.obstacle(client, job).await {
            app.note(&format!("{lost}; it is not repeated: {obstacle}"));
            return None;
        }
        self.uploads += 1;
        app.note(&format!(
            "{lost}; uploading again for a new job (try {} of {UPLOADS_MAX})",
            self.uploads
        ));

        let mut draft = self.original.clone();
        draft.earlier = None;
        match &draft.key {
            // Another command with this key may be using the same names.
            Some(key) => draft.key = Some(key_of_try(key, self.uploads)),
            None => self.obsolete = uploaded.into_iter().map(dataset_name).collect(),
        }
        Some(draft)
    }

    /// Removes the uploads of the failed job. Call it once the new job exists: until then, the
    /// failed job could be retried if a worker returned.
    pub async fn remove_obsolete(&mut self, client: &LeaderClient) {
        for name in std::mem::take(&mut self.obsolete) {
            if let Err(failure) = uploads::remove(client, &name).await {
                let error = failure.message;
                tracing::debug!(dataset = name, error, "a lost upload was not removed");
                return;
            }
        }
    }

    /// Returns why the job must not be submitted again, if there is a reason.
    async fn obstacle(&self, client: &LeaderClient, job: &JobView) -> Option<String> {
        if self.uploads == UPLOADS_MAX {
            return Some(format!("{UPLOADS_MAX} uploads were lost"));
        }
        // The draft has the versions of the side files, by which `--reuse` knows its results.
        let stamps = side_file_stamps(&self.original);
        if stamps.contains(&None) || stamps != self.side_file_stamps {
            return Some("a side file has changed, or is a pipe".to_owned());
        }
        match client.get_submitted_job(job.job_id).await {
            Ok((_, spec)) => {
                // The first attempt that succeeds is the plan.
                let has_finished_tasks = job.attempts.succeeded > 1;
                let spec = spec.filter(|spec| spec.attempts_max == 1 || has_finished_tasks)?;
                let runs_once = spec.steps.iter().any(|step| has_side_effects(&spec, step));
                runs_once.then(|| "commands with side effects would run twice".to_owned())
            }
            Err(error) => Some(error.to_string()),
        }
    }
}

fn places(draft: &Draft) -> impl Iterator<Item = &Location> {
    let side_files = draft.side_files.iter().map(|(_, place)| place);
    draft.inputs.iter().chain(side_files)
}

/// Returns the datasets that have taken the place of files.
fn uploaded_places<'a>(original: &Draft, submitted: &'a Draft) -> Vec<&'a Location> {
    let typed: HashSet<&String> = places(original).map(|place| &place.path).collect();
    places(submitted)
        .filter(|place| place.kind == LocationKind::Dataset && !typed.contains(&place.path))
        .collect()
}

fn dataset_name(upload: &Location) -> String {
    upload.path.trim_start_matches(SCHEME).to_owned()
}

fn side_file_stamps(draft: &Draft) -> Vec<Stamp> {
    let local = draft.side_files.iter().filter(|(_, place)| !place.everyone);
    // The draft has no version of a folder, which stays in place.
    let files = local.filter(|(_, place)| !place.is_local_folder());
    files.map(|(_, place)| stamp(&place.path)).collect()
}

fn stamp(path: &str) -> Stamp {
    let metadata = std::fs::metadata(path).ok()?;
    let modified = metadata.modified().ok()?;
    metadata.is_file().then_some((metadata.len(), modified))
}

/// Returns true if a job has failed for want of one of these uploads.
///
/// The path in the cause usually tells. That also holds if a worker has returned since, or if the
/// same `--key` has found the job of an earlier command. Otherwise the leader tells what is lost.
async fn is_lost(client: &LeaderClient, cause: &FailureCause, uploaded: &[&Location]) -> bool {
    if let FailureCause::InputUnreachable { path, .. } = cause {
        let is_list_of_names = path.starts_with(&format!("{SCHEME}{}", input_names::PREFIX));
        if is_list_of_names || uploaded.iter().any(|upload| has_file(upload, path)) {
            return true;
        }
    } else if !matches!(cause, FailureCause::InputUnreadable { .. }) {
        return false;
    }
    for upload in uploaded {
        match client.get_dataset(&dataset_name(upload)).await {
            Ok((dataset, _)) if dataset.lost_blocks > 0 => return true,
            Ok(_) => {}
            Err(_) => return false,
        }
    }
    false
}

/// Returns true if an upload has the file that the user knows as `path`. The upload of a folder is
/// shown as the prefix of its files. That prefix may be empty, so the file must also exist here.
fn has_file(upload: &Location, path: &str) -> bool {
    let is_below = path.starts_with(&upload.display) && Path::new(path).exists();
    is_below || path == upload.display || path == upload.path
}

/// Returns the keys of all jobs that may take the place of a key's first one.
pub fn further_keys(key: &str) -> impl Iterator<Item = String> {
    (2..=UPLOADS_MAX).map(move |number| key_of_try(key, number))
}

/// Returns the key of the job for a further upload. It depends only on the user's key, so the same
/// command finds the same jobs again.
fn key_of_try(key: &str, number: u32) -> String {
    let readable = format!("{key}-upload-{number}");
    if readable.len() <= JOB_KEY_BYTES_MAX {
        return readable;
    }
    format!("{}-upload-{number}", vivat_identity::sha256(key.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_of_further_jobs_fit_and_differ() {
        assert_eq!(key_of_try("nightly", 2), "nightly-upload-2");
        let long = |last: char| format!("{}{last}", "k".repeat(JOB_KEY_BYTES_MAX - 1));
        let keys = [('a', 2), ('a', 3), ('b', 2)].map(|(last, n)| key_of_try(&long(last), n));
        assert!(keys.iter().all(|key| key.len() <= JOB_KEY_BYTES_MAX));
        assert_eq!(HashSet::from(keys).len(), 3);
    }

    #[test]
    fn upload_has_its_own_files_and_no_url_or_dataset() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("a.log");
        std::fs::write(&file, "").unwrap();
        let upload = |display: &str| Location {
            kind: LocationKind::Dataset,
            path: "vivat://upload-1-0".to_owned(),
            display: display.to_owned(),
            everyone: true,
        };
        assert!(has_file(&upload("/"), file.to_str().unwrap()));
        assert!(has_file(&upload("-"), "-"));
        for other in ["s3://bucket/a.log", "vivat://logs/a.log"] {
            assert!(!has_file(&upload(""), other), "{other}");
        }
    }
}
