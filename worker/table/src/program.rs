//! The program `sql`: its entry in the catalogue, and the task that runs a query.

use std::panic::resume_unwind;
use std::sync::mpsc;
use std::thread;

use vivat_engine::{
    CloseReport, CloseTask, EngineError, Executable, MapReport, MapTask, ReduceReport, ReduceTask,
    WholeInput, WholeProgram,
};
use vivat_mapreduce::ProgramError;
use vivat_programs::{
    Built, Format, ParameterError, ParameterKind, ParameterSpec, Parameters, ProgramEntry, Steps,
};
use vivat_shared::attempt::{PartOutput, counters};
use vivat_shared::job::{InputFormat, StepSpec};
use vivat_shared::reading::Reading;

use crate::query::{self, Order};
use crate::sink::{PARTS_FORMATS, Pieces};
use crate::source::Settings;
use crate::sql::{self, Mistake};

/// The parameter with the query's text.
pub const QUERY: &str = "query";
/// The parameter with the names of the inputs.
pub const TABLES: &str = "tables";
/// The parameter with the format of the result.
pub const PARTS_FORMAT: &str = "parts-format";

/// The name of the table of all inputs, if they have no names of their own.
const INPUT: &str = "input";
/// How many pieces of the result may wait for the task's thread.
const PIECES_AHEAD: usize = 2;

/// The program's entry. The binary registers it, so that only the binary links DataFusion.
pub const ENTRY: ProgramEntry = ProgramEntry {
    parameters: &[
        ParameterSpec {
            name: QUERY,
            kind: ParameterKind::Text,
            default: None,
            help: "a query, after any number of `create view` statements",
        },
        ParameterSpec {
            name: TABLES,
            kind: ParameterKind::Text,
            default: Some(""),
            help: "a JSON list with a name for each input; without it, all are the table `input`",
        },
        ParameterSpec {
            name: PARTS_FORMAT,
            kind: ParameterKind::Choice(PARTS_FORMATS),
            default: Some("csv"),
            help: "the format of the result",
        },
    ],
    formats: &[Format::WholeFile, Format::Csv, Format::Text],
    example: "vivat run sql data/input/game-logs.csv -p query='select count(*) from input'",
    steps: Steps::OfFormat(with_one_reducer),
    always_writes_tables: true,
    ..ProgramEntry::new("sql", "answers a query; `vivat sql` is shorter", build)
};

fn with_one_reducer(step: &StepSpec, _: InputFormat) -> StepSpec {
    StepSpec {
        reducers: 1,
        ..step.clone()
    }
}

fn build(parameters: &Parameters) -> Built {
    let refused = |parameter: &str, detail: String| ParameterError {
        program: ENTRY.name.to_owned(),
        parameter: parameter.to_owned(),
        detail,
    };
    let query = parameters.text(QUERY);
    sql::check(query).map_err(|mistake| refused(QUERY, mistake.to_string()))?;
    let tables = Some(parameters.text(TABLES)).filter(|list| !list.is_empty());
    let tables = tables.map(serde_json::from_str).transpose();
    let expected = |error| format!("it takes a list like [\"orders\", \"parts\"]: {error}");
    Ok(Box::new(Sql {
        query: query.to_owned(),
        tables: tables.map_err(|error| refused(TABLES, expected(error)))?,
        parts_format: parameters.text(PARTS_FORMAT).to_owned(),
    }))
}

struct Sql {
    query: String,
    tables: Option<Vec<String>>,
    parts_format: String,
}

impl Sql {
    /// Gives each input its name.
    fn named(&self, inputs: Vec<WholeInput>) -> Result<Vec<(String, WholeInput)>, EngineError> {
        let Some(names) = &self.tables else {
            let all = WholeInput {
                display: INPUT.to_owned(),
                files: inputs.into_iter().flat_map(|input| input.files).collect(),
            };
            return Ok(vec![(INPUT.to_owned(), all)]);
        };
        // A job needs an input, also if its query names no table.
        if names.len() != inputs.len() && !names.is_empty() {
            let detail = format!("{} names for {} inputs", names.len(), inputs.len());
            return Err(wrong(TABLES, detail));
        }
        Ok(names.iter().cloned().zip(inputs).collect())
    }
}

impl WholeProgram for Sql {
    fn run(
        &self,
        inputs: Vec<WholeInput>,
        format: InputFormat,
        task: &mut ReduceTask<'_>,
    ) -> Result<ReduceReport, EngineError> {
        let reading = Reading::take_from(&mut task.parameters.clone());
        let reading = reading.map_err(|error| wrong(QUERY, error.to_string()))?;
        let order = Order {
            query: &self.query,
            inputs: self.named(inputs)?,
            settings: Settings::new(format, reading),
            parts_format: &self.parts_format,
            scratch: task.scratch,
            memory_bytes: task.memory_bytes,
            cancel: task.cancel,
        };
        // The query has a thread of its own: planning needs a deep stack, and the output may wait
        // for the worker's runtime, which cannot be done inside the query's.
        let (sender, pieces) = mpsc::sync_channel::<Vec<u8>>(PIECES_AHEAD);
        let mut output = PartOutput::default();
        let report = thread::scope(|scope| {
            let run = move || query::run(order, &Pieces::new(sender));
            let running = sql::deep_thread().spawn_scoped(scope, run);
            let running = running.map_err(|error| failed(format!("no thread: {error}")))?;
            let written = pieces.into_iter().try_for_each(|piece| {
                output.bytes += piece.len() as u64;
                output.crc32c = crc32c::crc32c_append(output.crc32c, &piece);
                task.output.write_all(&piece)
            });
            let report = running.join().unwrap_or_else(|panic| resume_unwind(panic));
            let written = written.and_then(|()| task.output.flush());
            written.map_err(|source| EngineError::Output { source })?;
            report
        })?;
        output.records = report.rows;
        let mut sums = report.counters;
        sums.insert(counters::REDUCE_OUTPUT_RECORDS.to_owned(), output.records);
        sums.insert(counters::REDUCE_OUTPUT_BYTES.to_owned(), output.bytes);
        Ok(ReduceReport {
            output,
            counters: sums,
        })
    }
}

impl Executable for Sql {
    fn map(&self, _: &mut MapTask<'_>) -> Result<MapReport, EngineError> {
        Err(failed("a query has no maps".to_owned()))
    }

    fn reduce(&self, _: &mut ReduceTask<'_>) -> Result<ReduceReport, EngineError> {
        Err(failed("a query reads its inputs, not segments".to_owned()))
    }

    fn close(&self, _: &mut CloseTask<'_>) -> Result<CloseReport, EngineError> {
        Err(failed("a query has no rounds".to_owned()))
    }

    fn closes(&self) -> bool {
        false
    }

    fn as_whole(&self) -> Option<&dyn WholeProgram> {
        Some(self)
    }
}

impl From<Mistake> for EngineError {
    fn from(mistake: Mistake) -> Self {
        wrong(QUERY, mistake.to_string())
    }
}

fn wrong(parameter: &'static str, detail: String) -> EngineError {
    EngineError::Parameter {
        program: ENTRY.name,
        parameter,
        detail,
    }
}

fn failed(detail: String) -> EngineError {
    let source = ProgramError::new(detail);
    EngineError::Program { source }
}
