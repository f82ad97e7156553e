//! The environment of a simulation: virtual time, the event queue, random numbers, the
//! trace and the evidence.
//!
//! Everything happens through an event from the queue, and events are handled in the
//! order of (time, sequence number). So two runs of the same seed are identical to the
//! byte.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::mem::{Discriminant, discriminant};

use vivat_core::command::Command;

use crate::event::Event;
use crate::evidence::{Evidence, Fact};
use crate::prng::Prng;

/// Current fault rates of the network and the log, per thousand.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct FaultRates {
    /// Messages that are lost.
    pub loss: u64,
    /// Messages that arrive twice.
    pub doubling: u64,
    /// Messages that arrive seconds late.
    pub slowness: u64,
    /// Proposals that are lost, repeated or delayed.
    pub log: u64,
}

/// The environment that the module describes.
#[derive(Debug)]
pub struct Environment {
    /// Milliseconds since the run began, as a monotonic clock shows them.
    pub now_ms: u64,
    /// The only source of randomness.
    pub dice: Prng,
    /// Counts what happened.
    pub evidence: Evidence,
    /// The current fault rates.
    pub fault_rates: FaultRates,
    /// The kinds of commands that the log has had, with their names.
    commands: Vec<(Discriminant<Command>, String)>,
    agenda: BTreeMap<(u64, u64), Event>,
    sequence: u64,
    trace: Option<String>,
}

impl Environment {
    /// Creates the environment of a run. If `traced` is true, the run records a trace.
    #[must_use]
    pub fn new(seed: u64, traced: bool) -> Self {
        Self {
            now_ms: 0,
            dice: Prng::of_seed(seed),
            evidence: Evidence::default(),
            fault_rates: FaultRates::default(),
            commands: Vec::new(),
            agenda: BTreeMap::new(),
            sequence: 0,
            trace: traced.then(String::new),
        }
    }

    /// Schedules an event.
    pub fn after(&mut self, delay_ms: u64, event: Event) {
        self.sequence += 1;
        let key = (self.now_ms + delay_ms, self.sequence);
        self.agenda.insert(key, event);
    }

    /// Takes the next event and sets the clock to its time.
    pub fn next(&mut self) -> Option<Event> {
        let ((at_ms, _), event) = self.agenda.pop_first()?;
        self.now_ms = at_ms;
        Some(event)
    }

    /// Counts a fact.
    pub fn note(&mut self, fact: Fact) {
        self.evidence.note(fact, 1);
    }

    /// Records that the log has a command.
    pub fn note_command(&mut self, command: &Command) {
        let kind = discriminant(command);
        if !self.commands.iter().any(|(known, _)| *known == kind) {
            let text = format!("{command:?}");
            let name = text.chars().take_while(char::is_ascii_alphabetic);
            self.commands.push((kind, name.collect()));
        }
    }

    /// Returns the names of the commands that the log has had.
    pub fn command_names(&self) -> BTreeSet<String> {
        self.commands.iter().map(|(_, name)| name.clone()).collect()
    }

    /// Adds a line to the trace, if there is one.
    pub fn say(&mut self, line: impl FnOnce() -> String) {
        if let Some(trace) = &mut self.trace {
            // Writing to a string cannot fail.
            let _infallible = writeln!(trace, "{:>8} {}", self.now_ms, line());
        }
    }

    #[must_use]
    pub fn into_trace(self) -> String {
        self.trace.unwrap_or_default()
    }

    /// Sends a message. Sometimes it is lost, late, or arrives twice.
    pub fn send(&mut self, message: crate::event::Message) {
        let fault_rates = self.fault_rates;
        if self.dice.chance(fault_rates.loss) {
            self.note(Fact::MessageLost);
            self.say(|| format!("lost: {message:?}"));
            return;
        }
        if self.dice.chance(fault_rates.doubling) {
            self.note(Fact::MessageDoubled);
            let delay_ms = self.transit_ms();
            self.after(delay_ms, Event::Message(Box::new(message.clone())));
        }
        let delay_ms = self.transit_ms();
        self.after(delay_ms, Event::Message(Box::new(message)));
    }

    fn transit_ms(&mut self) -> u64 {
        if self.dice.chance(self.fault_rates.slowness) {
            self.note(Fact::MessageSlow);
            return self.dice.within(200..=6_000);
        }
        self.dice.within(1..=15)
    }
}
