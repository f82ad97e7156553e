//! How a command was called, and its output to standard output and standard error.

use std::io::{self, IsTerminal, Write};
use std::path::PathBuf;

use serde::Serialize;
use vivat_client::LeaderClient;
use vivat_ground::relay;
use vivat_shared::shown::shown_lines;

use crate::args::{ColorChoice, FlagSources, GlobalArgs, Print, PrintForm, ProgressChoice};
use crate::config::{ConfigFile, Context};
use crate::failure::Failure;
use crate::identity;

/// The value of `--cluster` that means no cluster, whatever the environment or the config file say.
const EMBEDDED: &str = "embedded";

/// How the command was called.
#[derive(Debug, Clone)]
pub struct App {
    /// How data is printed.
    pub print: Print,
    /// Whether `-o toml` was given. Only `job show` supports it.
    pub prints_toml: bool,
    /// Only data and errors.
    pub quiet: bool,
    /// How much is logged.
    pub verbose: u8,
    /// How progress is printed.
    pub progress: ProgressChoice,
    /// Whether standard output takes colours.
    pub paint_out: bool,
    /// Whether standard error takes colours.
    pub paint_err: bool,
    /// The masters, if a cluster is named.
    pub cluster: Option<Vec<String>>,
    /// The file of the identity for this cluster. Without one, connections are unencrypted.
    pub identity: Option<PathBuf>,
    pub config: ConfigFile,
}

impl App {
    /// Combines the global flags with the config file.
    ///
    /// # Errors
    ///
    /// Exit 2 if the context does not exist, or an address is not `HOST:PORT`.
    pub fn new(
        global: &GlobalArgs,
        given: &FlagSources<'_>,
        config: ConfigFile,
    ) -> Result<Self, Failure> {
        let context = choose_context(global, given, &config)?;
        let cluster = choose_cluster(global, given, context)?;
        let identity = identity::choose(global, given, context);
        Ok(Self {
            print: global.print.usual(),
            prints_toml: global.print == PrintForm::Toml,
            quiet: global.quiet,
            verbose: global.verbose,
            progress: global.progress,
            paint_out: painted(global.color, &io::stdout()),
            paint_err: painted(global.color, &io::stderr()),
            cluster,
            identity,
            config,
        })
    }

    /// Returns a client of the cluster.
    ///
    /// # Errors
    ///
    /// Exit 2 if none is named.
    pub fn client(&self) -> Result<LeaderClient, Failure> {
        let Some(cluster) = &self.cluster else {
            return Err(Failure::usage("no cluster is named").hint(
                "give --cluster HOST:PORT, or set VIVAT_CLUSTER; `vivat dev` starts a cluster here",
            ));
        };
        if self.identity.is_none() && cluster.iter().any(|it| it.starts_with(relay::SCHEME)) {
            return Err(Failure::usage("a relay carries only encrypted connections")
                .hint("name your identity: --identity FILE, or VIVAT_IDENTITY"));
        }
        let options = identity::client_options(self.identity.as_deref())?;
        if let Some(path) = &self.identity {
            identity::renew(&options.transport, path.clone(), cluster.clone());
        }
        Ok(LeaderClient::new(cluster.clone(), options))
    }

    /// Prints a remark for people to standard error, but not with `--quiet` or for JSON output.
    pub fn note(&self, text: &str) {
        if !self.quiet && !self.print.is_json() {
            note(text);
        }
    }

    /// Prints data as text.
    ///
    /// # Errors
    ///
    /// If standard output cannot be written.
    pub fn data(&self, text: &str) -> Result<(), Failure> {
        crate::terminal::stdout()?
            .write_all(text.as_bytes())
            .map_err(|error| Failure::output(&error))
    }

    /// Like [`Self::data`], for text with our own escape sequences. The caller has escaped all
    /// others.
    pub fn styled(&self, text: &str) -> Result<(), Failure> {
        let mut out = io::stdout().lock();
        out.write_all(text.as_bytes())
            .and_then(|()| out.flush())
            .map_err(|error| Failure::output(&error))
    }

    /// Prints one JSON value: on several lines for `json`, on one for `ndjson`.
    ///
    /// # Errors
    ///
    /// If standard output cannot be written.
    pub fn json(&self, value: &impl Serialize) -> Result<(), Failure> {
        let text = if self.print == Print::Ndjson {
            serde_json::to_string(value)
        } else {
            serde_json::to_string_pretty(value)
        };
        let text = text.map_err(|error| Failure::failed(format!("cannot write JSON: {error}")))?;
        self.data(&format!("{text}\n"))
    }

    /// Prints the result of a change: as JSON, as the object's name alone, or as a line of text.
    ///
    /// # Errors
    ///
    /// If standard output cannot be written.
    pub fn print_change(
        &self,
        form: &impl Serialize,
        name: &str,
        became: &str,
    ) -> Result<(), Failure> {
        match self.print {
            Print::Json | Print::Ndjson => self.json(form),
            Print::Name => self.data(&format!("{name}\n")),
            Print::Table | Print::Wide => self.data(&format!("{name} {became}\n")),
        }
    }

    /// Prints a list: as one JSON array, or as one object a line.
    ///
    /// # Errors
    ///
    /// If standard output cannot be written.
    pub fn json_list(&self, values: &[serde_json::Value]) -> Result<(), Failure> {
        if self.print != Print::Ndjson {
            return self.json(&values);
        }
        values.iter().try_for_each(|value| self.json(value))
    }
}

/// Writes a line to standard error. Ignores errors, so that a closed standard error does not end
/// the command.
pub fn note(text: &str) {
    let _unread = writeln!(io::stderr().lock(), "{}", shown_lines(text));
}

fn painted(choice: ColorChoice, stream: &impl IsTerminal) -> bool {
    let set = |name: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    match choice {
        ColorChoice::Always => true,
        ColorChoice::Never => false,
        ColorChoice::Auto if set("NO_COLOR") => false,
        ColorChoice::Auto => {
            let forced = std::env::var_os("CLICOLOR_FORCE").is_some_and(|value| value != "0");
            forced || stream.is_terminal()
        }
    }
}

/// Returns the context that names the cluster, if one does. The command line overrides the
/// environment, which overrides the config file. Within each of the three, a list of masters
/// overrides a context.
fn choose_context<'a>(
    global: &GlobalArgs,
    given: &FlagSources<'_>,
    config: &'a ConfigFile,
) -> Result<Option<&'a Context>, Failure> {
    let list = given.rank("cluster").filter(|_| !is_empty(&global.cluster));
    let context = given.rank("context").filter(|_| global.context.is_some());
    if context.is_none() || context <= list {
        return Ok(None);
    }
    let name = global.context.clone().unwrap_or_default();
    let known = config.contexts.get(&name);
    known.map(Some).ok_or_else(|| {
        let names: Vec<&str> = config.contexts.keys().map(String::as_str).collect();
        Failure::usage(format!("the config file has no [context.{name}]")).hint(
            if names.is_empty() {
                "it has no context at all: `vivat config view`".to_owned()
            } else {
                format!("it has: {}", names.join(", "))
            },
        )
    })
}

/// Returns the masters to call, or `None` for a cluster inside this process.
fn choose_cluster(
    global: &GlobalArgs,
    given: &FlagSources<'_>,
    context: Option<&Context>,
) -> Result<Option<Vec<String>>, Failure> {
    let listed = given.rank("cluster").is_some() && !is_empty(&global.cluster);
    let cluster = match context {
        Some(context) => context.cluster.clone(),
        None if listed => global.cluster.clone(),
        None => return Ok(None),
    };
    if cluster.iter().all(|endpoint| endpoint == EMBEDDED) {
        return Ok(None);
    }
    for endpoint in &cluster {
        crate::args::process::endpoint(endpoint.trim().trim_start_matches(relay::SCHEME))
            .map_err(|problem| Failure::usage(format!("--cluster: {problem}")))?;
    }
    Ok(Some(cluster))
}

fn is_empty(cluster: &[String]) -> bool {
    cluster.iter().all(|endpoint| endpoint.trim().is_empty())
}
