//! How a command was called, and its output to standard output and standard error.

pub mod confirm;
pub mod ended_job;
pub mod follow;
pub mod logs;
pub mod page_server;
pub mod progress;
pub mod screen;
pub mod table;
pub mod transfer;

use std::fmt::Display;
use std::io::{self, IsTerminal, Write};
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::Serialize;
use vivat_client::{FallbackCondition, LeaderClient};
use vivat_ground::relay;
use vivat_shared::view::{JobState, JobView};
use vivat_view::details::Remark;
use vivat_view::failure::Failure;
use vivat_view::job::Job;
use vivat_view::worker_names::{self, WorkerNames};
use vivat_view::{format, remarks};

use crate::access::connection::Connection;
use crate::access::identity;
use crate::args::{ColorChoice, FlagSources, GlobalArgs, Print, PrintForm, ProgressChoice, Rank};
use crate::config::{ConfigFile, Context};
use crate::process::terminal::note;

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
    /// The remarks that were printed before the current job was submitted.
    pub early_remarks: Arc<Mutex<Vec<Remark>>>,
    /// Remarks that the cluster does not know, for the JSON of the current job.
    pub own_remarks: Arc<Mutex<Vec<Remark>>>,
    /// When the masters are asked that the identity remembers.
    pub fallback_condition: FallbackCondition,
    /// The connection to the cluster, once a command has asked for a client.
    pub connection: Arc<Mutex<Option<Connection>>>,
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
        let is_explicit = context.is_none() && given.rank("cluster") >= Some(Rank::Environment);
        let fallback_condition = if is_explicit {
            FallbackCondition::NoAnswer
        } else {
            FallbackCondition::NoLeader
        };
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
            early_remarks: Arc::default(),
            own_remarks: Arc::default(),
            fallback_condition,
            connection: Arc::default(),
        })
    }

    /// Returns a client of the cluster. All clients of a command share what they know of the
    /// leader. The first call waits for the renewal of an expired identity.
    ///
    /// # Errors
    ///
    /// Exit 2 if none is named, and those of [`Connection::open`].
    pub fn client(&self) -> Result<LeaderClient, Failure> {
        let Some(cluster) = &self.cluster else {
            return Err(Failure::usage("no cluster is named").hint(
                "give --cluster HOST:PORT, or set VIVAT_CLUSTER; `vivat dev` starts a cluster \
                 here. To use the cluster of your worker, join it yourself: `vivat cluster join`",
            ));
        };
        if self.identity.is_none() && cluster.iter().any(|it| it.starts_with(relay::SCHEME)) {
            return Err(Failure::usage("a relay carries only encrypted connections")
                .hint("name your identity: --identity FILE, or VIVAT_IDENTITY"));
        }
        let mut connection = self.connection.lock();
        if let Some(connection) = &*connection {
            return Ok(connection.client.clone());
        }
        let identity = self.identity.as_deref();
        let note = |text: &str| self.note(text);
        let opened = Connection::open(cluster, identity, self.fallback_condition, &note)?;
        Ok(connection.insert(opened).client.clone())
    }

    /// Waits a moment for what the connection still has to save. It is the last step of a command.
    pub async fn finish(&self) {
        let connection = self.connection.lock().clone();
        if let Some(connection) = connection {
            connection.finish().await;
        }
    }

    /// Prints a remark for people to standard error, but not with `--quiet` or for JSON output.
    pub fn note(&self, text: &str) {
        if !self.quiet && !self.print.is_json() {
            note(text);
        }
    }

    /// Prints a remark before its job has ended, and never again.
    pub fn note_early(&self, remark: Remark) {
        if !self.quiet && !self.print.is_json() && !self.early_remarks.lock().contains(&remark) {
            note(&remark.text);
            self.early_remarks.lock().push(remark);
        }
    }

    /// Prints a remark of this command's own, or adds it to the JSON of the job.
    pub fn note_own(&self, remark: Remark) {
        self.note(&remark.text);
        if self.print.is_json() {
            self.own_remarks.lock().push(remark);
        }
    }

    /// Prints the remarks on a job that has ended.
    pub fn note_remarks(&self, job: &JobView) {
        if self.print.is_json() {
            return;
        }
        // The other remarks take time, because they count the lines of inputs.
        if self.quiet {
            if job.state != JobState::Succeeded {
                for remark in vivat_view::details::widened_columns(job) {
                    note(&remark.text);
                }
            }
            if let Some(receipt) = vivat_view::receipts::removal(job) {
                note(&receipt);
            }
            return;
        }
        let printed = std::mem::take(&mut *self.early_remarks.lock());
        for remark in remarks::all(job, &remarks::passed_over(job)) {
            if !printed.contains(&remark) {
                note(&remark.text);
            }
        }
    }

    /// Prints data as text.
    ///
    /// # Errors
    ///
    /// If standard output cannot be written.
    pub fn data(&self, text: &str) -> Result<(), Failure> {
        crate::process::terminal::stdout()?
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
    pub fn json(&self, view: &impl Serialize) -> Result<(), Failure> {
        // A `Value` has its keys in the order of the alphabet.
        let value = serde_json::to_value(view)
            .map_err(|error| Failure::failed(format!("cannot write JSON: {error}")))?;
        self.data(&match self.print {
            Print::Ndjson => format!("{value}\n"),
            Print::Json | Print::Name | Print::Table | Print::Wide => format!("{value:#}\n"),
        })
    }

    /// Prints each item on a line.
    pub fn lines(&self, items: impl IntoIterator<Item: Display>) -> Result<(), Failure> {
        let lines = items.into_iter().map(|item| format!("{item}\n"));
        self.data(&lines.collect::<String>())
    }

    /// Prints one thing in the form that `-o` asks for.
    pub fn show(&self, view: &impl Serialize, id: impl Display, text: &str) -> Result<(), Failure> {
        match self.print {
            Print::Json | Print::Ndjson => self.json(view),
            Print::Name => self.lines([id]),
            Print::Table | Print::Wide => self.lines([text]),
        }
    }

    /// Prints a job if `-o` asks for JSON.
    pub async fn job_json(&self, client: &LeaderClient, job: &JobView) -> Result<(), Failure> {
        if !self.print.is_json() {
            return Ok(());
        }
        let names = format::names_in(client, std::slice::from_ref(job)).await;
        let mut job = Job::new(job, &names);
        job.remarks.append(&mut self.own_remarks.lock());
        self.json(&job)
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
        self.show(form, name, &format!("{name} {became}"))
    }

    /// Prints a list: as one JSON array, or as one object a line.
    ///
    /// # Errors
    ///
    /// If standard output cannot be written.
    pub fn json_list(&self, views: impl IntoIterator<Item: Serialize>) -> Result<(), Failure> {
        if self.print != Print::Ndjson {
            return self.json(&Vec::from_iter(views));
        }
        views.into_iter().try_for_each(|view| self.json(&view))
    }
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
        vivat_view::parse::endpoint(endpoint.trim().trim_start_matches(relay::SCHEME))
            .map_err(|problem| Failure::usage(format!("--cluster: {problem}")))?;
    }
    Ok(Some(cluster))
}

fn is_empty(cluster: &[String]) -> bool {
    cluster.iter().all(|endpoint| endpoint.trim().is_empty())
}

/// Codes of failures whose messages list workers and contain no user input.
const LISTING_WORKERS: [&str; 3] = ["no-worker", "block-unreachable", "block-lost"];

/// Adds workers' names to a command's failure: inside the message, or in a separate field for JSON.
pub async fn name_workers(app: &App, mut failure: Failure) -> Failure {
    let lists_workers = LISTING_WORKERS.contains(&failure.code);
    if !lists_workers && failure.worker.is_none() {
        return failure;
    }
    let names = match app.client() {
        Ok(client) => worker_names::fetch(&client).await,
        // An embedded cluster has already shut down with its job.
        Err(_) => WorkerNames::new(),
    };
    if app.print.is_json() {
        let workers = match lists_workers {
            true => worker_names::mentioned([failure.message.as_str()]),
            false => failure.worker.into_iter().collect(),
        };
        failure.workers = worker_names::list(&workers, &names);
        return failure;
    }
    failure.message = match lists_workers {
        true => worker_names::in_text(&failure.message, &names),
        false => worker_names::in_failure(&failure.message, failure.worker, &names),
    };
    failure
}
