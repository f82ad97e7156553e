//! Watches sorted batches for nulls that `desc` has put first.
//!
//! A watch inside the key would hide the order from the optimizer, and from scans below a limit.

use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, PhysicalExpr};

use super::kinds::Difference;

/// The keys by which an operator's rows descend, with nulls first.
pub(crate) struct DescendingKeys(Vec<Arc<dyn PhysicalExpr>>);

impl DescendingKeys {
    pub(crate) fn new(operator: &Arc<dyn ExecutionPlan>) -> Self {
        // Only the sort itself computes a key again, and not each operator above it.
        let is_sort = operator.name().starts_with("SortExec");
        let keys = operator
            .output_ordering()
            .into_iter()
            .flatten()
            .filter(|key| key.options.descending && key.options.nulls_first)
            .filter(|key| is_sort || key.expr.is::<Column>())
            .map(|key| key.expr.clone());
        Self(keys.collect())
    }

    pub(crate) fn watch(&self, batch: &RecordBatch) {
        for key in &self.0 {
            Difference::NullsFirst.note_if(|| {
                key.evaluate(batch)
                    .and_then(|values| values.into_array(batch.num_rows()))
                    .is_ok_and(|values| values.logical_null_count() > 0)
            });
        }
    }
}
