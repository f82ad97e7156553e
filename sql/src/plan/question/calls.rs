//! The functions with which a plan calls the programs' own code, row by row.

use std::cell::{Cell as Count, RefCell};
use std::hash::{Hash, Hasher};
use std::rc::Rc;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, LargeBinaryBuilder, LargeStringArray,
    LargeStringBuilder,
};
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::{DataType, Int64Type, UInt32Type};
use datafusion::common::{DataFusionError, Result};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use vivat_engine::json_object;
use vivat_programs::tables::question::{Bound, Cell, OrderKeys};
use vivat_shared::attempt::Counters;
use vivat_shared::details::Observations;
use vivat_shared::passed_over::PassedOver;

use super::expression::Typed;
use crate::source::Refusal;
use crate::source::Table;
use crate::types::texts::{texts, write_row};

thread_local! {
    /// The tasks of a worker share one plan, but each runs on a thread of its own.
    static REMARKS: RefCell<Observations> = RefCell::default();
}

/// Returns what the functions have counted on this thread.
pub(crate) fn take_remarks() -> Observations {
    REMARKS.take()
}

fn remark(counters: &Counters) {
    REMARKS.with_borrow_mut(|sums| sums.count(counters));
}

/// Makes the calls of one table.
#[derive(Debug, Clone)]
pub(super) struct Calls {
    table: Arc<Table>,
    /// The rows are still those of the table's files.
    has_places: bool,
    /// Functions are compared by name, so each gets a number.
    made: Rc<Count<u32>>,
}

impl Calls {
    pub(super) fn new(table: &Table) -> Self {
        Self {
            table: Arc::new(table.clone()),
            has_places: true,
            made: Rc::default(),
        }
    }

    /// Returns the same for rows that a join or a group has made.
    pub(super) fn without_places(self) -> Self {
        let has_places = false;
        Self { has_places, ..self }
    }

    /// Calls the evaluator, and gives its results this type.
    pub(super) fn evaluated(&self, bound: Bound, arguments: Arguments, result: DataType) -> Typed {
        let data_type = result.clone();
        let expr = self.each_row("evaluate", arguments, result.clone(), move |rows| {
            let mut results = LargeStringBuilder::new();
            let mut text = Vec::new();
            rows.each(
                |text| Cell::Text(text),
                |cells| {
                    text.clear();
                    let is_present = bound.write(cells, &mut text)?;
                    results.append_option(is_present.then(|| String::from_utf8_lossy(&text)));
                    Ok(())
                },
            )?;
            let strict = CastOptions {
                safe: false,
                ..CastOptions::default()
            };
            cast_with_options(&results.finish(), &result, &strict)
                .map_err(|error| Refusal::of_table(&rows.display, error.to_string()))
        });
        Typed { expr, data_type }
    }

    /// Returns bytes that sort as `order-by` sorts the values. Texts may hold numbers and dates.
    pub(super) fn order_key(&self, bound: Bound, arguments: Arguments, descends: bool) -> Expr {
        self.each_row("order_key", arguments, DataType::LargeBinary, move |rows| {
            let (mut keys, mut results) =
                (OrderKeys::new(&bound, descends), LargeBinaryBuilder::new());
            rows.each(
                |text| Cell::Field(text),
                |cells| keys.key(cells).map(|key| results.append_value(key)),
            )?;
            remark(&keys.remarks());
            Ok(Arc::new(results.finish()))
        })
    }

    fn each_row(
        &self,
        name: &str,
        Arguments {
            mut columns,
            positions,
        }: Arguments,
        result: DataType,
        body: impl Fn(&Batch<'_>) -> Result<ArrayRef> + Send + Sync + 'static,
    ) -> Expr {
        let (count, table) = (columns.len(), self.table.clone());
        columns.extend(positions.into_iter().filter(|_| self.has_places));
        let name = format!(
            "{name}_{}_{}",
            table.name(),
            self.made.replace(self.made.get() + 1)
        );
        let body = move |arrays: &[ArrayRef], rows| {
            let (columns, places) = arrays.split_at(count);
            let display = table.files().next().unwrap_or_default().to_owned();
            body(&Batch {
                columns,
                places,
                rows,
                table: &table,
                display,
            })
        };
        call(name, result, Volatility::Immutable, body, columns)
    }
}

/// The columns that an expression needs, and the hidden ones that say where a row is.
pub(super) struct Arguments {
    pub(super) columns: Vec<Expr>,
    pub(super) positions: Vec<Expr>,
}

struct Batch<'b> {
    columns: &'b [ArrayRef],
    places: &'b [ArrayRef],
    rows: usize,
    table: &'b Arc<Table>,
    display: String,
}

impl Batch<'_> {
    /// Passes each row on. `of_text` says what a stored text is.
    fn each(
        &self,
        of_text: for<'c> fn(&'c [u8]) -> Cell<'c>,
        mut take: impl FnMut(&[Cell<'_>]) -> Result<(), String>,
    ) -> Result<()> {
        let all = self
            .columns
            .iter()
            .map(|column| texts(column, false))
            .collect::<Result<Vec<_>, _>>()?;
        let mut cells = Vec::with_capacity(all.len());
        for row in 0..self.rows {
            cells.clear();
            cells.extend(all.iter().zip(self.columns).map(
                |(texts, column)| match column.data_type() {
                    _ if texts.is_null(row) => Cell::Missing,
                    DataType::Boolean => Cell::Truth(column.as_boolean().value(row)),
                    other if other.is_floating() && texts.value(row) == "NaN" => Cell::Missing,
                    other if other.is_primitive() => Cell::Field(texts.value(row).as_bytes()),
                    _ => match items(column, row) {
                        Some(items) => Cell::List(texts.value(row).as_bytes(), items),
                        None => of_text(texts.value(row).as_bytes()),
                    },
                },
            ));
            take(&cells).map_err(|detail| self.refusal(row, detail))?;
        }
        Ok(())
    }

    fn refusal(&self, row: usize, detail: String) -> DataFusionError {
        let place = match self.places {
            [file, number] => Some((
                file.as_primitive::<UInt32Type>().value(row) as usize,
                number.as_primitive::<Int64Type>().value(row).unsigned_abs(),
            )),
            _ => None,
        };
        DataFusionError::External(Box::new(Refusal {
            display: self.display.clone(),
            detail,
            row: place.map(|place| (self.table.clone(), place)),
        }))
    }
}

/// Returns the number of items in a row, if the column has lists or maps.
fn items(column: &dyn Array, row: usize) -> Option<i64> {
    Some(match column.data_type() {
        DataType::List(_) => column.as_list::<i32>().value_length(row).into(),
        DataType::LargeList(_) => column.as_list::<i64>().value_length(row),
        DataType::FixedSizeList(_, size) => (*size).into(),
        DataType::Map(..) => column.as_map().value_length(row).into(),
        _ => return None,
    })
}

/// Returns the text of a value, as a result in CSV has it.
pub(super) fn text(value: Typed, is_trimmed: bool) -> Typed {
    if value.data_type.is_string() {
        return value;
    }
    let body = move |arrays: &[ArrayRef], _| Ok(Arc::new(texts(&arrays[0], is_trimmed)?) as _);
    let name = if is_trimmed { "trimmed_text" } else { "text" };
    let expr = pure(name.to_owned(), DataType::LargeUtf8, body, vec![value.expr]);
    Typed::new(expr, DataType::LargeUtf8)
}

/// Returns the line of CSV that these columns make.
pub(super) fn record(columns: Vec<(Expr, bool)>) -> Expr {
    let (columns, trimmed): (Vec<Expr>, Vec<bool>) = columns.into_iter().unzip();
    let body = move |arrays: &[ArrayRef], rows| {
        let all = arrays
            .iter()
            .zip(&trimmed)
            .map(|(column, is_trimmed)| texts(column, *is_trimmed).map(Some))
            .collect::<Result<Vec<_>, _>>()?;
        let (mut lines, mut line) = (LargeBinaryBuilder::new(), Vec::new());
        for row in 0..rows {
            line.clear();
            write_row(&all, row, &mut line);
            lines.append_value(&line);
        }
        Ok(Arc::new(lines.finish()) as _)
    };
    pure("record".to_owned(), DataType::LargeBinary, body, columns)
}

/// Returns the text of a field of the JSON objects in a column.
pub(super) fn json_field(objects: Typed, path: &str) -> Typed {
    let (name, wanted) = (format!("json_field_{path}"), path.to_owned());
    let body = move |arrays: &[ArrayRef], _| {
        let (objects, mut path) = (texts(&arrays[0], false)?, String::new());
        let fields = objects.iter().map(|json| {
            let mut found = None;
            let mut note = |name: &str, value, _| {
                found = found.or((name == wanted && value != "null").then_some(value));
            };
            json_object::leaves(json?, &mut path, &mut note).ok()?;
            found.map(json_object::text)
        });
        Ok(Arc::new(fields.collect::<LargeStringArray>()) as _)
    };
    let expr = pure(name, DataType::LargeUtf8, body, vec![objects.expr]);
    Typed::new(expr, DataType::LargeUtf8)
}

/// Returns a value as it is, and counts the rows for which a condition holds.
pub(super) fn counting(reason: PassedOver, condition: Expr, value: Typed) -> Expr {
    let body = move |arrays: &[ArrayRef], _| {
        let count = arrays[0]
            .as_boolean_opt()
            .map_or(0, BooleanArray::true_count);
        if count > 0 {
            remark(&[(reason.counter().to_owned(), count as u64)].into());
        }
        Ok(arrays[1].clone())
    };
    // A volatile function is called once for each row.
    let (name, arguments) = (
        format!("count_{}", reason.word()),
        vec![condition, value.expr],
    );
    call(name, value.data_type, Volatility::Volatile, body, arguments)
}

type Body = dyn Fn(&[ArrayRef], usize) -> Result<ArrayRef> + Send + Sync;

fn pure(
    name: String,
    result: DataType,
    body: impl Fn(&[ArrayRef], usize) -> Result<ArrayRef> + Send + Sync + 'static,
    arguments: Vec<Expr>,
) -> Expr {
    call(name, result, Volatility::Immutable, body, arguments)
}

fn call(
    name: String,
    result: DataType,
    volatility: Volatility,
    body: impl Fn(&[ArrayRef], usize) -> Result<ArrayRef> + Send + Sync + 'static,
    arguments: Vec<Expr>,
) -> Expr {
    let function = Function {
        name,
        signature: Signature::any(arguments.len(), volatility),
        result,
        body: Box::new(body),
    };
    ScalarUDF::from(function).call(arguments)
}

struct Function {
    name: String,
    signature: Signature,
    result: DataType,
    body: Box<Body>,
}

impl std::fmt::Debug for Function {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.name)
    }
}

impl PartialEq for Function {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Function {}

impl Hash for Function {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl ScalarUDFImpl for Function {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.result.clone())
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arrays = call
            .args
            .iter()
            .map(|argument| argument.to_array(call.number_rows))
            .collect::<Result<Vec<_>>>()?;
        (self.body)(&arrays, call.number_rows).map(ColumnarValue::Array)
    }
}
