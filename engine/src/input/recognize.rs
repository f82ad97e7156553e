//! Recognizes tables that are not CSV by their first lines.

use vivat_mapreduce::BYTE_ORDER_MARK;
use vivat_shared::attempt::InputFile;
use vivat_shared::reading::{Layout, Reading, TableFormat};

use super::{is_on_web, json, name_of};
use crate::compression::Compression;
use crate::error::InputProblem;
use crate::log::LogKind;

/// How many lines are inspected.
const LINES_MAX: usize = 20;

/// Returns the format of a text if it is JSON lines or a log.
pub(super) fn format_of(front: &[u8]) -> Option<TableFormat> {
    if json::begins_json(front) {
        return Some(TableFormat::JsonLines);
    }
    let front = front.strip_prefix(BYTE_ORDER_MARK).unwrap_or(front);
    // The last line may be incomplete, unless it is the only one.
    let whole = memchr::memrchr(b'\n', front).map_or(front, |end| &front[..end]);
    let lines = whole.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
    let lines = lines.filter(|line| !line.is_empty()).take(LINES_MAX);
    let (_, of_log) = LogKind::of_most(lines.clone());
    // Other tables may have a column with requests in JSON, but they begin with a header.
    let is_header = |first: &[u8]| {
        first.contains(&b'\t') && first[0] != b'#' && LogKind::of_most([first].into_iter()).1 == 0
    };
    let is_log = of_log > lines.clone().count() / 2 && !lines.clone().next().is_some_and(is_header);
    is_log.then_some(TableFormat::Log)
}

/// Returns an error that names the format if a table should be CSV but is not. If the user names
/// the delimiter or says that there is no header, nothing is checked.
pub(super) fn refuse_others(front: &[u8], reading: &Reading) -> Result<(), InputProblem> {
    if reading.delimiter.is_some() || reading.no_header || reading.as_is {
        return Ok(());
    }
    let (what, advice) = match format_of(front).map(TableFormat::layout) {
        Some(Layout::JsonLines) => ("a table of JSON objects", "add --format jsonl"),
        Some(Layout::Log) => ("a log", "add --format log"),
        Some(Layout::Csv | Layout::Typed(_)) | None => return Ok(()),
    };
    Err(InputProblem::Foreign { what, advice })
}

/// Returns true if a URL asks for a table, like `/sales.csv.gz` or `/export?format=csv`.
pub(super) fn is_named_table(file: &InputFile) -> bool {
    const FORMATS: [&str; 9] = [
        "csv", "tsv", "json", "jsonl", "ndjson", "log", "parquet", "arrow", "feather",
    ];
    let suffix = Compression::strip_suffix(name_of(file)).rsplit_once('.');
    let parameters = file.path.split(['?', '&', '#']).skip(1);
    parameters
        .filter_map(|parameter| parameter.split_once('='))
        .filter(|(name, _)| name.to_ascii_lowercase().ends_with("format") || *name == "output")
        .chain(suffix)
        .any(|(_, word)| FORMATS.contains(&word.to_ascii_lowercase().as_str()))
}

/// Returns an error if a web server has sent HTML. Login pages often come with the status 200.
pub(super) fn refuse_web_page(file: &InputFile, front: &[u8]) -> Result<(), InputProblem> {
    if is_on_web(file) && begins_html(front) {
        return Err(InputProblem::Foreign {
            what: "an HTML page, and no table",
            advice: "the server may want a login, so use a direct or signed link to the file; \
                     --format text reads the lines of the page",
        });
    }
    Ok(())
}

/// Returns true if the first tag after comments and an XML declaration begins a page.
fn begins_html(front: &[u8]) -> bool {
    const TAGS: &str = "body br center div form h1 h2 h3 head hr html iframe link \
                        meta noscript p pre script style table title";
    let text = String::from_utf8_lossy(front).to_ascii_lowercase();
    let mut rest = text.trim_start_matches('\u{FEFF}').trim_start();
    while let Some((_, after)) = [("<!--", "-->"), ("<?xml", "?>")]
        .into_iter()
        .find_map(|(open, close)| rest.strip_prefix(open)?.split_once(close))
    {
        rest = after.trim_start();
    }
    // Some tables name their columns like `<FORM>,<DATE>`.
    TAGS.split(' ')
        .chain(["!doctype html"])
        .filter_map(|tag| rest.strip_prefix('<')?.strip_prefix(tag))
        .any(
            |after| match after.trim_start_matches('/').strip_prefix('>') {
                Some(content) => !content.starts_with([',', ';', '\t', '|']),
                None => after.starts_with(char::is_whitespace),
            },
        )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_of_other_formats_are_known_by_their_lines() {
        let common = "::1 - - [21/Nov/2026:16:48:21 +0000] \"GET / HTTP/1.1\" 200 5\n";
        for (front, expected) in [
            ("\u{FEFF}{\"a\":1}\n{\"a", Some(TableFormat::JsonLines)),
            ("{\"a\":{\"b\":[1]}}", Some(TableFormat::JsonLines)),
            (
                &format!("started\n{common}{common}"),
                Some(TableFormat::Log),
            ),
            (
                "#Software: IIS\n#Fields: date time\n2026",
                Some(TableFormat::Log),
            ),
            ("[\r\n  {\"a\":", Some(TableFormat::JsonLines)),
            ("{\n  \"a\": NaN", Some(TableFormat::JsonLines)),
            ("[ ]\n", Some(TableFormat::JsonLines)),
            ("[1, 2]\n", None),
            ("[2026-11-21] started\n", None),
            ("a,b\n1,2\n", None),
            ("a\n{\"a\":1}\n", None),
            ("{a},{b}\n", None),
            ("", None),
        ] {
            assert_eq!(format_of(front.as_bytes()), expected, "{front}");
        }
    }

    #[test]
    fn page_needs_no_html_tag() {
        for page in [
            "<title>Login",
            "<H1>No",
            "<div id=a>",
            "<br />\n",
            "<br/>",
            "<link rel",
        ] {
            assert!(begins_html(page.as_bytes()), "{page}");
        }
        for table in ["<TITLE>,<DATE>", "<price>\n1", "title\n<div>"] {
            assert!(!begins_html(table.as_bytes()), "{table}");
        }
    }
}
