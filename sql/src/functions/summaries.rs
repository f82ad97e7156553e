//! The aggregates of `summarize`. Each takes all columns, and lists one statistic of each.
//!
//! DataFusion's planning grows with the square of the number of aggregates. An aggregate for each
//! statistic of each column would make thousands.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, StructArray};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Fields, Schema};
use datafusion::common::{Result, ScalarValue};
use datafusion::functions_aggregate::approx_distinct::approx_distinct_udaf;
use datafusion::functions_aggregate::approx_percentile_cont::approx_percentile_cont_udaf;
use datafusion::functions_aggregate::average::avg_udaf;
use datafusion::functions_aggregate::count::count_udaf;
use datafusion::functions_aggregate::min_max::{max_udaf, min_udaf};
use datafusion::functions_aggregate::stddev::stddev_udaf;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility,
};
use datafusion::physical_expr::aggregate::{AggregateExprBuilder, AggregateFunctionExpr};
use datafusion::physical_expr::expressions::{col, lit};

/// With the name of a statistic, this is the name of its aggregate. Users cannot call it.
pub(crate) const PREFIX: &str = "vivat:each_";

pub(crate) fn functions() -> [Arc<AggregateUDF>; 9] {
    use DataType::{Float64, Int64, Utf8View};
    [
        ("min", min_udaf(), None, Utf8View),
        ("max", max_udaf(), None, Utf8View),
        ("approx_unique", approx_distinct_udaf(), None, Int64),
        ("avg", avg_udaf(), None, Float64),
        ("std", stddev_udaf(), None, Float64),
        ("q25", approx_percentile_cont_udaf(), Some(25), Float64),
        ("q50", approx_percentile_cont_udaf(), Some(50), Float64),
        ("q75", approx_percentile_cont_udaf(), Some(75), Float64),
        ("present", count_udaf(), None, Float64),
    ]
    .map(|(statistic, inner, percent, item_type)| {
        Arc::new(AggregateUDF::from(EachColumn {
            name: format!("{PREFIX}{statistic}"),
            inner,
            percent,
            item_type,
            signature: Signature::variadic_any(Volatility::Immutable),
        }))
    })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct EachColumn {
    name: String,
    inner: Arc<AggregateUDF>,
    /// The second argument of a quantile.
    percent: Option<u8>,
    item_type: DataType,
    signature: Signature,
}

impl EachColumn {
    fn inner_call(&self, column: &Field) -> Result<AggregateFunctionExpr> {
        let schema = Schema::new(vec![Field::new("x", column.data_type().clone(), true)]);
        let mut arguments = vec![col("x", &schema)?];
        arguments.extend(self.percent.map(|percent| lit(f64::from(percent) / 100.0)));
        AggregateExprBuilder::new(self.inner.clone(), arguments)
            .schema(Arc::new(schema))
            .alias("x")
            .build()
    }

    /// Returns the fields of the state, which has a struct with the state of each column.
    fn states(&self, columns: &[FieldRef]) -> Result<Fields> {
        let mut states = Vec::new();
        for column in columns {
            let own = self.inner_call(column)?.state_fields()?;
            states.push(DataType::Struct(numbered(
                own.iter().map(|field| field.data_type()),
            )));
        }
        Ok(numbered(states.iter()))
    }
}

fn numbered<'t>(types: impl Iterator<Item = &'t DataType>) -> Fields {
    types
        .enumerate()
        .map(|(number, data_type)| Field::new(number.to_string(), data_type.clone(), true))
        .collect()
}

fn to_struct(values: &[ScalarValue]) -> Result<ScalarValue> {
    let arrays: Vec<ArrayRef> = values
        .iter()
        .map(ScalarValue::to_array)
        .collect::<Result<_>>()?;
    let fields = numbered(arrays.iter().map(|array| array.data_type()));
    Ok(ScalarValue::Struct(Arc::new(StructArray::try_new(
        fields, arrays, None,
    )?)))
}

impl AggregateUDFImpl for EachColumn {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::new_list(self.item_type.clone(), true))
    }

    fn state_fields(&self, call: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        let states = self.states(call.input_fields)?;
        Ok(vec![Arc::new(Field::new_struct(&self.name, states, true))])
    }

    fn accumulator(&self, call: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        let columns = call.expr_fields.iter();
        Ok(Box::new(Accumulators {
            columns: columns
                .map(|column| self.inner_call(column)?.create_accumulator())
                .collect::<Result<_>>()?,
            item_type: self.item_type.clone(),
        }))
    }
}

#[derive(Debug)]
struct Accumulators {
    columns: Vec<Box<dyn Accumulator>>,
    item_type: DataType,
}

impl Accumulator for Accumulators {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        for (column, values) in self.columns.iter_mut().zip(values.chunks(1)) {
            column.update_batch(values)?;
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        for (column, state) in self.columns.iter_mut().zip(states[0].as_struct().columns()) {
            column.merge_batch(state.as_struct().columns())?;
        }
        Ok(())
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let states = self
            .columns
            .iter_mut()
            .map(|column| to_struct(&column.state()?));
        Ok(vec![to_struct(&states.collect::<Result<Vec<_>>>()?)?])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let items: Vec<ScalarValue> = self
            .columns
            .iter_mut()
            .map(|column| column.evaluate()?.cast_to(&self.item_type))
            .collect::<Result<_>>()?;
        Ok(ScalarValue::List(ScalarValue::new_list_nullable(
            &items,
            &self.item_type,
        )))
    }

    fn size(&self) -> usize {
        self.columns.iter().map(|column| column.size()).sum()
    }
}
