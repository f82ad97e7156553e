//! Clients that submit, repeat, cancel and read small jobs while faults happen. They
//! record every attempt at every call. At the end, this history must be linearizable
//! (S1, S3, S5, S10, S11).

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use futures_util::future::join_all;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};
use vivat_client::LeaderClient;
use vivat_proto::error::detail_of;
use vivat_proto::v1;
use vivat_proto::v1::error_detail::Kind;
use vivat_shared::job::{InputPattern, JobSpec, OutputLocation, Policy, StepSpec, Visibility};
use vivat_shared::view::{JobState, JobView};
use vivat_testkit::dice::Dice;
use vivat_testkit::linearize::{self, JobAnswer, JobOp, JobQueue, Recorder, Seen};

use crate::home::{FEW_WORDS, Home};

const CLIENTS: u64 = 3;
const BUDGET: Duration = Duration::from_secs(10);
const PER_TRY: Duration = Duration::from_secs(2);
/// Pause between two calls of a client, in milliseconds.
const PAUSE_MS: (u64, u64) = (20, 400);
/// Clients ask only about this many recent jobs, because the time to check the history
/// grows with the number of calls about one job.
const RECENT: usize = 6;
/// Maximum number of attempts to read a job's final state.
const LAST_TRIES: u32 = 100;

type History = Recorder<JobOp, JobAnswer>;

/// State that the clients share.
#[derive(Default)]
struct Board {
    history: History,
    recent: Mutex<VecDeque<u64>>,
    stop: AtomicBool,
}

/// The running clients.
pub struct Clients {
    board: Arc<Board>,
    thread: JoinHandle<Vec<String>>,
}

impl Clients {
    /// Starts the clients.
    pub fn start(home: &Home, chapter: u64, seed: u64) -> Self {
        let board = Arc::new(Board::default());
        let (shared, home) = (Arc::clone(&board), home.clone());
        let thread = thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .expect("a runtime can be made");
            let client = |number| Client {
                number,
                chapter,
                leader: home.client(),
                dice: Dice::new(seed ^ (number << 32) ^ (chapter << 40)),
                board: Arc::clone(&shared),
                keys: Vec::new(),
            };
            let clients = async { join_all((0..CLIENTS).map(|it| client(it).run())).await };
            runtime.block_on(clients).concat()
        });
        Self { board, thread }
    }

    /// Stops the clients, reads the final state of every job, and checks the history.
    pub fn finish(self, home: &Home) {
        self.board.stop.store(true, Ordering::Relaxed);
        let keys = self.thread.join().expect("clients do not fail");
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("a runtime can be made");
        runtime.block_on(async {
            let last = Client {
                number: CLIENTS,
                chapter: 0,
                leader: home.client(),
                dice: Dice::new(0),
                board: Arc::clone(&self.board),
                keys: Vec::new(),
            };
            for key in &keys {
                last.await_end(key).await;
            }
        });
        let history = self.board.history.take();
        let share = history.answered_share();
        match linearize::check(&JobQueue, &history, linearize::STEPS_MAX) {
            Ok(checked) => println!(
                "chaos: {} calls about {} jobs, {:.0} % answered, linearizable",
                checked.operations,
                keys.len(),
                share * 100.0
            ),
            Err(error) => panic!("the answers to clients contradict each other: {error}"),
        }
        assert!(!keys.is_empty(), "no client submitted a job");
    }
}

struct Client {
    number: u64,
    chapter: u64,
    leader: LeaderClient,
    dice: Dice,
    board: Arc<Board>,
    keys: Vec<String>,
}

impl Client {
    async fn run(mut self) -> Vec<String> {
        while !self.board.stop.load(Ordering::Relaxed) {
            self.act().await;
            let pause = self.dice.between(PAUSE_MS.0, PAUSE_MS.1);
            tokio::time::sleep(Duration::from_millis(pause)).await;
        }
        self.keys
    }

    async fn act(&mut self) {
        match self.dice.up_to(9) {
            0 => {
                let key = format!("small-{}-{}-{}", self.chapter, self.number, self.keys.len());
                self.keys.push(key.clone());
                self.submit(&key).await;
            }
            1 => {
                if let Some(key) = self.keys.last().cloned() {
                    self.submit(&key).await;
                }
            }
            2 => {
                if let Some(id) = self.some_job() {
                    self.cancel(id).await;
                }
            }
            _ => {
                if let Some(id) = self.some_job() {
                    self.get(id).await;
                }
            }
        }
    }

    /// Returns a random recent job of any client.
    fn some_job(&mut self) -> Option<u64> {
        let recent = self.board.recent.lock();
        let recent = recent.unwrap_or_else(PoisonError::into_inner);
        let recent: Vec<u64> = recent.iter().copied().collect();
        self.dice.pick(&recent).copied()
    }

    /// Waits until the job of this key has ended.
    async fn await_end(&self, key: &str) {
        for _ in 0..LAST_TRIES {
            if let Some(id) = self.submit(key).await
                && let Some(view) = self.get(id).await
                && view.state.is_final()
            {
                return;
            }
            tokio::time::sleep(Duration::from_millis(PAUSE_MS.1)).await;
        }
        panic!("the job of {key} does not end");
    }

    async fn submit(&self, key: &str) -> Option<u64> {
        let request = v1::SubmitJobRequest {
            key: key.to_owned(),
            spec: Some(spec(key).into()),
            submission: None,
            details: Vec::new(),
        };
        let op = JobOp::Submit {
            key: key.to_owned(),
        };
        let ask = |channel| {
            let request = timed(request.clone());
            async move { vivat_client::job_service(channel).submit_job(request).await }
        };
        let answer = |answer: &v1::SubmitJobResponse| match answer.created {
            true => JobAnswer::Created(answer.job),
            false => JobAnswer::Existing(answer.job),
        };
        let id = self.call(op, ask, answer).await?.job;
        let recent = self.board.recent.lock();
        let mut recent = recent.unwrap_or_else(PoisonError::into_inner);
        if !recent.contains(&id) {
            recent.push_back(id);
        }
        if recent.len() > RECENT {
            recent.pop_front();
        }
        Some(id)
    }

    async fn get(&self, id: u64) -> Option<JobView> {
        let ask = |channel| async move {
            let request = timed(v1::GetJobRequest { job: id });
            vivat_client::job_service(channel).get_job(request).await
        };
        let answer = |answer: &v1::GetJobResponse| match view(answer) {
            Some(view) => JobAnswer::State(seen(view.state)),
            None => JobAnswer::NotFound,
        };
        view(&self.call(JobOp::Get { id }, ask, answer).await?)
    }

    async fn cancel(&self, id: u64) {
        let ask = |channel| async move {
            let request = timed(v1::CancelJobRequest { job: id });
            vivat_client::job_service(channel).cancel_job(request).await
        };
        let cancelled = |_: &v1::CancelJobResponse| JobAnswer::Cancelled;
        self.call(JobOp::Cancel { id }, ask, cancelled).await;
    }

    /// Calls the leader. Each attempt is recorded as a separate operation, because an
    /// attempt without an answer may have taken effect.
    async fn call<T, F, Fut>(
        &self,
        op: JobOp,
        ask: F,
        answer: impl Fn(&T) -> JobAnswer,
    ) -> Option<T>
    where
        F: Fn(Channel) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let history = &self.board.history;
        let tried = self.leader.call(BUDGET, PER_TRY, |channel| {
            let call = history.invoke(self.number, op.clone());
            let (asked, answer) = (ask(channel), &answer);
            async move {
                let outcome = asked.await.map(Response::into_inner);
                let told = match &outcome {
                    Ok(value) => Some(answer(value)),
                    Err(status) => refusal(status),
                };
                if let Some(told) = told {
                    history.complete(call, told);
                }
                outcome
            }
        });
        tried.await.ok()
    }
}

fn timed<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(PER_TRY);
    request
}

fn view(answer: &v1::GetJobResponse) -> Option<JobView> {
    answer.job.clone()?.try_into().ok()
}

/// Returns the recorded answer for a refusal that says something about the job.
fn refusal(status: &Status) -> Option<JobAnswer> {
    match detail_of(status)? {
        Kind::TooLate(_) | Kind::JobEnded(_) => Some(JobAnswer::TooLate),
        Kind::UnknownJob(_) => Some(JobAnswer::NotFound),
        _other => None,
    }
}

fn seen(state: JobState) -> Seen {
    match state {
        JobState::Queued => Seen::Queued,
        JobState::Running => Seen::Running,
        JobState::Succeeded => Seen::Succeeded,
        JobState::Failed => Seen::Failed,
        JobState::Cancelled => Seen::Cancelled,
    }
}

/// Returns the specification of the job with this key, which is always the same.
fn spec(key: &str) -> JobSpec {
    let input = format!("vivat://{FEW_WORDS}");
    let inputs = vec![InputPattern {
        path: input.clone(),
        display: input,
        visibility: Visibility::Everyone,
    }];
    let steps = vec![StepSpec::once("word-count", 1)];
    let output = OutputLocation::Dataset { name: None };
    JobSpec {
        name: key.to_owned(),
        split_bytes: 1 << 20,
        policy: Policy::LeastLoaded,
        speculation: false,
        ..JobSpec::new(inputs, steps, output)
    }
}
