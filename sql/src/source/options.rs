//! What a query says of the columns of a text, with the options of DuckDB's `read_csv`.

use chrono::format::{Item, StrftimeItems};
use datafusion::arrow::datatypes::{DataType, Field};
use vivat_engine::scalar::{Moment, Numeral};
use vivat_engine::{EngineError, FileSplit, Rows, written_row};
use vivat_mapreduce::{CsvFields, CsvRow, Record};
use vivat_shared::details::Observations;
use vivat_shared::passed_over::PassedOver;

use crate::functions::strptime;

/// By default it says nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ColumnOptions {
    /// They replace the names of the first columns.
    pub(crate) names: Vec<String>,
    /// The query says whether there is a header. Otherwise `names` suggest that there is none.
    pub(crate) states_header: bool,
    /// Without a header, the first column is `column0`.
    pub(crate) counts_from_0: bool,
    /// The columns whose values stay as they are written.
    pub(crate) texts: Vec<String>,
    pub(crate) are_all_texts: bool,
    /// The fields that are null, beside empty ones.
    pub(crate) nulls: Vec<String>,
    pub(crate) date_pattern: Option<String>,
    pub(crate) time_pattern: Option<String>,
}

impl ColumnOptions {
    /// Returns a column as the query wants it.
    pub(super) fn field(&self, inferred: Field) -> Field {
        let is_named = self
            .texts
            .iter()
            .any(|name| name.eq_ignore_ascii_case(inferred.name()));
        if (self.are_all_texts || is_named) && !inferred.data_type().is_nested() {
            Field::new(inferred.name(), DataType::Utf8, true)
        } else {
            inferred
        }
    }

    /// Passes the rows of a split on, with their new names, nulls and times.
    pub(super) fn rows(
        &self,
        split: &FileSplit,
        rows: &mut dyn Rows,
    ) -> Result<Observations, EngineError> {
        let patterns = [(&self.date_pattern, "%F"), (&self.time_pattern, "%FT%T%.f")];
        let patterns: Vec<_> = patterns
            .into_iter()
            .filter_map(|(typed, iso)| Some((StrftimeItems::new(typed.as_ref()?).collect(), iso)))
            .collect();
        let is_renamed = !self.names.is_empty() || self.counts_from_0 && split.reading.no_header;
        if !is_renamed && patterns.is_empty() && self.nulls.is_empty() {
            return split.rows(rows);
        }

        let mut passed_over = split.rows(&mut Adapter {
            options: self,
            split,
            patterns,
            rows,
        })?;
        if !self.names.is_empty() {
            passed_over.counters.remove(PassedOver::NoHeader.counter());
        }
        Ok(passed_over)
    }
}

struct Adapter<'a> {
    options: &'a ColumnOptions,
    split: &'a FileSplit,
    /// The query's patterns, each with that of ISO 8601.
    patterns: Vec<(Vec<Item<'a>>, &'static str)>,
    rows: &'a mut dyn Rows,
}

impl Adapter<'_> {
    fn plain(&self, field: &[u8]) -> Vec<u8> {
        if self
            .options
            .nulls
            .iter()
            .any(|null| null.as_bytes() == field)
        {
            return Vec::new();
        }
        let time = self.patterns.iter().find_map(|(pattern, iso)| {
            Some(strptime::parse(str::from_utf8(field).ok()?, pattern)?.format(iso))
        });
        time.map_or_else(|| field.to_vec(), |time| time.to_string().into_bytes())
    }

    fn pass_on(&mut self, fields: &[Vec<u8>], offset: u64) -> Result<(), EngineError> {
        let (mut line, mut row) = (Vec::new(), CsvRow::default());
        written_row::fields(fields.iter().map(Vec::as_slice), &mut line);
        let fields = row
            .read(
                Record {
                    bytes: &line,
                    offset,
                },
                fields.len(),
            )
            .map_err(|error| self.split.bad_row(offset, error.detail))?;
        self.rows.row(fields, offset)
    }
}

impl Rows for Adapter<'_> {
    fn header(&mut self, first_line: &[Vec<u8>]) -> Result<(), EngineError> {
        let options = self.options;
        if options.names.len() > first_line.len() {
            let detail = format!(
                "it has {} columns, and the query names {}",
                first_line.len(),
                options.names.len()
            );
            return Err(super::no_table(&self.split.whole.file.display, detail));
        }
        let values: Vec<_> = first_line.iter().map(|field| self.plain(field)).collect();
        let is_row = !options.names.is_empty()
            && !options.states_header
            && values
                .iter()
                .any(|value| Numeral::parse(value).is_some() || Moment::iso(value).is_some());

        let name = |(position, own): (usize, &Vec<u8>)| match options.names.get(position) {
            Some(name) => name.clone().into_bytes(),
            None if is_row || self.split.reading.no_header => {
                format!("column{position}").into_bytes()
            }
            None => own.clone(),
        };
        let names: Vec<_> = first_line.iter().enumerate().map(name).collect();
        self.rows.header(&names)?;
        if is_row && self.split.range.start == 0 {
            self.pass_on(&values, 0)?;
        }
        Ok(())
    }

    fn row(&mut self, fields: CsvFields<'_>, offset: u64) -> Result<(), EngineError> {
        if self.patterns.is_empty() && self.options.nulls.is_empty() {
            return self.rows.row(fields, offset);
        }
        let values: Vec<_> = fields.iter().map(|field| self.plain(field)).collect();
        self.pass_on(&values, offset)
    }

    fn has_enough(&self) -> bool {
        self.rows.has_enough()
    }
}
