//! Remarks on uses of texts that stay as they are, but may not give what the user means.

use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::{Expr, Operator};
use vivat_engine::scalar::UNITS;
use vivat_shared::table_remark::{TableRemark, Topic};

use super::Scope;
use super::expressions::text_literal;
use crate::inspect::pinned;
use crate::source::json_remark;

/// The results of these functions have the unit of their first argument.
const KEEPING_UNITS: [&str; 9] = [
    "value", "sum", "avg", "median", "min", "max", "abs", "round", "coalesce",
];

/// The unit of an operand.
struct Unit {
    symbol: String,
    /// A literal has none.
    column: Option<String>,
}

impl Scope<'_> {
    /// Notes that the values of operands meet, if their units differ.
    pub(super) fn note_units<'e>(&mut self, operands: impl IntoIterator<Item = &'e Expr>) {
        let units: Vec<_> = operands
            .into_iter()
            .filter_map(|operand| self.unit(operand))
            .collect();
        let named = units
            .iter()
            .find_map(|unit| Some((unit.column.as_ref()?, &unit.symbol)));
        if let Some((column, symbol)) = named
            && let Some(other) = units.iter().find(|unit| unit.symbol != *symbol)
        {
            let remark = TableRemark::new(Topic::MixedUnits, column, [symbol, &other.symbol]);
            self.uses.remarks.insert(remark);
        }
    }

    /// Does the same for `MB / GB` and `g / kg`, but not for a rate like `$ / kg`.
    pub(super) fn note_ratio(&mut self, operands: [&Expr; 2]) {
        let [above, below] = operands.map(|operand| self.unit(operand)?.symbol.pop());
        if above == below {
            self.note_units(operands);
        }
    }

    fn unit(&self, operand: &Expr) -> Option<Unit> {
        let (function, arguments) = match pinned(operand).unwrap_or(operand) {
            Expr::Literal(value, _) => {
                let symbol = value
                    .try_as_str()??
                    .trim_matches(|sign: char| sign.is_ascii_digit() || " .,-".contains(sign));
                return UNITS.contains(&symbol).then(|| Unit {
                    symbol: symbol.to_owned(),
                    column: None,
                });
            }
            Expr::Alias(alias) => return self.unit(&alias.expr),
            Expr::BinaryExpr(sum) if matches!(sum.op, Operator::Plus | Operator::Minus) => {
                return self.unit(&sum.right).or_else(|| self.unit(&sum.left));
            }
            Expr::ScalarFunction(call) => (call.func.name(), &call.args[..]),
            Expr::AggregateFunction(call) => (call.func.name(), &call.params.args[..]),
            Expr::WindowFunction(call) => (call.fun.name(), &call.params.args[..]),
            _ => ("", &[][..]),
        };
        if KEEPING_UNITS.contains(&function) {
            return self.unit(arguments.first()?);
        }
        let tag = self.tag(operand)?;
        Some(Unit {
            symbol: tag.unit()?,
            column: tag.remark().map(|remark| remark.column),
        })
    }

    /// Notes that an operand is ordered, if it has strings of JSON that look like values.
    pub(super) fn note_ordered_strings(&mut self, operand: &Expr) {
        let remark = self.remark_on_strings(operand);
        self.uses.remarks.extend(remark);
    }

    /// Returns the remark on a column of JSON, or on a field like `request.ms`.
    pub(super) fn remark_on_strings(&self, operand: &Expr) -> Option<TableRemark> {
        let (mut column, mut path) = (operand, Vec::new());
        loop {
            match column {
                Expr::Column(_) => break,
                Expr::Alias(alias) => column = &alias.expr,
                Expr::ScalarFunction(call) if call.func.name() == "get_field" => {
                    let (outer, keys) = call.args.split_first()?;
                    path.splice(0..0, keys.iter().filter_map(text_literal));
                    column = outer;
                }
                _ => return None,
            }
        }
        let remark = json_remark(&*self.field(column)?, &path)?;
        (*self.field(operand)?.data_type() == DataType::Utf8).then_some(remark)
    }
}
