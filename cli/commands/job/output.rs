//! `vivat job output`: prints the result of a job, as it is or in another format of tables.
//!
//! A terminal gets the result of a query as `vivat sql` shows it. A pipe gets the stored bytes
//! unless a format is named, because scripts rely on `job output JOB > result.parquet`.

use std::io::{self, IsTerminal};
use std::path::Path;

use vivat_client::LeaderClient;
use vivat_files::remote::{ClientAccess, set_client_access};
use vivat_shared::compat::Figures;
use vivat_shared::dataset::SCHEME;
use vivat_shared::job::{JobSpec, StepSpec, is_url};
use vivat_shared::query::QUERY;
use vivat_shared::secrets;
use vivat_shared::shown::shown;
use vivat_shared::stage::part_suffix;
use vivat_shared::table_output::TableOutput;
use vivat_shared::task_settings::{outage_wait_ms, writes_files};
use vivat_shared::view::JobView;
use vivat_view::failure::Failure;
use vivat_view::format::sql_line;
use vivat_view::hints::check_success;
use vivat_view::quantity::{ByteSize, TimeSpan};
use vivat_view::query::{is_query, other_format};

use crate::app::App;
use crate::args::job::{OutputArgs, ResultFormat};
use crate::datasets;
use crate::draft::outages::wait_for_stores;
use crate::results::aligned::{self, Style};
use crate::results::parts;
use crate::results::table_file::{self, StoredTable};

/// A result is fetched whole before a terminal shows it as a table.
const SHOWN_BYTES_MAX: u64 = 256 << 20;

/// Prints the parts in their order, or one table that is made of them.
pub async fn output(app: &App, client: &LeaderClient, args: OutputArgs) -> Result<(), Failure> {
    let job = args.job.job;
    let (view, spec) = client.get_submitted_job(job).await?;
    check_success(&view)?;
    if spec.as_ref().and_then(TableOutput::from_spec).is_some() {
        let place = shown(&view.output);
        return Err(
            Failure::usage(format!("the result is a table in {place}")).hint(sql_line(
                "select * from",
                &place,
                "",
            )),
        );
    }
    let first = spec.as_ref().and_then(|spec| spec.steps.first());
    let _wait = wait_for_stores(app, first.map(outage_wait_ms).map(TimeSpan::from_ms));
    if is_replaced(client, &view, spec.as_ref()).await? {
        let message = format!(
            "the result of {job} in {} was replaced",
            shown(&view.output)
        );
        return Err(Failure::not_found(message).hint("to get it back, submit the job again"));
    }
    if spec.as_ref().is_some_and(writes_files) {
        return Err(Failure::usage(format!(
            "the result is separate files in {}",
            shown(&view.output)
        ))
        .hint("read them there; `vivat data get` fetches a dataset"));
    }

    let last = spec.as_ref().and_then(|spec| spec.steps.last());
    if args.output_format.is_none() && !is_shown(&view, last)? {
        check_parts(&view, spec.as_ref())?;
        return match view.output.strip_prefix(SCHEME) {
            Some(dataset) => datasets::cat(app, dataset).await,
            None if is_url(&view.output) => parts::print_objects(&view.output).await,
            None => parts::print_parts(Path::new(&view.output_path)),
        };
    }

    let encoding = table_file::check_result(spec.as_ref())?;
    if let Some(format) = args.output_format {
        table_file::check_terminal(format, "add > FILE")?;
    }
    let scratch = table_file::scratch()?;
    let parts = match view.output.strip_prefix(SCHEME) {
        Some(dataset) => datasets::fetch_parts(app, dataset, scratch.path()).await?,
        None if is_url(&view.output) => parts::fetch_objects(&view.output, scratch.path()).await?,
        None => parts::parts(Path::new(&view.output_path))?,
    };
    match (args.output_format, encoding.format) {
        (None, ResultFormat::Parquet) => {
            let style = Style::new(app).for_query(last.is_some_and(explains));
            aligned::print(app, &parts, style)
        }
        (Some(format), _) | (None, format) => {
            table_file::print(app, StoredTable { parts, encoding }, format).await
        }
    }
}

/// Returns true if another result has taken the job's place. This is the first look at the output,
/// which only a secret of the workers may open.
async fn is_replaced(
    client: &LeaderClient,
    view: &JobView,
    spec: Option<&JobSpec>,
) -> Result<bool, Failure> {
    let names = spec.map(secrets::names).unwrap_or_default();
    if names.is_empty() || !is_url(&view.output) {
        return vivat_view::result::is_replaced(client, view).await;
    }
    set_client_access(ClientAccess::WorkersHaveKeys);
    vivat_view::result::is_replaced(client, view)
        .await
        .map_err(|failure| {
            failure.hint(format!(
                "let the workers read it: vivat each {} --secret {} -- cat",
                vivat_view::format::quoted(&shown(&view.output)),
                names.join(" --secret ")
            ))
        })
}

/// Returns true if a terminal gets the result as one table, and not as its stored bytes.
fn is_shown(view: &JobView, last: Option<&StepSpec>) -> Result<bool, Failure> {
    let format = last.and_then(other_format);
    if !io::stdout().is_terminal() || (format.is_none() && !last.is_some_and(is_query)) {
        return Ok(false);
    }
    let bytes = Figures(&view.counters).output_bytes();
    let is_remote = view.output.starts_with(SCHEME) || is_url(&view.output);
    if !is_remote || bytes <= SHOWN_BYTES_MAX {
        return Ok(true);
    }
    if matches!(format, None | Some("jsonl")) {
        return Ok(false);
    }
    let message = format!(
        "the result has {}, too much to fetch for a terminal",
        ByteSize(bytes)
    );
    Err(Failure::usage(message).hint(format!(
        "{}, or --output-format csv > FILE",
        sql_line("from", &shown(&view.output), " limit 100")
    )))
}

/// Returns true if the result of a step is the plan of a query.
fn explains(step: &StepSpec) -> bool {
    let text = step.parameters.get(QUERY).map_or("", String::as_str);
    crate::tables::explains(text)
}

/// Refuses parts that would not be one file if they were joined.
fn check_parts(view: &JobView, spec: Option<&JobSpec>) -> Result<(), Failure> {
    let (suffix, parts) = (spec.map_or("", part_suffix), view.reduce.total);
    if suffix.is_empty() || suffix.starts_with(".jsonl") || parts <= 1 {
        return Ok(());
    }
    let refusal = Failure::usage(format!("the result is {parts} separate {suffix} files"));
    Err(refusal.hint("to get one table, add --output-format csv, jsonl or parquet"))
}
