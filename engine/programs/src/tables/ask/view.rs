//! What a program sees of a table: the rows that fulfil a condition, with the columns that were
//! derived from others.
//!
//! Rows are filtered as they are read, so conditions work alike for every program over tables.
//! Without derived columns, the program gets slices of the original text.

use std::sync::Arc;

use vivat_engine::program::parameters::{ParameterError, Parameters};
use vivat_engine::{ColumnError, RowsOfTable, TableView};
use vivat_mapreduce::{Block, CounterSet, CsvFields, CsvHeader, CsvRow, Framing, ProgramError};

use super::kind::NullTest;
use super::order::OrderKey;
use super::{Expression, LIMIT_BY, ORDER_BY, WHERE, condition, derived, known};
use crate::tables::table::sheet::DERIVE;
use crate::tables::table::write::{field, keep_blank};
use crate::tables::table::{Missing, USUALLY_MISSING};

/// A column that is added to a table.
#[derive(Debug, Clone)]
pub(crate) struct Added {
    pub(crate) name: String,
    pub(crate) expression: Expression,
    /// True if the name is the text of the expression. If the file has a column of that name, the
    /// column is used instead: `user-agent` may be a subtraction or a column.
    pub(crate) is_typed: bool,
    /// What is wrong with the expression, unless the file has a column of that name.
    pub(crate) mistake: Option<String>,
    /// The parameter that asks for it.
    pub(crate) parameter: &'static str,
}

impl Added {
    /// Makes a column with a name that the user gave it.
    pub(crate) fn named((name, expression): (String, Expression)) -> Self {
        Self {
            name,
            expression,
            is_typed: false,
            mistake: None,
            parameter: DERIVE.name,
        }
    }
}

/// The view that a step has of its tables.
#[derive(Debug, Clone)]
pub(crate) struct View {
    pub(crate) condition: Option<Expression>,
    pub(crate) added: Vec<Added>,
    /// The columns that the program needs, if they are known.
    pub(crate) needed: Vec<String>,
    /// The columns that the program gets, in this order. An empty list means all columns. `None` if
    /// the program looks up its columns by name.
    pub(crate) listed: Option<Vec<String>>,
    pub(crate) missing: Missing,
    /// What the rows are ordered by. Its columns must exist.
    pub(crate) order: Vec<OrderKey>,
    /// How many of these keys are from `limit-by`.
    pub(crate) groups: usize,
}

/// Returns the texts that mean a missing value.
pub(crate) fn missing_of(parameters: &Parameters) -> Missing {
    match parameters.has("missing") {
        true => Missing::from_list(parameters.text("missing")),
        false => Missing::from_list(USUALLY_MISSING),
    }
}

impl View {
    /// Returns the view for the parameter `where`. It may use the columns of `derive`, even if the
    /// program computes them itself.
    pub(crate) fn from_parameters(parameters: &Parameters) -> Result<Self, ParameterError> {
        let condition = condition(parameters, WHERE.name)?;
        Ok(Self {
            condition: condition.map(|it| it.with(&known(parameters.text(DERIVE.name)))),
            added: Vec::new(),
            needed: Vec::new(),
            listed: None,
            missing: missing_of(parameters),
            order: Vec::new(),
            groups: 0,
        })
    }

    /// Returns the view for the parameters `where` and `derive`.
    pub(crate) fn deriving(parameters: &Parameters) -> Result<Self, ParameterError> {
        let added = derived(parameters.text(DERIVE.name));
        let added = added.map_err(|what| parameters.error(DERIVE.name, what))?;
        Ok(Self {
            added: added.into_iter().map(Added::named).collect(),
            ..Self::from_parameters(parameters)?
        })
    }

    /// Returns the view for the engine, or `None` if the program sees tables as they are.
    pub(crate) fn shared(self) -> Option<Arc<dyn TableView>> {
        (!self.is_plain()).then(|| Arc::new(self) as Arc<dyn TableView>)
    }

    /// Returns true if the view changes nothing and requires no column.
    pub(crate) fn is_plain(&self) -> bool {
        let is_asked = self.condition.is_some() || self.listed.is_some();
        !is_asked && self.added.is_empty() && self.order.is_empty()
    }

    /// Returns the columns added to a file, each with the index of the column it replaces, if any.
    pub(crate) fn added_to(&self, header: &CsvHeader) -> Vec<(&Added, Option<usize>)> {
        let added = self.added.iter().filter_map(|added| {
            let same = |name: &Vec<u8>| name == added.name.as_bytes();
            let own = header.names().iter().position(same);
            let is_own = added.is_typed && header.column(&added.name).is_ok();
            (!is_own).then_some((added, own))
        });
        added.collect()
    }

    /// Returns the names of all columns, and where their values come from.
    fn all_columns(&self, file: &CsvHeader) -> (Vec<Vec<u8>>, Vec<Origin>) {
        let added = self.added_to(file);
        let mut names = file.names().to_vec();
        let mut origins: Vec<Origin> = (0..names.len()).map(Origin::File).collect();
        for (index, (added, own)) in added.iter().enumerate() {
            match own {
                Some(own) => origins[*own] = Origin::Added(index),
                None => {
                    names.push(added.name.clone().into_bytes());
                    origins.push(Origin::Added(index));
                }
            }
        }
        (names, origins)
    }

    /// Returns the names of the columns that the program gets, and where their values come from.
    fn columns(&self, file: &CsvHeader) -> (Vec<Vec<u8>>, Vec<Origin>) {
        let (names, origins) = self.all_columns(file);
        let whole = file.renamed(names.clone());
        if let Some(listed) = self.listed.as_ref().filter(|listed| !listed.is_empty()) {
            // `header` reports those that do not exist.
            let places = listed.iter().filter_map(|name| whole.column(name).ok());
            return places.map(|it| (names[it].clone(), origins[it])).unzip();
        }
        if self.added_to(file).is_empty() || self.needed.is_empty() {
            return (names, origins);
        }
        let needed: Result<Vec<usize>, _> = self.needed.iter().map(|it| whole.column(it)).collect();
        match needed {
            Ok(mut needed) => {
                needed.sort_unstable();
                needed.dedup();
                let kept = needed
                    .into_iter()
                    .map(|it| (names[it].clone(), origins[it]));
                kept.unzip()
            }
            // The program reports the error, and names all columns.
            Err(_) => (names, origins),
        }
    }
}

/// Where the value of a column comes from.
#[derive(Debug, Clone, Copy)]
enum Origin {
    /// A field of the file.
    File(usize),
    /// One of the added columns.
    Added(usize),
}

/// An expression with the places of its columns in a file.
struct BoundExpression<'v> {
    expression: &'v Expression,
    places: Vec<usize>,
}

impl<'v> BoundExpression<'v> {
    fn new(expression: &'v Expression, header: &CsvHeader) -> Result<Self, ProgramError> {
        Ok(Self {
            expression,
            places: expression.places(header)?,
        })
    }
}

impl TableView for View {
    fn header(&self, file: &CsvHeader) -> Result<CsvHeader, ColumnError> {
        let blame = |parameter| move |error| ColumnError { parameter, error };
        if let Some(expression) = &self.condition {
            expression.places(file).map_err(blame(WHERE.name))?;
        }
        for (added, _) in self.added_to(file) {
            let found = match &added.mistake {
                Some(mistake) => Err(ProgramError::at(0, mistake)),
                None => added.expression.places(file),
            };
            found.map_err(blame(added.parameter))?;
        }
        let whole = file.renamed(self.all_columns(file).0);
        for name in self.listed.iter().flatten() {
            whole.column(name).map_err(blame("columns"))?;
        }
        let seen = file.renamed(self.columns(file).0);
        for (number, key) in self.order.iter().enumerate() {
            let parameter = if number < self.groups {
                LIMIT_BY
            } else {
                ORDER_BY
            };
            key.found(&seen).map_err(blame(parameter.name))?;
        }
        Ok(seen)
    }

    fn rows<'v>(
        &'v self,
        file: &'v CsvHeader,
    ) -> Result<Option<Box<dyn RowsOfTable + 'v>>, ProgramError> {
        let condition = self.condition.as_ref();
        let added = self.added_to(file);
        let is_written = !added.is_empty() || self.listed.is_some();
        if condition.is_none() && !is_written {
            return Ok(None);
        }
        let added = added.into_iter();
        let added = added.map(|(added, _)| BoundExpression::new(&added.expression, file));
        let (names, origins) = self.columns(file);
        let condition = condition
            .map(|it| BoundExpression::new(it, file))
            .transpose()?;
        let tested = condition.iter().filter(|_| !self.missing.is_named());
        let tested = tested.flat_map(|it| it.expression.null_tests(&it.places));
        let choice = Choice {
            null_tests: tested.map(NullTest::new).collect(),
            condition,
            added: added.collect::<Result<_, _>>()?,
            is_written,
            origins,
            missing: &self.missing,
            line: Vec::with_capacity(names.len() * 8),
        };
        Ok(Some(Box::new(Rows {
            row: CsvRow::default().reading_only(choice.fields()),
            columns: file.names().len(),
            choice,
        })))
    }
}

struct Rows<'v> {
    row: CsvRow,
    /// Number of columns in the file.
    columns: usize,
    choice: Choice<'v>,
}

/// Filters rows, and rewrites them if columns are added or listed.
struct Choice<'v> {
    condition: Option<BoundExpression<'v>>,
    null_tests: Vec<NullTest>,
    added: Vec<BoundExpression<'v>>,
    is_written: bool,
    origins: Vec<Origin>,
    missing: &'v Missing,
    /// The row that is written.
    line: Vec<u8>,
}

impl Choice<'_> {
    /// Returns the fields of the file that are read.
    fn fields(&self) -> Vec<usize> {
        let tested = self.condition.iter().flat_map(|it| &it.places);
        let added = self.added.iter().flat_map(|it| &it.places);
        let mut fields: Vec<usize> = tested.chain(added).copied().collect();
        if self.is_written {
            fields.extend(self.origins.iter().filter_map(|origin| match origin {
                Origin::File(column) => Some(*column),
                Origin::Added(_) => None,
            }));
        }
        fields
    }

    #[inline]
    fn takes(&mut self, fields: CsvFields<'_>, offset: u64) -> Result<bool, ProgramError> {
        let Some(BoundExpression { expression, places }) = &self.condition else {
            return Ok(true);
        };
        for test in &mut self.null_tests {
            test.see(fields, self.missing, offset);
        }
        expression.holds(places, self.missing, fields)
    }

    /// Writes the row with the columns that the program gets.
    fn write(&mut self, fields: CsvFields<'_>) -> Result<(), ProgramError> {
        let line = &mut self.line;
        line.clear();
        for origin in &self.origins {
            match origin {
                Origin::File(column) => field(fields.get(*column), line),
                Origin::Added(added) => {
                    let BoundExpression { expression, places } = &self.added[*added];
                    let value = expression.value(places, self.missing, fields)?;
                    field(&value.text(), line);
                }
            }
            line.push(b',');
        }
        line.pop();
        keep_blank(line);
        Ok(())
    }
}

impl RowsOfTable for Rows<'_> {
    fn each(
        &mut self,
        block: &Block<'_>,
        pass: &mut dyn FnMut(&Block<'_>) -> Result<u64, ProgramError>,
    ) -> Result<u64, ProgramError> {
        let Self {
            row,
            columns,
            choice,
        } = self;
        let place = |offset: u64| usize::try_from(offset - block.offset).unwrap_or(usize::MAX);
        // Neighbouring rows that are taken go to the program together.
        let mut run: Option<u64> = None;
        let cut = |from: u64, until: usize| Block {
            bytes: &block.bytes[place(from)..until],
            offset: from,
            framing: Framing::Csv,
        };
        let rows = row.each(block, *columns, |record, fields| {
            let is_taken = choice.takes(fields, record.offset)?;
            if choice.is_written {
                if is_taken {
                    choice.write(fields)?;
                    pass(&Block {
                        bytes: &choice.line,
                        offset: record.offset,
                        framing: Framing::Csv,
                    })?;
                }
                return Ok(());
            }
            match (is_taken, run) {
                (true, None) => run = Some(record.offset),
                (false, Some(from)) => {
                    run = None;
                    pass(&cut(from, place(record.offset)))?;
                }
                (true, Some(_)) | (false, None) => {}
            }
            Ok(())
        })?;
        if let Some(from) = run {
            pass(&cut(from, block.bytes.len()))?;
        }
        Ok(rows)
    }

    fn report(&self, counters: &CounterSet) {
        for test in &self.choice.null_tests {
            test.report(counters);
        }
    }
}
