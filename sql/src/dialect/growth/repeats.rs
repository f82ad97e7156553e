//! Materializes the steps of a `with`, or of a chain of views, whose copies multiply.
//!
//! DataFusion puts a copy of a table's plan at each use. If each step joins the one before it with
//! itself, the plan doubles with each step.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::helpers::attached_token::AttachedToken;
use datafusion::sql::sqlparser::ast::{Cte, CteAsMaterialized, Query, Statement, With};

use crate::dialect::syntax::rewrite::build;
use crate::dialect::syntax::rewrite::volatile::relations;
use crate::dialect::walk::{self, VisitorMut};
use crate::probe::threshold;

/// Up to so many copies of a table are planned, so that the filters of their readers reach them.
const COPIES_MAX: usize = 256;

pub(in crate::dialect) fn materialize(tree: &mut Statement) {
    let _ = walk::visit_mut(tree, &mut Repeats);
}

struct Repeats;

impl VisitorMut for Repeats {
    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        let Some(mut with) = query.with.take() else {
            return ControlFlow::Continue(());
        };
        // Each reader has the tables that it names, and the number of its own copies.
        let mut readers = vec![(relations(query), 1)];
        let (mut repeated, mut has_too_many) = (Vec::new(), false);
        for table in with.cte_tables.iter_mut().rev() {
            let (mut uses, mut copies) = (0, 0_usize);
            for (names, reader_copies) in &readers {
                for _ in names.iter().filter(|name| **name == table.alias.name.value) {
                    uses += 1;
                    copies = copies.saturating_add(*reader_copies);
                }
            }
            if table.materialized == Some(CteAsMaterialized::Materialized) {
                copies = 1;
            }
            has_too_many |= copies > threshold(COPIES_MAX, 2).max(uses);
            readers.push((relations(&table.query), copies));
            if uses > 1 && copies > uses {
                repeated.push(table);
            }
        }

        if has_too_many {
            for table in repeated {
                table.materialized = Some(CteAsMaterialized::Materialized);
            }
        }
        query.with = Some(with);
        ControlFlow::Continue(())
    }
}

/// The views of a script, as tables of a `with`.
#[derive(Default)]
pub(in crate::dialect) struct Views(Vec<View>);

struct View {
    table: Cte,
    /// How many copies of views its plan has, with its own.
    copies: usize,
}

impl Views {
    /// Makes a `with` of the views that the next statement reads, if their copies multiply.
    pub(in crate::dialect) fn define_in(&mut self, tree: &mut Statement) {
        let (query, created) = match tree {
            Statement::Explain { statement, .. } => return self.define_in(statement),
            Statement::Query(query) => (query, None),
            Statement::CreateView(view) => (&mut view.query, Some((&view.name, &view.columns))),
            _ => return,
        };
        let names = relations(query);
        let read = names.iter().filter_map(|name| self.get(name));
        let copies = read.fold(1, |all: usize, view| all.saturating_add(view.copies));
        let created = created.and_then(|(name, columns)| {
            let names = columns.iter().map(|column| column.name.clone());
            let name = name.0.last()?.as_ident()?;
            Some(build::common_table(name, names.collect(), query))
        });

        if copies > threshold(COPIES_MAX, 2) {
            let (mut wanted, mut tables) = (relations(query), Vec::new());
            for View { table, .. } in self.0.iter().rev() {
                if wanted.contains(&table.alias.name.value) {
                    wanted.extend(relations(&table.query));
                    tables.insert(0, table.clone());
                }
            }
            // DataFusion refuses a table of `with` inside another one of its name.
            let mut declared = Declared(Vec::new());
            let _ = walk::visit_mut(query, &mut declared);
            let _ = walk::visit_mut(&mut tables, &mut declared);
            let mut names = BTreeSet::from_iter(declared.0);
            if (tables.iter()).all(|table| names.insert(table.alias.name.value.clone())) {
                let with = With {
                    with_token: AttachedToken::empty(),
                    recursive: false,
                    cte_tables: tables,
                };
                build::put_below_with(query, with);
            }
        }
        self.0.extend(created.map(|table| View { table, copies }));
    }

    fn get(&self, name: &str) -> Option<&View> {
        self.0
            .iter()
            .find(|view| view.table.alias.name.value == name)
    }
}

/// Collects the names of all tables of `with`.
struct Declared(Vec<String>);

impl VisitorMut for Declared {
    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        let tables = query.with.iter().flat_map(|with| &with.cte_tables);
        self.0
            .extend(tables.map(|table| table.alias.name.value.clone()));
        ControlFlow::Continue(())
    }
}
