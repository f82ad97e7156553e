//! Groups the records of CSV files by columns, and computes aggregates for each group.
//!
//! Missing values are not counted anywhere. A derived value is missing if it uses a missing value
//! or divides by zero.
//!
//! Sums are exact, and quantiles are based on counts. So the result is the same to the last bit,
//! regardless of splits and retries, and groups can be merged early.

mod aggregate;
mod cache;
mod chosen;
mod extreme;
mod oracle;
mod plan;
mod questions;
mod rows;
mod typed;
mod write;

use vivat_engine::Runner;
use vivat_engine::program::entry::{Built, Format, ProgramEntry, Steps};
use vivat_engine::program::parameters::{
    ParameterError, ParameterKind, ParameterSpec, Parameters, text,
};
use vivat_mapreduce::{
    Block, Combiner, CsvRow, Emit, EncodedKey, MapContext, Mapper, Output, Program, ProgramError,
    Record, ReduceContext, Reducer, Value, Values as GroupValues,
};
use vivat_shared::job::{InputFormat, StepSpec};

use super::ask::sheet::codes_of;
use super::ask::{HAVING, LIMIT, LIMIT_BY, ORDER_BY, WHERE};
use super::column_codes::with_codes;
use super::sort;
use super::table::codes::{self, Coded, Codes};
use super::table::sheet::{DERIVE, ORDINAL};
use super::table::{MISSING, MULTILINE, texts_of};
use aggregate::{Cell, Group, GroupView};
use chosen::{Chosen, Rules};
use plan::{Headers, Plan};
use questions::GroupRequest;
use rows::Rows;

pub use aggregate::Function as AggregateFunction;
pub use typed::{Aggregate, Groups};

pub(crate) const ENTRY: ProgramEntry = ProgramEntry {
    parameters: &[
        text(
            "key",
            "columns or expressions to group by, with commas between",
        )
        .required(),
        text(
            "aggregate",
            "list of [NAME =] FUNCTION(COLUMN): count, sum, mean, weighted-mean(COLUMN, WEIGHT), \
             min, max, variance, stddev, first, distinct-count, distinct-list, \
             quantile(COLUMN, Q); a column may be an expression, and `where CONDITION` may follow",
        )
        .or("count"),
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

fn build(parameters: &Parameters) -> Built {
    let asked = GroupRequest::from_parameters(parameters)?;
    let limit = usize::try_from(parameters.integer(LIMIT.name)).unwrap_or(0);
    let rules = Rules::with_limit(&asked, limit);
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
    let asked = GroupRequest::from_parameters(parameters)?;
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

    /// All files are one table.
    fn table_of(&self, _: &str) -> Option<u32> {
        Some(0)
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
            is_one_key: file.keys.len() != self.plan.keys.names.len(),
            plan: &self.plan,
            rows: Rows::new(&self.plan, file, codes, header.names(), context.counters),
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
            GroupView::Row(_, cells) => accumulator.add(cells.iter().copied()),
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
    plan: &'t Plan,
    /// Whether the list of keys is the name of one column.
    is_one_key: bool,
    rows: Rows<'t>,
    /// Number of partitions that contain groups.
    parts: u32,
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

    fn finish<E: Emit<Vec<u8>, Group>>(self, emit: &mut E) -> Result<(), ProgramError> {
        let plan = self.plan;
        self.rows.finish(emit);
        if !self.is_one_key {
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
