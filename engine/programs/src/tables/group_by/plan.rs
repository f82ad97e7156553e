//! The plan of a group-by, parsed from its parameters. For each file, a second plan has the
//! positions of the columns.

use vivat_engine::program::parameters::{ParameterError, Parameters};
use vivat_mapreduce::{CsvHeader, ProgramError};

use super::aggregate::{Function, Measure};
use crate::tables::ask::sheet::{Columns, NumericColumns, Source, UNUSED};
use crate::tables::table::codes::Coded;
use crate::tables::table::names::{self, Listed, items};
use crate::tables::table::sheet::ORDINAL;

/// A column of the output.
#[derive(Debug, Clone)]
pub(super) struct Aggregate {
    pub(super) name: String,
    pub(super) function: Function,
    /// A column of the file or a derived one. `None` means all rows.
    pub(super) column: Option<String>,
    pub(super) weight: Option<String>,
}

/// Which parts begin with a header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Headers {
    First,
    Every,
    None,
}

#[derive(Debug, Clone)]
pub(super) struct Plan {
    pub(super) keys: Listed,
    pub(super) sheet: NumericColumns,
    pub(super) aggregates: Vec<Aggregate>,
    pub(super) measures: Vec<Measure>,
    /// Indexes of the ordinal columns in the code book, which is the last part of the output.
    pub(super) book: Vec<usize>,
    pub(super) json: bool,
    pub(super) headers: Headers,
}

impl Plan {
    pub(super) fn from_parameters(parameters: &Parameters) -> Result<Self, ParameterError> {
        let refuse = |name: &'static str| move |detail| parameters.error(name, detail);
        let keys = Listed::from_list(parameters.text("key"));
        if keys.names.is_empty() {
            let what = "it takes names of columns; `key='all'`, in single quotes, puts all rows \
                        into one group";
            return Err(refuse("key")(what.to_owned()));
        }
        let sheet = NumericColumns::from_parameters(parameters)?;
        let aggregates = items(parameters.text("aggregate"));
        let aggregates: Vec<Aggregate> = aggregates
            .iter()
            .map(|text| aggregate(text))
            .collect::<Result<_, _>>()
            .map_err(refuse("aggregate"))?;
        check(&keys.names, &aggregates, &sheet).map_err(refuse("aggregate"))?;
        let wants_book = |ordinal: &Coded| match parameters.text("code-book") {
            "all" => true,
            "none" => false,
            _ => !ordinal.is_declared(),
        };
        let book = (0..sheet.ordinals.len()).filter(|index| wants_book(&sheet.ordinals[*index]));
        let book: Vec<usize> = book.collect();
        if let Some((name, detail)) = idle(parameters, &sheet, &aggregates, &book) {
            return Err(refuse(name)(detail.to_owned()));
        }
        Ok(Self {
            keys,
            measures: aggregates.iter().map(|it| it.measure(&sheet)).collect(),
            aggregates,
            book,
            sheet,
            json: parameters.text("output") == "json",
            headers: match parameters.text("header") {
                "every" => Headers::Every,
                "none" => Headers::None,
                _ => Headers::First,
            },
        })
    }

    /// Returns the columns that the group-by reads.
    pub(super) fn needed(&self) -> Vec<String> {
        let derived = self.sheet.derived.iter();
        let used = derived.flat_map(|(_, it)| it.columns()).map(str::to_owned);
        let aggregates = self.aggregates.iter();
        let aggregated = aggregates
            .flat_map(|it| it.column.iter().chain(&it.weight))
            .cloned();
        let named = self.keys.names.iter().cloned().chain(aggregated);
        let named = named.filter(|name| !self.sheet.is_derived(name));
        // A derived column may have the name of a column that it uses.
        let used = used.filter(|name| {
            let mut before = self
                .sheet
                .derived
                .iter()
                .take_while(|(_, derived)| derived.columns().all(|it| it != name));
            !before.any(|(derived, _)| derived == name)
        });
        named.chain(used).collect()
    }

    /// Returns whether `NA` in a column is a text. It is missing if the user says so, or if the job
    /// computes with the column, so that a count fits the mean beside it.
    pub(super) fn keeps_words(&self, column: &str) -> bool {
        let computes = |it: &&Aggregate| {
            !matches!(it.function, Function::Count | Function::Min | Function::Max)
        };
        let numbers = self.aggregates.iter().filter(computes);
        let numbers = numbers.flat_map(Aggregate::numbers).map(String::as_str);
        let inputs = self.sheet.derived.iter().flat_map(|(_, it)| it.columns());
        let is_number = numbers.chain(inputs).any(|it| it == column);
        !self.sheet.missing.is_named() && !is_number && self.sheet.is_plain(column)
    }

    /// Returns how many of the partitions contain groups.
    pub(super) fn table_parts(&self, partitions: u32) -> u32 {
        let book = u32::from(!self.book.is_empty());
        partitions.saturating_sub(book).max(1)
    }

    /// Finds the columns in a file.
    pub(super) fn of_file(&self, header: &CsvHeader) -> Result<FilePlan, ProgramError> {
        let mut plan = FilePlan {
            keys: self.keys.columns(header)?,
            doubles: Columns::default(),
            decimals: Columns::default(),
            extremes: Vec::new(),
            cells: Vec::new(),
        };
        for (aggregate, measure) in self.aggregates.iter().zip(&self.measures) {
            let cell = match (&aggregate.column, aggregate.function) {
                (None, _) => CellPlan::Always,
                (
                    Some(column),
                    Function::Count
                    | Function::First
                    | Function::DistinctCount
                    | Function::DistinctList,
                ) if !self.sheet.is_derived(column) => CellPlan::Text {
                    column: header.column(column)?,
                    keeps_words: self.keeps_words(column),
                },
                (Some(column), Function::Min | Function::Max) if self.sheet.is_plain(column) => {
                    plan.extreme(header.column(column)?)
                }
                (Some(column), _) => {
                    let columns = match measure.is_exact {
                        true => &mut plan.decimals,
                        false => &mut plan.doubles,
                    };
                    let number = columns.source(&self.sheet, header, column)?;
                    let weight = aggregate.weight.as_ref();
                    let weight = weight.map(|name| columns.source(&self.sheet, header, name));
                    let weight = weight.transpose()?;
                    match measure.is_exact {
                        true => CellPlan::Decimal(number, weight),
                        false => CellPlan::Double(number, weight),
                    }
                }
            };
            plan.cells.push(cell);
        }
        Ok(plan)
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) enum CellPlan {
    Always,
    Text {
        column: usize,
        /// Whether words like `NA` are texts, and not missing.
        keeps_words: bool,
    },
    /// Index of one of [`FilePlan::extremes`].
    Extreme(usize),
    /// The number and its weight.
    Double(Source, Option<Source>),
    Decimal(Source, Option<Source>),
}

#[derive(Debug, Clone)]
pub(super) struct FilePlan {
    pub(super) keys: Vec<usize>,
    /// Columns that are read as doubles. `decimals` has those that are read as decimal numbers.
    pub(super) doubles: Columns,
    pub(super) decimals: Columns,
    /// Columns that `min` or `max` reads. Their values may be numbers or texts.
    pub(super) extremes: Vec<usize>,
    pub(super) cells: Vec<CellPlan>,
}

impl FilePlan {
    /// Returns the columns whose fields are read.
    pub(super) fn columns(&self) -> impl Iterator<Item = usize> {
        let texts = self.cells.iter().filter_map(|cell| match cell {
            CellPlan::Text { column, .. } => Some(*column),
            CellPlan::Always
            | CellPlan::Extreme(_)
            | CellPlan::Double(..)
            | CellPlan::Decimal(..) => None,
        });
        let columns = self.keys.iter().chain(&self.extremes).copied();
        let numbers = self.doubles.of_file().chain(self.decimals.of_file());
        columns.chain(numbers).chain(texts)
    }

    /// Adds a column to `extremes`, unless it is already there.
    fn extreme(&mut self, column: usize) -> CellPlan {
        let known = self.extremes.iter().position(|other| *other == column);
        CellPlan::Extreme(known.unwrap_or_else(|| {
            self.extremes.push(column);
            self.extremes.len() - 1
        }))
    }
}

impl Aggregate {
    fn wants_text(&self) -> bool {
        matches!(
            self.function,
            Function::First | Function::DistinctCount | Function::DistinctList
        )
    }

    /// Returns the columns whose numbers it needs.
    fn numbers(&self) -> impl Iterator<Item = &String> {
        let column = self.column.iter().filter(|_| !self.wants_text());
        column.chain(&self.weight)
    }

    fn measure(&self, sheet: &NumericColumns) -> Measure {
        // Quantiles are truncated anyway, and counting does not need the number.
        let is_cut = matches!(self.function, Function::Quantile(_) | Function::Count);
        Measure {
            function: self.function,
            is_exact: !is_cut && self.numbers().all(|name| sheet.is_exact(name)),
        }
    }
}

/// Returns a parameter that would have no effect, and the reason.
fn idle(
    parameters: &Parameters,
    sheet: &NumericColumns,
    aggregates: &[Aggregate],
    book: &[usize],
) -> Option<(&'static str, &'static str)> {
    let numbers = aggregates.iter().flat_map(Aggregate::numbers);
    let numbers: Vec<&str> = numbers.map(String::as_str).collect();
    // The code book alone is reason enough for `ordinal`.
    let unused = sheet.unused(&numbers);
    if let Some(name) = unused.filter(|name| *name != ORDINAL.name || book.is_empty()) {
        return Some((name, UNUSED));
    }
    if sheet.ordinals.is_empty() && parameters.text("code-book") != "found" {
        return Some(("code-book", "it needs columns that `ordinal` names"));
    }
    if parameters.text("output") == "json" && parameters.text("header") != "first" {
        return Some((
            "header",
            "it is only for CSV: JSON objects contain the names",
        ));
    }
    None
}

/// Checks that all output columns have different names, and that no derived column is used as text.
fn check(keys: &[String], aggregates: &[Aggregate], sheet: &NumericColumns) -> Result<(), String> {
    for (index, aggregate) in aggregates.iter().enumerate() {
        let column = aggregate.column.as_deref().unwrap_or_default();
        let name = &aggregate.name;
        if aggregate.wants_text() && sheet.is_derived(column) {
            return Err(format!(
                "`{name}` needs texts, and a derived column has none"
            ));
        }
        let is_before = aggregates[..index].iter().any(|other| other.name == *name);
        if is_before || keys.contains(name) {
            return Err(format!(
                "two columns of the output are called `{name}`: give one a name, \
                 NAME = FUNCTION(...)"
            ));
        }
    }
    Ok(())
}

const FUNCTIONS: &str = "count, sum, mean, weighted-mean, min, max, variance, stddev, first, \
    distinct-count, distinct-list, quantile";

/// Returns what a group-by lacks for an aggregate, if SQL may have it.
pub(super) fn lacking(call: &str) -> Option<String> {
    let open = call.find('(')?;
    let (function, rest) = (call[..open].trim(), &call[open..]);
    let inner = rest[1..].trim_start().to_ascii_lowercase();
    Some(if names::bracket_length(rest)? < rest.len() {
        format!("`{call}` is more than one aggregate of a column")
    } else if inner.trim_end_matches([')', ' ']) == "*" {
        format!("`{call}` names no column: write `count`")
    } else if function == "count" && inner.starts_with("distinct ") {
        format!("`{call}` is written distinct-count(COLUMN)")
    } else if FUNCTIONS.split(", ").all(|known| known != function) {
        format!("there is no aggregate `{function}`; functions are {FUNCTIONS}")
    } else {
        return None;
    })
}

fn aggregate(text: &str) -> Result<Aggregate, String> {
    let shape =
        || format!("it takes [NAME =] FUNCTION(COLUMN), not `{text}`; functions are {FUNCTIONS}");
    let (name, call) = match names::split_equation(text) {
        Some((name, call)) => (Some(names::name(name)), call),
        None => (None, text),
    };
    let (function, given) = match call.split_once('(') {
        Some((function, rest)) => (function.trim(), rest.strip_suffix(')').ok_or_else(shape)?),
        None => (call, ""),
    };
    let all = items(given);
    let (function, column, second) = match (function, all.as_slice()) {
        ("count", []) => (Function::Count, None, None),
        ("quantile", [.., part]) if all.len() > 1 => {
            let column = given.trim_end().strip_suffix(part).unwrap_or_default();
            let column = column
                .trim_end()
                .strip_suffix([',', ';'])
                .unwrap_or_default();
            let part = part
                .parse::<f64>()
                .ok()
                .filter(|part| (0.0..=1.0).contains(part));
            let part = part.ok_or_else(|| format!("`{text}` needs a number from 0 to 1"))?;
            let (column, second) = (names::name(column), part.to_string());
            (Function::Quantile(part), Some(column), Some(second))
        }
        ("weighted-mean", [column, weight]) => {
            let (column, weight) = (names::name(column), names::name(weight));
            (Function::WeightedMean, Some(column), Some(weight))
        }
        (_, []) => return Err(shape()),
        // These functions take one column, so everything between the brackets is its name.
        (function, _) => {
            let function = simple(function).ok_or_else(shape)?;
            (function, Some(names::name(given)), None)
        }
    };
    let name = name.unwrap_or_else(|| {
        let (word, _) = call.split_once('(').unwrap_or((call, ""));
        let words = [Some(word.trim().to_owned()), column.clone(), second.clone()];
        words.into_iter().flatten().collect::<Vec<_>>().join("_")
    });
    Ok(Aggregate {
        name,
        function,
        column,
        weight: second.filter(|_| function == Function::WeightedMean),
    })
}

fn simple(name: &str) -> Option<Function> {
    Some(match name {
        "count" => Function::Count,
        "sum" => Function::Sum,
        "mean" => Function::Mean,
        "min" => Function::Min,
        "max" => Function::Max,
        "variance" => Function::Variance,
        "stddev" => Function::Deviation,
        "first" => Function::First,
        "distinct-count" => Function::DistinctCount,
        "distinct-list" => Function::DistinctList,
        _ => return None,
    })
}
