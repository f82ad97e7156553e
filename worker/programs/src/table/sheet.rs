//! The numbers of a record: columns as they are, columns with a code book, and derived columns.

use vivat_mapreduce::{CsvFields, CsvHeader, ProgramError};

use super::codes::{CodeBook, Coded, Codes};
use super::formula::{Formula, named};
use super::names::items;
use super::number::Number;
use super::{Missing, Values, text};
use crate::parameters::{ParameterError, ParameterSpec, Parameters};

pub(crate) const DERIVE: ParameterSpec = text(
    "derive",
    Some(""),
    "list of NAME = EXPRESSION over columns, with + - * / ^ abs sqrt floor ceil round",
);

pub(crate) const ORDINAL: ParameterSpec = text(
    "ordinal",
    Some(""),
    "list of COLUMN = FIRST|SECOND|...: these texts become the numbers 0, 1, ...; COLUMN \
     alone: all its distinct texts, sorted",
);

/// The reason why [`Sheet::unused`] parameters are refused.
pub(crate) const UNUSED: &str = "none of its columns is used as a number";

/// The settings for numbers, from the parameters.
#[derive(Debug, Clone)]
pub(crate) struct Sheet {
    pub(crate) derived: Vec<(String, Formula)>,
    pub(crate) ordinals: Vec<Coded>,
    pub(crate) missing: Missing,
}

impl Sheet {
    pub(crate) fn of(parameters: &Parameters) -> Result<Self, ParameterError> {
        let derived = items(parameters.text(DERIVE.name));
        let derived = derived.iter().map(|text| named(text));
        Ok(Self {
            derived: derived
                .collect::<Result<_, _>>()
                .map_err(|detail| parameters.error(DERIVE.name, detail))?,
            ordinals: Coded::list(parameters.text(ORDINAL.name))
                .map_err(|detail| parameters.error(ORDINAL.name, detail))?,
            missing: Missing::of(parameters.text("missing")),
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
        let is_in_formula = |name: &str| {
            let mut formulas = self.derived.iter();
            formulas.any(|(_, formula)| formula.columns().iter().any(|it| it == name))
        };
        let is_derive_idle = !self.derived.iter().any(|(name, _)| is_taken(name));
        if !self.derived.is_empty() && is_derive_idle {
            return Some(DERIVE.name);
        }
        let is_used = |ordinal: &Coded| is_taken(&ordinal.column) || is_in_formula(&ordinal.column);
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
        let formula = &self.derived[index].1;
        let mut columns = formula.columns().iter();
        formula.is_exact() && columns.all(|name| self.is_exact_before(name, index))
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

/// Where a number comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// One of [`Columns::sources`].
    Column(usize),
    /// A derived column.
    Derived(usize),
}

/// The columns of one file that are needed as numbers.
#[derive(Debug, Clone, Default)]
pub(crate) struct Columns {
    /// Columns of the file, with the index of their ordinal if they have one.
    sources: Vec<(usize, Option<usize>)>,
    /// Derived columns and the sources of their values. A column comes after those that it uses.
    formulas: Vec<(usize, Vec<Source>)>,
}

impl Columns {
    /// Returns the columns of the file whose fields are read.
    pub(crate) fn of_file(&self) -> impl Iterator<Item = usize> {
        self.sources.iter().map(|(column, _)| *column)
    }

    /// Returns the columns of the file if their numbers are used as they are: no column has a code
    /// book, and none is derived.
    pub(crate) fn plain(&self) -> Option<Vec<usize>> {
        let has_codes = self.sources.iter().any(|(_, ordinal)| ordinal.is_some());
        let is_plain = !has_codes && self.formulas.is_empty();
        is_plain.then(|| self.of_file().collect())
    }

    /// Returns the source of the number with that name.
    pub(crate) fn source(
        &mut self,
        sheet: &Sheet,
        header: &CsvHeader,
        name: &str,
    ) -> Result<Source, ProgramError> {
        self.before(sheet, header, name, sheet.derived.len())
    }

    fn before(
        &mut self,
        sheet: &Sheet,
        header: &CsvHeader,
        name: &str,
        derived: usize,
    ) -> Result<Source, ProgramError> {
        if let Some(index) = sheet.derived_before(name, derived) {
            let known = self.formulas.iter().position(|(other, _)| *other == index);
            if let Some(known) = known {
                return Ok(Source::Derived(known));
            }
            let names = sheet.derived[index].1.columns().iter();
            let sources = names.map(|name| self.before(sheet, header, name, index));
            let sources = sources.collect::<Result<_, _>>()?;
            self.formulas.push((index, sources));
            return Ok(Source::Derived(self.formulas.len() - 1));
        }
        let column = header.column(name)?;
        let known = self.sources.iter().position(|(other, _)| *other == column);
        Ok(Source::Column(known.unwrap_or_else(|| {
            let ordinal = sheet.ordinals.iter().position(|it| it.column == name);
            self.sources.push((column, ordinal));
            self.sources.len() - 1
        })))
    }
}

/// A type of numbers to compute with: doubles, or exact decimal numbers.
pub(crate) trait Figure: Copy {
    /// The value of a missing number.
    const MISSING: Self;

    fn is_missing(self) -> bool;
    fn of_code(code: u32) -> Self;
    fn to_double(self) -> f64;
    fn read(values: &Values<'_>, text: &[u8], column: usize) -> Result<Self, ProgramError>;
    /// Returns `None` if a value is missing.
    fn derive(formula: &Formula, columns: &[Self]) -> Option<Self>;
}

impl Figure for f64 {
    const MISSING: Self = f64::NAN;

    #[inline]
    fn is_missing(self) -> bool {
        self.is_nan()
    }

    fn of_code(code: u32) -> Self {
        code.into()
    }

    #[inline]
    fn to_double(self) -> f64 {
        self
    }

    #[inline]
    fn read(values: &Values<'_>, text: &[u8], column: usize) -> Result<Self, ProgramError> {
        values.number(text, column)
    }

    fn derive(formula: &Formula, columns: &[Self]) -> Option<Self> {
        formula.value(columns)
    }
}

impl Figure for Number {
    const MISSING: Self = Number::MISSING;

    #[inline]
    fn is_missing(self) -> bool {
        self.is_missing()
    }

    fn of_code(code: u32) -> Self {
        Number::whole(code.into())
    }

    fn to_double(self) -> f64 {
        self.to_double()
    }

    #[inline]
    fn read(values: &Values<'_>, text: &[u8], column: usize) -> Result<Self, ProgramError> {
        values.decimal(text, column)
    }

    fn derive(formula: &Formula, columns: &[Self]) -> Option<Self> {
        formula.exact_value(columns)
    }
}

/// The numbers of the current record.
#[derive(Debug)]
pub(crate) struct Numbers<T> {
    columns: Vec<T>,
    derived: Vec<T>,
    given: Vec<T>,
}

impl<T> Default for Numbers<T> {
    fn default() -> Self {
        Self {
            columns: Vec::new(),
            derived: Vec::new(),
            given: Vec::new(),
        }
    }
}

impl<T: Figure> Numbers<T> {
    /// Reads the numbers of a record. `codes` are the code books of the ordinal columns.
    #[inline]
    pub(crate) fn read(
        &mut self,
        sheet: &Sheet,
        columns: &Columns,
        codes: &[Codes],
        values: &Values<'_>,
        fields: CsvFields<'_>,
    ) -> Result<(), ProgramError> {
        self.read_by(sheet, columns, values, fields, |ordinal, text, column| {
            values.code(&codes[ordinal], text, column)
        })
    }

    /// Like [`Self::read`], but treats a text that is not in its code book as missing.
    pub(crate) fn read_seen(
        &mut self,
        sheet: &Sheet,
        columns: &Columns,
        codes: &[Codes],
        values: &Values<'_>,
        fields: CsvFields<'_>,
    ) -> Result<(), ProgramError> {
        self.read_by(sheet, columns, values, fields, |ordinal, text, _| {
            Ok(codes[ordinal].place(text))
        })
    }

    #[inline]
    fn read_by(
        &mut self,
        sheet: &Sheet,
        columns: &Columns,
        values: &Values<'_>,
        fields: CsvFields<'_>,
        code: impl Fn(usize, &[u8], usize) -> Result<Option<u32>, ProgramError>,
    ) -> Result<(), ProgramError> {
        self.columns.clear();
        for (column, ordinal) in &columns.sources {
            let text = fields.get(*column);
            self.columns.push(match ordinal {
                Some(ordinal) => {
                    let code = code(*ordinal, text, *column)?;
                    code.map_or(T::MISSING, T::of_code)
                }
                None => T::read(values, text, *column)?,
            });
        }
        self.derived.clear();
        for (index, sources) in &columns.formulas {
            let (name, formula) = &sheet.derived[*index];
            self.given.clear();
            for source in sources {
                let number = *self.of(*source);
                self.given.push(number);
            }
            let is_whole = !self.given.iter().any(|number| number.is_missing());
            let value = is_whole.then(|| T::derive(formula, &self.given)).flatten();
            let value = value.unwrap_or(T::MISSING);
            values.in_range(value.to_double(), name.as_bytes())?;
            self.derived.push(value);
        }
        Ok(())
    }

    #[inline]
    pub(crate) fn of(&self, source: Source) -> &T {
        match source {
            Source::Column(index) => &self.columns[index],
            Source::Derived(index) => &self.derived[index],
        }
    }
}
