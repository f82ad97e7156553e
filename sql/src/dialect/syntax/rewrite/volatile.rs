//! Has a table of `with` computed once if it calls a function like `random` and is used twice.
//! DataFusion would put a copy of its query at each use.

use std::collections::HashSet;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    CteAsMaterialized, Expr, ObjectName, Query, Statement, TableFactor, Visit,
};

use super::build;
use crate::dialect::walk::{self, VisitorMut};
use crate::functions::VOLATILE;

/// The views and common tables that give other rows each time.
#[derive(Debug, Default)]
pub(crate) struct VolatileTables(HashSet<String>);

impl VolatileTables {
    /// Rewrites the next statement of a script.
    pub(crate) fn materialize(&mut self, tree: &mut Statement) {
        let _ = walk::visit_mut(tree, self);
        if let Statement::CreateView(view) = tree
            && self.is_volatile(&view.query)
        {
            self.0.extend(plain_name(&view.name));
        }
    }

    fn is_volatile(&self, query: &Query) -> bool {
        calls_volatile(query) || relations(query).iter().any(|name| self.0.contains(name))
    }
}

impl VisitorMut for VolatileTables {
    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        let used = relations(query);
        for with in query.with.iter_mut() {
            for table in &mut with.cte_tables {
                if !self.is_volatile(&table.query) {
                    continue;
                }
                let name = &table.alias.name.value;
                let uses = used.iter().filter(|other| *other == name).count();
                if uses > 1 || with.recursive {
                    table.materialized = Some(CteAsMaterialized::Materialized);
                } else {
                    self.0.insert(name.clone());
                }
            }
        }
        ControlFlow::Continue(())
    }
}

pub(super) fn calls_volatile(tree: &impl Visit) -> bool {
    walk::has_expr(tree, |expr| match expr {
        Expr::Function(call) => VOLATILE.contains(&build::function_name(call)),
        _ => false,
    })
}

fn plain_name(name: &ObjectName) -> Option<String> {
    Some(name.0.last()?.as_ident()?.value.clone())
}

/// Returns the name of each table that a query reads, once for each use.
pub(in crate::dialect) fn relations(query: &Query) -> Vec<String> {
    let mut names = Vec::new();
    walk::for_each_table(query, |table| {
        if let TableFactor::Table { name, .. } = table {
            names.extend(plain_name(name));
        }
    });
    names
}
