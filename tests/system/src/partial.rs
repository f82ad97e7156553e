//! Breaks one worker by halves, in the seeds that have no other faults.
//!
//! The worker reaches the masters. But it reaches no other worker, its links lose large messages in
//! one direction, or its disk hangs. In half of these runs it also wakes up late: its packets to
//! the masters wait for longer than its lease, and then arrive. The fault lasts until the leader
//! has named it and all jobs have ended.

use std::collections::BTreeSet;
use std::time::Duration;

use turmoil::Sim;
use vivat_core::view;
use vivat_shared::health::{Health, HealthCause, HealthStatus};
use vivat_testkit::dice::Dice;

use crate::evidence::Fact;
use crate::hosts::{MASTERS, WORKERS_MAX, master_name, worker_disk, worker_name};
use crate::links::{Links, Wrong};
use crate::town::Town;

/// The leader needs two workers that reach each other to blame a third.
pub const WORKERS: u32 = WORKERS_MAX;
/// Of this many seeds, one breaks the links of a worker and one makes its disk hang.
const SEED_SHARE: u64 = 8;
/// Time between two looks at the workers' health.
const LOOK: Duration = Duration::from_millis(250);

#[derive(Debug, Clone, Copy)]
enum Action {
    CutOff,
    NarrowLinks { is_inbound: bool },
    HangDisk,
    FallAsleep,
    WakeUp,
}

/// Injects the partial faults of a run, and watches what the leader makes of them.
pub struct PartialFaults {
    town: Town,
    links: Links,
    bad_worker: u32,
    /// What is really wrong with it.
    cause: HealthCause,
    pending: Vec<(Duration, Action)>,
    looked: Duration,
    /// The leader has left the bad worker out, for that cause.
    pub was_named: bool,
    /// The leader has given it work again after that.
    pub has_returned: bool,
    /// The run waits for that. It takes a minute, so only every second one does.
    pub awaits_return: bool,
}

impl PartialFaults {
    /// Returns true if a seed has partial faults.
    pub fn are_in(seed: u64) -> bool {
        Self::lasting_fault(seed).is_some()
    }

    fn lasting_fault(seed: u64) -> Option<(Action, HealthCause)> {
        match seed % SEED_SHARE {
            1 if seed / SEED_SHARE % 4 >= 2 => {
                let is_inbound = seed / SEED_SHARE % 8 >= 4;
                Some((Action::NarrowLinks { is_inbound }, HealthCause::Unreachable))
            }
            1 => Some((Action::CutOff, HealthCause::Unreachable)),
            5 => Some((Action::HangDisk, HealthCause::Disk)),
            _ => None,
        }
    }

    /// Chooses the worker and the times. Returns `None` if the seed has no partial faults.
    pub fn new(seed: u64, mut dice: Dice, town: Town) -> Option<Self> {
        let (fault, cause) = Self::lasting_fault(seed)?;
        let ms = Duration::from_millis;
        let mut pending = vec![(ms(dice.between(1_000, 5_000)), fault)];
        if dice.chance(50) {
            let asleep = ms(dice.between(2_000, 8_000));
            let awake = asleep + ms(dice.between(5_000, 9_000));
            pending.extend([(asleep, Action::FallAsleep), (awake, Action::WakeUp)]);
        }
        Some(Self {
            cause,
            links: Links::new(town.clone()),
            town,
            bad_worker: u32::try_from(dice.up_to(u64::from(WORKERS - 1))).unwrap_or(0),
            pending,
            looked: Duration::ZERO,
            was_named: false,
            has_returned: false,
            awaits_return: (seed / SEED_SHARE) % 2 == 1,
        })
    }

    /// Does what is due.
    pub fn step(&mut self, sim: &mut Sim<'_>) {
        let now = self.town.now();
        while let Some(position) = self.pending.iter().position(|(at, _)| *at <= now) {
            let (_, action) = self.pending.remove(position);
            self.act(sim, action);
        }
        if now >= self.looked + LOOK {
            self.looked = now;
            self.look();
        }
    }

    /// Returns true if nothing but the lasting fault is left.
    pub fn is_settled(&self) -> bool {
        self.pending.is_empty()
    }

    /// Ends the lasting fault.
    pub fn mend(&mut self, sim: &mut Sim<'_>) {
        let name = worker_name(self.bad_worker);
        self.town.tell(format_args!("{name} is mended"));
        worker_disk(self.bad_worker).set_hanging(false);
        self.town.set_narrow(BTreeSet::new());
        for other in self.other_workers() {
            self.links.mend(sim, &name, &other, Wrong::Forth);
            self.links.mend(sim, &name, &other, Wrong::Back);
        }
    }

    fn act(&mut self, sim: &mut Sim<'_>, action: Action) {
        let name = worker_name(self.bad_worker);
        self.town.tell(format_args!("{name}: {action:?}"));
        match action {
            Action::CutOff => {
                self.town.note(Fact::WorkerCutFromWorkers);
                for other in self.other_workers() {
                    self.links.break_link(sim, &name, &other, Wrong::Forth);
                    self.links.break_link(sim, &name, &other, Wrong::Back);
                }
            }
            Action::NarrowLinks { is_inbound } => {
                let others = (0..MASTERS).map(master_name).chain(self.other_workers());
                let link = |other: String| {
                    if is_inbound {
                        (other, name.clone())
                    } else {
                        (name.clone(), other)
                    }
                };
                self.town.set_narrow(others.map(link).collect());
            }
            Action::HangDisk => {
                self.town.note(Fact::WorkerDiskHungForGood);
                worker_disk(self.bad_worker).set_hanging(true);
            }
            Action::FallAsleep => {
                for master in (0..MASTERS).map(master_name) {
                    self.links.break_link(sim, &name, &master, Wrong::Held);
                }
            }
            Action::WakeUp => {
                self.town.note(Fact::WorkerWokeLate);
                for master in (0..MASTERS).map(master_name) {
                    self.links.mend(sim, &name, &master, Wrong::Held);
                }
            }
        }
    }

    fn other_workers(&self) -> Vec<String> {
        let others = (0..WORKERS).filter(|number| *number != self.bad_worker);
        others.map(worker_name).collect()
    }

    /// Notes the verdicts on the bad worker. No other one may be left out.
    fn look(&mut self) {
        let masters = self.town.masters();
        let Some((_, raft)) = masters.first() else {
            return;
        };
        let bad_host = format!("{}:", worker_name(self.bad_worker));
        for worker in raft.read(view::workers) {
            let verdict = worker
                .health
                .filter(|health| health.status == HealthStatus::Unhealthy);
            if worker.address.starts_with(&bad_host) {
                self.note_verdict(verdict.as_ref());
            } else if let Some(health) = verdict {
                let detail = format_args!("{} is left out: {}", worker.address, health.reason);
                self.town.violate("false-alarm", detail);
            }
        }
    }

    fn note_verdict(&mut self, verdict: Option<&Health>) {
        match verdict {
            Some(health) if health.cause == self.cause && !self.was_named => {
                self.was_named = true;
                self.town.note(Fact::WorkerLeftOut);
                self.town.tell(format_args!("left out: {}", health.reason));
            }
            None if self.was_named && !self.has_returned => {
                self.has_returned = true;
                self.town.note(Fact::WorkerReturned);
                self.town.tell("the worker has returned");
            }
            Some(_) | None => {}
        }
    }
}
