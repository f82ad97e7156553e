//! Hands the texts of a result to the encoder of Parquet as views, which saves two copies.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::physical_expr::expressions::CastExpr;
use datafusion::physical_plan::projection::ProjectionExec;

use super::{Node, Role};

/// Removes the casts with which DataFusion ends a plan, if they are the operator of this node.
pub(super) fn keep_views(root: &mut Node) -> Result<()> {
    let (Role::Each, Some(projection)) = (root.role, root.plan.downcast_ref::<ProjectionExec>())
    else {
        return Ok(());
    };
    let mut columns = projection.expr().to_vec();
    for column in &mut columns {
        if let Some(cast) = column.expr.downcast_ref::<CastExpr>()
            && *cast.cast_type() == DataType::LargeUtf8
            && cast.expr().data_type(&projection.input().schema())? == DataType::Utf8View
        {
            column.expr = cast.expr().clone();
        }
    }
    root.plan = Arc::new(ProjectionExec::try_new(
        columns,
        projection.input().clone(),
    )?);
    Ok(())
}
