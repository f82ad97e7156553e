//! Builds the contents of commands from a script's options.

use std::collections::BTreeMap;

use vivat_core::command::{Command, DatasetSeal, WorkerInfo};
use vivat_shared::attempt::{
    AttemptFailure, ClosedBroadcast, Counters, InputFile, InputOrigin, Metric, Outcome, PartOutput,
    PlanChunk, PlanFindings, SplitRange, counters,
};
use vivat_shared::cause::FailureCause;
use vivat_shared::commands::{PROGRAMS_LABEL, SANDBOX_LABEL, SANDBOX_MISSING_LABEL};
use vivat_shared::dataset::{BlockSummary, DatasetFile, DatasetSpec, ReplicatedBlock, Shape};
use vivat_shared::features::FEATURES_LABEL;
use vivat_shared::files::OPEN_FILES_LABEL;
use vivat_shared::ids::{AttemptId, BlockId, DatasetId, WorkerId};
use vivat_shared::job::{
    HostIdentity, InputFormat, InputPattern, JobSpec, OutputLocation, Policy, StepInput, StepSpec,
    Visibility,
};
use vivat_shared::logs::{AttemptLog, log_block};
use vivat_shared::networks::NETWORKS_LABEL;
use vivat_shared::notify::Notify;
use vivat_shared::resources::RESOURCES_LABEL;
use vivat_shared::settings::{
    COMMAND_MEMORY_LABEL, COMMAND_NETWORK_LABEL, DISK_LABEL, HOURS_LABEL, MEMORY_LABEL,
};
use vivat_shared::stage::{
    self, Merging, PlanBasis, PlanIdentity, StageInput, StageSpec, StagedPlan,
};
use vivat_shared::submission::{Submission, SubmittedStep};
use vivat_shared::task_settings::{NEEDS, RUNNING_MAX, SECRETS};
use vivat_shared::view::RELEASE_LABEL;

type Options<'a> = BTreeMap<&'a str, &'a str>;

fn number<T: std::str::FromStr>(options: &Options<'_>, name: &str, default: T) -> T {
    options
        .get(name)
        .map_or(default, |text| text.parse().ok().unwrap())
}

fn visibility(host: Option<&&str>) -> Visibility {
    host.map_or(Visibility::Everyone, |host| {
        Visibility::Host(HostIdentity((*host).to_owned()))
    })
}

/// Returns where the output goes: to a directory, to the named dataset, or with `-` to a dataset
/// that is named after the job.
fn output(options: &Options<'_>) -> OutputLocation {
    match options.get("dataset") {
        Some(&"-") => OutputLocation::Dataset { name: None },
        Some(name) => OutputLocation::Dataset {
            name: Some((*name).to_owned()),
        },
        None => OutputLocation::Directory {
            path: "/out".to_owned(),
            display: "out".to_owned(),
            visibility: visibility(options.get("output-host").or(options.get("host"))),
        },
    }
}

/// Builds a specification. The options are `reducers`, `priority`, `attempts`, `timeout`, `host`,
/// `output-host`, `steps`, `policy`, `inputs` (separated by commas), `dataset`, `overwrite`,
/// `speculation`, `skip`, `program`, `command`, `setting`, `running`, `needs` and `network`. For
/// steps see [`step`].
pub fn spec(options: &Options<'_>) -> JobSpec {
    let steps = number(options, "steps", 1);
    let host = options.get("host");
    let inputs = options
        .get("inputs")
        .unwrap_or(&"/in")
        .split(',')
        .map(|path| InputPattern {
            path: path.to_owned(),
            display: path.trim_start_matches('/').to_owned(),
            visibility: visibility(host.filter(|_| path.starts_with('/'))),
        })
        .collect();
    let steps = (0..steps).map(|at| step(options, at)).collect();
    JobSpec {
        name: "job".to_owned(),
        split_bytes: 10,
        overwrite: options.contains_key("overwrite"),
        priority: number(options, "priority", 50),
        policy: number(options, "policy", Policy::Locality),
        attempts_max: number(options, "attempts", 4),
        timeout_ms: options.get("timeout").map(|text| text.parse().unwrap()),
        speculation: options.get("speculation") != Some(&"off"),
        skipped_max: number(options, "skip", 0),
        notify: options.get("notify").map(|url| match *url {
            "command" => Notify::Command {
                argv: vec!["true".to_owned()],
            },
            _ => Notify::Webhook {
                url: (*url).to_owned(),
            },
        }),
        ..JobSpec::new(inputs, steps, output(options))
    }
}

/// Builds a step from its places in the comma-separated lists `rounds` and `reads`. A step with a
/// number of rounds has a close, and one with `stages` has those.
/// It reads the job's input (`job`), the output of the step with the
/// given number, or by default the output of the previous step.
fn step(options: &Options<'_>, at: usize) -> StepSpec {
    let of = |name: &str| options.get(name).and_then(|list| list.split(',').nth(at));
    let rounds = of("rounds").filter(|rounds| !["-", "stages"].contains(rounds));
    let input = match (of("reads"), at.checked_sub(1)) {
        (Some("job"), _) | (_, None) => StepInput::Job,
        (Some("previous") | None, Some(before)) => StepInput::Step(before.try_into().unwrap()),
        (Some(read), Some(_)) => StepInput::Step(read.parse().unwrap()),
    };
    let (program, reducers) = match of("rounds") {
        Some("stages") => (stage::PROGRAMS[0], 0),
        Some(_) | None => (
            options.get("program").copied().unwrap_or("word-count"),
            number(options, "reducers", 2),
        ),
    };
    let network = options.get("network");
    let network = network.map(|asks| ("network".to_owned(), (*asks).to_owned()));
    let setting = options.get("setting");
    let setting = setting.map(|name| (format!("input.{name}"), String::new()));
    let limit = options
        .get("running")
        .map(|limit| (RUNNING_MAX.to_owned(), (*limit).to_owned()));
    let secrets = options
        .get("secrets")
        .map(|names| (SECRETS.to_owned(), (*names).to_owned()));
    let needs = options
        .get("needs")
        .map(|amounts| (NEEDS.to_owned(), (*amounts).to_owned()));
    let command = options
        .get("command")
        .map(|command| ("command".to_owned(), (*command).to_owned()));
    StepSpec {
        input,
        rounds_max: rounds.map_or(1, |rounds| rounds.parse().ok().unwrap()),
        closes: rounds.is_some(),
        parameters: network
            .into_iter()
            .chain(setting)
            .chain(limit)
            .chain(secrets)
            .chain(needs)
            .chain(command)
            .collect(),
        ..StepSpec::once(program, reducers)
    }
}

/// Builds the outcome of a close, with the flag `again` and a metric `error`.
#[expect(
    clippy::disallowed_types,
    reason = "a script writes a metric as a number"
)]
pub fn closed(broadcast: ClosedBroadcast, again: bool, error: Option<&&str>) -> Outcome {
    let metric = |text: &&str| {
        let value: f64 = text.parse().unwrap();
        ("error".to_owned(), Metric::from(value))
    };
    Outcome::Closed {
        broadcast,
        metrics: error.map(metric).into_iter().collect(),
        again,
    }
}

/// Builds the identity of a plan with keys like `7,8`.
pub fn identity(keys: &str, is_survey: bool) -> PlanIdentity {
    PlanIdentity {
        keys: keys.split(',').map(|key| key.parse().unwrap()).collect(),
        is_survey,
        basis: PlanBasis {
            now_ns: 5,
            slots: 2,
            slot_bytes: 100,
        },
    }
}

/// Builds the outcome of a plan with stages like `2,4m/0,1/0w/1`: each has its tasks, `m` if they
/// may be merged, and the stages that it reads, with `w` for whole.
pub fn staged(
    stages: &str,
    identity: Option<PlanIdentity>,
    plan: ClosedBroadcast,
    findings: PlanFindings,
) -> Outcome {
    let stage = |text: &str| {
        let mut words = text.split('/');
        let tasks = words.next().unwrap();
        let input = |word: &str| StageInput {
            stage: word.trim_end_matches('w').parse().unwrap(),
            is_whole: word.ends_with('w'),
        };
        StageSpec {
            tasks_max: tasks.trim_end_matches('m').parse().unwrap(),
            inputs: words.map(input).collect(),
            merging: tasks.ends_with('m').then_some(Merging {
                slots: 2,
                bytes_min: 20,
                bytes_max: 100,
            }),
        }
    };
    Outcome::Staged(Box::new(StagedPlan {
        operators: Vec::new(),
        identity,
        stages: stages.split(',').map(stage).collect(),
        plan,
        input_bytes: 30,
        counters: counters(3),
        replaces: None,
        findings,
    }))
}

/// Returns a command. After a submission it adds the one that describes the job, if `typed_by` is
/// set.
pub fn with_description(command: Command, typed_by: Option<&&str>) -> Vec<Command> {
    let describe = match (&command, typed_by) {
        (Command::SubmitJob { key, .. }, Some(by)) => Some(Command::DescribeJob {
            details: Default::default(),
            key: key.clone(),
            submission: Submission {
                submitted_by: (**by).to_owned(),
                inputs: vec!["*.txt".to_owned()],
                more_inputs: 2,
                steps: vec![SubmittedStep {
                    program: "top-words".to_owned(),
                    parameters: [("limit".to_owned(), "3".to_owned())].into(),
                }],
            },
        }),
        _ => None,
    };
    [command].into_iter().chain(describe).collect()
}

/// Builds a worker's report about itself. The options are `slots`, `host`, and the settings
/// `programs`, `files`, `hours`, `urls`, `network`, `resources`, `sandbox` and what it lacks,
/// `missing`. It is of release 0.1.0, unless it has `release=newest`.
pub fn info(uid: &str, options: &Options<'_>) -> WorkerInfo {
    let mut info = WorkerInfo {
        uid: uid.to_owned(),
        address: "127.0.0.1:2".to_owned(),
        pid: 1,
        slots: number(options, "slots", 2),
        host: HostIdentity(number(options, "host", "here".to_owned())),
        labels: [
            ("programs", PROGRAMS_LABEL),
            ("files", OPEN_FILES_LABEL),
            ("features", FEATURES_LABEL),
            ("hours", HOURS_LABEL),
            ("memory", MEMORY_LABEL),
            ("command-memory", COMMAND_MEMORY_LABEL),
            ("disk", DISK_LABEL),
            ("vivat", RELEASE_LABEL),
            ("urls", NETWORKS_LABEL),
            ("network", COMMAND_NETWORK_LABEL),
            ("resources", RESOURCES_LABEL),
            ("sandbox", SANDBOX_LABEL),
            ("missing", SANDBOX_MISSING_LABEL),
        ]
        .into_iter()
        .filter_map(|(option, label)| {
            let value = (*options.get(option)?).to_owned();
            Some((label.to_owned(), value))
        })
        .collect(),
    };
    if options.get("release") == Some(&"newest") {
        // Not what this release announces: recorded snapshots must not change with each feature.
        let labels = [
            (RELEASE_LABEL, "0.3.0"),
            (FEATURES_LABEL, "kept-tasks,handover"),
        ];
        info.labels
            .extend(labels.map(|(name, value)| (name.to_owned(), value.to_owned())));
    }
    info
}

/// Builds a chunk with one file, which has `splits` splits of 10 bytes. `file` is the number of
/// files before it.
pub fn chunk(splits: u32, file: u32) -> PlanChunk {
    let name = format!("in-{file}");
    PlanChunk {
        files: vec![InputFile {
            header: Vec::new(),
            path: format!("/{name}"),
            display: name,
            bytes: u64::from(splits) * 10,
            origin: InputOrigin::FileSystem { modified_ns: 5 },
            sample: None,
        }],
        splits: (0..u64::from(splits))
            .map(|split| SplitRange {
                file,
                offset: split * 10,
                bytes: 10,
            })
            .collect(),
    }
}

/// Builds a chunk with one file of a dataset. The file begins at `start` and has a split for each
/// ten bytes.
pub fn dataset_chunk(dataset: DatasetId, start: u64, splits: u32, file: u32) -> PlanChunk {
    let mut chunk = chunk(splits, file);
    for file in &mut chunk.files {
        file.origin = InputOrigin::Dataset { dataset, start };
    }
    chunk
}

/// Builds a block. Its checksum is one more than its number.
pub fn block(id: BlockId, bytes: u64, workers: &[u32]) -> ReplicatedBlock {
    ReplicatedBlock {
        summary: BlockSummary {
            id,
            bytes,
            crc32c: (id.index % 1_000) as u32 + 1,
        },
        workers: workers.iter().copied().map(WorkerId).collect(),
    }
}

/// Builds the seal of a dataset with one file.
pub fn seal(blocks: u32, bytes: u64) -> DatasetSeal {
    DatasetSeal {
        blocks,
        list_blocks: 0,
        files: vec![DatasetFile {
            name: "file".to_owned(),
            bytes,
            crc32c: 3,
        }],
        file_count: 1,
        bytes,
    }
}

/// Builds a dataset's specification.
pub fn dataset(name: &str, replicas: u8) -> DatasetSpec {
    DatasetSpec {
        name: name.to_owned(),
        format: InputFormat::Text,
        shape: Shape::File,
        replicas,
    }
}

/// Builds the counters of a map attempt.
pub fn counters(records: u64) -> Counters {
    Counters::from([(counters::MAP_INPUT_RECORDS.to_owned(), records)])
}

/// Builds the outcome of a reduce attempt, with blocks if it writes into a dataset.
pub fn reduced(bytes: u64, blocks: Vec<ReplicatedBlock>) -> Outcome {
    Outcome::Reduced {
        log: None,
        output: PartOutput {
            bytes,
            records: bytes,
            crc32c: 9,
        },
        blocks,
        counters: Counters::from([(counters::REDUCE_OUTPUT_BYTES.to_owned(), bytes)]),
        skipped: Vec::new(),
    }
}

/// Builds an attempt's log with one block.
pub fn log(attempt: AttemptId, bytes: u64, workers: &[u32]) -> AttemptLog {
    AttemptLog {
        bytes,
        truncated: false,
        blocks: vec![block(log_block(attempt, 0), bytes, workers)],
    }
}

/// Builds the outcome of a failed attempt.
pub fn failed(cause: &str, log: Option<AttemptLog>) -> Outcome {
    let cause = match cause {
        "program" => FailureCause::Program {
            detail: "no luck".to_owned(),
        },
        "disk-full" => FailureCause::DiskFull {
            what: "a spill".to_owned(),
        },
        "not-found" => FailureCause::InputNotFound {
            path: "in".to_owned(),
        },
        "unreadable" => FailureCause::InputUnreadable {
            path: "in/a".to_owned(),
            detail: "denied".to_owned(),
        },
        "unwritable" => FailureCause::OutputUnwritable {
            path: "out".to_owned(),
            detail: "denied".to_owned(),
        },
        "out-of-reach" => FailureCause::InputUnreachable {
            path: "in".to_owned(),
            detail: "nobody answers".to_owned(),
        },
        _ => panic!("unknown cause: {cause}"),
    };
    Outcome::Failed(AttemptFailure {
        log,
        cause,
        input: None,
        output_tail: "last words".to_owned(),
    })
}
