//! Writes rows of tables as programs write them.

use memchr::{memchr, memchr3};

use super::rows::write_quoted;

/// Appends a field, in quotes if it needs them.
pub fn field(text: &[u8], line: &mut Vec<u8>) {
    if memchr3(b',', b'"', b'\n', text).is_none() && !text.contains(&b'\r') {
        line.extend_from_slice(text);
        return;
    }
    line.push(b'"');
    write_quoted(text, line);
    line.push(b'"');
}

/// Appends fields, separated by commas.
pub fn fields<'f>(texts: impl IntoIterator<Item = &'f [u8]>, line: &mut Vec<u8>) {
    for (index, text) in texts.into_iter().enumerate() {
        if index > 0 {
            line.push(b',');
        }
        field(text, line);
    }
}

/// Puts the first field in quotes if all fields of a row are blank. Readers of tables leave out
/// lines that hold only commas and whitespace.
pub fn keep_blank(row: &mut Vec<u8>) {
    if row.iter().all(|byte| b", \t".contains(byte)) {
        let end = memchr(b',', row).unwrap_or(row.len());
        row.insert(end, b'"');
        row.insert(0, b'"');
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_of_blank_fields_is_still_a_row() {
        for (texts, expected) in [
            (&["", ""][..], "\"\","),
            (&[" ", ""], "\" \","),
            (&[""], "\"\""),
            (&["", "0"], ",0"),
            (&["\n", ""], "\"\n\","),
        ] {
            let mut row = Vec::new();
            fields(texts.iter().map(|text| text.as_bytes()), &mut row);
            keep_blank(&mut row);
            assert_eq!(String::from_utf8_lossy(&row), expected);
        }
    }
}
