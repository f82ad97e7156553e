//! Collects the items of all groups, and makes texts or lists of them.
//!
//! Items are copies, so no batch of the input stays in memory.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, LargeBinaryArray, LargeStringArray, ListArray,
};
use datafusion::arrow::buffer::{Buffer, NullBuffer, OffsetBuffer};
use datafusion::arrow::compute::{SortOptions, cast, concat};
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::common::{Result, resources_err};
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{EmitTo, GroupsAccumulator};

use super::items;
use crate::differences::Difference;

/// The values of lists are decoded in pieces of about this size.
const PIECE_BYTES: usize = 1 << 20;

enum Output {
    /// Values are plain UTF-8.
    Text { separator: String },
    /// Values are in Arrow's row format, as keys are.
    List(RowConverter),
}

/// Turns the arguments of a call into items.
struct Encoder {
    keys: RowConverter,
    orders: Vec<SortOptions>,
    output: Output,
    skips_nulls: bool,
}

impl Encoder {
    /// Passes on the number, the key and the value of each row that counts.
    fn for_each_item(
        &self,
        arguments: &[ArrayRef],
        filter: Option<&BooleanArray>,
        mut take: impl FnMut(usize, [&[u8]; 2]) -> Result<()>,
    ) -> Result<()> {
        let values = &arguments[0];
        let rows: Vec<usize> = (0..values.len())
            .filter(|&row| filter.is_none_or(|filter| filter.is_valid(row) && filter.value(row)))
            .filter(|&row| !self.skips_nulls || values.is_valid(row))
            .collect();

        // The sort keys follow the arguments. No sort sees them, so we watch them here.
        let keys = &arguments[arguments.len() - self.orders.len()..];
        for (key, order) in keys.iter().zip(&self.orders) {
            if order.descending && order.nulls_first && key.null_count() > 0 {
                Difference::NullsFirst.note_if(|| rows.iter().any(|&row| key.is_null(row)));
            }
        }
        let keys = self.keys.convert_columns(keys)?;

        match &self.output {
            Output::Text { .. } => {
                let texts = cast(values, &DataType::LargeUtf8)?;
                let texts = texts.as_string::<i64>();
                for row in rows {
                    take(row, [keys.row(row).data(), texts.value(row).as_bytes()])?;
                }
            }
            Output::List(converter) => {
                let values = converter.convert_columns(&arguments[..1])?;
                for row in rows {
                    take(row, [keys.row(row).data(), values.row(row).data()])?;
                }
            }
        }
        Ok(())
    }
}

pub(super) struct Groups {
    encoder: Encoder,
    groups: Vec<Vec<u8>>,
    /// The sum of the capacities of all groups.
    allocated_bytes: usize,
}

impl Groups {
    pub(super) fn new(call: &AccumulatorArgs<'_>, separator: Option<String>) -> Result<Self> {
        let mut keys = Vec::new();
        for key in call.order_bys {
            let data_type = key.expr.data_type(call.schema)?;
            keys.push(SortField::new_with_options(data_type, key.options));
        }
        let value = SortField::new(call.expr_fields[0].data_type().clone());
        let encoder = Encoder {
            keys: RowConverter::new(keys)?,
            orders: call.order_bys.iter().map(|key| key.options).collect(),
            skips_nulls: call.ignore_nulls || separator.is_some(),
            output: match separator {
                Some(separator) => Output::Text { separator },
                None => Output::List(RowConverter::new(vec![value])?),
            },
        };
        Ok(Self {
            encoder,
            groups: Vec::new(),
            allocated_bytes: 0,
        })
    }

    fn remove(&mut self, groups: EmitTo) -> Vec<Vec<u8>> {
        let removed = groups.take_needed(&mut self.groups);
        self.allocated_bytes -= removed.iter().map(Vec::capacity).sum::<usize>();
        removed
    }
}

impl GroupsAccumulator for Groups {
    fn update_batch(
        &mut self,
        arguments: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> Result<()> {
        self.groups.resize_with(total, Vec::new);
        self.encoder.for_each_item(arguments, filter, |row, item| {
            let group = &mut self.groups[groups[row]];
            let before = group.capacity();
            items::append(group, item)?;
            self.allocated_bytes += group.capacity() - before;
            Ok(())
        })
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.groups.resize_with(total, Vec::new);
        for (state, &group) in states[0].as_binary::<i64>().iter().zip(groups) {
            let group = &mut self.groups[group];
            let before = group.capacity();
            group.extend_from_slice(state.unwrap_or_default());
            self.allocated_bytes += group.capacity() - before;
        }
        Ok(())
    }

    fn convert_to_state(
        &self,
        arguments: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> Result<Vec<ArrayRef>> {
        let mut bytes = Vec::<u8>::new();
        let mut lengths = vec![0; arguments[0].len()];
        self.encoder.for_each_item(arguments, filter, |row, item| {
            let before = bytes.len();
            items::append(&mut bytes, item)?;
            lengths[row] = bytes.len() - before;
            Ok(())
        })?;
        Ok(to_state(bytes, lengths))
    }

    /// Sorts each part, so that the one task that gets a large group only merges.
    fn state(&mut self, groups: EmitTo) -> Result<Vec<ArrayRef>> {
        let groups = self.remove(groups);
        let lengths: Vec<usize> = groups.iter().map(Vec::len).collect();
        let mut bytes = Vec::with_capacity(lengths.iter().sum());
        for group in groups {
            for item in items::sorted(&group) {
                bytes.extend_from_slice(item.bytes);
            }
        }
        Ok(to_state(bytes, lengths))
    }

    fn evaluate(&mut self, groups: EmitTo) -> Result<ArrayRef> {
        let groups = self.remove(groups);
        let nulls: NullBuffer = groups.iter().map(|group| !group.is_empty()).collect();
        match &self.encoder.output {
            Output::Text { separator } => to_texts(groups, separator, nulls),
            Output::List(converter) => to_lists(groups, converter, nulls),
        }
    }

    fn size(&self) -> usize {
        self.allocated_bytes + self.groups.capacity() * size_of::<Vec<u8>>()
    }

    fn shrink_to_fit(&mut self) {
        self.groups.shrink_to_fit();
    }
}

fn to_state(bytes: Vec<u8>, lengths: Vec<usize>) -> Vec<ArrayRef> {
    let offsets = OffsetBuffer::from_lengths(lengths);
    let state = LargeBinaryArray::new(offsets, Buffer::from_vec(bytes), None);
    vec![Arc::new(state)]
}

fn to_texts(groups: Vec<Vec<u8>>, separator: &str, nulls: NullBuffer) -> Result<ArrayRef> {
    let mut bytes = Vec::<u8>::new();
    let mut lengths = Vec::with_capacity(groups.len());
    for group in groups {
        let before = bytes.len();
        for (position, item) in items::sorted(&group).iter().enumerate() {
            if position > 0 {
                bytes.extend_from_slice(separator.as_bytes());
            }
            bytes.extend_from_slice(item.value());
        }
        lengths.push(bytes.len() - before);
    }
    // Later operators count the capacity as memory.
    bytes.shrink_to_fit();
    let offsets = OffsetBuffer::from_lengths(lengths);
    let texts = LargeStringArray::try_new(offsets, Buffer::from_vec(bytes), Some(nulls))?;
    Ok(Arc::new(texts))
}

fn to_lists(groups: Vec<Vec<u8>>, converter: &RowConverter, nulls: NullBuffer) -> Result<ArrayRef> {
    let parser = converter.parser();
    let mut pieces: Vec<ArrayRef> = Vec::new();
    let mut pending = converter.empty_rows(0, 0);
    let mut lengths = Vec::with_capacity(groups.len());
    for group in groups {
        let items = items::sorted(&group);
        lengths.push(items.len());
        for item in items {
            if pending.size() > PIECE_BYTES {
                pieces.extend(converter.convert_rows(&pending)?);
                pending = converter.empty_rows(0, 0);
            }
            pending.push(parser.parse(item.value()));
        }
    }
    pieces.extend(converter.convert_rows(&pending)?);

    let Ok(offsets) = OffsetBuffer::<i32>::try_from_lengths(lengths) else {
        return resources_err!("an AggregateExec has too many items of lists for one task");
    };
    let pieces: Vec<&dyn Array> = pieces.iter().map(AsRef::as_ref).collect();
    let values = concat(&pieces)?;
    let field = Arc::new(Field::new_list_field(values.data_type().clone(), true));
    let lists = ListArray::try_new(field, offsets, values, Some(nulls))?;
    Ok(Arc::new(lists))
}
