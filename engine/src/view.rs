//! Views of tables: a program may see only some rows of a table, and more columns than it has.

use std::fmt;

use vivat_mapreduce::{
    Block, CsvHeader, Emit, Key, MapContext, Mapper, PassedOver, Program, ProgramError, Record,
    RepeatedHeaders, Tally, Value,
};
use vivat_shared::reading::{Reading, TableFormat};

use crate::error::EngineError;
use crate::input::{UnitedRows, looks_like_record};

/// What a program sees of the tables that it reads.
pub trait TableView: fmt::Debug + Send + Sync {
    /// Returns the columns that the program sees of a file.
    ///
    /// # Errors
    ///
    /// Returns an error if the file lacks a column that the view needs.
    fn header(&self, file: &CsvHeader) -> Result<CsvHeader, ColumnError>;

    /// Prepares to read the rows of a split. Returns `None` if the program sees the file as it is.
    ///
    /// # Errors
    ///
    /// Returns an error if the file lacks a column that the view needs.
    fn rows<'v>(
        &'v self,
        file: &'v CsvHeader,
    ) -> Result<Option<Box<dyn RowsOfTable + 'v>>, ProgramError>;
}

/// Passes the rows of one split on.
pub trait RowsOfTable {
    /// Counts what the user should know about the rows, after the last of them.
    fn report(&self, _counters: &vivat_mapreduce::CounterSet) {}

    /// Calls `pass` with blocks of the rows that the program sees, in order. Each block keeps its
    /// offset in the file. Returns the number of rows before filtering.
    ///
    /// # Errors
    ///
    /// Returns an error if `pass` fails or a row cannot be read.
    fn each(
        &mut self,
        block: &Block<'_>,
        pass: &mut dyn FnMut(&Block<'_>) -> Result<u64, ProgramError>,
    ) -> Result<u64, ProgramError>;
}

/// A program's mapper, together with the view that filters and extends its rows.
pub(crate) struct Viewer<'v, M> {
    /// Leaves out the repeated headers of a CSV file before anything else looks at the records.
    repeated: Option<RepeatedHeaders<'v>>,
    /// The header of a user's CSV, until it has been compared with the file's first rows.
    unchecked: Option<(&'v CsvHeader, Tally)>,
    /// Completes the rows of a file that lacks columns of its table.
    united: Option<UnitedRows>,
    rows: Option<Box<dyn RowsOfTable + 'v>>,
    mapper: M,
    counters: &'v vivat_mapreduce::CounterSet,
}

/// The columns of a table: those of its file, and those that the program sees. Other inputs have
/// none.
pub(crate) struct Columns<'v> {
    view: Option<&'v dyn TableView>,
    /// The file's own columns, if they differ from its table's.
    own: Option<CsvHeader>,
    file: Option<CsvHeader>,
    /// `None` if the program sees the file's columns unchanged.
    seen: Option<CsvHeader>,
}

impl<'v> Columns<'v> {
    /// `table` has the columns of the table that the file belongs to, if they differ.
    pub fn new(
        view: Option<&'v dyn TableView>,
        file: Option<CsvHeader>,
        table: Option<&CsvHeader>,
    ) -> Result<Self, EngineError> {
        let (own, file) = match (file, table) {
            (Some(own), Some(table)) => {
                let file = own.renamed(table.names().to_vec());
                (Some(own), Some(file))
            }
            (file, _) => (None, file),
        };
        let seen = view
            .zip(file.as_ref())
            .map(|(view, file)| view.header(file));
        let seen = seen.transpose();
        Ok(Self {
            seen: seen.map_err(|it| EngineError::Program { source: it.error })?,
            view,
            own,
            file,
        })
    }

    /// Returns the columns that the records of the file have.
    pub fn own(&self) -> Option<&CsvHeader> {
        self.own.as_ref().or(self.file.as_ref())
    }

    /// Returns the columns that the program sees.
    pub fn seen(&self) -> Option<&CsvHeader> {
        self.seen.as_ref().or(self.file.as_ref())
    }
}

/// Makes a mapper that sees the rows of the view, if there is one.
pub(crate) fn mapper<'t, P: Program>(
    program: &'t P,
    context: &'t MapContext<'t>,
    columns: &'t Columns<'t>,
    reading: &Reading,
) -> Result<Viewer<'t, P::Mapper<'t>>, ProgramError> {
    let rows = match columns.view.zip(columns.file.as_ref()) {
        Some((view, file)) => view.rows(file)?,
        None => None,
    };
    let united = columns.own.as_ref().zip(columns.file.as_ref());
    let own = columns.own();
    // Only CSV has a header row. In other formats, a record that looks like one is data.
    let repeatable = own.filter(|_| reading.table == TableFormat::Csv);
    let unchecked = repeatable.filter(|_| context.split_offset == 0 && !reading.as_is);
    Ok(Viewer {
        unchecked: unchecked.map(|header| (header, context.passed_over(PassedOver::NoHeader))),
        repeated: repeatable.and_then(|header| RepeatedHeaders::of(header, context)),
        united: united.map(|(own, table)| UnitedRows::new(own, table, context)),
        rows,
        mapper: program.mapper(context)?,
        counters: context.counters,
    })
}

impl<K: Key, V: Value, M: Mapper<K, V>> Mapper<K, V> for Viewer<'_, M> {
    fn map<E: Emit<K, V>>(&mut self, record: Record<'_>, emit: &mut E) -> Result<(), ProgramError> {
        self.mapper.map(record, emit)
    }

    fn map_block<E: Emit<K, V>>(
        &mut self,
        block: &Block<'_>,
        emit: &mut E,
    ) -> Result<u64, ProgramError> {
        let Self {
            repeated,
            united,
            rows,
            mapper,
            unchecked,
            ..
        } = self;
        if let Some((header, tally)) = unchecked.take()
            && looks_like_record(header, Some(block))
        {
            tally.add(0);
        }
        let mut map = |block: &Block<'_>| match rows.as_mut() {
            None => mapper.map_block(block, emit),
            Some(rows) => rows.each(block, &mut |block| mapper.map_block(block, emit)),
        };
        let mut complete = |block: &Block<'_>| match united.as_mut() {
            None => map(block),
            Some(united) => united.each(block, &mut map),
        };
        match repeated {
            None => complete(block),
            Some(repeated) => repeated.each(block, complete),
        }
    }

    fn wanted_offsets(&self, gap_bytes: u64) -> Option<Vec<u64>> {
        self.mapper.wanted_offsets(gap_bytes)
    }

    fn finish<E: Emit<K, V>>(self, emit: &mut E) -> Result<(), ProgramError> {
        if let Some((header, tally)) = &self.unchecked
            && looks_like_record(header, None)
        {
            tally.add(0);
        }
        if let Some(rows) = &self.rows {
            rows.report(self.counters);
        }
        self.mapper.finish(emit)
    }
}

/// A parameter does not fit the columns of a table.
#[derive(Debug)]
pub struct ColumnError {
    /// Its name.
    pub parameter: &'static str,
    /// What is wrong.
    pub error: ProgramError,
}
