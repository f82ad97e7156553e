//! Notes the guessed type of a column that is read as text only because the query prints it.
//!
//! Where the query also passes that column on, a table still gets the guessed type. The type is a
//! part of the key in the metadata, because a union has the entries of all its parts.

use datafusion::arrow::datatypes::{DataType, Field};

const GUESS: &str = "vivat:guess";

pub(crate) fn with_guess(text: Field, guessed: &DataType) -> Field {
    let metadata = text
        .metadata()
        .clone()
        .with(format!("{GUESS}{guessed}"), "");
    text.with_metadata(metadata)
}

pub(crate) fn guessed_type(field: &Field) -> Option<DataType> {
    // A cast to text keeps the metadata, but gives a string view.
    if *field.data_type() != DataType::Utf8 {
        return None;
    }
    let mut types = field
        .metadata()
        .keys()
        .filter_map(|key| key.strip_prefix(GUESS));
    match (types.next(), types.next()) {
        (Some(only), None) => only.parse().ok(),
        _ => None,
    }
}
