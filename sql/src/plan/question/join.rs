//! Translates `join`: the key, the other left columns, the other right columns.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Column as Name, JoinType, NullEquality, Result};
use datafusion::logical_expr::type_coercion::binary::comparison_coercion;
use datafusion::logical_expr::{Expr, LogicalPlanBuilder, lit};
use vivat_programs::tables::question::Join;
use vivat_shared::passed_over::PassedOver;

use super::calls::{self, counting};
use super::expression::Typed;
use super::order::Natural;
use super::scope::{Column, Origin, Rows, Scope};

/// Returns the joined rows, and the order of their keys.
pub(super) fn joined(how: &Join, mut left: Rows, mut right: Rows) -> Result<(Rows, Natural)> {
    let [left_keys, right_keys] =
        [(&mut left, true), (&mut right, false)].map(|(rows, is_left)| {
            let keys = rows.scope.bind(|header| how.keys(header, is_left))?;
            let named = rows.scope.named();
            Result::<Vec<_>>::Ok(
                keys.into_iter()
                    .map(|(name, at)| (name, named[at].clone()))
                    .collect(),
            )
        });
    let (left_keys, right_keys) = (left_keys?, right_keys?);
    let pairs = left_keys.iter().zip(&right_keys);
    let (of_left, of_right) = pairs
        .map(|(left, right)| comparable(&left.1, &right.1))
        .unzip();
    let key = |(name, column): &(String, Column)| Column {
        name: name.clone(),
        ..column.clone()
    };
    let mut whole: Vec<Column> = left_keys.iter().map(key).collect();
    whole.extend(others(&left.scope, &left_keys));
    let mut later = others(&right.scope, &right_keys);
    let (plan, left_names) = side(&mut left, &mut whole, of_left, "left")?;
    let (other, right_names) = side(&mut right, &mut later, of_right, "right")?;
    for mut column in later {
        while whole.iter().any(|known| known.name == column.name) {
            column.name.push_str("_right");
        }
        whole.push(column);
    }
    // An inner join is a left one, too, so that rows without a partner can be counted.
    let (keys, nulls) = ((left_names, right_names), NullEquality::NullEqualsNull);
    let plan = plan.join_detailed(other.build()?, JoinType::Left, keys, None, nulls)?;
    let lacks = right.scope.positions[1].clone().is_null();
    let stays = Typed::new(lit(how.keeps_left).or(!lacks.clone()), DataType::Boolean);
    let plan = plan.filter(counting(PassedOver::UnmatchedLeft, lacks, stays))?;
    let scope = Scope {
        whole,
        positions: [left.scope.positions, right.scope.positions].concat(),
        display: format!("{} joined with {}", left.scope.display, right.scope.display),
        calls: left.scope.calls.without_places(),
        is_empty: left.scope.is_empty || right.scope.is_empty,
        others: Vec::new(),
    };
    Ok((Rows { plan, scope }, Natural::Keys(left_keys.len())))
}

/// Returns the columns beside the key.
fn others(scope: &Scope, keys: &[(String, Column)]) -> Vec<Column> {
    let is_key = |column: &Column| keys.iter().any(|(_, key)| key.name == column.name);
    let mut columns = if scope.whole.iter().filter(|column| is_key(column)).count() == keys.len() {
        scope.whole.clone()
    } else {
        scope.flat()
    };
    columns.retain(|column| !is_key(column));
    columns
}

/// Numbers match by value, and so do times. Values of different kinds match if their texts do.
fn comparable(left: &Column, right: &Column) -> (Typed, Typed) {
    let [a, b] = [left, right].map(|side| side.value.clone().plain());
    let both = |is_it: fn(&DataType) -> bool| is_it(&a.data_type) && is_it(&b.data_type);
    let common = comparison_coercion(&a.data_type, &b.data_type);
    match common {
        _ if both(DataType::is_numeric) && !both(|data_type| !data_type.is_floating()) => {
            (a.float(), b.float())
        }
        Some(common) if both(DataType::is_numeric) || both(DataType::is_temporal) => {
            (a.cast(common.clone()), b.cast(common))
        }
        _ if a.data_type == b.data_type && !a.data_type.is_nested() => (a, b),
        _ => {
            let text = |value, of: &Column| {
                calls::text(value, of.origin != Origin::Stated).cast(DataType::Utf8View)
            };
            (text(a, left), text(b, right))
        }
    }
}

/// Returns the plan of one side, and the names of its key. Its columns get names of their own.
fn side(
    rows: &mut Rows,
    columns: &mut [Column],
    mut keys: Vec<Typed>,
    prefix: &str,
) -> Result<(LogicalPlanBuilder, Vec<Name>)> {
    let is_empty = keys
        .iter()
        .map(|key| {
            if key.data_type.is_string() {
                key.expr.clone().is_null().or(key.expr.clone().eq(lit("")))
            } else {
                key.expr.clone().is_null()
            }
        })
        .reduce(Expr::and)
        .unwrap_or(lit(false));
    keys[0].expr = counting(PassedOver::EmptyKey, is_empty, keys[0].clone());
    let values = keys
        .iter_mut()
        .chain(columns.iter_mut().map(|column| &mut column.value));
    let all = values
        .map(|value| &mut value.expr)
        .chain(&mut rows.scope.positions);
    let plan = rows.plan.clone().project(Scope::pin(all, prefix))?;
    let names = keys.iter().filter_map(|key| key.expr.try_as_col().cloned());
    Ok((plan, names.collect()))
}
