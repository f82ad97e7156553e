//! Hashes the names, sizes and versions of a job's inputs and side files. A retry uses finished
//! work only if this fingerprint is still the same.

use std::path::Path;

use vivat_engine::LocalFiles;
use vivat_files::datasets::PlannedFile;
use vivat_shared::attempt::{InputFile, InputOrigin};
use vivat_shared::ids::DatasetId;
use vivat_shared::job::{SideFile, is_url};
use xxhash_rust::xxh3::Xxh3;

use super::listing::list_files;
use crate::attempt::Attempt;
use crate::attempt::side_files::describe_url;

/// Returns the fingerprint for a plan. `listed` are the job's inputs, if the plan has listed
/// them. Returns `None` if nobody needs it, or if a file cannot be looked at or has no version.
/// Such a file fails no plan: tasks that need it will say what is wrong with it.
pub(crate) fn input_fingerprint(
    attempt: &Attempt<'_>,
    datasets: &[DatasetId],
    listed: Option<&[PlannedFile]>,
) -> Option<u64> {
    if attempt.id.task.round.step > 0 && attempt.grant.retries == 0 {
        return None;
    }
    let relisted;
    let inputs = match listed {
        Some(inputs) => inputs,
        None => {
            relisted = list_files(attempt, attempt.spec.steps.first()?, datasets).ok()?;
            &relisted
        }
    };
    let mut hash = Xxh3::new();
    for input in inputs {
        hash_file(&mut hash, &input.file)?;
    }
    for (number, file) in attempt.spec.side_files.iter().enumerate() {
        // A dataset never changes, and the job is bound to its id.
        if file.location.dataset().is_none() {
            hash_file(&mut hash, &describe_side_file(attempt, number, file)?)?;
        }
    }
    Some(hash.digest())
}

fn describe_side_file(attempt: &Attempt<'_>, number: usize, file: &SideFile) -> Option<InputFile> {
    let location = &file.location;
    if is_url(&location.path) {
        return describe_url(attempt, number, file).ok();
    }
    let path = Path::new(&location.path);
    attempt.rules().file(path, &location.display).ok()?;
    // The time of a directory does not tell whether a file in it has changed.
    if !path.is_file() {
        return None;
    }
    LocalFiles::describe(path, &location.display).ok()
}

fn hash_file(hash: &mut Xxh3, file: &InputFile) -> Option<()> {
    if matches!(&file.origin, InputOrigin::Remote { version } if version.is_empty()) {
        return None;
    }
    hash.update(&postcard::to_vec(&(&file.path, file.bytes, &file.origin)).ok()?);
    // The version of a downloaded file may stay the same while its bytes change.
    if let Some(crc32c) = file.sample.filter(|_| file.origin.is_remote()) {
        hash.update(&crc32c.to_le_bytes());
    }
    Some(())
}
