//! The `vivat sql` lines that do what the programs over tables refuse.
//!
//! Parameters are checked without the job's inputs, so `FILE` stands for them.

use std::collections::BTreeMap;

use super::table::names::{self, items, split_equation};

/// Returns the advice to run a query, which is quoted for a shell.
pub(crate) fn advice(query: &str) -> String {
    // Names in braces are not SQL.
    let mut quoted = query.replace(['{', '}'], "\"");
    for sign in ["\\", "\"", "$", "`"] {
        quoted = quoted.replace(sign, &format!("\\{sign}"));
    }
    format!("SQL can do it: vivat sql \"{quoted}\"")
}

/// Returns the advice for a group-by with these parameters.
pub(crate) fn grouped(key: &str, aggregates: &str, condition: &str) -> String {
    let column = |item: &str| {
        let (call, condition) = names::parted(item, "where");
        let (name, call) = split_equation(call).map_or((None, call), |it| (Some(it.0), it.1));
        let call = match call {
            "count" => "count(*)".to_owned(),
            call => call
                .replace("distinct-count(", "count(distinct ")
                .replace("quantile(", "percentile_cont("),
        };
        let filter = condition.map_or(String::new(), |it| format!(" filter (where {it})"));
        let name = name.map_or(String::new(), |name| format!(" as {name}"));
        format!("{call}{filter}{name}")
    };
    let columns: Vec<String> = items(aggregates).into_iter().map(column).collect();
    let (key, columns) = (items(key).join(", "), columns.join(", "));
    let condition = match condition.trim() {
        "" => String::new(),
        condition => format!(" where {condition}"),
    };
    advice(&format!(
        "select {key}, {columns} from 'FILE'{condition} group by {key}"
    ))
}

/// Returns the advice for a join with these parameters. `kind` is the word before `join` in SQL.
pub(crate) fn joined(given: &BTreeMap<String, String>, kind: &str) -> String {
    let text = |name: &str| given.get(name).map(String::as_str);
    let text = |name: &str| text(name).filter(|it| !it.is_empty());
    let (left, right) = (text("left"), text("right"));
    let (left, right) = (left.unwrap_or("LEFT"), right.unwrap_or("RIGHT"));
    let keys = items(text("left-columns").unwrap_or("KEY"));
    let condition = match text("right-columns") {
        None => format!("using ({})", keys.join(", ")),
        Some(others) => {
            let pairs = keys.iter().zip(items(others));
            let pairs: Vec<String> = pairs.map(|(a, b)| format!("l.{a} = r.{b}")).collect();
            format!("on {}", pairs.join(" and "))
        }
    };
    advice(&format!(
        "select * from '{left}' l {kind} join '{right}' r {condition}"
    ))
}

/// Returns the advice for a value that a parameter does not take, if SQL has it.
pub(crate) fn instead(
    program: &str,
    parameter: &str,
    given: &BTreeMap<String, String>,
) -> Option<String> {
    let value = given.get(parameter)?.to_ascii_lowercase();
    let kind = match (program, parameter, value.as_str()) {
        ("join", "type", "full" | "outer" | "full-outer" | "full outer") => "full",
        ("join", "type", "right") => "right",
        ("join", "type", "semi") => "left semi",
        ("join", "type", "anti") => "left anti",
        (_, _, _) => return None,
    };
    Some(joined(given, kind))
}
