//! Makes DataFusion's functions of our computations and accumulators.

use std::fmt::Debug;
use std::hash::Hash;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::Result;
use datafusion::logical_expr::function::{
    AccumulatorArgs, AggregateFunctionSimplification, StateFieldsArgs,
};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, ColumnarValue, Documentation, GroupsAccumulator,
    ReversedUDAF, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
};

/// The body of a scalar function. Calls with equal bodies and arguments are one expression.
pub(crate) trait Computation: Debug + Eq + Hash + Send + Sync + Sized + 'static {
    fn compute(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue>;

    fn into_function(self, name: &'static str, operands: Signature, result: DataType) -> ScalarUDF {
        ScalarUDF::from(Scalar(self, name, operands, result))
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Scalar<C>(C, &'static str, Signature, DataType);

impl<C: Computation> ScalarUDFImpl for Scalar<C> {
    fn name(&self) -> &str {
        self.1
    }

    fn signature(&self) -> &Signature {
        &self.2
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.3.clone())
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        self.0.compute(call)
    }
}

/// Other accumulators for one of DataFusion's aggregates. The aggregate keeps its name, its type
/// and its state, so rules treat both alike.
pub(crate) trait Accumulators: Debug + Eq + Hash + Send + Sync + Sized + 'static {
    fn for_one(original: &AggregateUDF, call: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>>;

    fn supports_groups(original: &AggregateUDF, call: AccumulatorArgs<'_>) -> bool {
        original.groups_accumulator_supported(call)
    }

    fn for_groups(
        original: &AggregateUDF,
        call: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn GroupsAccumulator>>;

    fn wrap(self, original: &Arc<AggregateUDF>) -> Arc<AggregateUDF> {
        Arc::new(Wrapped(original.clone(), self).into())
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Wrapped<A>(Arc<AggregateUDF>, A);

impl<A: Accumulators> AggregateUDFImpl for Wrapped<A> {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn aliases(&self) -> &[String] {
        self.0.aliases()
    }

    fn documentation(&self) -> Option<&Documentation> {
        self.0.documentation()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        self.0.return_type(given)
    }

    fn return_field(&self, given: &[FieldRef]) -> Result<FieldRef> {
        self.0.return_field(given)
    }

    fn state_fields(&self, call: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        self.0.state_fields(call)
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        self.0.order_sensitivity()
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        match self.0.reverse_udf() {
            ReversedUDAF::Identical => ReversedUDAF::Identical,
            // The reverse would have DataFusion's accumulators.
            ReversedUDAF::NotSupported | ReversedUDAF::Reversed(_) => ReversedUDAF::NotSupported,
        }
    }

    fn simplify(&self) -> Option<AggregateFunctionSimplification> {
        self.0.simplify()
    }

    fn supports_within_group_clause(&self) -> bool {
        self.0.supports_within_group_clause()
    }

    fn accumulator(&self, call: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        A::for_one(&self.0, call)
    }

    fn groups_accumulator_supported(&self, call: AccumulatorArgs<'_>) -> bool {
        A::supports_groups(&self.0, call)
    }

    fn create_groups_accumulator(
        &self,
        call: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn GroupsAccumulator>> {
        A::for_groups(&self.0, call)
    }
}
