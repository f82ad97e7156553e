//! The language of the scripts. Each line is a log entry or a query.
//!
//! A line that can't be read causes a panic that names it.

#![expect(
    clippy::unwrap_used,
    reason = "a script that cannot be read is a failed test"
)]

mod admission;
pub mod build;
mod data;
pub mod details;
mod faults;
mod leaving;
mod maps;
mod owner_limits;
mod render;
mod schedules;
mod seats;
mod secrets;
mod sharing;

use std::collections::BTreeMap;
use std::fmt::Write as _;

use vivat_core::command::{Command, Grant, HeldSegments, LeaderRecord, Proposal, encoding};
use vivat_core::state::{Objection, Observed};
use vivat_core::{AttemptLiveness, Level, LivenessView, State, WorkerLiveness};
use vivat_shared::attempt::{
    ClosedBroadcast, FetchFailure, Outcome, OutputIdentity, PlanChunk, PlanFindings,
};
use vivat_shared::ids::{
    AttemptId, ClusterId, Epoch, JobId, NodeId, Seat, SegmentId, TaskId, WorkerEpoch, WorkerId,
};
use vivat_shared::plan::checksum;
use vivat_shared::size_code::SizeCode;

use self::maps::{log_of, mapped};

pub use self::schedules::Periodic;

/// The state that a script works on, and the chunks that its workers sent.
#[derive(Default)]
pub struct Runner {
    state: State,
    watch: faults::LeaderWatch,
    now_ms: u64,
    age_ms: u64,
    chunks: BTreeMap<AttemptId, Vec<PlanChunk>>,
    /// The entries so far, as a log has them.
    pub entries: Vec<Vec<u8>>,
}

/// The words of a line: positional ones and `name=value` options.
struct Words<'a> {
    line: &'a str,
    positional: Vec<&'a str>,
    options: BTreeMap<&'a str, &'a str>,
}

impl<'a> Words<'a> {
    fn of(line: &'a str) -> Self {
        let (options, positional): (Vec<&str>, Vec<&str>) =
            line.split_whitespace().partition(|word| word.contains('='));
        Self {
            line,
            positional,
            options: options
                .into_iter()
                .filter_map(|word| word.split_once('='))
                .collect(),
        }
    }

    fn at(&self, position: usize) -> &'a str {
        self.positional
            .get(position)
            .unwrap_or_else(|| panic!("a word is missing: {}", self.line))
    }

    fn parse<T: std::str::FromStr>(&self, position: usize) -> T {
        self.value(self.at(position))
    }

    /// Reads the key of a job or dataset, in which `\0` stands for a NUL.
    fn key(&self, position: usize) -> String {
        self.at(position).replace(r"\0", "\0")
    }

    fn value<T: std::str::FromStr>(&self, text: &str) -> T {
        text.parse()
            .unwrap_or_else(|_| panic!("cannot read `{text}` in: {}", self.line))
    }

    fn option<T: std::str::FromStr>(&self, name: &str, default: T) -> T {
        self.options
            .get(name)
            .map_or(default, |text| self.value(text))
    }

    fn has(&self, word: &str) -> bool {
        self.positional.contains(&word)
    }
}

fn task(text: &str) -> TaskId {
    let attempt: AttemptId = format!("{text}.1").parse().unwrap();
    attempt.task
}

fn staged(words: &Words<'_>) -> Outcome {
    let identity = words
        .options
        .get("keys")
        .map(|keys| build::identity(keys, words.has("survey")));
    let findings = PlanFindings {
        fingerprint: words
            .options
            .get("fingerprint")
            .map(|text| words.value(text)),
        ..PlanFindings::default()
    };
    build::staged(
        words.at(3),
        identity,
        ClosedBroadcast::Inline(vec![7]),
        findings,
    )
}

fn sizes(text: &str) -> Vec<SizeCode> {
    text.split(',')
        .map(|size| SizeCode::of(size.parse().unwrap()))
        .collect()
}

impl Runner {
    /// Returns the current state.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Runs one line and returns its output.
    pub fn run(&mut self, line: &str) -> String {
        let words = Words::of(line);
        if let Some(answer) = self.answer(&words) {
            return answer;
        }
        if let Some(output) = self.run_fault(&words) {
            return output;
        }
        let command = admission::command(&words)
            .or_else(|| self.data_command(&words))
            .or_else(|| seats::command(&words, &self.state))
            .or_else(|| owner_limits::command(&words))
            .or_else(|| sharing::command(&words))
            .or_else(|| schedules::command(&words, &self.state))
            .or_else(|| self.announcement(&words))
            .unwrap_or_else(|| self.command(&words));
        let output = self.apply(&words, command.clone());
        if let Command::AppendPlan {
            attempt,
            chunk,
            content,
            ..
        } = command
        {
            let sent = self.chunks.entry(attempt).or_default();
            if output.contains(": done") && chunk as usize == sent.len() {
                sent.push(content);
            }
        }
        output
    }

    /// Applies a command. The option `by=client/submit/alice` sets its caller, and
    /// `typed=ann@laptop` describes the submitted job.
    fn apply(&mut self, words: &Words<'_>, command: Command) -> String {
        let before = self.state.clone();
        let index = self.state.applied_index() + 1;
        let proposal = Proposal {
            proposed_at_ms: self.now_ms,
            term: self.state.term(),
            age_ms: self.age_ms,
            commands: build::with_description(command, words.options.get("typed")),
            callers: words
                .options
                .get("by")
                .map(|caller| (0, words.value(caller)))
                .into_iter()
                .collect(),
        };
        self.entries
            .push(encoding::encode(&proposal, self.state.level()));
        let applied = vivat_core::apply(&mut self.state, index, &proposal);
        let mut violations = vivat_core::invariants::check(&self.state);
        violations.extend(vivat_core::invariants::check_step(&before, &self.state));
        assert!(violations.is_empty(), "{violations:#?}");
        self.watch.note(&self.state, &applied.events);
        let mut output = String::new();
        for reply in &applied.replies {
            writeln!(output, "{index}: {}", render::reply(reply)).unwrap();
        }
        for event in &applied.events {
            writeln!(output, "  {}", render::event(event)).unwrap();
        }
        output
    }

    /// Reads a worker such as `worker-1`, with its last epoch, or `worker-1@7`.
    fn worker(&self, text: &str) -> WorkerEpoch {
        let (worker, epoch) = text.split_once('@').unwrap_or((text, ""));
        let worker: WorkerId = worker.parse().unwrap();
        let epoch = if epoch.is_empty() {
            self.state
                .worker(worker)
                .map_or(Epoch(0), |known| known.epoch)
        } else {
            Epoch(epoch.parse().unwrap())
        };
        WorkerEpoch { worker, epoch }
    }

    #[expect(
        clippy::too_many_lines,
        reason = "a table: one place shows how every command is written"
    )]
    fn command(&self, words: &Words<'_>) -> Command {
        let term = words.option("term", self.state.term());
        match words.at(0) {
            "open" => Command::OpenTerm {
                term: words.parse(1),
                cluster: ClusterId(words.option("cluster", 7)),
                leader: LeaderRecord {
                    node_id: NodeId(1),
                    seat: Seat(0),
                    client_address: "127.0.0.1:1".to_owned(),
                },
            },
            "submit" => Command::SubmitJob {
                key: words.key(1),
                spec: build::spec(&words.options),
            },
            "cancel" => Command::CancelJob {
                job: words.parse(1),
            },
            "time-out" => Command::TimeOutJob {
                job: words.parse(1),
            },
            "raise-level" => Command::RaiseLevel {
                term,
                to: Level(words.parse(1)),
                needs: "0.2.0".to_owned(),
            },
            "forget" => Command::ForgetJob {
                job: words.parse(1),
            },
            "retry" => Command::RetryJob {
                key: words.at(1).to_owned(),
                job: words.parse(2),
            },
            "drop-tasks" => Command::DropKeptTasks {
                job: words.parse(1),
            },
            "move" => Command::MoveSegments {
                from: self.worker(words.at(1)),
                to: self.worker(words.at(2)),
                maps: words.positional[3..]
                    .iter()
                    .map(|it| words.value(it))
                    .collect(),
            },
            "give-up" => Command::GiveUpNotice {
                job: words.parse(1),
            },
            "register" => Command::RegisterWorker {
                info: build::info(words.at(1), &words.options),
                crashed: words
                    .options
                    .get("crashed")
                    .into_iter()
                    .flat_map(|list| list.split(','))
                    .map(|text| words.value(text))
                    .collect(),
            },
            "expire" => Command::ExpireWorker {
                worker: self.worker(words.at(1)),
                term,
                reason: "silent".to_owned(),
            },
            "leave" => leaving::command(self, words),
            "drain" => Command::DrainWorker {
                worker: words.parse(1),
                draining: words.at(2) == "on",
                deadline_ms: words.options.get("deadline").map(|ms| words.value(ms)),
            },
            "remove" => Command::RemoveWorker {
                worker: words.parse(1),
                with_blocks: words.has("with-blocks"),
            },
            "assign" | "back-up" => Command::AssignAttempts {
                term,
                grants: words.positional[2..]
                    .iter()
                    .map(|text| Grant {
                        task: task(text),
                        worker: self.worker(words.at(1)),
                        backup: words.at(0) == "back-up",
                    })
                    .collect(),
            },
            _ => self.report(words, term),
        }
    }

    /// Reads lines that workers send, and the results of probes.
    fn report(&self, words: &Words<'_>, term: u64) -> Command {
        let worker = self.worker(words.at(1));
        let attempt: AttemptId = words.parse(2);
        let finish = |outcome| Command::FinishAttempt {
            attempt,
            worker,
            outcome,
            run: faults::with_faults(details::report(words.option("tells", 0)), words),
        };
        match words.at(0) {
            "chunk" => Command::AppendPlan {
                attempt,
                worker,
                chunk: words.parse(3),
                content: with_sample(self.chunk(words), words),
            },
            "planned" => finish(self.seal(attempt, words)),
            "staged" => finish(staged(words)),
            "outdated" => finish(Outcome::Outdated {
                reason: words.positional[3..].join(" "),
            }),
            "mapped" => finish(mapped(words)),
            "reduced" => finish(build::reduced(
                words.option("bytes", 10),
                self.output_blocks(attempt, words),
            )),
            "closed" => finish(build::closed(
                self.closed_broadcast(attempt, words),
                words.has("again"),
                words.options.get("error"),
            )),
            "committed" => finish(Outcome::Committed),
            "failed" => finish(build::failed(words.at(3), log_of(attempt, &words.options))),
            "told" => finish(Outcome::Notified),
            "killed" => finish(Outcome::Killed),
            "handed-back" => finish(Outcome::HandedBack),
            "restore" => Command::RestoreSegments {
                worker,
                held: vec![HeldSegments {
                    attempt,
                    segments: sizes(words.at(3)),
                }],
            },
            "unreachable" => Command::ReportFetchFailure {
                worker,
                failure: FetchFailure {
                    reducer: attempt,
                    segment: SegmentId {
                        attempt: words.parse(3),
                        partition: words.option("partition", attempt.task.index),
                    },
                    holder: self.worker(words.at(4)),
                    gone: words.has("gone"),
                },
            },
            "judge" => Command::JudgeSegment {
                term,
                map: attempt,
                holder: worker,
                healthy: words.at(3) == "healthy",
            },
            _ => panic!("unknown command: {}", words.line),
        }
    }

    fn seal(&self, attempt: AttemptId, words: &Words<'_>) -> Outcome {
        let chunks = self.chunks.get(&attempt).map_or(&[][..], Vec::as_slice);
        let mut crc32c = 0;
        for chunk in chunks {
            checksum(&mut crc32c, chunk);
        }
        let count = |len: fn(&PlanChunk) -> usize| {
            u32::try_from(chunks.iter().map(len).sum::<usize>()).unwrap()
        };
        Outcome::Planned {
            chunks: count(|_| 1),
            files: count(|chunk| chunk.files.len()),
            splits: count(|chunk| chunk.splits.len()),
            crc32c: crc32c ^ u32::from(words.has("wrong")),
            replaces: words.has("replacing").then(|| OutputIdentity::from_hash(7)),
            findings: PlanFindings {
                fingerprint: words.options.get("fingerprint").map(|it| words.value(it)),
                staging_is_new: words.has("new-staging"),
                hidden_inputs: 0,
            },
        }
    }

    /// Answers queries, which don't change the state.
    fn answer(&mut self, words: &Words<'_>) -> Option<String> {
        let state = &self.state;
        let text = match words.at(0) {
            "now" => {
                self.now_ms = words.parse(1);
                self.age_ms = self.now_ms;
                String::new()
            }
            "clock" => {
                self.now_ms = words.parse(1);
                String::new()
            }
            "restart" => {
                let bytes = vivat_core::snapshot::encode(&self.state);
                let decoded = vivat_core::snapshot::decode(&bytes).unwrap();
                assert_eq!(decoded, self.state);
                self.state = decoded;
                String::new()
            }
            "show" => render::job(&vivat_core::view::job(
                state,
                words.parse(1),
                &self.liveness(words),
            )?),
            "details" => details::render(state, words.parse(1))?,
            "why" => {
                vivat_core::view::explain(state, words.parse(1), &self.liveness(words)).join("\n")
            }
            "schedule" => {
                let limit = words.option("limit", 100);
                let grants = vivat_core::schedule(state, &self.liveness(words), self.age_ms, limit);
                render::grants(&grants)
            }
            "ahead" => self.ahead(words),
            "overtaken" => self.overtaken(words),
            "backups" | "queues" | "tasks-waiting" | "timeline" | "scores" => self.history(words),
            "files" | "handovers" => self.history(words),
            "duties" => render::duties(&vivat_core::duties::due(state, self.age_ms)),
            "reconcile" => {
                let held: Vec<AttemptId> = words.positional[2..]
                    .iter()
                    .map(|text| words.value(text))
                    .collect();
                let worker = self.worker(words.at(1));
                render::reconciliation(&vivat_core::reconcile(state, worker, &held))
            }
            "locations" => {
                let round = task(words.at(1)).round;
                render::locations(&vivat_core::locations(state, round, words.parse(2)))
            }
            "datasets" => render::datasets(state),
            "logs" => render::logs(&vivat_core::query::logs(state, words.parse(1), 0, 100)?.0),
            "values" => render::values(state),
            "admission" => render::admission(state, self.age_ms),
            "credits" => admission::credits(state),
            "workers" => render::workers(state),
            "seats" => seats::show(state),
            "shares" | "reads" => sharing::answer(state, words),
            "usage" => render::usage(state),
            "work" => format!(
                "{:?}",
                vivat_core::assignment(state, words.parse(1)).map(|given| given.work)
            ),
            _ => return None,
        };
        let text = text.trim_end();
        Some(if text.is_empty() {
            String::new()
        } else {
            format!("{text}\n")
        })
    }

    /// Answers queries that depend on the times in the log, or on what workers run and hold.
    fn history(&self, words: &Words<'_>) -> String {
        let state = &self.state;
        match words.at(0) {
            "backups" => {
                let seen = self.liveness(words);
                render::grants(&vivat_core::backups(state, &seen, self.age_ms))
            }
            "queues" => {
                let job: JobId = words.parse(1);
                let running = self.liveness(words).attempts.into_keys().collect();
                let counts = vivat_core::view::waiting_on_workers(state, &[job].into(), &running);
                let waiting = counts
                    .get(&job)
                    .copied()
                    .unwrap_or_default()
                    .of_current_round;
                format!("maps: {}, reduces: {}", waiting.maps, waiting.reduces)
            }
            "files" => format!("{:?}", vivat_core::job_files(state, words.parse(1))),
            "handovers" => render::handovers(state, words.option("turn", 0)),
            "tasks-waiting" => vivat_core::view::tasks_waiting(state).to_string(),
            "timeline" => {
                let from = words.option("from", 0);
                let limit = words.option("limit", 100);
                let page = vivat_core::view::timeline(state, words.parse(1), from, limit);
                page.map_or_else(String::new, |(spans, more)| render::spans(&spans, more))
            }
            _ => render::scores(state),
        }
    }

    /// Returns the grant that follows the reports of these reduces in the entry of the last one.
    fn ahead(&self, words: &Words<'_>) -> String {
        let reported: Vec<TaskId> = words.positional[1..].iter().map(|it| task(it)).collect();
        let (last, outcome) = (reported[reported.len() - 1], build::reduced(0, Vec::new()));
        let reported = reported.into_iter().collect();
        let next = vivat_core::next_control(&self.state, last, &outcome, &reported);
        let waiting = self.liveness(words);
        let grant = next.and_then(|next| vivat_core::grant_ahead(&self.state, &waiting, next));
        render::grants(grant.as_slice())
    }

    /// Takes the attempts beyond a worker's slots as those that it has not started.
    fn overtaken(&self, words: &Words<'_>) -> String {
        let holders = words.positional[1..].iter().map(|text| {
            let worker = self.state.worker(words.value(text)).unwrap();
            let attempts = worker.running.iter().copied();
            let waiting = attempts.skip(worker.info.slots as usize);
            (worker.current(), waiting.collect())
        });
        let holders: Vec<_> = holders.collect();
        render::overtaken(&vivat_core::overtaken(&self.state, &holders))
    }

    /// Reads what the leader knows about workers. `worker-1=2` has a pull for two attempts,
    /// `worker-1=2c` also has a free control slot, `worker-1=new` has not pulled yet, and
    /// `worker-1=rests` takes no work at this hour.
    /// `job-1.0.0.map-0.1=SINCE:FIRST:BYTES:MOVED` is an attempt in a slot. `watched=AGE` is the
    /// age when the leader began to watch.
    fn liveness(&self, words: &Words<'_>) -> LivenessView {
        let of = |start: &'static str| {
            let options = words.options.iter();
            options.filter(move |(name, _)| name.starts_with(start))
        };
        let resting = of("worker-")
            .filter(|(_, value)| ***value == *"rests")
            .map(|(name, _)| words.value(name));
        LivenessView {
            workers: of("worker-")
                .map(|(name, value)| {
                    let worker = self.worker(name);
                    let pulled = **value != *"new";
                    let has_pull = pulled && **value != *"rests";
                    let seen = WorkerLiveness {
                        epoch: worker.epoch,
                        want: if has_pull {
                            words.value(value.trim_end_matches('c'))
                        } else {
                            0
                        },
                        control_free: value.ends_with('c'),
                        pulled,
                    };
                    (worker.worker, seen)
                })
                .collect(),
            attempts: of("job-")
                .map(|(name, value)| {
                    let numbers: Vec<u64> =
                        value.split(':').map(|part| words.value(part)).collect();
                    let [since_age_ms, bytes_at_first, bytes, moved_age_ms] = numbers[..] else {
                        panic!("four numbers are needed: {value}");
                    };
                    let seen = AttemptLiveness {
                        since_age_ms,
                        bytes_at_first,
                        bytes,
                        moved_age_ms,
                    };
                    (words.value(name), seen)
                })
                .collect(),
            since_age_ms: words.option("watched", 0),
            observed: Observed::default().with(Objection::Resting, resting.collect()),
            still: self.watch.0.still(),
            readers: self.watch.0.readers(),
            ..LivenessView::default()
        }
    }
}

fn with_sample(mut chunk: PlanChunk, words: &Words<'_>) -> PlanChunk {
    for file in &mut chunk.files {
        file.sample = words
            .options
            .get("sample")
            .map(|sample| words.value(sample));
    }
    chunk
}
