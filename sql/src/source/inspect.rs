//! What a plan knows of an input: its format, its columns and its splits.
//!
//! It begins with the names of the files, and learns from [passes](Pass) over them. The first pass
//! takes a sample. Another reads all values of the columns whose types must be certain.

use vivat_engine::{CancelFlag, EngineError, INSPECTED_BYTES, ResultKind, WholeFile, WholeInput};
use vivat_shared::attempt::counters;
use vivat_shared::details::{EmptyInput, Observations};
use vivat_shared::reading::TableFormat;
use vivat_shared::table_remark::TableRemark;

use super::inferred::Inferred;
use super::overrides::Overrides;
use super::remembered::Remembered;
use super::settings::Consumer;
use super::tags::has_tag_within;
use super::{
    Depth, Findings, Inspection, Pass, Piece, PlannedFile, PlannedTable, Selection, Settings,
    Sizes, TableKind, Versions, lines, no_table, splits,
};

/// The plan opens each file that it cuts. For a pass, it cuts only so many of the largest.
const CUT_FILES_MAX: u64 = 256;
/// The first bytes of so many objects are fetched together.
const FRONTS_AT_ONCE: usize = 32;

/// An input, while it is looked at.
pub(crate) struct InspectedInput {
    name: String,
    /// The input as it was typed, if it consists of plain files.
    display: Option<String>,
    /// It is the result of a job, for which it is usual to be empty.
    is_result: bool,
    pub(super) format: Option<TableFormat>,
    pub(super) settings: Settings,
    files: Vec<WholeFile>,
    /// Where each file may be split.
    cuts: Vec<Vec<u64>>,
    /// The headers that the splits of a text need. They are empty until it is cut.
    split_headers: Vec<Vec<u8>>,
    pub(super) findings: Findings,
    /// The columns whose types come from all values. `None` if there is only a sample.
    certain: Option<Selection>,
    pub(super) found: Inferred,
    pub(super) overrides: Overrides,
    kind: TableKind,
    /// For the source of a load: what the earlier loads have found. `findings` includes it.
    pub(super) earlier: Option<Remembered>,
}

impl InspectedInput {
    /// Reads the log of a Delta table. Other inputs have no columns before [`Self::first_pass`].
    pub(crate) fn new(
        (name, input): (String, WholeInput),
        settings: Settings,
        versions: &mut Versions,
        inspection: Inspection<'_>,
    ) -> Result<Self, EngineError> {
        if let Some(limit) = settings.history {
            let (found, rows) = super::delta::history(&input, limit, inspection)?;
            return Ok(Self {
                format: Some(TableFormat::Parquet),
                certain: Some(Selection::All),
                found,
                kind: TableKind::History(rows),
                ..Self::from_files(name, settings, Vec::new())
            });
        }
        if let Some(folder) = crate::delta::read::name_of(&input.files) {
            let table = versions.open((folder, &input.files), settings.version, inspection)?;
            let (found, cuts) = super::delta::inspect(folder, &table, inspection)?;
            return Ok(Self {
                format: Some(TableFormat::Parquet),
                cuts,
                certain: Some(Selection::All),
                found,
                kind: TableKind::Delta(Box::new(table.facts)),
                ..Self::from_files(name, settings, table.files)
            });
        }
        if settings.version.is_some() {
            return Err(no_table(
                &input.display,
                "only a Delta table has versions".to_owned(),
            ));
        }

        // An empty file has no format, and no rows.
        let mut files = input.files;
        let is_result = files.iter().all(|whole| whole.result.is_some());
        let empty: Vec<_> = files.extract_if(.., |whole| whole.is_empty()).collect();
        super::damage::check_empty_files(&empty, !files.is_empty(), &settings)?;
        Ok(Self {
            display: Some(input.display),
            is_result,
            ..Self::from_files(name, settings, files)
        })
    }

    fn from_files(name: String, settings: Settings, files: Vec<WholeFile>) -> Self {
        Self {
            name,
            display: None,
            is_result: false,
            format: None,
            cuts: vec![Vec::new(); files.len()],
            split_headers: Vec::new(),
            findings: Findings::default(),
            certain: settings.reads_lines().then_some(Selection::All),
            found: lines::found(&files),
            overrides: Overrides::default(),
            kind: TableKind::Files,
            earlier: None,
            settings,
            files,
        }
    }

    /// Returns the pass that finds the format and takes a sample, unless the columns are known.
    pub(crate) fn first_pass(&self) -> Option<Pass> {
        let pieces = self.files.iter().map(|whole| Piece {
            whole: whole.clone(),
            range: 0..whole.file.bytes,
        });
        self.certain
            .is_none()
            .then(|| self.pass(Depth::Sample, pieces.collect()))
    }

    /// Returns the pass that makes the types of these columns certain, unless they are.
    pub(crate) fn pass_over_values(
        &self,
        columns: &Selection,
        piece_bytes: u64,
        cancel: &CancelFlag,
    ) -> Result<Option<Pass>, EngineError> {
        let Some(format) = self.format.filter(|_| !self.is_certain(columns)) else {
            return Ok(None);
        };
        let files = if format.is_typed() {
            let mut row_groups = self.cuts.clone();
            for cuts in &mut row_groups {
                cuts.dedup_by_key(|cut| *cut / piece_bytes);
            }
            self.files.iter().cloned().zip(row_groups).collect()
        } else {
            // This bound seldom changes when the table grows, so the next plan has the same pieces.
            let uncut_bytes = (self.bytes() / CUT_FILES_MAX).next_power_of_two();
            self.cut_texts(piece_bytes, uncut_bytes.max(piece_bytes), cancel)?
        };
        let mut pieces = Vec::new();
        for (whole, cuts) in files {
            pieces.extend(splits(&cuts, whole.file.bytes).map(|range| Piece {
                whole: whole.clone(),
                range,
            }));
        }

        // JSON must be parsed for all keys anyway. And a table gets two passes at most.
        let columns = if format == TableFormat::JsonLines || self.certain.is_some() {
            Selection::All
        } else {
            columns.clone()
        };
        Ok(Some(self.pass(Depth::Values { format, columns }, pieces)))
    }

    pub(super) fn pass(&self, depth: Depth, pieces: Vec<Piece>) -> Pass {
        Pass {
            table: self.name.clone(),
            settings: self.settings.clone(),
            depth,
            pieces,
        }
    }

    /// Runs one of its passes in this process.
    pub(crate) fn read(
        &mut self,
        pass: Option<Pass>,
        inspection: Inspection<'_>,
    ) -> Result<(), EngineError> {
        let Some(pass) = pass else {
            return Ok(());
        };
        let findings = pass.read(&pass.pieces, inspection)?;
        self.learn(pass.depth, findings)
    }

    /// Takes what one of its passes has found in all pieces.
    pub(crate) fn learn(
        &mut self,
        depth: Depth,
        mut findings: Findings,
    ) -> Result<(), EngineError> {
        if let Some(earlier) = &self.earlier {
            earlier.precede(&mut findings);
        }
        match depth {
            Depth::Sample => {
                self.format = findings.first_file.as_ref().and_then(|file| file.format);
                for (number, facts) in findings.footers.files.drain(..).enumerate() {
                    let file = &mut self.files[number].file;
                    file.sample = file.sample.or(facts.sample);
                    self.cuts[number] = facts.cuts;
                }
                let is_certain = !findings.is_sample && findings.footers.undecided.is_empty();
                self.certain = is_certain.then_some(Selection::All);
                self.findings = findings;
            }
            Depth::Values { format, columns } => {
                if format.is_typed() {
                    self.findings.far_times = findings.far_times;
                } else {
                    findings.header.add_unread(&self.findings.header, &columns);
                    self.findings = findings;
                }
                self.certain = Some(columns);
            }
        }

        self.find_columns()
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the input as it was typed, if it has neither a header nor a value.
    pub(crate) fn display_if_empty(&self) -> Option<&str> {
        let has_no_columns = self.is_complete() && self.found.schema.fields().is_empty();
        self.display
            .as_deref()
            .filter(|_| self.files.is_empty() || has_no_columns)
    }

    /// Returns true unless its files state their types.
    pub(crate) fn is_text(&self) -> bool {
        !self.format.is_some_and(TableFormat::is_typed)
    }

    pub(super) fn is_delta(&self) -> bool {
        matches!(self.kind, TableKind::Delta(_))
    }

    /// Finds where the files of a text can be split, unless that is known.
    pub(crate) fn cut(&mut self, split_bytes: u64, cancel: &CancelFlag) -> Result<(), EngineError> {
        if !self.is_text() || !self.split_headers.is_empty() {
            return Ok(());
        }
        (self.split_headers, self.cuts) = self
            .cut_texts(split_bytes, split_bytes, cancel)?
            .into_iter()
            .map(|(whole, cuts)| (whole.file.header, cuts))
            .unzip();
        Ok(())
    }

    /// Returns each file with its cuts, and with the header that its splits need. It opens only the
    /// files that exceed `uncut_bytes`.
    fn cut_texts(
        &self,
        split_bytes: u64,
        uncut_bytes: u64,
        cancel: &CancelFlag,
    ) -> Result<Vec<(WholeFile, Vec<u64>)>, EngineError> {
        let mut files: Vec<_> = self
            .files
            .iter()
            .map(|whole| (whole.clone(), Vec::new()))
            .collect();
        let mut large: Vec<_> = files
            .iter_mut()
            .filter(|(whole, _)| whole.file.bytes > uncut_bytes)
            .collect();
        for some in large.chunks_mut(FRONTS_AT_ONCE) {
            let mut fronts = some
                .iter()
                .map(|(whole, _)| (&whole.file, 0..INSPECTED_BYTES));
            some[0].0.opener.announce(&mut fronts);
            for (whole, cuts) in some {
                let reading = self.settings.reading(whole.result, self.format);
                *cuts = whole.cuts((self.format, &reading), split_bytes, cancel)?;
            }
        }
        Ok(files)
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.files.iter().map(|whole| whole.file.bytes).sum()
    }

    /// Returns the number of its records. It is an estimate unless the input is complete.
    pub(crate) fn rows(&self) -> u64 {
        self.findings.rows
    }

    pub(crate) fn files(&self) -> &[WholeFile] {
        &self.files
    }

    /// Returns true if scans need neither count its records nor check its types.
    pub(crate) fn is_complete(&self) -> bool {
        !self.findings.is_sample
    }

    /// Returns true if no further pass can tell more about these columns.
    pub(crate) fn is_certain(&self, columns: &Selection) -> bool {
        let is_read = self
            .certain
            .as_ref()
            .is_some_and(|certain| certain.includes(columns));
        is_read || !self.is_text() && !self.is_undecided(columns)
    }

    /// Returns true if a scan of these columns could not tell whether the sample's types hold.
    pub(crate) fn is_undecided(&self, columns: &Selection) -> bool {
        let findings = &self.findings;
        match self.format {
            Some(TableFormat::JsonLines) => findings.object.is_undecided(columns),
            Some(TableFormat::Csv | TableFormat::Log) => {
                let declared = Selection::from_names(self.overrides.declared_names());
                findings
                    .header
                    .columns(columns)
                    .any(|(name, values)| values.is_undecided() && !declared.has(name))
            }
            Some(TableFormat::Parquet | TableFormat::Arrow) | None => findings
                .footers
                .undecided
                .iter()
                .any(|name| columns.has(name)),
        }
    }

    /// Returns true if these columns are texts, whatever values follow.
    pub(crate) fn has_only_texts(&self, columns: &Selection) -> bool {
        let mut columns = self.findings.header.columns(columns);
        self.format == Some(TableFormat::Csv) && columns.all(|(_, values)| values.stays_text())
    }

    /// Returns true if one of these columns has a [`TextTag`](super::TextTag).
    pub(crate) fn has_tags(&self, columns: &Selection) -> bool {
        let mut fields = self.found.schema.fields().iter();
        fields.any(|field| columns.has(field.name()) && has_tag_within(field))
    }

    /// Returns true if no later record can add a column.
    pub(crate) fn has_all_columns(&self) -> bool {
        self.is_complete() || self.format != Some(TableFormat::JsonLines)
    }

    /// Returns what the plan reports of it. Scans count the records behind a sample, except for the
    /// scan of a look, which ends early.
    pub(crate) fn observations(&self, is_look: bool) -> Observations {
        let mut observed = self.found.observed.clone();
        if self.is_complete() || is_look {
            observed.merge(&self.findings.observed);
        }
        observed
            .counters
            .insert(counters::MAP_INPUT_BYTES.to_owned(), self.bytes());
        observed
            .details
            .extend(self.overrides.retyped.iter().cloned());
        if let Some(input) = self.display_if_empty()
            && !self.is_result
            && !self.is_source()
        {
            observed.details.add(&EmptyInput {
                input: input.to_owned(),
            });
        }
        observed
    }

    /// Returns a remark for each of these columns whose type makes one number of two texts.
    pub(crate) fn merged_texts(&self, columns: &Selection) -> Vec<TableRemark> {
        if self.settings.consumer != Consumer::Sql || self.format != Some(TableFormat::Csv) {
            return Vec::new();
        }
        self.found
            .schema
            .fields()
            .iter()
            .filter(|field| columns.has(field.name()))
            .filter_map(|field| self.findings.spellings.merged_texts(field))
            .collect()
    }

    pub(crate) fn planned(&self) -> Result<PlannedTable, EngineError> {
        let sizes = Sizes::new(&self.found.schema, &self.found.statistics);
        Ok(PlannedTable {
            name: self.name.clone(),
            format: self.format,
            files: (0..self.files.len())
                .map(|number| self.planned_file(number))
                .collect(),
            sizes: sizes.map_err(|error| no_table(&self.name, error.to_string()))?,
            is_complete: self.is_complete(),
            kind: self.kind.clone(),
            may_guess: false,
            rules: self.overrides.for_scans.clone(),
            earlier_folders: Default::default(),
        })
    }

    fn planned_file(&self, number: usize) -> PlannedFile {
        let whole = &self.files[number];
        let mut file = whole.file.clone();
        if let Some(header) = self.split_headers.get(number) {
            file.header.clone_from(header);
        }
        PlannedFile {
            file,
            is_part: whole.result == Some(ResultKind::Table),
            cuts: self.cuts[number].clone(),
            start: 0,
        }
    }
}
