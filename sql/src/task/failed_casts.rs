//! Finds the column and the file of a value that a cast has failed on.
//!
//! DataFusion's error has only the name of the cast's operand, which may be an alias or an internal
//! name. The plan tells which column of which scan that is. Operators do not know the file of a
//! row, so if a table has several files, the task reads its splits again until one fails alike.
//! All of this happens after the failure, and costs a query that succeeds nothing.

use std::sync::Arc;
use std::time::{Duration, Instant};

use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::physical_expr::expressions::{CastExpr, Column};
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_plan::PhysicalExpr;
use datafusion::physical_plan::projection::ProjectionExec;
use futures_util::TryStreamExt;
use vivat_shared::shown::shown;

use crate::dialect::syntax::FailedCast;
use crate::differences::unwatched;
use crate::source::{Access, Scan};
use crate::trees::Plan;

/// How long a task searches its splits for the value. Afterwards the message names no single file.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(5);

type ExprRef = Arc<dyn PhysicalExpr>;

/// Where the operand of a cast comes from.
struct Source {
    /// Like "column `price`".
    subject: String,
    /// The scan, if no operator between it and the cast computes the value.
    scan: Option<Plan>,
    /// The cast over the scan's output. `None` if the scan itself does the cast.
    cast: Option<CastExpr>,
}

/// Returns the words for the value, like "column `price` in a.csv", or `None` if the plan does not
/// tell. Without a `context`, no file is read again.
pub(super) async fn subject(
    failed: &FailedCast<'_>,
    plan: &Plan,
    access: &Access,
    context: Option<Arc<TaskContext>>,
) -> Option<String> {
    let sources = sources(failed, plan);
    let mut subjects: Vec<String> = sources.iter().map(Source::describe).collect();
    subjects.sort();
    subjects.dedup();

    let is_certain = subjects.len() == 1 && sources.iter().all(|source| source.files().len() <= 1);
    if !is_certain && let Some(context) = context {
        let deadline = Instant::now() + SEARCH_TIME_MAX;
        for source in &sources {
            if let Some(file) = source.find_file(failed, access, &context, deadline).await {
                return Some(format!("{} in {}", source.subject, shown(&file)));
            }
        }
    }
    (!subjects.is_empty()).then(|| subjects.join(" or "))
}

/// Returns the sources of all casts in a plan that fit the error.
fn sources(failed: &FailedCast<'_>, plan: &Plan) -> Vec<Source> {
    let (mut sources, mut operators) = (Vec::new(), vec![plan]);
    while let Some(operator) = operators.pop() {
        operators.extend(operator.children());
        let mut parts = Vec::new();
        let _infallible = operator.apply_expressions(&mut |expr| {
            parts.push(Arc::clone(expr));
            Ok(TreeNodeRecursion::Continue)
        });
        while let Some(part) = parts.pop() {
            parts.extend(part.children().into_iter().cloned());
            let Some(cast) = part.downcast_ref::<CastExpr>() else {
                continue;
            };
            if cast.cast_type().to_string() == failed.target
                && has_name(cast.expr(), operator, failed.operand)
            {
                sources.extend(trace(cast.expr(), operator, cast.cast_type()));
            }
        }
    }
    sources
}

/// Returns true if DataFusion calls this operand of an operator's cast by that name.
fn has_name(operand: &ExprRef, operator: &Plan, name: &str) -> bool {
    if let Some(column) = operand.downcast_ref::<Column>() {
        return column.name() == name;
    }
    let schemas: Vec<SchemaRef> = match Scan::from_plan(operator) {
        Some(scan) => vec![scan.table_schema()],
        None => Vec::from_iter(operator.children().iter().map(|input| input.schema())),
    };
    let mut fields = schemas
        .iter()
        .flat_map(|schema| operand.return_field(schema));
    operand.to_string() == name || fields.any(|field| field.name() == name)
}

/// Follows an operand down through the operators that pass it on unchanged. A union has several
/// sources, and so has a join whose sides share the column's name.
fn trace(operand: &ExprRef, operator: &Plan, target: &DataType) -> Vec<Source> {
    let mut sources = Vec::new();
    let mut open = vec![(Arc::clone(operand), operator, None)];
    while let Some((expr, operator, cast)) = open.pop() {
        let expr = unwatched(&expr);
        let scan = Scan::from_plan(operator).map(|_| Arc::clone(operator));
        let (Some(column), None) = (expr.downcast_ref::<Column>(), &scan) else {
            sources.extend(words_for(expr).map(|subject| Source {
                subject,
                scan,
                cast,
            }));
            continue;
        };

        let open_before = open.len();
        for input in operator.children() {
            let schema = input.schema();
            let fields = schema.fields().iter().enumerate();
            for (index, _) in fields.filter(|(_, field)| field.name() == column.name()) {
                let output: ExprRef = Arc::new(Column::new(column.name(), index));
                let cast = CastExpr::new(Arc::clone(&output), target.clone(), None);
                open.push((
                    computed_as(input, index).unwrap_or(output),
                    input,
                    Some(cast),
                ));
            }
        }
        // The operator makes the column itself, as an aggregate does.
        if open.len() == open_before {
            sources.extend(words_for(expr).map(|subject| Source {
                subject,
                scan: None,
                cast: None,
            }));
        }
    }
    sources
}

/// Returns the expression for a column of a projection, or of a scan that has taken one in.
fn computed_as(operator: &Plan, index: usize) -> Option<ExprRef> {
    match operator.downcast_ref::<ProjectionExec>() {
        Some(projection) => Some(Arc::clone(&projection.expr().get(index)?.expr)),
        None => Scan::from_plan(operator)?.expression(index),
    }
}

/// Names a column, or the columns of a formula. Returns `None` if they have only internal names.
fn words_for(expr: &ExprRef) -> Option<String> {
    let mut names: Vec<String> = collect_columns(expr)
        .iter()
        .filter(|column| !FailedCast::is_internal(column.name()))
        .map(|column| format!("`{}`", shown(column.name())))
        .collect();
    names.sort();
    let columns = match &names[..] {
        [] => return None,
        [name] => format!("column {name}"),
        _ => format!("columns {}", names.join(", ")),
    };
    if expr.is::<Column>() {
        Some(columns)
    } else {
        Some(format!("a value computed from {columns}"))
    }
}

impl Source {
    fn files(&self) -> Vec<&str> {
        let table = self
            .scan
            .as_ref()
            .and_then(|scan| Scan::from_plan(scan)?.table());
        let files = table.into_iter().flat_map(|table| table.files());
        files.map(|file| file.display.as_str()).collect()
    }

    /// Returns what the plan alone tells.
    fn describe(&self) -> String {
        let subject = &self.subject;
        match self.files()[..] {
            [] => subject.clone(),
            [file] => format!("{subject} in {}", shown(file)),
            [first, ..] => format!("{subject} in {} or another file of its table", shown(first)),
        }
    }

    /// Returns the first of the task's own files on which the cast fails with the same value.
    async fn find_file(
        &self,
        failed: &FailedCast<'_>,
        access: &Access,
        context: &Arc<TaskContext>,
        deadline: Instant,
    ) -> Option<String> {
        for (file, split) in Scan::from_plan(self.scan.as_ref()?)?.opened_splits(access) {
            let ended = self.cast_all(&split, context, deadline).await;
            if ended.is_err_and(|error: DataFusionError| failed.is_repeated_by(&error)) {
                return Some(file);
            }
            if Instant::now() >= deadline {
                break;
            }
        }
        None
    }

    async fn cast_all(
        &self,
        split: &Plan,
        context: &Arc<TaskContext>,
        deadline: Instant,
    ) -> Result<()> {
        let mut batches = split.execute(0, Arc::clone(context))?;
        while Instant::now() < deadline
            && let Some(batch) = batches.try_next().await?
        {
            if let Some(cast) = &self.cast {
                cast.evaluate(&batch)?;
            }
        }
        Ok(())
    }
}
