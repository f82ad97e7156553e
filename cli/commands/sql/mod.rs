//! `vivat sql`: runs each query of a text as a job, and shows or writes its result.

mod prompt;
mod table_flags;
mod tables;
mod versions;

use std::io::{self, IsTerminal};
use std::path::Path;
use std::sync::OnceLock;

use clap::ValueEnum;
use rustix::fs::FileType;
use vivat_shared::details::TerminalResult;
use vivat_shared::query::{EXPLAIN_INTO, PARTITIONS, PARTS, PARTS_FORMAT, QUERY, TABLES};
use vivat_shared::stage::PART_SUFFIX;
use vivat_table::{Action, Catalog, CopyTarget, ENTRY, Query, SqlError};
use vivat_view::failure::Failure;
use vivat_view::hints::check_success;

use crate::app::App;
use crate::args::FlagSources;
use crate::args::amounts::Reducers;
use crate::args::job::{ProgramArgs, ResultFormat};
use crate::args::settings::Param;
use crate::args::sql::SqlArgs;
use crate::draft::piped::{self, Piped};
use crate::draft::secrets::{NamedSecrets, SecretSource};
use crate::draft::{Draft, local_output, paths};
use crate::results::aligned::{self, Style};
use crate::results::table_file::{Encoding, StoredTable};
use crate::results::{parts, table_file};
use crate::submission::result_file::{ResultFile, encode_on_all_cores};
use crate::submission::run::run_draft;
use crate::submission::{repeat, submit};

const PARQUET: &str = "parquet";

/// Runs the command.
pub async fn sql(app: &App, args: &SqlArgs, given: &FlagSources<'_>) -> Result<(), Failure> {
    let mut session = Session::new(app, args, given)?;
    let text = match (&args.query, &args.file) {
        (Some(query), _) => query.clone(),
        (None, Some(path)) if path.as_os_str() != piped::TYPED => read_file(path)?,
        (None, None) if io::stdin().is_terminal() => {
            if session.has_one_place() {
                return Err(Failure::usage("--output, --key and --detach need a query"));
            }
            // The prompt looks at tables before it has drafted a job.
            NamedSecrets::open(&args.job.secrets, SecretSource::new(app))?;
            return prompt::run(&mut session).await;
        }
        (None, _) => {
            session.has_read_stdin = true;
            let read = io::read_to_string(io::stdin());
            read.map_err(|error| Failure::usage(format!("cannot read the query: {error}")))?
        }
    };
    match session.run(&text).await? {
        0 => Err(Failure::usage("there is no query").hint("vivat sql \"select * from 'FILE'\"")),
        _ => Ok(()),
    }
}

/// Returns the job of the command, for a schedule.
///
/// # Errors
///
/// Exit 2 unless there is one statement that workers can run alone.
pub async fn draft(
    app: &App,
    mut args: SqlArgs,
    given: &FlagSources<'_>,
) -> Result<Draft, Failure> {
    if args.output_format.is_some() {
        return Err(
            Failure::usage("--output-format needs a client, which writes the file")
                .hint("let workers write a folder: --parts-format csv --parts 1"),
        );
    }
    let text = match (&args.query, &args.file) {
        (Some(query), _) => query.clone(),
        (None, Some(path)) => given.masked(read_file(path)?)?,
        (None, None) => String::new(),
    };
    args.detach = true;
    let mut session = Session::new(app, &args, given)?;
    session.run(&text).await?;
    session.scheduled.into_inner().ok_or_else(|| {
        Failure::usage("there is no query that runs a job").hint("-- sql QUERY, or -- sql -f FILE")
    })
}

fn read_file(path: &Path) -> Result<String, Failure> {
    std::fs::read_to_string(path).map_err(|error| Failure::file("read", path, &error))
}

fn several_statements() -> Failure {
    Failure::usage("a schedule runs one statement")
        .hint("give the next one a schedule of its own, with --after")
}

fn is_printed_to_file() -> bool {
    rustix::fs::fstat(io::stdout())
        .is_ok_and(|stat| FileType::from_raw_mode(stat.st_mode).is_file())
}

/// One command, with its tables and views.
struct Session<'a> {
    app: &'a App,
    args: &'a SqlArgs,
    given: &'a FlagSources<'a>,
    catalog: Catalog,
    style: Style,
    has_read_stdin: bool,
    /// The job, if it is for a schedule.
    scheduled: OnceLock<Draft>,
}

impl<'a> Session<'a> {
    fn new(app: &'a App, args: &'a SqlArgs, given: &'a FlagSources<'a>) -> Result<Self, Failure> {
        Ok(Self {
            app,
            args,
            given,
            catalog: tables::catalog(args, given.placeholders.is_some())?,
            style: Style::new(app),
            has_read_stdin: false,
            scheduled: OnceLock::new(),
        })
    }

    /// Submits a job without waiting for it, or keeps it for its schedule.
    async fn detach(&self, draft: Draft) -> Result<(), Failure> {
        if self.given.placeholders.is_none() {
            return submit::submit_as(self.app, draft, false, None).await;
        }
        self.scheduled.set(draft).map_err(|_| several_statements())
    }

    /// Returns true if the flags have room for one job only.
    fn has_one_place(&self) -> bool {
        let args = self.args;
        args.job.output.is_some() || args.job.key.is_some() || args.detach
    }

    /// Runs the statements of a text, and returns how many had a result. None runs if one of them
    /// has a mistake that shows without the tables.
    async fn run(&mut self, text: &str) -> Result<usize, Failure> {
        let text = text.trim_start_matches('\u{FEFF}');
        let refused = |mistake: SqlError| Failure::query(mistake.to_string());
        let statements = vivat_table::statements(text).map_err(refused)?;
        let results = statements
            .iter()
            .filter(|statement| statement.has_result())
            .count();
        if results > 1 && self.given.placeholders.is_some() {
            return Err(several_statements());
        }
        if results > 1 && (self.has_one_place() || self.args.output_format.is_some()) {
            let flags = "--output, --output-format, --key and --detach";
            return Err(Failure::usage(format!(
                "{flags} are for one query, not {results}"
            )));
        }
        let actions = statements
            .into_iter()
            .map(|statement| self.catalog.take(statement, text));
        for action in actions.collect::<Result<Vec<_>, _>>().map_err(refused)? {
            match action {
                Action::Run(query) => self.answer(query, self.args).await?,
                Action::Copy(query, target) => {
                    self.answer(query, &with_target(self.args, target)?).await?
                }
                Action::Rewrite(mut query, operation, table) => {
                    let args = table_flags::for_operation(self.args, operation, &table)?;
                    // A job needs an input, and the workers must reach this one anyway.
                    if query.inputs.is_empty() {
                        query.inputs.push(table);
                    }
                    self.answer(query, &args).await?;
                }
                Action::Vacuum(vacuum) => self.vacuum(vacuum).await?,
                Action::Restore(restore) => self.restore(restore).await?,
                Action::History(history) => self.history(history).await?,
                Action::List(tables) => tables::print(self.app, &tables)?,
                Action::Done => {}
            }
        }
        Ok(results)
    }

    async fn answer(&mut self, query: Query, args: &SqlArgs) -> Result<(), Failure> {
        let app = self.app;
        let reads_stdin = query.inputs.iter().any(|input| input == piped::TYPED);
        if reads_stdin && std::mem::replace(&mut self.has_read_stdin, true) {
            return Err(Failure::usage(
                "input `-`: standard input has been read already",
            ));
        }
        if table_flags::writes_table(args) {
            return self.write_table(query, args).await;
        }
        let is_kept = args.job.output.is_some() || args.detach;
        let is_named = args.output_format.is_some() || args.parts_format.is_some();
        let is_printed = !is_kept && !is_named && !app.print.is_json();
        let is_shown = is_printed && io::stdout().is_terminal();
        let usual = if is_kept || is_shown { PARQUET } else { "csv" };
        let format = args.parts_format.as_deref().unwrap_or(usual);
        if !is_kept
            && !is_shown
            && !["csv", "jsonl"].contains(&format)
            && io::stdout().is_terminal()
        {
            return Err(
                Failure::usage(format!("{format} is not for terminals")).hint("add --output")
            );
        }
        // Only a folder or a dataset can take several files.
        let has_files = args.job.output.is_some() && args.output_format.is_none();
        if args.parts.is_some() && !has_files {
            return Err(Failure::usage("--parts needs a folder, dataset or prefix")
                .hint("add --output DEST"));
        }
        let style = self.style.for_query(query.explains);
        let mut draft = self.draft(query, args, format, has_files).await?;
        if args.detach {
            return self.detach(draft).await;
        }
        let is_parquet = is_printed && take_earlier_format(app, &mut draft).await?;
        // Printing joins parts of text, compressed or not.
        if !is_kept && format != PARQUET && is_printed_to_file() {
            encode_on_all_cores(app, &mut draft);
        }
        let written = ResultFile::redirect(app, &mut draft, args.output_format)?;
        let scratch = is_parquet
            .then(|| table_file::job_scratch(app))
            .transpose()?;
        let result = scratch
            .as_ref()
            .map(|scratch| scratch.path().join("result"));
        if let Some(result) = &result {
            draft.output = Some(local_output(result.clone())?);
            draft.is_interim = true;
            draft.details.add(&TerminalResult {});
        }
        let encoding = Encoding::new(&draft.steps);
        run_draft(app, draft, args.job.timeout, &check_success).await?;
        match (written, result) {
            (Some(written), _) => written.write(app).await,
            (None, Some(result)) if is_shown => aligned::print(app, &parts::parts(&result)?, style),
            (None, Some(result)) => {
                let parts = parts::parts(&result)?;
                table_file::print(app, StoredTable { parts, encoding }, ResultFormat::Csv).await
            }
            (None, None) => Ok(()),
        }
    }

    /// Writes partitions or a Delta table. `explain` prints its lines, and only looks at the table.
    async fn write_table(&self, query: Query, args: &SqlArgs) -> Result<(), Failure> {
        let mut args = args.clone();
        let explains = query.explains;
        if explains && let Some(typed) = &args.job.output {
            let place = paths::Location::parse(typed, "output", &paths::current_dir()?)?;
            args.job.params.push(Param {
                key: EXPLAIN_INTO.to_owned(),
                value: place.path,
            });
        } else if args.job.output.is_none() {
            let flags = "--partition-by, --parts-format delta and its flags, like --append,";
            return Err(
                Failure::usage(format!("{flags} need a place for the table"))
                    .hint("add --output FOLDER, or --output s3://BUCKET/PREFIX"),
            );
        }
        let format = args.parts_format.as_deref().unwrap_or(PARQUET);
        let mut draft = self.draft(query, &args, format, false).await?;
        if explains {
            draft.output = None;
        }
        if args.detach {
            return self.detach(draft).await;
        }
        run_draft(self.app, draft, args.job.timeout, &check_success).await
    }

    async fn draft(
        &self,
        mut query: Query,
        args: &SqlArgs,
        format: &str,
        has_files: bool,
    ) -> Result<Draft, Failure> {
        // A job needs an input, also if its query names no table.
        let nothing = query.inputs.is_empty().then(Piped::empty).transpose()?;
        let paths = nothing.iter().map(|input| input.path().to_string_lossy());
        query.inputs.extend(paths.map(String::from));

        let mut job = args.job.clone();
        let names = serde_json::json!(query.names).to_string();
        let params = [
            (QUERY, query.text),
            (TABLES, names),
            (PARTS_FORMAT, format.to_owned()),
        ];
        let suffix = has_files.then(|| (PART_SUFFIX, format!(".{format}")));
        let partitions = match job.reducers {
            Some(Reducers::Count(count)) => Some((PARTITIONS, count.to_string())),
            Some(Reducers::Auto) | None => None,
        };
        let parts = args.parts.map(|count| (PARTS, count.to_string()));
        let params = params.into_iter().chain(suffix).chain(partitions);
        let params = params.chain(parts).chain(table_flags::parameters(args));
        job.params.extend(params.map(|(key, value)| Param {
            key: key.to_owned(),
            value,
        }));
        let what = ProgramArgs {
            program: ENTRY.name.to_owned(),
            wasm: None,
            inputs: query.inputs,
            more_inputs: Vec::new(),
        };
        let mut draft = Draft::new(
            what,
            &job,
            self.given,
            &paths::current_dir()?,
            SecretSource::new(self.app),
        )?;
        draft.piped.extend(nothing);
        let inputs = tables::requested_inputs(args, &query.names, &draft.inputs)?;
        draft.request.set_inputs(&inputs);
        draft.request.set_output_format(args.output_format);
        if args.parts_format.is_none() {
            // It depends on whether a terminal gets the result.
            draft.request.ignore_parameter(PARTS_FORMAT);
        }
        // A schedule submits nothing now.
        if self.given.placeholders.is_none() {
            repeat::look_up(self.app, &mut draft).await?;
        }
        Ok(draft)
    }
}

/// Gives a repeated query the format of its job, whose result may have gone to a terminal, a pipe
/// or a dataset. Returns true if the format is Parquet.
async fn take_earlier_format(app: &App, draft: &mut Draft) -> Result<bool, Failure> {
    if let Some(earlier) = draft.earlier.filter(|earlier| !earlier.is_forgotten)
        && let (_, Some(spec)) = app.client()?.get_submitted_job(earlier.job).await?
    {
        draft.steps = spec.steps;
    }
    Ok(Encoding::new(&draft.steps).format == ResultFormat::Parquet)
}

/// Returns the flags that say what `copy` says.
fn with_target(args: &SqlArgs, target: CopyTarget) -> Result<SqlArgs, Failure> {
    if args.job.output.is_some() || args.output_format.is_some() || args.parts_format.is_some() {
        return Err(Failure::usage(
            "`copy` names the output, so it takes no --output or format flag",
        ));
    }
    let mut args = args.clone();
    args.partition_by.extend(target.partition_by);
    // Only this machine can make one file of the parts.
    if target.is_folder
        || !args.partition_by.is_empty()
        || target.path.contains("://") && !target.path.starts_with("file://")
    {
        args.parts_format = Some(target.format.to_owned());
    } else if args.detach {
        return Err(
            Failure::usage("--detach cannot write one file, nor can a schedule")
                .hint("copy to 'FOLDER/'"),
        );
    } else {
        args.output_format = ValueEnum::from_str(target.format, false).ok();
    }
    args.job.output = Some(target.path);
    args.job.overwrite |= target.overwrites;
    Ok(args)
}
