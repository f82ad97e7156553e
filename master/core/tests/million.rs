//! Measures what each task of a job with a million tasks costs in memory and in a snapshot.

#![expect(
    clippy::disallowed_types,
    reason = "times are printed and enter no state"
)]

use std::collections::BTreeMap;
use std::time::Instant;

use vivat_core::command::{Applied, Command, Grant, LeaderRecord, Proposal, Reply, WorkerInfo};
use vivat_core::limits::TIMELINE_ROWS_MAX;
use vivat_core::view::{AttemptReader, JobMark, PartitionSizes, Step};
use vivat_core::{State, apply, snapshot};
use vivat_shared::activity::AttemptTimes;
use vivat_shared::attempt::{InputFile, InputOrigin, MapDigest, Outcome, PlanChunk, SplitRange};
use vivat_shared::caller::Caller;
use vivat_shared::ids::{
    AttemptId, ClusterId, JobId, NodeId, RoundId, Seat, TaskId, TaskKind, WorkerEpoch,
};
use vivat_shared::job::{
    HostIdentity, InputPattern, JobSpec, OutputLocation, StepSpec, Visibility,
};
use vivat_shared::job_query::{JobFilter, JobOrder, JobQuery};
use vivat_shared::plan::checksum;
use vivat_shared::size_code::SizeCode;
use vivat_shared::view::JobState;

const TASKS: u32 = 1_000_000;
const REDUCERS: u32 = 8;
const SPLITS_PER_CHUNK: u32 = 4_000;
const BYTES_PER_TASK_MAX: u64 = 64 + REDUCERS as u64;
const ROUND: RoundId = RoundId {
    job: JobId(1),
    step: 0,
    round: 0,
};

fn propose(state: &mut State, commands: Vec<Command>) -> Applied {
    let index = state.applied_index() + 1;
    let proposal = Proposal {
        proposed_at_ms: index,
        term: 0,
        age_ms: index,
        commands,
        callers: BTreeMap::new(),
    };
    apply(state, index, &proposal)
}

fn attempt(kind: TaskKind, index: u32) -> AttemptId {
    AttemptId {
        task: TaskId {
            round: ROUND,
            kind,
            index,
        },
        number: 1,
    }
}

fn spec() -> JobSpec {
    let inputs = vec![InputPattern {
        path: "/in".to_owned(),
        display: "in".to_owned(),
        visibility: Visibility::Everyone,
    }];
    let steps = vec![StepSpec::once("word-count", REDUCERS)];
    let output = OutputLocation::Directory {
        path: "/out".to_owned(),
        display: "out".to_owned(),
        visibility: Visibility::Everyone,
    };
    JobSpec {
        name: "large".to_owned(),
        split_bytes: 1,
        ..JobSpec::new(inputs, steps, output)
    }
}

fn begin(state: &mut State) -> WorkerEpoch {
    let leader = LeaderRecord {
        node_id: NodeId(1),
        seat: Seat(0),
        client_address: String::new(),
    };
    let info = WorkerInfo {
        uid: "uid".to_owned(),
        address: String::new(),
        pid: 1,
        slots: 1_000,
        host: HostIdentity(String::new()),
        labels: BTreeMap::new(),
    };
    let applied = propose(
        state,
        vec![
            Command::OpenTerm {
                term: 1,
                cluster: ClusterId(1),
                leader,
            },
            Command::SubmitJob {
                key: "key".to_owned(),
                spec: spec(),
            },
            Command::RegisterWorker {
                info,
                crashed: Vec::new(),
            },
        ],
    );
    match applied.replies.last() {
        Some(Reply::Registered(worker)) => *worker,
        other => panic!("not registered: {other:?}"),
    }
}

fn grant(state: &mut State, worker: WorkerEpoch, tasks: &[AttemptId]) {
    let grants = tasks
        .iter()
        .map(|attempt| Grant {
            task: attempt.task,
            worker,
            backup: false,
        })
        .collect();
    let applied = propose(state, vec![Command::AssignAttempts { term: 1, grants }]);
    let Some(Reply::Assigned(answers)) = applied.replies.first() else {
        panic!("refused: {:?}", applied.replies);
    };
    assert!(answers.iter().all(Result::is_ok), "{answers:?}");
}

fn plan(state: &mut State, worker: WorkerEpoch) {
    let planning = attempt(TaskKind::Plan, 0);
    grant(state, worker, &[planning]);
    let mut crc32c = 0;
    let chunks = TASKS / SPLITS_PER_CHUNK;
    for chunk in 0..chunks {
        let first = chunk * SPLITS_PER_CHUNK;
        let file = InputFile {
            header: Vec::new(),
            path: "/in".to_owned(),
            display: "in".to_owned(),
            bytes: u64::from(TASKS),
            origin: InputOrigin::FileSystem { modified_ns: 0 },
            sample: None,
        };
        let content = PlanChunk {
            files: (chunk == 0).then_some(file).into_iter().collect(),
            splits: (first..first + SPLITS_PER_CHUNK)
                .map(|split| SplitRange {
                    file: 0,
                    offset: u64::from(split),
                    bytes: 1,
                })
                .collect(),
        };
        checksum(&mut crc32c, &content);
        let append = Command::AppendPlan {
            attempt: planning,
            worker,
            chunk,
            content,
        };
        assert_eq!(propose(state, vec![append]).replies, [Reply::Done]);
    }
    let seal = Outcome::Planned {
        chunks,
        files: 1,
        splits: TASKS,
        crc32c,
        replaces: None,
        findings: Default::default(),
    };
    propose(state, vec![finish(planning, worker, seal)]);
}

fn finish(attempt: AttemptId, worker: WorkerEpoch, outcome: Outcome) -> Command {
    Command::FinishAttempt {
        attempt,
        worker,
        outcome,
        run: Default::default(),
    }
}

#[test]
fn task_of_a_large_job_costs_64_bytes_and_one_for_each_partition() {
    let mut state = State::new();
    let worker = begin(&mut state);
    plan(&mut state, worker);
    let maps: Vec<AttemptId> = (0..TASKS)
        .map(|index| attempt(TaskKind::Map, index))
        .collect();
    let mapped = Outcome::Mapped {
        digest: MapDigest::Deterministic,
        log: None,
        segments: vec![SizeCode(200); REDUCERS as usize],
        counters: BTreeMap::new(),
        skipped: Vec::new(),
    };
    for batch in maps.chunks(1_000) {
        grant(&mut state, worker, batch);
        let outcomes = batch.iter().map(|map| finish(*map, worker, mapped.clone()));
        propose(&mut state, outcomes.collect());
    }
    let view = vivat_core::view::job(&state, JobId(1), &vivat_core::LivenessView::default());
    assert_eq!(view.unwrap().map.completed, TASKS);

    let began = Instant::now();
    let mut attempts = AttemptTimes::default();
    let mut reader = AttemptReader::default();
    let mut steps = 1;
    while reader.read_more(&state, JobId(1), |span| attempts.push(&span)) == Step::More {
        steps += 1;
    }
    assert_eq!(steps, 10, "a million attempts are not read in one go");
    let read = began.elapsed();
    let facts = vivat_core::view::facts(&state, JobId(1), 0).unwrap();
    let end_ms = facts.end_ms.expect("the job has not ended");
    let summary = attempts.summary(&facts.slots, end_ms, 120, 10);
    println!(
        "attempts read in {read:?}, summarised after {:?}",
        began.elapsed()
    );
    assert_eq!(summary.attempts, TASKS + 1);
    assert_eq!(summary.slowest.len(), 10);
    let mut sizes = PartitionSizes::default();
    let mut steps = 1;
    while sizes.read_more(&state, JobId(1)) {
        steps += 1;
    }
    // Eight million segments are not added up in one go.
    assert!((8..=9).contains(&steps), "{steps} steps");
    let sum = SizeCode(200).bytes() * u64::from(TASKS);
    assert_eq!(sizes.into_bytes(), vec![sum; REDUCERS as usize]);

    read_while_the_job_ends(&state);

    let bytes_max = u64::from(TASKS) * BYTES_PER_TASK_MAX;
    let memory_bytes = state.task_memory_bytes(JobId(1));
    assert!(memory_bytes <= bytes_max, "{memory_bytes} bytes of memory");
    // Apart from the columns, a snapshot only has a few names and the workers.
    let snapshot = snapshot::encode(&state);
    assert!(
        snapshot.len() as u64 <= bytes_max,
        "{} bytes of snapshot",
        snapshot.len()
    );
    println!(
        "{memory_bytes} bytes of memory, {} of snapshot",
        snapshot.len()
    );
    assert_eq!(snapshot::decode(&snapshot).unwrap(), state);
}

/// Checks that a reader begins anew if the job ends between two steps.
fn read_while_the_job_ends(state: &State) {
    let mut reader = AttemptReader::default();
    assert_eq!(reader.read_more(state, JobId(1), |_| ()), Step::More);
    let mut ended = state.clone();
    propose(&mut ended, vec![Command::CancelJob { job: JobId(1) }]);
    assert_eq!(reader.read_more(&ended, JobId(1), |_| ()), Step::Again);
    let mut rows = 0;
    let last = reader.read_more(&ended, JobId(1), |_| rows += 1);
    assert_eq!((last, rows), (Step::Done, TIMELINE_ROWS_MAX));
}

#[test]
fn jobs_are_found_among_ten_thousand() {
    let mut state = State::new();
    begin(&mut state);
    for number in 0..10_000 {
        let spec = JobSpec {
            name: format!("job {}", number % 100),
            ..spec()
        };
        let key = number.to_string();
        propose(&mut state, vec![Command::SubmitJob { key, spec }]);
    }
    let find = |query: &JobQuery| {
        let began = Instant::now();
        let nobody = vivat_core::LivenessView::default();
        let found = vivat_core::view::TextSearch::new(&query.filter.text).find_jobs(
            &state,
            &nobody,
            &Caller::Local,
            query,
            100,
        );
        println!(
            "{:?} {:?}: {:?}",
            query.order,
            query.filter,
            began.elapsed()
        );
        found
    };
    for order in JobOrder::ALL {
        let query = JobQuery {
            filter: JobFilter {
                text: "JOB 7".to_owned(),
                states: vec![JobState::Queued],
                ..JobFilter::default()
            },
            order,
            from: 1_050,
            ..JobQuery::default()
        };
        let found = find(&query);
        // `job 7` and `job 70` to `job 79`, a hundred of each.
        assert_eq!((found.matching, found.total), (1_100, 10_001));
        assert_eq!(found.jobs.len(), 50);
    }
    let newest = find(&JobQuery::default());
    assert_eq!(newest.jobs[0].job_id, JobId(10_001));
    let oldest = find(&JobQuery {
        ascending: true,
        ..JobQuery::default()
    });
    assert_eq!(oldest.jobs[0].job_id, JobId(1));
}

#[test]
fn clone_of_a_large_job_shares_its_tasks_until_one_is_written() {
    let mut state = State::new();
    let worker = begin(&mut state);
    plan(&mut state, worker);
    let clone = state.clone();
    let before = clone.whole_hash();
    grant(&mut state, worker, &[attempt(TaskKind::Map, 0)]);
    assert_eq!(clone.whole_hash(), before, "the clone saw a later command");
    assert_ne!(state.whole_hash(), before);
}

#[test]
fn mark_of_a_job_changes_when_something_is_written_to_the_job_and_not_before() {
    let mut state = State::new();
    let worker = begin(&mut state);
    let mark = |state: &State| JobMark::new(state, JobId(1)).unwrap();
    let submitted = mark(&state);
    propose(&mut state, Vec::new());
    assert_eq!(mark(&state), submitted);
    grant(&mut state, worker, &[attempt(TaskKind::Plan, 0)]);
    let granted = mark(&state);
    assert_ne!(granted, submitted);
    // A snapshot copies the state while the job is written to.
    let copy = state.clone();
    assert_eq!(mark(&copy), granted);
    propose(&mut state, vec![Command::CancelJob { job: JobId(1) }]);
    assert_ne!(mark(&state), granted);
    assert_eq!(mark(&copy), granted);
    assert!(mark(&state).has_ended() && !granted.has_ended());
}

#[test]
fn pages_of_a_sorted_list_make_up_the_whole_list() {
    let mut state = State::new();
    begin(&mut state);
    for number in 0..300 {
        let spec = JobSpec {
            name: format!("job {}", number * 31 % 7),
            ..spec()
        };
        let key = number.to_string();
        propose(&mut state, vec![Command::SubmitJob { key, spec }]);
    }
    let nobody = vivat_core::LivenessView::default();
    for (order, ascending) in JobOrder::ALL
        .into_iter()
        .flat_map(|it| [(it, false), (it, true)])
    {
        let page = |from: u32, limit: usize| {
            let query = JobQuery {
                order,
                ascending,
                from,
                ..JobQuery::default()
            };
            let found = vivat_core::view::TextSearch::new(&query.filter.text).find_jobs(
                &state,
                &nobody,
                &Caller::Local,
                &query,
                limit,
            );
            let rows = found.jobs.into_iter().map(|job| (job.name, job.job_id));
            rows.collect::<Vec<_>>()
        };
        let whole = page(0, 1_000);
        assert_eq!(whole.len(), 301);
        let pages = (0..6).flat_map(|number| page(number * 64, 64));
        assert_eq!(pages.collect::<Vec<_>>(), whole, "{order} {ascending}");
        let mut sorted = whole.clone();
        match order {
            JobOrder::Name => sorted.sort(),
            // All have the same state, owner, program and number of tasks.
            JobOrder::Submitted
            | JobOrder::State
            | JobOrder::Owner
            | JobOrder::Program
            | JobOrder::Maps
            | JobOrder::Reduces
            | JobOrder::Granted => sorted.sort_by_key(|(_, job)| *job),
            JobOrder::Duration => sorted.sort_by_key(|(_, job)| std::cmp::Reverse(*job)),
        }
        if !ascending {
            sorted.reverse();
        }
        assert_eq!(whole, sorted, "{order} {ascending}");
    }
}
