//! Builds syntax trees from templates of SQL, in which `$1`, `$2` and so on stand for expressions.
//! It also reads the parts of a tree that several rewrites need.

use std::collections::HashSet;

use datafusion::sql::sqlparser::ast::helpers::attached_token::AttachedToken;
use datafusion::sql::sqlparser::ast::{
    Cte, ExcludeSelectItem, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentList,
    FunctionArguments, Ident, ObjectName, Query, SelectItem, SetExpr, TableAlias,
    TableAliasColumnDef, Value, VisitMut, WildcardAdditionalOptions, With,
};
use datafusion::sql::sqlparser::dialect::GenericDialect;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Tokenizer;

use crate::dialect::walk;

/// The most nodes that rewrites add to a statement. Copies of copies grow exponentially.
pub(super) const ADDED_NODES_MAX: usize = 20_000;
const VALID: &str = "templates are constants of this crate, and tests use each";

/// Its tokens have no place, so that messages never point into a template.
fn parser(template: &str) -> Parser<'static> {
    let tokens = Tokenizer::new(&GenericDialect, template)
        .tokenize()
        .expect(VALID);
    Parser::new(&GenericDialect).with_tokens(tokens)
}

pub(in crate::dialect::syntax) fn expr(template: &str, arguments: &[&Expr]) -> Expr {
    let mut built = parser(template).parse_expr().expect(VALID);
    fill(&mut built, arguments);
    built
}

pub(in crate::dialect::syntax) fn query(template: &str, arguments: &[&Expr]) -> Box<Query> {
    let mut built = parser(template).parse_query().expect(VALID);
    fill(&mut built, arguments);
    built
}

pub(in crate::dialect::syntax) fn call<'e>(
    function: &str,
    arguments: impl IntoIterator<Item = &'e Expr>,
) -> Expr {
    let arguments = Vec::from_iter(arguments);
    let numbers: Vec<_> = (1..=arguments.len())
        .map(|number| format!("${number}"))
        .collect();
    expr(&format!("{function}({})", numbers.join(", ")), &arguments)
}

/// Joins conditions with `and`.
pub(super) fn conjunction(conditions: impl IntoIterator<Item = Expr>) -> Option<Expr> {
    conditions
        .into_iter()
        .reduce(|all, next| expr("$1 and $2", &[&all, &next]))
}

/// Wraps an expression in the call of a marker function.
pub(in crate::dialect) fn wrap(expression: &mut Expr, marker: &str) {
    let inner = std::mem::replace(expression, Expr::value(Value::Null));
    *expression = Expr::Function(Function {
        name: Ident::new(marker).into(),
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        args: FunctionArguments::List(FunctionArgumentList {
            duplicate_treatment: None,
            args: vec![FunctionArg::Unnamed(FunctionArgExpr::Expr(inner))],
            clauses: Vec::new(),
        }),
        within_group: Vec::new(),
        filter: None,
        null_treatment: None,
        over: None,
    });
}

/// Lets an aggregate take only the rows that also pass this condition.
pub(in crate::dialect::syntax) fn add_filter(call: &mut Function, condition: Expr) {
    call.filter = Some(Box::new(match &call.filter {
        Some(own) => expr("$1 and $2", &[own, &condition]),
        None => condition,
    }));
}

/// Puts the arguments in the place of their numbers.
pub(in crate::dialect::syntax) fn fill(template: &mut impl VisitMut, arguments: &[&Expr]) {
    walk::for_each_expr(template, |expr| {
        if let Expr::Value(value) = expr
            && let Value::Placeholder(name) = &value.value
            && let Ok(number @ 1..) = name[1..].parse::<usize>()
            && let Some(argument) = arguments.get(number - 1)
        {
            *expr = Expr::clone(argument);
        }
    });
}

pub(in crate::dialect::syntax) fn count_nodes(expr: &Expr) -> usize {
    let mut nodes = 0;
    walk::has_expr(expr, |_| {
        nodes += 1;
        false
    });
    nodes
}

pub(in crate::dialect::syntax) fn text(value: impl Into<String>) -> Expr {
    Expr::value(Value::SingleQuotedString(value.into()))
}

pub(in crate::dialect::syntax) fn number(value: impl ToString) -> Expr {
    Expr::value(Value::Number(value.to_string(), false))
}

pub(in crate::dialect::syntax) fn name(value: impl Into<String>) -> Ident {
    Ident::with_quote('"', value)
}

pub(in crate::dialect::syntax) fn alias(name: Ident) -> TableAlias {
    TableAlias {
        explicit: true,
        name,
        columns: Vec::new(),
        at: None,
    }
}

/// Returns a table of `with`. Without `columns`, it has those of the query.
pub(in crate::dialect) fn common_table(name: &Ident, columns: Vec<Ident>, query: &Query) -> Cte {
    let columns = columns.into_iter().map(|name| TableAliasColumnDef {
        name,
        data_type: None,
    });
    Cte {
        alias: TableAlias {
            columns: columns.collect(),
            ..alias(name.clone())
        },
        query: Box::new(query.clone()),
        from: None,
        materialized: None,
        closing_paren_token: AttachedToken::empty(),
    }
}

/// Makes `with ... (query)` of a query.
pub(in crate::dialect) fn put_below_with(inner: &mut Box<Query>, with: With) {
    let body = std::mem::replace(inner, query("select 1", &[]));
    inner.with = Some(with);
    *inner.body = SetExpr::Query(body);
}

/// Returns the text of a literal in quotes.
pub(in crate::dialect::syntax) fn as_text(expr: &Expr) -> Option<&str> {
    match without_parentheses(expr) {
        Expr::Value(literal) if let Value::SingleQuotedString(text) = &literal.value => Some(text),
        _ => None,
    }
}

/// Returns the text of a literal number.
pub(in crate::dialect::syntax) fn digits(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Value(literal) if let Value::Number(digits, _) = &literal.value => Some(digits),
        _ => None,
    }
}

pub(in crate::dialect::syntax) fn without_parentheses(expr: &Expr) -> &Expr {
    match expr {
        Expr::Nested(inner) => without_parentheses(inner),
        _ => expr,
    }
}

/// Returns the name of a function in lower case.
pub(in crate::dialect) fn function_name(call: &Function) -> String {
    call.name
        .to_string()
        .trim_matches(['"', '`'])
        .to_lowercase()
}

/// Returns the arguments of a call, unless one has a name or is `*`.
pub(in crate::dialect::syntax) fn arguments(call: &Function) -> Option<Vec<&Expr>> {
    let FunctionArguments::List(list) = &call.args else {
        return None;
    };
    list.args
        .iter()
        .map(|argument| match argument {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
            _ => None,
        })
        .collect()
}

/// Returns the expression of an item of `select`, unless it stands for several columns.
pub(in crate::dialect::syntax) fn item_expr(item: &SelectItem) -> Option<&Expr> {
    match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
        _ => None,
    }
}

/// Returns the names that the items of a `select` give with `as`.
pub(super) fn item_aliases(items: &[SelectItem]) -> HashSet<String> {
    let aliases = items.iter().filter_map(|item| match item {
        SelectItem::ExprWithAlias { alias, .. } => Some(alias.value.clone()),
        _ => None,
    });
    aliases.collect()
}

/// Returns the columns that `*` leaves out, with `exclude` or with `except`.
pub(in crate::dialect::syntax) fn omitted(options: &WildcardAdditionalOptions) -> Vec<ObjectName> {
    let mut omitted = excluded(options).to_vec();
    if let Some(except) = &options.opt_except {
        let names = std::iter::once(&except.first_element).chain(&except.additional_elements);
        omitted.extend(names.cloned().map(ObjectName::from));
    }
    omitted
}

fn excluded(options: &WildcardAdditionalOptions) -> &[ObjectName] {
    match &options.opt_exclude {
        Some(ExcludeSelectItem::Single(name)) => std::slice::from_ref(name),
        Some(ExcludeSelectItem::Multiple(names)) => names,
        None => &[],
    }
}

/// Keeps `*` from showing these columns.
pub(in crate::dialect::syntax) fn exclude(
    options: &mut WildcardAdditionalOptions,
    columns: &[ObjectName],
) {
    let names = [excluded(options), columns].concat();
    options.opt_exclude = Some(ExcludeSelectItem::Multiple(names));
}
