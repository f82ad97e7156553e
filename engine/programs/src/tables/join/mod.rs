//! Joins the lines of two kinds of files by a field.
//!
//! The name of a file, as the user typed it, decides which side the file is on: `left` and `right`
//! are globs, and a file that matches neither or both fails the job. A star in these globs matches
//! slashes, too.
//!
//! An output line is the key, the other fields of the left line, and the other fields of the right
//! line. Every left line is joined with every right line of the same key. With `type=left`, a left
//! line without a partner is followed by the text of `missing`.
//!
//! Records are sorted by (field, side), right before left. So the right lines of a key are held in
//! memory, up to a limit, while its left lines are streamed. The larger side should be the left
//! one.
//!
//! CSV files are joined by named columns, see [`columns`].

mod columns;
mod oracle;

use std::borrow::Cow;

use glob::Pattern;
use vivat_engine::program::entry::{Built, Format, ProgramEntry, Steps, built};
use vivat_engine::program::parameters::{
    ParameterError, ParameterKind, ParameterSpec, Parameters, integer, text,
};
use vivat_mapreduce::{
    CsvHeader, Emit, EncodedKey, MapContext, Mapper, Output, PassedOver, Program, ProgramError,
    Record, ReduceContext, Reducer, Tally, Values,
};
use vivat_shared::job::{InputFormat, StepSpec};

use super::ask::{LIMIT, LIMIT_BY, ORDER_BY, WHERE};
use super::sort::key::TIES;
use super::table::MULTILINE;
use super::table::names::Listed;
use super::table::sheet::DERIVE;
use super::tuple::first_partition;
use super::{sort, sql_line};

pub(crate) const ENTRY: ProgramEntry = ProgramEntry {
    parameters: &[
        text(
            "left",
            "glob that matches the names of the left files as you typed them",
        )
        .required(),
        text(
            "right",
            "glob that matches the names of the right files, the smaller side",
        )
        .required(),
        field("left-key", "number of the key's field in left lines"),
        field("right-key", "number of the key's field in right lines"),
        text(
            "left-columns",
            "format csv: list of the key's columns in left files",
        ),
        text(
            "right-columns",
            "format csv: list of the key's columns in right files; if not given, those of the left",
        ),
        ParameterSpec {
            name: "type",
            kind: ParameterKind::Choice(&["inner", "left"]),
            default: Some("inner"),
            help: "left: keep left lines that have no partner",
        },
        ParameterSpec {
            name: "separator",
            kind: ParameterKind::Choice(&["tab", "comma", "semicolon", "space"]),
            default: Some("tab"),
            help: "the character between fields, in input and output",
        },
        text(
            "missing",
            "text in place of the right fields of a line that has no partner",
        ),
        WHERE,
        DERIVE,
        ORDER_BY,
        LIMIT,
        LIMIT_BY,
        MULTILINE,
    ],
    formats: &[Format::Text, Format::Csv],
    example: "vivat run join data/input/links.tsv data/input/pages.tsv \
              -p 'left=*links.tsv' -p 'right=*pages.tsv'",
    oracle: oracle::oracle,
    steps: Steps::Several(expand),
    writes_tables: true,
    ..ProgramEntry::new(
        "join",
        "joins the records of two kinds of files by a field or, in CSV, by columns",
        build,
    )
};

const fn field(name: &'static str, help: &'static str) -> ParameterSpec {
    integer(name, 1..=10_000, help).or("1")
}

/// Maximum number of bytes of right lines that are held for one key.
const HELD_BYTES_MAX: usize = 256 * 1024 * 1024;

fn build(parameters: &Parameters) -> Built {
    let sides = Sides::from_parameters(parameters)?;
    let missing = parameters.text("missing").as_bytes().to_vec();
    let keep_left = parameters.text("type") == "left";
    if let Some(names) = columns::from_parameters(parameters)? {
        return built(columns::JoinCsv {
            sides,
            columns: names,
            keep_left,
            missing,
        });
    }
    let number = |name: &str| usize::try_from(parameters.integer(name)).unwrap_or(1);
    built(Join {
        sides,
        fields: [number("right-key"), number("left-key")],
        keep_left,
        separator: separator(parameters.text("separator")),
        missing,
    })
}

/// Checks that the parameters match the format, and returns the steps of the join.
///
/// # Errors
///
/// Returns an error that names a parameter if it does not match the format or is invalid.
fn expand(
    step: &StepSpec,
    parameters: &Parameters,
    format: InputFormat,
) -> Result<Vec<StepSpec>, ParameterError> {
    let sides =
        Sides::from_parameters(parameters).and_then(|_| columns::from_parameters(parameters));
    let format = step.format(format);
    let is_table = format == InputFormat::Csv;
    let detail = match (sides?.is_some(), is_table) {
        (true, false) => format!("it is for format csv, not {format}: lines have `left-key`"),
        (false, true) => "it must be given in format csv: -p left-columns=...".to_owned(),
        (true, true) | (false, false) => {
            return match idle(parameters, is_table) {
                Some((name, detail)) => Err(parameters.error(name, detail.to_owned())),
                None => answered(step, parameters),
            };
        }
    };
    Err(parameters.error("left-columns", detail))
}

/// Parameters that apply to the joined table.
const OF_RESULT: [&str; 5] = [
    WHERE.name,
    DERIVE.name,
    ORDER_BY.name,
    LIMIT.name,
    LIMIT_BY.name,
];

/// Returns the join, followed by steps for any parameters that apply to the joined table.
fn answered(step: &StepSpec, parameters: &Parameters) -> Result<Vec<StepSpec>, ParameterError> {
    if !OF_RESULT.iter().any(|name| parameters.is_asked(name)) {
        return Ok(vec![step.clone()]);
    }
    let mut join = step.clone();
    join.parameters
        .retain(|name, _| !OF_RESULT.contains(&name.as_str()));
    let asked = OF_RESULT.map(|name| (name, parameters.text(name)));
    // Without this, the order of equal rows would depend on the number of parts.
    let given = asked.into_iter().chain([(TIES.name, "record")]);
    let given: Vec<_> = given.collect();
    sort::after(vec![join], &given, step.reducers, InputFormat::Csv)
}

/// Finds a parameter that would have no effect, and says why.
fn idle(parameters: &Parameters, is_table: bool) -> Option<(&'static str, &'static str)> {
    let is_set = |name: &str, default: &str| parameters.text(name) != default;
    let of_lines = "it is for lines of text: tables have `left-columns` and `right-columns`";
    let of_tables = "it is for format csv: lines have `left-key` and `right-key`";
    let is_inner = parameters.text("type") == "inner";
    let mut of_result = OF_RESULT.into_iter();
    let asked = of_result.find(|name| parameters.is_asked(name));
    if let (false, Some(name)) = (is_table, asked) {
        return Some((name, "it is for tables: add --format csv"));
    }
    let all = [
        ("left-key", is_table && is_set("left-key", "1"), of_lines),
        ("right-key", is_table && is_set("right-key", "1"), of_lines),
        (
            "separator",
            is_table && is_set("separator", "tab"),
            "it is for lines of text: tables are read and written with commas",
        ),
        (
            "right-columns",
            !is_table && is_set("right-columns", ""),
            of_tables,
        ),
        (
            "multiline",
            !is_table && is_set("multiline", "true"),
            of_tables,
        ),
        (
            "missing",
            is_inner && is_set("missing", ""),
            "it has an effect only with -p type=left, which keeps lines without a partner",
        ),
    ];
    let idle = all.into_iter().find(|(_, is_idle, _)| *is_idle);
    idle.map(|(name, _, detail)| (name, detail))
}

/// How two tables are joined, for running the join as a query.
#[derive(Debug, Clone)]
pub struct Keys {
    sides: Sides,
    /// The key's columns on the right, and on the left.
    columns: [Listed; 2],
    /// Left rows without a partner stay.
    pub keeps_left: bool,
}

impl Keys {
    /// Returns `None` for a join of lines.
    pub(crate) fn from_parameters(parameters: &Parameters) -> Result<Option<Self>, ParameterError> {
        let sides = Sides::from_parameters(parameters)?;
        Ok(columns::from_parameters(parameters)?.map(|columns| Self {
            sides,
            columns,
            keeps_left: parameters.text("type") == "left",
        }))
    }

    /// Returns true if a file is on the left.
    ///
    /// # Errors
    ///
    /// Its name matches both sides, or neither.
    pub fn is_left(&self, display: &str) -> Result<bool, ProgramError> {
        Ok(self.sides.side(display)? == LEFT)
    }

    /// Returns the name and the position of each column of a side's key.
    ///
    /// # Errors
    ///
    /// A column does not exist.
    pub fn keys(
        &self,
        header: &CsvHeader,
        is_left: bool,
    ) -> Result<Vec<(String, usize)>, ProgramError> {
        self.columns[usize::from(is_left)].named(header)
    }
}

/// Decides which side a file is on.
#[derive(Debug, Clone)]
struct Sides {
    left: Pattern,
    right: Pattern,
}

impl Sides {
    fn from_parameters(parameters: &Parameters) -> Result<Self, ParameterError> {
        let pattern = |name: &str| {
            Pattern::new(parameters.text(name)).map_err(|error| {
                let detail = format!("it takes a glob: {}", error.msg);
                parameters.error(name, detail)
            })
        };
        let left = parameters.text("left");
        if left == parameters.text("right") {
            let advice = sql_line::joined(&parameters.to_map(), parameters.text("type"));
            let detail = format!(
                "it equals `left`, and a file is on one side only. To join a table with itself, \
                 give its file a second name, like ./{left}. {advice}"
            );
            return Err(parameters.error("right", detail));
        }
        Ok(Self {
            left: pattern("left")?,
            right: pattern("right")?,
        })
    }

    fn side(&self, display: &str) -> Result<u32, ProgramError> {
        match (self.left.matches(display), self.right.matches(display)) {
            (true, false) => Ok(LEFT),
            (false, true) => Ok(RIGHT),
            (left, _) => {
                let which = match left {
                    true => "both; `vivat sql` joins a table with itself",
                    false => "none",
                };
                // With an offset, this is an error of the input. A retry would not help.
                Err(ProgramError::at(
                    0,
                    format!(
                        "{display} must match one of the parameters left={} and right={}, \
                     but matches {which}",
                        self.left, self.right,
                    ),
                ))
            }
        }
    }
}

fn separator(name: &str) -> u8 {
    match name {
        "comma" => b',',
        "semicolon" => b';',
        "space" => b' ',
        _ => b'\t',
    }
}

struct Join {
    sides: Sides,
    /// The number of the key's field in right and in left lines, from 1.
    fields: [usize; 2],
    keep_left: bool,
    separator: u8,
    missing: Vec<u8>,
}

/// The key's field, then the side.
type SideKey = (Vec<u8>, u32);

const RIGHT: u32 = 0;
const LEFT: u32 = 1;

impl Program for Join {
    type Key = SideKey;
    type Value = Vec<u8>;
    type Mapper<'t> = CutLines;
    type Reducer<'t> = Pair<'t>;

    const DETERMINISTIC: bool = true;

    fn mapper<'t>(&'t self, context: &'t MapContext<'t>) -> Result<CutLines, ProgramError> {
        if context.header.is_some() {
            return Err(ProgramError::new("a join of CSV needs left-columns"));
        }
        let side = self.sides.side(context.display)?;
        Ok(CutLines {
            side,
            field: self.fields[side as usize],
            separator: self.separator,
            others: Vec::new(),
            empty_keys: context.passed_over(PassedOver::EmptyKey),
        })
    }

    fn reducer<'t>(&'t self, context: &'t ReduceContext<'t>) -> Result<Pair<'t>, ProgramError> {
        Ok(Pair {
            context,
            join: self,
            held: Held::default(),
        })
    }

    fn partition(&self, key: EncodedKey<'_>, context: &MapContext<'_>) -> u32 {
        first_partition(key.bytes(), context.partitions)
    }
}

struct CutLines {
    side: u32,
    field: usize,
    separator: u8,
    others: Vec<u8>,
    empty_keys: Tally,
}

impl Mapper<SideKey, Vec<u8>> for CutLines {
    fn map<E: Emit<SideKey, Vec<u8>>>(
        &mut self,
        record: Record<'_>,
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        let line = record.bytes;
        let mut start = 0;
        for _ in 1..self.field {
            let found = memchr::memchr(self.separator, &line[start..]);
            let found = found.ok_or_else(|| self.too_short(record.offset))?;
            start += found + 1;
        }
        let end = memchr::memchr(self.separator, &line[start..]);
        let end = end.map_or(line.len(), |found| start + found);
        if start == end {
            self.empty_keys.add(record.offset);
        }
        let key = (&line[start..end], self.side);
        let before = &line[..start.saturating_sub(1)];
        let behind = line.get(end + 1..).unwrap_or_default();
        if start == 0 || end == line.len() {
            emit.emit(key, if start == 0 { behind } else { before });
            return Ok(());
        }
        self.others.clear();
        self.others.extend_from_slice(before);
        self.others.push(self.separator);
        self.others.extend_from_slice(behind);
        emit.emit(key, &self.others);
        Ok(())
    }
}

impl CutLines {
    #[cold]
    fn too_short(&self, offset: u64) -> ProgramError {
        let number = self.field;
        ProgramError::at(offset, format!("the line has no field {number}, the key"))
    }
}

/// The right lines of one key.
#[derive(Default)]
struct Held {
    key: Vec<u8>,
    lines: Vec<u8>,
    /// Where each line ends in `lines`.
    ends: Vec<usize>,
    /// The number of lines of each side that have found no partner so far.
    unmatched: [u64; 2],
}

impl Held {
    /// Begins the lines of one side of a key. Lines that are held for another key are dropped.
    fn begin(&mut self, key: &[u8], side: u32) {
        if side == RIGHT || *self.key != *key {
            self.key.clear();
            self.key.extend_from_slice(key);
            self.lines.clear();
            self.ends.clear();
        } else {
            self.unmatched[RIGHT as usize] -= self.ends.len() as u64;
        }
    }

    /// Returns true, and counts the line, if the current left line has no partner.
    fn lacks_partner(&mut self) -> bool {
        self.unmatched[LEFT as usize] += u64::from(self.ends.is_empty());
        self.ends.is_empty()
    }

    /// Tells the user how many lines found no partner.
    fn report(&self, context: &ReduceContext<'_>) {
        let reasons = [PassedOver::UnmatchedRight, PassedOver::UnmatchedLeft];
        for (reason, count) in reasons.into_iter().zip(self.unmatched) {
            context.counters.tally(reason).add_all(count, 0);
        }
    }

    fn hold(&mut self, line: &[u8]) -> Result<(), ProgramError> {
        if self.lines.len() + line.len() > HELD_BYTES_MAX {
            return Err(ProgramError::new(format!(
                "the right lines of key `{}` are more than {HELD_BYTES_MAX} bytes: \
                 make the larger side the left one",
                self.key.escape_ascii(),
            )));
        }
        self.lines.extend_from_slice(line);
        self.ends.push(self.lines.len());
        self.unmatched[RIGHT as usize] += 1;
        Ok(())
    }

    fn lines(&self) -> impl Iterator<Item = &[u8]> {
        let starts = [0].into_iter().chain(self.ends.iter().copied());
        starts
            .zip(&self.ends)
            .map(|(start, end)| &self.lines[start..*end])
    }
}

struct Pair<'t> {
    context: &'t ReduceContext<'t>,
    join: &'t Join,
    held: Held,
}

impl Pair<'_> {
    fn print(&self, left: &[u8], right: &[u8], out: &mut Output<'_>) {
        let separator = [self.join.separator];
        out.raw(&self.held.key);
        for others in [left, right] {
            out.raw(&separator);
            out.raw(others);
        }
        out.end_record();
    }
}

impl Reducer<SideKey, Vec<u8>> for Pair<'_> {
    fn reduce<S: Values<Vec<u8>>>(
        &mut self,
        (key, side): (Cow<'_, [u8]>, u32),
        values: &mut S,
        out: &mut Output<'_>,
    ) -> Result<(), ProgramError> {
        self.held.begin(&key, side);
        while let Some(line) = values.next() {
            if side == RIGHT {
                self.held.hold(line)?;
                continue;
            }
            for right in self.held.lines() {
                self.print(line, right, out);
            }
            if self.held.lacks_partner() && self.join.keep_left {
                self.print(line, &self.join.missing, out);
            }
        }
        Ok(())
    }

    fn finish(self, _: &mut Output<'_>) -> Result<(), ProgramError> {
        self.held.report(self.context);
        Ok(())
    }
}
