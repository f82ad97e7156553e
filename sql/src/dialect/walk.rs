//! The only traversals of sqlparser's syntax trees: one that reads, and one that rewrites.
//!
//! sqlparser's traversal is generic over its visitor. So each type of visitor, and each closure,
//! gets its own copy of the code for all of SQL's grammar. Forty copies were once over half of this
//! crate's machine code. Here sqlparser sees only two adapters, which call our visitors through
//! `dyn`. `clippy.toml` forbids its traversals everywhere else.
//!
//! The traits have only the hooks that are in use, under sqlparser's names. A new hook goes into
//! the trait and into its adapter.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    self, Expr, Ident, OrderBy, OrderByExpr, Query, Select, TableFactor, Visit, VisitMut,
};

/// Reads a tree. A `pre_` hook runs before the node's children, and a `post_` hook after them.
/// `Break` ends the whole traversal.
pub(super) trait Visitor {
    fn pre_visit_table_factor(&mut self, _table: &TableFactor) -> ControlFlow<()> {
        ControlFlow::Continue(())
    }

    fn pre_visit_order_by(&mut self, _order: &OrderBy) -> ControlFlow<()> {
        ControlFlow::Continue(())
    }

    fn pre_visit_order_by_expr(&mut self, _key: &OrderByExpr) -> ControlFlow<()> {
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, _expr: &Expr) -> ControlFlow<()> {
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, _expr: &Expr) -> ControlFlow<()> {
        ControlFlow::Continue(())
    }

    fn pre_visit_ident(&mut self, _ident: &Ident) -> ControlFlow<()> {
        ControlFlow::Continue(())
    }
}

/// Rewrites a tree. Its hooks run in the same order as those of a [`Visitor`].
///
/// `Break` carries no value, because each type of value would need another copy of the traversal.
/// A visitor that can fail keeps its error in a field: see [`stop_on_error`].
pub(super) trait VisitorMut {
    fn pre_visit_query(&mut self, _query: &mut Query) -> ControlFlow<()> {
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _query: &mut Query) -> ControlFlow<()> {
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, _select: &mut Select) -> ControlFlow<()> {
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, _table: &mut TableFactor) -> ControlFlow<()> {
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(&mut self, _table: &mut TableFactor) -> ControlFlow<()> {
        ControlFlow::Continue(())
    }

    fn pre_visit_order_by_expr(&mut self, _key: &mut OrderByExpr) -> ControlFlow<()> {
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, _expr: &mut Expr) -> ControlFlow<()> {
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, _expr: &mut Expr) -> ControlFlow<()> {
        ControlFlow::Continue(())
    }

    fn pre_visit_ident(&mut self, _ident: &mut Ident) -> ControlFlow<()> {
        ControlFlow::Continue(())
    }
}

/// Shows each node of a tree to a visitor. Returns `Break` if the visitor has stopped early.
#[expect(clippy::disallowed_methods, reason = "the one traversal that reads")]
pub(super) fn visit(tree: &impl Visit, visitor: &mut dyn Visitor) -> ControlFlow<()> {
    tree.visit(&mut Adapter(visitor))
}

/// Lets a visitor rewrite each node of a tree. Returns `Break` if the visitor has stopped early.
#[expect(clippy::disallowed_methods, reason = "the one traversal that rewrites")]
pub(super) fn visit_mut(tree: &mut impl VisitMut, visitor: &mut dyn VisitorMut) -> ControlFlow<()> {
    tree.visit(&mut AdapterMut(visitor))
}

/// Ends a traversal if a rewrite has failed, and stores the error for whoever started it.
pub(super) fn stop_on_error<E>(result: Result<(), E>, failure: &mut Option<E>) -> ControlFlow<()> {
    match result {
        Ok(()) => ControlFlow::Continue(()),
        Err(error) => {
            *failure = Some(error);
            ControlFlow::Break(())
        }
    }
}

/// Returns true if any expression of a tree passes the test, also one in a subquery.
pub(super) fn has_expr(tree: &impl Visit, is_wanted: impl FnMut(&Expr) -> bool) -> bool {
    visit(tree, &mut FindExpr(is_wanted)).is_break()
}

/// Rewrites each expression of a tree. Operands come before their operators.
pub(super) fn for_each_expr(tree: &mut impl VisitMut, change: impl FnMut(&mut Expr)) {
    let _ = visit_mut(tree, &mut ChangeExpr(change));
}

/// Shows each table of each `from` in a tree, before the tables within it.
pub(super) fn for_each_table(tree: &impl Visit, read: impl FnMut(&TableFactor)) {
    let _ = visit(tree, &mut ReadTable(read));
}

struct FindExpr<F>(F);

impl<F: FnMut(&Expr) -> bool> Visitor for FindExpr<F> {
    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        if (self.0)(expr) {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    }
}

struct ChangeExpr<F>(F);

impl<F: FnMut(&mut Expr)> VisitorMut for ChangeExpr<F> {
    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        (self.0)(expr);
        ControlFlow::Continue(())
    }
}

struct ReadTable<F>(F);

impl<F: FnMut(&TableFactor)> Visitor for ReadTable<F> {
    fn pre_visit_table_factor(&mut self, table: &TableFactor) -> ControlFlow<()> {
        (self.0)(table);
        ControlFlow::Continue(())
    }
}

struct Adapter<'v>(&'v mut dyn Visitor);

impl ast::Visitor for Adapter<'_> {
    type Break = ();

    fn pre_visit_table_factor(&mut self, table: &TableFactor) -> ControlFlow<()> {
        self.0.pre_visit_table_factor(table)
    }

    fn pre_visit_order_by(&mut self, order: &OrderBy) -> ControlFlow<()> {
        self.0.pre_visit_order_by(order)
    }

    fn pre_visit_order_by_expr(&mut self, key: &OrderByExpr) -> ControlFlow<()> {
        self.0.pre_visit_order_by_expr(key)
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        self.0.pre_visit_expr(expr)
    }

    fn post_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        self.0.post_visit_expr(expr)
    }

    fn pre_visit_ident(&mut self, ident: &Ident) -> ControlFlow<()> {
        self.0.pre_visit_ident(ident)
    }
}

struct AdapterMut<'v>(&'v mut dyn VisitorMut);

impl ast::VisitorMut for AdapterMut<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        self.0.pre_visit_query(query)
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        self.0.post_visit_query(query)
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        self.0.pre_visit_select(select)
    }

    fn pre_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<()> {
        self.0.pre_visit_table_factor(table)
    }

    fn post_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<()> {
        self.0.post_visit_table_factor(table)
    }

    fn pre_visit_order_by_expr(&mut self, key: &mut OrderByExpr) -> ControlFlow<()> {
        self.0.pre_visit_order_by_expr(key)
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        self.0.pre_visit_expr(expr)
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        self.0.post_visit_expr(expr)
    }

    fn pre_visit_ident(&mut self, ident: &mut Ident) -> ControlFlow<()> {
        self.0.pre_visit_ident(ident)
    }
}
