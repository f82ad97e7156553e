//! Expressions over the columns of a typed table, for the crate that plans queries.

use std::borrow::Cow;
use std::sync::LazyLock;

use vivat_mapreduce::{CounterSet, CsvHeader, ProgramError};
use vivat_shared::attempt::Counters;

use super::kind::Kinds;
use super::node::Sign;
use super::order::{FoundKey, OrderKey};
use super::{Expression, Fields, Node, Value};
use crate::tables::table::number::Number;
use crate::tables::table::{Missing, USUALLY_MISSING};

static MISSING: LazyLock<Missing> = LazyLock::new(|| Missing::from_list(USUALLY_MISSING));

/// A value of a typed row.
#[derive(Debug, Clone, Copy)]
pub enum Cell<'c> {
    /// Null.
    Missing,
    /// A boolean.
    Truth(bool),
    /// A text that is stored as one. It is a value even if it is empty or `NA`.
    Text(&'c [u8]),
    /// A list or a map as JSON, and the number of its items.
    List(&'c [u8], i64),
    /// Any other value, as a field of CSV has it.
    Field(&'c [u8]),
}

impl<'r> Fields<'r> for &'r [Cell<'r>] {
    fn field(self, index: usize) -> &'r [u8] {
        match self[index] {
            Cell::Missing => b"",
            Cell::Truth(true) => b"true",
            Cell::Truth(false) => b"false",
            Cell::Text(text) | Cell::List(text, _) | Cell::Field(text) => text,
        }
    }

    fn items(self, index: usize) -> Option<i64> {
        match self[index] {
            Cell::List(_, items) => Some(items),
            Cell::Missing | Cell::Truth(_) | Cell::Text(_) | Cell::Field(_) => None,
        }
    }

    fn value(self, index: usize) -> Value<'r> {
        match self[index] {
            Cell::Missing => Value::Missing,
            Cell::Truth(truth) => Value::Truth(truth),
            Cell::Text(text) | Cell::List(text, _) => Value::Text(Cow::Borrowed(text)),
            Cell::Field(text) => Value::Field(text),
        }
    }
}

/// An expression whose columns were found in a table. A row has one cell for each of its places.
#[derive(Debug, Clone)]
pub struct Bound {
    expression: Expression,
    places: Vec<usize>,
    /// The index of each column among the cells of a row.
    cells: Vec<usize>,
}

impl Bound {
    pub(crate) fn new(expression: &Expression, header: &CsvHeader) -> Result<Self, ProgramError> {
        Ok(Self::at(expression.clone(), expression.places(header)?))
    }

    /// Returns a key of an order, and whether it descends.
    pub(crate) fn of_key(key: &OrderKey, header: &CsvHeader) -> Result<(Self, bool), ProgramError> {
        let found = key.found(header)?;
        Ok((
            Self::at(found.expression, found.places),
            found.is_descending,
        ))
    }

    fn at(expression: Expression, places: Vec<usize>) -> Self {
        Self {
            cells: (0..places.len()).collect(),
            expression,
            places,
        }
    }

    /// Returns the first column of a table. `name` is for messages.
    #[must_use]
    pub fn of_column(name: &str) -> Self {
        Self::at(Expression::of_column(name), vec![0])
    }

    /// Returns the same as a number.
    #[must_use]
    pub fn of_number(name: &str) -> Self {
        let (column, zero) = (
            Node::Column(0).into(),
            Node::Number(Number::whole(0)).into(),
        );
        Self::of_column(name).part(&Node::Sum(Sign::Plus, column, zero))
    }

    /// Returns the same as true or false.
    #[must_use]
    pub fn as_condition(&self) -> Self {
        self.part(&Node::Not(Node::Not(self.node().clone().into()).into()))
    }

    /// Returns a part of it, with only the columns that the part uses.
    #[must_use]
    pub fn part(&self, node: &Node) -> Self {
        let mut expression = Expression {
            node: node.clone(),
            ..self.expression.clone()
        };
        let kept = expression.drop_unused_names();
        Self::at(expression, kept.iter().map(|it| self.places[*it]).collect())
    }

    /// Returns its tree. A column there is an index into [`Self::places`].
    #[must_use]
    pub fn node(&self) -> &Node {
        &self.expression.node
    }

    /// Returns the positions of its columns in the table.
    #[must_use]
    pub fn places(&self) -> &[usize] {
        &self.places
    }

    /// Returns the position in the table, if it is only a column.
    #[must_use]
    pub fn column(&self) -> Option<usize> {
        match self.node() {
            Node::Column(column) => Some(self.places[*column]),
            _ => None,
        }
    }

    /// Appends the text of its value for a row. Returns false if the value is missing.
    ///
    /// # Errors
    ///
    /// Says which value does not fit, and what to type.
    pub fn write(&self, row: &[Cell<'_>], out: &mut Vec<u8>) -> Result<bool, String> {
        let value = self.expression.value(&self.cells, &MISSING, row);
        let value = value.map_err(|error| error.detail)?;
        out.extend_from_slice(&value.text());
        Ok(!matches!(value, Value::Missing))
    }
}

/// Makes bytes that sort as `order-by` sorts the values of an expression.
#[derive(Debug)]
pub struct OrderKeys {
    found: FoundKey,
    kinds: Kinds,
    key: Vec<u8>,
    buffer: Vec<u8>,
}

impl OrderKeys {
    /// Begins a column.
    #[must_use]
    pub fn new(bound: &Bound, is_descending: bool) -> Self {
        Self {
            found: FoundKey {
                expression: bound.expression.clone(),
                places: bound.cells.clone(),
                is_descending,
            },
            kinds: Kinds::default(),
            key: Vec::new(),
            buffer: Vec::new(),
        }
    }

    /// Returns the key of a row.
    ///
    /// # Errors
    ///
    /// Those of [`Bound::write`].
    pub fn key(&mut self, row: &[Cell<'_>]) -> Result<&[u8], String> {
        self.key.clear();
        let kind = self
            .found
            .encode(&MISSING, row, &mut self.buffer, &mut self.key);
        self.kinds.see(kind.map_err(|error| error.detail)?, 0);
        Ok(&self.key)
    }

    /// Returns the counters of values that may not be where the user expects them.
    #[must_use]
    pub fn remarks(&self) -> Counters {
        let counters = CounterSet::default();
        self.kinds.report(&counters, false);
        counters.observations().counters
    }
}
