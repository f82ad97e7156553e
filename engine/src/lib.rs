//! The engine inside a worker: map, spill, merge, reduce, segments.
//!
//! It runs one task at a time on the thread that calls it, and reads and writes files. It does not
//! know the network or an async runtime. [`Runner`] makes an [`Executable`] of a [`Program`]: one
//! dynamic call per task, none per record.
//!
//! A map task reads its split and collects records in memory. When they reach the memory limit, it
//! spills them as sorted runs. At its end it writes one segment file, which holds a sorted run for
//! each partition. A reduce task merges one run from each map task and streams the values of each
//! key to the reducer.
//!
//! [`Program`]: vivat_mapreduce::Program

pub mod activity;
mod close;
mod compression;
mod concatenate;
mod control;
pub mod cpu;
pub mod deleted_keys;
pub mod delta_log;
pub mod delta_restore;
pub mod delta_upkeep;
pub mod disk;
mod error;
mod executable;
mod input;
pub mod log;
mod map;
mod merge;
mod per_file;
pub mod program;
mod reduce;
mod runner;
pub mod scalar;
pub mod segment;
mod staged;
pub mod table_files;
mod task;
mod view;

pub use compression::Compression;
pub use concatenate::concatenate;
pub use control::{CancelFlag, Progress, StatusSource};
pub use error::{EngineError, InputProblem, StorageUse};
pub use executable::Executable;
pub use input::{
    BlockEnds, CSV_HEADER_BYTES_MAX, ColumnDescription, ColumnSearch, Count, CsvStarts, CutOptions,
    Cuts, Description, FileRanges, FileSplit, INSPECTED_BYTES, InputError, InputOpener,
    InputOptions, InputReader, JsonTable, KeptFile, LocalFiles, OVERSHOOT_BYTES, ResultKind,
    RowGroup, Rows, TablePlan, UNKNOWN_ENCODING, UnitedTables, ValueKind, WholeFile, WholeInput,
    check_log_pattern, columns_of_table, csv_header, csv_header_line, csv_line_of, damage,
    describe, find_cuts, find_json_columns, folders, header_of_another_file, is_indivisible,
    is_on_web, json_object, knows_encoding, of_input, plan_table, reads_around_splits,
    rewritten_offset, table_format_of, table_header, typed, write_as_read, written_row,
};
pub use map::free_spare_memory;
pub use per_file::{FileProgram, FileTask, Results, TableFacts, TakeBytes, read_stored};
pub use runner::Runner;
pub use segment::{
    SegmentCompression, SegmentError, SegmentFile, SegmentReader, SegmentWriter, verify,
};
pub use staged::{
    LoadSource, NewFiles, PlanReport, PlanTask, SURVEY_MARK, SourceReport, SpillSpace, StageEnd,
    StageSetting, StageTask, StagedProgram, Target,
};
pub use task::{
    ClosePart, CloseReport, CloseTask, MapReport, MapTask, OpenPart, PartReport, ReduceTask,
    SegmentData, SegmentSource,
};
pub use view::{ColumnError, RowsOfTable, TableView};
