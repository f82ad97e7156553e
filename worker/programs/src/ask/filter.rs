//! A condition that is prepared for the rows of one file.
//!
//! Most conditions join comparisons of a column with a constant by `and`. A filter tests those
//! directly on the field's bytes. All other parts, and unusual fields, go to the evaluator, so the
//! result and the errors are the same as with [`Expression::holds`].

use vivat_mapreduce::{CsvFields, CsvHeader, ProgramError};

use super::Expression;
use super::node::{Node, Relation};
use super::time::Moment;
use crate::table::Missing;
use crate::table::number::whole;

pub(super) struct Filter<'v> {
    condition: &'v Expression,
    missing: &'v Missing,
    /// The index in the file of each column of the condition.
    pub(super) places: Vec<usize>,
    /// The parts that must all hold, each with its shortcut if it has one.
    parts: Vec<(&'v Node, Option<Shortcut<'v>>)>,
}

/// A comparison of a column with a constant.
struct Shortcut<'v> {
    column: usize,
    relation: Relation,
    constant: Constant<'v>,
}

enum Constant<'v> {
    Whole(u32),
    /// A text that is not a time. It equals only the same bytes.
    Text(&'v [u8]),
}

impl<'v> Filter<'v> {
    pub(super) fn new(
        condition: &'v Expression,
        missing: &'v Missing,
        file: &CsvHeader,
    ) -> Result<Self, ProgramError> {
        let places = condition.places(file)?;
        let parts = condition.node.conjuncts().into_iter();
        let parts = parts.map(|part| (part, Shortcut::of(part, &places, missing)));
        Ok(Self {
            condition,
            missing,
            parts: parts.collect(),
            places,
        })
    }

    /// Returns whether a row fulfils the condition.
    #[inline]
    pub(super) fn holds(&self, fields: CsvFields<'_>) -> Result<bool, ProgramError> {
        let mut holds = true;
        for (part, shortcut) in &self.parts {
            let truth = match shortcut.as_ref().and_then(|it| it.holds(fields)) {
                Some(truth) => Some(truth),
                None => self.evaluate(part, fields)?,
            };
            match truth {
                Some(true) => {}
                Some(false) => return Ok(false),
                // The next parts are still evaluated, because they may be errors.
                None => holds = false,
            }
        }
        Ok(holds)
    }

    #[inline(never)]
    fn evaluate(&self, part: &Node, fields: CsvFields<'_>) -> Result<Option<bool>, ProgramError> {
        let row = self.condition.row(&self.places, self.missing, fields);
        row.truth(part)
    }
}

impl<'v> Shortcut<'v> {
    fn of(part: &'v Node, places: &[usize], missing: &Missing) -> Option<Self> {
        let Node::Compare(relation, left, right) = part else {
            return None;
        };
        let Node::Column(column) = **left else {
            return None;
        };
        let constant = if let Node::Number(number) = &**right
            && !missing.has_numbers()
        {
            Constant::Whole(whole(number.text().as_bytes())?)
        } else if let Node::Text(text) = &**right
            && relation.is_of_equality()
            && Moment::written(text).is_none()
        {
            Constant::Text(text)
        } else {
            return None;
        };
        Some(Self {
            column: places[column],
            relation: *relation,
            constant,
        })
    }

    /// Returns `None` if only the evaluator can decide.
    #[inline]
    fn holds(&self, fields: CsvFields<'_>) -> Option<bool> {
        let field = fields.get(self.column);
        // A field that is empty or begins with whitespace may be missing.
        field.first().filter(|byte| !byte.is_ascii_whitespace())?;
        Some(match self.constant {
            Constant::Whole(number) => self.relation.holds(whole(field)?.cmp(&number)),
            Constant::Text(text) => {
                // Most of these texts are so short that a call of `memcmp` would take longer.
                let is_equal = field.len() == text.len() && field.iter().eq(text);
                is_equal == (self.relation == Relation::Equal)
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use vivat_mapreduce::RowBuffer;

    use super::*;

    const FIELDS: [&str; 16] = [
        "",
        " ",
        "NA",
        "W",
        " W",
        "w",
        "9",
        "10",
        "010",
        "10.0",
        "-11",
        "1e1",
        "999",
        "12345678901",
        "2026-05-01",
        "2026-05-01T00:00:00",
    ];

    #[test]
    fn filter_and_evaluator_give_the_same_answers_and_errors() {
        let header = CsvHeader::parse(b"b,a", true).unwrap().unwrap();
        let constants = ["10", "10.5", "-11", "'W'", "'10'", "'NA'", "'2026-05-01'"];
        let mut shortcuts = 0;
        for relation in ["==", "!=", "<", ">="] {
            for constant in constants {
                let text = format!("a {relation} {constant} and b >= 10");
                let condition = Expression::parse(&text).unwrap();
                for missing in ["NA", "999"].map(Missing::of) {
                    let filter = Filter::new(&condition, &missing, &header).unwrap();
                    shortcuts += usize::from(filter.parts[0].1.is_some());
                    for pair in FIELDS.iter().flat_map(|a| FIELDS.map(|b| [*a, b])) {
                        let mut row = RowBuffer::default();
                        pair.iter().for_each(|field| row.push(field.as_bytes()));
                        let expected = condition.holds(&filter.places, &missing, row.fields());
                        let found = filter.holds(row.fields());
                        let [expected, found] =
                            [expected, found].map(|it| it.map_err(|error| error.detail));
                        assert_eq!(found, expected, "{text} for {pair:?}");
                    }
                }
            }
        }
        assert_eq!(shortcuts, 4 + 2 * 3 * 2);
    }
}
