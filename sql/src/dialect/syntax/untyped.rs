//! Finds the columns that must not be texts while they have no value.
//!
//! In the snapshot of a feed, `before` is null in all records, and such a key is text. But
//! `before.id` needs a struct, and `coalesce(after.id, before.id)` a number. The type of `null`
//! will do for both. Types are fixed before a query is planned, so this goes by names alone.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    AccessExpr, Expr, Ident, Select, SelectItem, SelectItemQualifiedWildcardKind, Subscript,
    TableFactor,
};

use super::Parsed;
use super::rewrite::build;
use crate::dialect::walk::{self, VisitorMut};

const CHOOSING: [&str; 3] = ["coalesce", "ifnull", "nvl"];

/// Returns the names, in lower case, of which a script takes fields. `with_choices` adds those
/// between which it chooses; a result that is no Delta table keeps its released types for them.
pub(crate) fn untyped_names(statements: &[Parsed], with_choices: bool) -> BTreeSet<String> {
    let mut finder = Finder {
        with_choices,
        ..Finder::default()
    };
    for parsed in statements {
        let _ = walk::visit_mut(&mut parsed.tree.clone(), &mut finder);
    }
    &(&finder.qualifiers - &finder.tables) | &finder.names
}

#[derive(Default)]
struct Finder {
    with_choices: bool,
    names: BTreeSet<String>,
    /// The first names of paths, which may also be those of `tables`.
    qualifiers: BTreeSet<String>,
    tables: BTreeSet<String>,
}

fn folded(name: &Ident) -> String {
    name.value.to_lowercase()
}

/// Returns the name of a column or a field.
fn last_name(expr: &Expr) -> Option<String> {
    match build::without_parentheses(expr) {
        Expr::Identifier(name) => Some(folded(name)),
        Expr::CompoundIdentifier(path) => path.last().map(folded),
        _ => None,
    }
}

impl Finder {
    fn add_structs<'n>(&mut self, mut path: impl Iterator<Item = &'n Ident>) {
        self.qualifiers.extend(path.next().map(folded));
        self.names.extend(path.map(folded));
    }

    /// Handles `before['id']`, and `items[1].price.amount`.
    fn add_accesses(&mut self, root: &Expr, accesses: &[AccessExpr]) {
        let mut outer = last_name(root);
        for access in accesses {
            let field = match access {
                AccessExpr::Dot(field) => last_name(field),
                AccessExpr::Subscript(Subscript::Index { index }) => {
                    build::as_text(index).map(str::to_lowercase)
                }
                AccessExpr::Subscript(Subscript::Slice { .. }) => None,
            };
            if field.is_some() {
                self.qualifiers.extend(std::mem::replace(&mut outer, field));
            }
        }
    }
}

impl VisitorMut for Finder {
    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        for item in &select.projection {
            if let SelectItem::QualifiedWildcard(
                SelectItemQualifiedWildcardKind::ObjectName(path),
                _,
            ) = item
            {
                self.add_structs(path.0.iter().filter_map(|part| part.as_ident()));
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<()> {
        let name = match table {
            TableFactor::Table {
                alias: Some(alias), ..
            }
            | TableFactor::Derived {
                alias: Some(alias), ..
            } => Some(&alias.name),
            TableFactor::Table { name, .. } => name.0.last().and_then(|part| part.as_ident()),
            _ => None,
        };
        self.tables.extend(name.map(folded));
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        match &*expr {
            Expr::CompoundIdentifier(path) => self.add_structs(path[..path.len() - 1].iter()),
            Expr::CompoundFieldAccess { root, access_chain } => {
                self.add_accesses(root, access_chain)
            }
            Expr::Function(call)
                if self.with_choices && CHOOSING.contains(&&*build::function_name(call)) =>
            {
                let choices = build::arguments(call).unwrap_or_default();
                self.names.extend(choices.into_iter().filter_map(last_name));
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}
