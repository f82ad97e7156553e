//! The script line `leave WORKER idle|final|stay [drop] [upload]`.

use vivat_core::command::Command;
use vivat_core::leaving::{LeaveMode, LeaveRequest};

use super::{Runner, Words};

pub(super) fn command(runner: &Runner, words: &Words<'_>) -> Command {
    Command::LeaveCluster(LeaveRequest {
        worker: runner.worker(words.at(1)),
        mode: match words.at(2) {
            "idle" => LeaveMode::Idle,
            "final" => LeaveMode::Final,
            "stay" => LeaveMode::Stay,
            other => panic!("no such mode: {other}"),
        },
        may_drop: words.has("drop"),
        receives_upload: words.has("upload"),
        awaits_holders: false,
    })
}
