//! Chooses a worker for a task.
//!
//! A job's tasks of one kind all have the same requirements. So the eligible workers are found once
//! per scheduler run, and kept in the order in which they get tasks. Scanning ten thousand workers
//! would take milliseconds per task. Only a task that avoids or prefers a worker needs a full scan.

use std::cmp::Reverse;
use std::collections::binary_heap::PeekMut;
use std::collections::{BTreeSet, BinaryHeap};

use vivat_shared::ids::{TaskKind, WorkerId};
use vivat_shared::job::Policy;
use vivat_shared::permission::is_safe;
use vivat_shared::resources::Resources;
use xxhash_rust::xxh3::xxh3_64;

use super::capacity::{Capacities, Rank, TaskRequest};
use super::large_workers::large_enough;
use super::permission::{self, has_resources};
use super::second_opinion::{asks_for_no_tasks, best_witnesses, has_overdue_opinion};
use crate::limits::QUICK_MOVES;
use crate::state::{Active, Lane, Worker};

/// The workers that may run the tasks of one kind of a job.
pub(super) struct Candidates {
    /// All of them, with or without room.
    eligible: Vec<usize>,
    /// Those that would be eligible if the job did not doubt them.
    doubted: Vec<usize>,
    order: Order,
}

/// The workers that had room for such a task when they were last looked at.
enum Order {
    /// A heap with the best worker on top. Ranks only fall, so a stale rank is too high: the worker
    /// reaches the top early, and its rank is recomputed there.
    Ranked(BinaryHeap<Rank>),
    /// For policies under which workers take turns: exactly the workers that have room, in id
    /// order.
    InTurn {
        fitting: Vec<usize>,
        /// How many of this run's grants `fitting` reflects.
        granted: usize,
    },
}

impl Candidates {
    pub(super) fn find(capacities: &Capacities<'_>, want: &TaskRequest<'_>) -> Self {
        let mut eligible = eligible(capacities, want);
        let doubted = want.job.active().map_or_else(Vec::new, |active| {
            avoid_doubted(capacities, active, &mut eligible)
        });
        let lane = if want.task.kind.is_control() {
            Lane::Control
        } else {
            Lane::Work
        };
        let all = eligible.iter().copied();
        let order = if turn_of(want).is_some() {
            Order::InTurn {
                fitting: all.filter(|&at| capacities.has_place(at, want)).collect(),
                granted: capacities.granted().len(),
            }
        } else {
            let rank = |at| capacities.rank(at, want.job.spec.policy);
            let with_room = all.filter(|&at| capacities.has_room(at, lane));
            Order::Ranked(with_room.map(rank).collect())
        };
        Self {
            eligible,
            doubted,
            order,
        }
    }

    /// Returns the worker that should get a task; `None` if there is no room for it.
    pub(super) fn choose(
        &mut self,
        capacities: &Capacities<'_>,
        want: &TaskRequest<'_>,
    ) -> Option<usize> {
        if !want.avoided.is_empty() || want.preferred.is_some() {
            let doubted = self.choose_doubted(capacities, want);
            return doubted.or_else(|| self.choose_among_all(capacities, want));
        }
        match &mut self.order {
            Order::Ranked(ranked) => best(ranked, capacities, want),
            Order::InTurn { fitting, granted } => {
                for &at in &capacities.granted()[*granted..] {
                    if !capacities.has_place(at, want)
                        && let Ok(place) = fitting.binary_search(&at)
                    {
                        fitting.remove(place);
                    }
                }
                *granted = capacities.granted().len();
                in_turn(turn_of(want)?, fitting)
            }
        }
    }

    /// Gives a task that keeps moving to a doubted worker. Its mount may have come back, while
    /// those of the others hang. One that was overruled gets a single try, so never the last word.
    fn choose_doubted(&self, capacities: &Capacities<'_>, want: &TaskRequest<'_>) -> Option<usize> {
        let active = want.job.active()?;
        if self.doubted.is_empty() || active.table(want.task)?.moves(want.task.index) < QUICK_MOVES
        {
            return None;
        }
        let tries = |at: usize| tries(want, capacities.worker(at));
        let fewest = self.eligible.iter().copied().map(tries).min()?;
        self.doubted.iter().copied().find(|&at| {
            let is_overruled = active
                .opinions
                .overruled
                .contains(&capacities.worker(at).id);
            let is_its_turn = tries(at) == 0 || (!is_overruled && tries(at) < fewest);
            is_its_turn && capacities.has_place(at, want)
        })
    }

    fn choose_among_all(
        &self,
        capacities: &Capacities<'_>,
        want: &TaskRequest<'_>,
    ) -> Option<usize> {
        let state = capacities.state;
        let liveness = capacities.liveness;
        let eligible = self.eligible.iter().map(|&at| capacities.worker(at));
        let awaited = large_enough(state, liveness, want.job, want.task)
            .or_else(|| best_witnesses(state, liveness, want.job, want.task, eligible));
        if let Some(awaited) = awaited {
            let awaited: BTreeSet<WorkerId> = awaited.iter().map(|worker| worker.id).collect();
            let is_awaited = |at: usize| awaited.contains(&capacities.worker(at).id);
            let fits: Vec<usize> = (0..capacities.len())
                .filter(|&at| is_awaited(at) && capacities.has_place(at, want))
                .collect();
            return by_policy(capacities, want, &fits);
        }

        let is_avoided = |at: usize| want.avoided.contains(&capacities.worker(at).id);
        let has_stall = |at| liveness.still.has_stall(capacities.worker(at).id);
        // A task waits neither for the hours of another worker, nor behind its stalled attempts.
        let is_spare = |at| {
            !is_avoided(at)
                && !has_stall(at)
                && !asks_for_no_tasks(state, liveness, capacities.worker(at))
        };
        let spare = self.eligible.iter().any(|&at| is_spare(at));
        let all = self.eligible.iter().copied();
        let mut fits: Vec<usize> = all
            .filter(|&at| capacities.has_place(at, want) && !(spare && is_avoided(at)))
            .collect();
        narrow(&mut fits, |at| !has_stall(at));
        // If it has been everywhere, it takes the workers in turn. A failure is quicker than a
        // stall, so those that it had to leave come last.
        let table = want.job.active().and_then(|active| active.table(want.task));
        let tries = |at: &usize| {
            let worker = capacities.worker(*at);
            let moves = table.map_or(0, |table| table.moves_from(want.task.index, worker.id));
            (moves, tries(want, worker))
        };
        let fewest = fits.iter().map(tries).min();
        fits.retain(|at| Some(tries(at)) == fewest);
        let is_preferred = |at: &usize| Some(capacities.worker(*at).id) == want.preferred;
        let preferred = fits.iter().copied().find(is_preferred);
        preferred.or_else(|| by_policy(capacities, want, &fits))
    }
}

/// Returns the workers that may run a task. If no worker permits the task, returns all workers that
/// can read the job's input and have its secrets. One of them then gets the task and refuses it, so
/// the job shows the reason.
fn eligible(capacities: &Capacities<'_>, want: &TaskRequest<'_>) -> Vec<usize> {
    let needs = Resources::for_task(&want.job.spec, want.task);
    let sees = |worker: &Worker| match want.task.kind {
        TaskKind::Notify => worker.may_tell_of(want.job) && worker.has_secrets_to_notify(want.job),
        TaskKind::Plan | TaskKind::Map | TaskKind::Reduce | TaskKind::Close | TaskKind::Commit => {
            worker.can_work_for(want.job)
                && has_resources(worker, &needs)
                && is_safe(&worker.info.labels, &want.job.spec, want.task)
        }
    };
    let mut permits = capacities.permits(want.job, want.task);
    let seeing = (0..capacities.len()).filter(|&at| sees(capacities.worker(at)));
    let (mut permitting, refusing): (Vec<usize>, Vec<usize>) = seeing.partition(|&at| permits(at));
    narrow(&mut permitting, |at| !capacities.is_last_resort(at));
    // Further grants would wait behind the lost message.
    let still = &capacities.liveness.still;
    narrow(&mut permitting, |at| {
        !still.has_slow_link(capacities.worker(at).id)
    });
    if !permitting.is_empty() {
        return permitting;
    }
    // If the release of a plan is gone, a worker that could run the query asks for a new plan.
    let (replanning, refusing): (Vec<usize>, Vec<usize>) = refusing.into_iter().partition(|&at| {
        let (state, job) = (capacities.state, want.job);
        permission::permits(
            state,
            capacities.worker(at),
            &job.spec,
            job.owner.as_ref(),
            want.task,
        )
    });
    if replanning.is_empty() {
        refusing
    } else {
        replanning
    }
}

/// Leaves out the workers that have missed something which a job needs, if another would run it.
/// Returns the doubted ones that it has left out.
fn avoid_doubted(
    capacities: &Capacities<'_>,
    active: &Active,
    workers: &mut Vec<usize>,
) -> Vec<usize> {
    let doubted: BTreeSet<WorkerId> = active.opinions.doubted().collect();
    if doubted.is_empty() {
        return Vec::new();
    }
    let (state, liveness) = (capacities.state, capacities.liveness);
    let is_awake = |at| !asks_for_no_tasks(state, liveness, capacities.worker(at));
    let is_overruled = |at| {
        active
            .opinions
            .overruled
            .contains(&capacities.worker(at).id)
    };
    let mut left_out = workers.clone();
    // An overruled worker would fail the job, so a stall elsewhere does not bring it back.
    narrow(workers, |at| is_awake(at) && !is_overruled(at));
    // One that is only doubted is better than a worker that may never begin the task.
    let is_overdue = has_overdue_opinion(state, active);
    narrow(workers, |at| {
        let worker = capacities.worker(at).id;
        let is_given_up = is_overdue && liveness.still.is_blocked(worker);
        is_awake(at) && !doubted.contains(&worker) && !is_given_up
    });
    left_out.retain(|&at| {
        doubted.contains(&capacities.worker(at).id) && workers.binary_search(&at).is_err()
    });
    left_out
}

/// Returns how often a task has come to nothing on a worker.
fn tries(want: &TaskRequest<'_>, worker: &Worker) -> usize {
    let avoided = want.avoided.iter();
    avoided.filter(|&&tried| tried == worker.id).count()
}

/// Keeps the workers that are good, unless none is.
pub(super) fn narrow<W: Copy>(workers: &mut Vec<W>, is_good: impl Fn(W) -> bool) {
    if workers.iter().any(|&at| is_good(at)) {
        workers.retain(|&at| is_good(at));
    }
}

/// Returns the best worker that has room for a task.
fn best(
    ranked: &mut BinaryHeap<Rank>,
    capacities: &Capacities<'_>,
    want: &TaskRequest<'_>,
) -> Option<usize> {
    while let Some(mut first) = ranked.peek_mut() {
        let Reverse(at) = first.2;
        if !capacities.has_place(at, want) {
            // Room only shrinks during a run, so drop this worker.
            let _full = PeekMut::pop(first);
            continue;
        }
        let rank = capacities.rank(at, want.job.spec.policy);
        if *first == rank {
            return Some(at);
        }
        *first = rank;
    }
    None
}

/// Chooses one of the workers that have room for a task, as the job's policy decides.
pub(super) fn by_policy(
    capacities: &Capacities<'_>,
    want: &TaskRequest<'_>,
    fits: &[usize],
) -> Option<usize> {
    match turn_of(want) {
        Some(number) => in_turn(number, fits),
        None => {
            let rank = |at: &usize| capacities.rank(*at, want.job.spec.policy);
            fits.iter().copied().max_by_key(rank)
        }
    }
}

/// Returns the number that selects a task's worker, modulo the candidates; `None` if the policy
/// ranks the workers.
fn turn_of(want: &TaskRequest<'_>) -> Option<u64> {
    // A notification that has failed tries the workers in turn.
    if want.task.kind == TaskKind::Notify
        && let Some(tries @ 1..) = want.job.notice.as_ref().map(|notice| notice.tries)
    {
        return Some(tries.into());
    }
    match want.job.spec.policy {
        Policy::RoundRobin => Some(u64::from(want.task.index)),
        Policy::Random => Some(xxh3_64(want.task.to_string().as_bytes())),
        Policy::Locality | Policy::LeastLoaded | Policy::Score => None,
    }
}

fn in_turn(number: u64, fits: &[usize]) -> Option<usize> {
    let at = number.checked_rem(fits.len() as u64)?;
    fits.get(usize::try_from(at).ok()?).copied()
}

#[cfg(test)]
mod tests {
    use vivat_shared::ids::{RoundId, TaskId};
    use vivat_shared::job::{InputPattern, JobSpec, OutputLocation, StepSpec, Visibility};

    use super::*;
    use crate::command::Command;
    use crate::placement::fixture::{run, world};
    use crate::scheduler::{LivenessView, WorkerLiveness};
    use crate::state::{Job, State};

    const POLICIES: [Policy; 5] = [
        Policy::Locality,
        Policy::LeastLoaded,
        Policy::RoundRobin,
        Policy::Random,
        Policy::Score,
    ];
    /// More tasks than the workers have room for.
    const TASKS: u32 = 500;

    fn submit(state: &mut State, policy: Policy) {
        let inputs = vec![InputPattern {
            path: "/in".to_owned(),
            display: "in".to_owned(),
            visibility: Visibility::Everyone,
        }];
        let steps = vec![StepSpec::once("word-count", 1)];
        let output = OutputLocation::Directory {
            path: "/out".to_owned(),
            display: "out".to_owned(),
            visibility: Visibility::Everyone,
        };
        let spec = JobSpec {
            name: policy.to_string(),
            policy,
            ..JobSpec::new(inputs, steps, output)
        };
        let key = policy.to_string();
        run(state, Command::SubmitJob { key, spec });
    }

    fn request(job: &Job, kind: TaskKind, index: u32) -> TaskRequest<'_> {
        let round = RoundId {
            job: job.id,
            step: 0,
            round: 0,
        };
        TaskRequest {
            job,
            task: TaskId { round, kind, index },
            avoided: Vec::new(),
            preferred: None,
            share: Some(3),
            per_slot: 4,
            early: false,
        }
    }

    /// Every worker with a waiting pull for 1 to 5 tasks.
    fn liveness(state: &State) -> LivenessView {
        let workers = state.workers().map(|worker| {
            let seen = WorkerLiveness {
                epoch: worker.epoch,
                want: 1 + worker.id.0 % 5,
                control_free: true,
                pulled: true,
            };
            (worker.id, seen)
        });
        LivenessView {
            workers: workers.collect(),
            ..LivenessView::default()
        }
    }

    #[test]
    fn kept_order_leads_to_the_worker_that_a_look_at_all_would_choose() {
        let mut state = world(&["host"; 40]);
        for policy in POLICIES {
            submit(&mut state, policy);
        }
        let liveness = liveness(&state);
        let room: u32 = liveness.workers.values().map(|seen| seen.want).sum();
        for job in state.jobs() {
            let mut capacities = Capacities::open(&state, &liveness);
            // Each kind of task changes the room that the other one finds.
            let mut kinds = [TaskKind::Map, TaskKind::Map, TaskKind::Reduce].map(|kind| {
                let candidates = Candidates::find(&capacities, &request(job, kind, 0));
                (kind, candidates)
            });
            let mut placed = 0;
            for index in 0..TASKS {
                let (kind, candidates) = &mut kinds[index as usize % 3];
                let want = request(job, *kind, index);
                let chosen = candidates.choose(&capacities, &want);
                let expected = candidates.choose_among_all(&capacities, &want);
                assert_eq!(chosen, expected, "{} {}", job.spec.policy, want.task);
                if let Some(at) = chosen {
                    capacities.take_place(at, &want);
                    placed += 1;
                }
            }
            assert_eq!(placed, room, "{}", job.spec.policy);
            assert!(!capacities.have_room(Lane::Work));
        }
    }
}
