//! Tables for programs that read rows of numbers.
//!
//! Such a program reads lines of numbers, so tables are converted to lines. Each row that meets
//! `where` becomes a line with the chosen columns, in the order that the user lists them. The
//! worker that reads the table converts it, so filtered rows never leave that worker.

pub(crate) mod oracle;
mod same_columns;

use std::collections::BTreeMap;
use std::sync::Arc;

use vivat_engine::program::entry::Built;
use vivat_engine::program::parameters::{ParameterError, ParameterSpec, Parameters, text};
use vivat_engine::{Runner, TableView};
use vivat_mapreduce::{
    Block, CsvHeader, Framing, Program, ProgramError, Record, RepeatedHeaders, Tally,
};
use vivat_shared::job::{InputFormat, StepSpec};
use vivat_shared::reading::TABLE_OF_STEP;

use crate::tables::ask::WHERE;
use crate::tables::ask::view::View;
use crate::tables::table::names::names;
use crate::tables::table::sheet::DERIVE;

pub(crate) use same_columns::{FileColumns, SameColumns};

pub(crate) const COLUMNS: ParameterSpec = text(
    "columns",
    "format csv: list of the columns to read, in this order, the class last; not given: all",
);

/// Stands for all columns. A step that reads a table sets `columns` to this or to a list, so the
/// parameter also shows whether the input is a table.
const ALL: &str = "*";

/// Parameters for tables.
const OF_TABLES: [&str; 3] = [COLUMNS.name, WHERE.name, DERIVE.name];

/// Returns the step with `columns` if it reads a table. `has_class` says that the last column is a
/// class.
///
/// # Errors
///
/// Returns an error that names a parameter if it does not match the format.
pub(crate) fn of_format(
    step: &StepSpec,
    parameters: &Parameters,
    format: InputFormat,
    has_class: bool,
) -> Result<StepSpec, ParameterError> {
    let mut step = step.clone();
    let read = step.format(format);
    if read != InputFormat::Csv {
        let mut of_tables = OF_TABLES.into_iter();
        return match of_tables.find(|name| parameters.is_asked(name)) {
            Some(name) => {
                let detail = format!("it is for tables, not for {read}: add --format csv");
                Err(parameters.error(name, detail))
            }
            None => Ok(step),
        };
    }
    let lists_columns = listed(parameters).is_some();
    if has_class && !lists_columns && parameters.is_asked(DERIVE.name) {
        // Derived columns come last, where the class is expected.
        let detail = "it needs a list of the columns to read, the class last: add -p columns=...";
        return Err(parameters.error(DERIVE.name, detail.to_owned()));
    }
    if !lists_columns {
        step.parameters
            .insert(COLUMNS.name.to_owned(), ALL.to_owned());
    }
    Ok(step)
}

/// Returns how many columns the parameters list, or `None` if they name none.
pub(crate) fn listed(parameters: &Parameters) -> Option<usize> {
    match parameters.text(COLUMNS.name) {
        "" | ALL => None,
        listed => Some(names(listed).len()),
    }
}

/// Returns the parameters that an earlier step needs to see the same rows as this one.
pub(crate) fn shared(step: &StepSpec) -> BTreeMap<String, String> {
    let mut shared = step.parameters.clone();
    shared.retain(|name, value| {
        let is_shared = name == TABLE_OF_STEP || OF_TABLES.contains(&name.as_str());
        is_shared && !value.is_empty()
    });
    shared
}

/// Returns what a program sees of its tables, or `None` if it reads lines.
pub(crate) fn view_of(
    parameters: &Parameters,
) -> Result<Option<Arc<dyn TableView>>, ParameterError> {
    // Mistakes in expressions are reported even before the format is known.
    let mut view = View::deriving(parameters)?;
    view.listed = match parameters.text(COLUMNS.name) {
        "" => return Ok(None),
        ALL => Some(Vec::new()),
        listed => Some(names(listed)),
    };
    Ok(view.shared())
}

/// Wraps a program that reads rows of numbers for the engine.
pub(crate) fn built(program: impl Program, parameters: &Parameters) -> Built {
    let view = view_of(parameters)?;
    Ok(Box::new(Runner::new(program).seeing(view)))
}

/// Calls `take` with each row of a side file, read through the same view as the input. Repeated
/// headers are skipped, as in the input.
///
/// # Errors
///
/// Returns the errors of `take`, and one if the file is not a table or lacks a column.
pub(crate) fn each_row(
    view: &dyn TableView,
    bytes: &[u8],
    mut take: impl FnMut(Record<'_>) -> Result<(), ProgramError>,
) -> Result<(), ProgramError> {
    let Some(header) = CsvHeader::parse(bytes, true)? else {
        return Ok(());
    };
    view.header(&header).map_err(|it| it.error)?;
    let start = usize::try_from(header.end).unwrap_or(usize::MAX);
    let block = Block {
        bytes: bytes.get(start..).unwrap_or_default(),
        offset: header.end,
        framing: Framing::Csv,
    };
    let mut pass = |block: &Block<'_>| -> Result<u64, ProgramError> {
        let mut records = 0;
        for record in block.records() {
            take(record)?;
            records += 1;
        }
        Ok(records)
    };
    let mut rows = view.rows(&header)?;
    let mut see = |block: &Block<'_>| match rows.as_mut() {
        Some(rows) => rows.each(block, &mut pass),
        None => pass(block),
    };
    match RepeatedHeaders::counting(&header, Tally::default()) {
        Some(mut repeated) => repeated.each(&block, see)?,
        None => see(&block)?,
    };
    Ok(())
}
