//! Rewrites joins with `using` or `natural` to joins with `on`.
//!
//! DataFusion takes the shared key from one side, also in rows that only the other side has.
//!
//! ```text
//! select * from a full join b using (k)
//! select coalesce(a.k, b.k) as k, a.x, b.y from a full join b on a.k = b.k
//! ```

use std::collections::HashSet;

use datafusion::common::{DFSchema, Result, plan_err};
use datafusion::sql::sqlparser::ast::{
    Expr, Ident, Join, JoinConstraint, JoinOperator, ObjectName, OrderBy, OrderByKind, Select,
    SelectItem, SelectItemQualifiedWildcardKind, TableFactor, TableWithJoins,
    WildcardAdditionalOptions,
};

use super::replacer::{DescribeTables, replace_names, replace_with_subqueries};
use super::{build, naming};

/// A column that `*` stands for.
#[derive(Clone)]
struct Column {
    name: String,
    value: Expr,
    /// Two sides of a join share it.
    is_key: bool,
}

/// The side of a join that has the key of every row.
#[derive(Clone, Copy, PartialEq, Eq)]
enum KeySide {
    Left,
    Right,
    Either,
    /// The result has no columns of the other side.
    OnlyLeft,
    OnlyRight,
}

fn constraint(join: &mut Join) -> Option<(&mut JoinConstraint, KeySide)> {
    Some(match &mut join.join_operator {
        JoinOperator::Join(on)
        | JoinOperator::Inner(on)
        | JoinOperator::Left(on)
        | JoinOperator::LeftOuter(on)
        | JoinOperator::AsOf { constraint: on, .. } => (on, KeySide::Left),
        JoinOperator::Right(on) | JoinOperator::RightOuter(on) => (on, KeySide::Right),
        JoinOperator::FullOuter(on) => (on, KeySide::Either),
        JoinOperator::LeftSemi(on) | JoinOperator::LeftAnti(on) => (on, KeySide::OnlyLeft),
        JoinOperator::RightSemi(on) | JoinOperator::RightAnti(on) => (on, KeySide::OnlyRight),
        _ => return None,
    })
}

/// Returns the side that has the keys, if the join shares any.
fn key_side(join: &mut Join) -> Option<KeySide> {
    let (on, side) = constraint(join)?;
    matches!(on, JoinConstraint::Using(_) | JoinConstraint::Natural).then_some(side)
}

pub(super) fn needs_right_keys(join: &mut Join) -> bool {
    matches!(key_side(join), Some(KeySide::Right | KeySide::Either))
}

/// `describe` returns the columns of some tables, with the name of each one's table.
pub(super) fn rewrite(
    select: &mut Select,
    order_by: &mut Option<OrderBy>,
    describe: DescribeTables<'_>,
) -> Result<()> {
    let (mut tables, mut sides) = (Vec::new(), Vec::new());
    for joined in &mut select.from {
        collect(joined, &mut tables, &mut sides)?;
    }
    if sides.is_empty() {
        return Ok(());
    }
    for (number, table) in (1..).zip(&mut tables) {
        if let TableFactor::Table {
            alias,
            args: Some(_),
            ..
        }
        | TableFactor::Derived { alias, .. }
        | TableFactor::UNNEST { alias, .. }
        | TableFactor::Function { alias, .. } = table
        {
            alias.get_or_insert_with(|| build::alias(build::name(format!("table {number}"))));
        }
    }
    let schema = match describe(tables.into_iter().map(|table| table.clone()).collect()) {
        Ok(schema) => schema,
        // A table may read columns of an outer query. DataFusion takes the left key by itself.
        Err(_)
            if sides
                .iter()
                .all(|side| matches!(side, KeySide::Left | KeySide::OnlyLeft)) =>
        {
            return Ok(());
        }
        Err(error) => return Err(error),
    };

    let mut columns = Vec::new();
    for joined in &mut select.from {
        columns.extend(join_all(joined, &schema)?);
    }
    let typed = std::mem::take(&mut select.projection);
    select.projection = items(&typed, &columns, &schema)?;
    let from = std::mem::take(&mut select.from);
    replace_with_subqueries(select, &|name| key(&columns, name), describe);
    select.from = from;

    if let Some(order_by) = order_by
        && let OrderByKind::Expressions(keys) = &mut order_by.kind
    {
        let aliases = build::item_aliases(&typed);
        for sort in keys {
            // Here a name of the result comes before a column.
            if !matches!(&sort.expr, Expr::Identifier(name) if aliases.contains(&name.value)) {
                replace_names(sort, &|name| key(&columns, name));
            }
        }
    }
    Ok(())
}

/// Lists the tables, and the side with the keys of each join that shares some.
fn collect<'t>(
    joined: &'t mut TableWithJoins,
    tables: &mut Vec<&'t mut TableFactor>,
    sides: &mut Vec<KeySide>,
) -> Result<()> {
    sides.extend(joined.joins.iter_mut().filter_map(key_side));
    let later = joined.joins.iter_mut().map(|join| &mut join.relation);
    for table in std::iter::once(&mut joined.relation).chain(later) {
        if let TableFactor::NestedJoin {
            table_with_joins,
            alias: Some(_),
        } = table
            && table_with_joins.joins.iter_mut().any(needs_right_keys)
        {
            return plan_err!(
                "an outer join with `using` cannot have a name: write (select * from ...) as name"
            );
        }
        match table {
            TableFactor::NestedJoin {
                table_with_joins,
                alias: None,
            } => collect(table_with_joins, tables, sides)?,
            other => tables.push(other),
        }
    }
    Ok(())
}

fn key(columns: &[Column], name: &Ident) -> Option<Expr> {
    let column = &columns[position(columns, &name.value).ok()?];
    column.is_key.then(|| column.value.clone())
}

fn position(columns: &[Column], name: &str) -> Result<usize> {
    let mut found = (0..columns.len()).filter(|position| columns[*position].name == name);
    match (found.next(), found.next()) {
        (Some(position), None) => Ok(position),
        (Some(_), Some(_)) => {
            plan_err!("one side of the join has several columns `{name}`: write `on`")
        }
        (None, _) => plan_err!("there is no column `{name}` on one side of the join"),
    }
}

fn last_part(name: &ObjectName) -> String {
    let part = name.0.last().and_then(|part| part.as_ident());
    part.map(|part| part.value.clone()).unwrap_or_default()
}

fn columns_of(table: &str, schema: &DFSchema) -> Vec<Column> {
    schema
        .iter()
        .filter(|(owner, _)| owner.is_some_and(|owner| owner.table() == table))
        .map(|(_, field)| Column {
            name: field.name().clone(),
            value: Expr::CompoundIdentifier(vec![build::name(table), build::name(field.name())]),
            is_key: false,
        })
        .collect()
}

fn table_columns(table: &mut TableFactor, schema: &DFSchema) -> Result<Vec<Column>> {
    match table {
        TableFactor::Table {
            alias: Some(alias), ..
        }
        | TableFactor::Derived {
            alias: Some(alias), ..
        }
        | TableFactor::UNNEST {
            alias: Some(alias), ..
        }
        | TableFactor::Function {
            alias: Some(alias), ..
        }
        | TableFactor::NestedJoin {
            alias: Some(alias), ..
        } => Ok(columns_of(&alias.name.value, schema)),
        TableFactor::Table { name, .. } => Ok(columns_of(&last_part(name), schema)),
        TableFactor::NestedJoin {
            table_with_joins, ..
        } => join_all(table_with_joins, schema),
        other => plan_err!("`{other}` cannot be joined with `using`"),
    }
}

/// Gives each join an `on`, and returns the columns of the result.
fn join_all(joined: &mut TableWithJoins, schema: &DFSchema) -> Result<Vec<Column>> {
    let mut left = table_columns(&mut joined.relation, schema)?;
    for join in &mut joined.joins {
        let mut right = table_columns(&mut join.relation, schema)?;
        let Some((on, side)) = constraint(join) else {
            left.extend(right);
            continue;
        };
        let names: Vec<String> = match on {
            JoinConstraint::Using(names) => names.iter().map(last_part).collect(),
            JoinConstraint::Natural => left
                .iter()
                .map(|column| column.name.clone())
                .filter(|name| right.iter().any(|column| column.name == *name))
                .collect(),
            JoinConstraint::On(_) | JoinConstraint::None => {
                let both = [left.as_slice(), right.as_slice()].concat();
                replace_names(on, &|name| key(&both, name));
                Vec::new()
            }
        };

        let mut equalities = Vec::new();
        for name in &names {
            let (own, other) = (position(&left, name)?, position(&right, name)?);
            let (shared, other) = (&mut left[own], &right[other].value);
            equalities.push(build::expr("$1 = $2", &[&shared.value, other]));
            shared.is_key = true;
            match side {
                KeySide::Left | KeySide::OnlyLeft | KeySide::OnlyRight => {}
                KeySide::Right => shared.value = other.clone(),
                KeySide::Either => shared.value = coalesce(&shared.value, other),
            }
        }
        if let Some(all) = build::conjunction(equalities) {
            *on = JoinConstraint::On(all);
        }
        match side {
            KeySide::Left | KeySide::Right | KeySide::Either => {
                right.retain(|column| !names.contains(&column.name));
                left.extend(right);
            }
            KeySide::OnlyLeft => {}
            KeySide::OnlyRight => left = right,
        }
    }
    Ok(left)
}

/// Keeps one call for a chain of joins, because DataFusion doubles each nested one.
fn coalesce(first: &Expr, next: &Expr) -> Expr {
    let earlier = match first {
        Expr::Function(call) => build::arguments(call).unwrap_or_default(),
        column => vec![column],
    };
    build::call("coalesce", earlier.into_iter().chain([next]))
}

/// Expands each `*`, and lets the keys keep their names.
fn items(typed: &[SelectItem], columns: &[Column], schema: &DFSchema) -> Result<Vec<SelectItem>> {
    let mut items = Vec::new();
    let mut taken = HashSet::new();
    for item in typed {
        let selected = match item {
            SelectItem::Wildcard(options) => with_options(columns.to_vec(), options)?,
            SelectItem::QualifiedWildcard(
                SelectItemQualifiedWildcardKind::ObjectName(table),
                options,
            ) => with_options(columns_of(&last_part(table), schema), options)?,
            SelectItem::UnnamedExpr(Expr::Identifier(name))
                if let Some(value) = key(columns, name) =>
            {
                vec![Column {
                    name: name.value.clone(),
                    value,
                    is_key: true,
                }]
            }
            SelectItem::UnnamedExpr(value @ Expr::CompoundIdentifier(path))
                if let [_, name] = path.as_slice()
                    && key(columns, name).is_some() =>
            {
                vec![Column {
                    name: name.value.clone(),
                    value: value.clone(),
                    is_key: false,
                }]
            }
            _ => Vec::new(),
        };
        if selected.is_empty() {
            items.push(item.clone());
        }
        // DataFusion refuses a result that has both `k` and `a.k`, so all get plain names.
        for column in selected {
            items.push(naming::named(column.value, column.name, &mut taken));
        }
    }
    Ok(items)
}

/// Applies `exclude`, `except` and `replace`.
fn with_options(
    mut columns: Vec<Column>,
    options: &WildcardAdditionalOptions,
) -> Result<Vec<Column>> {
    for name in build::omitted(options) {
        let path: Vec<_> = name
            .0
            .iter()
            .filter_map(|part| Some(build::name(&part.as_ident()?.value)))
            .collect();
        let is_named = |column: &mut Column| match path.as_slice() {
            [plain] => column.name == plain.value,
            _ => column.value == Expr::CompoundIdentifier(path.clone()),
        };
        if columns.extract_if(.., is_named).count() == 0 {
            return plan_err!("there is no column `{name}` to exclude");
        }
    }
    for item in options
        .opt_replace
        .iter()
        .flat_map(|replace| &replace.items)
    {
        let replaced = position(&columns, &item.column_name.value)?;
        columns[replaced].value = item.expr.clone();
    }
    Ok(columns)
}
