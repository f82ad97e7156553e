//! Writes fields and numbers.

pub(crate) use vivat_engine::written_row::{field, fields, keep_blank};

/// Returns the shortest text that parses back to this number.
pub(crate) fn shown(number: f64) -> String {
    let size = number.abs();
    if size == 0.0 || (1e-7..1e21).contains(&size) {
        number.to_string()
    } else {
        format!("{number:e}")
    }
}
