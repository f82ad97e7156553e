//! Runs the command that reports the end of a job.
//!
//! Anyone who may submit a job can choose this command, so it is confined like the job's other
//! commands, and gets nothing from the worker but the job's secrets. It gets a network if commands
//! may have one, because it needs that to notify anyone.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use vivat_mapreduce::{Attempt, CounterSet, Host, NO_SIDE_FILES, ProgramError, StopSignal};
use vivat_shared::commands::{CommandRules, SandboxMode};
use vivat_shared::ids::AttemptId;

use super::child::{Child, Start};
use super::environment;
use super::settings::{Role, Settings, span};
use super::setup::work_dir;

/// A command that reports the end of a job, and its input.
#[derive(Debug, Clone, Copy)]
pub struct Notice<'t> {
    /// Program and arguments.
    pub words: &'t [String],
    /// Variables for its environment.
    pub variables: &'t [(&'static str, String)],
    /// The text for its standard input.
    pub event: &'t [u8],
    /// The command is killed if it takes longer.
    pub time_max: Duration,
}

impl Notice<'_> {
    /// Runs the command.
    ///
    /// # Errors
    ///
    /// The command cannot run here, fails, or takes too long.
    pub fn tell(&self, attempt: Attempt<'_>) -> Result<(), ProgramError> {
        let (stop, host) = (attempt.stop, attempt.host);
        let until = Instant::now() + self.time_max;
        let deadline = DeadlineSignal { stop, until };
        let attempt = Attempt {
            stop: &deadline,
            host: &Unheard(host),
            ..attempt
        };
        // If commands are not confined, they have the worker's network anyway.
        let asks_for_network = host.rules().sandbox != SandboxMode::Off;
        let settings =
            Settings::for_notice(self.words, self.variables, self.time_max, asks_for_network);
        let directory = work_dir(attempt, NO_SIDE_FILES, &settings)?;
        let counters = CounterSet::default();
        let started = Child::start(Start {
            settings: &settings,
            role: Role::Notice,
            more_arguments: Vec::new(),
            environment: environment::of_notice(&settings, &directory),
            directory: &directory,
            attempt,
            counters: &counters,
        });
        let told = started.and_then(|mut command| {
            command.feed(self.event, &mut |_| Ok(()))?;
            command.finish(&mut |_| Ok(()))
        });
        told.map_err(|error| match Instant::now() < until || stop.is_stopped() {
            true => error,
            false => ProgramError::new(format!(
                "{} `{}` was killed: it took more than {}",
                Role::Notice,
                settings.shown(Role::Notice),
                span(self.time_max)
            )),
        })
    }
}

/// Stops a command at its deadline, even if it is still reading or printing.
#[derive(Debug)]
struct DeadlineSignal<'t> {
    stop: &'t dyn StopSignal,
    until: Instant,
}

impl StopSignal for DeadlineSignal<'_> {
    fn is_stopped(&self) -> bool {
        self.stop.is_stopped() || Instant::now() >= self.until
    }
}

/// Drops the command's log, because the job has ended. Errors include the last line.
#[derive(Debug)]
struct Unheard<'t>(&'t dyn Host);

impl Host for Unheard<'_> {
    fn attempt(&self) -> Option<AttemptId> {
        self.0.attempt()
    }

    fn log(&self, _: &[u8]) {}

    fn rules(&self) -> &CommandRules {
        self.0.rules()
    }

    fn secret_variables(&self) -> Result<BTreeMap<String, String>, String> {
        self.0.secret_variables()
    }

    fn masked_texts(&self) -> Arc<[String]> {
        self.0.masked_texts()
    }

    fn secret_paths(&self) -> Vec<PathBuf> {
        self.0.secret_paths()
    }
}
