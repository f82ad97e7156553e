//! The files of a [table output](vivat_shared::table_output), on their way from a task.
//!
//! A task has one stream of bytes for its result. It sends one file after another, each behind a
//! header. The worker, or the client that fetches the result, gives them their names.
//!
//! ```text
//! stream: frame ...
//! frame:  length of the header (u32) | header as JSON | the bytes of a file
//! ```

use std::collections::BTreeMap;
use std::io::{self, Write};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use vivat_shared::details::AddedColumn;

use crate::deleted_keys::{KeyChange, KeyFile};

/// The columns of a Delta table. Files fit a table if they were written for an equal definition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableDefinition {
    /// The schema, as the JSON of Delta's protocol.
    pub schema: String,
    /// The names of the partition columns.
    pub partition_by: Vec<String>,
}

impl TableDefinition {
    /// Appends the columns and nested fields that only `other` has, and returns them.
    ///
    /// # Errors
    ///
    /// A schema is no JSON.
    pub fn add_columns(&mut self, other: &Self) -> io::Result<Vec<AddedColumn>> {
        let mut added = Vec::new();
        if self.schema != other.schema {
            let mut schema: Value = serde_json::from_str(&self.schema)?;
            add_fields(
                &mut schema,
                &serde_json::from_str(&other.schema)?,
                "",
                &mut added,
            );
            self.schema = schema.to_string();
        }
        Ok(added)
    }
}

/// Does that for one type of Delta. `prefix` begins the names of its fields.
fn add_fields(own: &mut Value, other: &Value, prefix: &str, added: &mut Vec<AddedColumn>) {
    if let Some(item) = own.get_mut("elementType") {
        add_fields(item, &other["elementType"], prefix, added);
    }
    let Some(fields) = own.get_mut("fields").and_then(Value::as_array_mut) else {
        return;
    };
    for field in other["fields"].as_array().into_iter().flatten() {
        let name = format!("{prefix}{}", field["name"].as_str().unwrap_or_default());
        let (folded, data_type) = (folded_name(field), &field["type"]);
        if let Some(known) = fields.iter_mut().find(|known| folded_name(known) == folded) {
            add_fields(&mut known["type"], data_type, &format!("{name}."), added);
        } else {
            let kind = data_type.get("type").unwrap_or(data_type);
            let data_type = kind.as_str().unwrap_or_default().to_owned();
            added.push(AddedColumn { name, data_type });
            fields.push(field.clone());
        }
    }
}

fn folded_name(field: &Value) -> Option<String> {
    field["name"].as_str().map(str::to_lowercase)
}

/// Why a job removes some files of a Delta table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RewriteKind {
    /// It deletes the rows that match a condition.
    Delete,
    /// It puts new rows in their place.
    Replace,
    /// It replaces and deletes rows by their keys.
    Merge,
    /// It joins small files, and changes no row.
    Optimize,
}

/// The files of a Delta table that a task, or a whole job, replaces with its own.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Rewrite {
    /// Why.
    pub kind: RewriteKind,
    /// The version that the plan has read.
    pub version: u64,
    /// The condition as SQL, for the table's history.
    pub condition: String,
    /// The condition in the form by which the log skips files. With `None`, any file may match.
    pub reach: Option<String>,
    /// The paths of the files, as the log has them.
    pub removed: Vec<String>,
    /// Their rows that match the condition.
    pub deleted_rows: u64,
    /// Their other rows, which are in the new files.
    pub copied_rows: u64,
    /// What only a merge has.
    #[serde(default)]
    pub merged: Merged,
}

/// What a merge has found in the files of its table.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Merged {
    /// The deleted rows whose key gets a new row.
    pub replaced_rows: u64,
    /// The keys whose change is older than the table's row.
    pub late_keys: u64,
    /// The paths of the files with these newer rows. The commit depends on them, too.
    pub newer_files: Vec<String>,
}

impl Rewrite {
    /// Adds this part to the others of its job.
    pub fn add_to(self, sum: &mut Option<Self>) {
        let Some(sum) = sum else {
            *sum = Some(self);
            return;
        };
        sum.removed.extend(self.removed);
        sum.deleted_rows += self.deleted_rows;
        sum.copied_rows += self.copied_rows;
        sum.merged.replaced_rows += self.merged.replaced_rows;
        sum.merged.late_keys += self.merged.late_keys;
        sum.merged.newer_files.extend(self.merged.newer_files);
    }
}

/// What a Delta log says of the rows in a file.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FileFacts {
    /// The values of the partition columns, as Delta's protocol writes them.
    pub partition: BTreeMap<String, Option<String>>,
    /// The statistics, as the JSON of Delta's protocol.
    pub statistics: String,
}

/// The beginning of a frame.
#[derive(Debug, Serialize, Deserialize)]
pub enum Header {
    /// The files are for this Delta table. A later one may have more columns. No bytes follow.
    Table(TableDefinition),
    /// The commit removes these files. No bytes follow.
    Rewrite(Rewrite),
    /// The bytes of a file with deleted keys follow.
    KeyFile(KeyFile),
    /// The commit changes the deleted keys like this. No bytes follow.
    KeyChange(KeyChange),
    /// The bytes of a file follow.
    File {
        /// Like `day=2026-01-31/`, or empty.
        folder: String,
        /// The size of the file.
        bytes: u64,
        /// `None` unless it is for a Delta table.
        facts: Option<FileFacts>,
    },
}

impl Header {
    /// Begins a frame.
    ///
    /// # Errors
    ///
    /// Those of `out`.
    pub fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        let json = serde_json::to_vec(self)?;
        let length = u32::try_from(json.len()).map_err(io::Error::other)?;
        out.write_all(&length.to_le_bytes())?;
        out.write_all(&json)
    }

    /// Returns the header at the front of some bytes and its length, or `None` if more are needed.
    ///
    /// # Errors
    ///
    /// The bytes are no header.
    pub fn read(bytes: &[u8]) -> io::Result<Option<(Self, usize)>> {
        let Some((length, rest)) = bytes.split_first_chunk() else {
            return Ok(None);
        };
        let Some(json) = rest.get(..u32::from_le_bytes(*length) as usize) else {
            return Ok(None);
        };
        let header = serde_json::from_slice(json)?;
        Ok(Some((header, length.len() + json.len())))
    }
}
