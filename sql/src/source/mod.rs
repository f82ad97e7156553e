//! Turns the files of an input into a table. Each format has a module that finds the columns and
//! reads batches. A plan finds out what a table is (`inspect`), and every task scans it (`scan`).

mod arrow;
mod column;
mod csv;
mod damage;
mod declared;
mod delta;
mod findings;
mod folders;
mod forms;
mod guesses;
mod inferred;
mod inspect;
mod json;
mod lines;
mod load;
mod name_sets;
pub(crate) mod names;
mod notes;
mod options;
mod overrides;
mod own;
mod parquet;
mod pass;
mod refusal;
mod remembered;
mod scan;
mod selection;
mod settings;
mod sizes;
mod spellings;
mod table;
mod tags;
mod text;
mod thread;
mod typed_rows;
mod values;

use std::io;
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::datasource::physical_plan::FileSource;
use datafusion::datasource::table_schema::TableSchema;
use serde::{Deserialize, Serialize};
use vivat_engine::typed::{StoredBytes, TypedFile};
use vivat_engine::{EngineError, InputOpener, ResultKind, Target, WholeFile};
use vivat_shared::attempt::{Counters, InputFile, counters};
use vivat_shared::compat::Figures;
use vivat_shared::passed_over::PassedOver;
use vivat_shared::reading::TableFormat;

use self::sizes::Sizes;
use crate::delta::read::{DeltaFacts, LoggedFile};

pub(crate) use self::damage::{DamageLimit, check_header_of_list, check_skipped_total};
pub(crate) use self::declared::{DeclaredColumn, advice, misfit};
pub(crate) use self::delta::Versions;
pub(crate) use self::findings::Findings;
pub(crate) use self::folders::Extra;
pub(crate) use self::forms::{FieldPath, Form, FormCheck};
pub(crate) use self::inspect::InspectedInput;
pub(crate) use self::json::Presence;
pub(crate) use self::load::{ChangedColumn, RENAME};
pub(crate) use self::notes::Notes;
pub(crate) use self::options::ColumnOptions;
pub(crate) use self::overrides::{Guess, ScanRules, TextReason};
pub(crate) use self::own::OwnTable;
pub(crate) use self::pass::{Depth, Inspection, Pass, Piece};
pub(crate) use self::refusal::Refusal;
pub(crate) use self::remembered::without_examples;
pub(crate) use self::scan::{Access, Scan};
pub(crate) use self::selection::Selection;
pub(crate) use self::settings::Settings;
pub(crate) use self::table::{SampledCounts, Table};
pub(crate) use self::tags::{
    Conversion, TextTag, day_order, has_no_values, has_tags, inherit_emptiness, json_remark,
};
pub(crate) use self::thread::on_thread;
pub(crate) use crate::errors::no_table;

/// The hidden columns that give the order of a table's rows: the number of the file, and a number
/// that rises within it.
pub(crate) const FILE: &str = "vivat:file";
pub(crate) const ROW: &str = "vivat:row";
/// In the metadata of a text column: some of its values are JSON objects or arrays.
pub(crate) const HAS_JSON: &str = "vivat:json";

/// What a plan has found out about an input. It travels to every task.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct PlannedTable {
    pub(crate) name: String,
    /// `None` for plain lines.
    format: Option<TableFormat>,
    files: Vec<PlannedFile>,
    sizes: Sizes,
    /// Every record was seen, or the files state their types. Otherwise the types come from a
    /// sample, and scans check them.
    pub(crate) is_complete: bool,
    kind: TableKind,
    /// Scans of CSV may guess their first record. The plans of batches keep the encoding of release
    /// 0.4.0, so the plan of a query stores this beside the table.
    #[serde(skip)]
    pub(crate) may_guess: bool,
    /// The plan of a query stores these beside the table, too.
    #[serde(skip)]
    pub(crate) rules: ScanRules,
    /// The folders of earlier loads. A plan has them from its target.
    #[serde(skip)]
    earlier_folders: folders::FolderValues,
}

/// Release 0.3.0 has a boolean in this place. So it decodes the first two kinds, and fails at a
/// Delta table instead of reading its deleted rows.
#[derive(Debug, Clone, Serialize, Deserialize)]
enum TableKind {
    Files,
    /// Only that release writes it, and it means the same.
    FilesOfSpark,
    Delta(Box<DeltaFacts>),
    /// The history of a Delta table, as an encoded batch. It has no files.
    History(Vec<u8>),
}

impl PlannedTable {
    pub(crate) fn delta(&self) -> Option<&DeltaFacts> {
        match &self.kind {
            TableKind::Files | TableKind::FilesOfSpark | TableKind::History(_) => None,
            TableKind::Delta(facts) => Some(facts),
        }
    }

    pub(crate) fn files(&self) -> impl Iterator<Item = &InputFile> {
        self.files.iter().map(|planned| &planned.file)
    }

    /// Leaves out all files but those with these numbers.
    pub(crate) fn keep_files(&mut self, numbers: &[usize]) {
        let kept = numbers.iter().map(|number| self.files[*number].clone());
        self.files = kept.collect();
    }

    /// Returns the samples of its files, which its own encoding lacks.
    pub(crate) fn samples(&self) -> Vec<Option<u32>> {
        self.files
            .iter()
            .map(|planned| planned.file.sample)
            .collect()
    }

    pub(crate) fn set_samples(&mut self, samples: Vec<Option<u32>>) {
        for (planned, sample) in self.files.iter_mut().zip(samples) {
            planned.file.sample = sample;
        }
    }

    /// Goes on after earlier loads: without their records, and with the types of their folders.
    pub(crate) fn resumed(mut self, target: &Target) -> Self {
        if let Some(source) = &target.source
            && source.name.to_lowercase() == self.name.to_lowercase()
        {
            let earlier = source
                .columns
                .as_deref()
                .and_then(remembered::Remembered::decode);
            self.earlier_folders = earlier.unwrap_or_default().folders;
            for planned in &mut self.files {
                // A split begins after the first line end in it.
                let offset = source.resumed.get(&planned.file.path);
                planned.start = offset.map_or(0, |offset| offset.saturating_sub(1));
            }
        }
        self
    }

    /// Returns true if some column has a [`TextTag`], a [`json_remark`], or no values.
    pub(crate) fn has_tags(&self) -> bool {
        let is_text = !self.format.is_some_and(TableFormat::is_typed);
        is_text
            && self
                .sizes
                .open()
                .is_ok_and(|(schema, _)| has_tags(schema.fields()))
    }

    /// Returns the size of its files.
    pub(crate) fn bytes(&self) -> u64 {
        self.files.iter().map(|planned| planned.file.bytes).sum()
    }
}

/// The version of a Delta table from which a job removes files.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct RewrittenTable {
    pub(crate) planned: PlannedTable,
    pub(crate) version: u64,
    pub(crate) logged: Vec<LoggedFile>,
    /// The memory of a slot, which bounds the size of new files.
    pub(crate) slot_bytes: u64,
    /// See [`first_lsn`](crate::merge::first_lsn).
    pub(crate) first_lsn: Option<i64>,
}

impl RewrittenTable {
    /// Returns `None` unless it is a Delta table.
    pub(crate) fn new(
        planned: PlannedTable,
        slot_bytes: u64,
        first_lsn: Option<i64>,
    ) -> Option<Self> {
        let facts = planned.delta()?;
        Some(Self {
            version: facts.version,
            logged: facts.logged.clone(),
            planned,
            slot_bytes,
            first_lsn,
        })
    }
}

/// A file of a table.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct PlannedFile {
    file: InputFile,
    /// It is a part of a table that a job wrote.
    is_part: bool,
    /// Where it may be split, in rising order.
    cuts: Vec<u64>,
    /// Where its first split begins. A plan has that from its target.
    #[serde(skip)]
    start: u64,
}

impl PlannedFile {
    fn splits(&self) -> impl Iterator<Item = Range<u64>> {
        splits(&self.cuts, self.file.bytes)
            .filter(|range| self.start == 0 || self.start < range.end)
            .map(|range| range.start.max(self.start)..range.end)
    }

    fn result(&self) -> Option<ResultKind> {
        self.is_part.then_some(ResultKind::Table)
    }
}

/// Returns the ranges between the cuts of a file of this size.
fn splits(cuts: &[u64], bytes: u64) -> impl Iterator<Item = Range<u64>> {
    let starts = std::iter::once(0).chain(cuts.iter().copied());
    let ends = cuts.iter().copied().chain([bytes]);
    starts.zip(ends).map(|(start, end)| start..end)
}

fn whole(file: &InputFile, opener: &Arc<dyn InputOpener + Send>) -> WholeFile {
    WholeFile {
        file: file.clone(),
        opener: opener.clone(),
        result: None,
    }
}

/// Adds the number of records to a reader's counters. As in maps, the lines that it has passed over
/// count too.
fn count_records(sums: &mut Counters, rows: u64) {
    let others: u64 = [
        PassedOver::NoLogLine,
        PassedOver::RepeatedHeader,
        PassedOver::CutOff,
    ]
    .iter()
    .map(|reason| Figures(sums).passed_over(*reason))
    .sum();
    sums.insert(counters::MAP_INPUT_RECORDS.to_owned(), rows + others);
}

/// Returns what is known of files that state their columns and the number of their rows.
fn stated(united: Schema, rows: u64, files: &[WholeFile]) -> inferred::Inferred {
    let columns = united.fields().iter().map(|field| Field::clone(field));
    let mut found = inferred::Inferred::new(columns.collect(), rows, files);
    found.schema = Arc::new(united);
    found.observed.counters = [(counters::MAP_INPUT_RECORDS.to_owned(), rows)].into();
    found
}

/// The readers of a binary format.
struct Decoder {
    inspect: fn(&WholeFile, Inspection<'_>) -> Result<Findings, EngineError>,
    /// Scans it for a query. It also gets the united columns of all files.
    source: fn(TableSchema, SchemaRef) -> Arc<dyn FileSource>,
    /// Opens it for a program that reads rows of text.
    open: fn(StoredBytes) -> io::Result<TypedFile>,
}

fn decoder(format: Option<TableFormat>) -> Option<Decoder> {
    match format? {
        TableFormat::Parquet => Some(Decoder {
            inspect: parquet::inspect,
            source: parquet::source,
            open: parquet::open,
        }),
        TableFormat::Arrow => Some(Decoder {
            inspect: arrow::inspect,
            source: arrow::source,
            open: arrow::open,
        }),
        TableFormat::Csv | TableFormat::JsonLines | TableFormat::Log => None,
    }
}

/// Opens a file of a binary format for the engine.
pub(crate) fn open_typed(format: TableFormat, bytes: StoredBytes) -> io::Result<TypedFile> {
    let decoder = decoder(Some(format)).ok_or(io::ErrorKind::Unsupported)?;
    (decoder.open)(bytes)
}
