//! Chooses the number of reducers for `--reducers auto`, and for a large job without that flag.
//!
//! It follows the input alone, and not the cluster. So a job has the same parts wherever it runs.

use std::path::Path;

use vivat_client::host;
use vivat_files::source::{files_of, is_quick_to_list};
use vivat_shared::job::{REDUCERS_DEFAULT, StepSpec};
use vivat_shared::limits::REDUCERS_MAX;
use vivat_view::failure::Failure;

use super::Draft;
use super::secrets::SecretSource;
use crate::app::App;
use crate::args::FlagSources;
use crate::args::amounts::Reducers;
use crate::args::job::ProgramArgs;
use crate::args::settings::JobArgs;

/// A reducer gets the output of this many full splits.
const SPLITS_PER_REDUCER: u64 = 2;
/// Each pair of a map and a reducer takes a byte in each master. This is half of what they allow.
const SEGMENTS_MAX: u64 = 1 << 27;
/// Without `--reducers`, a job with more input than this gets as many as with `auto`.
const LARGE_INPUT_BYTES: u64 = 1 << 30;
/// A key is looked for among so many of the newest jobs.
const SEARCHED_JOBS_MAX: u32 = 1_000;

impl Draft {
    /// Like [`Draft::new`], but lists the inputs if their size decides on the reducers.
    ///
    /// # Errors
    ///
    /// Those of [`Draft::new`], or this machine cannot list an input.
    pub async fn sized(
        app: &App,
        what: ProgramArgs,
        args: &JobArgs,
        given: &FlagSources<'_>,
        directory: &Path,
    ) -> Result<Self, Failure> {
        let source = SecretSource::new(app);
        let first = Self::new(what.clone(), args, given, directory, source)?;
        // The plans of stages choose their own tasks.
        if first.steps.iter().all(StepSpec::has_stages) {
            return Ok(first);
        }
        // A program's steps and their parameters depend on the number, so they are made again.
        let with_count = |count| {
            let mut first = first.clone();
            first.settings.reducers = Some(Reducers::Count(count));
            Self::build(what.clone(), args, given, directory, source, Some(first))
        };
        let split_bytes = first.settings.split_size.0;
        match first.settings.reducers {
            Some(Reducers::Count(_)) => return Ok(first),
            Some(Reducers::Auto) => {}
            None => {
                return match first.sizes_if_large(app, given).await {
                    Some(sizes) => with_count(reducers(&sizes, split_bytes)),
                    None => Ok(first),
                };
            }
        }

        // The same line must find its job again after the input has grown. The job tells only the
        // reducers of its steps, and `group-by` may have added one.
        let known = first.reducers_of_key(app).await?;
        let same = known
            .iter()
            .flat_map(|count| [*count, count.saturating_sub(1)])
            .filter(|count| *count >= REDUCERS_DEFAULT)
            .filter_map(|count| with_count(count).ok())
            .find(|draft| draft.steps.iter().map(|step| &step.reducers).eq(&known));
        if let Some(draft) = same {
            return Ok(draft);
        }

        let _wait = super::outages::wait_for_stores(app, first.settings.outage_wait);
        let sizes = first.file_sizes(app, given).await?;
        with_count(reducers(&sizes, split_bytes))
    }

    /// Returns `None` if the input is small, or if this machine cannot tell its size cheaply. The
    /// job runs all the same: its workers may reach what this machine cannot.
    async fn sizes_if_large(&self, app: &App, given: &FlagSources<'_>) -> Option<Vec<u64>> {
        let host = host::identity();
        let mut patterns = self.inputs.iter().map(|input| input.clone().input(&host));
        if self.settings.size_hint.is_none() && !patterns.all(|input| is_quick_to_list(&input)) {
            return None;
        }
        let sizes = self.file_sizes(app, given).await.ok()?;
        (total(&sizes) > LARGE_INPUT_BYTES).then_some(sizes)
    }

    /// Returns the reducers of each step of the job that has this draft's key and inputs.
    async fn reducers_of_key(&self, app: &App) -> Result<Vec<u32>, Failure> {
        let Some(key) = self.key.as_ref().filter(|_| app.cluster.is_some()) else {
            return Ok(Vec::new());
        };
        let client = app.client()?;
        let jobs = client.list_jobs(SEARCHED_JOBS_MAX).await?;
        for job in jobs.iter().filter(|job| job.key == *key) {
            // An admin also sees other owners' jobs, which may have the same key.
            let (_, spec) = client.get_submitted_job(job.job_id).await?;
            let own_inputs = self.inputs.iter().map(|input| &input.display);
            if let Some(spec) = spec
                && spec
                    .inputs
                    .iter()
                    .map(|input| &input.display)
                    .eq(own_inputs)
            {
                return Ok(spec.steps.iter().map(|step| step.reducers).collect());
            }
        }
        Ok(Vec::new())
    }

    async fn file_sizes(&self, app: &App, given: &FlagSources<'_>) -> Result<Vec<u64>, Failure> {
        if let Some(size) = self.settings.size_hint {
            return Ok(vec![size.0]);
        }
        let client = app.cluster.as_ref().map(|_| app.client()).transpose()?;
        let (host, mut sizes) = (host::identity(), Vec::new());
        let own = self.own_output();
        for input in super::sampled(&self.inputs, given)?.iter() {
            match files_of(&input.clone().input(&host), &own, client.as_ref()).await {
                Ok(files) => sizes.extend(files.iter().map(|planned| planned.file.bytes)),
                Err(cause) => {
                    let mut failure = Failure::from(cause);
                    failure.hint += "; --reducers auto lists the input on this machine, unless \
                                     --size-hint names its size";
                    return Err(failure);
                }
            }
        }
        Ok(sizes)
    }
}

fn total(sizes: &[u64]) -> u64 {
    sizes.iter().copied().fold(0, u64::saturating_add)
}

/// Returns the reducers for files of these sizes.
fn reducers(sizes: &[u64], split_bytes: u64) -> u32 {
    let split_bytes = split_bytes.max(1);
    let wanted = total(sizes)
        .div_ceil(split_bytes)
        .div_ceil(SPLITS_PER_REDUCER);

    let splits = sizes
        .iter()
        .map(|size| size.div_ceil(split_bytes).max(1))
        .fold(0, u64::saturating_add);
    let count = wanted.min(SEGMENTS_MAX / splits.max(1));
    // `group-by` may add a reducer of its own.
    u32::try_from(count)
        .unwrap_or(u32::MAX)
        .clamp(REDUCERS_DEFAULT, REDUCERS_MAX - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reducers_grow_with_the_input_until_the_masters_would_keep_too_many_segments() {
        let counts =
            [0, 1 << 30, 1 << 36, 1 << 40, 10 << 40].map(|bytes| reducers(&[bytes], 32 << 20));
        assert_eq!(counts, [4, 16, 1_024, 4_095, 409]);
        assert_eq!(reducers(&[10 << 40], 1 << 30), 4_095);
        assert_eq!(reducers(&vec![1 << 20; 1 << 18], 32 << 20), 512);
    }
}
