//! Decodes the answer to a pull.
//!
//! A newer leader may grant work that this program cannot decode. Such an attempt is reported as
//! failed, with a cause that says so, and the task runs on another worker. Without that report the
//! leader would grant it here again and again.

use std::collections::{BTreeMap, HashMap};
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;
use vivat_engine::CancelFlag;
use vivat_files::remote::Requests;
use vivat_proto::convert::attempt::{assignment_from_wire, rounds_from_wire};
use vivat_proto::error::{WireError, required};
use vivat_proto::v1;
use vivat_shared::attempt::{AttemptFailure, Broadcast, Outcome};
use vivat_shared::cause::FailureCause;
use vivat_shared::identity::Name;
use vivat_shared::ids::{AttemptId, DatasetId, RoundId};
use vivat_shared::job::JobSpec;

use super::Registration;
use crate::held::{Grant, ShortWork, Tickets};

/// The grants of one answer.
#[derive(Debug, Default)]
pub(super) struct Granted {
    /// Grants to add to the held set.
    pub(super) grants: Vec<Arc<Grant>>,
    /// Grants that cannot be decoded, with the outcomes to report for them.
    pub(super) refused: Vec<(AttemptId, Outcome)>,
    /// The id of some attempt could not be decoded, so it cannot even be refused.
    pub(super) has_nameless: bool,
}

/// The rounds, jobs and tickets that come with the assignments in the answer to a pull.
#[derive(Debug)]
pub(super) struct PullContext {
    rounds: BTreeMap<RoundId, Broadcast>,
    /// Rounds that could not be decoded, by job, step and round.
    unread_rounds: HashMap<(u64, u32, u32), WireError>,
    jobs: HashMap<u64, Result<JobContext, WireError>>,
    tickets: Arc<Tickets>,
}

#[derive(Debug)]
struct JobContext {
    spec: Arc<JobSpec>,
    owner: Option<Name>,
    is_for_admin: bool,
    side_datasets: Arc<[Option<DatasetId>]>,
    retries: u32,
    short: Option<ShortWork>,
}

impl PullContext {
    /// Takes the context out of an answer.
    pub(super) fn read(answer: &mut v1::PullAttemptsResponse) -> Self {
        let tickets = take(&mut answer.tickets).into_iter();
        let tickets = tickets.map(|told| (DatasetId(told.dataset), told.ticket));
        let mut told = Self {
            rounds: BTreeMap::new(),
            unread_rounds: HashMap::new(),
            jobs: HashMap::new(),
            tickets: Arc::new(tickets.collect()),
        };
        for round in take(&mut answer.rounds) {
            let id = (round.job, round.step, round.round);
            match rounds_from_wire(vec![round]) {
                Ok(read) => told.rounds.extend(read),
                Err(error) => drop(told.unread_rounds.insert(id, error)),
            }
        }
        let dataset = |id| (id != 0).then_some(DatasetId(id));
        for (job, spec) in take(&mut answer.specs) {
            let datasets = answer
                .side_datasets
                .remove(&job)
                .unwrap_or_default()
                .datasets;
            let read = JobSpec::try_from(spec).map(|spec| JobContext {
                spec: Arc::new(spec),
                owner: answer.owners.get(&job).and_then(|owner| owner.parse().ok()),
                is_for_admin: answer.admin_jobs.contains(&job),
                side_datasets: datasets.into_iter().map(dataset).collect(),
                retries: answer.retries.get(&job).copied().unwrap_or(0),
                short: answer.short_jobs.get(&job).map(|short| {
                    if short.may_repeat {
                        ShortWork::Repeatable
                    } else {
                        ShortWork::Unrepeatable
                    }
                }),
            });
            told.jobs.insert(job, read);
        }
        told
    }

    pub(super) fn grants(
        &self,
        registration: Registration,
        assignments: Vec<v1::Assignment>,
    ) -> Granted {
        let mut granted = Granted::default();
        for assignment in assignments {
            let attempt = assignment
                .attempt
                .and_then(|id| AttemptId::try_from(id).ok());
            let error = match self.grant(registration, assignment) {
                Ok(grant) => {
                    granted.grants.push(Arc::new(grant));
                    continue;
                }
                Err(error) => error,
            };
            let named = attempt.map_or_else(String::new, |attempt| attempt.to_string());
            tracing::error!(attempt = named, error = %error, "cannot read an assignment");
            match attempt {
                Some(attempt) => granted.refused.push((attempt, refusal(&error))),
                None => granted.has_nameless = true,
            }
        }
        granted
    }

    fn grant(
        &self,
        registration: Registration,
        assignment: v1::Assignment,
    ) -> Result<Grant, WireError> {
        let id = required(assignment.attempt, "attempt")?;
        if let Some(error) = self.unread_rounds.get(&(id.job, id.step, id.round)) {
            return Err(error.clone());
        }
        let job = required(self.jobs.get(&id.job), "specs")?;
        let job = job.as_ref().map_err(Clone::clone)?;
        let waited = Duration::from_millis(assignment.waited_ms.into());
        let assignment = assignment_from_wire(assignment, &self.rounds)?;
        Ok(Grant {
            attempt: assignment.attempt,
            work: assignment.work,
            details: assignment.details,
            report: Default::default(),
            spec: job.spec.clone(),
            owner: job.owner.clone(),
            is_for_admin: job.is_for_admin,
            side_datasets: job.side_datasets.clone(),
            retries: job.retries,
            short: job.short,
            began_in_spare: false.into(),
            awaits_input: false.into(),
            tickets: self.tickets.clone(),
            worker: registration.worker,
            cluster: registration.cluster,
            waited,
            leader_waits: Default::default(),
            requests: Arc::new(if assignment.attempt.number > 1 {
                Requests::for_retry()
            } else {
                Requests::default()
            }),
            progress: Arc::default(),
            activity: Arc::default(),
            status: Arc::default(),
            log_end: Arc::default(),
            read_ahead: Default::default(),
            input: Default::default(),
            cancel: CancelFlag::default(),
            stopped: CancellationToken::new(),
        })
    }
}

fn refusal(error: &WireError) -> Outcome {
    Outcome::Failed(AttemptFailure {
        cause: FailureCause::Refused {
            detail: format!("its vivat is older than the masters' and cannot read this: {error}"),
        },
        input: None,
        output_tail: String::new(),
        log: None,
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use vivat_shared::ids::{ClusterId, Epoch, WorkerEpoch, WorkerId};

    use super::*;

    const REGISTRATION: Registration = Registration {
        worker: WorkerEpoch {
            worker: WorkerId(1),
            epoch: Epoch(1),
        },
        cluster: ClusterId(1),
        heartbeat: Duration::from_secs(1),
    };
    /// An enum number that this release does not know.
    const LATER: i32 = 999;

    fn spec() -> v1::JobSpec {
        v1::JobSpec {
            format: v1::Format::Text.into(),
            policy: v1::Policy::Locality.into(),
            output: Some(v1::job_spec::Output::OutputObjects("s3://b/o".to_owned())),
            ..v1::JobSpec::default()
        }
    }

    fn reduce(attempt: &str) -> v1::Assignment {
        let attempt: AttemptId = attempt.parse().unwrap();
        v1::Assignment {
            waited_ms: 0,
            details: Vec::new(),
            attempt: Some(attempt.into()),
            work: Some(v1::assignment::Work::Reduce(v1::ReduceWork::default())),
        }
    }

    #[test]
    fn what_only_a_newer_worker_can_read_is_refused_and_the_rest_is_taken_in() {
        let later_policy = v1::JobSpec {
            policy: LATER,
            ..spec()
        };
        // A variant that this release does not know arrives as `None`.
        let later_broadcast = v1::RoundContext {
            job: 3,
            ..v1::RoundContext::default()
        };
        let specs = HashMap::from([(1, spec()), (2, later_policy), (3, spec())]);
        let told = PullContext::read(&mut v1::PullAttemptsResponse {
            rounds: vec![later_broadcast],
            specs,
            ..v1::PullAttemptsResponse::default()
        });
        let later_work = v1::Assignment {
            work: None,
            ..reduce("job-1.0.0.reduce-1.1")
        };
        let granted = told.grants(
            REGISTRATION,
            vec![
                later_work,
                reduce("job-2.0.0.reduce-0.1"),
                reduce("job-3.0.0.reduce-0.1"),
                reduce("job-1.0.0.reduce-0.1"),
            ],
        );
        let taken_in: Vec<String> = granted
            .grants
            .iter()
            .map(|it| it.attempt.to_string())
            .collect();
        assert_eq!(taken_in, ["job-1.0.0.reduce-0.1"]);
        let causes = granted
            .refused
            .iter()
            .map(|(attempt, outcome)| match outcome {
                Outcome::Failed(failure) => format!("{attempt}: {}", failure.cause),
                outcome => panic!("{outcome:?}"),
            });
        let causes: Vec<String> = causes.collect();
        for (cause, (attempt, field)) in causes.iter().zip([
            ("job-1.0.0.reduce-1.1", "`work`"),
            ("job-2.0.0.reduce-0.1", "`policy`"),
            ("job-3.0.0.reduce-0.1", "`broadcast`"),
        ]) {
            assert!(cause.starts_with(attempt), "{cause}");
            assert!(cause.contains("older than the masters'"), "{cause}");
            assert!(cause.contains(field), "{cause}");
        }
        assert_eq!((causes.len(), granted.has_nameless), (3, false));
    }

    #[test]
    fn attempt_of_a_kind_that_is_not_known_cannot_be_refused_and_is_told_of() {
        let specs = HashMap::from([(1, spec())]);
        let told = PullContext::read(&mut v1::PullAttemptsResponse {
            specs,
            ..v1::PullAttemptsResponse::default()
        });
        let mut later = reduce("job-1.0.0.reduce-0.1");
        later.attempt.as_mut().unwrap().kind = LATER;
        let granted = told.grants(REGISTRATION, vec![later]);
        assert!(granted.has_nameless);
        assert!(granted.grants.is_empty() && granted.refused.is_empty());
    }
}
