//! The logical plan of a script, and how its rows are written.

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::arrow::datatypes::{Field, Fields, Schema};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result, plan_err};
use datafusion::execution::{SendableRecordBatchStream, SessionState};
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder};
use datafusion::physical_plan::{ExecutionPlan, execute_stream};
use vivat_engine::Target;
use vivat_shared::query::PARTS_FORMAT;
use vivat_shared::table_output::TableOutput;

use crate::dialect::passes;
use crate::dialect::rules::correlated_keys;
use crate::sink::{Layout, TableLayout};
use crate::source::{Access, Scan};
use crate::trees::RewriteTree;

/// The last statement of a script.
pub(crate) struct Logical {
    pub(crate) plan: LogicalPlan,
    pub(crate) layout: Layout,
    pub(crate) state: SessionState,
}

impl Logical {
    /// Returns the plan of the query itself, also if the statement explains it.
    pub(crate) fn query(&self) -> &LogicalPlan {
        match &self.plan {
            LogicalPlan::Explain(explain) => &explain.plan,
            plan => plan,
        }
    }

    /// Returns the names that a table gives the columns of the query itself.
    pub(crate) fn names(&self) -> Vec<String> {
        if matches!(self.plan, LogicalPlan::Explain(_)) {
            let columns = self.query().schema().fields().iter();
            return columns.map(|column| column.name().clone()).collect();
        }
        self.layout.names.clone()
    }

    /// Returns those columns with their final types. The plan of the stages reports a mistake.
    pub(crate) fn coerced_columns(&self) -> Fields {
        let coerced = passes::prepare(self.query().clone());
        coerced
            .as_ref()
            .unwrap_or(self.query())
            .schema()
            .fields()
            .clone()
    }

    /// Returns how the rows become the files of a table, if the query writes one.
    pub(crate) fn table_layout(
        &self,
        table: Option<&WrittenTable>,
        planned: &Schema,
        target: &Target,
    ) -> Result<Option<TableLayout>> {
        let Some(WrittenTable { output, format }) = table else {
            return Ok(None);
        };
        let layout = match &self.plan {
            LogicalPlan::Analyze(_) => return Ok(None),
            LogicalPlan::Limit(_) if output.only_new.is_some() => {
                return plan_err!(
                    "with a limit, --only-new would count files as loaded whose rows are left \
                     out: try the query without --output, or put the limit into a subquery"
                );
            }
            LogicalPlan::Explain(_) => {
                let names = planned.fields().iter().map(|field| field.name().clone());
                &Layout::new(names.collect(), None)
            }
            _ => &self.layout,
        };
        let definition = target.definition.as_ref();
        let mut table = TableLayout::new((output, format), definition, layout, planned)?;
        if let Some(replaced) = &target.replaced {
            table.inherit(planned, replaced)?;
        }
        Ok(Some(table))
    }

    /// Optimizes `plan`, which is this one or a part of it.
    pub(crate) async fn physical(&self, plan: &LogicalPlan) -> Result<Arc<dyn ExecutionPlan>> {
        let planned = passes::physical_plan(plan, &self.state).await;
        planned.or_else(|error| correlated_keys::explain(error, plan))
    }

    /// Runs `plan` in this process. It must be planned for one task.
    pub(crate) async fn execute(
        &self,
        plan: &LogicalPlan,
        access: &Access,
    ) -> Result<SendableRecordBatchStream> {
        let opened = self.physical(plan).await?.rewrite_up(|operator| {
            let scan = Scan::from_plan(&operator).map(|scan| scan.for_task(0..1, access, false));
            Ok(Transformed::yes(scan.unwrap_or(operator)))
        })?;
        execute_stream(opened.data, self.state.task_ctx())
    }
}

/// Plans `describe` of a query, with the types that its columns have after coercion.
pub(super) fn description(query: &LogicalPlan) -> Result<LogicalPlan> {
    let coerced = passes::prepare(query.clone())?;
    let pairs = query
        .schema()
        .fields()
        .iter()
        .zip(coerced.schema().fields());
    let fields: Fields = pairs
        .map(|(old, new)| Field::clone(old).with_data_type(new.data_type().clone()))
        .collect();
    LogicalPlanBuilder::describe(Arc::new(Schema::new(fields)))?.build()
}

/// The table that a query writes.
pub(crate) struct WrittenTable {
    pub(crate) output: TableOutput,
    /// Its `parts-format`.
    format: String,
}

impl WrittenTable {
    pub(super) fn from_parameters(parameters: &BTreeMap<String, String>) -> Option<Self> {
        let format = parameters.get(PARTS_FORMAT).map_or("csv", String::as_str);
        Some(Self {
            output: TableOutput::from_parameters(parameters)?,
            format: format.to_owned(),
        })
    }
}
