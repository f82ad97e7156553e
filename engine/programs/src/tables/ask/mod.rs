//! Questions about tables: expressions over columns, and the parameters that take them.
//!
//! One language serves all parameters. An [`Expression`] is parsed where the job is submitted and
//! again on every worker. Its columns are found once for each file; then a row costs no allocation
//! unless a function makes a new text.
//!
//! A new function needs a line in `function.rs`, an implementation in `call.rs`, and a simple
//! second implementation in `oracle/value.rs`.
//!
//! The engine passes a program only the rows that match `where`, with the columns of `derive`
//! (`view.rs`). A program over tables gets these parameters with a line in its `ENTRY` and one in
//! its `build`. `compare.rs` has the rules for values of different kinds.
//! Order and limit run as a separate `sort` step after the program. A program that reads several
//! files as one table says so in `Program::table_of`.

pub(crate) mod bound;
mod call;
mod compare;
mod evaluate;
pub(crate) mod function;
pub(crate) mod kind;
pub(crate) mod node;
pub(crate) mod oracle;
pub(crate) mod order;
mod parse;
pub(crate) mod sheet;
mod time;
mod token;
mod value;
pub(crate) mod view;

use vivat_engine::program::parameters::{ParameterError, ParameterSpec, Parameters, integer, text};
use vivat_mapreduce::{CsvHeader, ProgramError};

use super::table::Missing;
use super::table::names::{definition, items};
use function::Function;
use parse::Name;
use token::{Mistake, Token, tokens};

pub(crate) use super::table::names::parted;
pub(crate) use evaluate::{Fields, Row};
pub(crate) use node::Node;
pub(crate) use time::sorted_text;
pub(crate) use value::Value;

pub(crate) const WHERE: ParameterSpec = text(
    "where",
    "condition for the rows to read, such as: status == 500 and hour(time) < 12",
);
pub(crate) const HAVING: ParameterSpec = text(
    "having",
    "condition for the groups of the result, such as: count > 10",
);
pub(crate) const ORDER_BY: ParameterSpec = text(
    "order-by",
    "list of columns or expressions to order the result by; each may end in desc, numeric, \
     human or ignore-case",
);
pub(crate) const LIMIT: ParameterSpec = integer(
    "limit",
    0..=1_000_000_000,
    "maximum number of rows in the result; 0: all",
)
.or("0");
pub(crate) const LIMIT_BY: ParameterSpec = text(
    "limit-by",
    "list of columns: the limit is for each of their values, as in the top 5 of each city",
);

/// An expression over columns.
#[derive(Debug, Clone)]
pub(crate) struct Expression {
    pub(crate) node: Node,
    names: Vec<Name>,
    /// The expression as it was typed.
    pub(crate) text: String,
}

impl Expression {
    /// Parses an expression.
    ///
    /// # Errors
    ///
    /// Returns what is wrong, with a mark at the place.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim();
        // A text without operators may be a single name, which then needs no quotes.
        let is_name = !text.is_empty() && !text.contains(|it| "+-*/%^(){}\"'<>=!|,~".contains(it));
        match parse::parse(text) {
            Ok((node, names)) => Ok(Self {
                node,
                names,
                text: text.to_owned(),
            }),
            Err(_) if is_name => Ok(Self::of_column(text)),
            // Some tables have a column for each day.
            Err(_) if parse::date_length(text) == Some(text.len()) => Ok(Self::of_column(text)),
            Err(mistake) => Err(parse::for_sql(text).unwrap_or(mistake).shown(text)),
        }
    }

    /// Parses an expression that has only numbers, columns, `+ - * / ^` and the functions of one
    /// number, as regression models store it. These functions need no brackets here, as in `abs x`,
    /// and every other word is a column.
    ///
    /// # Errors
    ///
    /// Returns what is wrong, with a mark at the place.
    pub(crate) fn arithmetic(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let is_name = !text.is_empty() && !text.contains(|it| "+-*/^(){}\"".contains(it));
        match parse::arithmetic(text) {
            Ok((node, names)) => Ok(Self {
                node,
                names,
                text: text.to_owned(),
            }),
            Err(_) if is_name => Ok(Self::of_column(text)),
            Err(mistake) => Err(parse::for_sql(text).unwrap_or(mistake).shown(text)),
        }
    }

    /// Returns an expression for a column, whatever characters its name has.
    pub(crate) fn of_column(column: &str) -> Self {
        Self {
            node: Node::Column(0),
            names: vec![Name {
                text: column.to_owned(),
                at: 0,
            }],
            text: column.to_owned(),
        }
    }

    /// Returns an expression that is `value` where this condition holds, and missing elsewhere.
    pub(crate) fn choosing(mut self, mut value: Self) -> Self {
        let own = self.names.len();
        value.node.each_column(&mut |column| *column += own);
        let moved = value.names.into_iter().map(|name| Name {
            at: usize::MAX,
            ..name
        });
        self.names.extend(moved);
        self.node = Node::Call(Function::If, vec![self.node, value.node]);
        self
    }

    /// Returns the name if the expression is a column.
    pub(crate) fn column(&self) -> Option<&str> {
        match self.node {
            Node::Column(column) => Some(&self.names[column].text),
            _ => None,
        }
    }

    /// Returns the names of the columns.
    pub(crate) fn columns(&self) -> impl Iterator<Item = &str> {
        self.names.iter().map(|name| name.text.as_str())
    }

    /// Replaces names with the expressions that they stand for. If a name is defined twice, the
    /// last definition wins.
    pub(crate) fn with(mut self, known: &[(String, Self)]) -> Self {
        let find = |name: &Name| known.iter().rfind(|(known, _)| *known == name.text);
        if !self.names.iter().any(|name| find(name).is_some()) {
            return self;
        }
        let mut names = std::mem::take(&mut self.names);
        let own = names.len();
        let mut replace = |node: &mut Node| {
            let Node::Column(column) = node else {
                return;
            };
            if *column >= own {
                return;
            }
            if let Some((_, expression)) = find(&names[*column]) {
                let mut inner = expression.node.clone();
                let first = names.len();
                inner.each_column(&mut |column| *column += first);
                // These names have no position in this expression's text, so errors get no mark.
                names.extend(expression.names.iter().map(|name| Name {
                    text: name.text.clone(),
                    at: usize::MAX,
                }));
                *node = inner;
            }
        };
        each_node(&mut self.node, &mut replace);
        self.names = names;
        self.drop_unused_names();
        self
    }

    /// Returns the old indexes of the names that stay.
    fn drop_unused_names(&mut self) -> Vec<usize> {
        let mut kept: Vec<usize> = Vec::new();
        self.node.each_column(&mut |column| {
            let known = kept.iter().position(|kept| kept == column);
            *column = known.unwrap_or_else(|| {
                kept.push(*column);
                kept.len() - 1
            });
        });
        self.names = kept.iter().map(|kept| self.names[*kept].clone()).collect();
        kept
    }

    /// Returns the places of the columns that are tested with `is null`.
    fn null_tests(&self, places: &[usize]) -> Vec<usize> {
        let mut tested = Vec::new();
        each_node(&mut self.node.clone(), &mut |node| {
            if let Node::IsMissing(value) = node
                && let Node::Column(column) = **value
            {
                tested.push(places[column]);
            }
        });
        tested
    }

    /// Returns the index of each column in a file.
    ///
    /// # Errors
    ///
    /// A column does not exist. The error marks it and names the one that was probably meant.
    pub(crate) fn places(&self, header: &CsvHeader) -> Result<Vec<usize>, ProgramError> {
        if header.column(&self.text).is_err() {
            self.refuse_columns_as_numbers(header)?;
        }
        let places = self.names.iter().map(|name| self.place(name, header));
        places.collect()
    }

    /// Returns the numbers that the user may have meant as column names, with their positions. Some
    /// tables have a column for each year.
    fn numbers_like_columns(&self) -> Vec<(usize, &str)> {
        const DIGITS_OF_YEAR: usize = 4;
        let mut numbers = Vec::new();
        for (at, token) in tokens(&self.text).unwrap_or_default() {
            if let Token::Number(text) = token
                && (self.names.is_empty() || text.len() >= DIGITS_OF_YEAR)
            {
                numbers.push((at, text));
            }
        }
        numbers
    }

    /// Returns an error if a number is probably meant as a column.
    fn refuse_columns_as_numbers(&self, header: &CsvHeader) -> Result<(), ProgramError> {
        for (at, text) in self.numbers_like_columns() {
            if header.has(text) {
                let mut what =
                    format!("`{text}` is a number here: write {{{text}}} for the column");
                if !self.names.is_empty() {
                    // The user may really mean the number, as in `year > 2025`.
                    what.push_str(&format!(", or {text}.0 for the number"));
                }
                return Err(ProgramError::at(
                    0,
                    Mistake::new(at, what).shown(&self.text),
                ));
            }
        }
        Ok(())
    }

    fn place(&self, name: &Name, header: &CsvHeader) -> Result<usize, ProgramError> {
        header.column(&name.text).map_err(|error| {
            let before = self.text.get(..name.at).map(str::trim_end);
            let is_compared = before.is_some_and(|it| it.ends_with(['=', '<', '>']));
            let text = &name.text;
            let lower = text.to_lowercase();
            let mut names = header.names().iter();
            let is_there = names.any(|it| String::from_utf8_lossy(it).to_lowercase() == lower);
            let what = match nearest(text, header) {
                // Several columns have the name.
                _ if is_there => error.detail,
                // People write `city == "Oslo"`, as in other languages.
                Some(near) if is_compared => {
                    format!(
                        "there is no column `{text}`, did you mean {near}, or the text '{text}'?"
                    )
                }
                Some(near) => format!("there is no column `{text}`, did you mean {near}?"),
                None if is_compared => {
                    format!("there is no column `{text}`; a text has single quotes: '{text}'")
                }
                None => error.detail,
            };
            // Offset 0 makes this an input error at the file's first line. A retry would not help.
            ProgramError::at(
                0,
                match before {
                    Some(_) => Mistake::new(name.at, what).shown(&self.text),
                    None => what,
                },
            )
        })
    }

    /// Returns whether a row matches this condition. It does not match if the result depends on a
    /// missing value. `places` comes from [`Self::places`].
    #[inline]
    pub(crate) fn holds<'r, F: Fields<'r>>(
        &'r self,
        places: &'r [usize],
        missing: &'r Missing,
        fields: F,
    ) -> Result<bool, ProgramError> {
        let row = self.row(places, missing, fields);
        Ok(row.truth(&self.node)? == Some(true))
    }

    /// Returns the value for a row. `places` comes from [`Self::places`].
    #[inline]
    pub(crate) fn value<'r, F: Fields<'r>>(
        &'r self,
        places: &'r [usize],
        missing: &'r Missing,
        fields: F,
    ) -> Result<Value<'r>, ProgramError> {
        let row = self.row(places, missing, fields);
        row.value(&self.node)
    }

    #[inline]
    fn row<'r, F: Fields<'r>>(
        &'r self,
        places: &'r [usize],
        missing: &'r Missing,
        fields: F,
    ) -> Row<'r, F> {
        Row {
            fields,
            places,
            names: &self.names,
            missing,
        }
    }
}

fn each_node(node: &mut Node, change: &mut impl FnMut(&mut Node)) {
    for part in node.parts_mut() {
        each_node(part, change);
    }
    change(node);
}

/// Returns the column that was probably meant, as it must be typed.
fn nearest(name: &str, header: &CsvHeader) -> Option<String> {
    let lower = name.to_lowercase();
    let names = header.names().iter();
    let names: Vec<_> = names.map(|name| String::from_utf8_lossy(name)).collect();
    // Without quotes, `user-agent` is parsed as a subtraction.
    let is_whole = |known: &str| {
        let rest = known.to_lowercase();
        let rest = rest.strip_prefix(&lower).map(str::to_owned);
        rest.is_some_and(|rest| rest.starts_with(|it: char| !it.is_alphanumeric()))
    };
    if let Some(known) = names.iter().find(|known| is_whole(known)) {
        return Some(format!("{{{known}}}"));
    }
    header.nearest(name).map(|known| format!("`{known}`"))
}

/// Parses the condition of a parameter, or returns `None` if it is empty.
pub(crate) fn condition(
    parameters: &Parameters,
    name: &str,
) -> Result<Option<Expression>, ParameterError> {
    let text = parameters.text(name);
    if text.trim().is_empty() {
        return Ok(None);
    }
    let parsed = Expression::parse(text);
    parsed
        .map(Some)
        .map_err(|what| parameters.error(name, what))
}

/// Parses a list of `NAME = EXPRESSION`. An expression may use the names before it.
pub(crate) fn derived(list: &str) -> Result<Vec<(String, Expression)>, String> {
    let mut all: Vec<(String, Expression)> = Vec::new();
    for item in items(list) {
        let (name, expression) = definition(item)?;
        let expression = Expression::parse(expression)?.with(&all);
        all.push((name, expression));
    }
    Ok(all)
}

/// Returns the derived columns that a condition may use. One that cannot be parsed is a column that
/// will not be found.
fn known(list: &str) -> Vec<(String, Expression)> {
    let mut all: Vec<(String, Expression)> = Vec::new();
    let definitions = items(list).into_iter();
    for (name, text) in definitions.filter_map(|item| definition(item).ok()) {
        let expression = Expression::parse(text).or_else(|_| Expression::arithmetic(text));
        let expression = expression.unwrap_or_else(|_| Expression::of_column(text));
        let expression = expression.with(&all);
        all.push((name, expression));
    }
    all
}
