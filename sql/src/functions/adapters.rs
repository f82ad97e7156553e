//! Implements DataFusion's traits for functions once. A scalar function then needs only a
//! [`Computation`], and a variant of an aggregate only its [`Accumulators`].

use std::fmt::Debug;
use std::hash::Hash;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, BooleanArray};
use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::Result;
use datafusion::logical_expr::function::{
    AccumulatorArgs, AggregateFunctionSimplification, StateFieldsArgs,
};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, ColumnarValue, Documentation, EmitTo,
    GroupsAccumulator, ReversedUDAF, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
};

/// The body of a scalar function. Calls with equal bodies and arguments are one expression.
pub(crate) trait Computation: Debug + Eq + Hash + Send + Sync + Sized + 'static {
    /// Computes a batch of rows.
    fn compute(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue>;

    /// Returns the types to which the arguments are cast, if the signature is user-defined.
    fn coerce_types(given: &[DataType]) -> Result<Vec<DataType>> {
        Ok(given.to_vec())
    }

    /// Returns the function, whose result always has one type.
    fn into_function(self, name: &str, signature: Signature, result: DataType) -> ScalarUDF {
        ScalarUDF::from(Scalar {
            body: self,
            name: name.to_owned(),
            signature,
            result,
        })
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Scalar<C> {
    body: C,
    name: String,
    signature: Signature,
    result: DataType,
}

impl<C: Computation> ScalarUDFImpl for Scalar<C> {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, given: &[DataType]) -> Result<Vec<DataType>> {
        C::coerce_types(given)
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.result.clone())
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        self.body.compute(call)
    }
}

/// Other accumulators for one of DataFusion's aggregates. The aggregate keeps its name, its type
/// and its state, so rules treat both alike.
pub(crate) trait Accumulators: Debug + Eq + Hash + Send + Sync + Sized + 'static {
    /// Returns the accumulator for a single group, or for the frame of a window.
    fn for_one(original: &AggregateUDF, call: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>>;

    fn supports_groups(original: &AggregateUDF, call: AccumulatorArgs<'_>) -> bool {
        original.groups_accumulator_supported(call)
    }

    /// Returns the accumulator for many groups at once.
    fn for_groups(
        original: &AggregateUDF,
        call: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn GroupsAccumulator>>;

    /// Returns the aggregate with these accumulators.
    fn wrap(self, original: &Arc<AggregateUDF>) -> Arc<AggregateUDF> {
        let wrapped = Wrapped {
            original: original.clone(),
            accumulators: self,
        };
        Arc::new(wrapped.into())
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Wrapped<A> {
    original: Arc<AggregateUDF>,
    accumulators: A,
}

impl<A: Accumulators> AggregateUDFImpl for Wrapped<A> {
    fn name(&self) -> &str {
        self.original.name()
    }

    fn aliases(&self) -> &[String] {
        self.original.aliases()
    }

    fn documentation(&self) -> Option<&Documentation> {
        self.original.documentation()
    }

    fn signature(&self) -> &Signature {
        self.original.signature()
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        self.original.return_type(given)
    }

    fn return_field(&self, given: &[FieldRef]) -> Result<FieldRef> {
        self.original.return_field(given)
    }

    fn state_fields(&self, call: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        self.original.state_fields(call)
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        self.original.order_sensitivity()
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        match self.original.reverse_udf() {
            ReversedUDAF::Identical => ReversedUDAF::Identical,
            // The reverse would have DataFusion's accumulators.
            ReversedUDAF::NotSupported | ReversedUDAF::Reversed(_) => ReversedUDAF::NotSupported,
        }
    }

    fn simplify(&self) -> Option<AggregateFunctionSimplification> {
        self.original.simplify()
    }

    fn supports_within_group_clause(&self) -> bool {
        self.original.supports_within_group_clause()
    }

    fn accumulator(&self, call: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        A::for_one(&self.original, call)
    }

    fn groups_accumulator_supported(&self, call: AccumulatorArgs<'_>) -> bool {
        A::supports_groups(&self.original, call)
    }

    fn create_groups_accumulator(
        &self,
        call: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn GroupsAccumulator>> {
        A::for_groups(&self.original, call)
    }
}

/// Returns an accumulator that works like `collector`, except that `evaluate` makes its results.
pub(crate) fn with_evaluation(
    collector: Box<dyn GroupsAccumulator>,
    evaluate: impl FnMut(&mut dyn GroupsAccumulator, EmitTo) -> Result<ArrayRef> + Send + 'static,
) -> Box<dyn GroupsAccumulator> {
    Box::new(Groups {
        collector,
        evaluate,
    })
}

struct Groups<E> {
    collector: Box<dyn GroupsAccumulator>,
    evaluate: E,
}

impl<E> GroupsAccumulator for Groups<E>
where
    E: FnMut(&mut dyn GroupsAccumulator, EmitTo) -> Result<ArrayRef> + Send + 'static,
{
    fn evaluate(&mut self, groups: EmitTo) -> Result<ArrayRef> {
        (self.evaluate)(self.collector.as_mut(), groups)
    }

    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> Result<()> {
        self.collector.update_batch(values, groups, filter, total)
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.collector.merge_batch(states, groups, total)
    }

    fn state(&mut self, groups: EmitTo) -> Result<Vec<ArrayRef>> {
        self.collector.state(groups)
    }

    fn convert_to_state(
        &self,
        values: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> Result<Vec<ArrayRef>> {
        self.collector.convert_to_state(values, filter)
    }

    fn size(&self) -> usize {
        self.collector.size()
    }
}
