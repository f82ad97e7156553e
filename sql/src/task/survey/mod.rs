//! Lets all workers read the inputs for a plan.
//!
//! A plan that needs a large [pass](Pass) ends, and reports a survey: one stage whose tasks share
//! the pieces. The step is then planned again, and finds their reports. It lists its inputs again,
//! too. So a report names its pieces, and counts only if all of them are still the same.
//!
//! Without a survey, a plan reads each file's footer, or its first 1,000 records and at most 1 MiB
//! beyond them. It opens a Parquet file that the query skips once, if the name ends with
//! `.parquet`.

mod task;

use std::collections::HashMap;
use std::ops::Range;

use vivat_engine::{EngineError, FileRanges, PlanReport, PlanTask};
use vivat_shared::query::TASKS_MAX;
use vivat_shared::stage::StageSpec;
use xxhash_rust::xxh3::xxh3_64;

pub(super) use self::task::run;
use self::task::{GrownLogs, Report, Share};
use super::runtime::TaskRuntime;
use crate::source::{Depth, Findings, InspectedInput, Inspection, Pass, Piece, Selection};
use crate::stored;
use crate::tuning::SPLIT_FACTOR;

/// A plan samples so many files of a table itself. That takes less time than another plan.
const OWN_FILES_MAX: usize = 256;
/// How many files a task samples, unless they are too many for one stage.
const TASK_FILES_MIN: usize = 64;
const TASK_FILES_MAX: usize = 512;
/// Values get so many tasks even on few slots, because a spare slot takes only short ones.
const VALUE_TASKS_MIN: usize = 32;
/// A plan reads a file of this size to its end, if its table is small.
const OWN_FILE_BYTES_MAX: u64 = 512 << 10;
/// If files still change after so many surveys of one pass, the plan reads the changes itself.
const SURVEYS_PER_PASS: usize = 2;

/// Why a plan ends before it has its stages.
pub(super) enum Unplanned {
    /// This survey must run first.
    Survey(Box<PlanReport>),
    Failed(EngineError),
}

impl Unplanned {
    pub(super) fn into_survey(self) -> Result<PlanReport, EngineError> {
        match self {
            Self::Survey(survey) => Ok(*survey),
            Self::Failed(error) => Err(error),
        }
    }
}

impl<E: Into<EngineError>> From<E> for Unplanned {
    fn from(error: E) -> Self {
        Self::Failed(error.into())
    }
}

/// Runs the passes of a plan, or has workers run them.
pub(super) struct Surveyor<'t> {
    inspection: Inspection<'t>,
    /// Tasks may guess where records begin. The plan cannot, because nothing would repeat it.
    may_guess: bool,
    /// The reports of each earlier survey.
    surveys: Vec<Vec<Report>>,
    /// See [`PlanTask::may_survey`].
    may_survey: bool,
    slots: usize,
    split_bytes: u64,
}

/// Some neighbouring pieces of a pass.
enum Section {
    Reported(Box<Findings>),
    Unread(Range<usize>),
}

impl<'t> Surveyor<'t> {
    /// Reads the reports of the step's earlier surveys.
    pub(super) fn new(
        task: &PlanTask<'_>,
        runtime: &'t TaskRuntime<'_>,
    ) -> Result<Self, EngineError> {
        let surveys = task.surveys.values().map(|parts| reports(parts));
        Ok(Self {
            inspection: runtime.inspection(task.threads),
            may_guess: task.may_guess(),
            surveys: surveys.collect::<Result<_, _>>()?,
            may_survey: task.may_survey,
            slots: task.basis.slots.clamp(1, TASKS_MAX) as usize,
            split_bytes: task.split_bytes,
        })
    }

    /// Finds the format of each table, and the columns of its footers or first records.
    pub(super) fn sample(&mut self, tables: &mut [InspectedInput]) -> Result<(), Unplanned> {
        let passes = tables
            .iter_mut()
            .filter_map(|table| table.first_pass().map(|pass| (table, pass)));
        self.run(passes.collect())
    }

    /// Makes the types of some columns certain. Returns false if they were already.
    pub(super) fn read_values(
        &mut self,
        wanted: Vec<(&mut InspectedInput, Selection)>,
    ) -> Result<bool, Unplanned> {
        let mut passes = Vec::new();
        for (table, columns) in wanted {
            let piece_bytes = self.piece_bytes(table.bytes());
            let pass = table.pass_over_values(&columns, piece_bytes, self.inspection.cancel)?;
            passes.extend(pass.map(|pass| (table, pass)));
        }
        let has_passes = !passes.is_empty();
        self.run(passes).map(|()| has_passes)
    }

    /// Returns true if the plan itself would read all values of a table.
    pub(super) fn is_tiny(&self, table: &InspectedInput) -> bool {
        self.are_tiny(table.files().iter().map(|whole| whole.file.bytes))
    }

    fn are_tiny(&self, mut file_bytes: impl Iterator<Item = u64> + Clone) -> bool {
        file_bytes.clone().sum::<u64>() <= self.split_bytes / SPLIT_FACTOR
            && file_bytes.all(|bytes| bytes <= OWN_FILE_BYTES_MAX)
    }

    /// The next plan must find the same pieces. So their size does not depend on the slots, and
    /// seldom changes when a table grows.
    fn piece_bytes(&self, table_bytes: u64) -> u64 {
        let needed = table_bytes.div_ceil(TASKS_MAX.into()).next_power_of_two();
        needed.max(self.split_bytes / SPLIT_FACTOR)
    }

    fn run(&mut self, passes: Vec<(&mut InspectedInput, Pass)>) -> Result<(), Unplanned> {
        let (mut shares, mut all_sections) = (Vec::new(), Vec::new());
        let tasks_max = (TASKS_MAX as usize).div_ceil(passes.len().max(1));
        for (_, pass) in &passes {
            let may_survey = self.may_survey(pass);
            let sections = self.sections(pass);
            if may_survey {
                shares.extend(self.shares(pass, &sections, tasks_max));
            }
            all_sections.push(sections);
        }
        if !shares.is_empty() {
            // The next plan finds what is left.
            shares.truncate(TASKS_MAX as usize);
            return Err(Unplanned::Survey(Box::new(survey(&shares)?)));
        }

        for ((table, pass), sections) in passes.into_iter().zip(all_sections) {
            let mut all = Findings::default();
            for section in sections {
                all.merge(match section {
                    Section::Reported(findings) => *findings,
                    Section::Unread(pieces) => pass.read(&pass.pieces[pieces], self.inspection)?,
                })?;
            }
            table.learn(pass.depth, all)?;
        }
        Ok(())
    }

    fn may_survey(&self, pass: &Pass) -> bool {
        let earlier = self
            .surveys
            .iter()
            .filter(|reports| reports.iter().any(|report| report.share.is_of(pass)));
        self.may_survey && earlier.count() < SURVEYS_PER_PASS
    }

    /// Takes the reports that still hold for a pass, and finds the pieces between them.
    fn sections(&mut self, pass: &Pass) -> Vec<Section> {
        let mut by_start: HashMap<_, Vec<Report>> = HashMap::new();
        for reports in &mut self.surveys {
            for report in reports.extract_if(.., |report| report.share.is_of(pass)) {
                by_start
                    .entry(report.share.start())
                    .or_default()
                    .push(report);
            }
        }

        let (mut sections, mut next) = (Vec::new(), 0);
        let mut logs = GrownLogs::default();
        while let Some(Piece { whole, range }) = pass.pieces.get(next) {
            let report = by_start
                .get_mut(&(whole.file.path.clone(), range.start))
                .and_then(|reports| {
                    let rest = &pass.pieces[next..];
                    reports
                        .extract_if(.., |report| report.share.begins(rest, &mut logs))
                        .next()
                });
            if let Some(Report { share, findings }) = report {
                next += share.len();
                sections.push(Section::Reported(Box::new(findings)));
                continue;
            }
            match sections.last_mut() {
                Some(Section::Unread(pieces)) => pieces.end += 1,
                Some(Section::Reported(_)) | None => sections.push(Section::Unread(next..next + 1)),
            }
            next += 1;
        }
        sections
    }

    /// Divides the unread pieces among tasks, unless they are so few that the plan reads them.
    fn shares(&self, pass: &Pass, sections: &[Section], tasks_max: usize) -> Vec<Share> {
        let unread = sections.iter().filter_map(|section| match section {
            Section::Reported(_) => None,
            Section::Unread(pieces) => Some(&pass.pieces[pieces.clone()]),
        });
        let pieces = unread.clone().flatten();

        let divided: Vec<&[Piece]> = match pass.depth {
            Depth::Sample => {
                let files = pieces.count();
                // A worker that has all slots of the cluster would also run all tasks.
                if files <= OWN_FILES_MAX || self.slots <= self.inspection.threads.get() {
                    return Vec::new();
                }
                let task_files = files
                    .div_ceil(self.slots)
                    .clamp(TASK_FILES_MIN, TASK_FILES_MAX)
                    .max(files.div_ceil(tasks_max));
                unread
                    .flat_map(|pieces| pieces.chunks(task_files))
                    .collect()
            }
            Depth::Values { .. } => {
                if self.are_tiny(pieces.clone().map(|piece| piece.whole.file.bytes)) {
                    return Vec::new();
                }
                let bytes: u64 = pieces.map(Piece::bytes).sum();
                let task_bytes = bytes
                    .div_ceil(self.slots.max(VALUE_TASKS_MIN) as u64)
                    .clamp(self.split_bytes / SPLIT_FACTOR, self.split_bytes)
                    .max(bytes.div_ceil(tasks_max as u64));
                unread
                    .flat_map(|pieces| by_size(pieces, task_bytes))
                    .collect()
            }
        };
        divided
            .into_iter()
            .map(|pieces| Share::new(pass, pieces, self.may_guess))
            .collect()
    }
}

/// Divides pieces into runs that end as soon as they have this size.
fn by_size(pieces: &[Piece], run_bytes: u64) -> impl Iterator<Item = &[Piece]> {
    let mut bytes = 0;
    pieces.split_inclusive(move |piece| {
        bytes += piece.bytes();
        let is_full = bytes >= run_bytes;
        if is_full {
            bytes = 0;
        }
        is_full
    })
}

/// Reads the parts of a survey. It leaves out those of another release.
fn reports(parts: &[vivat_engine::WholeFile]) -> Result<Vec<Report>, EngineError> {
    let Some(first) = parts.first() else {
        return Ok(Vec::new());
    };
    let reads: Vec<_> = parts
        .iter()
        .map(|part| FileRanges {
            file: part.file.clone(),
            ranges: std::iter::once(0..part.file.bytes).collect(),
        })
        .collect();
    let bytes = first
        .opener
        .gather(&reads)
        .map_err(|error| first.error(error))?;

    let mut rest = bytes.as_slice();
    let reports = parts.iter().filter_map(|part| {
        stored::decode(rest.split_off(..usize::try_from(part.file.bytes).ok()?)?)
    });
    Ok(reports.collect())
}

/// Returns the plan of a survey with a task for each share.
fn survey(shares: &[Share]) -> Result<PlanReport, EngineError> {
    let plan = task::encode(shares)?;
    let mut lines: Vec<String> = shares.iter().map(Share::outline).collect();
    lines.dedup();
    Ok(PlanReport {
        stages: vec![StageSpec {
            tasks_max: shares.len().try_into().unwrap_or(TASKS_MAX),
            inputs: Vec::new(),
            merging: None,
        }],
        operators: vec![lines.join("\n")],
        keys: vec![xxh3_64(&plan)],
        is_survey: true,
        source: None,
        asked_versions: Vec::new(),
        is_always_empty: false,
        plan,
        counters: Default::default(),
        // It fixes no version of a Delta table: the load begins with a later plan, and must not
        // read an older version than the one that it replaces.
        details: Default::default(),
    })
}
