//! `vivat job output`: prints the result of a job, as it is or in another format of tables.

use std::path::Path;

use vivat_client::LeaderClient;
use vivat_shared::dataset::SCHEME;
use vivat_shared::job::{JobSpec, is_url};
use vivat_shared::shown::shown;
use vivat_shared::stage::part_suffix;
use vivat_shared::table_output::TableOutput;
use vivat_shared::task_settings::writes_files;
use vivat_shared::view::JobView;
use vivat_view::failure::Failure;
use vivat_view::hints::check_success;

use crate::app::App;
use crate::args::job::OutputArgs;
use crate::commands::data;
use crate::commands::result::{parts, table_file};

/// Prints the parts in their order, or one table that is made of them.
pub async fn output(app: &App, client: &LeaderClient, args: OutputArgs) -> Result<(), Failure> {
    let job = args.job.job;
    let (view, spec) = client.get_submitted_job(job).await?;
    check_success(&view)?;
    if spec.as_ref().and_then(TableOutput::from_spec).is_some() {
        let place = shown(&view.output);
        return Err(Failure::usage(format!("the result is a table in {place}"))
            .hint(format!("vivat sql \"select * from '{place}'\"")));
    }
    if vivat_view::result::is_replaced(client, &view).await? {
        let message = format!(
            "the result of {job} in {} was replaced",
            shown(&view.output)
        );
        return Err(Failure::not_found(message).hint("to get it back, submit the job again"));
    }
    check_parts(&view, spec.as_ref())?;
    let Some(format) = args.output_format else {
        return match view.output.strip_prefix(SCHEME) {
            Some(dataset) => data::cat(app, dataset).await,
            None if is_url(&view.output) => parts::print_objects(&view.output).await,
            None => parts::print_parts(Path::new(&view.output_path)),
        };
    };
    table_file::check_result(spec.as_ref())?;
    table_file::check_terminal(format, "add > FILE")?;
    let scratch = table_file::scratch()?;
    let parts = match view.output.strip_prefix(SCHEME) {
        Some(dataset) => data::fetch_parts(app, dataset, scratch.path()).await?,
        None if is_url(&view.output) => parts::fetch_objects(&view.output, scratch.path()).await?,
        None => parts::parts(Path::new(&view.output_path))?,
    };
    table_file::print(app, parts, format).await
}

/// Refuses parts that would not be one file if they were joined.
fn check_parts(view: &JobView, spec: Option<&JobSpec>) -> Result<(), Failure> {
    if spec.is_some_and(writes_files) {
        return Err(Failure::usage(format!(
            "the result is separate files in {}",
            shown(&view.output)
        ))
        .hint("read them there; `vivat data get` fetches a dataset"));
    }
    let (suffix, parts) = (spec.map_or("", part_suffix), view.reduce.total);
    if suffix.is_empty() || suffix.starts_with(".jsonl") || parts <= 1 {
        return Ok(());
    }
    let refusal = Failure::usage(format!("the result is {parts} separate {suffix} files"));
    let hint = format!("vivat sql \"select * from '{}'\"", shown(&view.output));
    Err(refusal.hint(hint))
}
