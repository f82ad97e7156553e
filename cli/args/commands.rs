//! Arguments that say what the commands of jobs may do on a worker.

use std::path::PathBuf;

use clap::{ArgAction, Args};
use vivat_shared::commands::{CommandRules, SandboxMode};
use vivat_shared::resources::{Device, Resources};
use vivat_view::quantity::ByteSize;

use super::settings::switch;

/// Flags of `vivat worker` for user programs.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Commands of jobs")]
pub struct CommandArgs {
    /// Run these programs and no others [default: all]
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub programs: Vec<String>,
    /// Confine commands: require (refuse them if the sandbox lacks any part but `attributes`),
    /// basic (refuse them if it lacks `files` or `calls`), best-effort (as far as the machine can)
    /// or off [default: best-effort; for the jobs of other people: basic]
    #[arg(long, value_name = "HOW")]
    pub sandbox: Option<SandboxMode>,
    /// Give network access to commands that ask for it: on or off
    #[arg(
        long,
        value_name = "SWITCH",
        action = ArgAction::Set,
        default_value = "off",
        value_parser = switch
    )]
    pub command_network: bool,
    /// Give commands Unix sockets even if the kernel cannot keep them from the machine's own: on or
    /// off
    #[arg(
        long,
        value_name = "SWITCH",
        action = ArgAction::Set,
        default_value = "off",
        value_parser = switch
    )]
    pub command_sockets: bool,
    /// Install and keep the packages that jobs require: on or off
    #[arg(
        long,
        value_name = "SWITCH",
        action = ArgAction::Set,
        default_value = "off",
        value_parser = switch
    )]
    pub environments: bool,
    /// Files and directories that commands may read, in addition to the system's programs
    #[arg(long, value_name = "PATH,...", value_delimiter = ',')]
    pub command_reads: Vec<PathBuf>,
    /// Memory of one command and its processes [default: 3/4 of the machine's or control group's,
    /// divided by the slots]
    #[arg(long, value_name = "BYTES")]
    pub command_memory: Option<ByteSize>,
    /// What tasks may ask for with --needs, beside a core for each slot: gpu=2
    #[arg(long, value_name = "NAME=AMOUNT,...")]
    pub resources: Option<Resources>,
    /// Devices that commands with a resource may open; {} is the unit: gpu=/dev/nvidia{}
    #[arg(long, value_name = "NAME=PATH,...", value_delimiter = ',')]
    pub devices: Vec<Device>,
}

impl CommandArgs {
    /// Returns the rules for the worker.
    pub fn rules(&self) -> CommandRules {
        CommandRules {
            sandbox: self.sandbox.unwrap_or_default(),
            network: self.command_network,
            sockets: self.command_sockets,
            reads: self.command_reads.clone(),
            open_files: None,
            closed: None,
            memory_bytes: self.command_memory.map(|memory| memory.0),
            groups: None,
        }
    }
}
