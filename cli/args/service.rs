//! Arguments of `vivat service`.

use std::ffi::OsString;

use clap::{Args, Subcommand};

/// `vivat service ...`
#[derive(Debug, Subcommand)]
pub enum ServiceCommand {
    /// Install a worker that starts with this machine, or with your session
    #[command(after_help = "Examples:\n  \
        vivat service install --dry-run --cluster 10.0.0.1:7070 --cores 2 --memory 1GiB\n  \
        sudo vivat service install --config /etc/vivat/worker.toml\n  \
        vivat service install --user --cluster 10.0.0.1:7070 --hours 22:00-07:00\n\n\
        It is a unit of systemd, or on macOS a file for launchd. With systemd, the service's \
        control group enforces --cores and --memory, for the commands of jobs too. The \
        worker enforces --disk, --bandwidth and --hours. Installing again replaces the \
        settings and restarts the worker.")]
    Install(InstallArgs),
    /// Stop that worker and remove the service; its directory stays
    #[command(after_help = "Examples:\n  sudo vivat service remove\n  vivat service remove --user")]
    Remove(ScopeArgs),
}

/// Whether the service belongs to the system or to a user.
#[derive(Debug, Clone, Copy, Args)]
pub struct ScopeArgs {
    /// A service of your own session, without root [default: a service of the system]
    #[arg(long)]
    pub user: bool,
}

/// `vivat service install`
#[derive(Debug, Clone, Args)]
pub struct InstallArgs {
    /// Whose service it is.
    #[command(flatten)]
    pub scope: ScopeArgs,
    /// Print the unit and change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Flags of `vivat worker`
    #[arg(
        value_name = "WORKER FLAG",
        trailing_var_arg = true,
        allow_hyphen_values = true
    )]
    pub worker: Vec<OsString>,
}
