//! Clusters rows of numbers around `k` centroids, by Lloyd's algorithm (S. Lloyd,
//! Least Squares Quantization in PCM, 1982).
//!
//! A step before the rounds draws a sample of the rows and chooses the first centroids from it, see
//! [`seed`]. In a round every row is assigned to its nearest centroid, or to the first one if
//! several are equally near. Each centroid then moves to the mean of its rows; one without rows
//! stays. The rounds end when no centroid moves farther than a tolerance.
//!
//! Sums are exact, so the result has the same bytes regardless of splits and retries. Distances are
//! squared and summed in the order of the columns.

mod oracle;
mod result;
mod rounds;
mod seed;

use std::collections::BTreeMap;

use vivat_engine::program::entry::{Format, ProgramEntry, Steps};
use vivat_engine::program::parameters::{
    ParameterError, ParameterKind, ParameterSpec, Parameters, flag, integer,
};
use vivat_mapreduce::{ProgramError, Record};
use vivat_shared::binary;
use vivat_shared::job::{InputFormat, StepSpec};

use super::number_table::{self, COLUMNS};
use super::numbers::{self, Lines};
use crate::tables::ask::{LIMIT, ORDER_BY, WHERE};
use crate::tables::ordered::{ResultTable, ordered};
use crate::tables::table::sheet::DERIVE;

pub(crate) use seed::ENTRY as SEED_ENTRY;

pub(crate) const ENTRY: ProgramEntry = ProgramEntry {
    parameters: &[
        K,
        SEED,
        LABELLED,
        integer(
            "rounds",
            1..=10_000,
            "maximum number of rounds; `rounds` in a job file's step overrides it",
        )
        .or("100"),
        ParameterSpec {
            name: "tolerance",
            kind: ParameterKind::Number {
                min: 0.0,
                max: f64::MAX,
            },
            default: Some("0.0001"),
            help: "the rounds end when no centroid moved farther than this",
        },
        COLUMNS,
        WHERE,
        DERIVE,
        ORDER_BY,
        LIMIT,
    ],
    formats: &[Format::Text, Format::Csv],
    example: "vivat run k-means data/input/letters/train-1.txt -p k=8 -p labelled=true",
    oracle: oracle::k_means,
    steps: Steps::Several(expand),
    always_writes_tables: true,
    ..ProgramEntry::new(
        "k-means",
        "finds the centroids of rows of numbers, and how many rows each has",
        rounds::build,
    )
};

const K: ParameterSpec = integer("k", 1..=100_000, "number of centroids").or("8");

const SEED: ParameterSpec = integer("seed", 0..=i64::MAX, "seed of the random choices").or("1");

const LABELLED: ParameterSpec = flag("labelled", "ignore the last column, which is a class");

/// Returns the steps of a clustering: one chooses the first centroids, one runs the rounds, and
/// another may order the result.
fn expand(
    step: &StepSpec,
    parameters: &Parameters,
    format: InputFormat,
) -> Result<Vec<StepSpec>, ParameterError> {
    let is_labelled = parameters.is_true(LABELLED.name);
    let mut rounds = number_table::of_format(step, parameters, format, is_labelled)?;
    if step.closes {
        let most = step.rounds_max.to_string();
        rounds.parameters.insert("rounds".to_owned(), most);
    } else {
        rounds.rounds_max = u32::try_from(parameters.integer("rounds")).unwrap_or(1);
    }
    rounds.closes = true;
    rounds.reducers = 1;
    let shared = [K.name, SEED.name, LABELLED.name];
    let shared = shared.map(|name| (name.to_owned(), parameters.text(name).to_owned()));
    let mut given = BTreeMap::from(shared);
    given.extend(number_table::shared(&rounds));
    let seed = StepSpec {
        parameters: given,
        input: step.input,
        closes: true,
        ..StepSpec::once(SEED_ENTRY.name, 1)
    };
    let order = parameters.text(ORDER_BY.name);
    let listed = number_table::listed(parameters);
    let written = ResultTable {
        columns: match listed {
            Some(listed) => result::columns(listed.saturating_sub(usize::from(is_labelled))),
            None => result::possible_columns(order),
        },
        rows: "",
        example: "rows desc",
        missing: None,
    };
    let mut steps = ordered(vec![seed, rounds], parameters, 1, &written)?;
    if listed.is_none() && !order.trim().is_empty() {
        // The row width is unknown until the first step runs, so that step checks the order.
        let name = ORDER_BY.name.to_owned();
        steps[0].parameters.insert(name, order.to_owned());
    }
    Ok(steps)
}

/// Reads points, one per line.
#[derive(Debug)]
pub(crate) struct PointReader<'t> {
    display: &'t str,
    is_labelled: bool,
    lines: Lines,
    numbers: Vec<f64>,
}

impl<'t> PointReader<'t> {
    fn new(display: &'t str, is_labelled: bool, split_offset: u64) -> Self {
        Self {
            display,
            is_labelled,
            lines: Lines::new(split_offset),
            numbers: Vec::new(),
        }
    }

    /// Reads a line of numbers and returns them without the class, or `None` if the line is blank.
    /// If `columns` is given, there must be that many.
    ///
    /// # Errors
    ///
    /// Returns an error with the file, the line and what is wrong.
    fn read(
        &mut self,
        record: Record<'_>,
        columns: Option<usize>,
    ) -> Result<Option<&[f64]>, ProgramError> {
        self.lines.pass(record);
        if record.bytes.trim_ascii().is_empty() {
            return Ok(None);
        }
        match self.parse(record.bytes, columns) {
            Ok(()) => Ok(Some(&self.numbers)),
            Err(detail) => Err(self.lines.refused(self.display, record, &detail)),
        }
    }

    fn parse(&mut self, line: &[u8], columns: Option<usize>) -> Result<(), String> {
        self.numbers.clear();
        let found = numbers::read(line, &mut self.numbers)?;
        if self.is_labelled {
            self.numbers.pop();
        }
        if self.numbers.is_empty() {
            return Err("it has one column, and that is its class".to_owned());
        }
        let other = columns.filter(|columns| *columns != self.numbers.len());
        match other {
            None => Ok(()),
            Some(columns) => Err(format!(
                "it has {found} columns, and other rows have {}",
                columns + usize::from(self.is_labelled)
            )),
        }
    }
}

/// Returns the squared distance of two points, summed column by column.
fn squared_distance(a: &[f64], b: &[f64]) -> f64 {
    let mut sum = 0.0;
    for (a, b) in a.iter().zip(b) {
        sum += (a - b) * (a - b);
    }
    sum
}

/// Encodes centroids for the next tasks.
fn encode(centroids: &[Vec<f64>]) -> Result<Vec<u8>, ProgramError> {
    postcard::to_vec(&(MAGIC, centroids))
        .map_err(|error| ProgramError::new(format!("the centroids cannot be encoded: {error}")))
}

/// Decodes the centroids of an earlier round or step.
fn decode(broadcast: &[u8]) -> Result<Vec<Vec<f64>>, ProgramError> {
    match binary::decode::<(u64, Vec<Vec<f64>>)>(broadcast) {
        Ok((MAGIC, centroids)) if !centroids.is_empty() => Ok(centroids),
        Ok(_) | Err(_) => Err(ProgramError::new(
            "k-means needs the step before it that chooses the first centroids",
        )),
    }
}

/// The first number of encoded centroids. Broadcasts of other programs do not have it.
const MAGIC: u64 = 0x6B2D_6D65_616E_7301;
