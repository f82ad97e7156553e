//! The flags that make a table of a query's result, and the statements that stand for such flags.

use std::path::Path;

use vivat_files::source::delta::is_local_table;
use vivat_shared::query::{
    ADD_COLUMNS, APPEND, DELETE_WHERE, DELTA, MERGE_ON, NEWEST_BY, ONLY_NEW, OPERATION,
    OVERWRITE_SCHEMA, PARTITION_BY, RELOAD, REPLACE_WHERE, SINGLE_WRITER, YES,
};
use vivat_shared::table_output::Operation;
use vivat_view::failure::Failure;

use crate::args::settings::Param;
use crate::args::sql::SqlArgs;
use crate::draft::paths::{self, Location, LocationKind};

/// Returns the parameters for those flags that are given. Each has the name of its flag.
pub(super) fn parameters(args: &SqlArgs) -> Vec<(&'static str, String)> {
    let texts = [
        (PARTITION_BY, args.partition_by.join(",")),
        (ONLY_NEW, args.only_new.clone().unwrap_or_default()),
        (
            REPLACE_WHERE,
            args.replace_where.clone().unwrap_or_default(),
        ),
        (MERGE_ON, args.merge_on.join(",")),
        (NEWEST_BY, args.newest_by.join(",")),
        (DELETE_WHERE, args.delete_where.clone().unwrap_or_default()),
        (RELOAD, args.reload.join("\n")),
    ];
    let switches = [
        (APPEND, args.append),
        (ADD_COLUMNS, args.add_columns),
        (OVERWRITE_SCHEMA, args.overwrite_schema),
        (SINGLE_WRITER, args.single_writer),
        // It may be meant for another statement of the same command.
        (
            YES,
            args.yes && (args.only_new.is_some() || !args.newest_by.is_empty()),
        ),
    ];
    switches
        .into_iter()
        .filter(|(_, is_set)| *is_set)
        .map(|(name, _)| (name, true.to_string()))
        .chain(texts.into_iter().filter(|(_, text)| !text.is_empty()))
        .collect()
}

/// Returns true if the flags ask for partitions or a Delta table.
pub(super) fn writes_table(args: &SqlArgs) -> bool {
    args.parts_format.as_deref() == Some(DELTA) || !parameters(args).is_empty()
}

/// Returns the flags of a job that does an operation on the table at a place.
pub(super) fn for_operation(
    args: &SqlArgs,
    operation: Operation,
    table: &str,
) -> Result<SqlArgs, Failure> {
    let name = operation.name();
    let of_results = [
        ("output", args.job.output.is_some()),
        ("output-format", args.output_format.is_some()),
        (
            "parts-format",
            args.parts_format
                .as_deref()
                .is_some_and(|format| format != DELTA),
        ),
        ("parts", args.parts.is_some()),
        ("overwrite", args.job.overwrite),
    ];
    let of_tables = parameters(args)
        .into_iter()
        .map(|(flag, _)| (flag, flag != SINGLE_WRITER));
    if let Some((flag, _)) = of_results
        .into_iter()
        .chain(of_tables)
        .find(|(_, is_wrong)| *is_wrong)
    {
        return Err(Failure::usage(format!(
            "`{name}` changes the table that it names, so it takes no --{flag}"
        )));
    }

    let place = Location::parse(table, "table", &paths::current_dir()?)?;
    let path = Path::new(&place.path);
    if place.kind == LocationKind::Dataset
        || place.kind == LocationKind::Files && path.exists() && !is_local_table(path)
    {
        return Err(Failure::usage(format!(
            "`{name}` needs a Delta table, and {} is none",
            place.display
        ))
        .hint("name the folder that has _delta_log; --parts-format delta writes such a table"));
    }

    let mut args = args.clone();
    args.job.output = Some(table.to_owned());
    args.parts_format = Some(DELTA.to_owned());
    args.job.params.push(Param {
        key: OPERATION.to_owned(),
        value: name.to_owned(),
    });
    Ok(args)
}
