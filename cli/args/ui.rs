//! Arguments of the commands that show a cluster live.

use std::path::PathBuf;

use clap::Args;
use vivat_view::quantity::TimeSpan;

use super::Switch;

/// `vivat ui`
#[derive(Debug, Clone, Default, Args)]
#[command(after_help = "Examples:\n  vivat ui\n  \
    vivat ui --listen 0.0.0.0:8443 --password-file password --certificate page.pem\n\n\
    The pages change nothing, load nothing from elsewhere and work without scripts. They show what \
    you may see: to you alone on this machine, elsewhere to whoever has the password.")]
pub struct UiArgs {
    /// Address to listen on [default: 127.0.0.1:8070, or a free port if that one is taken]
    #[arg(long, value_name = "HOST:PORT")]
    pub listen: Option<String>,
    /// File with a password of at least 16 characters, for the user `vivat` [default: none on
    /// 127.0.0.1, elsewhere a new one at each start]
    #[arg(long, value_name = "FILE")]
    pub password_file: Option<PathBuf>,
    /// PEM file with a certificate and its key [default: none on 127.0.0.1, elsewhere a new one at
    /// each start, which causes a browser warning]
    #[arg(long, value_name = "FILE")]
    pub certificate: Option<PathBuf>,
    /// Other names under which browsers reach it, for example that of a proxy
    #[arg(long, value_name = "HOST", value_delimiter = ',')]
    pub host: Vec<String>,
    /// Print the address only, and do not open a browser
    #[arg(long, switch())]
    pub no_browser: bool,
}

/// `vivat top`
#[derive(Debug, Clone, Args)]
#[command(after_help = "Example:\n  vivat top\n  vivat top --every 5s\n\nq or Ctrl-C ends it.")]
pub struct TopArgs {
    /// Time between updates
    #[arg(long, value_name = "TIME", default_value = "1s")]
    pub every: TimeSpan,
    /// Number of jobs to show, the newest first
    #[arg(long, value_name = "N", default_value_t = 20)]
    pub jobs: u32,
}
