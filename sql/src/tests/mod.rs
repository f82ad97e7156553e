//! Runs queries over files in a temporary directory, stage by stage as a cluster would.

mod aggregates;
mod differences;
mod failed_casts;
mod flat_scans;
mod growth;
mod guesses;
mod join_order;
mod kept;
mod limits;
mod loads;
mod long_lists;
mod programs;
mod queries;
mod ranges;
mod read_back;
pub(crate) mod search;
mod shortcuts;
mod sqllogic;
mod stages;
mod surveys;
mod text_rows;
mod text_values;
mod type_pairs;
mod wide;
mod witness;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs;
use std::num::NonZeroUsize;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::UNIX_EPOCH;

use tempfile::TempDir;
use vivat_engine::{
    CancelFlag, EngineError, Executable, FileRanges, InputError, InputOpener, InputReader,
    LocalFiles, PlanReport, PlanTask, SegmentCompression, SourceReport, StageEnd, StageSetting,
    StageTask, StagedProgram, Target, WholeFile, WholeInput,
};
use vivat_programs::validate_parameters;
use vivat_shared::attempt::counters::{REDUCE_INPUT_RECORDS, add_bounded};
use vivat_shared::attempt::{Counters, InputFile};
use vivat_shared::delta::log_entry;
use vivat_shared::details::Details;
use vivat_shared::job::InputFormat;
use vivat_shared::query::{PARTS, PARTS_FORMAT, QUERY, TABLES};
use vivat_shared::stage::{PART_SUFFIX, PlanBasis, ReplanReason};

use self::surveys::{FileUse, Meter};
use crate::ENTRY;
use crate::dialect::syntax::{Action, Catalog, Query, statements};

/// The product's allocator. The system's takes a fifth of the time of a small query.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Every table is small beside such a split, so one task runs the query.
const ONE_TASK: u64 = 1 << 40;
const TINY_SPLITS: u64 = 64;
const SLOTS: u32 = 3;

#[derive(Debug)]
struct Disk {
    bytes: u64,
}

impl vivat_engine::SpillSpace for Disk {
    fn resize(&self, _: u64) -> Option<u64> {
        Some(self.bytes)
    }
}

/// Counts what tasks read of earlier stages.
#[derive(Debug, Default)]
struct Counting {
    bytes: AtomicU64,
    gathers: AtomicU64,
    inputs: Meter,
}

impl InputOpener for Counting {
    fn open(&self, file: &InputFile) -> Result<Box<dyn InputReader>, InputError> {
        self.inputs.open(file)
    }

    fn gather(&self, reads: &[FileRanges]) -> Result<Vec<u8>, InputError> {
        let bytes = LocalFiles.gather(reads)?;
        self.bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        self.gathers.fetch_add(1, Ordering::Relaxed);
        Ok(bytes)
    }
}

/// What the tasks of a stage did.
#[derive(Debug, Default)]
struct StageRun {
    read: Arc<Counting>,
    /// The size of the stages that they divide among them.
    input_bytes: u64,
    written_bytes: u64,
    /// The rows that each has read.
    rows: Vec<u64>,
}

struct Files {
    dir: TempDir,
    /// The files that queries know by a name.
    catalog: Catalog,
    slots: u32,
    memory_bytes: usize,
    /// How much a task may spill.
    disk_bytes: u64,
    /// How many parts a result has, or 0 for one that is no file of its own.
    parts: u32,
    now_ns: i64,
    /// The last task of each stage runs first.
    runs_backwards: bool,
    cancel: CancelFlag,
    /// Why plans were discarded before the first one.
    reasons: Vec<ReplanReason>,
    /// The details with which the job was submitted.
    details: Details,
    target: Target,
    surveys_max: usize,
    after_survey: fn(&Self),
    meter: Meter,
    /// What the last query did.
    ran: RefCell<Ran>,
}

#[derive(Debug, Default)]
struct Ran {
    /// Why plans were discarded.
    reasons: Vec<ReplanReason>,
    /// The keys of the stages of each plan.
    keys: Vec<Vec<u64>>,
    /// The tasks of each survey.
    surveys: Vec<u32>,
    /// What each plan has read of the files, and what its tasks have.
    plan_reads: Vec<BTreeMap<String, FileUse>>,
    task_reads: Vec<BTreeMap<String, FileUse>>,
    /// The tasks of each stage of the last plan.
    tasks: Vec<u32>,
    /// The stages that each of them reads.
    reads: Vec<Vec<u32>>,
    stages: Vec<StageRun>,
    /// The rows of each part of the result.
    result_rows: Vec<u64>,
    source: Option<SourceReport>,
    counters: Counters,
    details: Details,
}

fn query_of(text: &str, mut catalog: Catalog) -> Result<Query, EngineError> {
    let mut last = Action::Done;
    for statement in statements(text)? {
        last = catalog.take(statement, text)?;
    }
    let Action::Run(query) = last else {
        panic!("{text} is no query");
    };
    Ok(query)
}

impl Files {
    fn new(files: &[(&str, &str)]) -> Self {
        let made = Self {
            dir: tempfile::tempdir().unwrap(),
            catalog: Catalog::default(),
            slots: SLOTS,
            memory_bytes: 256 << 20,
            disk_bytes: u64::MAX,
            parts: 0,
            now_ns: UNIX_EPOCH.elapsed().unwrap().as_nanos().try_into().unwrap(),
            reasons: Vec::new(),
            runs_backwards: false,
            cancel: CancelFlag::default(),
            details: Details::default(),
            target: Target::default(),
            surveys_max: usize::MAX,
            after_survey: |_| {},
            meter: Meter::default(),
            ran: RefCell::default(),
        };
        files.iter().for_each(|(name, text)| made.put(name, text));
        made
    }

    fn put(&self, name: &str, bytes: impl AsRef<[u8]>) {
        let path = self.dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }

    /// Writes the result of a query as a file.
    fn save(&self, name: &str, format: &str, query: &str) {
        self.put(name, self.run(query, format).unwrap());
    }

    fn list(&self, name: &str) -> Vec<WholeFile> {
        let path = self.dir.path().join(name);
        if path.join("_delta_log").is_dir() && !name.is_empty() {
            let mut log = self.list(&format!("{name}/_delta_log"));
            let mut folder = log[0].clone();
            folder.file = log_entry(path.to_str().unwrap(), name, folder.file.origin);
            log.insert(0, folder);
            return log;
        }
        let Ok(entries) = fs::read_dir(&path) else {
            let mut file = LocalFiles::describe(&path, name).unwrap();
            file.sample = LocalFiles::sample(&fs::File::open(&path).unwrap(), file.bytes).ok();
            return vec![WholeFile {
                file,
                opener: Arc::new(self.meter.clone()),
                result: None,
            }];
        };
        let mut names: Vec<_> = entries.map(|it| it.unwrap().file_name()).collect();
        names.sort();
        let below = names.iter().map(|it| Path::new(name).join(it));
        below
            .flat_map(|it| self.list(it.to_str().unwrap()))
            .collect()
    }

    fn run(&self, text: &str, format: &str) -> Result<Vec<u8>, EngineError> {
        self.run_in(ONE_TASK, text, format)
    }

    fn run_in(&self, split_bytes: u64, text: &str, format: &str) -> Result<Vec<u8>, EngineError> {
        let query = query_of(text, self.catalog.clone())?;
        let names = serde_json::json!(query.names).to_string();
        let given = [
            (QUERY, &*query.text),
            (TABLES, &names),
            (PARTS_FORMAT, format),
            (PARTS, &self.parts.to_string()),
            (PART_SUFFIX, if self.parts > 0 { ".part" } else { "" }),
        ];
        let given = given.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let parameters = validate_parameters(&ENTRY, &given.into()).unwrap();
        let programs = [(); 2].map(|()| (ENTRY.build)(&parameters).unwrap());
        let step = (InputFormat::WholeFile, &parameters.to_map());
        self.run_step(programs, step, &query.inputs, split_bytes)
    }

    /// One worker plans, and another must make the same of what it has stored.
    fn run_step(
        &self,
        [planner, runner]: [Box<dyn Executable>; 2],
        (format, parameters): (InputFormat, &BTreeMap<String, String>),
        inputs: &[String],
        split_bytes: u64,
    ) -> Result<Vec<u8>, EngineError> {
        let setting = StageSetting {
            format,
            parameters,
            scratch: self.dir.path(),
            memory_bytes: self.memory_bytes,
            skipped_max: 0,
            cancel: &self.cancel,
        };
        self.ran.take();
        self.ran.borrow_mut().reasons.clone_from(&self.reasons);
        self.meter.take();
        let mut surveys = BTreeMap::new();
        loop {
            let inputs = inputs.iter().map(|display| WholeInput {
                files: self.list(display),
                display: display.clone(),
            });
            let plan = planner.as_staged().unwrap().plan(PlanTask {
                setting,
                inputs: inputs.collect(),
                split_bytes,
                basis: PlanBasis {
                    now_ns: self.now_ns,
                    slots: self.slots,
                    slot_bytes: self.memory_bytes as u64,
                },
                surveys: surveys.clone(),
                may_survey: self.ran.borrow().surveys.len() < self.surveys_max,
                threads: NonZeroUsize::new(2).unwrap(),
                reasons: &self.ran.borrow().reasons,
                target: self.target.clone(),
                details: &self.details,
            })?;
            self.ran.borrow_mut().plan_reads.push(self.meter.take());
            let ended = self.run_stages(runner.as_staged().unwrap(), &plan, setting)?;
            self.ran.borrow_mut().task_reads.push(self.meter.take());
            match ended {
                Ok(_) if plan.is_survey => {
                    let parts = self.keep_survey(&plan);
                    assert!(
                        surveys.insert(plan.keys[0], parts).is_none(),
                        "it was repeated"
                    );
                    (self.after_survey)(self);
                }
                Ok(result) => return Ok(result),
                Err(reason) => self.ran.borrow_mut().reasons.push(reason),
            }
            if self.ran.borrow().reasons.len() >= 5 {
                return Err(crate::errors::failed(format!(
                    "too many plans: {:?}",
                    self.ran
                )));
            }
        }
    }

    /// Returns the parts of the survey that has just run, where no later stage overwrites them.
    fn keep_survey(&self, plan: &PlanReport) -> Vec<WholeFile> {
        let (tasks, dir) = (plan.stages[0].tasks_max, self.dir.path());
        self.ran.borrow_mut().surveys.push(tasks);
        (0..tasks)
            .flat_map(|task| {
                let name = format!("stages/{:x}-{task}", plan.keys[0]);
                fs::rename(dir.join(format!("stages/0-{task}")), dir.join(&name)).unwrap();
                self.list(&name)
            })
            .collect()
    }

    /// Returns the result, or the reason for another plan.
    fn run_stages(
        &self,
        program: &dyn StagedProgram,
        plan: &PlanReport,
        setting: StageSetting<'_>,
    ) -> Result<Result<Vec<u8>, ReplanReason>, EngineError> {
        let (mut ran, mut last) = (self.ran.borrow_mut(), Vec::new());
        (ran.tasks, ran.counters) = (Vec::new(), plan.counters.clone());
        (ran.details, ran.stages) = (plan.details.clone(), Vec::new());
        ran.source.clone_from(&plan.source);
        if !plan.is_survey {
            ran.keys.push(plan.keys.clone());
        }
        let mut written: BTreeMap<u32, Vec<InputFile>> = BTreeMap::new();
        for (stage, spec) in (0..).zip(&plan.stages) {
            let divided = spec.inputs.iter().filter(|it| !it.is_whole);
            let bytes = divided
                .flat_map(|it| &written[&it.stage])
                .map(|it| it.bytes);
            let mut run = StageRun {
                input_bytes: bytes.sum(),
                read: Arc::new(Counting {
                    inputs: self.meter.clone(),
                    ..Counting::default()
                }),
                ..StageRun::default()
            };
            let (tasks, mut parts) = (spec.tasks(run.input_bytes), Vec::new());
            last.clear();
            ran.result_rows.clear();
            for turn in 0..tasks {
                let from_end = tasks - 1 - turn;
                let task = if self.runs_backwards { from_end } else { turn };
                let read = spec
                    .inputs
                    .iter()
                    .map(|it| (it.stage, written[&it.stage].clone()));
                let given = StageTask {
                    setting,
                    plan: &plan.plan,
                    stage,
                    task,
                    tasks,
                    written: read.collect(),
                    opener: run.read.clone(),
                    spills: Arc::new(Disk {
                        bytes: self.disk_bytes,
                    }),
                    progress: Arc::default(),
                    compression: SegmentCompression::ALL[task as usize % 3],
                };
                let mut part = Vec::new();
                match program.run(given, &mut part)? {
                    StageEnd::Done(report) => {
                        run.rows.push(report.counters[REDUCE_INPUT_RECORDS]);
                        ran.result_rows.push(report.output.records);
                        assert_eq!(add_bounded(&mut ran.counters, &report.counters), None);
                        ran.details.merge(&report.details);
                    }
                    StageEnd::Outdated(reason) => return Ok(Err(reason)),
                }
                last.extend_from_slice(&part);
                run.written_bytes += part.len() as u64;
                if !part.is_empty() {
                    let name = format!("stages/{stage}-{task}");
                    self.put(&name, &part);
                    parts.push(self.list(&name).remove(0).file);
                }
            }
            written.insert(stage, parts);
            ran.tasks.push(tasks);
            ran.reads
                .push(spec.inputs.iter().map(|input| input.stage).collect());
            ran.stages.push(run);
        }
        Ok(Ok(last))
    }

    /// Returns the CSV of a query, with `|` for line ends.
    #[track_caller]
    fn answer(&self, split_bytes: u64, query: &str) -> String {
        let found = self.run_in(split_bytes, query, "csv");
        let found = found.unwrap_or_else(|it| panic!("{query}, splits of {split_bytes}: {it}"));
        String::from_utf8(found)
            .unwrap()
            .trim_end()
            .replace('\n', "|")
    }

    /// Checks a query's answer in one task, and with tiny splits.
    #[track_caller]
    fn gives(&self, query: &str, expected: &str) {
        for split_bytes in [ONE_TASK, self.tiny_splits()] {
            let found = self.answer(split_bytes, query);
            assert_eq!(found, expected, "{query}, splits of {split_bytes}");
        }
    }

    #[track_caller]
    fn refuses(&self, query: &str, expected: &str) {
        for split_bytes in [ONE_TASK, self.tiny_splits()] {
            let message = self
                .run_in(split_bytes, query, "csv")
                .unwrap_err()
                .to_string();
            assert!(message.contains(expected), "{message}");
        }
    }

    /// Returns a size that gives the largest file about a dozen tasks.
    fn tiny_splits(&self) -> u64 {
        let files = self.list("").into_iter();
        let files = files.filter(|it| !it.file.display.starts_with("stages"));
        files
            .map(|it| it.file.bytes / 96)
            .fold(TINY_SPLITS, u64::max)
    }
}
