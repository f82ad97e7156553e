//! Divides the rows of a batch by the values of the partition columns.

use datafusion::arrow::array::{ArrayRef, RecordBatch, UInt32Array};
use datafusion::arrow::compute::{partition, take_record_batch};
use datafusion::arrow::datatypes::Schema;
use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::common::{HashMap, Result};
use vivat_shared::table_output::{PARTITIONS_MAX, too_many_partitions};
use xxhash_rust::xxh3::xxh3_64;

use super::Unwritable;

/// The partition columns of some rows.
#[derive(Debug, Clone, Default)]
pub(crate) struct PartitionColumns {
    pub(crate) positions: Vec<usize>,
    pub(crate) names: Vec<String>,
}

/// Numbers the partitions that one task meets, and fails as soon as they are too many.
pub(crate) struct Partitioner {
    columns: PartitionColumns,
    converter: RowConverter,
    numbers: HashMap<Box<[u8]>, usize>,
    /// The hash of each partition. All tasks find the same one.
    hashes: Vec<u64>,
}

impl Partitioner {
    pub(crate) fn new(columns: PartitionColumns, schema: &Schema) -> Result<Self> {
        let field = |position: &usize| SortField::new(schema.field(*position).data_type().clone());
        Ok(Self {
            converter: RowConverter::new(columns.positions.iter().map(field).collect())?,
            columns,
            numbers: HashMap::new(),
            hashes: Vec::new(),
        })
    }

    /// Returns the rows of each partition, with its number. They keep their order.
    pub(crate) fn by_partition(&mut self, batch: RecordBatch) -> Result<Vec<(usize, RecordBatch)>> {
        let numbers = self.numbers(&batch)?;
        let groups = positions(&numbers);
        if let [(only, _)] = groups[..] {
            return Ok(vec![(only, batch)]);
        }
        groups
            .iter()
            .map(|(number, rows)| Ok((*number, take_record_batch(&batch, rows)?)))
            .collect()
    }

    /// Returns for each row one of so many buckets. All rows of a partition are in the same one.
    pub(crate) fn buckets(&mut self, batch: &RecordBatch, buckets: usize) -> Result<Vec<usize>> {
        let mut numbers = self.numbers(batch)?;
        for number in &mut numbers {
            *number = usize::try_from(self.hashes[*number] % buckets as u64).unwrap_or(0);
        }
        Ok(numbers)
    }

    /// Returns the number of each row's partition.
    fn numbers(&mut self, batch: &RecordBatch) -> Result<Vec<usize>> {
        if self.columns.positions.is_empty() {
            return Ok(vec![0; batch.num_rows()]);
        }
        let positions = self.columns.positions.iter();
        let columns: Vec<ArrayRef> = positions.map(|at| batch.column(*at).clone()).collect();
        let keys = self.converter.convert_columns(&columns)?;

        // Neighbouring rows often have the same partition.
        let mut numbers = Vec::with_capacity(batch.num_rows());
        for run in partition(&columns)?.ranges() {
            numbers.resize(run.end, self.number(keys.row(run.start).data())?);
        }
        Ok(numbers)
    }

    fn number(&mut self, key: &[u8]) -> Result<usize> {
        if let Some(number) = self.numbers.get(key) {
            return Ok(*number);
        }
        let number = self.numbers.len();
        if number == PARTITIONS_MAX {
            return Err(Unwritable(too_many_partitions(&self.columns.names)).into());
        }
        self.numbers.insert(key.into(), number);
        self.hashes.push(xxh3_64(key));
        Ok(number)
    }
}

/// Returns the positions of each group's rows, if it has some. `groups` has a number for each row.
fn positions(groups: &[usize]) -> Vec<(usize, UInt32Array)> {
    let mut rows = vec![Vec::new(); groups.iter().max().map_or(0, |last| last + 1)];
    for (row, group) in (0_u32..).zip(groups) {
        rows[*group].push(row);
    }
    rows.into_iter()
        .enumerate()
        .filter(|(_, rows)| !rows.is_empty())
        .map(|(group, rows)| (group, rows.into()))
        .collect()
}
