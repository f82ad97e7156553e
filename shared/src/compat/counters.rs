//! The names of counters under which details travelled until release 0.4.0.
//!
//! Older members still send and expect them, and views and manifests show them. No name is added:
//! a new kind of detail has no old spelling.

use crate::attempt::Counters;
use crate::details::{
    AbsentColumn, DeltaVersion, Detail, Details, FirstLoad, Generators, HiddenObjects, Inputs,
    LoadFiles, NewColumn, NewTable, RetypedColumn, Schemas, UnguardedOutput, WrittenFiles,
};
use crate::limits::NAME_BYTES_MAX;
use crate::shown::shown;
use crate::table_remark::{TableRemark, Topic};

const INPUTS_TOTAL: &str = "task.inputs.total";
const INPUTS_REUSED: &str = "task.inputs.reused";
pub(super) const INPUTS_SUCCEEDED: &str = "task.inputs.succeeded";
pub(super) const INPUTS_FAILED: &str = "task.inputs.failed";
pub(super) const FIRST_INPUTS_FAILED: &str = "task.inputs.failed.first";
const INPUTS_HIDDEN: &str = "task.inputs.hidden";
const OUTPUT_UNGUARDED: &str = "task.output.unguarded";
const FILES_NEW: &str = "task.files.new";
const FILES_LOADED: &str = "task.files.loaded";
const FILES_WRITTEN: &str = "task.files.written";
const COLUMNS_CREATED: &str = "task.table.columns";
const FIRST_LOAD: &str = "task.table.first-load";
const NAMES: [&str; 9] = [
    INPUTS_TOTAL,
    INPUTS_REUSED,
    INPUTS_HIDDEN,
    OUTPUT_UNGUARDED,
    FILES_NEW,
    FILES_LOADED,
    FILES_WRITTEN,
    COLUMNS_CREATED,
    FIRST_LOAD,
];

/// `NUMBER.NAME TYPE` follows.
const CREATED_PREFIX: &str = "task.table.column.";
const ABSENT_PREFIX: &str = "task.table.absent.";
const TEXT_PREFIX: &str = "task.table.text.";
pub(super) const VERSION_PREFIX: &str = "delta.version.";
/// `TOPIC|COLUMN|VALUE|DETAIL` follows.
const REMARK_PREFIX: &str = "map.remark.";
const PREFIXES: [&str; 5] = [
    CREATED_PREFIX,
    ABSENT_PREFIX,
    TEXT_PREFIX,
    VERSION_PREFIX,
    REMARK_PREFIX,
];

/// The longest name of a table that fits the counter of its version.
pub const TABLE_NAME_BYTES_MAX: usize = NAME_BYTES_MAX - VERSION_PREFIX.len();
const COLUMN_BYTES_MAX: usize = 64;
const REMARK_COLUMN_BYTES_MAX: usize = 40;
const REMARK_VALUE_BYTES_MAX: usize = 30;
const REMARK_SEPARATOR: char = '|';
const ELLIPSIS: &str = "...";

/// A field of a detail, with the counter that it has unless it is 0.
type Field<D> = (&'static str, fn(&mut D) -> &mut u64);

const INPUTS: [Field<Inputs>; 5] = [
    (INPUTS_SUCCEEDED, |sums| &mut sums.succeeded),
    (INPUTS_FAILED, |sums| &mut sums.failed),
    (FIRST_INPUTS_FAILED, |sums| &mut sums.failed_first),
    ("task.inputs.without-result", |sums| {
        &mut sums.without_result
    }),
    ("task.results.dropped", |sums| &mut sums.results_dropped),
];
const SCHEMAS: [Field<Schemas>; 4] = [
    ("schema.files", |sums| &mut sums.files),
    ("schema.empty", |sums| &mut sums.empty),
    ("schema.sum", |sums| &mut sums.sum),
    ("schema.squares", |sums| &mut sums.squares),
];
const GENERATORS: [Field<Generators>; 4] = [
    ("random.random", |sums| &mut sums.random),
    ("random.numpy.random", |sums| &mut sums.numpy),
    ("random.torch", |sums| &mut sums.torch),
    ("random.generators", |sums| &mut sums.others),
];

/// Returns true if a counter with this name stands for a detail.
#[must_use]
pub fn is_detail(name: &str) -> bool {
    NAMES.contains(&name)
        || has_field(&INPUTS, name)
        || is_python_detail(name)
        || PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

/// Returns true if Python's tasks report a detail under this name. They run on workers of any
/// release, so they know no other spelling.
#[must_use]
pub fn is_python_detail(name: &str) -> bool {
    has_field(&SCHEMAS, name) || has_field(&GENERATORS, name)
}

fn has_field<D>(fields: &[Field<D>], name: &str) -> bool {
    fields.iter().any(|(known, _)| *known == name)
}

/// Removes the counters that stand for details, and returns those details.
pub fn take_details(counters: &mut Counters) -> Details {
    details_from_counters(&counters.extract_if(.., |name, _| is_detail(name)).collect())
}

/// Returns the details for which some of these counters stand.
#[must_use]
pub fn details_from_counters(counters: &Counters) -> Details {
    let sum = |name| counters.get(name).copied();
    let mut details = Details::from_iter(read_fields(&INPUTS, counters));
    details.extend(read_fields(&SCHEMAS, counters));
    details.extend(read_fields(&GENERATORS, counters));

    let (total, reused) = (sum(INPUTS_TOTAL), sum(INPUTS_REUSED));
    if total.is_some() || reused.is_some() {
        details.add(&Inputs {
            total,
            reused,
            ..Inputs::default()
        });
    }
    let loaded = sum(FILES_LOADED).unwrap_or(0);
    details.extend(sum(FILES_NEW).map(|new| LoadFiles { new, loaded }));
    details.extend(sum(FILES_WRITTEN).map(|count| WrittenFiles { count }));
    details.extend(sum(INPUTS_HIDDEN).map(|count| HiddenObjects { count }));
    details.extend(sum(COLUMNS_CREATED).map(|columns| NewTable { columns }));
    details.extend(sum(OUTPUT_UNGUARDED).map(|_| UnguardedOutput {}));
    details.extend(sum(FIRST_LOAD).map(|_| FirstLoad {}));

    for (counter, &version) in counters {
        let after = |prefix| counter.strip_prefix(prefix).map(str::to_owned);
        details.extend(after(ABSENT_PREFIX).map(|name| AbsentColumn { name }));
        details.extend(after(TEXT_PREFIX).map(|name| RetypedColumn { name }));
        details.extend(after(VERSION_PREFIX).map(|table| DeltaVersion { table, version }));
        details.extend(read_new_column(counter));
        details.extend(read_remark(counter));
    }
    details
}

/// Returns the counters that stand for these details.
#[must_use]
pub fn counters_from_details(details: &Details) -> Counters {
    let (inputs, load) = (details.sums::<Inputs>(), details.get::<LoadFiles>());
    let mut counters: Counters = [
        (INPUTS_TOTAL, inputs.total),
        (INPUTS_REUSED, inputs.reused),
        (FILES_NEW, load.map(|files| files.new)),
        (FILES_LOADED, load.map(|files| files.loaded)),
        (
            FILES_WRITTEN,
            details.get().map(|WrittenFiles { count }| count),
        ),
        (
            INPUTS_HIDDEN,
            details.get().map(|HiddenObjects { count }| count),
        ),
        (
            COLUMNS_CREATED,
            details.get().map(|NewTable { columns }| columns),
        ),
        (OUTPUT_UNGUARDED, details.get().map(|UnguardedOutput {}| 1)),
        (FIRST_LOAD, details.get().map(|FirstLoad {}| 1)),
    ]
    .into_iter()
    .filter_map(|(name, sum)| Some((name.to_owned(), sum?)))
    .collect();
    counters.extend(write_fields(&INPUTS, inputs));
    counters.extend(write_fields(&SCHEMAS, details.sums()));
    counters.extend(write_fields(&GENERATORS, details.sums()));

    for DeltaVersion { table, version } in details.all() {
        counters.insert(format!("{VERSION_PREFIX}{table}"), version);
    }
    for AbsentColumn { name } in details.all() {
        counters.insert(ABSENT_PREFIX.to_owned() + &cut(&name, COLUMN_BYTES_MAX), 1);
    }
    for RetypedColumn { name } in details.all() {
        counters.insert(TEXT_PREFIX.to_owned() + &cut(&name, COLUMN_BYTES_MAX), 1);
    }
    for NewColumn {
        position,
        definition,
    } in details.all()
    {
        let name = format!("{CREATED_PREFIX}{position:02}.{definition}");
        counters.insert(cut(&name, NAME_BYTES_MAX), 1);
    }
    counters.extend(details.all().map(|remark| (write_remark(&remark), 1)));
    counters
}

/// Adds the counters that stand for these details to others.
pub fn add_details(counters: &mut Counters, details: &Details) {
    if details.is_empty() {
        return;
    }
    for (name, count) in counters_from_details(details) {
        let sum = counters.entry(name).or_default();
        *sum = sum.saturating_add(count);
    }
}

/// Returns the counters that stay when a plan is discarded.
pub fn version_counters(counters: Counters) -> impl Iterator<Item = (String, u64)> {
    counters
        .into_iter()
        .filter(|(name, _)| name.starts_with(VERSION_PREFIX))
}

fn read_fields<D: Detail>(fields: &[Field<D>], counters: &Counters) -> Option<D> {
    let mut detail = None;
    for (name, field) in fields {
        if let Some(sum) = counters.get(*name) {
            *field(detail.get_or_insert_default()) = *sum;
        }
    }
    detail
}

fn write_fields<D>(fields: &[Field<D>], mut detail: D) -> impl Iterator<Item = (String, u64)> {
    fields
        .iter()
        .map(move |(name, field)| (*name, *field(&mut detail)))
        .filter(|(_, sum)| *sum > 0)
        .map(|(name, sum)| (name.to_owned(), sum))
}

fn cut(text: &str, bytes_max: usize) -> String {
    let text = shown(text);
    text[..text.floor_char_boundary(bytes_max)].to_owned()
}

fn read_new_column(counter: &str) -> Option<NewColumn> {
    let (position, definition) = counter.strip_prefix(CREATED_PREFIX)?.split_once('.')?;
    Some(NewColumn {
        position: position.parse().ok()?,
        definition: definition.to_owned(),
    })
}

fn read_remark(counter: &str) -> Option<TableRemark> {
    let mut parts = counter.strip_prefix(REMARK_PREFIX)?.split(REMARK_SEPARATOR);
    let word = parts.next()?;
    let topic = Topic::ALL.into_iter().find(|topic| topic.word() == word)?;
    let (column, value, detail) = (parts.next()?, parts.next()?, parts.next()?);
    Some(TableRemark {
        is_column_cut: column.ends_with(ELLIPSIS),
        is_value_cut: value.ends_with(ELLIPSIS),
        ..TableRemark::new(topic, column, [value, detail])
    })
}

fn write_remark(remark: &TableRemark) -> String {
    let mut name = format!("{REMARK_PREFIX}{}", remark.topic().word());
    for (text, bytes_max) in [
        (&remark.column, REMARK_COLUMN_BYTES_MAX),
        (&remark.value, REMARK_VALUE_BYTES_MAX),
        (&remark.detail, REMARK_VALUE_BYTES_MAX),
    ] {
        let mut text = text.replace(
            |sign: char| sign == REMARK_SEPARATOR || sign.is_control(),
            " ",
        );
        if text.len() > bytes_max {
            text.truncate(text.floor_char_boundary(bytes_max - ELLIPSIS.len()));
            text.push_str(ELLIPSIS);
        }
        name.push(REMARK_SEPARATOR);
        name.push_str(&text);
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_counter_of_release_0_4_0_becomes_a_detail_and_comes_back() {
        let sums = "task.inputs.total task.inputs.reused task.inputs.succeeded task.inputs.failed \
            task.inputs.failed.first task.inputs.without-result task.inputs.hidden \
            task.results.dropped task.files.new task.files.loaded task.files.written \
            task.table.columns delta.version.lake/sales schema.files schema.empty schema.sum \
            schema.squares random.random random.numpy.random random.torch random.generators";
        let marks = [
            "task.output.unguarded",
            "task.table.first-load",
            "task.table.column.07.unit.price double",
            "task.table.absent.note",
            "task.table.text.zip",
            "map.remark.read-as|price|$5|5",
        ];
        let released: Counters = sums
            .split(' ')
            .zip(0..)
            .chain(marks.map(|name| (name, 1)))
            .map(|(name, sum)| (name.to_owned(), sum))
            .collect();

        let mut rest = released.clone();
        rest.insert("task.mine".to_owned(), 1);
        assert_eq!(counters_from_details(&take_details(&mut rest)), released);
        assert_eq!(Vec::from_iter(rest.keys()), ["task.mine"]);
    }

    #[test]
    fn every_remark_fits_the_name_of_a_counter_and_then_offers_no_cut_sql() {
        for long in ["x".repeat(200), "ä|\n".repeat(50)] {
            for topic in Topic::ALL {
                let name = write_remark(&TableRemark::new(topic, &long, [&long, &long]));
                assert!(name.len() <= NAME_BYTES_MAX);
                let remark = read_remark(&name).unwrap();
                assert_eq!(remark.topic(), topic);
                assert!(!remark.to_string().contains("...\""), "{remark}");
            }
        }
    }
}
