//! The script lines about partial failures.
//!
//! - `beat WORKER [disk=PROBLEM] [worker-2=FAILING_MS] [ATTEMPT=MS[:WAIT][:past]]`: a heartbeat
//! - `beat` also takes `undelivered=ATTEMPT` and `unreported=ATTEMPT`
//! - `judge-health`, `recall`: apply what the leader would propose
//! - `rescues`, `demand`, `terms ATTEMPT`, `reason JOB`, `overruled JOB`: queries
//!
//! Reports take `absent=PLACE,...`, `away=certain|maybe`, `answered`, `unbegun`, `stalled`,
//! `served=STORE,...` and `short=slot|command`.
//! With `downloaded=BYTES`, worker 1 has pinned a side file in the first run.

use std::fmt::Write;

use vivat_core::State;
use vivat_core::command::{Command, Event};
use vivat_core::health::{Checks, Watch};
use vivat_core::view::slot_demand;
use vivat_shared::details::{
    Absence, DownloadHolder, GrantTerms, Inputs, MemoryShortage, NoCommandBegun, OverruledWorker,
    SideFilePin, StoreAnswered, StoreOutage, StoresServed, WrongSetup,
};
use vivat_shared::health::{Stillness, Wait};
use vivat_shared::run_time::RunReport;
use vivat_shared::timeline::KillReason;

use super::{Runner, Words, render};

const STORE: &str = "s3://lake";

/// What the leader of a script has seen.
pub(super) struct LeaderWatch(pub(super) Watch);

impl Default for LeaderWatch {
    fn default() -> Self {
        Self(Watch::new(1))
    }
}

impl LeaderWatch {
    pub(super) fn note(&mut self, state: &State, events: &[Event]) {
        for event in events {
            if let Event::AttemptFinished {
                attempt,
                worker,
                accepted: true,
            } = *event
            {
                self.0.note_accepted(attempt, worker);
                self.0.note_plan(state, attempt, worker.worker);
            }
        }
    }
}

pub(super) fn with_faults(mut run: RunReport, words: &Words<'_>) -> RunReport {
    let places = words.options.get("absent").into_iter();
    for place in places.flat_map(|places| places.split(',')) {
        let place = place.to_owned();
        run.details.add(&Absence { place });
    }
    if let Some(away) = words.options.get("away") {
        run.details.add(&StoreOutage {
            store: STORE.to_owned(),
            answer: "no service".to_owned(),
            is_certain: *away == "certain",
            retry_after_ms: (words.options.get("retry-after")).map_or(0, |ms| words.value(ms)),
        });
    }
    if words.has("answered") {
        let store = STORE.to_owned();
        run.details.add(&StoreAnswered { store });
    }
    if let Some(stores) = words.options.get("served") {
        let stores = stores.split_terminator(',').map(str::to_owned).collect();
        run.details.add(&StoresServed { stores });
    }
    if let Some(what) = words.options.get("short") {
        let is_of_command = *what == "command";
        run.details.add(&MemoryShortage { is_of_command });
    }
    if words.has("wrong-setup") {
        run.details.add(&WrongSetup {});
    }
    if let Some(bytes) = words.options.get("downloaded") {
        run.details.add(&DownloadHolder {
            worker: 1,
            retries: 0,
        });
        run.details.add(&SideFilePin {
            bytes: words.value(bytes),
            ..SideFilePin::default()
        });
    }
    if let Some(count) = words.options.get("left-out") {
        run.details.add(&Inputs {
            failed: words.value(count),
            ..Inputs::default()
        });
    }
    if words.has("unbegun") {
        run.details.add(&NoCommandBegun {});
    }
    if words.has("stalled") {
        run.kill_reason = Some(KillReason::Stalled);
    }
    run
}

impl Runner {
    pub(super) fn run_fault(&mut self, words: &Words<'_>) -> Option<String> {
        let mut text = String::new();
        match words.at(0) {
            "beat" => {
                let (worker, checks) = (self.worker(words.at(1)), self.checks(words));
                self.watch.0.note_heartbeat(worker, checks, self.age_ms);
            }
            "judge-health" => text = self.judge_health(words),
            "recall" => text = self.recall(words),
            "rescues" => {
                let rescues = vivat_core::rescues(&self.state, &self.liveness(words));
                writeln!(
                    text,
                    "backups: [{}]",
                    render::grants(&rescues.backups).trim_end()
                )
                .unwrap();
                for (worker, attempts) in rescues.abandon {
                    for attempt in attempts {
                        writeln!(text, "{} abandons {attempt}", worker.worker).unwrap();
                    }
                }
            }
            "demand" => {
                let liveness = self.liveness(words);
                let rows = slot_demand(&self.state, &liveness, self.age_ms, &[], &[]);
                let (wanted, live) = (rows[0].slots_wanted, rows[0].slots_live);
                writeln!(text, "{wanted} wanted, {live} live").unwrap();
            }
            "terms" => {
                let assignment = vivat_core::assignment(&self.state, words.parse(1)).unwrap();
                writeln!(text, "{:?}", assignment.details.get::<GrantTerms>()).unwrap();
            }
            "reason" => {
                let job = vivat_core::view::job(&self.state, words.parse(1), &self.liveness(words));
                let job = job.unwrap();
                writeln!(text, "{}: [{}]", job.state.word(), job.reason).unwrap();
            }
            "overruled" => {
                let details = self.state.job(words.parse(1)).unwrap().details();
                let all: Vec<OverruledWorker> = details.all().collect();
                writeln!(text, "{all:?}").unwrap();
            }
            _ => return None,
        }
        Some(text)
    }

    fn checks(&self, words: &Words<'_>) -> Checks {
        let mut checks = Checks::default();
        for (name, value) in &words.options {
            if *name == "disk" {
                checks.disk_problem = Some((*value).to_owned());
            } else if *name == "undelivered" {
                checks.undelivered.push(words.value(value));
            } else if *name == "unreported" {
                checks.missing_leader.push(words.value(value));
            } else if name.starts_with("worker-") {
                checks.peers.push((self.worker(name), words.value(value)));
            } else {
                let parts: Vec<&str> = value.split(':').collect();
                let stillness = Stillness {
                    still_ms: words.value(parts[0]),
                    waits_for: parts.iter().find_map(|part| Wait::from_word(part)),
                    is_past_recall: parts.contains(&"past"),
                };
                checks.attempts.push((words.value(name), stillness));
            }
        }
        checks
    }

    fn recall(&mut self, words: &Words<'_>) -> String {
        let wanted = vivat_core::rescues(&self.state, &self.liveness(words)).recall;
        let watch = &mut self.watch.0;
        let commands = watch.recall(&self.state, &wanted, self.state.term(), self.age_ms);
        let withheld = watch
            .withheld()
            .into_iter()
            .map(|attempt| attempt.to_string());
        let mut text = format!("withheld: [{}]\n", Vec::from_iter(withheld).join(", "));
        for command in commands {
            text.push_str(&self.apply(words, command));
        }
        text
    }

    fn judge_health(&mut self, words: &Words<'_>) -> String {
        let changes = self.watch.0.judge(&self.state, self.age_ms, self.now_ms);
        if changes.is_empty() {
            return "no health changes\n".to_owned();
        }
        let mut text = String::new();
        for (worker, health) in changes {
            let shown = health.as_ref().map_or("healthy".to_owned(), |health| {
                format!("{}: {}", health.status.word(), health.reason)
            });
            writeln!(text, "{} is {shown}", worker.worker).unwrap();
            let term = self.state.term();
            let command = Command::SetHealth {
                term,
                worker,
                health,
            };
            text.push_str(&self.apply(words, command));
        }
        text
    }
}
