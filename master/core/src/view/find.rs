//! Filters, sorts and paginates the list of jobs.

use vivat_shared::caller::Caller;
use vivat_shared::failed_inputs::lacks_inputs;
use vivat_shared::identity::Name;
use vivat_shared::ids::JobId;
use vivat_shared::job_query::{JobFilter, JobOrder, JobQuery};
use vivat_shared::masking::masked;
use vivat_shared::view::{JobState, JobView, TaskCounts};

use super::statement::{self, in_one_line};
use super::{submitted_by, view_of};
use crate::scheduler::LivenessView;
use crate::state::{Job, Life, State};

/// A page of jobs.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct JobsFound {
    /// The jobs of the page, without their rounds and skipped records.
    pub jobs: Vec<JobView>,
    /// Number of jobs that match.
    pub matching: usize,
    /// Number of jobs that the caller may see.
    pub total: usize,
}

/// An incremental text search over jobs. The texts of a job never change (S14), so only jobs that
/// are new since the last time are searched.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TextSearch {
    /// In lower case.
    text: String,
    /// The first job that was not searched yet.
    next: JobId,
    /// The jobs that have the text, in order. A caller may not see all of them.
    found: Vec<JobId>,
}

impl TextSearch {
    /// Creates a search that has not begun. With an empty text it finds all jobs.
    #[must_use]
    pub fn new(text: &str) -> Self {
        Self {
            text: text.to_lowercase(),
            next: JobId(0),
            found: Vec::new(),
        }
    }

    /// Returns true if it searches for this text.
    #[must_use]
    pub fn is_for(&self, text: &str) -> bool {
        self.text == text.to_lowercase()
    }

    /// Returns up to `limit` matching jobs that the caller may see. The query must have the text of
    /// this search. Computing why each job waits takes longer with more workers, and no entry can
    /// be applied during the call.
    #[must_use]
    pub fn find_jobs(
        &mut self,
        state: &State,
        liveness: &LivenessView,
        caller: &Caller,
        query: &JobQuery,
        limit: usize,
    ) -> JobsFound {
        let wanted = Wanted::new(state, &query.filter, self.look(state));
        let mut total = 0;
        let mut found: Vec<(SortKey<'_>, JobId)> = Vec::new();
        for (id, job) in &state.jobs {
            // Fast path: admins see every job, so the job itself need not be read here.
            if caller.is_admin() || state.may_see(caller, job) {
                total += 1;
                if wanted.matches(*id, job) {
                    found.push((SortKey::from_job(state, query.order, job), *id));
                }
            }
        }
        let matching = found.len();
        let page = page_of(&mut found, query, limit);
        let jobs = page
            .into_iter()
            .filter_map(|id| state.job(id))
            .map(|job| view_for(state, job, liveness, caller));
        JobsFound {
            jobs: jobs.collect(),
            matching,
            total,
        }
    }

    /// Searches the new jobs. Returns all that have the text, or `None` if the text is empty.
    fn look(&mut self, state: &State) -> Option<&[JobId]> {
        if self.text.is_empty() {
            return None;
        }
        self.found.retain(|job| state.jobs.contains_key(job));
        for (id, job) in state.jobs.range(self.next..) {
            self.next = JobId(id.0 + 1);
            if has_text(job, &self.text) {
                self.found.push(*id);
            }
        }
        Some(self.found.as_slice())
    }
}

/// Returns up to `limit` jobs that have succeeded without some inputs, the latest end first.
#[must_use]
pub fn with_failed_inputs(
    state: &State,
    liveness: &LivenessView,
    caller: &Caller,
    limit: usize,
) -> JobsFound {
    let jobs = state
        .ended
        .iter()
        .rev()
        .filter_map(|id| state.job(*id))
        .filter(|job| lacks_inputs(job.state(), &job.details()) && state.may_see(caller, job))
        .take(limit)
        .map(|job| view_for(state, job, liveness, caller));
    JobsFound {
        jobs: jobs.collect(),
        ..JobsFound::default()
    }
}

fn view_for(state: &State, job: &Job, liveness: &LivenessView, caller: &Caller) -> JobView {
    let view = view_of(state, job, liveness);
    if caller.may_have(job.owner.as_ref()) {
        view
    } else {
        view.for_others()
    }
}

/// `text` must be in lower case. What views mask is not searched, or guesses would reveal it.
fn has_text(job: &Job, text: &str) -> bool {
    let is_in = |own: &str| masked(own).to_lowercase().contains(text);
    let spec = &job.spec;
    is_in(&spec.name)
        || is_in(&spec.comment)
        || is_in(&spec.source)
        || is_in(&job.id.to_string())
        || is_in(&spec.output.display(job.id))
        || in_one_line(&statement::whole(spec))
            .to_lowercase()
            .contains(&in_one_line(text))
}

/// Returns the jobs of one page. Only these are sorted.
fn page_of(found: &mut [(SortKey<'_>, JobId)], query: &JobQuery, limit: usize) -> Vec<JobId> {
    let count = found.len();
    let from = count.min(query.from as usize);
    let until = count.min(from.saturating_add(limit));
    // The list is sorted in ascending order, so a descending page counts from its end.
    let (from, until) = match query.ascending {
        true => (from, until),
        false => (count - until, count - from),
    };
    // The jobs are in the order of submission already.
    if query.order != JobOrder::Submitted && from < until {
        if until < count {
            found.select_nth_unstable(until);
        }
        if from > 0 {
            found[..until].select_nth_unstable(from);
        }
        found[from..until].sort_unstable();
    }
    let mut page: Vec<JobId> = found[from..until].iter().map(|(_, id)| *id).collect();
    if !query.ascending {
        page.reverse();
    }
    page
}

/// Returns the owner, or the user who submitted the job if it has none.
fn owner<'a>(state: &'a State, job: &'a Job) -> &'a str {
    let of_user = || submitted_by(state, job.id).split('@').next().unwrap_or("");
    job.owner.as_ref().map_or_else(of_user, Name::as_str)
}

fn first_program(job: &Job) -> &str {
    job.spec.steps.first().map_or("", |step| &step.program)
}

fn duration_ms(state: &State, job: &Job) -> u64 {
    let end_ms = match &job.life {
        Life::Active(_) => state.now_ms,
        Life::Ended(ended) => ended.at_ms,
    };
    end_ms.saturating_sub(job.submitted_at_ms)
}

/// Returns the maps and the reduces of the current or last round.
fn tasks(job: &Job) -> [TaskCounts; 2] {
    match &job.life {
        Life::Active(active) => {
            let round = active.round();
            [round.maps.counts(), round.reduces.counts()]
        }
        // An ended job has no granted tasks.
        Life::Ended(ended) => [ended.maps, ended.reduces].map(|tasks| TaskCounts {
            running: 0,
            ..tasks
        }),
    }
}

/// What a job is sorted by. Jobs with the same key are sorted by submission.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum SortKey<'a> {
    Submitted,
    Text(&'a str),
    State(JobState),
    Number(u64),
}

impl<'a> SortKey<'a> {
    fn from_job(state: &'a State, order: JobOrder, job: &'a Job) -> Self {
        match order {
            JobOrder::Submitted => Self::Submitted,
            JobOrder::Name => Self::Text(&job.spec.name),
            JobOrder::State => Self::State(job.state()),
            JobOrder::Owner => Self::Text(owner(state, job)),
            JobOrder::Program => Self::Text(first_program(job)),
            JobOrder::Duration => Self::Number(duration_ms(state, job)),
            JobOrder::Maps => Self::Number(tasks(job)[0].total.into()),
            JobOrder::Reduces => Self::Number(tasks(job)[1].total.into()),
            JobOrder::Granted => {
                let granted = tasks(job).map(|tasks| u64::from(tasks.running));
                Self::Number(granted.iter().sum())
            }
        }
    }
}

/// A filter that is ready to be applied to many jobs.
struct Wanted<'a> {
    state: &'a State,
    filter: &'a JobFilter,
    /// The jobs that have the text, in order; `None` if the filter has no text.
    with_text: Option<&'a [JobId]>,
    /// True if no ended job matches.
    only_active: bool,
}

impl<'a> Wanted<'a> {
    fn new(state: &'a State, filter: &'a JobFilter, with_text: Option<&'a [JobId]>) -> Self {
        let mut states = filter.states.iter();
        Self {
            state,
            filter,
            with_text,
            only_active: !filter.states.is_empty() && !states.any(|state| state.is_final()),
        }
    }

    fn matches(&self, id: JobId, job: &Job) -> bool {
        let filter = self.filter;
        let has_program = |name: &str| job.spec.steps.iter().any(|step| step.program == name);
        // Check first the conditions that don't dereference the job. Unset conditions never do.
        self.with_text
            .is_none_or(|jobs| jobs.binary_search(&id).is_ok())
            && (!self.only_active || self.state.active.contains(&id))
            && (filter.states.is_empty() || filter.states.contains(&job.state()))
            && (filter.owner.is_empty() || owner(self.state, job) == filter.owner)
            && (filter.program.is_empty() || has_program(&filter.program))
            && filter
                .since_ms
                .is_none_or(|since_ms| job.submitted_at_ms >= since_ms)
            && filter
                .until_ms
                .is_none_or(|until_ms| job.submitted_at_ms < until_ms)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use vivat_shared::job::{InputPattern, JobSpec, OutputLocation, StepSpec, Visibility};

    use super::*;
    use crate::command::{Command, Proposal};

    fn propose(state: &mut State, command: Command) {
        let index = state.applied_index() + 1;
        let proposal = Proposal {
            proposed_at_ms: index,
            term: 0,
            age_ms: index,
            commands: vec![command],
            callers: BTreeMap::new(),
        };
        crate::apply(state, index, &proposal);
    }

    fn submit(state: &mut State, name: &str) {
        let input = InputPattern {
            path: "/in".to_owned(),
            display: "in".to_owned(),
            visibility: Visibility::Everyone,
        };
        let steps = vec![StepSpec::once("word-count", 1)];
        let output = OutputLocation::Dataset { name: None };
        let spec = JobSpec {
            name: name.to_owned(),
            ..JobSpec::new(vec![input], steps, output)
        };
        let key = name.to_owned();
        propose(state, Command::SubmitJob { key, spec });
    }

    /// Returns the numbers of the jobs that match, the newest first.
    fn found(search: &mut TextSearch, state: &State, filter: JobFilter) -> Vec<u64> {
        let query = JobQuery {
            filter,
            ..JobQuery::default()
        };
        let nobody = LivenessView::default();
        let found = search.find_jobs(state, &nobody, &Caller::Local, &query, 10);
        assert_eq!(found.matching, found.jobs.len());
        found.jobs.iter().map(|job| job.job_id.0).collect()
    }

    #[test]
    fn repeated_search_finds_new_jobs_and_no_forgotten_ones() {
        let mut state = State::new();
        for name in ["Alpha", "beta", "not alpha"] {
            submit(&mut state, name);
        }
        let filter = || JobFilter {
            text: "ALPHA".to_owned(),
            ..JobFilter::default()
        };
        let mut search = TextSearch::new("ALPHA");
        assert!(search.is_for("alpha") && !search.is_for("beta"));
        assert_eq!(found(&mut search, &state, filter()), [3, 1]);
        submit(&mut state, "more alpha");
        submit(&mut state, "gamma");
        assert_eq!(found(&mut search, &state, filter()), [4, 3, 1]);
        propose(&mut state, Command::CancelJob { job: JobId(1) });
        propose(&mut state, Command::ForgetJob { job: JobId(1) });
        assert_eq!(found(&mut search, &state, filter()), [4, 3]);
    }

    #[test]
    fn jobs_are_found_and_counted_by_their_states() {
        let mut state = State::new();
        for name in ["one", "two", "three"] {
            submit(&mut state, name);
        }
        propose(&mut state, Command::CancelJob { job: JobId(2) });
        let in_states = |states: &[JobState]| {
            let filter = JobFilter {
                states: states.to_vec(),
                ..JobFilter::default()
            };
            found(&mut TextSearch::new(""), &state, filter)
        };
        assert_eq!(in_states(&[JobState::Queued, JobState::Running]), [3, 1]);
        assert_eq!(in_states(&[JobState::Cancelled]), [2]);
        assert_eq!(
            in_states(&[JobState::Queued, JobState::Cancelled]),
            [3, 2, 1]
        );
        assert_eq!(in_states(&[]), [3, 2, 1]);
        assert_eq!(crate::view::job_counts(&state), [2, 0, 1]);
    }
}
