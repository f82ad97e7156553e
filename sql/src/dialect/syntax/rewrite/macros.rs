//! The functions of DuckDB that are other names for DataFusion's, or expressions over them.

use datafusion::sql::sqlparser::ast::{Expr, Function, FunctionArguments};

use super::{Refusal, Result, build};
use crate::dialect::walk;
use crate::functions::{FunctionKind, KINDS};

/// A function, and its other names.
const ALIASES: &[(&str, &str)] = &[
    ("approx_distinct", "approx_count_distinct"),
    ("approx_percentile_cont", "approx_quantile"),
    ("arg_max", "argmax max_by"),
    ("arg_min", "argmin min_by"),
    ("array_agg", "list"),
    ("array_min", "list_min"),
    ("ascii", "ord unicode"),
    ("ceil", "ceiling"),
    ("count_if", "countif"),
    ("date_diff", "datediff"),
    ("day", "dayofmonth"),
    ("dayofweek", "weekday"),
    ("ends_with", "suffix"),
    ("first_value", "first"),
    ("if", "iif"),
    ("json_extract", "json_extract_path"),
    ("json_extract_string", "json_extract_path_text"),
    ("last_value", "last"),
    ("length", "len"),
    ("lower", "lcase"),
    ("make_array", "list_value"),
    ("octet_length", "strlen"),
    ("quantile_disc", "percentile_disc quantile"),
    ("regexp_like", "regexp_matches"),
    (
        "regexp_split_to_array",
        "str_split_regex string_split_regex",
    ),
    ("starts_with", "prefix"),
    ("string_agg", "group_concat listagg"),
    ("string_split", "split str_split"),
    ("upper", "ucase"),
    ("uuid", "gen_random_uuid"),
    ("var_samp", "variance"),
    ("week", "weekofyear"),
];

/// The name of a macro, its parameters, and its meaning.
type Macro = (&'static str, &'static str, &'static str);

#[rustfmt::skip]
const SCALARS: &[Macro] = &[
    ("century", "time", "(date_part('year', $1) + 99) // 100"),
    ("date", "time", "cast($1 as date)"),
    ("date_add", "time, interval", "$1 + $2"),
    // `date_diff` chooses the meaning by the unit.
    ("date_diff", "'day', start, end", ""),
    ("day", "time", "cast(date_part('day', $1) as bigint)"),
    ("dayname", "time", "to_char($1, '%A')"),
    ("dayofweek", "time", "cast(date_part('dow', $1) as bigint)"),
    ("dayofyear", "time", "cast(date_part('doy', $1) as bigint)"),
    ("decade", "time", "date_part('year', $1) // 10"),
    ("epoch", "time", "date_part('epoch', $1)"),
    ("hour", "time", "cast(date_part('hour', $1) as bigint)"),
    ("if", "condition, a, b", "case when $1 then $2 else $3 end"),
    ("isfinite", "x", "abs(cast($1 as double)) < cast('inf' as double)"),
    ("isinf", "x", "abs(cast($1 as double)) = cast('inf' as double)"),
    ("isodow", "time", "cast(date_part('isodow', $1) as bigint)"),
    ("isoyear", "time", "cast(date_part('isoyear', $1) as bigint)"),
    ("last_day", "time", "cast($1 as date) - date_part('day', $1) + 1 + interval '1 month' - 1"),
    ("microsecond", "time", "cast(date_part('microsecond', $1) as bigint)"),
    ("millisecond", "time", "cast(date_part('millisecond', $1) as bigint)"),
    ("minute", "time", "cast(date_part('minute', $1) as bigint)"),
    ("mod", "a, b", "$1 % $2"),
    ("month", "time", "cast(date_part('month', $1) as bigint)"),
    ("monthname", "time", "to_char($1, '%B')"),
    ("quarter", "time", "cast(date_part('quarter', $1) as bigint)"),
    ("regexp_full_match", "text, pattern", "regexp_like($1, '^(?:' || $2 || ')$')"),
    ("regexp_split_to_table", "text, pattern", "unnest(regexp_split_to_array($1, $2))"),
    ("second", "time", "cast(date_part('second', $1) as bigint)"),
    ("sign", "x", "cast(nanvl(signum($1), 0) as bigint)"),
    ("strftime", "time, '%Y-%m-%d'", "to_char($1, $2)"),
    ("string_split", "text, separator",
        "case when $1 = '' then [''] else string_to_array($1, nullif($2, '')) end"),
    ("week", "time", "cast(date_part('week', $1) as bigint)"),
    ("year", "time", "cast(date_part('year', $1) as bigint)"),
    ("yearweek", "time", "date_part('isoyear', $1) * 100 + date_part('week', $1)"),
];

#[rustfmt::skip]
const AGGREGATES: &[Macro] = &[
    ("arg_max", "value, key",
        "first_value($1 order by $2 desc) filter (where $1 is not null and $2 is not null)"),
    ("arg_min", "value, key",
        "first_value($1 order by $2) filter (where $1 is not null and $2 is not null)"),
    ("count_if", "condition", "sum(cast(cast($1 as boolean) as bigint))"),
];

/// Over a window, DataFusion's aggregates take no order of their own.
#[rustfmt::skip]
const OVER_WINDOWS: &[Macro] = &[
    ("arg_max", "value, key",
        "get_field(max(row($2, $1)) filter (where $1 is not null and $2 is not null), 'c1')"),
    ("arg_min", "value, key",
        "get_field(min(row($2, $1)) filter (where $1 is not null and $2 is not null), 'c1')"),
];

pub(super) fn names() -> impl Iterator<Item = &'static str> {
    let macros = SCALARS.iter().chain(AGGREGATES).map(|(name, ..)| *name);
    macros.chain(ALIASES.iter().flat_map(|(_, others)| others.split(' ')))
}

/// Returns the function that a name stands for.
pub(super) fn resolve_alias(name: &str) -> &str {
    ALIASES
        .iter()
        .find(|(_, others)| others.split(' ').any(|other| other == name))
        .map_or(name, |(function, _)| function)
}

fn find(macros: &[Macro], name: &str) -> Option<Macro> {
    macros.iter().find(|(known, ..)| *known == name).copied()
}

pub(super) fn kind_of(name: &str) -> Option<FunctionKind> {
    let aggregate = find(AGGREGATES, name).map(|_| FunctionKind::Aggregate);
    aggregate.or_else(|| find(SCALARS, name).map(|_| FunctionKind::Scalar))
}

/// Returns true if an expression calls a macro or an alias.
pub(super) fn is_call(expr: &Expr) -> bool {
    matches!(expr, Expr::Function(call) if !KINDS.contains_key(&build::function_name(call)))
}

/// Returns the meaning of a call, or `None` if the function is not a macro.
pub(super) fn expand(call: &Function, name: &str) -> Result<Option<Expr>> {
    let found = find(OVER_WINDOWS, name)
        .filter(|_| call.over.is_some())
        .or_else(|| find(AGGREGATES, name))
        .or_else(|| find(SCALARS, name));
    let Some((_, parameters, template)) = found else {
        return Ok(None);
    };
    let arguments = build::arguments(call)
        .filter(|arguments| arguments.len() == parameters.split(',').count())
        .ok_or_else(|| Refusal::new(format!("write it like {name}({parameters})")))?;
    let repeats_argument =
        name == "date_diff" || find(SCALARS, name).is_some() && template.matches("$1").count() > 1;
    if repeats_argument && super::volatile::calls_volatile(call) {
        return Err(Refusal::new(format!(
            "`{name}` cannot take a random value: compute that in a subquery"
        )));
    }
    if let ("date_diff", [unit, start, end]) = (name, arguments.as_slice()) {
        return date_diff(unit, [start, end]).map(Some);
    }
    if let FunctionArguments::List(list) = &call.args
        && (list.duplicate_treatment.is_some()
            || !list.clauses.is_empty()
            || !call.within_group.is_empty())
    {
        return Err(Refusal::new(format!(
            "`{name}` takes no `distinct` or `order by`"
        )));
    }

    // The arguments come last, because their own aggregates must keep their clauses.
    let mut meaning = build::expr(template, &[]);
    walk::for_each_expr(&mut meaning, |part| {
        if let Expr::Function(inner) = part
            && KINDS.get(&build::function_name(inner)) == Some(&FunctionKind::Aggregate)
        {
            inner.over.clone_from(&call.over);
            inner.null_treatment = call.null_treatment;
            if let Some(typed) = &call.filter {
                build::add_filter(inner, Expr::clone(typed));
            }
        }
    });
    build::fill(&mut meaning, &arguments);
    Ok(Some(meaning))
}

/// Counts the boundaries of a unit between two times. Weeks are whole sevens of days.
fn date_diff(unit: &Expr, times: [&Expr; 2]) -> Result<Expr> {
    let unit = build::as_text(unit).unwrap_or_default().to_lowercase();
    let unit = unit.strip_suffix('s').unwrap_or(&unit);
    let micros = "cast(cast($1 as timestamp(6)) as bigint)";
    // Division rounds towards 0, so times before 1970 are first rounded down.
    let whole = |size: u64| format!("({micros} - ({micros} % {size} + {size}) % {size}) // {size}");
    let position = match unit {
        "century" | "centurie" => "date_part('year', $1) // 100".to_owned(),
        "decade" => "date_part('year', $1) // 10".to_owned(),
        "year" => "cast(date_part('year', $1) as bigint)".to_owned(),
        "quarter" => "date_part('year', $1) * 4 + date_part('quarter', $1)".to_owned(),
        "month" => "date_part('year', $1) * 12 + date_part('month', $1)".to_owned(),
        "week" | "day" => "cast(cast($1 as date) as bigint)".to_owned(),
        "hour" => whole(3_600_000_000),
        "minute" => whole(60_000_000),
        "second" => whole(1_000_000),
        "millisecond" => whole(1_000),
        "microsecond" => micros.to_owned(),
        _ => {
            return Err(Refusal::new(
                "`date_diff` takes a unit in quotes, from 'century' to 'microsecond': \
                 date_diff('day', start, end)",
            ));
        }
    };
    let [start, end] = times.map(|time| build::expr(&position, &[time]));
    let template = if unit == "week" {
        "($2 - $1) // 7"
    } else {
        "$2 - $1"
    };
    Ok(build::expr(template, &[&start, &end]))
}
