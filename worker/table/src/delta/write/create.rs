//! Encodes the first version of a table.
//!
//! The kernel could do that, but it refuses columns like `Order Date`, and asks every reader for
//! protocol 3. A table made here needs only protocol 1, unless it has times without a zone.

use std::io;
use std::time::{SystemTime, UNIX_EPOCH};

use datafusion::arrow::datatypes::DataType;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use vivat_engine::delta_log::{AddedFile, Commit};

use super::schema::columns;
use crate::types::contains;

pub(super) const ENGINE: &str = concat!("Vivat/", env!("CARGO_PKG_VERSION"));
/// The log names files by URIs, so the `%` of an escaped folder is escaped again.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/')
    .remove(b'=')
    .remove(b'.')
    .remove(b'-')
    .remove(b'_');

/// Returns the fields of the action that adds a file, but for its statistics.
pub(super) fn added(file: &AddedFile) -> Value {
    json!({
        "path": utf8_percent_encode(&file.entry.name, ESCAPED).to_string(),
        "partitionValues": file.facts.partition,
        "size": file.entry.bytes,
        "modificationTime": file.entry.modified_ms,
    })
}

/// Returns the lines of version 0.
pub(super) fn first_version(commit: &Commit<'_>) -> io::Result<String> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now_ms: u64 = now.map_or(0, |now| now.as_millis().try_into().unwrap_or(0));
    let schema = columns(commit.definition).map_err(io::Error::other)?;
    let has_local_times = schema.fields().iter().any(|field| {
        contains(field.data_type(), |data_type| {
            matches!(data_type, DataType::Timestamp(_, None))
        })
    });
    let protocol = if has_local_times {
        json!({
            "minReaderVersion": 3,
            "minWriterVersion": 7,
            "readerFeatures": ["timestampNtz"],
            "writerFeatures": ["timestampNtz"],
        })
    } else {
        json!({"minReaderVersion": 1, "minWriterVersion": 2})
    };

    let mut actions = vec![
        json!({"commitInfo": {"timestamp": now_ms, "operation": "WRITE", "engineInfo": ENGINE}}),
        json!({"protocol": protocol}),
        json!({"metaData": {
            "id": uuid::Uuid::new_v4().to_string(),
            "format": {"provider": "parquet", "options": {}},
            "schemaString": commit.definition.schema,
            "partitionColumns": commit.definition.partition_by,
            "createdTime": now_ms,
            "configuration": {},
        }}),
    ];
    actions.extend(commit.transactions.iter().map(|(application, version)| {
        json!({"txn": {"appId": application, "version": version, "lastUpdated": now_ms}})
    }));
    actions.extend(commit.files.iter().map(|file| {
        let mut add = added(file);
        add["dataChange"] = true.into();
        add["stats"] = file.facts.statistics.as_str().into();
        json!({"add": add})
    }));
    Ok(actions.iter().map(|action| format!("{action}\n")).collect())
}
