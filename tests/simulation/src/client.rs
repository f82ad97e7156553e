//! Clients and an operator.
//!
//! Each client submits a job under an idempotency key until it gets an answer, and
//! sometimes submits it again afterwards. It asks for the job's state, and sometimes
//! cancels the job. The operator drains workers.

use std::collections::BTreeMap;

use vivat_core::command::Rejection;
use vivat_shared::ids::{JobId, WorkerId};
use vivat_shared::job::JobSpec;
use vivat_shared::view::JobState;

use crate::event::{
    CallId, Caller, ClientTimer, Event, MasterAt, Message, Request, Response, SubmissionAt,
};
use crate::evidence::Fact;
use crate::jobs;
use crate::leader::LEASE_MS;
use crate::recipe::{Fault, Feature};
use crate::restore;
use crate::world::World;

const CALL_TIMEOUT_MS: u64 = 1_500;
/// Time between two requests for a job's state.
const STATUS_MS: u64 = 3_000;
/// Time between two attempts to submit a job whose input dataset does not exist yet.
const DATA_MS: u64 = 400;
/// Time between two checks of whether the job is about to end.
const CLOSING_MS: u64 = 100;
/// How often a client repeats a submission that was answered, per thousand.
const REPEATS: u64 = 300;
const CANCELS: u64 = 150;
/// How often a client retries a job that did not succeed, per thousand.
const RETRIES: u64 = 600;
/// How often all workers are killed before the retry, per thousand. Then the data that
/// the job kept cannot be read.
const LONELY: u64 = 300;

/// What a pending call asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Asked {
    Submit,
    Cancel { retries: u32 },
    Retry,
    Status,
}

/// One job, from a client's point of view.
#[derive(Debug)]
pub struct Submission {
    pub key: String,
    pub spec: JobSpec,
    /// The job's id from the first answer. Later answers must return the same id (S5).
    pub job: Option<JobId>,
    /// True if it is submitted with the hash of a request.
    has_request: bool,
    /// True if the client will submit the job again after an answer.
    repeats: bool,
    cancels: bool,
    /// True if the client cancels as late as possible, and so sometimes too late.
    cancels_late: bool,
    /// True once the cancel was answered.
    cancel_answered: bool,
    /// True if the client will retry the job once if it does not succeed.
    retries: bool,
    /// True if all workers are killed before the retry.
    lonely: bool,
    calls: Vec<(CallId, Asked)>,
    target: MasterAt,
}

impl Submission {
    /// Returns true if the client has all its answers.
    pub fn is_settled(&self) -> bool {
        let cancelled = !self.cancels || self.cancel_answered;
        self.job.is_some() && !self.repeats && cancelled && !self.retries
    }
}

/// The operator who drains workers.
#[derive(Debug, Default)]
pub struct Operator {
    calls: Vec<(CallId, WorkerId, bool)>,
    /// The workers that are stopped once they may go, and since when the operator asks that.
    pub awaited: BTreeMap<WorkerId, u64>,
}

impl Operator {
    /// Returns true if no request about this worker is open.
    pub fn is_answered(&self, worker: WorkerId) -> bool {
        self.calls.iter().all(|(_, asked, _)| *asked != worker)
    }

    pub fn is_settled(&self) -> bool {
        self.calls.is_empty()
    }
}

impl World {
    /// Adds a client that submits a job after a delay.
    pub fn add_submission(&mut self, spec: JobSpec, delay_ms: u64) {
        let at = self.submissions.len();
        let submission = Submission {
            key: format!("key-{at}"),
            spec,
            job: None,
            has_request: self.recipe.has(Feature::Requests) && self.env.dice.chance(500),
            repeats: self.faulty && self.env.dice.chance(REPEATS),
            cancels: self.faulty && self.env.dice.chance(CANCELS),
            cancels_late: self.env.dice.chance(500),
            cancel_answered: false,
            retries: self.env.dice.chance(RETRIES),
            lonely: self.env.dice.chance(LONELY),
            calls: Vec::new(),
            target: self.env.dice.index(self.masters.len()),
        };
        self.submissions.push(submission);
        self.client_timer(delay_ms, at, ClientTimer::Submit);
    }

    /// Lets the clients go on after a restore. They submit the jobs again that it has forgotten.
    pub fn restart_clients(&mut self, last_job: u64) {
        for at in 0..self.submissions.len() {
            for (call, _) in self.submissions[at].calls.clone() {
                self.client_call_failed(at, call, None);
            }
            let submission = &mut self.submissions[at];
            if submission.job.take_if(|job| job.0 > last_job).is_some() {
                submission.cancel_answered = false;
                self.client_timer(1, at, ClientTimer::Submit);
            }
        }
    }

    fn client_timer(&mut self, delay_ms: u64, submission: SubmissionAt, timer: ClientTimer) {
        self.env
            .after(delay_ms, Event::Client { submission, timer });
    }

    pub fn on_client_timer(&mut self, at: SubmissionAt, timer: ClientTimer) {
        let submission = &self.submissions[at];
        match (timer, submission.job) {
            (ClientTimer::Submit, _) => {
                let key = submission.key.clone();
                let spec = Box::new(submission.spec.clone());
                let request = Request::Submit {
                    key,
                    spec,
                    has_request: submission.has_request,
                };
                self.ask(at, Asked::Submit, request);
            }
            (ClientTimer::Cancel, Some(job))
                if self.faulty && submission.cancels_late && !self.oracle.is_closing(job) =>
            {
                self.client_timer(CLOSING_MS, at, ClientTimer::Cancel);
            }
            (ClientTimer::Cancel, Some(job)) => {
                let retries = self.oracle.retries_of(job);
                self.ask(at, Asked::Cancel { retries }, Request::Cancel { job });
            }
            (ClientTimer::Status, Some(job)) => {
                self.ask(at, Asked::Status, Request::Status { job });
                if !self.is_finishing() {
                    self.client_timer(STATUS_MS, at, ClientTimer::Status);
                }
            }
            (ClientTimer::Retry, Some(job)) => self.retry(at, job),
            (ClientTimer::Cancel | ClientTimer::Status | ClientTimer::Retry, None) => {}
            (ClientTimer::Timeout { call }, _) => self.client_call_failed(at, call, None),
        }
    }

    /// Retries the job once it has ended without success.
    fn retry(&mut self, at: SubmissionAt, job: JobId) {
        let submission = &mut self.submissions[at];
        let end = self.oracle.end_of(job);
        let waits = submission.cancels && !submission.cancel_answered;
        match end {
            Some(JobState::Succeeded) => submission.retries = false,
            Some(_) if !waits && submission.retries => {
                if submission.lonely && self.oracle.has_closed_a_round(job) {
                    submission.lonely = false;
                    self.kill_all_machines(LEASE_MS + 3_000..=LEASE_MS + 6_000);
                    self.client_timer(LEASE_MS + 1_500, at, ClientTimer::Retry);
                    return;
                }
                let key = format!("retry-{}", submission.key);
                self.ask(at, Asked::Retry, Request::Retry { key, job });
            }
            Some(_) | None => {
                let delay_ms = self.env.dice.within(500..=4_000);
                self.client_timer(delay_ms, at, ClientTimer::Retry);
            }
        }
    }

    fn ask(&mut self, at: SubmissionAt, asked: Asked, body: Request) {
        self.calls += 1;
        let call = CallId(self.calls);
        let submission = &mut self.submissions[at];
        submission.calls.push((call, asked));
        let master = submission.target;
        self.client_timer(CALL_TIMEOUT_MS, at, ClientTimer::Timeout { call });
        let from = Caller::Client(at);
        self.env.send(Message::Request {
            call,
            from,
            master,
            body,
        });
    }

    fn client_call_failed(&mut self, at: SubmissionAt, call: CallId, hint: Option<MasterAt>) {
        let masters = self.masters.len();
        let Some(asked) = self.take_asked(at, call) else {
            return;
        };
        let submission = &mut self.submissions[at];
        submission.target = hint.unwrap_or((submission.target + 1) % masters);
        let again = match asked {
            Asked::Submit => ClientTimer::Submit,
            Asked::Cancel { .. } => ClientTimer::Cancel,
            Asked::Retry => ClientTimer::Retry,
            // The next request for the state is already scheduled.
            Asked::Status => return,
        };
        let pause_ms = self.env.dice.within(20..=150);
        self.client_timer(pause_ms, at, again);
    }

    fn take_asked(&mut self, at: SubmissionAt, call: CallId) -> Option<Asked> {
        let calls = &mut self.submissions[at].calls;
        let position = calls.iter().position(|(known, _)| *known == call)?;
        Some(calls.swap_remove(position).1)
    }

    pub fn on_client_response(&mut self, at: SubmissionAt, call: CallId, body: Response) {
        match body {
            Response::NotLeader { hint } => self.client_call_failed(at, call, hint),
            Response::Unknown => self.client_call_failed(at, call, None),
            Response::Job { job } => {
                if self.take_asked(at, call).is_some() {
                    self.acknowledged(at, job);
                }
            }
            // The input dataset does not exist yet.
            Response::Refused(Rejection::UnknownDatasetName(_)) => {
                if self.take_asked(at, call) == Some(Asked::Submit) {
                    self.client_timer(DATA_MS, at, ClientTimer::Submit);
                }
            }
            Response::View
            | Response::Done
            | Response::Refused(_)
            | Response::Stale
            | Response::Registered(_)
            | Response::Beat { .. }
            | Response::Delivery(_)
            | Response::Verdicts(_)
            | Response::Dataset { .. }
            | Response::MayGo
            | Response::Place(_)
            | Response::BlockOrders(_)
            | Response::Located { .. } => {
                let asked = self.take_asked(at, call);
                if let Some(Asked::Cancel { retries }) = asked {
                    self.cancel_answered(at, retries, &body);
                }
                if asked == Some(Asked::Retry) {
                    self.retry_answered(at, &body);
                }
                if asked == Some(Asked::Submit) {
                    self.oracle.refused_submission(at, &body);
                }
            }
        }
    }

    fn acknowledged(&mut self, at: SubmissionAt, job: JobId) {
        let submission = &mut self.submissions[at];
        self.oracle
            .acknowledged(&submission.key, &submission.spec, job);
        if submission.job.is_some() {
            submission.repeats = false;
            return;
        }
        submission.job = Some(job);
        let (repeats, cancels) = (submission.repeats, submission.cancels);
        self.env.say(|| format!("submission {at} is {job}"));
        // A random time seldom has a job that has not begun.
        if self.faulty && self.recipe.has_fault(Fault::BackUpOrRestore) && self.env.dice.chance(400)
        {
            restore::back_up(self);
        }
        if repeats {
            self.env.note(Fact::SubmissionRepeated);
            let delay_ms = self.env.dice.within(10..=20_000);
            self.client_timer(delay_ms, at, ClientTimer::Submit);
        }
        if cancels {
            let delay_ms = self.env.dice.within(1..=12_000);
            self.client_timer(delay_ms, at, ClientTimer::Cancel);
        }
        self.client_timer(STATUS_MS, at, ClientTimer::Status);
        if self.submissions[at].retries {
            self.client_timer(STATUS_MS, at, ClientTimer::Retry);
        }
    }

    /// Handles the answer to a retry. The log may refuse it only for a valid reason,
    /// such as lost data.
    fn retry_answered(&mut self, at: SubmissionAt, body: &Response) {
        let submission = &mut self.submissions[at];
        let Some(job) = submission.job else {
            return;
        };
        submission.retries = false;
        match body {
            Response::Done => self.env.note(Fact::JobRetried),
            Response::Refused(
                Rejection::NotRetryable { .. }
                | Rejection::DatasetExists { .. }
                | Rejection::UnknownJob(_),
            ) => {}
            other => self.oracle.refused_retry(job, other),
        }
    }

    fn cancel_answered(&mut self, at: SubmissionAt, retries: u32, body: &Response) {
        let submission = &mut self.submissions[at];
        submission.cancel_answered = true;
        let Some(job) = submission.job else {
            return;
        };
        let won = match body {
            Response::Done => true,
            Response::Refused(Rejection::TooLate(_)) => {
                self.env.note(Fact::CancelTooLate);
                false
            }
            Response::Refused(_)
            | Response::View
            | Response::Stale
            | Response::Registered(_)
            | Response::Beat { .. }
            | Response::Delivery(_)
            | Response::Verdicts(_)
            | Response::Located { .. }
            | Response::Dataset { .. }
            | Response::MayGo
            | Response::Place(_)
            | Response::BlockOrders(_)
            | Response::NotLeader { .. }
            | Response::Unknown
            | Response::Job { .. } => false,
        };
        self.oracle.cancel_answered(job, retries, won);
    }

    /// Drains a worker, or ends its draining.
    pub fn drain(&mut self, worker: WorkerId, draining: bool) {
        self.calls += 1;
        let call = CallId(self.calls);
        self.operator.calls.push((call, worker, draining));
        let master = self.env.dice.index(self.masters.len());
        self.env
            .after(CALL_TIMEOUT_MS, Event::OperatorTimeout { call });
        let deadline_ms = self.env.dice.below(3_000);
        let body = Request::Drain {
            worker,
            draining,
            deadline_ms: self.env.dice.chance(400).then_some(deadline_ms),
        };
        self.env.send(Message::Request {
            call,
            from: Caller::Operator,
            master,
            body,
        });
    }

    pub fn on_operator_timeout(&mut self, call: CallId) {
        let calls = &mut self.operator.calls;
        if let Some(position) = calls.iter().position(|(known, _, _)| *known == call) {
            let (_, worker, draining) = calls.swap_remove(position);
            self.drain(worker, draining);
        }
    }

    pub fn on_operator_response(&mut self, call: CallId, body: &Response) {
        // These two are tried again after their timeout.
        if !matches!(body, Response::NotLeader { .. } | Response::Unknown) {
            self.operator.calls.retain(|(known, _, _)| *known != call);
        }
    }

    /// Submits a last job after all faults have ended.
    pub fn submit_last(&mut self) {
        let number = self.submissions.len();
        let spec = jobs::last(number, self.recipe.has(Feature::Appends));
        self.add_submission(spec, 0);
    }
}
