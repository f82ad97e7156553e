//! The current attempt at a task, for programs that run more than their own code, such as a
//! command.
//!
//! Everything else that a program can learn about its task is the same for every attempt. The
//! attempt is not, so nothing in this module may influence the output.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use vivat_shared::commands::{CommandRules, DEFAULT_RULES};
use vivat_shared::ids::AttemptId;
use vivat_shared::resources::{Allocation, NO_ALLOCATION};

/// Tells a program whether it has to stop.
pub trait StopSignal: Debug {
    /// Returns true if the attempt was told to stop. Its output is then thrown away.
    fn is_stopped(&self) -> bool;
}

/// The process that runs the attempt: a worker, or a test.
pub trait Host: Debug {
    /// Returns the id of the attempt, or `None` outside of a cluster.
    fn attempt(&self) -> Option<AttemptId>;

    /// Appends to the attempt's log, which users can read. The log is bounded, and writing to it
    /// never makes the attempt fail.
    fn log(&self, bytes: &[u8]);

    /// Reports what the attempt is doing now, in one line.
    fn status(&self, text: &str) {
        let _ = text;
    }

    /// Returns the rules for commands that the program runs.
    fn rules(&self) -> &CommandRules {
        &DEFAULT_RULES
    }

    /// Returns the resources that the attempt has.
    fn allocation(&self) -> &Allocation {
        &NO_ALLOCATION
    }

    /// Returns where environments for commands are kept, if any may be built.
    fn environments(&self) -> Option<&Path> {
        None
    }

    /// Returns the variables that the job's secrets have now. Internal to Vivat.
    ///
    /// # Errors
    ///
    /// A secret is gone, or two of them disagree.
    #[doc(hidden)]
    fn secret_variables(&self) -> Result<BTreeMap<String, String>, String> {
        Ok(BTreeMap::new())
    }

    /// Returns what logs must not show of the variables that were given out. Internal to Vivat.
    #[doc(hidden)]
    fn masked_texts(&self) -> Arc<[String]> {
        Arc::default()
    }

    /// Returns the real paths of the credentials that no command may read. Internal to Vivat.
    #[doc(hidden)]
    fn secret_paths(&self) -> Vec<PathBuf> {
        Vec::new()
    }

    /// Notes that a command has needed more memory than this worker allows.
    #[doc(hidden)]
    fn note_memory_shortage(&self) {}
}

/// The host of tasks that run outside of a worker. It throws logs away.
pub const NO_HOST: &dyn Host = &Nobody;

#[derive(Debug)]
struct Nobody;

impl Host for Nobody {
    fn attempt(&self) -> Option<AttemptId> {
        None
    }

    fn log(&self, _: &[u8]) {}
}

/// The attempt as its program sees it.
#[derive(Debug, Clone, Copy)]
pub struct Attempt<'t> {
    /// A directory for this attempt alone. The program deletes what it creates there.
    pub scratch: &'t Path,
    /// The stop signal. The engine checks it between records; a program that blocks must poll it.
    pub stop: &'t dyn StopSignal,
    /// The process that runs the attempt.
    pub host: &'t dyn Host,
}
