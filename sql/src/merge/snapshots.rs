//! Orders the messages that Debezium sends for PostgreSQL.
//!
//! The `lsn` of a change is where it was written, and that of a snapshot is where its slot begins.
//! A transaction that is open during the snapshot sends its changes later, with lower numbers:
//!
//! ```text
//! r lsn=100 Oslo    u lsn=90 Molde    the snapshot lacks the change, so Molde wins
//! u lsn=90 Molde    r lsn=300 Alta    a later snapshot has the change, so Alta wins
//! ```
//!
//! The numbers cannot tell these apart, so the order of arrival decides. The snapshot with which
//! the table began is an exception: it beats no change, however late or often it comes.

use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray, StringArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::compute::kernels::cmp::not_distinct;
use datafusion::arrow::datatypes::{DataType, Field, Fields, Int64Type};
use datafusion::common::Result;
use vivat_engine::{EngineError, WholeInput};
use vivat_shared::table_output::MergeOptions;

use super::newest::NewestColumn;
use crate::delta::read::first_maximum;

/// Debezium's operation for a row that a snapshot has read.
const SNAPSHOT: &str = "r";

fn is_called(name: &str, plain: &str) -> bool {
    name.trim_start_matches('_').eq_ignore_ascii_case(plain)
}

fn is_lsn(field: &Field) -> bool {
    is_called(field.name(), "lsn") && *field.data_type() == DataType::Int64
}

fn is_operation(field: &Field) -> bool {
    is_called(field.name(), "op") && field.data_type().is_string()
}

/// Returns the column of Debezium's operation, if `newest` is that of its position.
///
/// The database's table may have an `op` of its own, so `_lsn` goes with `_op` if there are both.
pub(super) fn find_operation<'c>(newest: &Field, columns: &'c Fields) -> Option<&'c Field> {
    if !is_lsn(newest) {
        return None;
    }
    let underscores = |field: &Field| field.name().matches('_').count();
    columns
        .iter()
        .map(AsRef::as_ref)
        .filter(|column| is_operation(column))
        .min_by_key(|column| underscores(column).abs_diff(underscores(newest)))
}

/// Returns true if a version consists of Debezium's position and its operation.
pub(super) fn are_of_messages(columns: &[NewestColumn]) -> bool {
    matches!(columns, [lsn, operation] if is_lsn(&lsn.field) && is_operation(&operation.field))
}

/// Returns for each operation whether it is that of a snapshot.
pub(super) fn are_snapshots(operations: &ArrayRef) -> Result<BooleanArray> {
    let texts = cast(operations, &DataType::Utf8)?;
    Ok(not_distinct(&texts, &StringArray::new_scalar(SNAPSHOT))?)
}

/// Returns the position that a table had reached with its first version, if its log still says so.
pub(crate) fn first_lsn(
    options: &MergeOptions,
    log: &WholeInput,
) -> Result<Option<i64>, EngineError> {
    match &options.newest_by {
        Some(name) if options.is_by_lsn() => first_maximum(log, name),
        Some(_) | None => Ok(None),
    }
}

/// The version of one row.
#[derive(Debug, Clone, Copy)]
pub(super) struct Message {
    pub(super) is_snapshot: bool,
    /// An incremental snapshot has none.
    pub(super) lsn: Option<i64>,
}

impl Message {
    /// Returns the versions in columns that [are of messages](are_of_messages).
    pub(super) fn from_columns(columns: &[ArrayRef]) -> Result<Vec<Self>> {
        let positions = columns[0].as_primitive::<Int64Type>();
        let snapshots = are_snapshots(&columns[1])?;
        let message = |row| Self {
            is_snapshot: snapshots.value(row),
            lsn: positions.is_valid(row).then(|| positions.value(row)),
        };
        Ok((0..positions.len()).map(message).collect())
    }

    pub(super) fn encode(self, encoded: &mut Vec<u8>) {
        encoded.push(self.is_snapshot.into());
        encoded.extend(self.lsn.into_iter().flat_map(i64::to_le_bytes));
    }

    pub(super) fn decode(encoded: &[u8]) -> Self {
        Self {
            is_snapshot: encoded.first() == Some(&1),
            lsn: encoded.last_chunk().copied().map(i64::from_le_bytes),
        }
    }

    /// Returns true if it wins against a message that has arrived before it. A snapshot up to
    /// `first_lsn` is the one with which the table began.
    pub(super) fn replaces(self, earlier: Self, first_lsn: Option<i64>) -> bool {
        if !self.is_snapshot {
            return earlier.is_snapshot || self.lsn >= earlier.lsn;
        }
        if self.lsn.is_none() {
            return true;
        }
        if earlier.is_snapshot && earlier.lsn.is_some() {
            return self.lsn >= earlier.lsn;
        }
        self.lsn > earlier.lsn.max(first_lsn)
    }
}
