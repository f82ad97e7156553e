//! `vivat describe`: tells what is in files.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use vivat_client::host;
use vivat_engine::{ColumnDescription, UNKNOWN_ENCODING};
use vivat_files::source::{
    DescribedFiles, LOOKED_BYTES, describe_dataset, describe_files, describe_url,
};
use vivat_shared::job::{InputFormat, InputPattern};
use vivat_shared::reading::{PREFIX, Reading, TableFormat};
use vivat_shared::shown::{shown, thousands};
use vivat_view::failure::Failure;
use vivat_view::format::quoted;
use vivat_view::quantity::ByteSize;

use crate::app::App;
use crate::app::table::{TextTable, facts, number, text};
use crate::args::Print;
use crate::args::describe::DescribeArgs;
use crate::args::reading::ReadingArgs;
use crate::draft::inputs;
use crate::draft::paths::{self, Location, LocationKind};
use crate::draft::reading::check_reading;
use crate::draft::secrets::{NamedSecrets, SecretSource};

/// Characters of an example that are shown in a table.
const EXAMPLE_CHARACTERS: usize = 30;

/// The description of an input, and its name.
struct DescribedInput {
    /// The input as it was typed, or the first file of this group if the input has several groups.
    name: String,
    /// Whether a job can use `name` to read only these files.
    is_input: bool,
    files: DescribedFiles,
    /// The version, if it is a Delta table.
    delta_version: Option<u64>,
}

impl DescribedInput {
    /// Names the groups of files that were found at a place.
    fn at(place: &Location, groups: Vec<DescribedFiles>) -> Vec<Self> {
        let is_whole = groups.len() == 1;
        // The query of a URL is not shown, because it may contain credentials.
        let has_query = place.kind == LocationKind::Url
            && place.path.starts_with("http")
            && place.path.contains('?');
        let named = groups.into_iter().map(|files| Self {
            name: match is_whole {
                true => place.display.clone(),
                false => files.first.clone(),
            },
            // Jobs read datasets as a whole.
            is_input: (is_whole || place.kind != LocationKind::Dataset) && !has_query,
            files,
            delta_version: None,
        });
        named.collect()
    }
}

/// Runs the command.
pub async fn describe(app: &App, args: DescribeArgs) -> Result<(), Failure> {
    let table = args.format.map_or(TableFormat::Csv, |format| format.table);
    let reading = args.reading.reading(table);
    let flags = flags(&args.reading);
    check_reading(&reading, InputFormat::Csv)?;
    if app.cluster.is_none() || !args.secrets.is_empty() {
        NamedSecrets::open(&args.secrets, SecretSource::Caller)?;
    }
    let mut places = inputs::locations(&args.inputs, &paths::current_dir()?)?;
    let _piped = inputs::take_piped(&mut places)?;
    let mut found = Vec::new();
    for place in places {
        let pattern = place.clone().input(&host::identity());
        if let Some((files, version)) = crate::tables::describe_delta(pattern).await? {
            let (name, delta_version) = (place.display, Some(version));
            found.push(DescribedInput {
                name,
                is_input: true,
                files,
                delta_version,
            });
            continue;
        }
        let groups = of_place(app, place.clone(), &reading).await?;
        found.extend(DescribedInput::at(&place, groups));
    }
    match app.print {
        Print::Json | Print::Ndjson => app.json_list(found.iter().map(form)),
        Print::Name => {
            let columns = found.iter().flat_map(|it| &it.files.description.columns);
            app.lines(columns.map(|column| &column.name))
        }
        Print::Table | Print::Wide => {
            for (index, found) in found.iter().enumerate() {
                if index > 0 {
                    app.data("\n")?;
                }
                print(app, found, &flags)?;
            }
            Ok(())
        }
    }
}

async fn of_place(
    app: &App,
    place: Location,
    reading: &Reading,
) -> Result<Vec<DescribedFiles>, Failure> {
    if place.kind == LocationKind::Dataset {
        return of_dataset(app, &place, reading).await;
    }
    let is_url = place.kind == LocationKind::Url;
    of_pattern(place.input(&host::identity()), is_url, reading).await
}

async fn of_pattern(
    pattern: InputPattern,
    is_url: bool,
    reading: &Reading,
) -> Result<Vec<DescribedFiles>, Failure> {
    let reading = reading.clone();
    let describing = tokio::task::spawn_blocking(move || match is_url {
        true => describe_url(&pattern, &reading),
        false => describe_files(&pattern, &reading),
    });
    let described = describing.await;
    let described = described.map_err(|_| Failure::failed("the input cannot be described"))?;
    described.map_err(|cause| Failure::from(&cause))
}

async fn of_dataset(
    app: &App,
    place: &Location,
    reading: &Reading,
) -> Result<Vec<DescribedFiles>, Failure> {
    let name = place.path.trim_start_matches(vivat_shared::dataset::SCHEME);
    let client = app.client()?;
    let (view, _) = client.get_dataset(name).await?;
    describe_dataset(&client, &view, reading.clone(), LOOKED_BYTES)
        .await
        .map_err(|cause| Failure::from(&cause))
}

fn format_of(files: &DescribedFiles) -> &'static str {
    match files.description.format {
        InputFormat::Csv => files.description.table.name(),
        InputFormat::Text | InputFormat::WholeFile | InputFormat::Fixed(_) => "text",
    }
}

fn compressions(files: &DescribedFiles) -> Vec<String> {
    let compressions = files.description.compressions.iter();
    compressions.map(ToString::to_string).collect()
}

/// Returns the share of records that have no value in a column, from 0 to 1.
fn missing(files: &DescribedFiles, column: &ColumnDescription) -> f64 {
    column.missing as f64 / files.description.records.seen.max(1) as f64
}

fn form(found: &DescribedInput) -> Value {
    let files = &found.files;
    let description = &files.description;
    let columns = description.columns.iter().map(|column| {
        json!({
            "name": column.name,
            "type": column.kind.map(|kind| kind.word()),
            "missing": missing(files, column),
            "examples": column.examples,
        })
    });
    json!({
        "input": found.name,
        "files": files.files,
        "bytes": files.bytes,
        "format": format_of(files),
        "delta_version": found.delta_version,
        "compression": compressions(files),
        "encoding": description.encoding.map(str::to_lowercase),
        "delimiter": description.delimiter.map(String::from),
        "rows": description.records.all,
        "rows_are_estimated": description.records.is_estimate,
        "rows_seen": description.records.seen,
        "bad_rows": description.bad_records,
        "columns": columns.collect::<Vec<_>>(),
    })
}

/// Returns the flags that say how the input is read, as they can be typed again. They are derived
/// from step parameters, which have the same names plus a prefix.
fn flags(typed: &ReadingArgs) -> String {
    let mut settings = BTreeMap::new();
    typed.reading(TableFormat::Csv).add_to(&mut settings);
    let flag = |(name, value): (&String, &String)| {
        let name = name.strip_prefix(PREFIX)?;
        // Switches accept a value only after `=`.
        Some(format!(" --{name}={}", quoted(value)))
    };
    settings.iter().filter_map(flag).collect()
}

fn print(app: &App, found: &DescribedInput, flags: &str) -> Result<(), Failure> {
    let files = &found.files;
    let description = &files.description;
    let mut lines = vec![("format", format_of(files).to_owned())];
    lines.extend(
        found
            .delta_version
            .map(|version| ("table", format!("Delta, version {version}"))),
    );
    if let Some(delimiter) = description.delimiter.filter(|delimiter| *delimiter != ',') {
        let sign = match delimiter {
            '\t' => "tab".to_owned(),
            sign => format!("`{sign}`"),
        };
        lines.push(("delimiter", sign));
    }
    lines.extend(description.encoding.map(|encoding| {
        let advice = match encoding {
            UNKNOWN_ENCODING => ": name it, like --encoding windows-1252",
            _ => "",
        };
        ("encoding", encoding.to_lowercase() + advice)
    }));
    match compressions(files).as_slice() {
        [] => {}
        all => lines.push(("compression", all.join(", in "))),
    }
    let size = ByteSize(files.bytes);
    lines.push(match files.files {
        1 => ("size", size.to_string()),
        count => ("size", format!("{size} in {} files", thousands(count))),
    });
    let unit = if description.columns.is_empty() {
        "lines"
    } else {
        "rows"
    };
    lines.push((unit, record_count(files)));
    if description.bad_records > 0 {
        let bad = thousands(description.bad_records);
        lines.push(("not read", format!("{bad}, which do not fit the format")));
    }
    app.lines([&*shown(&found.name), "", &facts(lines, 13)])?;
    if description.columns.is_empty() || is_empty(files) {
        return Ok(());
    }
    app.data("\n")?;
    let mut sheet = TextTable::new(app, &["COLUMN", "TYPE", "MISSING", "EXAMPLES"]);
    for column in &description.columns {
        let examples = column.examples.iter().map(|example| shortened(example));
        sheet.row([
            text(shown(&column.name)),
            text(column.kind.map_or("", |kind| kind.word())),
            number(percent(missing(files, column))),
            text(examples.collect::<Vec<_>>().join(", ")),
        ]);
    }
    sheet.print(app, "it has no columns")?;
    if found.is_input {
        app.note(&format!("to use it: {}", next_line(found, flags)));
    }
    Ok(())
}

/// Returns true if the files have neither a header nor a record.
fn is_empty(files: &DescribedFiles) -> bool {
    let description = &files.description;
    description.records.all == 0
        && !description.records.is_estimate
        && description.bad_records == 0
        && description
            .columns
            .iter()
            .all(|column| column.name.is_empty())
}

fn record_count(files: &DescribedFiles) -> String {
    let records = files.description.records;
    let all = thousands(records.all);
    if is_empty(files) {
        "0: it is empty".to_owned()
    } else if records.is_estimate {
        format!(
            "about {all}, judging by the first {}",
            thousands(records.seen)
        )
    } else {
        all
    }
}

fn percent(share: f64) -> String {
    let percent = share * 100.0;
    let digits = usize::from(percent < 10.0);
    if share <= 0.0 {
        "0 %".to_owned()
    } else if percent < 0.1 {
        // A value that is seldom missing must not look like one that never is.
        "< 0.1 %".to_owned()
    } else {
        format!("{percent:.digits$} %")
    }
}

fn shortened(example: &str) -> String {
    let shown = shown(example);
    match shown.char_indices().nth(EXAMPLE_CHARACTERS) {
        Some((end, _)) => format!("{}...", &shown[..end]),
        None => shown.into_owned(),
    }
}

/// Returns a command that groups the rows by the first text column without missing values, or else
/// by the first column.
fn next_line(found: &DescribedInput, flags: &str) -> String {
    let files = &found.files;
    let columns = &files.description.columns;
    let is_text = |column: &&ColumnDescription| {
        column.kind.is_some_and(|kind| kind.word() == "text") && column.missing == 0
    };
    // A column can be a key only if it has a unique name.
    let has_name = |column: &&ColumnDescription| {
        let same = columns.iter().filter(|it| it.name == column.name);
        !column.name.is_empty() && same.count() == 1
    };
    let mut named = columns.iter().filter(has_name);
    let first = named.clone().next();
    let key = named.find(is_text).or(first);
    let key = key.map_or("COLUMN", |column| column.name.as_str());
    let format = match files.description.table {
        TableFormat::Csv => String::new(),
        other => format!(" --format {}", other.name()),
    };
    let input = quoted(&found.name);
    let key = quoted(&format!("key={key}"));
    let has_commas = columns.iter().any(has_decimal_commas) && !flags.contains("--decimal");
    let decimal = if has_commas { " --decimal comma" } else { "" };
    format!("vivat run group-by {input}{format}{flags}{decimal} -p {key}")
}

/// Returns whether the values of a column seem to be numbers like `1.234,5`.
fn has_decimal_commas(column: &ColumnDescription) -> bool {
    let is_number = |example: &String| {
        let (whole, fraction) = example.split_once(',').unwrap_or((example.as_str(), ""));
        let is_digit = |it: char| it.is_ascii_digit();
        let is_whole = whole.starts_with(|it: char| is_digit(it) || it == '-')
            && whole.ends_with(is_digit)
            && whole.chars().all(|it| is_digit(it) || "-.".contains(it));
        // A comma before three digits may be a thousands separator.
        is_whole && matches!(fraction.len(), 1 | 2) && fraction.chars().all(is_digit)
    };
    !column.examples.is_empty() && column.examples.iter().all(is_number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_are_rounded_but_never_to_none() {
        for (share, expected) in [
            (0.0, "0 %"),
            (0.000_01, "< 0.1 %"),
            (0.031_4, "3.1 %"),
            (0.5, "50 %"),
            (1.0, "100 %"),
        ] {
            assert_eq!(percent(share), expected);
        }
    }

    #[test]
    fn numbers_with_a_decimal_comma_are_noticed() {
        let column = |examples: &[&str]| ColumnDescription {
            name: "price".to_owned(),
            kind: None,
            values: vivat_engine::scalar::Values::default(),
            examples: examples.iter().map(|it| (*it).to_owned()).collect(),
            missing: 0,
        };
        assert!(has_decimal_commas(&column(&["1.234,50", "-0,5"])));
        for examples in [&["1,234", "5,678"][..], &["2,5", "a,b"], &["12"], &[]] {
            assert!(!has_decimal_commas(&column(examples)), "{examples:?}");
        }
    }

    #[test]
    fn flags_are_repeated_as_they_can_be_typed() {
        let typed = ReadingArgs {
            delimiter: "|".parse().ok(),
            skip_lines: Some(2),
            ..ReadingArgs::default()
        };
        assert_eq!(flags(&typed), " --delimiter='|' --skip-lines=2");
        assert_eq!(flags(&ReadingArgs::default()), "");
    }

    #[test]
    fn long_examples_are_cut_between_characters() {
        assert_eq!(shortened("short"), "short");
        assert_eq!(shortened(&"ä".repeat(31)), format!("{}...", "ä".repeat(30)));
    }
}
