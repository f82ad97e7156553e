//! Expressions in the parameters of a group-by.
//!
//! A group-by itself knows only columns. So each expression in its keys and aggregates becomes a
//! column in its view of the tables, named after the expression as it was typed.

use vivat_engine::program::parameters::{ParameterError, Parameters};
use vivat_mapreduce::CsvHeader;

use super::plan::{Plan, lacking};
use crate::tables::ask::view::{Added, View, missing_of};
use crate::tables::ask::{
    Expression, HAVING, LIMIT, LIMIT_BY, Node, ORDER_BY, WHERE, condition, order, parted,
};
use crate::tables::sql_line;
use crate::tables::table::names::{self, definition, items, name, quoted, split_equation};
use crate::tables::table::sheet::DERIVE;
use crate::tables::table::write::fields;
use crate::tables::table::{MISSING, Missing};

/// A group-by whose keys and aggregates are columns.
#[derive(Debug, Clone)]
pub(super) struct GroupRequest {
    /// The parameters without expressions.
    pub(super) parameters: Parameters,
    /// The plan that `parameters` describes.
    pub(super) plan: Plan,
    pub(super) view: View,
    /// All derived columns, in terms of the file's own.
    pub(super) derived: Vec<(String, Expression)>,
    /// The condition for groups.
    pub(super) having: Option<Expression>,
    /// The sort order of the groups, in terms of the output's columns.
    pub(super) order: String,
    pub(super) limit_by: String,
    /// The texts that mean a missing value in the result.
    pub(super) missing: String,
}

/// The columns that expressions become.
#[derive(Default)]
struct Columns {
    /// The parameter that is being read.
    parameter: &'static str,
    /// The derived columns.
    known: Vec<(String, Expression)>,
    added: Vec<Added>,
    /// Whether an expression uses a derived column.
    is_known_used: bool,
    /// Whether an aggregate uses a derived column.
    is_known_aggregated: bool,
}

impl Columns {
    /// Replaces derived columns in an expression.
    fn resolved(&mut self, expression: Expression) -> Expression {
        let is_known = |name: &str| self.known.iter().any(|(known, _)| known == name);
        self.is_known_used |= expression.columns().any(is_known);
        expression.with(&self.known)
    }

    /// Reads the derived columns. Returns those that are plain arithmetic, which the group-by
    /// computes itself, without writing them as text.
    fn derive(&mut self, list: &str) -> Result<String, String> {
        let mut own = Vec::new();
        for item in items(list) {
            let (column, text) = definition(item)?;
            let parsed = Expression::parse(text);
            // Arithmetic takes what it cannot read, like `a > 1`, for the name of a column.
            let is_more = parsed.as_ref().is_ok_and(|it| it.column().is_none());
            let arithmetic = Expression::arithmetic(text).ok();
            let arithmetic = arithmetic.filter(|it| !is_more || it.column().is_none());
            let is_own = arithmetic.is_some();
            let expression = parsed.or_else(|what| {
                arithmetic.ok_or_else(|| format!("`{item}` is not an expression: {what}"))
            });
            let expression = expression?.with(&self.known);
            self.known.push((column.clone(), expression.clone()));
            match is_own {
                true => own.push(item),
                false => self.added.push(Added::named((column, expression))),
            }
        }
        Ok(own.join(", "))
    }

    /// Adds a key. A number is refused, because people mean a column by it, as in SQL.
    fn key(&mut self, typed: &str) {
        self.add(typed);
        let added = self.added.last_mut();
        if let Some(added) = added.filter(|it| it.is_typed && it.name == typed)
            && matches!(added.expression.node, Node::Number(_))
        {
            added.mistake = Some(format!(
                "`{typed}` is the same in all rows: group by names of columns, or write \
                 key=\"'all'\" for one group"
            ));
        }
    }

    /// Adds a column to the view if `typed` is an expression, or a derived column needed as text.
    fn add(&mut self, typed: &str) {
        let typed = typed.trim();
        let column = name(typed);
        if self.added.iter().any(|added| added.name == column) {
            return;
        }
        let is_derived = self.known.iter().any(|(known, _)| *known == column);
        let (expression, mistake) = match Expression::parse(typed) {
            _ if is_derived => (self.resolved(Expression::of_column(&column)), None),
            Ok(expression) if expression.column().is_some() => return,
            Ok(expression) => (self.resolved(expression), None),
            Err(mistake) => (Expression::of_column(&column), Some(mistake)),
        };
        self.added.push(Added {
            name: column,
            expression,
            is_typed: !is_derived,
            parameter: if is_derived {
                DERIVE.name
            } else {
                self.parameter
            },
            mistake,
        });
    }

    /// Returns an aggregate without expressions and conditions.
    fn aggregate(&mut self, item: &str) -> Result<String, String> {
        let (call, condition) = parted(item, "where");
        let (own, call) = match split_equation(call) {
            Some((own, call)) => (Some(name(own)), call),
            None => (None, call),
        };
        let (function, given) = match call.split_once('(') {
            Some((function, rest)) => (function.trim(), rest.strip_suffix(')').unwrap_or(rest)),
            None => (call.trim(), ""),
        };
        let arguments = items(given);
        let columns = match function {
            "quantile" => arguments.len().saturating_sub(1),
            _ => arguments.len(),
        };
        let Some(condition) = condition else {
            for argument in &arguments[..columns] {
                match self.known.iter().any(|(known, _)| *known == name(argument)) {
                    true => self.is_known_aggregated = true,
                    false => self.add(argument),
                }
            }
            return Ok(item.to_owned());
        };
        let test = Expression::parse(condition)?;
        let first = arguments.first().copied().unwrap_or("1");
        // Some tables have a column for each year.
        let is_year = first.len() >= 4 && first.bytes().all(|it| it.is_ascii_digit());
        let value = match is_year {
            true => Expression::of_column(first),
            false => Expression::parse(first)?,
        };
        let column = format!("{first} where {condition}");
        let chosen = self.resolved(test.choosing(value));
        self.added.push(Added {
            parameter: self.parameter,
            ..Added::named((column.clone(), chosen))
        });
        let shown = own.unwrap_or_else(|| {
            let words = [function].into_iter().chain(arguments.iter().copied());
            let words: Vec<String> = words.map(name).collect();
            format!("{} where {condition}", words.join("_"))
        });
        let rest = arguments.get(1..).unwrap_or_default().iter();
        let rest: String = rest.map(|argument| format!(", {argument}")).collect();
        let (shown, column) = (quoted(&shown), quoted(&column));
        Ok(format!("{shown} = {function}({column}{rest})"))
    }
}

impl GroupRequest {
    pub(super) fn from_parameters(parameters: &Parameters) -> Result<Self, ParameterError> {
        let refuse = |name: &'static str| move |what| parameters.error(name, what);
        refuse_sql(parameters)?;
        let mut columns = Columns::default();
        let own = columns.derive(parameters.text(DERIVE.name));
        let own = own.map_err(refuse(DERIVE.name))?;
        let condition = condition(parameters, WHERE.name)?;
        let condition = condition.map(|condition| columns.resolved(condition));
        columns.parameter = "key";
        for key in items(parameters.text("key")) {
            columns.key(key);
        }
        columns.parameter = "aggregate";
        let aggregates = items(parameters.text("aggregate"));
        let aggregates = aggregates.iter().map(|item| columns.aggregate(item));
        let aggregates: Result<Vec<String>, String> = aggregates.collect();
        let aggregates = aggregates.map_err(refuse("aggregate"))?;
        // The plan refuses unused derived columns, so drop them if only the view uses them.
        let is_used_by_view = columns.is_known_used && !columns.is_known_aggregated;
        let own = if is_used_by_view { "" } else { &own };
        let plain = parameters
            .with("aggregate", &aggregates.join(", "))
            .with(DERIVE.name, own);
        let plan = Plan::from_parameters(&plain)?;
        let mut asked = Self {
            view: View {
                condition,
                added: columns.added,
                needed: plan.needed(),
                listed: None,
                missing: missing_of(parameters),
                order: Vec::new(),
                groups: 0,
            },
            derived: columns.known,
            parameters: plain,
            plan,
            having: None,
            order: String::new(),
            limit_by: String::new(),
            missing: Missing::in_results(parameters.text(MISSING.name)),
        };
        asked.read_result(parameters)?;
        Ok(asked)
    }

    /// Reads the parameters about the result, whose columns are known now.
    fn read_result(&mut self, parameters: &Parameters) -> Result<(), ParameterError> {
        let plan = &self.plan;
        let typed = typed_columns(parameters, plan);
        let about = [HAVING.name, ORDER_BY.name, LIMIT_BY.name];
        let [having, order, limit_by] = about.map(|name| by_name(parameters.text(name), &typed));
        let shown = plan.aggregates.iter().map(|it| &it.name);
        let shown = plan.keys.names.iter().chain(shown);
        let mut header = Vec::new();
        fields(shown.map(|name| name.as_bytes()), &mut header);
        let header = CsvHeader::parse(&header, true).ok().flatten();
        let header = header.as_ref();
        if !having.trim().is_empty() {
            let having = Expression::parse(&having);
            let having = having.map_err(|what| parameters.error(HAVING.name, what))?;
            if let Some(Err(error)) = header.map(|header| having.places(header)) {
                return Err(parameters.error(HAVING.name, error.detail));
            }
            self.having = Some(having);
        }
        for (parameter, list) in [(ORDER_BY.name, &order), (LIMIT_BY.name, &limit_by)] {
            let refused = |what| parameters.error(parameter, what);
            for key in order::parse(list).map_err(refused)? {
                if let Some(Err(error)) = header.map(|header| key.found(header)) {
                    return Err(refused(error.detail));
                }
            }
        }
        let mut asked = [ORDER_BY.name, LIMIT.name, LIMIT_BY.name].into_iter();
        if let Some(name) = asked.find(|name| parameters.is_asked(name)) {
            if let Some(what) = unordered(parameters, plan) {
                return Err(parameters.error(name, what.to_owned()));
            }
            // The keys break ties, so that the order does not depend on the partitions.
            let keys = plan.keys.names.iter().map(|name| quoted(name));
            let order = Some(order).filter(|order| !order.trim().is_empty());
            let lists: Vec<String> = order.into_iter().chain(keys).collect();
            self.order = lists.join(", ");
            self.limit_by = limit_by;
        }
        Ok(())
    }
}

/// Refuses aggregates that only SQL has, with the query that computes them.
fn refuse_sql(parameters: &Parameters) -> Result<(), ParameterError> {
    let [key, aggregates, condition] =
        ["key", "aggregate", WHERE.name].map(|it| parameters.text(it));
    for item in items(aggregates) {
        let (call, _) = parted(item, "where");
        if let Some(what) = lacking(split_equation(call).map_or(call, |(_, call)| call)) {
            let advice = sql_line::grouped(key, aggregates, condition);
            return Err(parameters.error("aggregate", format!("{what}. {advice}")));
        }
    }
    Ok(())
}

/// Returns the reason if the result cannot be ordered.
fn unordered(parameters: &Parameters, plan: &Plan) -> Option<&'static str> {
    if !plan.book.is_empty() {
        return Some("a code book has no place in the order: add -p code-book=none");
    }
    if plan.json {
        return Some("it needs a result in CSV: leave out output=json");
    }
    let is_usual = parameters.text("header") == "first";
    (!is_usual).then_some("it needs the header in the first part: leave out header")
}

/// Returns the result's columns as they were typed, such as `mean(PTS)`, each with its name.
fn typed_columns<'t>(parameters: &'t Parameters, plan: &Plan) -> Vec<(&'t str, String)> {
    let aggregates = items(parameters.text("aggregate")).into_iter();
    let aggregates = aggregates.zip(plan.aggregates.iter().map(|it| it.name.clone()));
    let unnamed = aggregates.filter(|(item, _)| split_equation(item).is_none());
    let keys = items(parameters.text("key")).into_iter();
    let all = unnamed.chain(keys.map(|key| (key, name(key))));
    all.filter(|(typed, _)| typed.contains('(')).collect()
}

/// Replaces each result column as it was typed, such as `mean(PTS)`, with the column's name.
fn by_name(text: &str, typed: &[(&str, String)]) -> String {
    let mut result = String::new();
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let is_inside = result.ends_with(|it: char| it.is_alphanumeric() || it == '_');
        let found = typed.iter().filter(|(typed, _)| rest.starts_with(typed));
        let found = found.max_by_key(|(typed, _)| typed.len());
        let length = match names::enclosed_length(rest).or_else(|| names::text_length(rest)) {
            Some(length) => length,
            None => match found.filter(|_| !is_inside) {
                Some((typed, name)) => {
                    result.push_str(&quoted(name));
                    rest = &rest[typed.len()..];
                    continue;
                }
                None => first.len_utf8(),
            },
        };
        result.push_str(&rest[..length]);
        rest = &rest[length..];
    }
    result
}
