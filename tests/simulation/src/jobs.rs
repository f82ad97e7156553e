//! The jobs of a run: their specifications, how their tasks behave, and which results
//! their tasks must have.
//!
//! Everything follows from the specification, so each part of the simulation can
//! compute the correct results itself.

use std::collections::BTreeMap;

use vivat_core::Level;
use vivat_shared::attempt::{
    Counters, InputFile, InputOrigin, MapDigest, PartOutput, PlanChunk, SplitRange, counters,
};
use vivat_shared::cause::FailureCause;
use vivat_shared::commands::COMMAND_PROGRAM;
use vivat_shared::ids::{AttemptId, DatasetId, RoundId, TaskId, TaskKind};
use vivat_shared::job::{
    HostIdentity, InputPattern, JobSpec, OutputLocation, Policy, StepInput, StepSpec, Visibility,
};
use vivat_shared::notify::Notify;
use vivat_shared::size_code::SizeCode;
use vivat_shared::stage;
use vivat_shared::task_settings::SECRETS;

use crate::prng::Prng;
use crate::recipe::{Fault, Feature, Recipe};
use crate::stages;

/// Number of splits in one chunk of a plan.
const SPLITS_PER_CHUNK: u64 = 3;
pub const SPLIT_BYTES: u64 = 10;
/// Parameters of steps. `ROUNDS` is how many rounds the step wants. `STORED` makes the
/// results of its close attempts so large that they go into blocks.
const ROUNDS: &str = "rounds";
const STORED: &str = "stored";
/// Parameters that say what a job uses outside the cluster: a table that it appends to, a web file
/// that changes with each request, and an object store.
pub const APPENDS: &str = "appends";
pub const READS_FEED: &str = "feed";
pub const USES_STORE: &str = "store";
/// Parameters that say what a job needs: links that pass large messages, and a large machine for
/// its first map or for the first task of each stage.
pub const LONG_TEXT: &str = "long-text";
pub const NEEDS_DISK: &str = "disk";
pub const NEEDS_MEMORY: &str = "much-memory";
/// The name of the only secret.
pub const SECRET: &str = "key";
/// Number of blocks in each uploaded dataset. Each block is one split.
pub const DATASET_BLOCKS: u64 = 4;

/// How the tasks of a job behave.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Nature {
    Honest,
    /// The first attempt of every map fails.
    Flaky,
    /// One map task fails on every worker.
    Broken,
    /// One map task kills the process that runs it.
    Poisonous,
    /// The plan attempt finds no input.
    Empty,
    /// One map task of the second step fails until the job is retried.
    Mended,
    /// Maps write other records in every attempt.
    Varying,
    /// The plan appends stages.
    Staged,
    /// Maps and reduces run commands that must not be repeated.
    Command,
}

impl Nature {
    const WORDS: [(Self, &'static str); 9] = [
        (Self::Honest, "honest"),
        (Self::Flaky, "flaky"),
        (Self::Broken, "broken"),
        (Self::Poisonous, "poisonous"),
        (Self::Empty, "empty"),
        (Self::Mended, "mended"),
        (Self::Varying, "varying"),
        (Self::Staged, stage::PROGRAMS[0]),
        (Self::Command, COMMAND_PROGRAM),
    ];

    fn word(self) -> &'static str {
        Self::WORDS
            .iter()
            .find(|(nature, _)| *nature == self)
            .map_or("honest", |(_, word)| word)
    }

    /// Returns the behaviour that the specification names.
    #[must_use]
    pub fn of(spec: &JobSpec) -> Self {
        let word = spec.steps.first().map_or("", |step| step.program.as_str());
        Self::WORDS
            .iter()
            .find(|(_, known)| *known == word)
            .map_or(Self::Honest, |(nature, _)| *nature)
    }

    /// Returns true if the task kills the process that runs it.
    #[must_use]
    pub fn kills(self, task: TaskId) -> bool {
        self == Self::Poisonous && task.kind == TaskKind::Map && task.index == 0
    }

    /// Returns what a worker says about the records of a map attempt.
    #[must_use]
    pub fn digest(self, map: AttemptId) -> MapDigest {
        match (self == Self::Varying, map.job().0.is_multiple_of(2)) {
            (true, true) if map.number.is_multiple_of(2) => MapDigest::Unknown,
            (true, _) => MapDigest::Checksum(u64::from(map.number)),
            (false, true) => MapDigest::Deterministic,
            (false, false) => MapDigest::Checksum(u64::from(map.task.index) + 1),
        }
    }

    /// Returns why an attempt fails, or `None` if it succeeds.
    #[must_use]
    pub fn failure(self, attempt: AttemptId, sick: bool) -> Option<FailureCause> {
        let is_map = attempt.task.kind == TaskKind::Map;
        let program = |detail: &str| FailureCause::Program {
            detail: detail.to_owned(),
        };
        match self {
            Self::Empty if attempt.task.kind == TaskKind::Plan => {
                Some(FailureCause::InputNotFound {
                    path: "in".to_owned(),
                })
            }
            Self::Flaky if is_map && attempt.number == 1 => Some(program("the first time")),
            Self::Broken if is_map && attempt.task.index == 0 => Some(program("always")),
            Self::Mended if is_mended(attempt) => Some(program("until it is mended")),
            Self::Honest
            | Self::Flaky
            | Self::Broken
            | Self::Poisonous
            | Self::Empty
            | Self::Mended
            | Self::Staged
            | Self::Command
            | Self::Varying => sick.then(|| FailureCause::Storage {
                detail: "the worker is sick".to_owned(),
            }),
        }
    }
}

/// Returns true for the first attempts at one map task of the second step. There are as
/// many as it takes to fail the job.
fn is_mended(attempt: AttemptId) -> bool {
    let TaskId { round, kind, index } = attempt.task;
    kind == TaskKind::Map && (round.step, index) == (1, 0) && attempt.number <= 4
}

/// Draws a random specification.
pub fn draw(dice: &mut Prng, number: usize, level: Level) -> JobSpec {
    let nature = match dice.below(24) {
        0 | 1 => Nature::Flaky,
        2 => Nature::Broken,
        3 | 4 => Nature::Poisonous,
        5 => Nature::Empty,
        6 | 7 => Nature::Mended,
        8..=13 => Nature::Varying,
        14..=18 if level >= Level::V0_3 => Nature::Staged,
        _ => Nature::Honest,
    };
    let policies = [
        Policy::Locality,
        Policy::LeastLoaded,
        Policy::RoundRobin,
        Policy::Random,
        Policy::Score,
    ];
    let splits = if dice.chance(30) {
        0
    } else {
        dice.within(1..=9)
    };
    let mut spec = spec(nature, number, splits, dice.within(1..=4));
    spec.policy = policies[dice.index(policies.len())];
    spec.priority = if dice.chance(200) { 80 } else { 50 };
    spec.timeout_ms = dice.chance(150).then(|| dice.within(4_000..=60_000));
    if dice.chance(300) {
        read_dataset(&mut spec);
    }
    if dice.chance(300) {
        let name = dice.chance(500).then(|| format!("out-{number}"));
        spec.output = OutputLocation::Dataset { name };
    }
    if nature == Nature::Staged {
        spec.steps[0].reducers = 0;
    } else if dice.chance(350) || nature == Nature::Mended {
        add_steps(dice, &mut spec);
    }
    if dice.chance(300) {
        let url = "http://127.0.0.1/told".to_owned();
        spec.notify = Some(Notify::Webhook { url });
    }
    // If no worker can see a job's paths, only its timeout can end it.
    if dice.chance(50) {
        move_elsewhere(&mut spec);
        spec.timeout_ms = Some(dice.within(3_000..=30_000));
    }
    spec
}

/// Lets a job use some of the things that its run has.
pub fn add_features(dice: &mut Prng, recipe: &Recipe, spec: &mut JobSpec) {
    if recipe.has_fault(Fault::LoseLargeMessages) && dice.chance(500) {
        let parameters = &mut spec.steps[0].parameters;
        parameters.insert(LONG_TEXT.to_owned(), String::new());
    }
    let is_plain = [Nature::Honest, Nature::Varying].contains(&Nature::of(spec));
    if is_plain && spec.steps.len() == 1 && recipe.has(Feature::Commands) && dice.chance(600) {
        COMMAND_PROGRAM.clone_into(&mut spec.steps[0].program);
        spec.speculation = false;
        spec.attempts_max = 1;
        return;
    }

    let writes_folder = matches!(spec.output, OutputLocation::Directory { .. });
    let is_single = spec.steps.len() == 1 && Nature::of(spec) != Nature::Staged;
    if recipe.has_fault(Fault::StopProcess) && dice.chance(300) {
        spec.speculation = false;
    }
    let has_sizes = recipe.has(Feature::Sizes);
    let is_query = Nature::of(spec) == Nature::Staged;
    if has_sizes && is_plain && dice.chance(300) {
        spec.attempts_max = 2;
    }
    let may_append = recipe.has(Feature::Appends) && is_single && writes_folder;
    for (name, value, is_possible) in [
        (APPENDS, "", may_append),
        (READS_FEED, "", recipe.has(Feature::Feeds) && is_single),
        (USES_STORE, "", recipe.has_fault(Fault::ToggleStore)),
        (NEEDS_DISK, "", has_sizes && is_plain),
        (NEEDS_MEMORY, "", has_sizes && is_query),
        (SECRETS, SECRET, recipe.has_fault(Fault::LoseSecret)),
    ] {
        if is_possible && dice.chance(600) {
            let parameters = &mut spec.steps[0].parameters;
            parameters.insert(name.to_owned(), value.to_owned());
        }
    }
}

/// Returns true if a job has one of the parameters that say what it uses.
pub fn has(spec: &JobSpec, parameter: &str) -> bool {
    spec.steps[0].parameters.contains_key(parameter)
}

/// Returns the job of a schedule.
#[must_use]
pub fn scheduled(number: usize) -> JobSpec {
    JobSpec {
        overwrite: true,
        ..spec(Nature::Honest, number, 1, 1)
    }
}

/// Gives a job up to three steps, some of which repeat. All have the same tasks.
fn add_steps(dice: &mut Prng, spec: &mut JobSpec) {
    let first = spec.steps.remove(0);
    for position in 0..dice.within(1..=3) {
        let mut step = first.clone();
        if position > 0 && dice.chance(600) {
            step.input = StepInput::Step(u16::try_from(dice.below(position)).unwrap_or(0));
        }
        if dice.chance(700) {
            step.closes = true;
            step.rounds_max = u32::try_from(dice.within(1..=3)).unwrap_or(1);
            let wanted = dice.within(1..=4).to_string();
            step.parameters.insert(ROUNDS.to_owned(), wanted);
        }
        if dice.chance(400) {
            step.parameters.insert(STORED.to_owned(), String::new());
        }
        spec.steps.push(step);
    }
}

/// Returns how many rounds a step wants.
fn wanted_rounds(step: &StepSpec) -> u32 {
    let wanted = step.parameters.get(ROUNDS);
    wanted.and_then(|text| text.parse().ok()).unwrap_or(1)
}

/// Returns the rounds of a job that succeeds, as pairs of step and round.
#[must_use]
pub fn rounds(spec: &JobSpec) -> Vec<(u16, u32)> {
    let of = |(position, step): (u16, &StepSpec)| {
        let count = wanted_rounds(step).min(step.rounds_max);
        (0..count).map(move |round| (position, round))
    };
    (0..).zip(&spec.steps).flat_map(of).collect()
}

fn step_of(spec: &JobSpec, id: RoundId) -> Option<&StepSpec> {
    spec.steps.get(usize::from(id.step))
}

/// Returns true if the close attempt of this round asks for another round.
#[must_use]
pub fn again(spec: &JobSpec, id: RoundId) -> bool {
    step_of(spec, id).is_some_and(|step| id.round + 1 < wanted_rounds(step))
}

/// Returns true if the result of this round's close attempt is stored in blocks.
#[must_use]
pub fn is_stored(spec: &JobSpec, id: RoundId) -> bool {
    let step = step_of(spec, id);
    step.is_some_and(|step| step.parameters.contains_key(STORED)) && id.round.is_multiple_of(2)
}

/// Returns the result of this round's close attempt, if it is stored inline.
#[must_use]
pub fn close_result(id: RoundId) -> Vec<u8> {
    format!("{}.{}", id.step, id.round).into_bytes()
}

/// Returns the last earlier round that had a close attempt, if there is one.
#[must_use]
pub fn speaker(spec: &JobSpec, id: RoundId) -> Option<RoundId> {
    let closes = |step: u16| {
        let step = spec.steps.get(usize::from(step));
        step.is_some_and(|step| step.closes)
    };
    let mut before = rounds(spec)
        .into_iter()
        .filter(|round| *round < (id.step, id.round) && closes(round.0));
    let (step, round) = before.next_back()?;
    let job = id.job;
    Some(RoundId { job, step, round })
}

/// Returns true if a round writes its output to a dataset, whose blocks can be lost.
#[must_use]
pub fn writes_dataset(spec: &JobSpec, id: RoundId) -> bool {
    let is_last = usize::from(id.step) + 1 == spec.steps.len();
    let closes = step_of(spec, id).is_some_and(|step| step.closes);
    let has_stages = step_of(spec, id).is_some_and(StepSpec::has_stages);
    !is_last || closes || has_stages || matches!(spec.output, OutputLocation::Dataset { .. })
}

/// Changes a job to read the first uploaded dataset.
fn read_dataset(spec: &mut JobSpec) {
    for input in &mut spec.inputs {
        input.path = "vivat://data-0".to_owned();
        input.visibility = Visibility::Everyone;
    }
    let splits = u64::from(splits(spec)).min(DATASET_BLOCKS);
    if let Some(step) = spec.steps.first_mut() {
        step.parameters
            .insert("splits".to_owned(), splits.to_string());
    }
}

/// Changes a job to use paths on a machine that has no worker.
fn move_elsewhere(spec: &mut JobSpec) {
    let elsewhere = Visibility::Host(HostIdentity("elsewhere".to_owned()));
    for input in &mut spec.inputs {
        input.visibility = elsewhere.clone();
    }
    if let OutputLocation::Directory { visibility, .. } = &mut spec.output {
        *visibility = elsewhere;
    }
}

/// Returns a job whose tasks all succeed, for the time after the faults.
#[must_use]
pub fn last(number: usize, appends: bool) -> JobSpec {
    let mut spec = spec(Nature::Honest, number, 3, 2);
    if appends {
        let parameters = &mut spec.steps[0].parameters;
        parameters.insert(APPENDS.to_owned(), String::new());
    }
    spec
}

fn spec(nature: Nature, number: usize, splits: u64, reducers: u64) -> JobSpec {
    let visibility = Visibility::Host(HostIdentity("here".to_owned()));
    let inputs = vec![InputPattern {
        path: "/in".to_owned(),
        display: "in".to_owned(),
        visibility: visibility.clone(),
    }];
    let steps = vec![StepSpec {
        parameters: BTreeMap::from([("splits".to_owned(), splits.to_string())]),
        ..StepSpec::once(nature.word(), u32::try_from(reducers).unwrap_or(1))
    }];
    let output = OutputLocation::Directory {
        path: format!("/out-{number}"),
        display: format!("out-{number}"),
        visibility,
    };
    JobSpec {
        name: format!("job {number}"),
        split_bytes: SPLIT_BYTES,
        ..JobSpec::new(inputs, steps, output)
    }
}

/// Returns the number of partitions of a job.
#[must_use]
pub fn reducers(spec: &JobSpec) -> u32 {
    match spec.steps.first() {
        Some(step) if !step.has_stages() => step.reducers,
        Some(_) | None => stages::PARTS,
    }
}

/// Returns the number of map tasks of a job.
#[must_use]
pub fn splits(spec: &JobSpec) -> u32 {
    spec.steps
        .first()
        .and_then(|step| step.parameters.get("splits")?.parse().ok())
        .unwrap_or(0)
}

/// Returns the only correct plan of a job. Each chunk holds one file of the dataset
/// that the job reads.
#[must_use]
pub fn plan(spec: &JobSpec, dataset: Option<DatasetId>) -> Vec<PlanChunk> {
    let mut start = 0;
    let mut left = u64::from(splits(spec));
    let mut chunks = Vec::new();
    while left > 0 {
        let count = left.min(SPLITS_PER_CHUNK);
        let file = u32::try_from(chunks.len()).unwrap_or(u32::MAX);
        chunks.push(PlanChunk {
            files: vec![InputFile {
                header: Vec::new(),
                path: format!("/in/{file}"),
                display: format!("in/{file}"),
                bytes: count * SPLIT_BYTES,
                origin: dataset.map_or(InputOrigin::FileSystem { modified_ns: 1 }, |dataset| {
                    InputOrigin::Dataset { dataset, start }
                }),
                sample: None,
            }],
            splits: (0..count)
                .map(|split| SplitRange {
                    file,
                    offset: split * SPLIT_BYTES,
                    bytes: SPLIT_BYTES,
                })
                .collect(),
        });
        left -= count;
        start += count * SPLIT_BYTES;
    }
    chunks
}

/// Returns the segments that every attempt at a map task writes. Some are empty.
#[must_use]
pub fn segments(map: u32, reducers: u32) -> Vec<SizeCode> {
    (0..reducers)
        .map(|partition| SizeCode::of(u64::from((map + partition) % 5) * 100))
        .collect()
}

/// Returns the counters of every attempt at a map task.
#[must_use]
pub fn map_counters(map: u32) -> Counters {
    let records = u64::from(map) * 7 + 3;
    Counters::from([(counters::MAP_INPUT_RECORDS.to_owned(), records)])
}

/// Returns the counters of every attempt at a reduce task.
#[must_use]
pub fn reduce_counters(partition: u32) -> Counters {
    let records = u64::from(partition) * 11 + 5;
    Counters::from([(counters::REDUCE_OUTPUT_RECORDS.to_owned(), records)])
}

/// Returns the output of every attempt at a reduce task.
#[must_use]
pub fn output(partition: u32) -> PartOutput {
    PartOutput {
        bytes: u64::from(partition) + 100,
        records: u64::from(partition) + 10,
        crc32c: partition ^ 0x5eed,
    }
}

/// Returns the counters of a job that succeeded. Each task counts once in each round.
#[must_use]
pub fn counters_of(spec: &JobSpec) -> Counters {
    let mut sums = Counters::new();
    let maps = (0..splits(spec)).map(map_counters);
    let reduces = (0..reducers(spec)).map(reduce_counters);
    let rounds = rounds(spec).len() as u64;
    for (name, count) in maps.chain(reduces).flatten() {
        *sums.entry(name).or_default() += count * rounds;
    }
    sums
}
