//! Finds the placeholder that Debezium sends for a long value which an update has left unchanged.
//!
//! A merge refuses to store it. Keeping the table's value instead would be a guess: the change that
//! has set the true value may be in a file that is still to come.

use datafusion::arrow::array::{Array, ArrayRef, AsArray, ListArray};
use datafusion::arrow::buffer::{BooleanBuffer, OffsetBuffer};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use vivat_shared::shown::shown;

use crate::sink::Unwritable;
use crate::types::item_of;
use crate::types::texts::texts;

const PLACEHOLDER: &str = "__debezium_unavailable_value";
/// As a text, as bytes in Base64 and in hex, and as the one item of an array of UUIDs.
const FORMS: [&str; 4] = [
    PLACEHOLDER,
    "X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==",
    "5f5f646562657a69756d5f756e617661696c61626c655f76616c7565",
    "b68a35a7-17ad-35b3-af2a-ae46edb4545a",
];
/// No form is longer, even as JSON with blanks.
const FORM_BYTES_MAX: usize = 256;

/// Returns for each row whether it has the placeholder, at any depth.
pub(super) fn find(column: &ArrayRef) -> Result<BooleanBuffer> {
    let mut found = match column.data_type() {
        DataType::Utf8 => in_values(column.as_string::<i32>()),
        DataType::LargeUtf8 => in_values(column.as_string::<i64>()),
        DataType::Utf8View => in_values(column.as_string_view()),
        DataType::Binary => in_values(column.as_binary::<i32>()),
        DataType::LargeBinary => in_values(column.as_binary::<i64>()),
        DataType::BinaryView => in_values(column.as_binary_view()),
        DataType::Dictionary(_, values) => find(&cast(column, values)?)?,
        DataType::Struct(_) => {
            let mut found = BooleanBuffer::new_unset(column.len());
            for member in column.as_struct().columns() {
                found = &found | &find(member)?;
            }
            found
        }
        DataType::Map(..) => {
            let maps = column.as_map();
            in_any_item(&find(maps.keys())?, maps.offsets())
        }
        other if let Some(item) = item_of(other) => {
            in_lists(cast(column, &DataType::List(item.clone()))?.as_list())?
        }
        _ => BooleanBuffer::new_unset(column.len()),
    };
    if let Some(nulls) = column.nulls() {
        found = &found & nulls.inner();
    }
    Ok(found)
}

fn in_values<'v, T: AsRef<[u8]> + ?Sized + 'v>(
    values: impl IntoIterator<Item = Option<&'v T>>,
) -> BooleanBuffer {
    values
        .into_iter()
        .map(|value| value.is_some_and(|value| is_placeholder(value.as_ref())))
        .collect()
}

fn in_any_item(items: &BooleanBuffer, offsets: &OffsetBuffer<i32>) -> BooleanBuffer {
    let has_item = |ends: &[i32]| {
        (ends[0]..ends[1]).any(|item| usize::try_from(item).is_ok_and(|item| items.value(item)))
    };
    offsets.windows(2).map(has_item).collect()
}

/// An array of numbers has one item for each byte of the placeholder.
fn in_lists(lists: &ListArray) -> Result<BooleanBuffer> {
    let mut are_bytes = Vec::new();
    for (row, length) in lists.offsets().lengths().enumerate() {
        are_bytes.push(
            length == PLACEHOLDER.len()
                && spell_placeholder(texts(&lists.value(row), false)?.iter().flatten()),
        );
    }
    let in_items = in_any_item(&find(lists.values())?, lists.offsets());
    Ok(&in_items | &BooleanBuffer::from(are_bytes))
}

fn spell_placeholder<'n>(numbers: impl Iterator<Item = &'n str>) -> bool {
    let bytes = PLACEHOLDER.bytes().map(|byte| Some(f64::from(byte)));
    numbers.map(|number| number.parse::<f64>().ok()).eq(bytes)
}

/// Also knows an array or an `hstore` that is written as JSON. A text that merely mentions the
/// placeholder is a value.
fn is_placeholder(value: &[u8]) -> bool {
    if !(PLACEHOLDER.len()..=FORM_BYTES_MAX).contains(&value.len()) {
        return false;
    }
    if !matches!(value[0], b'[' | b'{') {
        return FORMS.iter().any(|form| form.as_bytes() == value);
    }
    let json = String::from_utf8_lossy(value);
    let words = || {
        json.split(['[', ']', '{', '}', '"', ':', ',', ' '])
            .filter(|word| !word.is_empty())
    };
    words().next().is_some() && words().all(|word| FORMS.contains(&word))
        || spell_placeholder(words())
}

/// The advice works because only the newest change of a key is written.
pub(super) fn refusal(column: &str, key: &str) -> Unwritable {
    let column = shown(column);
    Unwritable(format!(
        "--merge-on: in the row with {key}, `{column}` is Debezium's `{PLACEHOLDER}`, because \
         PostgreSQL has not repeated a long value. In the database, run `alter table TABLE replica \
         identity full`, and then `update TABLE set {column} = {column}` to send the rows again. \
         Repeat this job when their messages have arrived. Nothing was committed"
    ))
}
