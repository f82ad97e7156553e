//! Commands on systems other than Linux: nothing confines them, and workers that ask for that
//! refuse them.

#![expect(clippy::unwrap_used, reason = "a helper that fails fails its test")]

use std::time::Duration;

use vivat_engine::CancelFlag;
use vivat_exec::Notice;
use vivat_mapreduce::{Attempt, Blame, Host, ProgramError};
use vivat_shared::commands::{CommandRules, SandboxMode};
use vivat_shared::ids::AttemptId;

use crate::exec::have;

#[derive(Debug)]
struct Worker(CommandRules);

impl Host for Worker {
    fn attempt(&self) -> Option<AttemptId> {
        None
    }

    fn log(&self, _: &[u8]) {}

    fn rules(&self) -> &CommandRules {
        &self.0
    }
}

/// Runs a command on a worker with this mode.
fn run(sandbox: SandboxMode) -> Result<(), ProgramError> {
    let scratch = tempfile::tempdir().unwrap();
    let notice = Notice {
        words: &["true".to_owned()],
        variables: &[],
        event: b"",
        time_max: Duration::from_secs(60),
    };
    notice.tell(Attempt {
        scratch: scratch.path(),
        stop: &CancelFlag::default(),
        host: &Worker(CommandRules {
            sandbox,
            network: true,
            ..CommandRules::default()
        }),
    })
}

#[test]
fn command_is_refused_only_if_it_must_be_confined() {
    if !have(&["true"]) {
        return;
    }
    run(SandboxMode::BestEffort).unwrap();
    run(SandboxMode::Off).unwrap();
    let error = run(SandboxMode::Require).unwrap_err();
    assert_eq!(error.blame, Blame::Refused);
    let missing = "the machine lacks: files (not on this system), calls (not on this system)";
    assert!(error.detail.contains(missing), "{}", error.detail);
}

#[test]
fn all_parts_of_the_sandbox_are_reported_as_missing() {
    if !have(&[]) {
        return;
    }
    let scratch = tempfile::tempdir().unwrap();
    let missing = vivat_exec::missing_parts(&CommandRules::default(), scratch.path()).unwrap();
    let missing: Vec<String> = missing.iter().map(ToString::to_string).collect();
    let parts = ["files", "calls", "signals", "user", "attributes"];
    assert_eq!(
        missing,
        parts.map(|part| format!("{part} (not on this system)"))
    );
}
