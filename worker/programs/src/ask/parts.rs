//! The parts of a condition that use one column each. A reader can test them before it reads the
//! other columns.

use vivat_engine::{Answer, ColumnTest, RowChoice, ValueKind};
use vivat_mapreduce::{CsvHeader, ProgramError};

use super::Expression;
use super::evaluate::Fields;
use super::node::{Node, Relation};
use super::time::Moment;
use crate::table::Missing;

/// A part of a condition.
struct Part<'v> {
    condition: &'v Expression,
    node: &'v Node,
    missing: &'v Missing,
    /// Where the file has each column of the whole condition.
    places: Vec<usize>,
    column: usize,
}

/// A row of which only one column is known. Nobody asks for the others.
#[derive(Clone, Copy)]
struct OneField<'r>(&'r [u8]);

impl<'r> Fields<'r> for OneField<'r> {
    fn field(self, _: usize) -> &'r [u8] {
        self.0
    }
}

impl Part<'_> {
    /// Evaluates a condition for a row with this field.
    fn says(&self, node: &Node, field: &[u8]) -> Answer {
        let field = OneField(field);
        let row = self.condition.row(&self.places, self.missing, field);
        match row.truth(node) {
            Ok(Some(true)) => Answer::Yes,
            Ok(Some(false)) => Answer::No,
            Ok(None) => Answer::Missing,
            Err(_) => Answer::Unclear,
        }
    }
}

impl ColumnTest for Part<'_> {
    fn column(&self) -> usize {
        self.column
    }

    fn answer(&self, field: &[u8]) -> Answer {
        self.says(self.node, field)
    }

    fn may_hold(&self, kind: ValueKind, ends: Option<[&[u8]; 2]>) -> Option<bool> {
        if !never_fails(self.node, kind) {
            return None;
        }
        let (Node::Compare(relation, a, b), Some(ends)) = (self.node, ends) else {
            return Some(true);
        };
        // Dates with years of five digits are compared as texts.
        let is_text = matches!(kind, ValueKind::Date | ValueKind::Time)
            && ends.iter().any(|end| Moment::written(end).is_none());
        // If a bound stands for a missing value, like -999, it says nothing about the range.
        let is_missing = ends.iter().any(|end| self.missing.is_missing(end));
        if is_text || is_missing || !have_order(a, b, kind) {
            return Some(true);
        }
        let holds = |relation| {
            let node = Node::Compare(relation, a.clone(), b.clone());
            ends.map(|end| self.says(&node, end) == Answer::Yes)
        };
        Some(match relation {
            Relation::Equal => {
                holds(Relation::Less) != [true; 2] && holds(Relation::Greater) != [true; 2]
            }
            Relation::Unequal => true,
            Relation::Less
            | Relation::LessOrEqual
            | Relation::Greater
            | Relation::GreaterOrEqual => holds(*relation) != [false; 2],
        })
    }
}

/// Returns true if evaluating a part cannot fail for any value of this kind. Only simple parts are
/// recognised.
fn never_fails(part: &Node, kind: ValueKind) -> bool {
    match part {
        Node::Not(part) => never_fails(part, kind),
        Node::IsMissing(value) | Node::Matches(value, _) => is_simple(value),
        Node::In(value, others) => is_simple(value) && others.iter().all(is_simple),
        Node::Compare(relation, a, b) => {
            let are_simple = is_simple(a) && is_simple(b);
            are_simple && (relation.is_of_equality() || have_order(a, b, kind))
        }
        _ => false,
    }
}

/// Returns whether this is a column or a constant.
fn is_simple(node: &Node) -> bool {
    let is_constant = matches!(
        node,
        Node::Text(_) | Node::Time(..) | Node::Truth(_) | Node::Missing
    );
    is_constant || matches!(node, Node::Column(_)) || node.constant().is_some()
}

/// Returns whether a column with values of this kind is compared with a constant of the same kind.
/// Then all values are compared in the same way.
fn have_order(a: &Node, b: &Node, kind: ValueKind) -> bool {
    let constant = match (a, b) {
        (Node::Column(_), constant) | (constant, Node::Column(_)) => constant,
        _ => return false,
    };
    match kind {
        ValueKind::Integer | ValueKind::Decimal => constant.constant().is_some(),
        ValueKind::Date | ValueKind::Time => matches!(constant, Node::Time(..)),
        ValueKind::Text | ValueKind::Boolean | ValueKind::Float | ValueKind::Json => false,
    }
}

/// Returns the leading parts of a condition, up to the first that does not use exactly one column.
pub(super) fn choice<'v>(
    condition: &'v Expression,
    missing: &'v Missing,
    file: &CsvHeader,
) -> Result<RowChoice<'v>, ProgramError> {
    let places = condition.places(file)?;
    let mut choice = RowChoice::default();
    for node in condition.node.conjuncts() {
        let Some(column) = only_column(node, &places) else {
            return Ok(choice);
        };
        choice.tests.push(Box::new(Part {
            condition,
            node,
            missing,
            places: places.clone(),
            column,
        }));
    }
    choice.is_whole = true;
    Ok(choice)
}

/// Returns the place of the column that a part uses, or `None` if it uses several or none.
fn only_column(part: &Node, places: &[usize]) -> Option<usize> {
    let mut columns = Vec::new();
    part.clone()
        .each_column(&mut |column| columns.push(places[*column]));
    columns.dedup();
    match columns.as_slice() {
        [column] => Some(*column),
        _ => None,
    }
}
