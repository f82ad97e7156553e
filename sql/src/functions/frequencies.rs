//! `mode` and `quantile_disc`. Both count how often each value occurs and then choose one, so their
//! memory grows with the distinct values, and not with the rows.
//!
//! The rewrite of the syntax tree turns an `order by` into a last argument: true means descending.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, RecordBatch};
use datafusion::arrow::compute::kernels::numeric::add;
use datafusion::arrow::compute::{SortOptions, filter, is_not_null};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::arrow::row::{RowConverter, Rows, SortField};
use datafusion::common::{DataFusionError, Result, ScalarValue, plan_err};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, ColumnarValue, Signature, Volatility,
};
use vivat_shared::binary;

/// A guess at what the map and the allocator need for a value, beside its bytes.
const ENTRY_BYTES: usize = 72;

pub(crate) fn functions() -> [Arc<AggregateUDF>; 2] {
    [Kind::Mode, Kind::Quantile].map(|kind| {
        let signature = Signature::variadic_any(Volatility::Immutable);
        Arc::new(ByFrequency { kind, signature }.into())
    })
}

#[derive(Debug, PartialEq, Eq, Hash)]
enum Kind {
    Mode,
    Quantile,
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct ByFrequency {
    kind: Kind,
    signature: Signature,
}

impl AggregateUDFImpl for ByFrequency {
    fn name(&self) -> &str {
        match self.kind {
            Kind::Mode => "mode",
            Kind::Quantile => "quantile_disc",
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        Ok(given[0].clone())
    }

    fn state_fields(&self, call: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        let name = format!("{}[counts]", call.name);
        Ok(vec![Field::new(name, DataType::LargeBinary, true).into()])
    }

    fn accumulator(&self, call: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        let (choice, direction) = match (&self.kind, constant(&call, 1)) {
            (Kind::Mode, None) => (Choice::EarliestMode, None),
            (Kind::Mode, direction) => (Choice::OrderedMode, direction),
            (Kind::Quantile, share) => (quantile(share)?, constant(&call, 2)),
        };
        let order = SortOptions::new(direction == Some(true.into()), false);
        let data_type = call.return_type().clone();
        let field = SortField::new_with_options(data_type.clone(), order);
        Ok(Box::new(Frequencies {
            choice,
            is_distinct: call.is_distinct,
            data_type,
            converter: RowConverter::new(vec![field])?,
            counts: BTreeMap::new(),
            arrivals: 0,
            held_bytes: 0,
        }))
    }
}

fn constant(call: &AccumulatorArgs, position: usize) -> Option<ScalarValue> {
    let argument = call.exprs.get(position)?;
    let no_rows = RecordBatch::new_empty(Arc::new(call.schema.clone()));
    match argument.evaluate(&no_rows).ok()? {
        ColumnarValue::Scalar(value) => Some(value),
        ColumnarValue::Array(_) => None,
    }
}

fn quantile(share: Option<ScalarValue>) -> Result<Choice> {
    match share.and_then(|share| share.cast_to(&DataType::Float64).ok()) {
        Some(ScalarValue::Float64(Some(share @ 0.0..=1.0))) => Ok(Choice::Quantile(share)),
        _ => plan_err!("`quantile_disc` takes a constant from 0 to 1, or a list like [0.5, 0.9]"),
    }
}

#[derive(Debug, Clone, Copy)]
enum Choice {
    /// Of the most frequent values, the one that was read first.
    EarliestMode,
    /// Of those, the first in the order of the values.
    OrderedMode,
    /// The first value with which this share of the rows is reached.
    Quantile(f64),
}

#[derive(Debug)]
struct Count {
    rows: u64,
    /// How many other values came before this one.
    arrival: u64,
}

#[derive(Debug)]
struct Frequencies {
    choice: Choice,
    is_distinct: bool,
    data_type: DataType,
    converter: RowConverter,
    /// The keys have Arrow's row format, whose bytes sort as the values do.
    counts: BTreeMap<Box<[u8]>, Count>,
    arrivals: u64,
    held_bytes: usize,
}

impl Frequencies {
    fn keys(&self, values: &ArrayRef) -> Result<Rows> {
        let mut values = filter(values, &is_not_null(values)?)?;
        // This makes 0 of -0.
        if self.data_type.is_floating() {
            let zero = ScalarValue::new_zero(&self.data_type)?;
            values = add(&values, &zero.to_scalar()?)?;
        }
        Ok(self.converter.convert_columns(&[values])?)
    }

    fn count(&mut self, key: &[u8], rows: u64) {
        if let Some(count) = self.counts.get_mut(key) {
            count.rows += rows;
            return;
        }
        let arrival = self.arrivals;
        self.counts.insert(key.into(), Count { rows, arrival });
        self.arrivals += 1;
        self.held_bytes += key.len() + ENTRY_BYTES;
    }

    fn choose(&self) -> Option<&[u8]> {
        let rows = |count: &Count| if self.is_distinct { 1 } else { count.rows };
        let mut counts = self.counts.iter();
        let (key, _) = match self.choice {
            Choice::EarliestMode => {
                counts.min_by_key(|(_, count)| (Reverse(rows(count)), count.arrival))
            }
            Choice::OrderedMode => counts.min_by_key(|(_, count)| Reverse(rows(count))),
            Choice::Quantile(share) => {
                let total: u64 = self.counts.values().map(rows).sum();
                let mut reached = 0;
                // As floats, 7 / 100 equals 0.07, but 0.07 * 100 exceeds 7.
                counts.find(|(_, count)| {
                    reached += rows(count);
                    reached as f64 / total as f64 >= share
                })
            }
        }?;
        Some(key)
    }
}

impl Accumulator for Frequencies {
    fn update_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        for key in &self.keys(&arguments[0])? {
            self.count(key.data(), 1);
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn retract_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        for key in &self.keys(&arguments[0])? {
            let Some(count) = self.counts.get_mut(key.data()) else {
                continue;
            };
            count.rows -= 1;
            if count.rows == 0 {
                self.counts.remove(key.data());
                self.held_bytes -= key.data().len() + ENTRY_BYTES;
            }
        }
        Ok(())
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let mut counts: Vec<_> = self.counts.iter().collect();
        // The others keep the order of the keys, in which they merge faster.
        if matches!(self.choice, Choice::EarliestMode) {
            counts.sort_unstable_by_key(|(_, count)| count.arrival);
        }
        let pairs: Vec<(&[u8], u64)> = counts
            .into_iter()
            .map(|(key, count)| (&**key, count.rows))
            .collect();
        let encoded = postcard::to_vec(&pairs).map_err(external)?;
        Ok(vec![ScalarValue::LargeBinary(Some(encoded))])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        for encoded in states[0].as_binary::<i64>().iter().flatten() {
            let pairs: Vec<(&[u8], u64)> = binary::decode(encoded).map_err(external)?;
            for (key, rows) in pairs {
                self.count(key, rows);
            }
        }
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let Some(key) = self.choose() else {
            return ScalarValue::try_from(&self.data_type);
        };
        let parser = self.converter.parser();
        let columns = self.converter.convert_rows([parser.parse(key)])?;
        // A dictionary comes back as its values.
        ScalarValue::try_from_array(&columns[0], 0)?.cast_to(&self.data_type)
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.converter.size() + self.held_bytes
    }
}

fn external(error: impl std::error::Error + Send + Sync + 'static) -> DataFusionError {
    DataFusionError::External(Box::new(error))
}
