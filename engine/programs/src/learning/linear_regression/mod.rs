//! Least squares: fits a column of CSV files as a linear function of other columns.
//!
//! Each map adds up the products of all pairs of columns ([`gram`]). The reduce adds up the sums of
//! all maps and solves the normal equations once ([`solve`]). Sums are exact, so the model has the
//! same bits regardless of splits and retries. The output is the model ([`model`]), which
//! [`predict`] reads.
//!
//! A category becomes several columns, one for each of its texts except the first. Rows with a
//! missing value are left out and counted.

mod gram;
mod model;
mod oracle;
mod predict;
mod solve;

use std::collections::BTreeMap;

use vivat_engine::Runner;
use vivat_engine::program::entry::{Built, Format, ProgramEntry, Steps};
use vivat_engine::program::parameters::{
    ParameterError, ParameterKind, ParameterSpec, Parameters, flag, text,
};
use vivat_mapreduce::{
    CloseContext, Closed, Counter, CsvRow, Emit, MapContext, Mapper, Output, Parts, PassedOver,
    Program, ProgramError, Record, ReduceContext, Reducer, Tally, Values as Matrices,
};
use vivat_shared::job::{InputFormat, StepSpec};

use crate::tables::ask::sheet::{Columns, Numbers, NumericColumns, Source, UNUSED, codes_of};
use crate::tables::ask::view::View;
use crate::tables::ask::{self, LIMIT, ORDER_BY, WHERE};
use crate::tables::column_codes::with_codes;
use crate::tables::ordered::{ResultTable, ordered};
use crate::tables::table::codes::{Coded, Codes};
use crate::tables::table::names::{self, names};
use crate::tables::table::sheet::{DERIVE, ORDINAL};
use crate::tables::table::{MISSING, MULTILINE, Values, exact};
use gram::Gram;
use solve::Options;

pub(crate) use predict::ENTRY as PREDICT_ENTRY;

pub(crate) const ENTRY: ProgramEntry = ProgramEntry {
    parameters: &[
        text("target", "the column to be predicted").required(),
        text("features", "list of columns that are numbers"),
        text(
            "categories",
            "list of columns whose texts are categories: COLUMN, or COLUMN = FIRST|SECOND|...; \
             the others are compared with the first text",
        ),
        WHERE,
        DERIVE,
        ORDER_BY,
        LIMIT,
        ORDINAL,
        ParameterSpec {
            name: "ridge",
            kind: ParameterKind::Number {
                min: 0.0,
                max: exact::LARGEST,
            },
            default: Some("0"),
            help: "penalty: this number times the squares of the coefficients is added to the \
                   squared errors",
        },
        flag(
            "intercept",
            "whether the fit has a constant; ridge does not apply to it",
        )
        .or("true"),
        MISSING,
        MULTILINE,
    ],
    formats: &[Format::Csv],
    example: "vivat run linear-regression data/input/game-logs.csv --format csv -p target=PTS \
              -p features=MIN,FGA,FTA -p categories=POSITION",
    oracle: |parameters, inputs, reducers, out| {
        ask::oracle::chosen(parameters, inputs, |inputs| {
            oracle::regression(parameters, inputs, reducers, out)
        })
    },
    steps: Steps::Several(expand),
    writes_tables: true,
    ..ProgramEntry::new(
        "linear-regression",
        "fits a column of CSV as a linear function of others: coefficients, R2, RMSE",
        build,
    )
};

/// Maximum number of columns of a fit, including those of categories.
const FEATURES_MAX: usize = 1_000;
/// Name of the counter for rows with a missing value.
const LEFT_OUT: &str = "linear-regression.left-out";

/// The settings of a regression, read from its parameters.
struct Plan {
    target: String,
    features: Vec<String>,
    categories: Vec<Coded>,
    sheet: NumericColumns,
    options: Options,
}

impl Plan {
    fn from_parameters(parameters: &Parameters) -> Result<Self, ParameterError> {
        let refuse = |name: &'static str| move |detail| parameters.error(name, detail);
        let target = names::name(parameters.text("target"));
        let features = names(parameters.text("features"));
        let categories = Coded::list(parameters.text("categories"));
        let categories = categories.map_err(refuse("categories"))?;
        let ridge = parameters.number("ridge");
        if ridge != 0.0 && ridge < exact::SMALLEST {
            return Err(refuse("ridge")("it takes 0 or at least 1e-100".to_owned()));
        }
        let mut names: Vec<&str> = features.iter().map(String::as_str).collect();
        names.extend(categories.iter().map(|category| category.column.as_str()));
        if names.is_empty() {
            let detail = "it takes names of columns, unless `categories` has some";
            return Err(refuse("features")(detail.to_owned()));
        }
        names.push(&target);
        let sheet = NumericColumns::from_parameters(parameters)?;
        for (index, name) in names.iter().enumerate() {
            if names[..index].contains(name) {
                return Err(refuse("features")(format!("column `{name}` is used twice")));
            }
        }
        // A derived column counts as used even if only the condition uses it.
        let condition = ask::condition(parameters, WHERE.name)?;
        let chosen = condition.iter().flat_map(ask::Expression::columns);
        names.extend(chosen.filter(|name| sheet.is_derived(name)));
        if let Some(name) = sheet.unused(&names) {
            return Err(refuse(name)(UNUSED.to_owned()));
        }
        Ok(Self {
            sheet,
            options: Options {
                ridge,
                intercept: parameters.is_true("intercept"),
            },
            target,
            features,
            categories,
        })
    }

    /// Returns the names of the features, one for each column of the matrix.
    fn names(&self, categories: &[Codes]) -> Vec<String> {
        let mut names: Vec<String> = self.features.iter().map(|it| format!("`{it}`")).collect();
        for (category, codes) in self.categories.iter().zip(categories) {
            names.extend(codes.texts().iter().skip(1).map(|text| {
                let text = String::from_utf8_lossy(text);
                format!("`{} = {text}`", category.column)
            }));
        }
        names
    }

    /// Returns the codes of all texts. `found` is the previous step's broadcast, if any.
    fn codes(&self, found: &[u8]) -> Result<TextCodes, ProgramError> {
        // Categories and ordinal columns share one code book.
        let all: Vec<Coded> = self.coded().cloned().collect();
        let mut categories = codes_of(&all, found)?;
        let ordinals = categories.split_off(self.categories.len());
        Ok(TextCodes {
            categories,
            ordinals,
        })
    }

    fn coded(&self) -> impl Iterator<Item = &Coded> {
        self.categories.iter().chain(&self.sheet.ordinals)
    }
}

/// The codes of the texts in a plan's columns, by column.
struct TextCodes {
    categories: Vec<Codes>,
    ordinals: Vec<Codes>,
}

fn build(parameters: &Parameters) -> Built {
    let plan = Plan::from_parameters(parameters)?;
    let view = View::from_parameters(parameters)?.shared();
    Ok(Box::new(
        Runner::new(LinearRegression { plan }).seeing(view),
    ))
}

/// Returns the steps of a regression: one that finds the categories (if needed), the fit, and one
/// that orders the coefficients (if asked for).
///
/// # Errors
///
/// Returns an error that names a parameter if it is invalid.
fn expand(
    step: &StepSpec,
    parameters: &Parameters,
    _: InputFormat,
) -> Result<Vec<StepSpec>, ParameterError> {
    let plan = Plan::from_parameters(parameters)?;
    let step = StepSpec {
        // There is only one matrix.
        reducers: 1,
        closes: true,
        ..step.clone()
    };
    let mut columns = Coded::found(plan.coded());
    columns.sort_unstable();
    columns.dedup();
    let written = ResultTable {
        columns: model::COLUMNS.map(str::to_owned).into(),
        // Without its intercept, the result cannot be mistaken for a model.
        rows: "kind in ('number', 'category')",
        example: "abs(value) desc",
        // Coefficients are not values of the input.
        missing: None,
    };
    ordered(with_codes(step, &columns), parameters, 1, &written)
}

struct LinearRegression {
    plan: Plan,
}

impl Program for LinearRegression {
    /// There is only one matrix, so there is only one key.
    type Key = u32;
    /// An encoded [`Gram`].
    type Value = Vec<u8>;
    type Mapper<'t> = AddRows<'t>;
    type Reducer<'t> = Solve<'t>;

    const DETERMINISTIC: bool = true;

    fn mapper<'t>(&'t self, context: &'t MapContext<'t>) -> Result<AddRows<'t>, ProgramError> {
        let header = context
            .header
            .ok_or_else(|| ProgramError::new("linear-regression reads format csv"))?;
        let plan = &self.plan;
        let mut columns = Columns::default();
        let mut source = |name: &String| columns.source(&plan.sheet, header, name);
        let numbers = plan.features.iter().map(&mut source);
        let numbers = numbers.collect::<Result<Vec<_>, _>>()?;
        let target = source(&plan.target)?;
        let text_codes = plan.codes(context.broadcast)?;
        let mut place = 1 + numbers.len();
        let mut categories = Vec::new();
        for (category, codes) in plan.categories.iter().zip(text_codes.categories) {
            let next = place + codes.texts().len().saturating_sub(1);
            categories.push(CategoryColumn {
                column: header.column(&category.column)?,
                place,
                codes,
            });
            place = next;
        }
        if place > FEATURES_MAX {
            return Err(ProgramError::new(format!(
                "the fit has {place} columns, counting one for each text of a category: the limit \
                 is {FEATURES_MAX}"
            )));
        }
        Ok(AddRows {
            plan,
            names: header.names(),
            columns,
            numbers,
            target,
            categories,
            codes: text_codes.ordinals,
            left_out: context.counter(LEFT_OUT)?,
            passed_over: context.passed_over(PassedOver::IncompleteRow),
            row: CsvRow::of(context),
            read: Numbers::new(false),
            values: vec![0.0; place + 1],
            gram: Gram::new(place + 1),
        })
    }

    fn reducer<'t>(&'t self, context: &'t ReduceContext<'t>) -> Result<Solve<'t>, ProgramError> {
        Ok(Solve {
            plan: &self.plan,
            broadcast: context.broadcast,
        })
    }

    fn close(&self, _: &CloseContext<'_>, parts: &mut Parts<'_>) -> Result<Closed, ProgramError> {
        let text = parts.read_to_end()?;
        let metrics: BTreeMap<String, f64> = model::told(&text)?.into_iter().collect();
        Ok(Closed {
            broadcast: text,
            metrics,
            again: false,
        })
    }
}

/// A category column in one file.
struct CategoryColumn {
    column: usize,
    /// Position of the category's second text in a row of the matrix.
    place: usize,
    codes: Codes,
}

struct AddRows<'t> {
    plan: &'t Plan,
    names: &'t [Vec<u8>],
    columns: Columns,
    numbers: Vec<Source>,
    target: Source,
    categories: Vec<CategoryColumn>,
    /// The codes of the ordinal columns.
    codes: Vec<Codes>,
    left_out: Counter,
    passed_over: Tally,
    row: CsvRow,
    read: Numbers<f64>,
    /// The current row of the matrix.
    values: Vec<f64>,
    gram: Gram,
}

impl Mapper<u32, Vec<u8>> for AddRows<'_> {
    fn map<E: Emit<u32, Vec<u8>>>(
        &mut self,
        record: Record<'_>,
        _: &mut E,
    ) -> Result<(), ProgramError> {
        let fields = self.row.read(record, self.names.len())?;
        let values = Values {
            missing: &self.plan.sheet.missing,
            names: self.names,
            offset: record.offset,
        };
        let sheet = &self.plan.sheet;
        self.read
            .read(sheet, &self.columns, &self.codes, &values, fields)?;
        self.values.fill(0.0);
        self.values[0] = 1.0;
        let mut is_whole = true;
        for category in &self.categories {
            let text = fields.get(category.column);
            match values.code(&category.codes, text, category.column)? {
                Some(0) => {}
                Some(code) => self.values[category.place + code as usize - 1] = 1.0,
                None => is_whole = false,
            }
        }
        for (source, value) in self.numbers.iter().zip(&mut self.values[1..]) {
            *value = *self.read.get(*source);
            is_whole &= !value.is_nan();
        }
        let target = *self.read.get(self.target);
        if !is_whole || target.is_nan() {
            self.gram.left_out += 1;
            self.left_out.add(1);
            self.passed_over.add(record.offset);
            return Ok(());
        }
        if let Some(last) = self.values.last_mut() {
            *last = target;
        }
        self.gram.add(&self.values);
        Ok(())
    }

    fn finish<E: Emit<u32, Vec<u8>>>(self, emit: &mut E) -> Result<(), ProgramError> {
        let encoded = self.gram.encode();
        let encoded = encoded.ok_or_else(|| ProgramError::new("the sums cannot be encoded"))?;
        emit.emit(0, &encoded);
        Ok(())
    }
}

struct Solve<'t> {
    plan: &'t Plan,
    broadcast: &'t [u8],
}

impl Reducer<u32, Vec<u8>> for Solve<'_> {
    fn reduce<S: Matrices<Vec<u8>>>(
        &mut self,
        _: u32,
        matrices: &mut S,
        out: &mut Output<'_>,
    ) -> Result<(), ProgramError> {
        let broken = || ProgramError::new("the output of a map task is not a matrix of sums");
        let codes = self.plan.codes(self.broadcast)?;
        let names = self.plan.names(&codes.categories);
        let mut gram = Gram::new(names.len() + 2);
        while let Some(encoded) = matrices.next() {
            let more = Gram::decode(encoded).ok_or_else(broken)?;
            if !gram.merge(&more) {
                return Err(broken());
            }
        }
        let fit = solve::fit(&gram, &names, self.plan.options).map_err(ProgramError::new)?;
        let text = model::write(self.plan, &codes, &fit);
        for line in text.split_inclusive(|byte| *byte == b'\n') {
            out.record(line);
        }
        Ok(())
    }
}
