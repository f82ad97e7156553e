//! Arguments of `vivat sql`.

use std::path::PathBuf;

use clap::Args;
use clap::builder::{NonEmptyStringValueParser, PossibleValuesParser};
use vivat_shared::query::{PARTS_FORMATS, TASKS_MAX};

use super::job::ResultFormat;
use super::settings::{JobArgs, Param};

/// `vivat sql`
#[derive(Debug, Clone, Args)]
#[command(
    mut_args = super::tailored::for_sql,
    long_about = "Answer a query in SQL.\n\nAn input in single quotes is a table. A terminal gets \
        an aligned table, a pipe gets CSV. Without a query, a terminal gets a prompt.",
    after_help = "Examples:\n  \
        vivat sql \"select status, count(*) from 'logs/*.gz' group by status\"\n  \
        vivat sql 'select * from games limit 5' --table games=data/input/game-logs.csv\n  \
        vivat sql -f report.sql --tables s3://lake/shop --output s3://lake/report --detach\n  \
        vivat sql 'select * from raw' --table raw='logs/*.csv' --only-new raw \\\n    \
        --output lake --parts-format delta --append\n  \
        vivat sql \"delete from 'lake' where customer = 7; optimize 'lake'; vacuum 'lake'\"\n  \
        vivat sql \"describe history 'lake'; explain restore 'lake' to version 3\""
)]
pub struct SqlArgs {
    /// Statements, separated by semicolons
    #[arg(value_name = "QUERY")]
    pub query: Option<String>,
    /// Read the statements from a file
    #[arg(short = 'f', long, value_name = "FILE", conflicts_with = "query")]
    pub file: Option<PathBuf>,
    /// Give an input a name
    #[arg(long = "table", value_name = "NAME=INPUT")]
    pub named: Vec<Param>,
    /// Each file or folder in this one is a table, by its name without suffix
    #[arg(long, value_name = "DIR")]
    pub tables: Option<String>,
    /// Write the result in this format, as one file; --output names the file
    #[arg(long, value_name = "FORMAT", conflicts_with = "detach")]
    pub output_format: Option<ResultFormat>,
    /// The format of a result in a folder or dataset; delta makes a table of it [default: parquet]
    #[arg(
        long,
        value_name = "FORMAT",
        conflicts_with = "output_format",
        value_parser = PossibleValuesParser::new(PARTS_FORMATS)
    )]
    pub parts_format: Option<String>,
    /// Write so many parts. All workers then sort an ordered result, and its parts follow one
    /// another
    #[arg(
        long,
        value_name = "N",
        conflicts_with = "output_format",
        value_parser = clap::value_parser!(u32).range(1..=i64::from(TASKS_MAX))
    )]
    pub parts: Option<u32>,
    /// Write folders like day=2026-01-31/, by these columns
    #[arg(
        long,
        value_name = "COLUMN,...",
        value_delimiter = ',',
        conflicts_with = "output_format",
        value_parser = NonEmptyStringValueParser::new()
    )]
    pub partition_by: Vec<String>,
    /// Add the rows to the Delta table, or create it
    #[arg(long, conflicts_with = "output_format")]
    pub append: bool,
    /// Of the table NAME, read only the files that no earlier load into the Delta table has read
    #[arg(
        long,
        value_name = "NAME",
        conflicts_with = "output_format",
        value_parser = NonEmptyStringValueParser::new()
    )]
    pub only_new: Option<String>,
    /// Replace the rows of the Delta table that match this condition; all new rows must match it
    #[arg(
        long,
        value_name = "CONDITION",
        conflicts_with = "output_format",
        value_parser = condition
    )]
    pub replace_where: Option<String>,
    /// Each row replaces the table's rows with its key, or is added
    #[arg(
        long,
        value_name = "COLUMN,...",
        value_delimiter = ',',
        conflicts_with = "output_format",
        value_parser = column
    )]
    pub merge_on: Vec<String>,
    /// With --merge-on: for each key, the greatest values here win
    #[arg(
        long,
        value_name = "COLUMN,...",
        conflicts_with = "output_format",
        value_parser = column
    )]
    pub newest_by: Vec<String>,
    /// With --merge-on: a row that matches only removes its key
    #[arg(
        long,
        value_name = "CONDITION",
        conflicts_with = "output_format",
        value_parser = condition
    )]
    pub delete_where: Option<String>,
    /// With --only-new: these loaded files count as new
    #[arg(
        long,
        value_name = "INPUT",
        conflicts_with = "output_format",
        value_parser = NonEmptyStringValueParser::new()
    )]
    pub reload: Vec<String>,
    /// Give the Delta table the query's further columns
    #[arg(long, conflicts_with = "output_format")]
    pub add_columns: bool,
    /// With --overwrite: take the query's columns, types and partitions
    #[arg(long, conflicts_with = "output_format")]
    pub overwrite_schema: bool,
    /// Go on where a load, merge, `vacuum` or `restore` has stopped to ask
    #[arg(long)]
    pub yes: bool,
    /// Promise that only one job writes the Delta table at a time, where its place cannot ensure it
    #[arg(long, conflicts_with = "output_format")]
    pub single_writer: bool,
    /// Submit the query to the cluster, and print the job's id
    #[arg(long)]
    pub detach: bool,
    /// How to run it.
    #[command(flatten)]
    pub job: JobArgs,
}

/// A job would take a blank name for none.
fn column(typed: &str) -> Result<String, &'static str> {
    if typed.trim().is_empty() {
        return Err("it takes the name of a column");
    }
    Ok(typed.to_owned())
}

/// A job would take a blank condition for none.
fn condition(typed: &str) -> Result<String, &'static str> {
    if typed.trim().is_empty() {
        return Err("it takes a condition, like \"day = '2026-01-31'\"");
    }
    Ok(typed.to_owned())
}
