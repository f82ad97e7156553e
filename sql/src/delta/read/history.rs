//! The history of a Delta table: a row for each commit that its log still has.
//!
//! Writers put what they like into `commitInfo`, so a missing or odd value is null, never an error.

use std::cmp::Reverse;
use std::sync::Arc;

use datafusion::arrow::array::{
    ArrayRef, Int64Array, RecordBatch, StringArray, TimestampMicrosecondArray,
};
use serde::Deserialize;
use serde_json::Value;
use vivat_engine::{CancelFlag, EngineError, WholeFile, WholeInput};
use vivat_shared::delta::{LOG, commit_version, table_name};

use crate::errors::no_table;

/// The columns after the version and the time, with the names that Spark and deltalake give them.
const TEXT_COLUMNS: [&str; 4] = [
    "operation",
    "operationParameters",
    "operationMetrics",
    "engineInfo",
];

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Action {
    commit_info: Option<Value>,
    add: Option<AddedFile>,
}

#[derive(Deserialize)]
struct AddedFile {
    /// JSON within a text.
    #[serde(default)]
    stats: Value,
}

/// Reads the newest `limit` commits of an input, and returns the newest first.
pub(crate) fn history(
    input: &WholeInput,
    limit: usize,
    cancel: &CancelFlag,
) -> Result<RecordBatch, EngineError> {
    let mut commits = commits(input)?;
    commits.truncate(limit);
    let infos = commit_infos(&commits, cancel)?;

    let versions: Int64Array = commits
        .iter()
        .map(|(version, _)| i64::try_from(*version).ok())
        .collect();
    let times: TimestampMicrosecondArray = infos.iter().map(time_us).collect();
    let mut columns: Vec<(&str, ArrayRef, bool)> = vec![
        ("version", Arc::new(versions), true),
        ("timestamp", Arc::new(times.with_timezone("UTC")), true),
    ];
    for name in TEXT_COLUMNS {
        let texts: StringArray = infos.iter().map(|info| text(&info[name])).collect();
        columns.push((name, Arc::new(texts), true));
    }
    RecordBatch::try_from_iter_with_nullable(columns)
        .map_err(|error| no_table(&input.display, error.to_string()))
}

/// Returns the files of the commits with their versions, the newest first.
pub(crate) fn commits(input: &WholeInput) -> Result<Vec<(u64, &WholeFile)>, EngineError> {
    let Some(log) = input
        .files
        .first()
        .filter(|first| table_name(&first.file).is_some())
    else {
        return Err(no_table(
            &input.display,
            "only a Delta table has a history".to_owned(),
        ));
    };
    let folder = format!("{}/", log.file.path.trim_end_matches(LOG));
    let mut commits: Vec<(u64, &WholeFile)> = input
        .files
        .iter()
        .filter_map(|whole| {
            Some((
                commit_version(whole.file.path.strip_prefix(&folder)?)?,
                whole,
            ))
        })
        .collect();
    commits.sort_by_key(|(version, _)| Reverse(*version));
    Ok(commits)
}

/// Reads the `commitInfo` of each commit.
pub(crate) fn commit_infos(
    commits: &[(u64, &WholeFile)],
    cancel: &CancelFlag,
) -> Result<Vec<Value>, EngineError> {
    if let Some((_, first)) = commits.first() {
        first.opener.announce(
            &mut commits
                .iter()
                .map(|(_, whole)| (&whole.file, 0..whole.file.bytes)),
        );
    }
    let mut infos = Vec::new();
    for (_, whole) in commits {
        if cancel.is_cancelled() {
            return Err(EngineError::Cancelled);
        }
        infos.push(commit_info(whole)?);
    }
    Ok(infos)
}

/// Returns the greatest value that an integer column had in version 0. Returns `None` if the log
/// has lost that commit, or has no statistics of the column.
pub(crate) fn first_maximum(log: &WholeInput, column: &str) -> Result<Option<i64>, EngineError> {
    let Some((0, commit)) = commits(log)?.pop() else {
        return Ok(None);
    };
    let lines = commit.bytes(0..commit.file.bytes)?;
    let maximum = |action: Action| {
        let stats: Value = serde_json::from_str(action.add?.stats.as_str()?).ok()?;
        stats["maxValues"][column].as_i64()
    };
    Ok(serde_json::Deserializer::from_slice(&lines)
        .into_iter::<Action>()
        .map_while(Result::ok)
        .filter_map(maximum)
        .max())
}

fn commit_info(commit: &WholeFile) -> Result<Value, EngineError> {
    let lines = commit.bytes(0..commit.file.bytes)?;
    for action in serde_json::Deserializer::from_slice(&lines).into_iter::<Action>() {
        let action = action
            .map_err(|error| no_table(&commit.file.display, format!("it is damaged: {error}")))?;
        if let Some(info) = action.commit_info {
            return Ok(info);
        }
    }
    Ok(Value::Null)
}

fn time_us(info: &Value) -> Option<i64> {
    let time_ms = info["inCommitTimestamp"]
        .as_i64()
        .or(info["timestamp"].as_i64())?;
    time_ms.checked_mul(1_000)
}

fn text(value: &Value) -> Option<String> {
    match value {
        Value::Null => None,
        Value::String(text) => Some(text.clone()),
        other => Some(other.to_string()),
    }
}
