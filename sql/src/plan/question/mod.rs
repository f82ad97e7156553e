//! Runs `group-by`, `join` and `sort` over typed tables as a query.
//!
//! The programs parse their parameters themselves ([`Question`]). This module makes a logical plan
//! of that. What DataFusion computes as the manual says is left to it. Everything else calls the
//! programs' own evaluator, so there is one expression language.

mod aggregate;
mod calls;
mod expression;
mod join;
mod order;
mod scope;

use datafusion::common::Result;
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder};
use vivat_programs::tables::question::Question;

use self::order::Natural;
use self::scope::{Rows, Scope};
use crate::sink::Layout;
use crate::source::Table;

pub(crate) use self::calls::take_remarks;

/// A program with its parameters, and how its result is written.
#[derive(Debug, Clone)]
pub(crate) struct ProgramQuery {
    pub(crate) question: Question,
    /// The format can hold structs, so they need not become `outer.inner`.
    pub(crate) keeps_structs: bool,
    /// Groups and joined rows come in the order of their keys.
    pub(crate) is_in_key_order: bool,
}

impl ProgramQuery {
    /// Returns the plan. `tables` are the one table, or the left and the right one. A small result
    /// is always ordered, because that costs nothing.
    pub(crate) fn plan(&self, tables: &[Table], is_small: bool) -> Result<(LogicalPlan, Layout)> {
        let question = &self.question;
        let (mut rows, mut natural) = match (question.join(), tables) {
            (Some(how), [left, right]) => join::joined(how, Rows::scan(left)?, Rows::scan(right)?)?,
            (_, tables) => (Rows::scan(&tables[0])?, Natural::Input),
        };
        let condition = rows.scope.bind(|header| question.condition(header))?;
        let derived = rows.scope.bind(|header| question.derived(header))?;
        rows = rows.filtered(condition)?;
        rows.scope.derive(derived)?;
        if let Some(groups) = question.groups() {
            (rows, natural) = aggregate::grouped(groups, rows)?;
            let having = rows.scope.bind(|header| groups.having(header))?;
            rows = rows.filtered(having)?;
        }
        let is_ordered = self.is_in_key_order || is_small;
        let (plan, columns) = order::ordered(self, rows, natural, is_ordered)?;
        let names = columns.iter().map(|column| column.name.clone());
        let trimmed = columns.iter().map(|column| column.is_trimmed(self));
        let layout = Layout::new(names.collect(), Some(trimmed.collect()));
        Ok((LogicalPlanBuilder::build(plan)?, layout))
    }
}

/// Returns the columns of the result.
fn shown(asked: &ProgramQuery, scope: &Scope) -> Vec<scope::Column> {
    if asked.keeps_structs {
        scope.whole.clone()
    } else {
        scope.flat()
    }
}
