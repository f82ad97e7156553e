//! Orders the items of a list like `[$120, $5]` by their values.
//!
//! A list that a query makes of tagged texts has their tag.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, ListArray, UInt64Array, make_comparator};
use datafusion::arrow::compute::{SortOptions, cast, take};
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::Result;
use datafusion::common::cast::{as_list_array, as_string_array};
use datafusion::functions::core::expr_fn::nullif;
use datafusion::functions_nested::expr_fn::array_to_string;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, Signature, SortExpr, Volatility, lit,
};

use super::Scope;
use super::expressions::text_literal;
use crate::functions::adapters::Computation;
use crate::source::{Conversion, TextTag};

/// Functions whose result has items of their first argument.
const SELECTING: [&str; 4] = [
    "array_distinct",
    "array_element",
    "array_reverse",
    "array_slice",
];

impl Scope<'_> {
    /// Rewrites a function of a list of tagged texts. Returns the tag of its result, if it has one.
    pub(super) fn list_call(&mut self, call: &mut ScalarFunction) -> Option<TextTag> {
        let tag = TextTag::from_list(&*self.field(call.args.first()?)?)?;
        match call.func.name() {
            "array_sort" => {
                let options = sort_options(&call.args[1..])?;
                if let Some(conversion) = self.use_values(&tag) {
                    call.func = Arc::new(ByValue::function(conversion, Action::Sort(options)));
                    call.args.truncate(1);
                }
                Some(tag)
            }
            "array_max" | "array_min" => {
                let values = ByValue::function(self.use_values(&tag)?, Action::Convert);
                call.args[0] = values.call(vec![call.args[0].clone()]);
                None
            }
            name => SELECTING.contains(&name).then_some(tag),
        }
    }

    /// Sorts the result of `list(distinct x order by x)`, or of such a `string_agg`, once more.
    pub(super) fn order_distinct(&mut self, aggregate: &mut Expr, key: &SortExpr) {
        let Expr::AggregateFunction(call) = aggregate else {
            return;
        };
        let separator = match (call.func.name(), call.params.args.as_slice()) {
            ("array_agg", _) => None,
            ("string_agg", [_, separator]) => Some(separator.clone()),
            (_, _) => return,
        };
        let Some(conversion) = self.tag(&key.expr).and_then(|tag| self.use_values(&tag)) else {
            return;
        };
        call.func = datafusion::functions_aggregate::array_agg::array_agg_udaf();
        call.params.args.truncate(1);

        let options = SortOptions::new(!key.asc, key.nulls_first);
        let sort = ByValue::function(conversion, Action::Sort(options));
        let sorted = sort.call(vec![std::mem::take(aggregate)]);
        *aggregate = match separator {
            // Of nulls alone, `string_agg` gives null. No tagged text is empty.
            Some(separator) => nullif(array_to_string(sorted, separator), lit("")),
            None => sorted,
        };
    }
}

/// Reads the later arguments of `list_sort`. DataFusion reports those that are wrong.
fn sort_options(words: &[Expr]) -> Option<SortOptions> {
    let mut options = SortOptions::new(false, true);
    for (position, word) in words.iter().enumerate() {
        match (position, text_literal(word)?.to_lowercase().as_str()) {
            (0, "asc") | (1, "nulls first") => {}
            (0, "desc") => options.descending = true,
            (1, "nulls last") => options.nulls_first = false,
            (_, _) => return None,
        }
    }
    Some(options)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Action {
    /// Replaces the texts by their values.
    Convert,
    /// Keeps the texts, in the order of their values.
    Sort(SortOptions),
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct ByValue {
    conversion: Conversion,
    action: Action,
}

impl ByValue {
    fn function(conversion: Conversion, action: Action) -> ScalarUDF {
        // DataFusion takes two calls with the same name and arguments for one column.
        let name = match action {
            Action::Convert => "item_values",
            Action::Sort(options) => match (options.descending, options.nulls_first) {
                (false, true) => "sort_by_value",
                (false, false) => "sort_by_value_nulls_last",
                (true, true) => "sort_by_value_desc",
                (true, false) => "sort_by_value_desc_nulls_last",
            },
        };
        let by_value = Self { conversion, action };
        let result = DataType::new_list(by_value.item_type(), true);
        by_value.into_function(name, Signature::any(1, Volatility::Immutable), result)
    }

    fn item_type(&self) -> DataType {
        match self.action {
            Action::Convert => self.conversion.data_type.clone(),
            Action::Sort(_) => DataType::Utf8,
        }
    }

    /// Returns the new items of all lists.
    fn items(&self, lists: &ListArray) -> Result<ArrayRef> {
        let texts = cast(lists.values(), &DataType::Utf8)?;
        let Action::Sort(options) = self.action else {
            return self.conversion.apply(as_string_array(&texts)?, false);
        };
        let values = self.conversion.apply(as_string_array(&texts)?, true)?;
        let by_value = make_comparator(&values, &values, options)?;
        let by_text = make_comparator(&texts, &texts, options)?;

        let mut order: Vec<usize> = (0..texts.len()).collect();
        let mut start = usize::try_from(lists.offsets()[0]).unwrap_or(0);
        for length in lists.offsets().lengths() {
            order[start..start + length]
                .sort_by(|&one, &other| by_value(one, other).then_with(|| by_text(one, other)));
            start += length;
        }
        let order = UInt64Array::from_iter_values(order.into_iter().map(|place| place as u64));
        Ok(take(&texts, &order, None)?)
    }
}

impl Computation for ByValue {
    fn compute(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let lists = call.args[0].to_array(call.number_rows)?;
        let lists = as_list_array(&lists)?;
        Ok(ColumnarValue::Array(Arc::new(ListArray::try_new(
            Arc::new(Field::new_list_field(self.item_type(), true)),
            lists.offsets().clone(),
            self.items(lists)?,
            lists.nulls().cloned(),
        )?)))
    }
}
