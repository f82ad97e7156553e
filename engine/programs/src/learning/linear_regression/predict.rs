//! Applies a model to records. Writes one line for each record, in the order of the input.

use std::io;
use std::path::Path;

use vivat_engine::Runner;
use vivat_engine::program::entry::{Built, Format, ProgramEntry, Steps};
use vivat_engine::program::parameters::{
    ParameterError, ParameterKind, ParameterSpec, Parameters, text,
};
use vivat_mapreduce::{
    Counter, CsvHeader, CsvRow, Emit, EncodedKey, MapContext, Mapper, Output, PassedOver, Program,
    ProgramError, Record, ReduceContext, Reducer, Tally, Values as Lines,
};
use vivat_shared::job::{InputFormat, StepSpec};

use super::model::Model;
use super::oracle;
use crate::tables::ask::sheet::{Columns, Numbers, NumericColumns, Source};
use crate::tables::ask::view::View;
use crate::tables::ask::{self, LIMIT, ORDER_BY, WHERE};
use crate::tables::ordered::{ResultTable, ordered};
use crate::tables::table::codes::{Coded, Codes};
use crate::tables::table::names::names;
use crate::tables::table::sheet::DERIVE;
use crate::tables::table::write::{fields, keep_blank, shown};
use crate::tables::table::{MISSING, MULTILINE, Missing, Values, origin_of};

pub(crate) const ENTRY: ProgramEntry = ProgramEntry {
    parameters: &[
        text("model", "the output file of linear-regression")
            .taking(ParameterKind::Path)
            .required(),
        text("keep", "list of columns to write before the prediction"),
        ParameterSpec {
            name: "unseen",
            kind: ParameterKind::Choice(&["refuse", "missing"]),
            default: Some("refuse"),
            help: "a category that the model has not seen: refuse fails the job, missing leaves \
                   the prediction empty",
        },
        WHERE,
        DERIVE,
        ORDER_BY,
        LIMIT,
        MISSING,
        MULTILINE,
    ],
    formats: &[Format::Csv],
    example: "vivat run linear-predict data/input/game-logs.csv --format csv \
              -p model=data/expected/linear-regression.csv -p keep=PLAYER_NAME,PTS",
    oracle: |parameters, inputs, reducers, out| {
        let view = View::deriving(parameters).map_err(io::Error::other)?;
        ask::oracle::viewed(&view, inputs, |inputs| {
            oracle::prediction(parameters, inputs, reducers, out)
        })
    },
    steps: Steps::Several(expand),
    writes_tables: true,
    ..ProgramEntry::new(
        "linear-predict",
        "adds the predictions of a linear-regression's model to CSV records",
        build,
    )
};

/// The size of the largest model that is accepted.
const MODEL_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// Name of the counter for records without a prediction.
const NOT_PREDICTED: &str = "linear-predict.not-predicted";

fn build(parameters: &Parameters) -> Built {
    let view = View::deriving(parameters)?.shared();
    let program = LinearPredict {
        model: parameters.text("model").to_owned(),
        keep: names(parameters.text("keep")),
        unseen_is_missing: parameters.text("unseen") == "missing",
        missing: Missing::from_list(parameters.text("missing")),
    };
    Ok(Box::new(Runner::new(program).seeing(view)))
}

/// Returns the prediction step, followed by sort steps if the user asks for an order.
fn expand(
    step: &StepSpec,
    parameters: &Parameters,
    _: InputFormat,
) -> Result<Vec<StepSpec>, ParameterError> {
    let mut columns = names(parameters.text("keep"));
    columns.push("prediction".to_owned());
    let written = ResultTable {
        columns,
        rows: "",
        example: "prediction desc",
        missing: Some(parameters.text(MISSING.name)),
    };
    ordered(vec![step.clone()], parameters, step.reducers, &written)
}

struct LinearPredict {
    /// Name of the model's side file.
    model: String,
    keep: Vec<String>,
    unseen_is_missing: bool,
    missing: Missing,
}

pub(super) fn read_model(path: &Path) -> Result<Model, ProgramError> {
    let refused = |detail: String| ProgramError::new(format!("the model: {detail}"));
    let length = std::fs::metadata(path).map(|found| found.len());
    let length = length.map_err(|error| refused(error.to_string()))?;
    if length > MODEL_BYTES_MAX {
        return Err(refused(format!("more than {MODEL_BYTES_MAX} bytes")));
    }
    let text = std::fs::read(path).map_err(|error| refused(error.to_string()))?;
    Model::read(&text).map_err(refused)
}

impl Program for LinearPredict {
    /// The file or the split, see [`origin_of`], and the offset in it.
    type Key = (u32, u64);
    type Value = Vec<u8>;
    type Mapper<'t> = Predict<'t>;
    type Reducer<'t> = WriteLines<'t>;

    const DETERMINISTIC: bool = true;

    fn mapper<'t>(&'t self, context: &'t MapContext<'t>) -> Result<Predict<'t>, ProgramError> {
        let header = context
            .header
            .ok_or_else(|| ProgramError::new("linear-predict reads format csv"))?;
        let path = context.side_file(&self.model);
        let path =
            path.ok_or_else(|| ProgramError::new("the model was not submitted with the job"))?;
        let model = read_model(path)?;
        let keep = self.keep.iter().map(|name| header.column(name));
        Ok(Predict {
            program: self,
            origin: origin_of(context),
            names: header.names(),
            keep: keep.collect::<Result<_, _>>()?,
            terms: Terms::new(&model, &self.missing, header)?,
            row: CsvRow::of(context),
            read: Numbers::new(self.unseen_is_missing),
            line: Vec::new(),
            not_predicted: context.counter(NOT_PREDICTED)?,
            passed_over: context.passed_over(PassedOver::NoPrediction),
        })
    }

    fn reducer<'t>(
        &'t self,
        context: &'t ReduceContext<'t>,
    ) -> Result<WriteLines<'t>, ProgramError> {
        Ok(WriteLines {
            keep: &self.keep,
            header: context.partition == 0,
        })
    }

    /// Assigns the splits to the parts in order.
    fn partition(&self, _: EncodedKey<'_>, context: &MapContext<'_>) -> u32 {
        let place = u64::from(context.split) * u64::from(context.partitions);
        let part = place / u64::from(context.splits.max(1));
        u32::try_from(part).map_or(0, |part| part.min(context.partitions - 1))
    }
}

/// A model whose names are resolved to the columns of one file.
struct Terms {
    sheet: NumericColumns,
    columns: Columns,
    /// The codes of the ordinal columns.
    codes: Vec<Codes>,
    intercept: f64,
    numbers: Vec<(Source, f64)>,
    categories: Vec<(usize, Codes, Vec<f64>)>,
}

impl Terms {
    fn new(model: &Model, missing: &Missing, header: &CsvHeader) -> Result<Self, ProgramError> {
        let ordinals = model.ordinals.iter();
        let sheet = NumericColumns {
            derived: model.derived.clone(),
            ordinals: ordinals
                .map(|(column, codes)| Coded::declared(column, codes))
                .collect(),
            missing: missing.clone(),
        };
        let mut columns = Columns::default();
        let numbers = model.numbers.iter().map(|(name, coefficient)| {
            let source = columns.source(&sheet, header, name)?;
            Ok((source, *coefficient))
        });
        let numbers = numbers.collect::<Result<_, ProgramError>>()?;
        let categories = model.categories.iter().map(|category| {
            let column = header.column(&category.column)?;
            Ok((
                column,
                category.codes.clone(),
                category.coefficients.clone(),
            ))
        });
        Ok(Self {
            codes: model.ordinals.iter().map(|(_, it)| it.clone()).collect(),
            intercept: model.intercept,
            numbers,
            categories: categories.collect::<Result<_, ProgramError>>()?,
            sheet,
            columns,
        })
    }
}

struct Predict<'t> {
    program: &'t LinearPredict,
    /// The first part of the keys.
    origin: u32,
    names: &'t [Vec<u8>],
    keep: Vec<usize>,
    terms: Terms,
    row: CsvRow,
    read: Numbers<f64>,
    line: Vec<u8>,
    not_predicted: Counter,
    passed_over: Tally,
}

impl Mapper<(u32, u64), Vec<u8>> for Predict<'_> {
    fn map<E: Emit<(u32, u64), Vec<u8>>>(
        &mut self,
        record: Record<'_>,
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        let fields_of = self.row.read(record, self.names.len())?;
        let terms = &self.terms;
        let values = Values {
            missing: &terms.sheet.missing,
            names: self.names,
            offset: record.offset,
        };
        let lenient = self.program.unseen_is_missing;
        let (sheet, columns, codes) = (&terms.sheet, &terms.columns, &terms.codes);
        self.read.read(sheet, columns, codes, &values, fields_of)?;
        let mut sum = terms.intercept;
        for (source, coefficient) in &terms.numbers {
            sum += coefficient * self.read.get(*source);
        }
        for (column, codes, coefficients) in &terms.categories {
            let text = fields_of.get(*column);
            let code = match lenient {
                true => codes.place(text),
                false => values.code(codes, text, *column)?,
            };
            let coefficient = code.and_then(|code| coefficients.get(code as usize));
            sum += coefficient.copied().unwrap_or(f64::NAN);
        }
        let prediction = match sum.is_finite() {
            true => shown(sum + 0.0),
            false => {
                self.not_predicted.add(1);
                self.passed_over.add(record.offset);
                String::new()
            }
        };
        let kept = self.keep.iter().map(|column| fields_of.get(*column));
        self.line.clear();
        fields(kept.chain([prediction.as_bytes()]), &mut self.line);
        keep_blank(&mut self.line);
        emit.emit((self.origin, record.offset), &self.line);
        Ok(())
    }
}

struct WriteLines<'t> {
    keep: &'t [String],
    /// Whether the header still has to be written.
    header: bool,
}

impl WriteLines<'_> {
    fn write_header(&mut self, out: &mut Output<'_>) {
        if self.header {
            self.header = false;
            let mut line = Vec::new();
            let names = self.keep.iter().map(|name| name.as_bytes());
            fields(names.chain([&b"prediction"[..]]), &mut line);
            line.push(b'\n');
            out.raw(&line);
        }
    }
}

impl Reducer<(u32, u64), Vec<u8>> for WriteLines<'_> {
    fn reduce<S: Lines<Vec<u8>>>(
        &mut self,
        _: (u32, u64),
        lines: &mut S,
        out: &mut Output<'_>,
    ) -> Result<(), ProgramError> {
        self.write_header(out);
        while let Some(line) = lines.next() {
            // Workers of earlier versions send a single empty field as an empty line.
            out.line(if line.is_empty() { b"\"\"" } else { line });
        }
        Ok(())
    }

    fn finish(mut self, out: &mut Output<'_>) -> Result<(), ProgramError> {
        self.write_header(out);
        Ok(())
    }
}
