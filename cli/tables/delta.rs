//! Describes a Delta table: its first rows are copied to a Parquet file, which is described like
//! any other, and its log gives the totals.

use vivat_files::remote::off_runtime;
use vivat_files::source::delta::client_log;
use vivat_files::source::{DescribedFiles, describe_files, waiting};
use vivat_shared::job::InputPattern;
use vivat_shared::reading::Reading;
use vivat_view::failure::Failure;

use crate::process::temporary::TemporaryDir;

/// Returns the description of the table at a place and its version, or `None` if it is no Delta
/// table.
pub async fn describe_delta(
    pattern: InputPattern,
) -> Result<Option<(DescribedFiles, u64)>, Failure> {
    let (listed, waiting) = (pattern.clone(), waiting());
    let Some(log) = off_runtime(move || client_log(&listed, waiting)).await? else {
        return Ok(None);
    };

    let directory = TemporaryDir::new("vivat-")?;
    let path = directory.path().join("sample.parquet");
    let described = off_runtime(move || {
        let totals = vivat_table::sample_delta(log, &path).map_err(|error| error.cause())?;
        let sample = InputPattern {
            path: path.to_string_lossy().into_owned(),
            ..pattern
        };
        let described = describe_files(&sample, &Reading::default())?.pop();
        Ok(described.map(|mut described| {
            (described.files, described.bytes) = (totals.files, totals.bytes);
            described.description.records.all = totals.rows;
            described.description.records.is_estimate = false;
            (described, totals.version)
        }))
    });
    Ok(described.await?)
}
