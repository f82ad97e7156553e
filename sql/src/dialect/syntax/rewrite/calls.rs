//! Calls of functions, with their clauses.

use datafusion::sql::sqlparser::ast::{
    DuplicateTreatment, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentClause,
    FunctionArgumentList, FunctionArguments, Ident, WindowFrame, WindowSpec, WindowType,
};

use super::{Refusal, Result, build, macros, patterns, quantiles, refuse_if};
use crate::dialect::syntax::{advice, error};
use crate::functions::{ADDEND, FunctionKind, KINDS};

/// Checks a call, and returns what replaces it.
pub(super) fn call(call: &mut Function) -> Result<Option<Expr>> {
    let typed = build::function_name(call);
    let name = macros::resolve_alias(&typed);
    if name != typed {
        call.name = Ident::new(name).into();
    }
    let kind = kind_of(name).ok_or_else(|| unknown(name))?;
    if kind == FunctionKind::HigherOrder {
        return Err(Refusal::unsupported(name, advice::UNNEST));
    }

    check_clauses(call, name, kind)?;
    if let Some(rewritten) = quantiles::call(call, name)? {
        return Ok(Some(rewritten));
    }
    if let Some(rewritten) = patterns::call(call, name)? {
        return Ok(Some(rewritten));
    }
    // DataFusion's `any_value` ignores its order.
    if name == "any_value"
        && matches!(&call.args, FunctionArguments::List(list) if !list.clauses.is_empty())
        && let Some(&[value]) = build::arguments(call).as_deref()
    {
        let has_value = build::expr("$1 is not null", &[value]);
        build::add_filter(call, has_value);
        call.name = Ident::new("first_value").into();
    }
    if name.starts_with("regexp_extract")
        && let Some(arguments @ [_, _, _, _]) = build::arguments(call).as_deref()
    {
        return Ok(Some(build::expr(
            &format!("{name}($1, '(?' || $4 || ')' || $2, $3)"),
            arguments,
        )));
    }
    if name.starts_with("regexp_split_to_")
        && let Some(arguments @ [_, _, _]) = build::arguments(call).as_deref()
        && let Expr::Function(flagged) = build::expr(
            &format!("{name}($1, '(?' || $3 || ':' || $2 || ')')"),
            arguments,
        )
    {
        *call = flagged;
    }
    macros::expand(call, name)
}

/// Returns the names of all functions that can be called, with their kinds.
pub(super) fn all() -> impl Iterator<Item = (&'static str, FunctionKind)> {
    KINDS
        .keys()
        .map(String::as_str)
        .chain(macros::names())
        .filter_map(|name| Some((name, kind_of(macros::resolve_alias(name))?)))
        .filter(|(_, kind)| *kind != FunctionKind::HigherOrder)
}

pub(super) fn is_aggregate(expr: &Expr) -> bool {
    let Expr::Function(call) = expr else {
        return false;
    };
    call.over.is_none()
        && kind_of(macros::resolve_alias(&build::function_name(call)))
            == Some(FunctionKind::Aggregate)
}

/// Returns true for an aggregate over a window, except those that are also window functions.
pub(super) fn takes_filter_over_window(expr: &Expr) -> bool {
    let Expr::Function(call) = expr else {
        return false;
    };
    let name = build::function_name(call);
    let name = macros::resolve_alias(&name);
    call.over.is_some()
        && !name.ends_with("_value")
        && KINDS.get(name) == Some(&FunctionKind::Aggregate)
}

fn kind_of(name: &str) -> Option<FunctionKind> {
    KINDS.get(name).copied().or_else(|| macros::kind_of(name))
}

fn unknown(name: &str) -> Refusal {
    let hint = if let Some(instead) = advice::for_function(name) {
        instead.to_owned()
    } else if let Some((operand, function)) = name.rsplit_once('.') {
        format!("write {function}({operand})")
    } else if let Some(near) = error::nearest(name, all().map(|(known, _)| known)) {
        format!("did you mean `{near}`?")
    } else {
        "`show functions` lists them".to_owned()
    };
    Refusal::new(format!("there is no function `{name}`: {hint}"))
}

fn check_clauses(call: &mut Function, name: &str, kind: FunctionKind) -> Result {
    let Function {
        name: _,
        uses_odbc_syntax: _,
        parameters,
        args,
        within_group,
        filter,
        null_treatment,
        over,
    } = call;
    let has_parameters = *parameters != FunctionArguments::None;
    refuse_if(
        has_parameters,
        &format!("{name}(...)(...)"),
        "write all arguments in one list",
    )?;
    check_window(over.as_ref(), name, kind)?;
    let FunctionArgumentList {
        duplicate_treatment,
        args,
        clauses,
    } = match args {
        FunctionArguments::List(list) => list,
        FunctionArguments::None => return Ok(()),
        FunctionArguments::Subquery(_) => {
            return Err(Refusal::unsupported(
                &format!("{name}(select ...)"),
                "put the subquery in parentheses",
            ));
        }
    };

    let is_scalar = kind == FunctionKind::Scalar;
    let is_aggregate = kind == FunctionKind::Aggregate;
    let is_distinct = *duplicate_treatment == Some(DuplicateTreatment::Distinct);
    let misplaced = [
        (is_scalar && over.is_some(), "over"),
        (is_scalar && null_treatment.is_some(), "ignore nulls"),
        (!is_aggregate && filter.is_some(), "filter"),
        (!is_aggregate && !within_group.is_empty(), "within group"),
        (!is_aggregate && is_distinct, "distinct"),
    ];
    let clause = misplaced
        .iter()
        .find(|(is_present, _)| *is_present)
        .map(|(_, clause)| clause.to_string());
    let inner = clauses
        .first()
        .filter(|_| is_scalar)
        .map(ToString::to_string);
    if let Some(clause) = clause.or(inner) {
        return Err(Refusal::new(format!(
            "`{name}` is not an aggregate, so it takes no `{clause}`"
        )));
    }

    if is_distinct {
        check_distinct(args, name)?;
    }

    // DataFusion refuses the other inner clauses by name.
    if ["array_agg", "string_agg"].contains(&name) && !within_group.is_empty() {
        clauses.push(FunctionArgumentClause::OrderBy(std::mem::take(
            within_group,
        )));
    }
    if name == "string_agg" && args.len() == 1 {
        args.push(FunctionArg::Unnamed(FunctionArgExpr::Expr(take_separator(
            clauses,
        ))));
    }
    args.iter_mut().try_for_each(|own| argument(own, name))
}

fn check_distinct(arguments: &[FunctionArg], name: &str) -> Result {
    let wildcard = FunctionArg::Unnamed(FunctionArgExpr::Wildcard);
    refuse_if(
        arguments.iter().all(|argument| *argument == wildcard),
        &format!("{name}(distinct *)"),
        "write select count(*) from (select distinct * from t)",
    )
}

fn check_window(over: Option<&WindowType>, name: &str, kind: FunctionKind) -> Result {
    match over {
        Some(
            WindowType::WindowSpec(WindowSpec {
                window_name: _,
                partition_by: _,
                order_by: _,
                window_frame:
                    Some(WindowFrame {
                        units: _,
                        start_bound: _,
                        end_bound: _,
                    })
                    | None,
            })
            | WindowType::NamedWindow(_),
        ) => Ok(()),
        None if kind == FunctionKind::Window => Err(Refusal::new(format!(
            "`{name}` needs a window: add over (order by x)"
        ))),
        None => Ok(()),
    }
}

fn take_separator(clauses: &mut Vec<FunctionArgumentClause>) -> Expr {
    match clauses.pop_if(|clause| matches!(clause, FunctionArgumentClause::Separator(_))) {
        Some(FunctionArgumentClause::Separator(value)) => Expr::Value(value),
        Some(_) | None => build::text(","),
    }
}

fn argument(argument: &mut FunctionArg, function: &str) -> Result {
    let (FunctionArg::Unnamed(arg)
    | FunctionArg::Named {
        name: _,
        arg,
        operator: _,
    }
    | FunctionArg::ExprNamed {
        name: _,
        arg,
        operator: _,
    }) = argument;
    match arg {
        FunctionArgExpr::Expr(expr) if ["avg", "sum"].contains(&function) => {
            build::wrap(expr, ADDEND);
            Ok(())
        }
        FunctionArgExpr::Expr(_) | FunctionArgExpr::Wildcard => Ok(()),
        FunctionArgExpr::QualifiedWildcard(_) | FunctionArgExpr::WildcardWithOptions(_) => Err(
            Refusal::unsupported(&format!("{function}({arg})"), "name a column"),
        ),
    }
}
