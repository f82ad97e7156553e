//! `vivat data get --output-format`: fetches a table that a job wrote as one file.
//!
//! The format of other datasets is not known, so they are refused.

use std::path::{Path, PathBuf};

use vivat_client::LeaderClient;
use vivat_client::data::DatasetView;
use vivat_proto::v1::error_detail::Kind;
use vivat_shared::shown::shown;
use vivat_view::failure::Failure;

use super::get::fetch;
use crate::app::App;
use crate::args::job::ResultFormat;
use crate::results::parts;
use crate::results::staged::StagedPath;
use crate::results::table_file::{self, Encoding, StoredTable};

/// Fetches the table to a file that does not exist yet.
pub async fn get_table(
    app: &App,
    name: &str,
    dest: &Path,
    format: ResultFormat,
) -> Result<(), Failure> {
    let client = app.client()?;
    let (view, _) = client.get_dataset(name).await?;
    let encoding = check_table(&client, &view).await?;
    table_file::check_survives_vacuum(dest)?;
    let mut beside = StagedPath::new(dest)?;
    let scratch = table_file::scratch()?;
    let parts = fetch_parts(app, name, scratch.path()).await?;
    let table = StoredTable { parts, encoding };
    table_file::write_to(app, table, format, beside.create_file()?, dest).await?;
    beside.commit()?;
    let dest = dest.to_string_lossy();
    app.note(&format!("{name}: fetched to {}", shown(&dest)));
    Ok(())
}

/// Fetches a result into a directory, and returns its parts in order.
///
/// # Errors
///
/// Those of `data get`.
pub async fn fetch_parts(app: &App, name: &str, directory: &Path) -> Result<Vec<PathBuf>, Failure> {
    let place = directory.join("result");
    fetch(app, name, &place).await?;
    match place.is_dir() {
        true => parts::numbered(&place),
        false => Ok(vec![place]),
    }
}

/// Checks that a job wrote the dataset, and that it is a table.
async fn check_table(client: &LeaderClient, view: &DatasetView) -> Result<Encoding, Failure> {
    let unknown = || {
        let name = &view.name;
        let message = format!("no job is known that wrote `{name}`, so its format is not known");
        Failure::usage(message).hint(format!(
            "if it is a table: `vivat run sort vivat://{name} --format csv --output-format ...`"
        ))
    };
    let job = view.job.ok_or_else(unknown)?;
    match client.get_submitted_job(job).await {
        Ok((_, spec)) => table_file::check_result(spec.as_ref()),
        Err(error) if matches!(error.detail(), Some(Kind::UnknownJob(_))) => Err(unknown()),
        Err(error) => Err(error.into()),
    }
}
