//! The `vivat` binary, except for its `main`: parses the command line and runs the command.
//!
//! It is a library for people who write programs of their own. A crate that depends on it and on
//! `vivat-mapreduce` builds a `vivat` with these programs in addition to the built-in ones.
//! Masters, workers, `vivat dev` and `vivat run` of that binary work as usual. Its workers can use
//! the masters of any `vivat` binary, because masters run no programs. `data/examples/own-program`
//! is a complete example.
//!
//! ```no_run
//! use std::process::ExitCode;
//! use vivat::{Built, Parameters, ProgramEntry};
//! # mod line_lengths {
//! #     use vivat_mapreduce::prelude::*;
//! #     #[derive(Clone, Copy)]
//! #     pub struct LineLengths;
//! #     impl Program for LineLengths {
//! #         type Key = u64;
//! #         type Value = u64;
//! #         type Mapper<'t> = Self;
//! #         type Reducer<'t> = Self;
//! #         fn mapper<'t>(&'t self, _: &'t MapContext<'t>) -> Result<Self, ProgramError> {
//! #             Ok(Self)
//! #         }
//! #         fn reducer<'t>(&'t self, _: &'t ReduceContext<'t>) -> Result<Self, ProgramError> {
//! #             Ok(Self)
//! #         }
//! #     }
//! #     impl Mapper<u64, u64> for LineLengths {
//! #         fn map<E: Emit<u64, u64>>(
//! #             &mut self,
//! #             _: Record<'_>,
//! #             _: &mut E,
//! #         ) -> Result<(), ProgramError> {
//! #             Ok(())
//! #         }
//! #     }
//! #     impl Reducer<u64, u64> for LineLengths {
//! #         fn reduce<S: Values<u64>>(
//! #             &mut self,
//! #             _: u64,
//! #             _: &mut S,
//! #             _: &mut Output<'_>,
//! #         ) -> Result<(), ProgramError> {
//! #             Ok(())
//! #         }
//! #     }
//! # }
//! # use line_lengths::LineLengths;
//!
//! fn build(_: &Parameters) -> Built {
//!     vivat::built(LineLengths)
//! }
//!
//! fn main() -> ExitCode {
//!     let summary = "counts the lines of each length";
//!     vivat::with_programs([ProgramEntry::new("line-lengths", summary, build)]).run()
//! }
//! ```

#![warn(missing_docs)]
#![cfg_attr(
    lite,
    expect(dead_code, reason = "only the command `sql` uses some of the code")
)]

mod access;
mod app;
mod args;
mod commands;
mod config;
mod datasets;
mod draft;
pub mod formats;
mod process;
mod requirements;
mod results;
mod submission;
#[cfg(test)]
#[cfg(not(lite))]
mod surface_tests;
#[cfg_attr(lite, path = "lite/tables.rs")]
mod tables;

use std::borrow::Cow;
use std::ffi::OsString;
use std::process::ExitCode;

use clap::{ArgMatches, Command, CommandFactory, FromArgMatches};
use vivat_shared::masking::masked;
use vivat_shared::threads;
use vivat_view::failure::{Failure, exit};

use app::App;
use args::{Cli, FlagSources};
use config::ConfigFile;

/// The binary's allocator, because workers pass many small pieces between threads.
pub use mimalloc::MiMalloc as Allocator;
pub use vivat_programs::{
    Build, Built, Executable, Format, Oracle, OracleInput, ParameterError, ParameterKind,
    ParameterSpec, Parameters, ProgramEntry, Runner, built,
};

/// Runs the command that the process was started with.
pub fn main() -> ExitCode {
    with_programs([]).run()
}

/// Returns a `vivat` with these programs in addition to the built-in ones.
pub fn with_programs(entries: impl IntoIterator<Item = ProgramEntry>) -> Vivat {
    Vivat {
        programs: entries.into_iter().collect(),
    }
}

/// A `vivat` that has yet to run.
#[derive(Debug)]
#[must_use = "it does nothing before it runs"]
pub struct Vivat {
    programs: Vec<ProgramEntry>,
}

impl Vivat {
    /// Runs the command that the process was started with. Ends with exit code 2 if the name of a
    /// program is invalid or taken.
    pub fn run(mut self) -> ExitCode {
        // With huge pages, each thread's part of the heap takes at least 2 MiB. That adds up to
        // more than half of a small process's memory. So this precedes the first allocation.
        process::system::allow_huge_pages(false);
        process::allocator::release_freed_memory_on_time();
        if std::env::args_os().nth(1).as_deref() == Some(vivat_exec::SUPERVISOR_ARGUMENT.as_ref()) {
            return vivat_exec::supervise();
        }
        // A binary that had a program of this name before Vivat did keeps its own.
        for entry in tables::install()
            .into_iter()
            .chain([vivat_exec::EACH_ENTRY])
        {
            if self.programs.iter().all(|own| own.name != entry.name) {
                self.programs.push(entry);
            }
        }
        if let Err(error) = vivat_programs::register(&self.programs) {
            let failure = Failure::usage(format!("this binary's own programs: {error}"));
            return report(&failure, false, false);
        }
        tables::serve_if_asked().unwrap_or_else(run_command)
    }
}

fn run_command() -> ExitCode {
    commands::completion::answer_shell();
    process::descriptors::raise();
    let arguments: Vec<OsString> = std::env::args_os().collect();
    match parse(&arguments) {
        Ok(invocation) => {
            if matches!(invocation.cli.command, args::Command::Worker(_)) {
                process::allocator::restart_with_short_purge_delay(&arguments);
                process::allocator::release_large_ranges_at_once();
            }
            run(invocation)
        }
        Err(Parsed::Text(code)) => code,
        Err(Parsed::Failed(failure)) => report(&failure, asks_json(&arguments), false),
    }
}

/// A parsed command line.
struct Invocation {
    cli: Cli,
    /// The matches of the innermost command.
    matches: ArgMatches,
    /// Flags of that command that the config file set.
    configured: Vec<String>,
    config: ConfigFile,
}

/// Why there is nothing to run.
enum Parsed {
    /// clap has printed help, the version or what is wrong.
    Text(ExitCode),
    Failed(Failure),
}

fn parse(arguments: &[OsString]) -> Result<Invocation, Parsed> {
    let config_place = config::locate(arguments)
        .filter(|(path, must_exist)| *must_exist || path.try_exists().unwrap_or(true));
    if config_place.is_none()
        && let Some(narrow) = args::narrow::grammar(arguments).map(config::environment::name_all)
        && let Ok(invocation) = parse_with(narrow, arguments, &ConfigFile::default())
    {
        return Ok(invocation);
    }

    let grammar = grammar();
    let config = match config_place {
        Some((path, must_exist)) => {
            config::load(&path, must_exist, &grammar).map_err(Parsed::Failed)?
        }
        None => ConfigFile::default(),
    };
    parse_with(grammar, arguments, &config).map_err(|error| {
        let grammar = config::inject(self::grammar(), &config);
        explain(
            &args::help::with_layout(error, grammar, arguments),
            arguments,
        )
    })
}

fn grammar() -> Command {
    config::environment::name_all(Cli::command())
}

/// Parses a line with the defaults of a config file. It prints nothing.
fn parse_with(
    grammar: Command,
    arguments: &[OsString],
    config: &ConfigFile,
) -> Result<Invocation, clap::Error> {
    let mut grammar = config::inject(grammar, config);
    let matches = grammar.try_get_matches_from_mut(arguments)?;
    let cli = Cli::from_arg_matches(&matches)?;
    let (path, innermost) = innermost(&matches);
    let configured = configured(&grammar, config, &path);
    let matches = innermost.clone();
    Ok(Invocation {
        cli,
        matches,
        configured,
        config: config.clone(),
    })
}

fn run(invocation: Invocation) -> ExitCode {
    let Invocation {
        cli,
        matches,
        configured,
        config,
    } = invocation;
    let given = FlagSources::new(&matches, &configured);
    let json = cli.global.print.usual().is_json();
    let app = match App::new(&cli.global, &given, config) {
        Ok(app) => app,
        Err(failure) => return report(&failure, json, false),
    };
    let result = process::logging::start(&cli.command, app.verbose, app.paint_err).and_then(|()| {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .enable_all()
            .build()
            .map_err(|error| Failure::failed(format!("cannot start the runtime: {error}")))?;
        if matches!(cli.command, args::Command::Sql(_)) && app.cluster.is_none() {
            let switch = process::system::allow_huge_pages;
            runtime.spawn(process::huge_pages::allow_after_start(switch));
        }
        let script_watch = runtime.spawn(process::parent::end_with_script(app.cluster.is_none()));
        let result = runtime.block_on(async {
            let result = match commands::dispatch(&app, cli.command, &given).await {
                Ok(()) => Ok(()),
                Err(failure) => Err(app::name_workers(&app, failure).await),
            };
            app.finish().await;
            result
        });
        script_watch.abort();
        // What still runs on blocking threads ends with the process.
        threads::drop_in_background(runtime);
        result
    });
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => report(&failure, json, app.paint_err),
    }
}

/// Prints what failed, and returns the exit code.
fn report(failure: &Failure, json: bool, painted: bool) -> ExitCode {
    process::terminal::report(failure, json, painted);
    ExitCode::from(failure.exit)
}

/// Prints clap's answer. Help goes to standard output and is not a failure. Everything else is
/// wrong usage.
fn explain(error: &clap::Error, arguments: &[OsString]) -> Parsed {
    if !error.use_stderr() {
        // A pipe that was closed early is not a failure.
        let _unread = error.print();
        return Parsed::Text(ExitCode::SUCCESS);
    }
    if asks_json(arguments) {
        return Parsed::Failed(Failure::usage(first_paragraph(error)).hint("see --help"));
    }
    // clap quotes the argument that it refuses, which may be a URL with a password.
    if let Cow::Owned(text) = masked(&error.to_string()) {
        process::terminal::note(text.trim_end());
    } else {
        let _unread = error.print();
    }
    if let Some(hint) = args::secrets::hint_for_foreign_flag(error) {
        process::terminal::note(&format!("hint: {hint}"));
    }
    Parsed::Text(ExitCode::from(exit::USAGE))
}

/// Returns what clap has found wrong, without its advice.
fn first_paragraph(error: &clap::Error) -> String {
    let text = error.to_string();
    let message = text.split("\n\n").next().unwrap_or_default();
    message.trim_start_matches("error: ").to_owned()
}

/// Returns true if JSON is asked for. Does not ask clap, which may have refused an argument before
/// the flag.
fn asks_json(arguments: &[OsString]) -> bool {
    let words: Vec<&str> = arguments.iter().filter_map(|word| word.to_str()).collect();
    let value_is_json = |word: &str| ["json", "ndjson"].contains(&word);
    let typed = words.iter().enumerate().any(|(index, word)| {
        let next = words.get(index + 1).copied().unwrap_or_default();
        match *word {
            "-o" | "--print" => value_is_json(next),
            other => other
                .strip_prefix("--print=")
                .or_else(|| other.strip_prefix("-o="))
                .or_else(|| other.strip_prefix("-o"))
                .is_some_and(value_is_json),
        }
    });
    typed || std::env::var("VIVAT_PRINT").is_ok_and(|value| value_is_json(&value))
}

fn innermost(matches: &ArgMatches) -> (Vec<String>, &ArgMatches) {
    let mut path = Vec::new();
    let mut at = matches;
    while let Some((name, below)) = at.subcommand() {
        path.push(name.to_owned());
        at = below;
    }
    (path, at)
}

/// Returns the ids of the flags that the config file set for a command or globally.
fn configured(grammar: &Command, config: &ConfigFile, path: &[String]) -> Vec<String> {
    config
        .entries
        .iter()
        .filter(|entry| entry.table.is_empty() || entry.table == path)
        .filter_map(|entry| config::flag_of(grammar, entry))
        .map(|arg| arg.get_id().to_string())
        .collect()
}
