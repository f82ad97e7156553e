//! Applies the table to expressions that meet.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::{DFSchema, Result, plan_err};
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, MaterializedCteId, cast};

use super::table::{Meeting, Place, holds, is_null_word, rank};
use super::zones;
use crate::functions::intervals::length;
use crate::sink::precision::{Input, fits};

/// The columns that an expression can name.
#[derive(Clone, Copy)]
pub(super) struct Scope<'s> {
    pub(super) schema: &'s DFSchema,
    /// Where they come from. It is empty while the plan is built.
    pub(super) inputs: &'s [&'s LogicalPlan],
}

impl<'s> Scope<'s> {
    pub(super) fn new(schema: &'s DFSchema) -> Self {
        let inputs = &[];
        Self { schema, inputs }
    }

    pub(super) fn from_plan(plan: &'s &'s LogicalPlan) -> Self {
        Self {
            schema: plan.schema(),
            inputs: std::slice::from_ref(plan),
        }
    }

    /// A faulty expression counts as null. DataFusion reports it later.
    pub(super) fn data_type(self, expr: &Expr) -> DataType {
        match expr.get_type(self.schema) {
            Ok(DataType::Dictionary(_, values)) => *values,
            found => found.unwrap_or(DataType::Null),
        }
    }

    pub(super) fn operand(self, expr: &'s mut Expr) -> Operand<'s> {
        Operand {
            data_type: self.data_type(expr),
            expr,
            scope: self,
        }
    }
}

pub(super) struct Operand<'o> {
    expr: &'o mut Expr,
    data_type: DataType,
    scope: Scope<'o>,
}

impl Operand<'_> {
    fn quoted(&self) -> Option<&str> {
        self.expr.as_literal()?.try_as_str()?
    }

    fn cast(&mut self, target: DataType) {
        let has_nanoseconds =
            matches!(self.data_type, DataType::Timestamp(TimeUnit::Nanosecond, _));
        let is_narrowed = matches!(target, DataType::Timestamp(TimeUnit::Microsecond, _));
        let value = match std::mem::take(self.expr) {
            // The query's own cast to nanoseconds could overflow.
            Expr::Cast(own) if has_nanoseconds && is_narrowed => *own.expr,
            other => other,
        };
        *self.expr = cast(value, target.clone());
        self.data_type = target;
    }
}

/// One pass over a plan.
#[derive(Debug, Default)]
pub(super) struct Coercion {
    /// Counts the choices, which are the `case` and `ifnull` that have a result in quotes.
    pub(super) choices: usize,
    /// The numbers of the choices that give texts, from 1.
    texts: BTreeSet<usize>,
    /// The numbers of the choices whose literal adds places to the values beside it.
    pub(super) widening: BTreeSet<usize>,
    /// Counts the places where a text must be cast to a value, which can fail.
    pub(super) conflicts: usize,
    /// A choice gives values where DataFusion would give texts.
    pub(super) has_unquoted: bool,
    pub(super) has_changed: bool,
    /// The common tables that are computed once.
    pub(super) materialized: HashMap<MaterializedCteId, Arc<LogicalPlan>>,
}

impl Coercion {
    pub(super) fn with_texts(texts: BTreeSet<usize>) -> Self {
        Self {
            texts,
            ..Self::default()
        }
    }

    /// Casts the operands as the table says.
    pub(super) fn unite(&mut self, operands: &mut [Operand<'_>], place: Place) -> Result<()> {
        let has_no_nanoseconds =
            |operand: &Operand<'_>| fits(operand.expr, Input::Columns(operand.scope.schema));
        let meeting = Meeting {
            place,
            fits_microseconds: place != Place::Arithmetic
                && operands.iter().all(has_no_nanoseconds),
        };
        self.unquote(operands, meeting);

        let types = ranked_types(operands);
        if place == Place::Comparison
            && let Some(word) = operands
                .iter()
                .filter_map(Operand::quoted)
                .find(|text| types.first().is_some_and(|other| is_null_word(text, other)))
        {
            return plan_err!(
                "'{word}' is read as null unless a column is text: write x is null, or x is not \
                 null"
            );
        }

        self.conflicts += usize::from(
            matches!(place, Place::Comparison | Place::Arguments)
                && operands.iter().any(|operand| operand.data_type.is_string())
                && !types.iter().all(DataType::is_string),
        );

        let has_local_zone = types.iter().any(zones::is_local);
        // Arrow compares months, then days, then hours, so 50 hours would be less than a day.
        let is_by_length = place == Place::Comparison
            && types.iter().any(|own| matches!(own, DataType::Interval(_)))
            && operands.iter().all(|operand| operand.quoted().is_none());
        for operand in operands
            .iter_mut()
            .filter(|operand| operand.quoted().is_none())
        {
            for other in &types {
                if let Some(target) = meeting.convert(&operand.data_type, other)? {
                    operand.cast(target);
                    self.has_changed = true;
                    break;
                }
            }
            if has_local_zone {
                self.has_changed |=
                    zones::give_utc(operand.expr, operand.scope.inputs, &operand.data_type);
            }
            if is_by_length {
                *operand.expr = length(std::mem::take(operand.expr));
                self.has_changed = true;
            }
        }
        Ok(())
    }

    /// Gives the literals in quotes a type, if all of them are values and no operand is a text.
    fn unquote(&mut self, operands: &mut [Operand<'_>], meeting: Meeting) {
        if operands.iter().all(|operand| operand.quoted().is_none()) {
            return;
        }
        self.choices += usize::from(matches!(meeting.place, Place::Branches | Place::IfNull));
        let types = ranked_types(operands);
        let Some(other) = types.first() else {
            return;
        };
        let could_be_text = meeting.place == Place::IfNull
            || (meeting.place == Place::Branches && other.is_numeric());
        if types.iter().any(DataType::is_string)
            || (could_be_text && self.texts.contains(&self.choices))
        {
            return;
        }

        let targets: Option<Vec<DataType>> = operands
            .iter()
            .filter_map(Operand::quoted)
            .map(|text| meeting.convert_quoted(text, other))
            .collect();
        let literals = operands
            .iter_mut()
            .filter(|operand| operand.quoted().is_some());
        for (literal, target) in literals.zip(targets.unwrap_or_default()) {
            let is_exact = could_be_text && literal.quoted().is_some_and(|text| holds(other, text));
            literal.cast(target);
            // `'0.00'` adds no places to the values beside it.
            if is_exact {
                literal.cast(other.clone());
            } else if could_be_text && (other.is_integer() || other.is_decimal()) {
                self.widening.insert(self.choices);
            }
            self.has_unquoted |= could_be_text;
            self.has_changed = true;
        }
    }
}

/// Returns each type once. Nulls and literals in quotes have none of their own.
fn ranked_types(operands: &[Operand<'_>]) -> Vec<DataType> {
    let mut types = Vec::new();
    for operand in operands {
        let own = &operand.data_type;
        if operand.quoted().is_none() && !own.is_null() && !types.contains(own) {
            types.push(own.clone());
        }
    }
    types.sort_by_key(rank);
    types
}
