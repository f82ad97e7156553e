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
use datafusion::physical_expr::PhysicalExpr;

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
        Ok((self.role == Role::Pruning).then(|| self.condition.clone()))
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
