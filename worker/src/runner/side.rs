//! Side files of jobs, fetched once for each worker and job, and again for a retry.
//!
//! A file that this machine can read by its path is read in place. A file in a dataset or at a URL
//! is copied to the job's scratch directory, and deleted with the job.

use std::collections::HashMap;
use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use vivat_engine::{EngineError, InputError, InputOpener, InputReader};
use vivat_files::datasets::PlannedFile;
use vivat_files::source::list_remote;
use vivat_mapreduce::SideFiles;
use vivat_shared::attempt::InputFile;
use vivat_shared::cause::FailureCause;
use vivat_shared::ids::{DatasetId, JobId};
use vivat_shared::job::{SideFile, is_url};
use vivat_shared::limits::STREAM_CHUNK_BYTES;

use super::{Fault, Runner, output};
use crate::held::Grant;

/// The side files of one job, or `None` until an attempt has fetched them. That attempt holds the
/// lock, so that the others wait.
type FetchedFiles = Arc<Mutex<Option<Arc<SideFiles>>>>;

/// The side files of running jobs. The first attempt that needs them fetches them.
#[derive(Debug, Default)]
pub(super) struct SideFilesOfJobs {
    jobs: Mutex<HashMap<(JobId, u32), FetchedFiles>>,
}

impl SideFilesOfJobs {
    fn of_job(&self, grant: &Grant) -> FetchedFiles {
        let job = (grant.attempt.job(), grant.retries);
        self.jobs.lock().entry(job).or_default().clone()
    }

    pub(super) fn forget(&self, jobs: &[JobId]) {
        self.jobs.lock().retain(|(job, _), _| !jobs.contains(job));
    }
}

const SIDE_FILE: &str = "a side file";

impl Runner {
    /// Returns the local paths of all side files of an attempt's job.
    pub(super) fn side_files(&self, grant: &Arc<Grant>) -> Result<Arc<SideFiles>, Fault> {
        if grant.spec.side_files.is_empty() {
            return Ok(Arc::default());
        }
        let of_job = self.side_files.of_job(grant);
        let mut fetched = of_job.lock();
        if let Some(files) = &*fetched {
            return Ok(files.clone());
        }
        let all = grant.spec.side_files.iter().enumerate();
        let paths = all.map(|(number, file)| {
            let path = self.side_file(grant, number, file)?;
            Ok((file.name.clone(), path))
        });
        let files: Arc<SideFiles> = Arc::new(paths.collect::<Result<_, Fault>>()?);
        *fetched = Some(files.clone());
        Ok(files)
    }

    fn side_file(
        &self,
        grant: &Arc<Grant>,
        number: usize,
        file: &SideFile,
    ) -> Result<PathBuf, Fault> {
        let location = &file.location;
        let display = location.display.as_str();
        if location.dataset().is_none() && !is_url(&location.path) {
            let path = PathBuf::from(&location.path);
            self.rules.side_file(&path, display)?;
            return match fs::metadata(&path).and_then(|_| File::open(&path)) {
                Ok(_) => Ok(path),
                Err(error) => Err(of_file(display, error).into()),
            };
        }
        let scratch = self.dir.job_scratch(grant.attempt.job());
        let scratch = scratch.map_err(self.storage(SIDE_FILE))?;
        let path = scratch.join(format!("side-{number}-{}", grant.retries));
        let dataset = grant.side_datasets.get(number).copied().flatten();
        let (mut reader, bytes) = match dataset {
            Some(dataset) => self.side_dataset(grant, dataset, display)?,
            None => self.side_url(grant, file)?,
        };
        let new = path.with_extension("new");
        let mut copy = File::create(&new).map_err(self.storage(SIDE_FILE))?;
        let mut piece = vec![0; STREAM_CHUNK_BYTES];
        let mut at = 0;
        while at < bytes {
            let read = reader.read_at(&mut piece, at);
            let read = read.map_err(|error| of_reader(display, error))?;
            if read == 0 {
                return Err(changed(
                    display,
                    format!("it ends at {at} of {bytes} bytes"),
                ));
            }
            at += read as u64;
            copy.write_all(&piece[..read])
                .map_err(self.storage(SIDE_FILE))?;
        }
        // The file may be a command, so it must be executable.
        fs::set_permissions(&new, Permissions::from_mode(0o755))
            .and_then(|()| fs::rename(&new, &path))
            .map_err(self.storage(SIDE_FILE))?;
        Ok(path)
    }

    pub(super) fn side_dataset(
        &self,
        grant: &Arc<Grant>,
        dataset: DatasetId,
        display: &str,
    ) -> Result<(Box<dyn InputReader>, u64), Fault> {
        let listing = vivat_files::datasets::files(&self.leader, dataset, display);
        let listed = self.blocks.wait(listing, &grant.stopped);
        let PlannedFile { file, blocks, .. } = only(listed.ok_or(Fault::Stopped)??, display)?;
        let opener = self.opener_with_blocks(grant, &blocks.located, blocks.start);
        let reader = opener.open(&file);
        let reader = reader.map_err(|error| of_reader(display, error))?;
        Ok((reader, file.bytes))
    }

    pub(super) fn describe_url(&self, grant: &Grant, file: &SideFile) -> Result<InputFile, Fault> {
        let listed = list_remote(&self.stores(grant), &file.location, &self.waiting(grant));
        let listed = listed.map_err(|cause| output::unless_stopped(grant, cause))?;
        Ok(only(listed, &file.location.display)?.file)
    }

    fn side_url(
        &self,
        grant: &Arc<Grant>,
        file: &SideFile,
    ) -> Result<(Box<dyn InputReader>, u64), Fault> {
        let display = file.location.display.as_str();
        let planned = self.describe_url(grant, file)?;
        let reader = self.opener(grant).open(&planned);
        let mut reader = reader.map_err(|error| of_reader(display, error))?;
        reader.expect(0..planned.bytes);
        Ok((reader, planned.bytes))
    }
}

fn only(files: Vec<PlannedFile>, display: &str) -> Result<PlannedFile, Fault> {
    let found = files.len();
    let mut files = files.into_iter();
    match (files.next(), found) {
        (Some(planned), 1) => Ok(planned),
        (_, found) => Err(FailureCause::InvalidInput {
            path: display.to_owned(),
            detail: format!("a side file must be one file, but this names {found}"),
        }
        .into()),
    }
}

/// Converts a side file's I/O error as if the file were an input of the job.
fn of_file(display: &str, source: io::Error) -> FailureCause {
    let display = display.to_owned();
    EngineError::Input { display, source }.cause()
}

pub(super) fn of_reader(display: &str, error: InputError) -> Fault {
    match error {
        InputError::Stopped => Fault::Stopped,
        InputError::Io(error) => of_file(display, error).into(),
        InputError::Unreachable { detail } => FailureCause::InputUnreachable {
            path: display.to_owned(),
            detail,
        }
        .into(),
        InputError::Problem(problem) => changed(display, problem.to_string()),
    }
}

fn changed(display: &str, detail: String) -> Fault {
    FailureCause::InputChanged {
        path: display.to_owned(),
        detail,
    }
    .into()
}
