//! Which stages run side by side, which run again after a new plan or a retry, and what surveys
//! leave.

#![expect(
    clippy::unwrap_used,
    reason = "a job that cannot go on is a failed test"
)]

use vivat_core::limits::SURVEYS_MAX;
use vivat_core::placement::DiskView;
use vivat_core::state::{Active, Phase};
use vivat_core::{Level, LivenessView, assignment, duties, snapshot, temporary, view};
use vivat_shared::attempt::Work;
use vivat_shared::attempt::counters::REDUCE_OUTPUT_BYTES;
use vivat_shared::compat;
use vivat_shared::details::{DiscardedPlan, EarlyStageTasks, OverruledWorker};
use vivat_shared::ids::{AttemptId, JobId, WorkerId};
use vivat_shared::stage::{PlanWork, ReplanReason};
use vivat_shared::view::{JobState, JobView};

use crate::script::Runner;

const JOB: JobId = JobId(1);
/// Two scans, a stage over the second, and a join.
const JOIN: &str = "1,1,1/1,1/0/2 keys=1,2,3,4 fingerprint=1";
const SURVEY: &str = "1 keys=9 survey fingerprint=1";

/// A query whose stages have one task each. The first of two workers runs them.
struct Query(Runner);

impl Query {
    fn new() -> Self {
        Self::at_level(Level::V0_5)
    }

    fn at_level(level: Level) -> Self {
        let mut query = Self(Runner::default());
        for line in [
            "open 1",
            &format!("raise-level {}", level.0),
            "register alpha",
            "register beta",
            "submit query rounds=stages",
        ] {
            query.run(line);
        }
        query
    }

    fn run(&mut self, line: &str) {
        self.0.run(line);
        let state = self.0.state();
        assert_eq!(snapshot::decode(&snapshot::encode(state)).unwrap(), *state);
    }

    fn active(&self) -> &Active {
        self.0.state().job(JOB).unwrap().active().unwrap()
    }

    fn view(&self) -> JobView {
        view::job(self.0.state(), JOB, &LivenessView::default()).unwrap()
    }

    fn datasets(&self) -> usize {
        self.0.state().directory().iter().count()
    }

    fn grant(&mut self, kind: &str) -> AttemptId {
        self.run(&format!(
            "assign worker-1 {}.{kind}-0",
            self.active().round().id
        ));
        self.active().live()[0].0
    }

    /// Reports a plan, and returns what its attempt was given.
    fn plan(&mut self, stages: &str) -> PlanWork {
        let attempt = self.grant("plan");
        let Work::PlanStages(work) = assignment(self.0.state(), attempt).unwrap().work else {
            panic!("{attempt} plans no stages");
        };
        self.run(&format!("staged worker-1 {attempt} {stages}"));
        work
    }

    /// Finishes a stage for each of these workers, which gets the only copy of its ten bytes.
    fn store_on(&mut self, holders: &[u32]) {
        for holder in holders {
            let attempt = self.grant("reduce");
            self.run(&format!("reduced worker-1 {attempt} blocks=10:{holder}"));
        }
    }

    /// Returns the rounds that have tasks.
    fn open(&self) -> Vec<u32> {
        let rounds = self.active().rounds();
        rounds.map(|round| round.id.round).collect()
    }

    /// Grants the next task of an open round, and reports it with this line.
    fn report(&mut self, round: u32, verb: &str, rest: &str) {
        self.report_from("worker-1", round, verb, rest);
    }

    fn report_from(&mut self, worker: &str, round: u32, verb: &str, rest: &str) {
        let open = self
            .active()
            .rounds()
            .find(|open| open.id.round == round)
            .unwrap();
        let (id, index) = (open.id, open.reduces.next_idle(0).unwrap());
        self.run(&format!("assign {worker} {id}.reduce-{index}"));
        let attempt = self.active().live()[0].0;
        self.run(&format!("{verb} {worker} {attempt} {rest}"));
    }

    fn outdate(&mut self) {
        let attempt = self.grant("reduce");
        self.run(&format!("outdated worker-1 {attempt} memory: short"));
    }

    /// Runs the job up to its commit, and returns the stages that have run.
    fn run_stages(&mut self) -> Vec<u32> {
        let mut ran = Vec::new();
        while let Some((stage, _)) = self.active().stage() {
            ran.push(stage);
            if self.active().is_inner_stage() {
                self.store_on(&[1]);
            } else {
                let attempt = self.grant("reduce");
                self.run(&format!("reduced worker-1 {attempt}"));
            }
        }
        ran
    }

    /// Does the same and commits. Checks that each stage counts once, and that nothing is left.
    fn finish(&mut self) -> Vec<u32> {
        let stages = self.active().stages.planned.len() as u64;
        let ran = self.run_stages();
        let attempt = self.grant("commit");
        self.run(&format!("committed worker-1 {attempt}"));
        assert_eq!(self.view().counters[REDUCE_OUTPUT_BYTES], 10 * stages);
        assert_eq!(self.datasets(), 0);
        ran
    }
}

fn before_the_join() -> Query {
    let mut query = Query::new();
    assert_eq!(query.plan(JOIN).basis, None);
    query.store_on(&[1, 1, 2]);
    query
}

#[test]
fn new_plan_runs_only_the_stages_with_new_keys() {
    for (stages, ran, repeated) in [
        (JOIN, vec![3], 0),
        ("1,1/0,1,1/1/2 keys=2,3,1,5", vec![3], 0),
        ("1,1,1/1,1/0/2 keys=7,2,3,8", vec![0, 3], 1),
        // The output of the second scan was deleted after its reader.
        ("1,1,1/1,1/0/2 keys=1,2,7,8", vec![1, 2, 3], 2),
        ("1,1,1/1,1/0/2", vec![0, 1, 2, 3], 3),
        ("1 keys=1", vec![0], 3),
    ] {
        let mut query = before_the_join();
        query.outdate();
        assert_eq!(query.plan(stages).basis.map(|basis| basis.now_ns), Some(5));
        assert_eq!(query.finish(), ran, "{stages}");
        assert_eq!(
            query.view().attempts.reruns_of_completed,
            repeated,
            "{stages}"
        );
    }
}

#[test]
fn lost_output_repeats_only_the_stages_that_lead_to_it() {
    let mut query = before_the_join();
    query.run("expire worker-2");
    query.plan(JOIN);
    assert_eq!(query.finish(), [1, 2, 3]);
}

#[test]
fn all_readers_of_a_repeated_stage_run_again() {
    let diamond = "1,1/0,1/0,1,1/1/2/3 keys=1,2,3,4,5";
    let mut query = Query::new();
    query.plan(diamond);
    query.store_on(&[1, 1, 2, 1]);
    query.run("expire worker-2");
    query.plan(diamond);
    assert_eq!(query.finish(), [0, 1, 2, 4]);
}

#[test]
fn retry_goes_on_with_the_finished_stages_despite_a_late_order_to_drop_them() {
    let mut query = before_the_join();
    query.run("cancel job-1");
    assert_eq!(query.view().tasks_kept, 3);
    query.run("retry again job-1");
    query.run("drop-tasks job-1");
    query.plan(JOIN);
    assert_eq!(query.finish(), [3]);
    assert_eq!(query.view().tasks_reused, 3);
}

#[test]
fn retry_after_the_last_stage_repeats_only_that() {
    let mut query = before_the_join();
    query.run_stages();
    query.run("cancel job-1");
    query.run("retry again job-1");
    query.plan(JOIN);
    assert_eq!(query.finish(), [3]);
}

#[test]
fn retry_over_other_or_unknown_inputs_keeps_nothing() {
    for (fingerprint, has_changed) in [("fingerprint=2", true), ("", false)] {
        let stages = JOIN.replace("fingerprint=1", fingerprint);
        let mut query = before_the_join();
        query.run("cancel job-1");
        query.run("retry again job-1");
        query.plan(&stages);
        if has_changed {
            assert_eq!(query.plan(&stages).basis, None);
        }
        assert_eq!(query.finish(), [0, 1, 2, 3]);
    }
}

#[test]
fn stages_of_an_ended_job_expire_and_make_room() {
    let mut query = before_the_join();
    query.run("cancel job-1");
    let state = query.0.state();
    assert_eq!(duties::kept_too_long(state, 1, u64::MAX), [JOB]);
    for (free_bytes, must_go) in [(10, false), (5, true)] {
        let disks = DiskView {
            free: [1, 2].map(|worker| (WorkerId(worker), free_bytes)).into(),
            ..DiskView::default()
        };
        assert_eq!(
            temporary::stages_beyond_room(state, &disks).contains(&JOB),
            must_go
        );
    }
    query.run("drop-tasks job-1");
    assert_eq!((query.datasets(), query.view().tasks_kept), (0, 0));
}

#[test]
fn survey_discards_nothing_and_stays_through_a_retry() {
    let mut query = before_the_join();
    query.outdate();
    query.plan(SURVEY);
    query.store_on(&[1]);
    assert_eq!(query.active().stages.reasons.len(), 1);
    query.run("cancel job-1");
    query.run("retry again job-1");
    assert!(query.plan(JOIN).surveys.contains_key(&9));
    assert_eq!(query.finish(), [3]);
    assert_eq!(query.view().attempts.reruns_of_completed, 0);
}

#[test]
fn full_disk_is_its_own_reason_and_a_shortage_of_memory_only_to_older_members() {
    let mut query = before_the_join();
    let attempt = query.grant("reduce");
    let text = compat::replan_text(&ReplanReason::DiskFull);
    query.run(&format!("outdated worker-1 {attempt} {text}"));
    let plan = query.view().details.all::<DiscardedPlan>().next().unwrap();
    assert_eq!(plan.replan_reason(), ReplanReason::DiskFull);
    assert_eq!(compat::replan_reason(&text), ReplanReason::OutOfMemory);
}

#[test]
fn commit_that_finds_other_rows_runs_all_stages_again() {
    let mut query = before_the_join();
    query.run_stages();
    let attempt = query.grant("commit");
    let text = compat::replan_text(&ReplanReason::TableChanged);
    query.run(&format!("outdated worker-1 {attempt} {text}"));
    assert!(!query.active().is_committing());
    assert_eq!(query.plan(JOIN).basis, None);
    assert_eq!(query.finish(), [0, 1, 2, 3]);
}

#[test]
fn failed_task_of_a_survey_is_not_called_a_reduce() {
    let mut query = Query::new();
    query.plan(SURVEY);
    while !query.view().state.is_final() {
        let attempt = query.grant("reduce");
        query.run(&format!("failed worker-1 {attempt} not-found"));
    }
    let reason = query.view().reason;
    assert!(reason.contains("job-1, task job-1."), "{reason}");
}

#[test]
fn lost_survey_is_not_offered_and_surveys_are_bounded() {
    let mut query = Query::new();
    query.plan(SURVEY);
    query.store_on(&[2]);
    query.run("expire worker-2");
    for number in 1..SURVEYS_MAX {
        assert_eq!(query.plan(SURVEY).surveys.is_empty(), number == 1);
        query.store_on(&[1]);
    }
    let last = query.plan(SURVEY);
    assert!(!last.may_survey && last.surveys.contains_key(&9));
    assert_eq!(query.active().phase, Phase::Plan);
    query.plan(JOIN);
    assert_eq!(query.finish(), [0, 1, 2, 3]);
}

/// Returns a query whose second scan has finished before the first, and is on the second worker.
fn with_second_scan_first(stages: &str) -> Query {
    let mut query = Query::at_level(Level::V0_7);
    query.plan(stages);
    assert_eq!(query.open(), [0, 1]);
    query.report(1, "reduced", "blocks=10:2");
    assert_eq!(query.open(), [0, 2]);
    query
}

#[test]
fn stage_begins_when_its_inputs_are_written_but_the_last_waits_for_all() {
    let mut query = with_second_scan_first("1,1,1/1,1/2 keys=1,2,3,4");
    let early = query.view().details.get::<EarlyStageTasks>().unwrap();
    assert_eq!((early.stage.as_str(), early.total), ("00.0002", 1));
    query.report(2, "reduced", "blocks=10:1");
    // The output of the second scan has gone with its reader.
    assert_eq!((query.open(), query.datasets()), (vec![0], 1));
    assert_eq!(query.finish(), [0, 3]);
    let rounds = query.view().rounds;
    assert_eq!(
        Vec::from_iter(rounds.iter().map(|view| view.round)),
        [0, 1, 2, 3]
    );
}

#[test]
fn early_stage_keeps_its_finished_tasks_when_its_turn_comes() {
    let mut query = Query::at_level(Level::V0_7);
    query.plan("1,2,1/0/1 keys=1,2,3");
    query.report(1, "reduced", "blocks=10:1");
    query.report(0, "reduced", "blocks=10:1");
    assert_eq!((query.open(), query.view().reduce.completed), (vec![1], 1));
    query.report(1, "reduced", "blocks=10:1");
    assert_eq!(query.open(), [2]);
}

#[test]
fn further_stage_waits_while_the_slots_have_enough_tasks() {
    let mut query = Query::at_level(Level::V0_7);
    query.plan("5,3,1,1/0/1/2 keys=1,2,3,4");
    let open = [(); 2].map(|()| {
        query.report(0, "reduced", "blocks=10:1");
        query.open()
    });
    assert_eq!(open, [vec![0], vec![0, 1]]);
}

#[test]
fn stages_run_in_turn_at_an_older_level_and_without_keys() {
    for (level, stages) in [(Level::V0_6, JOIN), (Level::V0_7, "1,1,1/1,1/0/2")] {
        let mut query = Query::at_level(level);
        query.plan(stages);
        assert_eq!(query.open(), [0]);
    }
}

#[test]
fn stage_that_finished_early_is_kept_by_a_new_plan_and_by_a_retry() {
    for is_retry in [false, true] {
        let mut query = with_second_scan_first(JOIN);
        if is_retry {
            query.run("cancel job-1");
            query.run("retry again job-1");
        } else {
            query.report(2, "outdated", "memory: short");
        }
        assert_eq!(query.open(), [3]);
        query.plan(JOIN);
        assert_eq!(query.finish(), [0, 2, 3]);
    }
}

#[test]
fn lost_input_of_an_early_stage_discards_the_plan() {
    let mut query = with_second_scan_first(JOIN);
    query.run("expire worker-2");
    let discarded = query.view().details.get::<DiscardedPlan>().unwrap();
    assert_eq!(
        (discarded.stage, discarded.replan_reason()),
        (2, ReplanReason::LostStage)
    );
    query.plan(JOIN);
    assert_eq!(query.finish(), [0, 1, 2, 3]);
}

#[test]
fn lost_part_of_an_early_stage_is_written_again() {
    let mut query = Query::at_level(Level::V0_7);
    query.plan("1,2,1/0/1 keys=1,2,3");
    query.report(1, "reduced", "blocks=10:2");
    query.run("expire worker-2");
    let early = query.view().details.get::<EarlyStageTasks>().unwrap();
    assert_eq!((query.open(), early.completed), (vec![0, 1], 0));
}

/// Returns a query in which the second worker has missed the input of one scan, and then a task of
/// the other scan has succeeded.
fn with_missed_input(missed_round: u32) -> Query {
    let mut query = Query::at_level(Level::V0_7);
    query.plan("2,2,1/0/1 keys=1,2,3");
    query.report(0, "reduced", "blocks=10:1");
    query.report_from("worker-2", missed_round, "failed", "not-found");
    query.report(1 - missed_round, "reduced", "blocks=10:1");
    query
}

#[test]
fn success_overrules_a_worker_although_another_stage_ran_meanwhile() {
    for round in [0, 1] {
        let mut query = with_missed_input(round);
        query.report(round, "reduced", "blocks=10:1");
        let overruled = query.view().details.get::<OverruledWorker>().unwrap();
        assert_eq!((overruled.worker, overruled.witness), (2, 1));
    }
}

#[test]
fn second_failure_is_final_although_another_stage_ran_meanwhile() {
    for round in [0, 1] {
        let mut query = with_missed_input(round);
        query.report(round, "failed", "not-found");
        assert_eq!(query.view().state, JobState::Failed);
    }
}

#[test]
fn unreachable_input_is_judged_by_the_stage_of_its_task() {
    let fail_often = |stages: &str, finished: &[u32], failing: u32| {
        let mut query = Query::at_level(Level::V0_7);
        query.plan(stages);
        for &round in finished {
            query.report(round, "reduced", "blocks=10:1");
        }
        for _ in 0..4 {
            query.report(failing, "failed", "out-of-reach");
        }
        query.view().state
    };
    // The holders of a stage's output may be declared lost soon, but a scan's files stay away.
    let reader = fail_often("1,1,1/1,1/0/2 keys=1,2,3,4", &[1], 2);
    let scan = fail_often("1,1/0,1,1/1/2 keys=1,2,3,4", &[0], 2);
    assert_eq!((reader, scan), (JobState::Running, JobState::Failed));
}

#[test]
fn query_that_would_fail_for_a_full_disk_begins_again_without_early_stages() {
    let mut query = Query::at_level(Level::V0_8);
    query.plan(JOIN);
    query.report(1, "reduced", "blocks=10:1");
    while query.active().stage().is_some() {
        query.report(0, "failed", "disk-full");
    }
    assert_eq!(query.datasets(), 0);

    query.plan(JOIN);
    assert_eq!(query.open().len(), 1);
    assert_eq!(query.finish(), [0, 1, 2, 3]);
}

#[test]
fn task_without_memory_moves_to_a_larger_worker_only_if_those_have_many_slots() {
    for (small_slots, keeps_plan) in [(2, true), (20, false)] {
        let mut query = Query::at_level(Level::V0_8);
        let small = format!("slots={small_slots} memory={}", small_slots * 100);
        query.run(&format!("register small {small}"));
        query.run("register large slots=2 memory=2000 features=sql");
        query.plan(JOIN);
        query.report_from("worker-3", 0, "outdated", "memory: short");
        assert_eq!(query.active().stage().is_some(), keeps_plan);
    }
}

#[test]
fn full_disk_in_the_last_stage_keeps_the_stages_that_have_run_early() {
    let mut query = Query::at_level(Level::V0_8);
    query.plan(JOIN);
    for round in [1, 2, 0] {
        query.report(round, "reduced", "blocks=10:1");
    }
    while query.view().failure.is_none() {
        query.report(3, "failed", "disk-full");
    }
    assert_eq!(query.view().details.all::<DiscardedPlan>().count(), 0);
}
