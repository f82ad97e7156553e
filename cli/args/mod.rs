//! The command line: every command and flag, as types for clap.
//!
//! This module only parses. A flag overrides the job file, and the job file overrides the default:
//! [`crate::args::FlagSources`] tells which flags were given.

pub mod admission;
pub mod amounts;
pub mod cluster;
pub mod commands;
pub mod data;
pub mod describe;
pub mod each;
pub mod file_value;
pub mod help;
pub mod job;
pub mod limit;
pub mod mrjob;
pub mod narrow;
pub mod placeholders;
pub mod process;
pub mod reading;
pub mod schedule;
pub mod secrets;
pub mod service;
pub mod settings;
pub mod sql;
mod tailored;
pub mod ui;

use std::path::PathBuf;

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, FromArgMatches, Parser, Subcommand, ValueEnum};
use vivat_view::failure::Failure;

use self::placeholders::Placeholders;

/// The whole command line.
#[derive(Debug, Parser)]
#[command(
    name = "vivat",
    version = env!("BUILD_VERSION"),
    about = "MapReduce that outlives its master",
    max_term_width = 100,
    after_help = "Examples:\n  vivat run word-count data/*.txt\n  vivat dev\n  \
        vivat submit word-count data/*.txt --output out/words --cluster 127.0.0.1:7070"
)]
pub struct Cli {
    /// Flags that every command takes.
    #[command(flatten)]
    pub global: GlobalArgs,
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

/// Flags that every command takes.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Global options")]
pub struct GlobalArgs {
    /// Addresses of the cluster's masters, or of some of them; `embedded`: run without a cluster
    #[arg(
        long,
        global = true,
        value_name = "HOST:PORT[,...]",
        value_delimiter = ',',
        env = "VIVAT_CLUSTER"
    )]
    pub cluster: Vec<String>,
    /// A [context.NAME] of the config file that names the cluster
    #[arg(long, global = true, value_name = "NAME", env = "VIVAT_CONTEXT")]
    pub context: Option<String>,
    /// File with your identity in the cluster, or `none` to connect unencrypted [default:
    /// identity.pem beside the config file, if it exists]
    #[arg(long, global = true, value_name = "FILE", env = "VIVAT_IDENTITY")]
    pub identity: Option<PathBuf>,
    /// How data is printed
    #[arg(
        short = 'o',
        long = "print",
        id = "print",
        global = true,
        value_name = "FORM",
        default_value = "table",
        env = "VIVAT_PRINT"
    )]
    pub print: PrintForm,
    /// Print only data and errors: no progress, no remarks
    #[arg(
        short,
        long,
        global = true,
        env = "VIVAT_QUIET",
        conflicts_with = "verbose"
    )]
    pub quiet: bool,
    /// Print more; given twice, also details for developers
    #[arg(short, long, global = true, action = clap::ArgAction::Count)]
    pub verbose: u8,
    /// How the progress of a job is printed
    #[arg(
        long,
        global = true,
        value_name = "FORM",
        default_value = "auto",
        env = "VIVAT_PROGRESS"
    )]
    pub progress: ProgressChoice,
    /// When to use colours
    #[arg(
        long,
        global = true,
        value_name = "WHEN",
        default_value = "auto",
        env = "VIVAT_COLOR"
    )]
    pub color: ColorChoice,
    /// Config file [default: $XDG_CONFIG_HOME/vivat/config.toml]
    #[arg(long, global = true, value_name = "FILE", env = "VIVAT_CONFIG")]
    pub config: Option<PathBuf>,
}

/// How data is printed, as it is typed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum PrintForm {
    /// For people
    Table,
    /// For people with wide terminals
    Wide,
    /// One JSON value
    Json,
    /// One JSON object per line
    Ndjson,
    /// Only names, one per line
    Name,
    /// A job file: only for `job show`
    Toml,
}

impl PrintForm {
    /// Returns the form for commands that cannot print TOML.
    pub fn usual(self) -> Print {
        match self {
            Self::Table | Self::Toml => Print::Table,
            Self::Wide => Print::Wide,
            Self::Json => Print::Json,
            Self::Ndjson => Print::Ndjson,
            Self::Name => Print::Name,
        }
    }
}

/// How data is printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Print {
    /// For people.
    Table,
    /// For people with wide terminals.
    Wide,
    /// One JSON value.
    Json,
    /// One JSON object per line.
    Ndjson,
    /// Only names, one per line.
    Name,
}

impl Print {
    /// Returns true for JSON output. Programs read it, so there is no progress, and errors are JSON
    /// too.
    pub fn is_json(self) -> bool {
        match self {
            Self::Json | Self::Ndjson => true,
            Self::Table | Self::Wide | Self::Name => false,
        }
    }
}

/// How the progress of a job is printed on standard error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum ProgressChoice {
    /// As a bar on a terminal, else a line at most every 10 s; not with --quiet or for JSON output
    Auto,
    /// One JSON object per change, as `job watch -o ndjson` prints them
    Json,
}

/// When to use colours.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum ColorChoice {
    /// On a terminal, unless NO_COLOR is set
    Auto,
    /// Always
    Always,
    /// Never
    Never,
}

// A doc comment on a variant would erase the `long_about` of its arguments, so those have `about`.
/// The commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    #[command(about = "Run a job and print its result")]
    Run(job::RunArgs),
    /// Submit a job and print its id
    Submit(job::SubmitArgs),
    #[command(about = "Answer a query in SQL over files, datasets and object stores")]
    Sql(Box<sql::SqlArgs>),
    #[command(about = "Run a command for each file")]
    Each(Box<each::EachArgs>),
    /// Let clients reach all masters and workers through one address
    #[command(after_help = "Example:\n  vivat relay --listen 0.0.0.0:7090\n  \
        vivat job list --cluster relay://HOST:7090")]
    Relay {
        /// Where clients connect
        #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:7090")]
        listen: std::net::SocketAddr,
    },
    #[command(about = "Tell what is in files: format, columns with types, number of rows")]
    Describe(describe::DescribeArgs),
    #[command(about = "Run an mrjob script, unchanged, and print its result")]
    Mrjob(Box<mrjob::MrjobArgs>),
    /// Jobs: list, show, watch, wait, cancel, counters, output
    #[command(after_help = "Example:\n  vivat job list\n  vivat job show job-17 -o json")]
    Job {
        /// What to do.
        #[command(subcommand)]
        command: job::JobCommand,
    },
    /// Jobs that run by themselves, once for each due time
    #[command(after_help = "Example:\n  \
        vivat schedule put nightly --cron '0 3 * * *' -- submit job.toml\n  vivat schedule ls")]
    Schedule {
        /// What to do.
        #[command(subcommand)]
        command: schedule::ScheduleCommand,
    },
    /// The catalogue of programs
    #[command(after_help = "Example:\n  vivat program list\n  vivat program show grep")]
    Program {
        /// What to do.
        #[command(subcommand)]
        command: ProgramCommand,
    },
    /// A real cluster of child processes on this machine
    Dev(process::DevArgs),
    /// A master: one of the replicas that keep the cluster's state
    Master(process::MasterArgs),
    /// A worker: runs the attempts of jobs
    Worker(process::WorkerArgs),
    /// Check the master or worker of a directory; exits with 0 if it can serve
    Health(process::HealthArgs),
    /// A worker that starts with this machine
    #[command(after_help = "Example:\n  vivat service install --dry-run --cluster 10.0.0.1:7070")]
    Service {
        /// What to do.
        #[command(subcommand)]
        command: service::ServiceCommand,
    },
    /// The cluster's masters
    #[command(after_help = "Example:\n  vivat cluster status --cluster 127.0.0.1:7070")]
    Cluster {
        /// What to do.
        #[command(subcommand)]
        command: cluster::ClusterCommand,
    },
    /// The cluster's workers
    #[command(
        after_help = "Example:\n  vivat node list -o wide\n  vivat node drain worker-2 --wait"
    )]
    Node {
        /// What to do.
        #[command(subcommand)]
        command: cluster::NodeCommand,
    },
    /// Datasets: files in the cluster, each block on several workers
    #[command(after_help = "Example:\n  vivat data put books 'books/*.txt'\n  vivat data ls")]
    Data {
        /// What to do.
        #[command(subcommand)]
        command: data::DataCommand,
    },
    /// Small named values, kept by the masters
    #[command(after_help = "Example:\n  vivat value put rate 0.05\n  vivat value get rate")]
    Value {
        /// What to do.
        #[command(subcommand)]
        command: data::ValueCommand,
    },
    /// Sample data: the same bytes for the same seed
    #[command(after_help = "Example:\n  vivat gen words --size 1GiB --seed 7 words.txt")]
    Gen {
        /// What to do.
        #[command(subcommand)]
        command: GenCommand,
    },
    /// The cluster, its jobs and its data, live in a browser
    Ui(ui::UiArgs),
    /// The cluster and its jobs, live in this terminal
    Top(ui::TopArgs),
    /// The settings in force
    #[command(after_help = "Example:\n  vivat config view --origin")]
    Config {
        /// What to do.
        #[command(subcommand)]
        command: ConfigCommand,
    },
    /// A completion script for a shell
    #[command(after_help = "Example:\n  \
            echo 'source <(vivat completion bash)' >> ~/.bashrc")]
    Completion {
        /// Which shell
        #[arg(value_name = "SHELL")]
        shell: clap_complete::Shell,
    },
    /// Write a man page for each command
    #[command(after_help = "Example:\n  vivat man ~/.local/share/man/man1")]
    Man {
        /// Where the pages are written
        #[arg(value_name = "DIR")]
        directory: PathBuf,
    },
}

/// `vivat program ...`
#[derive(Debug, Subcommand)]
pub enum ProgramCommand {
    /// All programs
    #[command(after_help = "Example:\n  vivat program list")]
    #[command(visible_alias = "ls")]
    List,
    /// One program: parameters with types and defaults, formats, an example
    #[command(after_help = "Example:\n  vivat program show word-count")]
    Show {
        /// Its name
        #[arg(value_name = "NAME")]
        name: String,
    },
}

/// `vivat gen ...`
#[derive(Debug, Subcommand)]
pub enum GenCommand {
    /// Lines of words, some frequent, most rare
    #[command(
        after_help = "Example:\n  vivat gen words --size 256MiB --seed 7 words.txt\n  \
        vivat gen words --size 1MiB --seed 7 - | head"
    )]
    Words(GenArgs),
    /// A web server's log in the Combined Log Format
    #[command(after_help = "Example:\n  vivat gen access-log --size 256MiB --seed 7 access.log")]
    AccessLog(GenArgs),
    /// A season of basketball as CSV, a record for each player in each game
    #[command(
        after_help = "Example:\n  vivat gen game-logs --size 256MiB --seed 7 game-logs.csv\n  \
        vivat run group-by game-logs.csv --format csv -p key=POSITION -p aggregate='mean(PTS)'"
    )]
    GameLogs(GenArgs),
    /// Measurements of drawn letters, labelled with the letter, to train a model with
    #[command(
        after_help = "Example:\n  vivat gen letters --size 1MiB --seed 7 letters.txt\n  \
        vivat run mlp-train letters.txt -p scale=true -p rounds=5"
    )]
    Letters(GenArgs),
    /// Pages and the pages that they link to, a page a line
    #[command(
        after_help = "Example:\n  vivat gen links --size 256MiB --seed 7 links.tsv\n  \
        vivat run reverse-links links.tsv --output linked-from"
    )]
    Links(GenArgs),
    /// Records of 100 bytes to sort, the first 10 of them a random key
    #[command(
        after_help = "Example:\n  vivat gen tera --size 512MiB --seed 7 tera.bin\n  \
        vivat run sort tera.bin --format fixed:100 -p key-bytes=10 --output sorted"
    )]
    Tera(GenArgs),
}

/// Flags of `gen`.
#[derive(Debug, Args)]
pub struct GenArgs {
    /// Bytes to write
    #[arg(long, value_name = "BYTES", default_value = "1MiB")]
    pub size: vivat_view::quantity::ByteSize,
    /// The same seed gives the same bytes
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub seed: u64,
    /// File to write; `-` is standard output
    #[arg(value_name = "OUT")]
    pub out: PathBuf,
}

/// `vivat config ...`
#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
    /// Every setting with its value
    #[command(after_help = "Example:\n  vivat config view\n  vivat config view --origin master")]
    View {
        /// Say where each value comes from
        #[arg(long)]
        origin: bool,
        /// Only the settings of this command
        #[arg(value_name = "COMMAND")]
        only: Option<String>,
    },
}

/// Where the values of a command's flags come from.
#[derive(Debug)]
pub struct FlagSources<'a> {
    matches: &'a ArgMatches,
    configured: &'a [String],
    /// Set if the command is the job of a schedule.
    pub placeholders: Option<&'a Placeholders>,
}

/// Where a value comes from. Later variants override earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    /// The config file.
    Config,
    /// The environment.
    Environment,
    /// The command line.
    Typed,
}

impl<'a> FlagSources<'a> {
    /// Wraps the matches. `configured` lists the flags that the config file set, which clap reports
    /// as defaults.
    pub fn new(matches: &'a ArgMatches, configured: &'a [String]) -> Self {
        Self {
            matches,
            configured,
            placeholders: None,
        }
    }

    /// Returns the text of a file that the command names. For a schedule, it masks placeholders.
    ///
    /// # Errors
    ///
    /// Exit 2 if a placeholder is invalid.
    pub fn masked(&self, text: String) -> Result<String, Failure> {
        match self.placeholders {
            Some(placeholders) => placeholders.mask(&text),
            None => Ok(text),
        }
    }

    /// Returns where a flag's value comes from, or `None` for the built-in default.
    pub fn rank(&self, id: &str) -> Option<Rank> {
        match self.matches.value_source(id) {
            Some(ValueSource::CommandLine) => Some(Rank::Typed),
            Some(ValueSource::EnvVariable) => Some(Rank::Environment),
            _ if self.configured.iter().any(|configured| configured == id) => Some(Rank::Config),
            _ => None,
        }
    }

    /// Returns what was typed for a flag, unparsed.
    pub fn raw(&self, id: &str) -> Vec<String> {
        self.matches
            .get_raw(id)
            .into_iter()
            .flatten()
            .map(|value| value.to_string_lossy().into_owned())
            .collect()
    }

    /// Returns true if the user has set the flag anywhere, also in the config file.
    pub fn is_set(&self, id: &str) -> bool {
        self.rank(id).is_some()
    }

    /// Returns true if the flag overrides a job file: it was typed, or is set in the environment.
    pub fn explicit(&self, id: &str) -> bool {
        self.rank(id) >= Some(Rank::Environment)
    }

    /// Fills the fields of a struct from their flags. Fields whose flags are `set_elsewhere` keep
    /// their values, unless the flag is explicit.
    ///
    /// # Errors
    ///
    /// If a flag that is needed has no value.
    pub fn fill(
        &self,
        fields: &mut impl FromArgMatches,
        set_elsewhere: &[&str],
    ) -> Result<(), clap::Error> {
        let mut flags = self.matches.clone();
        for id in set_elsewhere.iter().filter(|id| !self.explicit(id)) {
            let _was_there = flags.try_clear_id(id);
        }
        fields.update_from_arg_matches_mut(&mut flags)
    }
}

/// A switch that `--NAME=false` turns off, so that a typed flag can override a file.
trait Switch {
    fn switch(self) -> Self;
}

impl Switch for clap::Arg {
    fn switch(self) -> Self {
        self.action(clap::ArgAction::Set)
            .num_args(0..=1)
            .require_equals(true)
            .default_missing_value("true")
            .default_value("false")
            .hide_default_value(true)
            .hide_possible_values(true)
            .value_name("BOOL")
    }
}
