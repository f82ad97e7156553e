//! Groups the records of CSV files by columns, and computes aggregates for each group.
//!
//! A value is missing if its field is empty, blank, or one of the texts of `missing`. Missing
//! values are not counted anywhere. A derived value is missing if its formula uses a missing value
//! or divides by zero.
//!
//! Sums are exact ([`exact`]), and quantiles are based on counts. So the result is the same to the
//! last bit, regardless of splits and retries, and groups can be merged early.

mod aggregate;
mod chosen;
mod coded;
mod early;
mod extreme;
mod oracle;
mod plan;
mod questions;
mod write;

use vivat_engine::{Executable, Runner};
use vivat_mapreduce::{
    Block, CodedRows, Combiner, CsvFields, CsvHeader, CsvRow, Emit, EncodedKey, MapContext, Mapper,
    Output, Program, ProgramError, Record, ReduceContext, Reducer, Value, Values as GroupValues,
};
use vivat_shared::job::{InputFormat, StepSpec};

use crate::ask::{HAVING, LIMIT, LIMIT_BY, ORDER_BY, WHERE};
use crate::column_codes::with_codes;
use crate::entry::{Format, ProgramEntry, Steps};
use crate::parameters::{ParameterError, ParameterKind, ParameterSpec, Parameters};
use crate::sort;
use crate::table::codes::{self, Coded, Codes};
use crate::table::number::Number;
use crate::table::sheet::{DERIVE, Numbers, ORDINAL, codes_of};
use crate::table::{MISSING, MULTILINE, Values, key_of, text, texts_of};
use aggregate::{Cell, Group, GroupView};
use chosen::{Chosen, Rules};
use coded::CodedGroups;
use early::EarlyGroups;
use extreme::number_in;
use plan::{CellPlan, FilePlan, Headers, Plan};
use questions::Asked;

pub(crate) const ENTRY: ProgramEntry = ProgramEntry {
    parameters: &[
        text(
            "key",
            None,
            "columns or expressions to group by, with commas between",
        ),
        text(
            "aggregate",
            Some("count"),
            "list of [NAME =] FUNCTION(COLUMN): count, sum, mean, weighted-mean(COLUMN, WEIGHT), \
             min, max, variance, stddev, first, distinct-count, distinct-list, \
             quantile(COLUMN, Q); a column may be an expression, and `where CONDITION` may follow",
        ),
        WHERE,
        DERIVE,
        HAVING,
        ORDER_BY,
        LIMIT,
        LIMIT_BY,
        ORDINAL,
        ParameterSpec {
            name: "code-book",
            kind: ParameterKind::Choice(&["found", "all", "none"]),
            default: Some("found"),
            help: "columns in the code book, the last part of the output: those whose codes were \
                   found in the data, all, none",
        },
        MISSING,
        ParameterSpec {
            name: "output",
            kind: ParameterKind::Choice(&["csv", "json"]),
            default: Some("csv"),
            help: "CSV, or one JSON object in each line",
        },
        ParameterSpec {
            name: "header",
            kind: ParameterKind::Choice(&["first", "every", "none"]),
            default: Some("first"),
            help: "which parts of CSV begin with the columns' names",
        },
        MULTILINE,
    ],
    formats: &[Format::Csv],
    example: "vivat run group-by data/input/game-logs.csv --format csv -p key=POSITION \
              -p 'aggregate=count,mean(PTS)'",
    oracle: oracle::oracle,
    steps: Steps::Several(expand),
    writes_tables: true,
    ..ProgramEntry::new(
        "group-by",
        "groups CSV records by columns: counts, sums, means, quantiles and more",
        build,
    )
};

fn build(parameters: &Parameters) -> Result<Box<dyn Executable>, ParameterError> {
    let asked = Asked::of(parameters)?;
    let limit = usize::try_from(parameters.integer(LIMIT.name)).unwrap_or(0);
    let rules = Rules::of(&asked, limit);
    let rules = rules.map_err(|what| parameters.error(ORDER_BY.name, what))?;
    let plan = asked.plan;
    Ok(Box::new(
        Runner::new(GroupBy { plan, rules }).seeing(asked.view.shared()),
    ))
}

/// Expands a group-by into the steps that it needs. If codes for texts are not declared, an earlier
/// step finds them. The code book is an additional part of the output.
///
/// # Errors
///
/// A parameter is invalid. The error names it.
fn expand(
    step: &StepSpec,
    parameters: &Parameters,
    _: InputFormat,
) -> Result<Vec<StepSpec>, ParameterError> {
    let asked = Asked::of(parameters)?;
    let plan = &asked.plan;
    let mut group = step.clone();
    group.reducers += u32::from(!plan.book.is_empty());
    let steps = with_codes(group, &Coded::found(&plan.sheet.ordinals));
    if asked.order.is_empty() {
        return Ok(steps);
    }
    let given = [
        (ORDER_BY.name, asked.order.as_str()),
        (LIMIT.name, parameters.text(LIMIT.name)),
        (LIMIT_BY.name, &asked.limit_by),
        (MISSING.name, &asked.missing),
    ];
    sort::after(steps, &given, step.reducers, InputFormat::Csv)
}

struct GroupBy {
    plan: Plan,
    rules: Rules,
}

impl Program for GroupBy {
    type Key = Vec<u8>;
    type Value = Group;
    type Mapper<'t> = ReadRows<'t>;
    type Reducer<'t> = WriteGroups<'t>;

    const DETERMINISTIC: bool = true;
    const COMBINER: Combiner = Combiner::Merge;
    const NAMES_ITS_COLUMNS: bool = true;
    const TAKES_ROWS: bool = true;

    /// All files are one table.
    fn table_of(&self, _: &str) -> Option<u32> {
        Some(0)
    }

    fn names_that_matter(&self, header: &CsvHeader) -> Option<Vec<String>> {
        header.unsettled(self.plan.needed().iter().map(String::as_str))
    }

    fn mapper<'t>(&'t self, context: &'t MapContext<'t>) -> Result<ReadRows<'t>, ProgramError> {
        let header = context
            .header
            .ok_or_else(|| ProgramError::new("group-by reads format csv"))?;
        let codes = codes_of(&self.plan.sheet.ordinals, context.broadcast)?;
        let file = self.plan.of_file(header)?;
        Ok(ReadRows {
            reader: CsvRow::of(context).reading_only(file.columns()),
            columns: header.names().len(),
            coded: CodedGroups::of(&self.plan, &file),
            rows: Rows {
                plan: &self.plan,
                names: header.names(),
                codes,
                early: EarlyGroups::of(&self.plan, &file),
                file,
                key: Vec::new(),
                doubles: Numbers::default(),
                decimals: Numbers::default(),
                extremes: Vec::new(),
                cells: Vec::new(),
            },
            parts: self.plan.table_parts(context.partitions),
        })
    }

    fn reducer<'t>(
        &'t self,
        context: &'t ReduceContext<'t>,
    ) -> Result<WriteGroups<'t>, ProgramError> {
        let is_table = context.partition < self.plan.table_parts(context.partitions);
        let has_header = match self.plan.headers {
            Headers::First => context.partition == 0,
            Headers::Every => true,
            Headers::None => false,
        };
        let is_last = context.partition + 1 == context.partitions;
        let codes = match is_last && !self.plan.book.is_empty() {
            true => codes_of(&self.plan.sheet.ordinals, context.broadcast)?,
            false => Vec::new(),
        };
        Ok(WriteGroups {
            plan: &self.plan,
            keys: self.plan.keys.names.clone(),
            header: is_table && has_header && !self.plan.json,
            chosen: (!self.rules.take_all()).then(|| Chosen::new(&self.rules)),
            codes,
            line: Vec::new(),
        })
    }

    #[inline]
    fn partition(&self, key: EncodedKey<'_>, context: &MapContext<'_>) -> u32 {
        let parts = self.plan.table_parts(context.partitions);
        match self.plan.keys.names.len() > 1 && is_notice(key.bytes()) {
            true => part_of_notice(key.bytes()).min(parts - 1),
            false => key.partition(parts),
        }
    }

    #[inline]
    fn merge(&self, accumulator: &mut Group, value: GroupView<'_>) {
        match value {
            GroupView::Row(_, cells) => accumulator.add(cells),
            GroupView::Whole(_) | GroupView::Encoded(_) => accumulator.merge(Group::own(value)),
        }
    }
}

/// Prefix of a special key, which sorts before all keys of several columns. It tells a partition
/// that `key` is not a list, but the name of a single column with commas in it.
const NOTICE: [u8; 2] = [0, 0];

#[inline]
fn is_notice(key: &[u8]) -> bool {
    key.starts_with(&NOTICE)
}

fn part_of_notice(key: &[u8]) -> u32 {
    let part = key.get(NOTICE.len()..).and_then(<[u8]>::first_chunk);
    part.map_or(0, |part| u32::from_be_bytes(*part))
}

struct ReadRows<'t> {
    reader: CsvRow,
    columns: usize,
    /// The groups of rows that come as codes, if the plan allows that.
    coded: Option<CodedGroups>,
    rows: Rows<'t>,
    /// Number of partitions that contain groups.
    parts: u32,
}

/// Converts rows to groups.
struct Rows<'t> {
    plan: &'t Plan,
    file: FilePlan,
    /// The groups whose rows are added up here, if the plan allows that.
    early: Option<EarlyGroups>,
    /// The codes of the ordinal columns.
    codes: Vec<Codes>,
    names: &'t [Vec<u8>],
    // Buffers that are reused for every record.
    key: Vec<u8>,
    doubles: Numbers<f64>,
    decimals: Numbers<Number>,
    /// The values for `min` and `max`: numbers, or `None` for texts.
    extremes: Vec<Option<Number>>,
    cells: Vec<Cell<'static>>,
}

/// Empties the vector and returns it for the cells of another record, to reuse its memory.
fn emptied<'to>(mut cells: Vec<Cell<'_>>) -> Vec<Cell<'to>> {
    cells.clear();
    cells.into_iter().map(|_| Cell::Missing).collect()
}

impl Rows<'_> {
    #[inline]
    fn emit<E: Emit<Vec<u8>, Group>>(
        &mut self,
        offset: u64,
        fields: CsvFields<'_>,
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        if let Some(early) = &mut self.early
            && early.take(fields)
        {
            return Ok(());
        }
        let values = Values {
            missing: &self.plan.sheet.missing,
            names: self.names,
            offset,
        };
        let (sheet, file) = (&self.plan.sheet, &self.file);
        let codes = &self.codes;
        self.decimals
            .read(sheet, &file.decimals, codes, &values, fields)?;
        self.doubles
            .read(sheet, &file.doubles, codes, &values, fields)?;
        self.extremes.clear();
        for column in &file.extremes {
            let number = number_in(&values, fields.get(*column), *column)?;
            self.extremes.push(number);
        }
        let mut cells = emptied(std::mem::take(&mut self.cells));
        for cell in &self.file.cells {
            cells.push(match *cell {
                CellPlan::Always => Cell::Present,
                CellPlan::Text(column) => match fields.get(column) {
                    text if values.missing.is_missing(text) => Cell::Missing,
                    text => Cell::Text(text),
                },
                CellPlan::Extreme(index) => match &self.extremes[index] {
                    Some(number) if number.is_missing() => Cell::Missing,
                    Some(number) => Cell::Decimal(number, &Number::ONE),
                    None => Cell::Text(fields.get(file.extremes[index])),
                },
                CellPlan::Double(number, weight) => {
                    let number = *self.doubles.of(number);
                    let weight = weight.map_or(1.0, |it| *self.doubles.of(it));
                    match number.is_nan() || weight.is_nan() {
                        true => Cell::Missing,
                        false => Cell::Double(number, weight),
                    }
                }
                CellPlan::Decimal(number, weight) => {
                    let number = self.decimals.of(number);
                    let weight = weight.map_or(&Number::ONE, |it| self.decimals.of(it));
                    match number.is_missing() || weight.is_missing() {
                        true => Cell::Missing,
                        false => Cell::Decimal(number, weight),
                    }
                }
            });
        }
        let listed = self.plan.keys.names.len();
        let keys = self.file.keys.iter().map(|column| fields.get(*column));
        key_of(listed, keys, &mut self.key);
        emit.emit(&self.key, GroupView::Row(&self.plan.measures, &cells));
        self.cells = emptied(cells);
        Ok(())
    }
}

impl Mapper<Vec<u8>, Group> for ReadRows<'_> {
    fn map<E: Emit<Vec<u8>, Group>>(
        &mut self,
        record: Record<'_>,
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        let fields = self.reader.read(record, self.columns)?;
        self.rows.emit(record.offset, fields, emit)
    }

    fn map_block<E: Emit<Vec<u8>, Group>>(
        &mut self,
        block: &Block<'_>,
        emit: &mut E,
    ) -> Result<u64, ProgramError> {
        self.reader.each(block, self.columns, |record, fields| {
            self.rows.emit(record.offset, fields, emit)
        })
    }

    fn map_row<E: Emit<Vec<u8>, Group>>(
        &mut self,
        row: CsvFields<'_>,
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        self.rows.emit(0, row, emit)
    }

    fn map_coded<E: Emit<Vec<u8>, Group>>(&mut self, rows: &CodedRows<'_>, emit: &mut E) -> bool {
        let values = Values {
            missing: &self.rows.plan.sheet.missing,
            names: self.rows.names,
            offset: 0,
        };
        let coded = self.coded.as_mut();
        coded.is_some_and(|coded| coded.take(rows, &values, emit))
    }

    fn finish<E: Emit<Vec<u8>, Group>>(self, emit: &mut E) -> Result<(), ProgramError> {
        let plan = self.rows.plan;
        if let Some(mut coded) = self.coded {
            coded.flush(emit);
        }
        if let Some(early) = self.rows.early {
            early.finish(emit);
        }
        if self.rows.file.keys.len() == plan.keys.names.len() {
            return Ok(());
        }
        let nothing = vec![Cell::Missing; plan.measures.len()];
        for part in 0..self.parts {
            let key = [&NOTICE[..], &part.to_be_bytes()].concat();
            emit.emit(&key, GroupView::Row(&plan.measures, &nothing));
        }
        Ok(())
    }
}

struct WriteGroups<'t> {
    plan: &'t Plan,
    /// Names of the columns to group by.
    keys: Vec<String>,
    /// True if the header must still be written.
    header: bool,
    /// Decides which groups are written, unless all are.
    chosen: Option<Chosen<'t>>,
    /// The codes of the ordinal columns, if this part is the code book.
    codes: Vec<Codes>,
    line: Vec<u8>,
}

impl WriteGroups<'_> {
    fn write_header(&mut self, out: &mut Output<'_>) {
        if self.header {
            self.header = false;
            self.line.clear();
            write::header(self.plan, &self.keys, &mut self.line);
            out.raw(&self.line);
        }
    }

    fn write_book(&mut self, out: &mut Output<'_>) {
        if self.codes.is_empty() {
            return;
        }
        if !self.plan.json && self.plan.headers != Headers::None {
            out.raw(codes::HEADER);
            out.raw(b"\n");
        }
        for ordinal in &self.plan.book {
            let (column, codes) = (
                &self.plan.sheet.ordinals[*ordinal].column,
                &self.codes[*ordinal],
            );
            for code in 0..codes.texts().len() {
                write::code(self.plan, column, code, codes, &mut self.line);
                out.line(&self.line);
            }
        }
    }
}

impl Reducer<Vec<u8>, Group> for WriteGroups<'_> {
    fn reduce<S: GroupValues<Group>>(
        &mut self,
        key: &[u8],
        values: &mut S,
        out: &mut Output<'_>,
    ) -> Result<(), ProgramError> {
        let listed = self.plan.keys.names.len();
        if listed > 1 && is_notice(key) {
            self.keys = self.plan.keys.found(1);
            return Ok(());
        }
        self.write_header(out);
        let mut group = Group::new(&self.plan.measures);
        while let Some(more) = values.next() {
            group.merge(Group::own(more));
        }
        if !group.is_of(&self.plan.measures) {
            return Err(ProgramError::new("a shuffled group cannot be decoded"));
        }
        let texts = texts_of(listed, self.keys.len(), key)?;
        self.line.clear();
        if let Some(chosen) = &mut self.chosen {
            write::csv(self.plan, &texts, &group, &mut self.line);
            let names = |names: &mut Vec<u8>| write::header(self.plan, &self.keys, names);
            if !chosen.takes(&self.line, names, out)? {
                return Ok(());
            }
            self.line.clear();
        }
        match self.plan.json {
            true => write::json(self.plan, &self.keys, &texts, &group, &mut self.line),
            false => write::csv(self.plan, &texts, &group, &mut self.line),
        }
        out.line(&self.line);
        Ok(())
    }

    fn finish(mut self, out: &mut Output<'_>) -> Result<(), ProgramError> {
        self.write_header(out);
        if let Some(chosen) = &mut self.chosen {
            chosen.finish(out);
        }
        self.write_book(out);
        Ok(())
    }
}
