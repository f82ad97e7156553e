//! Hashes the names, sizes and versions of a job's inputs and side files. A retry uses finished
//! work only if this fingerprint is still the same.

use std::path::Path;
use std::sync::Arc;

use vivat_engine::LocalFiles;
use vivat_files::datasets::PlannedFile;
use vivat_shared::attempt::{InputFile, InputOrigin};
use vivat_shared::ids::DatasetId;
use vivat_shared::job::{SideFile, is_url};
use xxhash_rust::xxh3::Xxh3;

use super::Runner;
use crate::held::Grant;

impl Runner {
    /// Returns the fingerprint for a plan. `listed` are the job's inputs, if the plan has listed
    /// them. Returns `None` if nobody needs it, or if a file cannot be looked at or has no version.
    /// That fails no plan: tasks that need the file will say what is wrong with it.
    pub(super) fn fingerprint(
        &self,
        grant: &Arc<Grant>,
        datasets: &[DatasetId],
        listed: Option<&[PlannedFile]>,
    ) -> Option<u64> {
        if grant.attempt.task.round.step > 0 && grant.retries == 0 {
            return None;
        }
        let relisted;
        let inputs = match listed {
            Some(inputs) => inputs,
            None => {
                relisted = self
                    .inputs(grant, grant.spec.steps.first()?, datasets)
                    .ok()?;
                &relisted
            }
        };
        let mut hash = Xxh3::new();
        for input in inputs {
            add(&mut hash, &input.file)?;
        }
        // A dataset never changes, and the job is bound to its id.
        let side_files = grant.spec.side_files.iter();
        for file in side_files.filter(|file| file.location.dataset().is_none()) {
            add(&mut hash, &self.describe_side_file(grant, file)?)?;
        }
        Some(hash.digest())
    }

    fn describe_side_file(&self, grant: &Grant, file: &SideFile) -> Option<InputFile> {
        let location = &file.location;
        if is_url(&location.path) {
            return self.describe_url(grant, file).ok();
        }
        let path = Path::new(&location.path);
        self.rules.file(path, &location.display).ok()?;
        // The time of a directory does not tell whether a file in it has changed.
        let described = LocalFiles::describe(path, &location.display).ok();
        described.filter(|_| path.is_file())
    }
}

fn add(hash: &mut Xxh3, file: &InputFile) -> Option<()> {
    if matches!(&file.origin, InputOrigin::Remote { version } if version.is_empty()) {
        return None;
    }
    hash.update(&postcard::to_stdvec(&(&file.path, file.bytes, &file.origin)).ok()?);
    Some(())
}
