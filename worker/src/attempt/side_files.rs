//! Side files of jobs, fetched once for each worker and job, and again for a retry.
//!
//! A file that this machine can read by its path is read in place. A file in a dataset or at a URL
//! is copied to the job's scratch directory, and deleted with the job.
//!
//! The plan pins the version of each file on the web. A worker that cannot get that version fails.

use std::collections::HashMap;
use std::fs::{self, File, Permissions};
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use vivat_engine::{InputError, InputOpener, InputProblem, InputReader};
use vivat_files::datasets::PlannedFile;
use vivat_files::remote::{Location, Scheme};
use vivat_files::source::list_remote;
use vivat_mapreduce::SideFiles;
use vivat_shared::attempt::{InputFile, InputOrigin};
use vivat_shared::cause::FailureCause;
use vivat_shared::details::SideFilePin;
use vivat_shared::ids::{DatasetId, JobId};
use vivat_shared::job::{SideFile, is_url};
use vivat_shared::limits::STREAM_CHUNK_BYTES;
use xxhash_rust::xxh3::xxh3_64;

use super::Attempt;
use super::fault::Fault;
use super::opener::{Opener, input_cause, input_changed, reader_fault};
use crate::held::Grant;

/// The side files of one job, or `None` until an attempt has fetched them. That attempt holds the
/// lock, so that the others wait.
type FetchedFiles = Arc<Mutex<Option<Arc<SideFiles>>>>;

/// The side files of running jobs. The first attempt that needs them fetches them.
#[derive(Debug, Default)]
pub(super) struct SideFileCache {
    jobs: Mutex<HashMap<(JobId, u64), FetchedFiles>>,
}

impl SideFileCache {
    fn of_job(&self, grant: &Grant) -> FetchedFiles {
        let job = (grant.attempt.job(), cache_key(grant));
        let mut jobs = self.jobs.lock();
        // The registration may have ended, and the next one may give the key to another job.
        if grant.cancel.is_cancelled() {
            return FetchedFiles::default();
        }
        jobs.entry(job).or_default().clone()
    }

    pub(super) fn forget(&self, jobs: &[JobId]) {
        self.jobs.lock().retain(|(job, _), _| !jobs.contains(job));
    }
}

/// Returns the pins that an attempt was granted, or has made itself.
fn pins(grant: &Grant) -> Vec<SideFilePin> {
    let mut pins: Vec<SideFilePin> = grant.details.all().collect();
    pins.extend(grant.report.lock().details.all::<SideFilePin>());
    pins.retain(|pin| pin.retries == grant.retries);
    pins
}

fn find_pin(grant: &Grant, number: usize) -> Option<SideFilePin> {
    pins(grant)
        .into_iter()
        .find(|pin| pin.number == number as u64)
}

/// Tells an attempt's copies from those of an earlier run, and of a plan that was not accepted.
fn cache_key(grant: &Grant) -> u64 {
    pins(grant)
        .iter()
        .fold(grant.retries.into(), |key: u64, pin| {
            let words = [
                key,
                pin.bytes,
                pin.crc32c.map_or(pin.version_hash, u64::from),
            ];
            xxh3_64(words.map(u64::to_le_bytes).as_flattened())
        })
}

const SIDE_FILE: &str = "a side file";

/// Returns the local paths of all side files of an attempt's job.
pub(crate) fn fetch_side_files(attempt: &Attempt<'_>) -> Result<Arc<SideFiles>, Fault> {
    if attempt.spec.side_files.is_empty() {
        return Ok(Arc::default());
    }
    let of_job = attempt.services.side_files.of_job(attempt.grant);
    let mut fetched = attempt.grant.activity.lock_shared(&of_job);
    if let Some(files) = &*fetched {
        return Ok(files.clone());
    }
    let paths = attempt
        .spec
        .side_files
        .iter()
        .enumerate()
        .map(|(number, file)| Ok((file.name.clone(), fetch_side_file(attempt, number, file)?)));
    let files: Arc<SideFiles> = Arc::new(paths.collect::<Result<_, Fault>>()?);
    *fetched = Some(files.clone());
    Ok(files)
}

fn fetch_side_file(
    attempt: &Attempt<'_>,
    number: usize,
    file: &SideFile,
) -> Result<PathBuf, Fault> {
    let location = &file.location;
    let display = location.display.as_str();
    if location.dataset().is_none() && !is_url(&location.path) {
        let path = PathBuf::from(&location.path);
        attempt.rules().side_file(&path, display)?;
        return match fs::metadata(&path).and_then(|_| File::open(&path)) {
            Ok(_) => Ok(path),
            Err(error) => Err(input_cause(display, error).into()),
        };
    }
    let scratch = attempt
        .services
        .dir
        .job_scratch(attempt.id.job())
        .map_err(attempt.disk_fault(SIDE_FILE))?;
    let path = scratch.join(format!("side-{number}-{:x}", cache_key(attempt.grant)));
    let dataset = attempt.grant.side_datasets.get(number).copied().flatten();
    let (mut reader, bytes) = match dataset {
        Some(dataset) => open_dataset_file(attempt, dataset, display)?,
        None => open_url(attempt, number, file)?,
    };
    let new = path.with_extension("new");
    let mut copy = File::create(&new).map_err(attempt.disk_fault(SIDE_FILE))?;
    let mut piece = vec![0; STREAM_CHUNK_BYTES];
    let mut at = 0;
    while at < bytes {
        let read = reader
            .read_at(&mut piece, at)
            .map_err(|error| reader_fault(display, error))?;
        if read == 0 {
            return Err(input_changed(
                display,
                format!("it ends at {at} of {bytes} bytes"),
            ));
        }
        at += read as u64;
        copy.write_all(&piece[..read])
            .map_err(attempt.disk_fault(SIDE_FILE))?;
    }
    // The file may be a command, so it must be executable.
    fs::set_permissions(&new, Permissions::from_mode(0o755))
        .and_then(|()| fs::rename(&new, &path))
        .map_err(attempt.disk_fault(SIDE_FILE))?;
    Ok(path)
}

/// Asks the leader for the files of a dataset.
pub(crate) fn list_dataset(
    attempt: &Attempt<'_>,
    dataset: DatasetId,
    display: &str,
) -> Result<Vec<PlannedFile>, Fault> {
    let listing = vivat_files::datasets::files(&attempt.services.leader, dataset, display);
    Ok(attempt.wait(listing)??)
}

/// Opens a dataset that must have one file. Returns the reader and the file's size.
pub(crate) fn open_dataset_file(
    attempt: &Attempt<'_>,
    dataset: DatasetId,
    display: &str,
) -> Result<(Box<dyn InputReader>, u64), Fault> {
    let files = list_dataset(attempt, dataset, display)?;
    let PlannedFile { file, blocks, .. } = single_file(files, display)?;
    let opener = Opener::with_blocks(attempt, &blocks.located, blocks.start);
    let reader = opener
        .open(&file)
        .map_err(|error| reader_fault(display, error))?;
    Ok((reader, file.bytes))
}

/// Looks at a side file. Fails if another version of it is pinned.
pub(crate) fn describe_url(
    attempt: &Attempt<'_>,
    number: usize,
    file: &SideFile,
) -> Result<InputFile, Fault> {
    let (grant, display) = (attempt.grant, &file.location.display);
    let listed = list_remote(&attempt.stores(), &file.location, &attempt.waiting())
        .map_err(|cause| attempt.unless_stopped(cause))?;
    let found = single_file(listed, display)?.file;
    if find_pin(grant, number).is_some_and(|pin| pin != new_pin(grant, number, &found)) {
        let changed = InputError::Problem(InputProblem::VersionChanged);
        return Err(reader_fault(display, changed));
    }
    Ok(found)
}

/// Lets a plan pin the side files on the web, unless an earlier plan has done that.
pub(crate) fn pin_side_files(attempt: &Attempt<'_>) -> Result<(), Fault> {
    let grant = attempt.grant;
    for (number, file) in attempt.spec.side_files.iter().enumerate() {
        let url = Location::parse(&file.location.path);
        if url.is_ok_and(|url| url.scheme == Scheme::Web) && find_pin(grant, number).is_none() {
            let found = describe_url(attempt, number, file)?;
            grant.tell(&new_pin(grant, number, &found));
        }
    }
    Ok(())
}

fn new_pin(grant: &Grant, number: usize, file: &InputFile) -> SideFilePin {
    let version_hash = if let (InputOrigin::Remote { version }, None) = (&file.origin, file.sample)
    {
        xxh3_64(version.as_bytes())
    } else {
        0
    };
    SideFilePin {
        number: number as u64,
        retries: grant.retries,
        bytes: file.bytes,
        crc32c: file.sample,
        version_hash,
    }
}

fn open_url(
    attempt: &Attempt<'_>,
    number: usize,
    file: &SideFile,
) -> Result<(Box<dyn InputReader>, u64), Fault> {
    let display = file.location.display.as_str();
    let planned = match find_pin(attempt.grant, number).filter(|pin| pin.crc32c.is_some()) {
        // A listing might find the copy of a plan that was not accepted.
        Some(pin) => InputFile {
            path: file.location.path.clone(),
            display: display.to_owned(),
            bytes: pin.bytes,
            origin: InputOrigin::Remote {
                version: String::new(),
            },
            header: Vec::new(),
            sample: pin.crc32c,
        },
        None => describe_url(attempt, number, file)?,
    };
    let mut reader = Opener::new(attempt)
        .open(&planned)
        .map_err(|error| reader_fault(display, error))?;
    reader.expect(0..planned.bytes);
    Ok((reader, planned.bytes))
}

fn single_file(files: Vec<PlannedFile>, display: &str) -> Result<PlannedFile, Fault> {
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
