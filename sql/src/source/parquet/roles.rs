//! Tells DataFusion what a scan of Parquet does with each of its conditions.
//!
//! DataFusion uses every condition of a scan both ways: it skips row groups and pages by their
//! statistics, and tests the rows. A role allows only one of those.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Schema};
use datafusion::common::Result;
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::expressions::DynamicFilterPhysicalExpr;
use datafusion::physical_expr::{PhysicalExpr, conjunction};
use datafusion::physical_expr_common::physical_expr::snapshot_physical_expr;

type ExprRef = Arc<dyn PhysicalExpr>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Role {
    /// Only statistics meet the condition. Its columns are hidden, so they are not decoded for it.
    Pruning,
    /// Only rows meet it, and all its parts at once.
    RowTest,
}

/// A condition with its role. It may be true for rows that fail the condition.
#[derive(Debug, Eq)]
pub(super) struct WithRole {
    pub(super) role: Role,
    pub(super) condition: ExprRef,
}

/// Returns the predicate of a scan that prunes by all conditions, and filters rows by `test`.
pub(super) fn predicate(conditions: &[ExprRef], test: ExprRef) -> ExprRef {
    let pruning = conditions
        .iter()
        .map(|condition| Role::Pruning.give(condition.clone()));
    // DataFusion prunes again when the threshold of a sort changes, but only if it can see it.
    let thresholds = conditions
        .iter()
        .filter(|condition| condition.is::<DynamicFilterPhysicalExpr>())
        .map(|threshold| Role::RowTest.give(threshold.clone()));
    conjunction(pruning.chain([Role::RowTest.give(test)]).chain(thresholds))
}

impl Role {
    pub(super) fn give(self, condition: ExprRef) -> ExprRef {
        Arc::new(WithRole {
            role: self,
            condition,
        })
    }
}

impl PartialEq for WithRole {
    fn eq(&self, other: &Self) -> bool {
        (self.role, &self.condition) == (other.role, &other.condition)
    }
}

impl Hash for WithRole {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.role, &self.condition).hash(state);
    }
}

impl fmt::Display for WithRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}({})", self.role, self.condition)
    }
}

impl PhysicalExpr for WithRole {
    fn return_field(&self, _: &Schema) -> Result<FieldRef> {
        Ok(Arc::new(Field::new("passes", DataType::Boolean, true)))
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        let all = ColumnarValue::Scalar(true.into());
        Ok(match self.role {
            Role::Pruning => all,
            // Another condition may guard this one. If none does, the filter above fails.
            Role::RowTest => self.condition.evaluate(batch).unwrap_or(all),
        })
    }

    fn snapshot(&self) -> Result<Option<ExprRef>> {
        match self.role {
            Role::Pruning => snapshot_physical_expr(self.condition.clone()).map(Some),
            Role::RowTest => Ok(None),
        }
    }

    fn children(&self) -> Vec<&ExprRef> {
        match self.role {
            Role::Pruning => Vec::new(),
            Role::RowTest => vec![&self.condition],
        }
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<ExprRef>) -> Result<ExprRef> {
        Ok(match children.pop() {
            Some(condition) => self.role.give(condition),
            None => self,
        })
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.condition.fmt_sql(f)
    }
}

#[cfg(test)]
mod tests {
    use datafusion::physical_expr::expressions::lit;
    use datafusion::physical_expr::split_conjunction;
    use datafusion::physical_expr_common::physical_expr::snapshot_generation;

    use super::*;

    #[test]
    fn pruning_follows_the_threshold_of_a_sort() {
        let threshold = Arc::new(DynamicFilterPhysicalExpr::new(Vec::new(), lit(true)));
        let predicate = predicate(&[threshold.clone() as ExprRef], lit(true));
        let before = snapshot_generation(&predicate);

        threshold.update(lit(false)).unwrap();
        assert_ne!(snapshot_generation(&predicate), before);
        let current = snapshot_physical_expr(predicate).unwrap();
        assert_eq!(split_conjunction(&current)[0].to_string(), "false");
    }
}
