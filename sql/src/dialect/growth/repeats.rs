//! Materializes the steps of a `with` whose copies multiply.
//!
//! DataFusion puts a copy of a table's plan at each use. If each step joins the one before it with
//! itself, the plan doubles with each step.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{CteAsMaterialized, Query, Statement};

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
