//! Builds code books: finds the distinct texts of columns and numbers them. This step runs before a
//! program if the user has not declared its code books.
//!
//! Each map collects the set of texts that it reads, the reduce numbers the union, and the close
//! broadcasts the code book.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;

use vivat_engine::Runner;
use vivat_engine::program::entry::{Built, Format, OracleInput, ProgramEntry};
use vivat_engine::program::parameters::{Parameters, text};
use vivat_mapreduce::{
    CloseContext, Closed, CsvRow, Emit, MapContext, Mapper, Output, Parts, Program, ProgramError,
    Record, ReduceContext, Reducer, Values,
};
use vivat_shared::job::StepSpec;
use vivat_shared::reading::TABLE_OF_STEP;

use super::ask::WHERE;
use super::ask::view::View;
use super::table::codes::line_of;
use super::table::names::{self, names};
use super::table::rows::Table;
use super::table::sheet::DERIVE;
use super::table::write::field;
use super::table::{MISSING, MULTILINE, Missing};

pub(crate) const ENTRY: ProgramEntry = ProgramEntry {
    parameters: &[
        text("columns", "columns whose texts are numbered").required(),
        WHERE,
        DERIVE,
        MISSING,
        MULTILINE,
    ],
    formats: &[Format::Csv],
    example: "vivat run column-codes data/input/game-logs.csv --reducers 1 -p columns=POSITION",
    oracle,
    ..ProgramEntry::new(
        "column-codes",
        "numbers the distinct texts of columns, in sorted order",
        build,
    )
};

/// Maximum number of texts in a code book, over all columns.
const CODES_MAX: usize = 1_000_000;
/// Maximum total size of these texts.
const CODES_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Returns the step, preceded by a step that builds the code book for these columns.
pub(crate) fn with_codes(step: StepSpec, columns: &[&str]) -> Vec<StepSpec> {
    if columns.is_empty() {
        return vec![step];
    }
    let mut parameters = step.parameters.clone();
    let mut kept = vec![WHERE.name, MISSING.name, MULTILINE.name, TABLE_OF_STEP];
    if parameters.get(WHERE.name).is_some_and(|it| !it.is_empty()) {
        // `where` may use derived columns. Without `where`, `derive` is left out, because workers
        // of 0.1.0 know neither parameter.
        kept.push(DERIVE.name);
    }
    parameters.retain(|name, _| kept.contains(&name.as_str()));
    let listed = names::list(columns.iter().copied());
    parameters.insert("columns".to_owned(), listed);
    let codes = StepSpec {
        parameters,
        closes: true,
        ..StepSpec::once(ENTRY.name, 1)
    };
    vec![codes, step]
}

fn build(parameters: &Parameters) -> Built {
    let program = ColumnCodes {
        columns: names(parameters.text("columns")),
        missing: Missing::from_list(parameters.text("missing")),
    };
    let view = View::from_parameters(parameters)?.shared();
    Ok(Box::new(Runner::new(program).seeing(view)))
}

struct ColumnCodes {
    columns: Vec<String>,
    missing: Missing,
}

impl Program for ColumnCodes {
    /// The index of the column, and one of its texts.
    type Key = (u32, Vec<u8>);
    type Value = ();
    type Mapper<'t> = Collect<'t>;
    type Reducer<'t> = Number<'t>;

    const DETERMINISTIC: bool = true;
    const NAMES_ITS_COLUMNS: bool = true;

    /// All files are one table.
    fn table_of(&self, _: &str) -> Option<u32> {
        Some(0)
    }

    fn mapper<'t>(&'t self, context: &'t MapContext<'t>) -> Result<Collect<'t>, ProgramError> {
        let header = context
            .header
            .ok_or_else(|| ProgramError::new("column-codes reads format csv"))?;
        let places = self.columns.iter().map(|name| header.column(name));
        Ok(Collect {
            missing: &self.missing,
            columns: header.names().len(),
            places: places.collect::<Result<_, _>>()?,
            texts: vec![BTreeSet::new(); self.columns.len()],
            room: Room::default(),
            row: CsvRow::of(context),
        })
    }

    fn reducer<'t>(&'t self, _: &'t ReduceContext<'t>) -> Result<Number<'t>, ProgramError> {
        Ok(Number {
            columns: &self.columns,
            current: 0,
            code: 0,
            room: Room::default(),
            line: Vec::new(),
        })
    }

    fn close(&self, _: &CloseContext<'_>, parts: &mut Parts<'_>) -> Result<Closed, ProgramError> {
        let mut broadcast = Vec::new();
        let mut texts = 0;
        while let Some(mut part) = parts.next()? {
            texts += part.records();
            part.read_to_end(&mut broadcast)
                .map_err(ProgramError::part)?;
        }
        #[expect(clippy::cast_precision_loss, reason = "it is a million at most")]
        let texts = texts as f64;
        Ok(Closed {
            broadcast,
            metrics: BTreeMap::from([("texts".to_owned(), texts)]),
            again: false,
        })
    }
}

/// Counts texts and their bytes, to keep a code book below its limits.
#[derive(Debug, Default)]
struct Room {
    texts: usize,
    bytes: usize,
}

impl Room {
    fn take(&mut self, text: &[u8]) -> Result<(), ProgramError> {
        self.texts += 1;
        self.bytes += text.len();
        if self.texts <= CODES_MAX && self.bytes <= CODES_BYTES_MAX {
            return Ok(());
        }
        Err(ProgramError::new(format!(
            "the columns to encode as numbers have more than {CODES_MAX} distinct \
             values or {CODES_BYTES_MAX} bytes: check that they hold categories"
        )))
    }
}

struct Collect<'t> {
    missing: &'t Missing,
    /// Number of columns in the file.
    columns: usize,
    places: Vec<usize>,
    texts: Vec<BTreeSet<Box<[u8]>>>,
    room: Room,
    row: CsvRow,
}

impl Mapper<(u32, Vec<u8>), ()> for Collect<'_> {
    fn map<E: Emit<(u32, Vec<u8>), ()>>(
        &mut self,
        record: Record<'_>,
        _: &mut E,
    ) -> Result<(), ProgramError> {
        let fields = self.row.read(record, self.columns)?;
        for (place, texts) in self.places.iter().zip(&mut self.texts) {
            let text = fields.get(*place).trim_ascii();
            if !texts.contains(text) && !self.missing.is_missing(text) {
                self.room.take(text)?;
                texts.insert(text.into());
            }
        }
        Ok(())
    }

    fn finish<E: Emit<(u32, Vec<u8>), ()>>(self, emit: &mut E) -> Result<(), ProgramError> {
        for (column, texts) in (0..).zip(&self.texts) {
            for text in texts {
                emit.emit((column, text), ());
            }
        }
        Ok(())
    }
}

struct Number<'t> {
    columns: &'t [String],
    current: u32,
    code: usize,
    room: Room,
    line: Vec<u8>,
}

impl Reducer<(u32, Vec<u8>), ()> for Number<'_> {
    fn reduce<S: Values<()>>(
        &mut self,
        (column, text): (u32, std::borrow::Cow<'_, [u8]>),
        _: &mut S,
        out: &mut Output<'_>,
    ) -> Result<(), ProgramError> {
        if column != self.current {
            self.current = column;
            self.code = 0;
        }
        self.room.take(&text)?;
        let name = self.columns.get(column as usize);
        let name = name.map_or(&b""[..], |name| name.as_bytes());
        line_of(name, self.code, &text, &mut self.line);
        self.code += 1;
        out.line(&self.line);
        Ok(())
    }
}

/// Returns the distinct texts of each column.
pub(crate) fn distinct(
    inputs: &[OracleInput],
    columns: &[String],
    missing: &Missing,
) -> std::io::Result<Vec<BTreeSet<Vec<u8>>>> {
    let mut all = vec![BTreeSet::new(); columns.len()];
    for input in inputs {
        let table = Table::read(&input.path)?;
        for (column, texts) in columns.iter().zip(&mut all) {
            let column = table.column(column)?;
            let fields = table.rows.iter().map(|row| row.fields[column].trim_ascii());
            let fields = fields.filter(|text| !missing.is_missing(text));
            texts.extend(fields.map(<[u8]>::to_vec));
        }
    }
    Ok(all)
}

fn oracle(
    parameters: &Parameters,
    inputs: &[OracleInput],
    _: u32,
    out: &mut dyn std::io::Write,
) -> std::io::Result<()> {
    let columns = names(parameters.text("columns"));
    let missing = Missing::from_list(parameters.text("missing"));
    for (column, texts) in columns.iter().zip(distinct(inputs, &columns, &missing)?) {
        for (code, text) in texts.iter().enumerate() {
            let mut line = Vec::new();
            field(column.as_bytes(), &mut line);
            line.extend_from_slice(format!(",{code},").as_bytes());
            field(text, &mut line);
            line.push(b'\n');
            out.write_all(&line)?;
        }
    }
    Ok(())
}
