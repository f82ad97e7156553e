//! Lets each use of a column like `$5` or `31.01.2024` decide between its text and its value.
//!
//! ```text
//! Sort: day                                  Sort: value(day), day
//!   Projection: day, price * 2          =>     Projection: day, value(price) * 2
//!     Filter: price like '$%'                    Filter: price like '$%'
//! ```
//!
//! This cannot be an analyzer rule, because DataFusion refuses `price * 2` while it builds the
//! plan. So expressions are wrapped in a marker function first. When the planner comes to a marker,
//! it hands over the expression with its schema (`expressions`). What changes no type is rewritten
//! in the finished plan (`operators`). A query over tables without a [`TextTag`] is left alone.

mod expressions;
mod function;
mod lists;
mod markers;
mod operators;
mod remarks;

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::arrow::datatypes::FieldRef;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::execution::{FunctionRegistry, SessionState};
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawScalarExpr};
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan};
use datafusion::sql::parser::Statement;
use parking_lot::Mutex;
use vivat_shared::table_remark::{TableRemark, Topic};

use self::markers::{MARKER, VALUE_MARKER, mark};
use crate::functions::placeholder;
use crate::source::{Conversion, PlannedTable, TextTag, has_no_values};
use crate::trees::RewriteTree;

/// What a script has done with tagged columns.
#[derive(Debug, Clone, Default)]
pub(crate) struct TextUses {
    pub(crate) remarks: BTreeSet<TableRemark>,
    /// The plan depends on a tag. No scan checks that, so it must not come from a sample.
    pub(crate) needs_all_values: bool,
    /// The words for missing values of the columns that are used by value.
    null_words: BTreeSet<TableRemark>,
    has_tags: bool,
    /// The query computes with a column that has no values.
    uses_empty_column: bool,
    /// What such columns become. They stay texts unless the query cannot be planned so.
    empty_as: Option<Conversion>,
}

/// Plans the statements of a script, and notes their uses of tagged columns.
#[derive(Debug, Clone, Default)]
pub(crate) struct TextValues(Arc<Mutex<TextUses>>);

impl TextValues {
    /// Begins a new plan over these tables.
    pub(crate) fn begin(&self, tables: &[PlannedTable]) {
        *self.0.lock() = TextUses {
            has_tags: tables.iter().any(PlannedTable::has_tags),
            ..TextUses::default()
        };
    }

    /// Returns the uses in the last plan, also if that has failed.
    pub(crate) fn uses(&self) -> TextUses {
        self.0.lock().clone()
    }

    /// Takes the place of [`SessionState::statement_to_plan`].
    pub(crate) async fn plan(
        &self,
        state: &mut SessionState,
        mut statement: Statement,
    ) -> Result<LogicalPlan> {
        let has_tags = self.0.lock().has_tags;
        let (Statement::Statement(tree), true) = (&mut statement, has_tags) else {
            return state.statement_to_plan(statement).await;
        };
        let unmarked = Statement::Statement(tree.clone());
        mark(tree);

        for name in [MARKER, VALUE_MARKER] {
            state.register_udf(Arc::new(placeholder(name)))?;
        }
        state.register_expr_planner(Arc::new(self.clone()))?;

        let error = match state.statement_to_plan(statement.clone()).await {
            Ok(plan) => return operators::rewrite(plan, &mut self.0.lock()),
            Err(error) => error,
        };

        // `sum(refund)` must also work on a day without refunds.
        let uses_empty_column = self.0.lock().uses_empty_column;
        if uses_empty_column {
            for conversion in Conversion::OF_EMPTY_COLUMNS {
                self.0.lock().empty_as = Some(conversion);
                let planned = state.statement_to_plan(statement.clone()).await;
                self.0.lock().empty_as = None;
                if let Ok(plan) = planned {
                    return operators::rewrite(plan, &mut self.0.lock());
                }
            }
        }

        // A query like `replace(max(price), '$', '')` counts on texts throughout.
        let plan = state.statement_to_plan(unmarked).await.map_err(|_| error)?;
        let remarks = &mut self.0.lock().remarks;
        *remarks = remarks
            .iter()
            .map(|remark| TableRemark::new(Topic::ComparedAsText, &remark.column, ["", ""]))
            .collect();
        Ok(plan)
    }
}

impl ExprPlanner for TextValues {
    fn plan_scalar(
        &self,
        mut call: RawScalarExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawScalarExpr>> {
        let name = call.func.name();
        let Some(mut marked) = call.args.pop_if(|_| matches!(name, MARKER | VALUE_MARKER)) else {
            return Ok(PlannerResult::Original(call));
        };
        let uses = &mut self.0.lock();
        let mut scope = Scope { schema, uses };
        if name == MARKER {
            scope.rewrite(&mut marked)?;
        } else {
            scope.by_value(&mut marked);
            scope.type_empty_column(&mut marked);
        }
        Ok(PlannerResult::Planned(marked))
    }
}

/// The columns that an expression can name.
struct Scope<'s> {
    schema: &'s DFSchema,
    uses: &'s mut TextUses,
}

impl Scope<'_> {
    fn tag(&self, expression: &Expr) -> Option<TextTag> {
        if matches!(expression, Expr::BinaryExpr(_)) {
            return None;
        }
        TextTag::from_field(&*self.field(expression)?)
    }

    fn field(&self, expression: &Expr) -> Option<FieldRef> {
        if let Ok((_, field)) = expression.to_field(self.schema) {
            return Some(field);
        }
        // Both sides of a join have the column of `using`. DataFusion later takes the first.
        let qualified = expression.clone().rewrite_up(|mut inner| {
            if let Expr::Column(column) = &mut inner
                && column.relation.is_none()
            {
                let matches = self.schema.columns_with_unqualified_name(&column.name);
                column.relation = matches.into_iter().next().and_then(|first| first.relation);
            }
            Ok(Transformed::yes(inner))
        });
        Some(qualified.ok()?.data.to_field(self.schema).ok()?.1)
    }

    /// Replaces a tagged text by its value, if it has one. Either way the user is told.
    fn by_value(&mut self, expression: &mut Expr) {
        self.convert(expression, false);
    }

    fn is_empty_column(&self, operand: &Expr) -> bool {
        operand.try_as_col().is_some()
            && self
                .field(operand)
                .is_some_and(|field| has_no_values(&field))
    }

    /// Makes numbers of such a column in arithmetic with a number. In `where`, DataFusion would
    /// refuse the text too late for another attempt.
    fn empty_beside_number(&self, operand: &mut Expr, other: &Expr) {
        if self.is_empty_column(operand)
            && self
                .field(other)
                .is_some_and(|field| field.data_type().is_numeric())
        {
            let [numbers, _] = Conversion::OF_EMPTY_COLUMNS;
            *operand = function::value(std::mem::take(operand), numbers, false);
        }
    }

    /// Gives a column without values the type that this attempt at a plan tries.
    fn type_empty_column(&mut self, operand: &mut Expr) {
        if self.is_empty_column(operand) {
            self.uses.uses_empty_column = true;
            if let Some(conversion) = self.uses.empty_as.clone() {
                *operand = function::value(std::mem::take(operand), conversion, false);
            }
        }
    }

    /// Returns true if it has changed the expression.
    fn convert(&mut self, expression: &mut Expr, is_lenient: bool) -> bool {
        let Some(tag) = self.tag(expression) else {
            self.note_ordered_strings(expression);
            return false;
        };
        let Some(conversion) = self.use_values(&tag) else {
            return false;
        };
        *expression = function::value(std::mem::take(expression), conversion, is_lenient);
        true
    }

    /// Notes that the query needs the values of texts, and returns how to get them.
    fn use_values(&mut self, tag: &TextTag) -> Option<Conversion> {
        self.uses.needs_all_values |= tag.has_values();
        self.uses.remarks.extend(tag.remark());
        self.uses.null_words.extend(tag.missing_word());
        tag.conversion()
    }

    /// Notes that texts are matched as they are written, with any blanks around them.
    fn by_text(&mut self, expression: &Expr) {
        let of_json = self.remark_on_strings(expression);
        self.uses
            .remarks
            .extend(of_json.filter(|remark| remark.topic() == Topic::Blanks));

        let padded = self.tag(expression).filter(|tag| !tag.has_values());
        self.uses
            .remarks
            .extend(padded.and_then(|tag| tag.remark()));
    }
}
