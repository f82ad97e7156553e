//! Script lines about schedules and requests. Times are in seconds. By default each tenth is due.
//!
//! ```text
//! put-schedule NAME [now=TIME] [after=NAME] [every=TIME] [zone=NAME] [all] [append=QUERY]
//!              [OPTIONS OF A JOB]
//! wake NAME TIME              what a leader proposes at that time
//! fire NAME TIME [revision=N] what a late or wrong leader might propose
//! pause NAME                  resume NAME TIME
//! run NAME TIME KEY           remove-schedule NAME
//! dismiss NAME [due=TIME]     note-blocked NAME JOB [reason=WORD]
//! try NAME TIME KEY           a run for now
//! request KEY HASH [OPTIONS OF A JOB]
//! mark-upload DATASET
//! ```

use std::sync::Arc;

use vivat_core::State;
use vivat_core::command::{Advance, Command, DataCommand, FilledJob, ScheduleCommand};
use vivat_core::schedules::{Calendar, PAUSED_BY_HAND, advance_for_put, next_command, skip_passed};
use vivat_core::state::Schedule;
use vivat_shared::details::Details;
use vivat_shared::query::{APPEND, DELTA, PARTS_FORMAT};
use vivat_shared::schedule::{Missed, ScheduleSpec, Trigger};
use vivat_shared::submission::Submission;

use super::{Runner, Words, build};

/// The multiples of so many milliseconds. Its cron line is that number.
pub struct Periodic(pub u64);

impl Periodic {
    fn new(schedule: &Schedule) -> Self {
        match &schedule.spec.trigger {
            Trigger::Cron(line) => Self(line.parse().unwrap()),
            Trigger::After(_) => Self(10_000),
        }
    }
}

impl Calendar for Periodic {
    fn after(&self, time_ms: u64) -> Option<u64> {
        Some((time_ms + 1).next_multiple_of(self.0))
    }

    fn before(&self, time_ms: u64) -> Option<u64> {
        time_ms.next_multiple_of(self.0).checked_sub(self.0)
    }
}

impl Runner {
    /// Returns a cluster of level 5 with one worker.
    pub fn with_worker() -> Self {
        let mut runner = Self::default();
        for line in ["open 1", "raise-level 5", "register alpha"] {
            runner.run(line);
        }
        runner
    }

    /// Runs a line, and checks its output and that a snapshot keeps the state.
    #[track_caller]
    pub fn check(&mut self, line: &str, expected: &str) {
        let output = self.run(line);
        assert!(output.contains(expected), "{line}: {output}");
        let snapshot = vivat_core::snapshot::encode(&self.state);
        assert_eq!(vivat_core::snapshot::decode(&snapshot).unwrap(), self.state);
    }

    /// Lets a job with default options succeed. `number` is that of its attempts.
    pub fn succeed(&mut self, job: &str, number: u16) {
        for (outcome, task) in [
            ("planned", "plan-0"),
            ("reduced", "reduce-0"),
            ("reduced", "reduce-1"),
            ("committed", "commit-0"),
        ] {
            self.check(&format!("assign worker-1 {job}.0.0.{task}"), "granted");
            self.check(
                &format!("{outcome} worker-1 {job}.0.0.{task}.{number}"),
                "accepted",
            );
        }
    }
}

pub fn command(words: &Words<'_>, state: &State) -> Option<Command> {
    let schedule = || state.schedules().get(words.at(1)).unwrap();
    let calendar = || Periodic::new(schedule());
    let time_ms = || words.parse::<u64>(2) * 1_000;
    let command = match words.at(0) {
        "request" => {
            return Some(Command::SubmitRequest {
                key: words.key(1),
                request: words.at(2).into(),
                spec: build::spec(&words.options),
            });
        }
        "mark-upload" => {
            return Some(
                DataCommand::MarkUpload {
                    dataset: words.parse(1),
                }
                .into(),
            );
        }
        "put-schedule" => put(words, state),
        "wake" => {
            let fill = |_| Ok(job(schedule()));
            next_command(schedule(), &calendar(), state.level(), time_ms(), &fill).unwrap()
        }
        "fire" => ScheduleCommand::Fire {
            revision: words.option("revision", schedule().revision),
            due: calendar().due(time_ms()),
            advance: Advance {
                next_due_ms: calendar().after(time_ms()),
                ..Advance::default()
            },
            job: Ok(job(schedule())),
        },
        "pause" => ScheduleCommand::Pause {
            reason: format!("somebody{PAUSED_BY_HAND}"),
        },
        "resume" => ScheduleCommand::Resume {
            revision: schedule().revision,
            advance: skip_passed(schedule(), &calendar(), time_ms()),
        },
        "run" => ScheduleCommand::Run {
            revision: schedule().revision,
            key: words.key(3),
            due: calendar().due(time_ms()),
            job: job(schedule()),
        },
        "dismiss" => ScheduleCommand::Dismiss {
            due_ms: Some(words.option("due", 0_u64) * 1_000).filter(|due_ms| *due_ms > 0),
        },
        "note-blocked" => ScheduleCommand::NoteBlocked {
            job: words.parse(2),
            reason: words.options.get("reason").map(ToString::to_string),
        },
        "try" => ScheduleCommand::Try {
            revision: schedule().revision,
            key: words.key(3),
            due: calendar().due(time_ms()),
            job: job(schedule()),
        },
        "remove-schedule" => ScheduleCommand::Remove,
        _ => return None,
    };
    let name = words.at(1).to_owned();
    Some(Command::Schedule { name, command })
}

fn job(schedule: &Schedule) -> Box<FilledJob> {
    Box::new(FilledJob {
        spec: schedule.spec.job.clone(),
        submission: Submission::default(),
    })
}

fn put(words: &Words<'_>, state: &State) -> ScheduleCommand {
    let period_ms = words.option("every", 10_u64) * 1_000;
    let (trigger, calendar) = match words.options.get("after") {
        Some(name) => (Trigger::After((*name).to_owned()), None),
        None => (
            Trigger::Cron(period_ms.to_string()),
            Some(Periodic(period_ms)),
        ),
    };
    // With the word `late`, the leader has read the state before the schedule was there.
    let former = state
        .schedules()
        .get(words.at(1))
        .filter(|_| !words.has("late"))
        .map(Arc::as_ref);
    let advance = advance_for_put(
        former.zip(former.map(Periodic::new).as_ref()),
        calendar.as_ref(),
        words.option("now", 0_u64) * 1_000,
    );
    let mut job = build::spec(&words.options);
    if let Some(query) = words.options.get("append") {
        for (name, value) in [(APPEND, "true"), (PARTS_FORMAT, DELTA), ("query", *query)] {
            job.steps[0]
                .parameters
                .insert(name.to_owned(), value.to_owned());
        }
    }
    let spec = ScheduleSpec {
        name: words.at(1).to_owned(),
        trigger,
        zone: words.options.get("zone").map(ToString::to_string),
        missed: if words.has("all") {
            Missed::All
        } else {
            Missed::Last
        },
        job,
        submission: Submission::default(),
        details: Details::default(),
        line: String::new(),
    };
    ScheduleCommand::Put {
        spec: Arc::new(spec),
        advance,
    }
}
