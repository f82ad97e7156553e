//! Counts the distinct values of many groups in one sorted list of pairs.
//!
//! DataFusion turns a lone `count(distinct x)` into a grouping by `x`. Beside another one, or with
//! `avg`, `filter` or `rollup`, it gives each group a hash set of its own, unless `x` is an
//! integer. Here each value gets a number, and a pair of group and value takes eight bytes.
//!
//! A grouping for each call would also do, but it hashes and shuffles the keys once for each call.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Int64Array, ListArray, UInt64Array,
};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::compute::{self, take};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Schema};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, resources_err};
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::utils::grouping_set_to_exprlist;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, EmitTo, Expr, ExprSchemable, GroupsAccumulator, LogicalPlan, cast,
};
use datafusion::physical_plan::aggregates::group_values::{GroupValues, new_group_values};
use datafusion::physical_plan::aggregates::order::GroupClustering;

use super::{Chooser, Rule, label};
use crate::functions::adapters::Accumulators;
use crate::probe::threshold;
use crate::trees::{RewritePlan, Rewritten};

/// With fewer groups, DataFusion's hash sets are as fast.
const GROUPS_MIN: u64 = 100;
/// The list is sorted whenever it has doubled, and has this many pairs.
const SORTED_PAIRS_MIN: usize = 1 << 16;
/// The offsets of a list have 31 bits.
const COUNT_MAX: usize = i32::MAX as usize;

/// Rewrites an optimized plan.
pub(crate) fn count_pairs(plan: LogicalPlan, chooser: &Chooser) -> Rewritten<LogicalPlan> {
    if !chooser.is_on(Rule::DistinctPairs) {
        return Ok(Transformed::no(plan));
    }
    plan.rewrite_up_with_subqueries(|plan| {
        let LogicalPlan::Aggregate(aggregate) = &plan else {
            return Ok(Transformed::no(plan));
        };
        let mut aggregate = aggregate.clone();
        let mut has_changed = false;
        for call in &mut aggregate.aggr_expr {
            has_changed |= replace_call(call, aggregate.input.schema())?;
        }
        if !has_changed || aggregate.group_expr.is_empty() {
            return Ok(Transformed::no(plan));
        }

        let keys = grouping_set_to_exprlist(&aggregate.group_expr)?;
        let keys: Vec<Expr> = keys.into_iter().cloned().collect();
        let groups = chooser.estimate(&aggregate.input).groups(&keys);
        if !chooser.accepts(Rule::DistinctPairs, groups >= GROUPS_MIN) {
            return Ok(Transformed::no(plan));
        }
        let what = format!("the groups of {} share one list", label(&aggregate.input));
        chooser.note(Rule::DistinctPairs, &what, groups);
        Ok(Transformed::yes(LogicalPlan::Aggregate(aggregate)))
    })
}

/// Replaces the function, and returns true, if the call counts the distinct values of a plain type.
/// Structs and lists are keys of bytes by now (`dialect/rules/nested_order.rs`).
fn replace_call(call: &mut Expr, input: &DFSchema) -> Result<bool> {
    let count = match call {
        Expr::Alias(alias) => return replace_call(&mut alias.expr, input),
        Expr::AggregateFunction(call) if call.params.distinct && call.func.name() == "count" => {
            call
        }
        _ => return Ok(false),
    };
    let [counted] = &mut count.params.args[..] else {
        return Ok(false);
    };
    let data_type = counted.get_type(input)?;
    if data_type.is_string() {
        // Each slice of a state of views would keep the texts of all groups in memory.
        *counted = cast(counted.clone(), DataType::LargeUtf8);
    } else if !data_type.is_primitive()
        && !matches!(data_type, DataType::Boolean | DataType::LargeBinary)
    {
        return Ok(false);
    }
    count.func = CountPairs.wrap(&count.func);
    Ok(true)
}

/// DataFusion's `count`, with another accumulator for groups.
#[derive(Debug, PartialEq, Eq, Hash)]
struct CountPairs;

impl Accumulators for CountPairs {
    fn for_one(original: &AggregateUDF, call: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        original.accumulator(call)
    }

    fn supports_groups(_: &AggregateUDF, _: AccumulatorArgs<'_>) -> bool {
        true
    }

    fn for_groups(
        _: &AggregateUDF,
        call: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn GroupsAccumulator>> {
        let item = Field::new_list_field(call.expr_fields[0].data_type().clone(), true);
        Ok(Box::new(Pairs::new(Arc::new(item))?))
    }
}

/// The number of a group in the upper half, and that of a value in the lower one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Pair(u64);

impl Pair {
    fn group(self) -> usize {
        (self.0 >> 32) as usize
    }

    fn value(self) -> u64 {
        self.0 & u64::from(u32::MAX)
    }
}

struct Pairs {
    /// The field of the values in a state.
    item: FieldRef,
    /// Numbers the values.
    values: Box<dyn GroupValues>,
    pairs: Vec<Pair>,
    /// So many of the first pairs are sorted and distinct.
    sorted: usize,
    groups: usize,
    added_values: usize,
    added_bytes: usize,
}

/// The groups that have been taken out of [`Pairs`].
struct Finished {
    values: ArrayRef,
    pairs: Vec<Pair>,
    counts: Vec<usize>,
}

impl Pairs {
    fn new(item: FieldRef) -> Result<Self> {
        let schema = Arc::new(Schema::new([item.clone()]));
        Ok(Self {
            values: new_group_values(schema, &GroupClustering::None)?,
            item,
            pairs: Vec::new(),
            sorted: 0,
            groups: 0,
            added_values: 0,
            added_bytes: 0,
        })
    }

    /// Adds values that are not null, each to its group.
    fn add(&mut self, values: ArrayRef, groups: impl Iterator<Item = usize>) -> Result<()> {
        if self.groups.max(self.pairs.len() + values.len()) > COUNT_MAX {
            return resources_err!("an AggregateExec has too many distinct values for one task");
        }
        self.added_values += values.len();
        self.added_bytes += values.to_data().get_slice_memory_size()?;

        let mut numbers = Vec::with_capacity(values.len());
        self.values.intern(&[values], &mut numbers)?;
        let pairs = groups
            .zip(numbers)
            .map(|(group, value)| Pair(((group as u64) << 32) | value as u64));
        self.pairs.extend(pairs);

        if self.pairs.len() >= threshold(SORTED_PAIRS_MIN, 4).max(2 * self.sorted) {
            self.sort();
        }
        Ok(())
    }

    fn sort(&mut self) {
        self.pairs[self.sorted..].sort_unstable();
        // The stable sort finds the two runs, and only merges them.
        self.pairs.sort();
        self.pairs.dedup();
        self.sorted = self.pairs.len();
    }

    fn finish(&mut self, wanted: EmitTo) -> Result<Finished> {
        self.sort();
        let empty = Self::new(self.item.clone())?;
        let mut all = std::mem::replace(self, empty);
        let values = all.values.emit(EmitTo::All)?.swap_remove(0);
        let groups = match wanted {
            EmitTo::All => all.groups,
            EmitTo::First(groups) => groups,
        };

        // The other groups begin anew, so that the values of the finished ones are freed.
        let end = all.pairs.partition_point(|pair| pair.group() < groups);
        let open = all.pairs.split_off(end);
        self.groups = all.groups.saturating_sub(groups);
        self.add(
            values_of(&open, &values)?,
            open.iter().map(|pair| pair.group() - groups),
        )?;

        let mut counts = vec![0; groups];
        for pair in &all.pairs {
            counts[pair.group()] += 1;
        }
        Ok(Finished {
            values,
            pairs: all.pairs,
            counts,
        })
    }

    fn lists(
        &self,
        values: ArrayRef,
        lengths: impl IntoIterator<Item = usize>,
    ) -> Result<Vec<ArrayRef>> {
        let offsets = OffsetBuffer::from_lengths(lengths);
        let lists = ListArray::try_new(self.item.clone(), offsets, values, None)?;
        Ok(vec![Arc::new(lists)])
    }
}

fn values_of(pairs: &[Pair], values: &ArrayRef) -> Result<ArrayRef> {
    let numbers = UInt64Array::from_iter_values(pairs.iter().map(|pair| pair.value()));
    Ok(take(values, &numbers, None)?)
}

/// Returns which rows have a value and pass the filter. The result has no nulls.
fn counted_rows(values: &ArrayRef, filter: Option<&BooleanArray>) -> Result<BooleanArray> {
    let (mut counted, _) = compute::is_not_null(values)?.into_parts();
    if let Some(filter) = filter {
        counted = &counted & filter.values();
        if let Some(valid) = filter.nulls() {
            counted = &counted & valid.inner();
        }
    }
    Ok(BooleanArray::new(counted, None))
}

impl GroupsAccumulator for Pairs {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> Result<()> {
        self.groups = total;
        let counted = counted_rows(&values[0], filter)?;
        let groups = counted.values().set_indices().map(|row| groups[row]);
        self.add(compute::filter(&values[0], &counted)?, groups)
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.groups = total;
        let lists = states[0].as_list::<i32>();
        let offsets = lists.offsets();
        let (start, end) = (offsets[0] as usize, offsets[lists.len()] as usize);
        let groups = groups
            .iter()
            .zip(offsets.lengths())
            .flat_map(|(group, length)| std::iter::repeat_n(*group, length));
        self.add(lists.values().slice(start, end - start), groups)
    }

    fn convert_to_state(
        &self,
        values: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> Result<Vec<ArrayRef>> {
        let counted = counted_rows(&values[0], filter)?;
        let lengths = counted.values().iter().map(usize::from);
        self.lists(compute::filter(&values[0], &counted)?, lengths)
    }

    fn state(&mut self, groups: EmitTo) -> Result<Vec<ArrayRef>> {
        let finished = self.finish(groups)?;
        self.lists(
            values_of(&finished.pairs, &finished.values)?,
            finished.counts,
        )
    }

    fn evaluate(&mut self, groups: EmitTo) -> Result<ArrayRef> {
        let counts = self.finish(groups)?.counts.into_iter();
        Ok(Arc::new(Int64Array::from_iter_values(
            counts.map(|count| count as i64),
        )))
    }

    fn size(&self) -> usize {
        // A state repeats the value of each pair, and there must be room for it before a spill.
        let value_bytes = self.added_bytes / self.added_values.max(1);
        self.values.size()
            + self.pairs.capacity() * size_of::<Pair>()
            + self.pairs.len() * value_bytes
    }
}
