//! A cache of the programs that were built for the steps of running jobs.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use vivat_engine::Executable;
use vivat_programs::ProgramEntry;
use vivat_shared::cause::FailureCause;
use vivat_shared::features::{LACKS_TABLES, needs_tables};
use vivat_shared::ids::JobId;
use vivat_shared::job::{JobSpec, StepInput, StepKind, StepSpec};
use vivat_shared::reading::Reading;
use vivat_shared::table_output::TableOutput;

use crate::held::Grant;

/// Size of the cache. A step whose program was dropped builds it again.
const BUILT_MAX: usize = 256;

/// A job, its number of retries and a step. A program may keep what it has read from side files.
type Key = (JobId, u32, u16);

/// A step's program, ready to run.
pub(crate) struct BuiltProgram {
    pub(crate) executable: Box<dyn Executable>,
    /// The parameters, with defaults filled in.
    pub(crate) parameters: BTreeMap<String, String>,
}

impl fmt::Debug for BuiltProgram {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BuiltProgram")
            .field("parameters", &self.parameters)
            .finish_non_exhaustive()
    }
}

/// The cache, shared by all slots: a program is built once for each step of a job.
#[derive(Debug)]
pub(crate) struct Programs {
    has_tables: bool,
    catalogue: &'static [ProgramEntry],
    built: Mutex<HashMap<Key, Arc<BuiltProgram>>>,
}

impl Programs {
    /// Creates an empty cache.
    pub(crate) fn new(catalogue: &'static [ProgramEntry], has_tables: bool) -> Self {
        Self {
            has_tables,
            catalogue,
            built: Mutex::default(),
        }
    }

    /// Returns the program of an attempt's step.
    ///
    /// # Errors
    ///
    /// Returns an error if the catalogue does not have the program, or if the program refuses its
    /// parameters.
    pub(super) fn get(
        &self,
        grant: &Grant,
        step: &StepSpec,
    ) -> Result<Arc<BuiltProgram>, FailureCause> {
        let round = grant.attempt.task.round;
        let key = (round.job, grant.retries, round.step);
        if let Some(built) = self.built.lock().get(&key) {
            return Ok(built.clone());
        }
        if !self.has_tables && needs_tables(step) {
            let detail = LACKS_TABLES.to_owned();
            return Err(FailureCause::Refused { detail });
        }
        // Built without holding the lock, because a regex may take long to compile. If two slots
        // build the same program, the first one is kept.
        let program = Arc::new(build(self.catalogue, step, &grant.spec)?);
        let mut built = self.built.lock();
        // The registration may have ended meanwhile, and the next one may give the key to another
        // job.
        if grant.cancel.is_cancelled() {
            return Ok(program);
        }
        // The programs of earlier steps may keep processes, with all that these have loaded.
        let mut outdated: Vec<_> = built
            .extract_if(|known, _| known.0 == key.0 && *known < key)
            .collect();
        if built.len() >= BUILT_MAX {
            outdated.extend(built.drain());
        }
        let program = built.entry(key).or_insert(program).clone();
        // Dropping a program may wait for the disk, and heartbeats take this lock.
        drop(built);
        drop(outdated);
        Ok(program)
    }

    /// Returns the job of each program.
    pub(super) fn jobs(&self) -> Vec<JobId> {
        self.built.lock().keys().map(|(job, ..)| *job).collect()
    }

    /// Removes and returns the programs of these jobs.
    pub(super) fn forget(&self, jobs: &[JobId]) -> Vec<Arc<BuiltProgram>> {
        self.built
            .lock()
            .extract_if(|(job, ..), _| jobs.contains(job))
            .map(|(_, program)| program)
            .collect()
    }
}

fn build(
    catalogue: &[ProgramEntry],
    step: &StepSpec,
    spec: &JobSpec,
) -> Result<BuiltProgram, FailureCause> {
    let entry = catalogue
        .iter()
        .chain(vivat_programs::hidden())
        .find(|entry| entry.name == step.program)
        .ok_or_else(|| FailureCause::ProgramNotFound {
            program: step.program.clone(),
        })?;
    let mut parameters = step.parameters.clone();
    let mut reading = taken_reading(step, &mut parameters)?;
    // Only a load can add the rest of a file later.
    let appends_once =
        TableOutput::from_spec(spec).is_some_and(|table| table.appends && table.only_new.is_none());
    reading.overwrites = spec.overwrite || appends_once;
    let built = vivat_programs::build(entry, &parameters, step.has_stages());
    let (checked, executable) = built.map_err(|error| error.cause())?;
    let format = step.format(spec.format);
    if !entry.accepts(format) {
        return Err(FailureCause::InvalidParameter {
            program: step.program.clone(),
            parameter: "format".to_owned(),
            detail: format!("it does not read {format}"),
        });
    }
    let is_staged = executable.as_staged().is_some();
    let is_per_file = executable.as_per_file().is_some();
    let fits = match step.kind() {
        StepKind::Shuffle => !is_staged && !is_per_file,
        StepKind::Query => is_staged && !is_per_file,
        StepKind::PerInput => !is_staged,
    };
    if !fits {
        let detail = if step.has_stages() {
            "it needs at least 1"
        } else {
            "it must be 0, because the plan decides on the tasks"
        };
        return Err(FailureCause::InvalidParameter {
            program: step.program.clone(),
            parameter: "reducers".to_owned(),
            detail: detail.to_owned(),
        });
    }
    // The engine needs the parameters that say how the input is read.
    let mut parameters = checked.to_map();
    reading.add_to(&mut parameters);
    Ok(BuiltProgram {
        executable,
        parameters,
    })
}

/// Returns how a step's input is read.
///
/// # Errors
///
/// Returns an error if the parameters contain something that this release does not know.
pub(crate) fn reading_of(step: &StepSpec) -> Result<Reading, FailureCause> {
    taken_reading(step, &mut step.parameters.clone())
}

/// Like [`reading_of`], but also removes the reading settings from `parameters`.
fn taken_reading(
    step: &StepSpec,
    parameters: &mut BTreeMap<String, String>,
) -> Result<Reading, FailureCause> {
    let mut reading =
        Reading::take_from(parameters).map_err(|error| FailureCause::InvalidParameter {
            program: step.program.clone(),
            parameter: error.what.clone(),
            detail: error.to_string(),
        })?;
    reading.as_is = match step.input {
        StepInput::Job => false,
        // An earlier step wrote the input, so its format is known and not guessed.
        StepInput::Step(_) => true,
    };
    Ok(reading)
}
