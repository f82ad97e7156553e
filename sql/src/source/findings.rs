//! What a [pass](super::Pass) has found in some pieces of a table.
//!
//! Findings merge in the order of their pieces. The result does not depend on which of them were
//! merged first, so any number of threads and workers can share a pass.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use vivat_engine::EngineError;
use vivat_shared::details::Observations;
use vivat_shared::reading::TableFormat;

use super::forms::Forms;
use super::name_sets::{NameSets, Names};
use super::parquet::{FarTimes, MergedStatistics};
use super::spellings::Spellings;
use super::{Selection, csv, json, no_table};
use crate::types::FileColumns;

/// The fields for other formats than the table's stay empty.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Findings {
    pub(super) first_file: Option<FileFormat>,
    /// It is an estimate if some records were not read.
    pub(super) rows: u64,
    /// Some records of a text were not read.
    pub(super) is_sample: bool,
    /// The records of a text that were read, and what was passed over.
    pub(crate) observed: Observations,
    pub(super) header: csv::Header,
    pub(super) object: json::Object,
    pub(super) spellings: Spellings,
    /// Only a job that writes a Delta table notes them.
    pub(super) forms: Forms,
    pub(super) footers: Footers,
    pub(super) far_times: FarTimes,
    /// Only a sample has them.
    pub(super) name_sets: NameSets,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct FileFormat {
    pub(super) display: String,
    /// `None` for plain lines.
    pub(super) format: Option<TableFormat>,
}

/// What files of a binary format state about themselves.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Footers {
    pub(super) columns: FileColumns,
    pub(super) statistics: MergedStatistics,
    /// The columns with times whose unit depends on their values.
    pub(super) undecided: BTreeSet<String>,
    pub(super) files: Vec<TypedFileFacts>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct TypedFileFacts {
    /// Where the file may be split.
    pub(super) cuts: Vec<u64>,
    /// The sample of a local file that the listing has not opened.
    pub(super) sample: Option<u32>,
}

impl Findings {
    /// Adds the findings of the pieces that follow. Fails if those have another format.
    pub(crate) fn merge(&mut self, later: Self) -> Result<(), EngineError> {
        match (&self.first_file, later.first_file) {
            (Some(first), Some(other)) if first.format != other.format => {
                return Err(other.unlike(first));
            }
            (None, other) => self.first_file = other,
            (Some(_), _) => {}
        }

        self.rows = self.rows.saturating_add(later.rows);
        self.is_sample |= later.is_sample;
        self.observed.merge(&later.observed);
        self.header.merge(later.header);
        self.object.merge(later.object);
        self.spellings.merge(later.spellings);
        self.forms.merge(&later.forms);
        self.footers.merge(later.footers);
        self.far_times.merge(later.far_times);
        self.name_sets.merge(later.name_sets);
        Ok(())
    }

    /// Returns the names of the columns, in all formats.
    pub(super) fn names(&self) -> Names {
        self.header
            .columns(&Selection::All)
            .map(|(name, _)| name)
            .chain(self.object.keys())
            .chain(self.footers.columns.names())
            .map(|name| name.to_lowercase())
            .collect()
    }
}

impl FileFormat {
    fn unlike(&self, first: &Self) -> EngineError {
        let [own, known] = [self, first].map(|file| file.format.map_or("text", TableFormat::name));
        let other = &first.display;
        let detail = format!("it is {own}, but {other} of the same table is {known}");
        no_table(&self.display, detail)
    }
}

impl Footers {
    fn merge(&mut self, later: Self) {
        self.columns.merge(later.columns);
        self.statistics.merge(later.statistics);
        self.undecided.extend(later.undecided);
        self.files.extend(later.files);
    }
}
