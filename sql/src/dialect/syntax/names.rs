//! Lets names match in any letter case, and names the columns of a result.
//!
//! DataFusion compares names exactly. So each name gets one spelling, in the statements and in the
//! tables, before the query is planned. Names that one table has in two spellings stay as they are.

use std::collections::{HashMap, HashSet};
use std::ops::ControlFlow;

use datafusion::arrow::datatypes::{DataType, Field, Fields, Schema};
use datafusion::logical_expr::{LogicalPlan, ShowKind};
use datafusion::sql::sqlparser::ast::{
    AccessExpr, Expr, Ident, ObjectName, Select, SelectItem, SetExpr, Statement, TableFactor,
    Value, WildcardAdditionalOptions,
};

use super::rewrite::build;
use crate::dialect::walk::{self, Visitor, VisitorMut};
use crate::source::names::{FILENAME, distinct};

/// The quote of inputs. Names in it keep their letter case.
pub(crate) const INPUT_QUOTE: char = '\'';

/// The one spelling of each name, by its lower case.
#[derive(Debug, Default)]
pub(crate) struct Spellings {
    of_tables: HashMap<String, String>,
    ambiguous: HashSet<String>,
    /// How the statements first spelled each name.
    typed: HashMap<String, String>,
}

impl Spellings {
    /// Takes the spellings of the tables' columns.
    pub(crate) fn new<'f>(tables: impl Iterator<Item = &'f Fields> + Clone) -> Self {
        let mut spellings = Self::default();
        // Nested fields come first, because only columns can be renamed.
        for column in tables.clone().flatten() {
            spellings.add_nested(column.data_type());
        }
        tables.for_each(|columns| spellings.add(columns, false));
        spellings
    }

    fn add_nested(&mut self, data_type: &DataType) {
        match data_type {
            DataType::Struct(fields) => {
                self.add(fields, true);
                fields
                    .iter()
                    .for_each(|field| self.add_nested(field.data_type()));
            }
            DataType::List(item) | DataType::LargeList(item) => self.add_nested(item.data_type()),
            _ => {}
        }
    }

    fn add(&mut self, fields: &Fields, is_nested: bool) {
        let mut seen = HashSet::new();
        for name in fields.iter().map(|field| field.name()) {
            let lower = name.to_lowercase();
            let first = self.of_tables.entry(lower.clone()).or_insert(name.clone());
            if !seen.insert(lower.clone()) || is_nested && first != name {
                self.ambiguous.insert(lower);
            }
        }
    }

    /// Returns the spelling of a name.
    pub(crate) fn resolve(&self, name: &str) -> String {
        let lower = name.to_lowercase();
        match self.of_tables.get(&lower) {
            _ if self.ambiguous.contains(&lower) => name.to_owned(),
            Some(spelling) => spelling.clone(),
            None => lower,
        }
    }

    /// Gives all names in a statement their spelling.
    pub(crate) fn apply(&mut self, tree: &mut Statement) {
        let _ = walk::visit_mut(tree, self);
    }

    /// Returns the names of a result's columns: as the query or the table has them, and distinct.
    /// `tree` is the query as it was typed, and `planned` are DataFusion's names.
    pub(crate) fn of_result(&self, tree: &Statement, planned: &Fields) -> Vec<String> {
        let items = first_select(tree).map_or(&[][..], |select| &select.projection);
        let is_one = |item: &SelectItem| build::item_expr(item).is_some();
        let is_aligned = items.len() == planned.len() && items.iter().all(is_one);
        let names = planned.iter().enumerate().map(|(position, field)| {
            items
                .get(position)
                .filter(|_| is_aligned)
                .and_then(name_of)
                .unwrap_or_else(|| self.as_typed(field.name()))
        });
        distinct(names)
    }

    /// Returns the same for the subquery of `tree` that has this very alias.
    pub(crate) fn of_subquery(
        &self,
        tree: &Statement,
        alias: &Ident,
        planned: &Fields,
    ) -> Vec<String> {
        let mut found = None;
        walk::for_each_table(tree, |table| {
            if let TableFactor::Derived {
                subquery,
                alias: Some(own),
                ..
            } = table
                && own.name.span == alias.span
            {
                found.get_or_insert_with(|| Statement::Query(subquery.clone()));
            }
        });
        self.of_result(found.as_ref().unwrap_or(tree), planned)
    }

    /// Lets `describe select ...` show the names that the result would have.
    pub(crate) fn name_described(&self, tree: &Statement, plan: &mut LogicalPlan) {
        if let Statement::Explain { statement, .. } = tree
            && let LogicalPlan::Show(show) = plan
            && let ShowKind::Describe { schema } = &mut show.kind
        {
            let planned = schema.fields();
            let named: Fields = planned
                .iter()
                .zip(self.of_result(statement, planned))
                .map(|(field, name)| Field::clone(field).with_name(name))
                .collect();
            *schema = Schema::new(named).into();
        }
    }

    fn as_typed(&self, name: &str) -> String {
        self.typed
            .get(name)
            .filter(|_| !self.of_tables.contains_key(&name.to_lowercase()))
            .map_or(name, String::as_str)
            .to_owned()
    }
}

impl VisitorMut for Spellings {
    fn pre_visit_ident(&mut self, ident: &mut Ident) -> ControlFlow<()> {
        if ident.quote_style != Some(INPUT_QUOTE) {
            let spelling = self.resolve(&ident.value);
            let typed = std::mem::replace(&mut ident.value, spelling);
            self.typed.entry(ident.value.clone()).or_insert(typed);
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expression: &mut Expr) -> ControlFlow<()> {
        // After an index, as in `items[1].price`, DataFusion takes a field only as a text.
        if let Expr::CompoundFieldAccess { access_chain, .. } = expression {
            let steps = access_chain.iter_mut();
            for step in steps.skip_while(|step| matches!(step, AccessExpr::Dot(_))) {
                if let AccessExpr::Dot(Expr::Identifier(field)) = step {
                    let field = Value::SingleQuotedString(field.value.clone());
                    *step = AccessExpr::Dot(Expr::value(field));
                }
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        // `*` has the file's name already, and DataFusion refuses a column twice.
        let has_one_table = matches!(&select.from[..], [table] if table.joins.is_empty());
        let alias = match select.from.first().map(|table| &table.relation) {
            Some(TableFactor::Table {
                alias: Some(alias), ..
            }) if has_one_table => Some(&alias.name),
            _ => None,
        };
        let (mut named, mut is_included) = (None, false);
        select.projection.retain_mut(|item| {
            let options = match item {
                SelectItem::UnnamedExpr(Expr::Identifier(name))
                    if name.value.eq_ignore_ascii_case(FILENAME) =>
                {
                    named = Some(ObjectName::from(name.clone()));
                    return !is_included;
                }
                SelectItem::UnnamedExpr(Expr::CompoundIdentifier(path))
                    if let [table, name] = &path[..]
                        && alias.is_some_and(|alias| {
                            alias.value.eq_ignore_ascii_case(&table.value)
                        })
                        && name.value.eq_ignore_ascii_case(FILENAME) =>
                {
                    named = Some(ObjectName::from(name.clone()));
                    return !is_included;
                }
                SelectItem::Wildcard(options) => options,
                SelectItem::QualifiedWildcard(_, options) if has_one_table => options,
                _ => return true,
            };
            if keeps_filename(options) {
                is_included = named.is_none();
                if let Some(name) = &named {
                    build::exclude(options, std::slice::from_ref(name));
                }
            }
            true
        });
        ControlFlow::Continue(())
    }
}

/// Returns true if `*` with these options has the column of file names, unchanged.
fn keeps_filename(options: &WildcardAdditionalOptions) -> bool {
    let omitted = build::omitted(options);
    let replaced = options
        .opt_replace
        .iter()
        .flat_map(|replace| &replace.items)
        .map(|item| &item.column_name);
    options.opt_ilike.is_none()
        && !omitted
            .iter()
            .filter_map(|name| name.0.last()?.as_ident())
            .chain(replaced)
            .any(|name| name.value.eq_ignore_ascii_case(FILENAME))
}

/// Returns true if the statements name the column of file names.
pub(crate) fn names_files<'t>(mut trees: impl Iterator<Item = &'t Statement>) -> bool {
    trees.any(|tree| walk::visit(tree, &mut FindFilename).is_break())
}

/// Stops at the name of the column of file names.
struct FindFilename;

impl Visitor for FindFilename {
    fn pre_visit_ident(&mut self, ident: &Ident) -> ControlFlow<()> {
        if ident.quote_style != Some(INPUT_QUOTE) && ident.value.to_lowercase() == FILENAME {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    }
}

fn first_select(tree: &Statement) -> Option<&Select> {
    let Statement::Query(query) = tree else {
        return None;
    };
    let mut body = query.body.as_ref();
    loop {
        body = match body {
            SetExpr::Select(select) => return Some(select),
            SetExpr::Query(query) => &query.body,
            SetExpr::SetOperation { left, .. } => left,
            _ => return None,
        }
    }
}

/// Returns the name that the query gives a column, or `None` for a column of a table.
fn name_of(item: &SelectItem) -> Option<String> {
    match item {
        SelectItem::ExprWithAlias { alias, .. } => Some(alias.value.clone()),
        SelectItem::UnnamedExpr(Expr::Identifier(_)) => None,
        SelectItem::UnnamedExpr(Expr::CompoundIdentifier(path)) => {
            path.last().map(|name| name.value.clone())
        }
        SelectItem::UnnamedExpr(expression) => Some(expression.to_string()),
        _ => None,
    }
}
