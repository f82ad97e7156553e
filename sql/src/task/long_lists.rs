//! Cuts the long lists before an `unnest` into pieces, so that it keeps to the size of a batch.
//!
//! DataFusion unnests a row in one step, and copies its other columns for each element. A row with
//! a text of 20 KB and a list of 10,000 elements then needs 200 MB, however small batches are. With
//! batches of 2 rows:
//!
//! ```text
//! text  list              text  list
//! a     [1]               a     [1]
//! b     [2, 3, 4]   ->    b     [2, 3]
//!                         b     [4]
//! ```
//!
//! Lists that are unnested side by side are cut at the same positions, so the rows stay the same.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, GenericListArray, OffsetSizeTrait, RecordBatch,
};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::unnest::UnnestExec;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PhysicalExpr, PlanProperties,
};
use futures_util::{TryStreamExt, stream};

use crate::trees::Plan;

/// Returns the input of an `unnest` with its lists cut. Returns `None` for other operators, and for
/// an `unnest` of lists within lists or of a fixed size.
pub(super) fn cut_input(operator: &Plan) -> Option<Plan> {
    let unnest = operator.downcast_ref::<UnnestExec>()?;
    let schema = unnest.input().schema();
    let mut columns = Vec::new();
    for list in unnest.list_column_indices() {
        let column = list.index_in_input_schema;
        let can_be_cut = matches!(
            schema.field(column).data_type(),
            DataType::List(_) | DataType::LargeList(_)
        );
        if list.depth != 1 || !can_be_cut {
            return None;
        }
        columns.push(column);
    }
    Some(Arc::new(CutListsExec {
        input: unnest.input().clone(),
        columns,
    }))
}

#[derive(Debug)]
struct CutListsExec {
    input: Plan,
    columns: Vec<usize>,
}

impl DisplayAs for CutListsExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for CutListsExec {
    fn name(&self) -> &str {
        "CutListsExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Plan>) -> Result<Plan> {
        Ok(Arc::new(Self {
            input: children.swap_remove(0),
            columns: self.columns.clone(),
        }))
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(
        &self,
        partition: usize,
        task: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let elements_max = task.session_config().batch_size();
        let columns = self.columns.clone();
        let pieces = self.input.execute(partition, task)?.map_ok(move |batch| {
            stream::iter(Pieces {
                batch,
                columns: columns.clone(),
                elements_max,
                row: 0,
                element: 0,
            })
        });
        let stream = RecordBatchStreamAdapter::new(self.schema(), pieces.try_flatten());
        Ok(Box::pin(stream))
    }
}

/// The parts of one batch: each is a run of rows with short lists, or a piece of one other row. All
/// share the memory of the batch.
struct Pieces {
    batch: RecordBatch,
    columns: Vec<usize>,
    elements_max: usize,
    /// Where the next part begins.
    row: usize,
    element: usize,
}

impl Pieces {
    /// Returns the length of the longest list of a row.
    fn elements(&self, row: usize) -> usize {
        let lists = self.columns.iter().map(|&column| self.batch.column(column));
        lists.map(|lists| length(lists, row)).max().unwrap_or(0)
    }

    fn next_piece(&mut self) -> Result<RecordBatch> {
        let mut arrays = self.batch.slice(self.row, 1).columns().to_vec();
        for &column in &self.columns {
            let lists = self.batch.column(column);
            arrays[column] = match lists.as_list_opt::<i32>() {
                Some(lists) => self.piece_of(lists)?,
                None => self.piece_of(lists.as_list::<i64>())?,
            };
        }

        self.element += self.elements_max;
        if self.element >= self.elements(self.row) {
            self.row += 1;
            self.element = 0;
        }
        Ok(RecordBatch::try_new(self.batch.schema(), arrays)?)
    }

    /// Returns one row with the next elements of a list. A list that has ended gives an empty one.
    fn piece_of<O: OffsetSizeTrait>(&self, lists: &GenericListArray<O>) -> Result<ArrayRef> {
        let row = lists.slice(self.row, 1);
        if row.is_null(0) {
            return Ok(Arc::new(row));
        }
        let list = row.value(0);
        let start = self.element.min(list.len());
        let count = self.elements_max.min(list.len() - start);
        let (field, ..) = row.into_parts();
        let offsets = OffsetBuffer::<O>::from_lengths([count]);
        let piece = GenericListArray::try_new(field, offsets, list.slice(start, count), None)?;
        Ok(Arc::new(piece))
    }
}

impl Iterator for Pieces {
    type Item = Result<RecordBatch>;

    fn next(&mut self) -> Option<Self::Item> {
        let first = self.row;
        let rows = self.batch.num_rows();
        if first == rows {
            return None;
        }
        let long_row = (first..rows).find(|&row| self.elements(row) > self.elements_max);
        if long_row == Some(first) {
            return Some(self.next_piece());
        }
        self.row = long_row.unwrap_or(rows);
        Some(Ok(self.batch.slice(first, self.row - first)))
    }
}

/// Returns the length of a list or large list, or 0 if it is null.
fn length(lists: &ArrayRef, row: usize) -> usize {
    if lists.is_null(row) {
        return 0;
    }
    match lists.as_list_opt::<i32>() {
        Some(lists) => lists.value(row).len(),
        None => lists.as_list::<i64>().value(row).len(),
    }
}
