//! The names in the step of a query. They are here so that views need not link DataFusion.

/// The program that answers queries.
pub const PROGRAM: &str = "sql";
/// The parameter with the query's text.
pub const QUERY: &str = "query";
/// The parameter with the names of the inputs.
pub const TABLES: &str = "tables";
/// The parameter with the format of the result.
pub const PARTS_FORMAT: &str = "parts-format";
/// The parameter of a program's step that puts groups and joined rows in the order of their keys.
pub const KEY_ORDER: &str = "key-order";
/// The parameter with the number of the result's parts.
pub const PARTS: &str = "parts";
/// The parameter which says that the client makes one file of the result's parts.
pub const JOINED_PARTS: &str = "joined-parts";
/// The parameter with the number of partitions.
pub const PARTITIONS: &str = "partitions";
/// The parameter with the columns that name the folders of the result.
pub const PARTITION_BY: &str = "partition-by";
/// The parameter that keeps the rows of a Delta table.
pub const APPEND: &str = "append";
/// The parameter with the input of which only new files are read.
pub const ONLY_NEW: &str = "only-new";
/// The parameter which promises that nobody else writes the Delta table meanwhile.
pub const SINGLE_WRITER: &str = "single-writer";
/// The parameter with the condition for the rows of a Delta table that the query's rows replace.
pub const REPLACE_WHERE: &str = "replace-where";
/// The parameter with the key columns by which the query's rows replace those of a Delta table.
pub const MERGE_ON: &str = "merge-on";
/// For a merge: the column whose greatest value wins among the rows of one key.
pub const NEWEST_BY: &str = "newest-by";
/// For a merge: the condition for the query's rows that only remove their key.
pub const DELETE_WHERE: &str = "delete-where";
/// The parameter with the loaded inputs that count as new, one on each line.
pub const RELOAD: &str = "reload";
/// The parameter that gives a Delta table the query's further columns.
pub const ADD_COLUMNS: &str = "add-columns";
/// The parameter that lets an overwrite change the columns and partitions of a Delta table.
pub const OVERWRITE_SCHEMA: &str = "overwrite-schema";
/// The parameter that confirms what a job would otherwise refuse to remove.
pub const YES: &str = "yes";
/// The parameter with the first word of a statement that changes the job's output.
pub const OPERATION: &str = "operation";
/// The parameter of `explain` with the table into which its query would write.
pub const EXPLAIN_INTO: &str = "explain-into";
/// For a vacuum: the hours whose versions stay readable. Without it, the table says.
pub const RETAIN_HOURS: &str = "retain-hours";
/// For a restore: the version to which the table returns.
pub const RESTORE_VERSION: &str = "restore-version";
/// For a restore: the time at which that version was the newest, in milliseconds since 1970.
pub const RESTORE_TIME_MS: &str = "restore-time-ms";
/// For a vacuum or a restore: it only tells what it would do.
pub const DRY_RUN: &str = "dry-run";

/// The name of the table of all inputs, if they have no names of their own.
pub const INPUT: &str = "input";
/// The format of a result that is a Delta table.
pub const DELTA: &str = "delta";
/// The most parts of a result, tasks of a scan, and partitions between stages.
pub const TASKS_MAX: u32 = crate::limits::REDUCERS_MAX;

/// The formats of results.
pub const PARTS_FORMATS: &[&str] = &[
    "parquet",
    "csv",
    "csv.gz",
    "csv.zst",
    "jsonl",
    "jsonl.gz",
    "jsonl.zst",
    DELTA,
];
/// Those of them that are formats of single files.
pub const FILE_FORMATS: &[&str] = PARTS_FORMATS.split_at(PARTS_FORMATS.len() - 1).0;
