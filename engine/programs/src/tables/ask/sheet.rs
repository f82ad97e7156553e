//! The numbers of a record: columns as they are, columns with a code book, and derived columns.
//!
//! Each field is parsed once, and derived numbers are never written as text. A program reads either
//! decimals or doubles. With doubles every step is rounded, as stored models expect.

use vivat_engine::program::parameters::{ParameterError, Parameters};
use vivat_mapreduce::{CsvFields, CsvHeader, ProgramError};

use super::{Expression, Fields, Node, Row, Value};
use crate::tables::table::codes::{CodeBook, Coded, Codes};
use crate::tables::table::names::{definition, items};
use crate::tables::table::number::Number;
use crate::tables::table::sheet::{DERIVE, ORDINAL};
use crate::tables::table::{Missing, Values};

/// The reason why [`NumericColumns::unused`] parameters are refused.
pub(crate) const UNUSED: &str = "none of its columns is used as a number";

/// The settings for numbers, from the parameters.
#[derive(Debug, Clone)]
pub(crate) struct NumericColumns {
    pub(crate) derived: Vec<(String, Expression)>,
    pub(crate) ordinals: Vec<Coded>,
    pub(crate) missing: Missing,
}

impl NumericColumns {
    pub(crate) fn from_parameters(parameters: &Parameters) -> Result<Self, ParameterError> {
        let derived = items(parameters.text(DERIVE.name));
        let derived = derived.iter().map(|item| {
            let (name, text) = definition(item)?;
            let wrong = |what| format!("`{item}` is not an expression: {what}");
            Ok((name, Expression::arithmetic(text).map_err(wrong)?))
        });
        Ok(Self {
            derived: derived
                .collect::<Result<_, _>>()
                .map_err(|detail| parameters.error(DERIVE.name, detail))?,
            ordinals: Coded::list(parameters.text(ORDINAL.name))
                .map_err(|detail| parameters.error(ORDINAL.name, detail))?,
            missing: Missing::from_list(parameters.text("missing")),
        })
    }

    pub(crate) fn is_derived(&self, name: &str) -> bool {
        self.derived.iter().any(|(other, _)| other == name)
    }

    /// Returns whether the values of a column are what the file says, and not codes or computed.
    pub(crate) fn is_plain(&self, name: &str) -> bool {
        !self.is_derived(name) && self.ordinals.iter().all(|it| it.column != name)
    }

    /// Returns a parameter whose columns are all unused, given the columns that the program uses as
    /// numbers.
    pub(crate) fn unused(&self, numbers: &[&str]) -> Option<&'static str> {
        let is_taken = |name: &str| numbers.contains(&name);
        let is_input = |name: &str| {
            let mut inputs = self.derived.iter().flat_map(|(_, it)| it.columns());
            inputs.any(|it| it == name)
        };
        let is_derive_idle = !self.derived.iter().any(|(name, _)| is_taken(name));
        if !self.derived.is_empty() && is_derive_idle {
            return Some(DERIVE.name);
        }
        let is_used = |ordinal: &Coded| is_taken(&ordinal.column) || is_input(&ordinal.column);
        let is_ordinal_idle = !self.ordinals.iter().any(is_used);
        (!self.ordinals.is_empty() && is_ordinal_idle).then_some(ORDINAL.name)
    }

    /// Returns whether the values of a column are exact decimal numbers, as opposed to doubles.
    pub(crate) fn is_exact(&self, name: &str) -> bool {
        self.is_exact_before(name, self.derived.len())
    }

    fn is_exact_before(&self, name: &str, derived: usize) -> bool {
        let Some(index) = self.derived_before(name, derived) else {
            return true;
        };
        let expression = &self.derived[index].1;
        let mut columns = expression.columns();
        expression.node.is_exact() && columns.all(|name| self.is_exact_before(name, index))
    }

    /// Looks for a name among the first `derived` derived columns, and returns the last match. A
    /// derived column may use those before it, and may have the name of a column that it uses.
    fn derived_before(&self, name: &str, derived: usize) -> Option<usize> {
        let before = &self.derived[..derived];
        before.iter().rposition(|(other, _)| other == name)
    }
}

/// Returns the code books of some columns. `found` is the previous step's broadcast, if any.
pub(crate) fn codes_of(coded: &[Coded], found: &[u8]) -> Result<Vec<Codes>, ProgramError> {
    // Without columns to find, the broadcast comes from another kind of step and is not a code
    // book.
    let found = match Coded::found(coded).is_empty() {
        true => CodeBook::default(),
        false => CodeBook::read(found)?,
    };
    Ok(coded.iter().map(|it| it.codes(&found)).collect())
}

/// The index of a number among those of a record.
pub(crate) type Source = usize;

/// How a number is found.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Step {
    /// A column of the file, with the index of its ordinal if it has one.
    Field(usize, Option<usize>),
    /// A derived column, with the sources of its inputs. These come before it.
    Derived(usize, Vec<Source>),
}

/// The columns of one file that are needed as numbers.
#[derive(Debug, Clone, Default)]
pub(crate) struct Columns {
    steps: Vec<Step>,
}

impl Columns {
    /// Returns the columns of the file whose fields are read.
    pub(crate) fn of_file(&self) -> impl Iterator<Item = usize> {
        self.steps.iter().filter_map(|step| match step {
            Step::Field(column, _) => Some(*column),
            Step::Derived(..) => None,
        })
    }

    /// Returns the source of the number with that name.
    pub(crate) fn source(
        &mut self,
        sheet: &NumericColumns,
        header: &CsvHeader,
        name: &str,
    ) -> Result<Source, ProgramError> {
        self.before(sheet, header, name, sheet.derived.len())
    }

    fn before(
        &mut self,
        sheet: &NumericColumns,
        header: &CsvHeader,
        name: &str,
        derived: usize,
    ) -> Result<Source, ProgramError> {
        let step = match sheet.derived_before(name, derived) {
            Some(index) => {
                let names = sheet.derived[index].1.columns();
                let sources = names.map(|name| self.before(sheet, header, name, index));
                Step::Derived(index, sources.collect::<Result<_, _>>()?)
            }
            None => {
                let ordinal = sheet.ordinals.iter().position(|it| it.column == name);
                Step::Field(header.column(name)?, ordinal)
            }
        };
        let known = self.steps.iter().position(|other| *other == step);
        Ok(known.unwrap_or_else(|| {
            self.steps.push(step);
            self.steps.len() - 1
        }))
    }
}

/// A type of numbers to compute with: doubles, or exact decimal numbers.
pub(crate) trait Figure: Copy {
    /// The value of a missing number.
    const MISSING: Self;
    const ROUNDS: bool;

    fn of_decimal(number: Number) -> Self;
    fn read(values: &Values<'_>, text: &[u8], column: usize) -> Result<Self, ProgramError>;
    fn derive(row: Inputs<'_, Self>, node: &Node) -> Result<Self, ProgramError>;
    fn is_missing(self) -> bool;
    fn to_double(self) -> f64;
    fn value(self) -> Value<'static>;
}

impl Figure for f64 {
    const MISSING: Self = f64::NAN;
    const ROUNDS: bool = true;

    fn of_decimal(number: Number) -> Self {
        number.to_double()
    }

    #[inline]
    fn read(values: &Values<'_>, text: &[u8], column: usize) -> Result<Self, ProgramError> {
        values.number(text, column)
    }

    fn derive(row: Inputs<'_, Self>, node: &Node) -> Result<Self, ProgramError> {
        let number = row.double(node)?;
        Ok(if number.is_finite() { number } else { f64::NAN })
    }

    fn is_missing(self) -> bool {
        self.is_nan()
    }

    fn to_double(self) -> f64 {
        self
    }

    fn value(self) -> Value<'static> {
        Value::Double(self)
    }
}

impl Figure for Number {
    const MISSING: Self = Number::MISSING;
    const ROUNDS: bool = false;

    fn of_decimal(number: Number) -> Self {
        number
    }

    #[inline]
    fn read(values: &Values<'_>, text: &[u8], column: usize) -> Result<Self, ProgramError> {
        values.decimal(text, column)
    }

    fn derive(row: Inputs<'_, Self>, node: &Node) -> Result<Self, ProgramError> {
        Ok(row.exact(node)?.unwrap_or(Number::MISSING))
    }

    fn is_missing(self) -> bool {
        self.is_missing()
    }

    fn to_double(self) -> f64 {
        self.to_double()
    }

    fn value(self) -> Value<'static> {
        Value::Number(self)
    }
}

/// The numbers of a record so far, as the row of a derived column.
#[derive(Clone, Copy)]
pub(crate) struct Known<'r, T>(&'r [T]);

type Inputs<'r, T> = Row<'r, Known<'r, T>>;

impl<'r, T: Figure> Fields<'r> for Known<'r, T> {
    const ROUNDS: bool = T::ROUNDS;

    fn field(self, _: usize) -> &'r [u8] {
        &[]
    }

    #[inline]
    fn value(self, index: usize) -> Value<'r> {
        self.0[index].value()
    }
}

/// The numbers of the current record.
#[derive(Debug)]
pub(crate) struct Numbers<T> {
    all: Vec<T>,
    /// Whether a text that is not in its code book is missing, and not an error.
    is_lenient: bool,
}

impl<T: Figure> Numbers<T> {
    pub(crate) fn new(is_lenient: bool) -> Self {
        Self {
            all: Vec::new(),
            is_lenient,
        }
    }

    /// Reads the numbers of a record. `codes` are the code books of the ordinal columns.
    #[expect(clippy::inline_always, reason = "a call takes longer than the work")]
    #[inline(always)]
    pub(crate) fn read(
        &mut self,
        sheet: &NumericColumns,
        columns: &Columns,
        codes: &[Codes],
        values: &Values<'_>,
        fields: CsvFields<'_>,
    ) -> Result<(), ProgramError> {
        self.all.clear();
        for step in &columns.steps {
            let number = match step {
                Step::Field(column, None) => T::read(values, fields.get(*column), *column)?,
                Step::Field(column, Some(ordinal)) => {
                    self.code(&codes[*ordinal], fields.get(*column), *column, values)?
                }
                Step::Derived(index, sources) => {
                    self.derive(&sheet.derived[*index], sources, values)?
                }
            };
            self.all.push(number);
        }
        Ok(())
    }

    #[inline(never)]
    fn code(
        &self,
        codes: &Codes,
        text: &[u8],
        column: usize,
        values: &Values<'_>,
    ) -> Result<T, ProgramError> {
        let code = match self.is_lenient {
            true => codes.place(text),
            false => values.code(codes, text, column)?,
        };
        Ok(code.map_or(T::MISSING, |it| T::of_decimal(Number::whole(it.into()))))
    }

    #[inline(never)]
    fn derive(
        &self,
        (name, expression): &(String, Expression),
        sources: &[Source],
        values: &Values<'_>,
    ) -> Result<T, ProgramError> {
        if sources.iter().any(|source| self.all[*source].is_missing()) {
            return Ok(T::MISSING);
        }
        let row = expression.row(sources, values.missing, Known(&self.all));
        let number = T::derive(row, &expression.node)?;
        values.in_range(number.to_double(), name.as_bytes())?;
        Ok(number)
    }

    #[inline]
    pub(crate) fn get(&self, source: Source) -> &T {
        &self.all[source]
    }
}
