//! Applies a trained network to rows, and writes the results in the order of the input.
//!
//! The keys keep the order: they are (partition, split, offset), and the partition grows with the
//! split.
//!
//! A model trained on a table finds its columns in other tables by name. Any other model matches
//! columns by position, so all files must have the same columns.

use vivat_engine::program::entry::{Built, Format, ProgramEntry, Steps};
use vivat_engine::program::parameters::{ParameterKind, Parameters, text};
use vivat_mapreduce::{
    Counter, Emit, EncodedKey, MapContext, Mapper, Output, Program, ProgramError, Record,
    ReduceContext, Reducer, Values,
};

use super::kernel;
use super::learned::{ChosenColumns, Learned};
use super::model::Model;
use super::net::{Net, Rows};
use super::shard::{Row, label};
use crate::learning::number_table::{self, COLUMNS, FileColumns, SameColumns};
use crate::learning::numbers::{self, Lines, display_of};
use crate::tables::ask::WHERE;
use crate::tables::table::sheet::DERIVE;

pub(crate) const ENTRY: ProgramEntry = ProgramEntry {
    parameters: &[
        text(
            "model",
            "the .safetensors file that mlp-train wrote, or one with `W` and `V`",
        )
        .taking(ParameterKind::Path)
        .required(),
        COLUMNS,
        WHERE,
        DERIVE,
    ],
    formats: &[Format::Text, Format::Csv],
    example: "vivat run mlp-predict data/input/letters/validate.txt \
              -p model=data/input/letters/model.safetensors",
    oracle: super::oracle::predict,
    steps: Steps::Several(|step, parameters, format| {
        let step = number_table::of_format(step, parameters, format, true)?;
        Ok(vec![step])
    }),
    ..ProgramEntry::new(
        "mlp-predict",
        "prints the likeliest class of each row and its probability",
        build,
    )
};

/// Number of rows that are computed at a time.
const BATCH_ROWS: usize = 256;
/// Names of the counters for all rows, labelled rows, and misclassified rows.
const ROWS: &str = "mlp.rows";
const LABELLED: &str = "mlp.labelled";
const ERRORS: &str = "mlp.errors";

fn build(parameters: &Parameters) -> Built {
    let program = Predict {
        model: parameters.text("model").to_owned(),
        lists_columns: number_table::listed(parameters).is_some(),
    };
    number_table::built(program, parameters)
}

struct Predict {
    /// Name of the model's side file.
    model: String,
    /// Whether the user has listed the columns to read.
    lists_columns: bool,
}

/// Partition, split, offset.
type Position = (u32, u32, u64);

/// Prefix of a value that carries a file's columns to the first part. No result has this prefix.
const OF_COLUMNS: &[u8] = b"\n";

impl Program for Predict {
    type Key = Position;
    type Value = Vec<u8>;
    type Mapper<'t> = Split<'t>;
    type Reducer<'t> = Print;

    const DETERMINISTIC: bool = true;

    /// All files are one table.
    fn table_of(&self, _: &str) -> Option<u32> {
        Some(0)
    }

    fn mapper<'t>(&'t self, context: &'t MapContext<'t>) -> Result<Split<'t>, ProgramError> {
        let name = &self.model;
        let failed = |detail: String| ProgramError::new(format!("model={name}: {detail}"));
        let path = context.side_file(name);
        let path =
            path.ok_or_else(|| failed("the file was not submitted with the job".to_owned()))?;
        let bytes = std::fs::read(path).map_err(|error| failed(error.to_string()))?;
        let model = Model::read(&bytes).map_err(failed)?;
        let weights = model.weights("").map_err(failed)?;
        let chosen = self.chosen(&model, context)?;
        let splits = u64::from(context.splits.max(1));
        let partition = u64::from(context.split) * u64::from(context.partitions) / splits;
        Ok(Split {
            context,
            net: Net::from_weights(&weights),
            of_file: FileColumns::from_context(context).filter(|_| chosen.is_none()),
            chosen,
            partition: u32::try_from(partition).unwrap_or(0),
            lines: Lines::new(context.split_offset),
            numbers: Vec::new(),
            rows: Rows::default(),
            places: Vec::new(),
            counters: [
                context.counter(ROWS)?,
                context.counter(LABELLED)?,
                context.counter(ERRORS)?,
            ],
        })
    }

    fn reducer<'t>(&'t self, _: &'t ReduceContext<'t>) -> Result<Print, ProgramError> {
        Ok(Print {
            columns: SameColumns::default(),
        })
    }

    fn partition(&self, key: EncodedKey<'_>, _: &MapContext<'_>) -> u32 {
        // The first component is the partition, big-endian.
        key.bytes()
            .first_chunk::<4>()
            .map_or(0, |bytes| u32::from_be_bytes(*bytes))
    }
}

impl Predict {
    /// Returns a selector that finds the model's columns by name, if the model has names.
    fn chosen(
        &self,
        model: &Model,
        context: &MapContext<'_>,
    ) -> Result<Option<Box<ChosenColumns>>, ProgramError> {
        let Some((learned, table)) = Learned::from_model(model).zip(context.header) else {
            return Ok(None);
        };
        let places = learned.places(table, self.lists_columns)?;
        Ok(places.map(|places| Box::new(ChosenColumns::new(table, places))))
    }
}

struct Split<'t> {
    context: &'t MapContext<'t>,
    net: Net,
    /// `None` if rows are taken as they are.
    chosen: Option<Box<ChosenColumns>>,
    /// The file's columns, if `chosen` is `None` and they still have to be sent.
    of_file: Option<FileColumns>,
    partition: u32,
    lines: Lines,
    numbers: Vec<f64>,
    /// Rows that have not been computed yet. Those without a class have [`UNKNOWN`].
    rows: Rows,
    places: Vec<u64>,
    counters: [Counter; 3],
}

/// Stands for the class of rows that do not have one.
const UNKNOWN: u32 = u32::MAX;

impl Split<'_> {
    fn parse(&mut self, line: &[u8]) -> Result<(), String> {
        let shape = self.net.shape;
        self.numbers.clear();
        let columns = numbers::read(line, &mut self.numbers)?;
        let label = match columns {
            _ if columns == shape.features => UNKNOWN,
            _ if columns == shape.features + 1 => {
                label(self.numbers[shape.features], shape.classes)?
            }
            _ => {
                return Err(format!(
                    "it has {columns} columns: the model wants {}, or one more with the class",
                    shape.features
                ));
            }
        };
        let x = &self.numbers[..shape.features];
        self.rows.push(Row { x, label })
    }

    fn flush<E: Emit<Position, Vec<u8>>>(&mut self, emit: &mut E) -> Result<(), ProgramError> {
        let found = kernel::classify(&self.net, &self.rows);
        let (mut labelled, mut errors) = (0, 0);
        let rows = self.rows.labels.iter().zip(&self.places);
        for ((class, probability), (label, place)) in found.iter().zip(rows) {
            let line = format!("{class}\t{probability:.6}");
            let key = (self.partition, self.context.split, *place);
            emit.emit(key, line.as_bytes());
            labelled += u64::from(*label != UNKNOWN);
            errors += u64::from(*label != UNKNOWN && *label as usize != *class);
        }
        let sums = [found.len() as u64, labelled, errors];
        for (counter, sum) in self.counters.iter().zip(sums) {
            counter.add(sum);
        }
        self.rows = Rows::default();
        self.places.clear();
        Ok(())
    }
}

impl Mapper<Position, Vec<u8>> for Split<'_> {
    fn map<E: Emit<Position, Vec<u8>>>(
        &mut self,
        record: Record<'_>,
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        self.lines.pass(record);
        if record.bytes.trim_ascii().is_empty() {
            return Ok(());
        }
        let mut chosen = self.chosen.take();
        let parsed = match &mut chosen {
            Some(chosen) => chosen.line(record).and_then(|line| self.parse(line)),
            None => self.parse(record.bytes),
        };
        self.chosen = chosen;
        if let Err(detail) = parsed {
            let display = display_of(self.context);
            return Err(self.lines.refused(display, record, &detail));
        }
        self.places.push(record.offset);
        if self.places.len() >= BATCH_ROWS {
            self.flush(emit)?;
        }
        Ok(())
    }

    fn finish<E: Emit<Position, Vec<u8>>>(mut self, emit: &mut E) -> Result<(), ProgramError> {
        if let Some(columns) = &self.of_file {
            let sent = [OF_COLUMNS, &columns.encode()?].concat();
            emit.emit((0, self.context.split, 0), &sent);
        }
        self.flush(emit)
    }
}

struct Print {
    columns: SameColumns,
}

impl Reducer<Position, Vec<u8>> for Print {
    fn reduce<S: Values<Vec<u8>>>(
        &mut self,
        _: Position,
        values: &mut S,
        out: &mut Output<'_>,
    ) -> Result<(), ProgramError> {
        while let Some(line) = values.next() {
            match line.strip_prefix(OF_COLUMNS) {
                Some(columns) => self.columns.add_encoded(columns)?,
                None => out.line(line),
            }
        }
        Ok(())
    }
}
