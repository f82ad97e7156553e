//! Decides for the operands of one expression whether it needs their texts or their values.

use std::iter::once;
use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::functions::core;
use datafusion::logical_expr::{
    Between, BinaryExpr, Case, Expr, Operator, SortExpr, Subquery, lit,
};
use vivat_shared::table_remark::{TableRemark, Topic};

use super::Scope;
use super::operators::with_values;
use crate::functions::summaries;
use crate::source::TextTag;

/// Aggregate and window functions that return one of their inputs, and those that take any text.
/// All others need values.
const CHOOSING: [&str; 7] = [
    "first_value",
    "last_value",
    "nth_value",
    "any_value",
    "mode",
    "lag",
    "lead",
];
const OF_TEXTS: [&str; 5] = [
    "count",
    "approx_distinct",
    "array_agg",
    "string_agg",
    "grouping",
];
/// Without a pattern, these are casts.
const PARSING: [&str; 4] = ["to_date", "to_time", "to_timestamp", "to_unixtime"];

/// What an expression does with operands that it gives one type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Usage {
    Equality,
    Order,
}

impl Usage {
    fn from_operator(operator: Operator) -> Option<Self> {
        match operator {
            Operator::Eq
            | Operator::NotEq
            | Operator::IsDistinctFrom
            | Operator::IsNotDistinctFrom => Some(Self::Equality),
            Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq => Some(Self::Order),
            _ => None,
        }
    }
}

pub(super) fn text_literal(expression: &Expr) -> Option<&str> {
    expression.as_literal()?.try_as_str()?
}

/// Returns the key of `row(key, value)`, whose maximum is a way to write `arg_max`.
fn first_of_row(expression: &mut Expr) -> Option<&mut Expr> {
    match expression {
        Expr::Alias(alias) => first_of_row(&mut alias.expr),
        Expr::ScalarFunction(call) if call.func.name() == "struct" => call.args.first_mut(),
        _ => None,
    }
}

fn is_value(data_type: &DataType) -> bool {
    data_type.is_numeric() || data_type.is_temporal()
}

impl Scope<'_> {
    /// Rewrites an expression whose operands are rewritten already.
    pub(super) fn rewrite(&mut self, expression: &mut Expr) -> Result<()> {
        let mut passed_on = None;
        match expression {
            Expr::Alias(alias) => self.rewrite(&mut alias.expr)?,
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
                if op.is_numerical_operators() {
                    self.empty_beside_number(left, right);
                    self.empty_beside_number(right, left);
                }
                if let Some(usage) = Usage::from_operator(*op) {
                    self.compare(vec![left, right], usage);
                } else if *op == Operator::Divide {
                    self.note_ratio([left, right]);
                } else if matches!(op, Operator::Plus | Operator::Minus) {
                    self.note_units([&**left, &**right]);
                }
            }
            Expr::Between(Between {
                expr, low, high, ..
            }) => self.compare(vec![expr, low, high], Usage::Order),
            Expr::InList(test) => {
                let operands = once(&mut *test.expr).chain(&mut test.list);
                self.compare(operands.collect(), Usage::Equality);
            }
            Expr::InSubquery(test) => {
                self.compare_with_rows(&mut test.expr, &mut test.subquery, Usage::Equality)?
            }
            Expr::SetComparison(test) => {
                let usage = Usage::from_operator(test.op).unwrap_or(Usage::Equality);
                self.compare_with_rows(&mut test.expr, &mut test.subquery, usage)?;
            }
            Expr::Cast(cast) => self.as_type(&mut cast.expr, cast.field.data_type()),
            Expr::TryCast(cast) if self.tag(&cast.expr).is_some_and(|tag| tag.is_written()) => {
                self.as_type(&mut cast.expr, cast.field.data_type());
            }
            Expr::Case(case) => passed_on = self.case(case),
            Expr::ScalarFunction(call) => {
                passed_on = self
                    .scalar(call.func.name(), &mut call.args)
                    .or_else(|| self.list_call(call));
            }
            Expr::AggregateFunction(call) => {
                let params = &mut call.params;
                // With `distinct`, DataFusion can order only by the argument itself.
                let (order, of_texts) = if params.distinct {
                    (&mut [][..], params.order_by.first().cloned())
                } else {
                    (&mut params.order_by[..], None)
                };
                passed_on = self.aggregate(call.func.name(), &mut params.args, order);
                if let Some(key) = of_texts {
                    self.order_distinct(expression, &key);
                }
            }
            Expr::WindowFunction(call) => {
                let params = &mut call.params;
                params.partition_by.iter().for_each(|key| self.by_text(key));
                passed_on = self.aggregate(call.fun.name(), &mut params.args, &mut params.order_by);
            }
            _ => {}
        }

        if let Some(tag) =
            passed_on.filter(|tag| tag.has_values() && self.tag(expression).is_none())
        {
            let entries = tag
                .metadata()
                .iter()
                .flat_map(|(key, value)| [lit(key), lit(value)]);
            let arguments = once(std::mem::take(expression)).chain(entries);
            *expression = core::with_metadata().call(arguments.collect());
        }
        Ok(())
    }

    /// Returns the tag of the result, if that is one of the arguments, or a list of them.
    fn scalar(&mut self, name: &str, arguments: &mut [Expr]) -> Option<TextTag> {
        match (name, arguments) {
            ("coalesce" | "nvl", choices) | ("nvl2", [_, choices @ ..]) => {
                return self.choose(choices.iter_mut().collect());
            }
            ("nullif", [value, other]) => {
                self.compare(vec![value, other], Usage::Equality);
                return self.choose(vec![value]);
            }
            ("make_array", items) => {
                let items: Vec<_> = items.iter_mut().collect();
                return if self.has_value(&items) {
                    None
                } else {
                    self.choose(items)
                };
            }
            ("greatest" | "least", all) => self.compare(all.iter_mut().collect(), Usage::Order),
            (_, [text]) if PARSING.contains(&name) => self.as_type(text, &DataType::Date32),
            (_, _) => {}
        }
        None
    }

    /// Does the same for an aggregate or a window function.
    fn aggregate(
        &mut self,
        name: &str,
        arguments: &mut [Expr],
        order: &mut [SortExpr],
    ) -> Option<TextTag> {
        order
            .iter_mut()
            .for_each(|key| self.by_value(&mut key.expr));
        if CHOOSING.contains(&name) {
            // The second argument is a position, and the third a default.
            return self.choose(arguments.iter_mut().step_by(2).collect());
        }
        for argument in &mut *arguments {
            if OF_TEXTS.contains(&name) || name.starts_with(summaries::PREFIX) {
                self.by_text(argument);
            } else if let Some(key) = first_of_row(argument) {
                self.by_value(key);
            } else {
                self.by_value(argument);
            }
        }
        self.tag(arguments.first().filter(|_| name == "array_agg")?)
    }

    fn case(&mut self, case: &mut Case) -> Option<TextTag> {
        let (mut tests, mut results): (Vec<_>, Vec<_>) = case
            .when_then_expr
            .iter_mut()
            .map(|(test, result)| (&mut **test, &mut **result))
            .unzip();
        if let Some(subject) = &mut case.expr {
            tests.push(subject);
            self.compare(tests, Usage::Equality);
        }
        results.extend(case.else_expr.as_deref_mut());
        self.choose(results)
    }

    /// Handles operands of which one becomes the result. Returns its tag if they stay texts.
    fn choose(&mut self, choices: Vec<&mut Expr>) -> Option<TextTag> {
        let tags: Vec<_> = choices
            .iter()
            .filter_map(|choice| self.tag(choice))
            .collect();
        let tag = tags.iter().fold(tags.first()?.clone(), TextTag::or);
        if self.has_value(&choices) {
            self.all_by_value(choices);
            return None;
        }

        let conversion = tag.conversion();
        let fits = |choice: &&mut Expr| match (text_literal(choice), &conversion) {
            (Some(text), Some(conversion)) => conversion.apply([Some(text)], false).is_ok(),
            (_, _) => choice.as_literal().is_some() || self.tag(choice).is_some(),
        };
        let is_passed_on = choices.iter().all(fits);
        // Whether a literal fits may depend on values beyond a sample.
        self.uses.needs_all_values |= !is_passed_on && conversion.is_some();
        is_passed_on.then_some(tag)
    }

    /// Compares values if an operand is a number or a date, or if all have values and are ordered.
    pub(super) fn compare(&mut self, operands: Vec<&mut Expr>, usage: Usage) {
        let tags: Vec<_> = operands
            .iter()
            .filter_map(|operand| self.tag(operand))
            .collect();
        if tags.is_empty() {
            self.note_units(operands.iter().map(|operand| &**operand));
            for operand in &operands {
                self.by_text(operand);
            }
            if usage == Usage::Order && !self.has_value(&operands) {
                operands
                    .iter()
                    .for_each(|operand| self.note_ordered_strings(operand));
            }
            return;
        }
        if self.has_value(&operands) {
            return self.all_by_value(operands);
        }

        let Some(conversion) = tags.iter().find_map(TextTag::conversion) else {
            for operand in operands {
                match usage {
                    Usage::Equality => self.by_text(operand),
                    Usage::Order => self.by_value(operand),
                }
            }
            return;
        };
        let is_readable = |operand: &&mut Expr| match text_literal(operand) {
            Some(text) => conversion.literal(text).is_some(),
            None => self
                .tag(operand)
                .and_then(|tag| tag.conversion())
                .is_some_and(|other| conversion.goes_with(&other.data_type)),
        };
        let surprising = match usage {
            Usage::Order => match operands.iter().find(|operand| !is_readable(operand)) {
                Some(other) => Some(
                    text_literal(other)
                        .map_or_else(|| other.human_display().to_string(), str::to_owned),
                ),
                None => return self.all_by_value(operands),
            },
            // `'2024-01-31'` does not find `31.01.2024`.
            Usage::Equality => operands
                .iter()
                .filter_map(|operand| text_literal(operand))
                .find(|text| {
                    conversion.data_type.is_temporal()
                        && conversion
                            .literal(text)
                            .is_some_and(|date| date.to_string() == *text)
                })
                .map(str::to_owned),
        };

        self.uses.needs_all_values |= usage == Usage::Order;
        if let Some((text, remark)) = surprising.zip(tags.iter().find_map(TextTag::remark)) {
            self.uses.remarks.insert(TableRemark::new(
                Topic::ComparedAsText,
                &remark.column,
                [&text, ""],
            ));
        }
    }

    /// Does the same for an operand and the column of a subquery.
    fn compare_with_rows(
        &mut self,
        operand: &mut Expr,
        rows: &mut Subquery,
        usage: Usage,
    ) -> Result<()> {
        if rows.subquery.schema().fields().len() != 1 {
            return Ok(());
        }
        let mut column = Expr::ScalarSubquery(rows.clone());
        self.compare(vec![operand, &mut column], usage);
        if !matches!(column, Expr::ScalarSubquery(_)) {
            rows.subquery = with_values(Arc::clone(&rows.subquery), self.uses)?;
        }
        Ok(())
    }

    fn has_value(&self, operands: &[&mut Expr]) -> bool {
        operands.iter().any(|operand| {
            self.field(operand)
                .is_some_and(|field| is_value(field.data_type()))
        })
    }

    /// Takes the values of tagged operands, and reads the literals beside them likewise.
    fn all_by_value(&mut self, operands: Vec<&mut Expr>) {
        self.note_units(operands.iter().map(|operand| &**operand));
        let conversion = operands
            .iter()
            .find_map(|operand| self.tag(operand)?.conversion());
        for operand in operands {
            match text_literal(operand).and_then(|text| conversion.as_ref()?.literal(text)) {
                Some(value) => *operand = lit(value),
                None => self.by_value(operand),
            }
        }
    }

    /// Handles the operand of a cast. Digits like `20240131` become a date only as a text.
    fn as_type(&mut self, operand: &mut Expr, target: &DataType) {
        let Some(tag) = self.tag(operand) else {
            return;
        };
        let conversion = tag.conversion();
        let fits =
            tag.is_written() || conversion.is_none_or(|conversion| conversion.goes_with(target));
        if is_value(target) && fits {
            self.by_value(operand);
        }
    }
}
