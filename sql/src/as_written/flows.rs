//! Finds the columns of inputs whose values reach a column of a query unchanged.
//!
//! ```text
//! coalesce(after.code, before.code)    one flow of two sources, into the result
//! shop || '/' || max(code)             two flows of one source each, into a text of the query
//! code + 1                             no flow: the query itself says that `code` is a number
//! ```

use std::collections::{HashMap, HashSet};

use datafusion::arrow::datatypes::DataType;
use datafusion::common::Column;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{
    Cast, Expr, ExprSchemable, LogicalPlan, MaterializedCteId, MaterializedCtePlan, Operator,
    TableScan, TryCast, Unnest,
};

use crate::inspect::pinned;
use crate::lineage::{Origin, input_name, origin};
use crate::source::FieldPath;
use crate::types::{leaf_paths, leaf_within};

/// The functions that return their first argument, or some of its items.
const PASSING_FIRST: [&str; 11] = [
    "any_value",
    "array_agg",
    "array_distinct",
    "array_element",
    "array_slice",
    "first_value",
    "last_value",
    "mode",
    "nth_value",
    "nullif",
    "with_metadata",
];
/// The functions that return any one of their arguments, or a list of them.
const PASSING_ANY: [&str; 4] = ["array_concat", "coalesce", "make_array", "nvl"];
/// The functions with which a query says what a null stands for.
const TAKING_NULL: [&str; 3] = ["coalesce", "nvl", "nvl2"];
/// The functions that choose an argument by its value.
const ORDERING: [&str; 4] = ["greatest", "least", "max", "min"];
/// The functions that make a text of a value, and not of its spelling.
const FORMATTING: [&str; 5] = ["arrow_typeof", "chr", "date_format", "to_char", "to_hex"];

/// A column of an input, or a field within it.
#[derive(Debug)]
pub(crate) struct Source {
    pub(crate) input: String,
    pub(crate) path: FieldPath,
    /// Its type in the plan.
    pub(super) data_type: DataType,
    /// It is a text, but its value flows.
    pub(super) is_by_value: bool,
}

/// Values that meet in one place, and so get one type.
#[derive(Debug, Default)]
pub(super) struct Flow {
    pub(super) sources: Vec<Source>,
    /// They end in a cast to text or in a function of texts, and not in the result.
    pub(super) is_printed: bool,
}

/// Returns the flows into a column of a query, or into the field at `path` within it.
///
/// Only casts count as printing, and a function that orders ends a flow. A key has no such limits.
pub(super) fn flows(
    query: &LogicalPlan,
    column: usize,
    path: &[String],
    is_key: bool,
) -> Vec<Flow> {
    let tracer = Tracer {
        is_key,
        ..Tracer::default()
    };
    tracer.trace(query, column, path)
}

/// Returns the sources without which a column of a query is null. `upper(name)` has one, and
/// `coalesce(name, '')` has none.
pub(crate) fn required_sources(query: &LogicalPlan, column: usize) -> Vec<Source> {
    let tracer = Tracer {
        follows_nulls: true,
        ..Tracer::default()
    };
    let flows = tracer.trace(query, column, &[]);
    flows.into_iter().flat_map(|flow| flow.sources).collect()
}

/// What becomes of the values at some point of a plan.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct Route {
    /// `None` if the query computes with them.
    flow: Option<usize>,
    /// The field within them that counts.
    path: FieldPath,
    is_by_value: bool,
}

impl Route {
    /// Returns the route of the struct from which these names take the values.
    fn within(&self, names: impl IntoIterator<Item = String>) -> Self {
        Self {
            path: names.into_iter().chain(self.path.clone()).collect(),
            ..self.clone()
        }
    }
}

#[derive(Default)]
struct Tracer<'p> {
    is_key: bool,
    /// It looks for [`required_sources`].
    follows_nulls: bool,
    flows: Vec<Flow>,
    /// The flow of each operand that is printed, or of each field within it.
    printed: HashMap<(*const Expr, FieldPath), usize>,
    /// The plans of the materialized tables.
    common: HashMap<MaterializedCteId, &'p LogicalPlan>,
    /// The operators whose columns a subquery can name.
    outer: Vec<&'p LogicalPlan>,
    seen: HashSet<(*const LogicalPlan, usize, Route)>,
}

impl<'p> Tracer<'p> {
    fn trace(mut self, query: &'p LogicalPlan, column: usize, path: &[String]) -> Vec<Flow> {
        self.flows.push(Flow::default());
        let route = Route {
            flow: Some(0),
            path: path.to_vec(),
            is_by_value: false,
        };
        self.column(query, column, &route);
        self.flows
    }

    fn column(&mut self, plan: &'p LogicalPlan, column: usize, route: &Route) {
        if !self
            .seen
            .insert((std::ptr::from_ref(plan), column, route.clone()))
        {
            return;
        }
        match (origin(plan, column), plan) {
            (Some(Origin::Scan(scan)), _) => self.add_source(scan, column, route),
            (Some(Origin::Expression(expression, input)), _) => {
                self.expression(expression, input, route);
            }
            (Some(Origin::Columns(columns)), _) => {
                let depth = self.outer.len();
                // The right side of a lateral join can name the left one.
                if let LogicalPlan::Join(join) = plan {
                    self.outer.push(&join.left);
                }
                for (input, column) in columns {
                    self.column(input, column, route);
                }
                self.outer.truncate(depth);
            }
            (Some(Origin::Literals(_)), _) => {}
            (None, LogicalPlan::Unnest(unnest)) => self.unnested(unnest, column, route),
            (None, LogicalPlan::Subquery(rows)) => self.column(&rows.subquery, column, route),
            (None, LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(table))) => {
                self.common.insert(table.id, &table.cte);
                self.column(&table.continuation, column, route);
            }
            (None, LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(scan))) => {
                if let Some(table) = self.common.get(&scan.id) {
                    self.column(table, column, route);
                }
            }
            (None, LogicalPlan::RecursiveQuery(query)) => {
                self.column(&query.static_term, column, route);
                self.column(&query.recursive_term, column, route);
            }
            // Grouping sets and joins by time keep the names of their inputs' columns.
            (None, _) => {
                let name = Column::from(plan.schema().qualified_field(column));
                self.named(&name, &plan.inputs(), route);
            }
        }
    }

    fn add_source(&mut self, scan: &TableScan, column: usize, route: &Route) {
        let field = scan.projected_schema.field(column);
        if let Some(flow) = route.flow
            && let Some(input) = input_name(scan)
            && let Some(leaf) = leaf_within(field, &route.path)
            && (self.follows_nulls || !leaf.data_type().is_nested())
        {
            self.flows[flow].sources.push(Source {
                input,
                path: route.within([field.name().clone()]).path,
                data_type: leaf.data_type().clone(),
                is_by_value: route.is_by_value,
            });
        }
    }

    fn named(&mut self, name: &Column, scope: &[&'p LogicalPlan], route: &Route) {
        for plan in scope.iter().rev() {
            if let Some(column) = plan.schema().maybe_index_of_column(name) {
                return self.column(plan, column, route);
            }
        }
    }

    fn unnested(&mut self, unnest: &'p Unnest, column: usize, route: &Route) {
        let Some(&nested) = unnest.dependency_indices.get(column) else {
            return;
        };
        let mut route = route.clone();
        if unnest.struct_type_columns.contains(&nested)
            && let DataType::Struct(fields) = unnest.input.schema().field(nested).data_type()
        {
            let before = &unnest.dependency_indices[..column];
            let position = before.iter().filter(|other| **other == nested).count();
            route = route.within(fields.get(position).map(|field| field.name().clone()));
        }
        self.column(&unnest.input, nested, &route);
    }

    fn expression(&mut self, expression: &'p Expr, input: &'p LogicalPlan, route: &Route) {
        match pinned(expression).unwrap_or(expression) {
            Expr::Alias(alias) => self.expression(&alias.expr, input, route),
            Expr::Column(name) => self.named(name, &[input], route),
            other if self.follows_nulls => self.null_operands(other, input, route),
            Expr::OuterReferenceColumn(_, name) => self.named(name, &self.outer.clone(), route),
            Expr::ScalarSubquery(rows) => {
                self.outer.push(input);
                self.column(&rows.subquery, 0, route);
                self.outer.pop();
            }
            Expr::Case(case) => {
                let results = case.when_then_expr.iter().map(|(_, result)| result);
                for result in results.chain(&case.else_expr) {
                    self.expression(result, input, route);
                }
            }
            Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field }) => {
                let target = leaf_within(field, &route.path);
                self.cast(expr, target.map(|leaf| leaf.data_type()), input, route);
            }
            Expr::BinaryExpr(binary) if binary.op == Operator::StringConcat && self.is_key => {
                self.print(&binary.left, input, Route::default());
                self.print(&binary.right, input, Route::default());
            }
            Expr::ScalarFunction(call) if self.structs(call, input, route) => {}
            call @ Expr::ScalarFunction(ScalarFunction { func, args }) => {
                self.call(call, func.name(), args, input, route);
            }
            call @ Expr::AggregateFunction(aggregate) => {
                self.call(
                    call,
                    aggregate.func.name(),
                    &aggregate.params.args,
                    input,
                    route,
                );
            }
            call @ Expr::WindowFunction(window) => {
                self.call(call, window.fun.name(), &window.params.args, input, route);
            }
            other => self.compute(other, input),
        }
    }

    /// Follows the operands whose null makes the result null.
    fn null_operands(&mut self, expression: &'p Expr, input: &'p LogicalPlan, route: &Route) {
        match expression {
            Expr::Cast(Cast { expr, .. }) | Expr::TryCast(TryCast { expr, .. }) => {
                self.expression(expr, input, route);
            }
            Expr::BinaryExpr(binary)
                if binary.op.is_numerical_operators() || binary.op == Operator::StringConcat =>
            {
                self.expression(&binary.left, input, route);
                self.expression(&binary.right, input, route);
            }
            Expr::ScalarFunction(call) if self.structs(call, input, route) => {}
            Expr::ScalarFunction(call) if !TAKING_NULL.contains(&call.name()) => {
                let mut operands = call.args.iter().filter(|operand| operand.any_column_refs());
                if let (Some(only), None) = (operands.next(), operands.next()) {
                    self.expression(only, input, route);
                }
            }
            _ => {}
        }
    }

    fn cast(
        &mut self,
        operand: &'p Expr,
        target: Option<&DataType>,
        input: &'p LogicalPlan,
        route: &Route,
    ) {
        if target.is_some_and(DataType::is_string) {
            self.print(operand, input, Route::default().within(route.path.clone()));
        } else if self.is_key {
            self.expression(operand, input, &Route::default());
        }
    }

    /// Follows a call that takes a field of a struct, or makes a struct. Returns false for others.
    fn structs(&mut self, call: &'p ScalarFunction, input: &'p LogicalPlan, route: &Route) -> bool {
        let name_of = |key: &Expr| Some(key.as_literal()?.try_as_str()??.to_owned());
        let member = match (call.name(), &call.args[..], route.path.first()) {
            ("get_field", [outer, keys @ ..], _) => {
                self.expression(outer, input, &route.within(keys.iter().filter_map(name_of)));
                return true;
            }
            ("named_struct", pairs, Some(name)) => pairs
                .as_chunks::<2>()
                .0
                .iter()
                .find(|pair| name_of(&pair[0]).as_ref() == Some(name))
                .map(|pair| &pair[1]),
            ("struct", members, Some(name)) => name
                .strip_prefix('c')
                .and_then(|position| members.get(position.parse::<usize>().ok()?)),
            _ => return false,
        };
        if let Some(member) = member {
            let path = route.path[1..].to_vec();
            self.expression(
                member,
                input,
                &Route {
                    path,
                    ..route.clone()
                },
            );
        }
        true
    }

    fn call(
        &mut self,
        call: &'p Expr,
        name: &str,
        arguments: &'p [Expr],
        input: &'p LogicalPlan,
        route: &Route,
    ) {
        let mut route = route.clone();
        route.is_by_value |= name == "value";
        // The greatest `row(key, value)` is a way to write `arg_max`, which passes its value on.
        let orders = ORDERING.contains(&name) && (self.is_key || !route.path.is_empty());
        let passed: Vec<&Expr> = match name {
            "value" => arguments.iter().collect(),
            "nvl2" => arguments.iter().skip(1).collect(),
            // The second argument is a position, and the third a default.
            "lag" | "lead" => arguments.iter().step_by(2).collect(),
            _ if PASSING_FIRST.contains(&name) => arguments.iter().take(1).collect(),
            _ if PASSING_ANY.contains(&name) || orders => arguments.iter().collect(),
            _ if self.is_key && !FORMATTING.contains(&name) && gives_text(call, input) => {
                return self.print_arguments(name, arguments, input);
            }
            // Such a function sorts, cuts or joins lists.
            _ if self.is_key && is_list(call, input) => {
                let lists = arguments.iter();
                lists.filter(|argument| is_list(argument, input)).collect()
            }
            _ => return self.compute(call, input),
        };
        for argument in passed {
            self.expression(argument, input, &route);
        }
    }

    fn print_arguments(&mut self, name: &str, arguments: &'p [Expr], input: &'p LogicalPlan) {
        for argument in arguments {
            let data_type = argument.get_type(input.schema()).unwrap_or(DataType::Null);
            for path in leaf_paths(&data_type) {
                let route = Route {
                    flow: None,
                    path,
                    // It would put quotes around a number that is read as written.
                    is_by_value: name == "to_json",
                };
                self.print(argument, input, route);
            }
        }
    }

    /// Begins the flow into an operand of which the query makes a text.
    fn print(&mut self, operand: &'p Expr, input: &'p LogicalPlan, mut route: Route) {
        let flows = &mut self.flows;
        let flow = *self
            .printed
            .entry((std::ptr::from_ref(operand), route.path.clone()))
            .or_insert_with(|| {
                flows.push(Flow {
                    sources: Vec::new(),
                    is_printed: true,
                });
                flows.len() - 1
            });
        route.flow = Some(flow);
        self.expression(operand, input, &route);
    }

    /// Looks for texts within a key that is computed, as in `length(code || '')`.
    fn compute(&mut self, expression: &'p Expr, input: &'p LogicalPlan) {
        if self.is_key {
            let _infallible = expression.apply_children(|operand| {
                self.expression(operand, input, &Route::default());
                Ok(TreeNodeRecursion::Continue)
            });
        }
    }
}

fn is_list(expression: &Expr, input: &LogicalPlan) -> bool {
    let data_type = expression.get_type(input.schema());
    data_type.is_ok_and(|data_type| crate::types::item_of(&data_type).is_some())
}

fn gives_text(call: &Expr, input: &LogicalPlan) -> bool {
    let is_text = |data_type: &DataType| data_type.is_string() || data_type.is_binary();
    call.get_type(input.schema()).is_ok_and(|result| {
        crate::types::item_of(&result).map_or(is_text(&result), |item| is_text(item.data_type()))
    })
}
