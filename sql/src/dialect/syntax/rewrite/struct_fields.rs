//! Rewrites `after.*`, where `after` is a struct, to its fields.
//!
//! ```text
//! select after.* exclude (zip), source.lsn from feed
//! select after.id as id, after.city as city, source.lsn as lsn from feed
//! ```

use std::collections::HashSet;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::{DFSchemaRef, Result, plan_err};
use datafusion::sql::sqlparser::ast::{
    Expr, Ident, Select, SelectItem, SelectItemQualifiedWildcardKind, WildcardAdditionalOptions,
};

use super::{build, naming};

/// Returns the columns of a `select` that has only this item.
pub(super) type DescribeItem<'d> = &'d dyn Fn(SelectItem) -> Result<DFSchemaRef>;

/// Returns `None` if no item is the `*` of a struct. A table of the same name wins.
pub(super) fn expand(
    items: &[SelectItem],
    describe: DescribeItem<'_>,
) -> Result<Option<Vec<SelectItem>>> {
    let (mut expanded, mut has_struct) = (Vec::new(), false);
    for item in items {
        let SelectItem::QualifiedWildcard(
            SelectItemQualifiedWildcardKind::ObjectName(name),
            options,
        ) = item
        else {
            expanded.push(item.clone());
            continue;
        };
        let path: Vec<Ident> = name
            .0
            .iter()
            .filter_map(|part| part.as_ident().cloned())
            .collect();
        let value = match &path[..] {
            [name] => Expr::Identifier(name.clone()),
            _ => Expr::CompoundIdentifier(path.clone()),
        };
        let kind = SelectItemQualifiedWildcardKind::ObjectName(name.clone());
        let of_table = SelectItem::QualifiedWildcard(kind, WildcardAdditionalOptions::default());
        // DataFusion reports a name that is neither a table nor a column.
        if describe(of_table).is_err()
            && let Ok(columns) = describe(SelectItem::UnnamedExpr(value))
        {
            expanded.extend(fields(&path, columns.field(0).data_type(), options)?);
            has_struct = true;
        } else {
            expanded.push(item.clone());
        }
    }
    if !has_struct {
        return Ok(None);
    }
    name_fields(&mut expanded);
    Ok(Some(expanded))
}

/// Returns true if a `select` has an item like `x.*`.
pub(super) fn may_have_struct(select: &Select) -> bool {
    let mut items = select.projection.iter();
    items.any(|item| matches!(item, SelectItem::QualifiedWildcard(..)))
}

fn fields(
    path: &[Ident],
    data_type: &DataType,
    options: &WildcardAdditionalOptions,
) -> Result<Vec<SelectItem>> {
    let shown = Vec::from_iter(path.iter().map(|name| name.value.as_str())).join(".");
    let replaced = Vec::from_iter(
        options
            .opt_replace
            .iter()
            .flat_map(|replace| &replace.items),
    );
    let omitted = build::omitted(options);
    let omitted = Vec::from_iter(omitted.iter().filter_map(|name| name.0.last()?.as_ident()));
    let names: Vec<&String> = match data_type {
        DataType::Struct(fields) => fields.iter().map(|field| field.name()).collect(),
        // A key of JSON that has been null so far has only the fields that the query gives it.
        DataType::Null => replaced
            .iter()
            .map(|item| &item.column_name.value)
            .collect(),
        _ => return plan_err!("`{shown}` is neither a table nor a struct, so it has no `.*`"),
    };
    let mut named = replaced
        .iter()
        .map(|item| &item.column_name)
        .chain(omitted.iter().copied());
    if let Some(unknown) = named.find(|name| !data_type.is_null() && !names.contains(&&name.value))
    {
        return plan_err!("`{shown}` has no field `{}`", unknown.value);
    }

    let mut items = Vec::new();
    for name in names {
        if omitted.iter().any(|other| other.value == *name) {
            continue;
        }
        items.push(
            match replaced.iter().find(|item| item.column_name.value == *name) {
                Some(item) => SelectItem::ExprWithAlias {
                    expr: item.expr.clone(),
                    alias: build::name(name),
                },
                None => {
                    let field = [path, &[build::name(name)]].concat();
                    SelectItem::UnnamedExpr(Expr::CompoundIdentifier(field))
                }
            },
        );
    }
    Ok(items)
}

/// Gives each field its own name, as a `select` without `*` does. DataFusion would call one
/// `feed.source[lsn]`.
fn name_fields(items: &mut [SelectItem]) {
    let mut taken: HashSet<String> = items
        .iter()
        .filter_map(|item| match item {
            SelectItem::ExprWithAlias { alias: name, .. }
            | SelectItem::UnnamedExpr(Expr::Identifier(name)) => Some(name.value.to_lowercase()),
            _ => None,
        })
        .collect();
    for item in items {
        if let SelectItem::UnnamedExpr(field @ Expr::CompoundIdentifier(path)) = &*item
            && let Some(name) = path.last()
        {
            *item = naming::named(field.clone(), name.value.clone(), &mut taken);
        }
    }
}
