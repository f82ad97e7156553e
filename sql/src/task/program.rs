//! The steps that are queries: the program `sql`, and programs over typed tables.

use std::collections::BTreeMap;
use std::io::Write;
use std::sync::{Arc, mpsc};
use std::thread;

use parking_lot::Mutex;
use vivat_engine::program::parameters::{flag, integer, text};
use vivat_engine::{
    CloseReport, CloseTask, EngineError, Executable, MapReport, MapTask, PartReport, PlanReport,
    PlanTask, ReduceTask, SURVEY_MARK, StageEnd, StageTask, StagedProgram, WholeInput,
};
use vivat_programs::tables::question::Question;
use vivat_programs::{
    Built, Format, ParameterError, ParameterKind, ParameterSpec, Parameters, ProgramEntry, Steps,
    validate_parameters,
};
use vivat_shared::attempt::{PartOutput, counters};
use vivat_shared::job::{InputFormat, StepSpec};
use vivat_shared::query::{
    ADD_COLUMNS, APPEND, DELETE_WHERE, DRY_RUN, EXPLAIN_INTO, INPUT, JOINED_PARTS, KEY_ORDER,
    MERGE_ON, NEWEST_BY, ONLY_NEW, OPERATION, OVERWRITE_SCHEMA, PARTITION_BY, PARTITIONS, PARTS,
    PARTS_FORMAT, PARTS_FORMATS, PROGRAM, QUERY, RELOAD, REPLACE_WHERE, RESTORE_TIME_MS,
    RESTORE_VERSION, RETAIN_HOURS, SINGLE_WRITER, TABLES, TASKS_MAX, YES,
};
use vivat_shared::stage::{PART_SUFFIX, ReplanReason, is_suffix};
use vivat_shared::table_output::TableOutput;
use xxhash_rust::xxh3::xxh3_64;

use crate::dialect::syntax::{self, SqlError};
use crate::errors::failed;
use crate::plan::question::ProgramQuery;
use crate::plan::script::{Request, Script};
use crate::sink::Pieces;
use crate::stages::{Parts, Stages};
use crate::task::planning::{self, PlanRequest};
use crate::task::process::Isolated;
use crate::task::runtime::TaskRuntime;
use crate::task::stored_plan::StoredPlan;
use crate::task::{Ended, Task, survey};

/// How many pieces of a part may wait for the slot's thread.
const PIECES_AHEAD: usize = 2;

/// The program's entry. The binary registers it, so that only the binary links DataFusion.
pub const ENTRY: ProgramEntry = ProgramEntry {
    parameters: &[
        text(
            QUERY,
            "a query, after any number of `create view` statements",
        )
        .required(),
        text(
            TABLES,
            "a JSON list with a name for each input; without it, all are the table `input`",
        ),
        ParameterSpec {
            name: PARTS_FORMAT,
            kind: ParameterKind::Choice(PARTS_FORMATS),
            default: Some("csv"),
            help: "the format of the result",
        },
        text(
            PART_SUFFIX,
            "like `.csv`: the result may have several parts, each a file with this suffix",
        ),
        integer(
            PARTS,
            0..=TASKS_MAX as i64,
            "how many parts a result with `part-suffix` has; 0 leaves it to the plan",
        )
        .or("0"),
        flag(
            JOINED_PARTS,
            "all slots write the parts of one file, in order; `part-suffix` turns it off",
        ),
        integer(
            PARTITIONS,
            0..=TASKS_MAX as i64,
            "the tasks of each stage that joins or groups; 0 leaves it to the plan",
        )
        .or("0"),
        text(
            PARTITION_BY,
            "columns, with commas between them: their values name the folders of the result",
        ),
        flag(APPEND, "add the rows to a Delta table, or create it"),
        text(
            ONLY_NEW,
            "the name of a table: read only its files that no earlier load has read",
        ),
        text(
            REPLACE_WHERE,
            "a condition: the query's rows replace those of the Delta table that match it",
        ),
        text(
            MERGE_ON,
            "columns, with commas between them: a row replaces those with the same values",
        ),
        text(
            NEWEST_BY,
            "for a merge: the columns whose greatest values win among the rows of a key",
        ),
        text(
            DELETE_WHERE,
            "for a merge: a row that matches this condition only removes its key",
        ),
        text(
            RELOAD,
            "inputs, one on each line: their loaded files count as new",
        ),
        flag(
            ADD_COLUMNS,
            "give the Delta table the query's further columns",
        ),
        flag(
            OVERWRITE_SCHEMA,
            "let an overwrite change the columns and partitions of the Delta table",
        ),
        flag(YES, "do what the job would otherwise refuse to"),
        text(
            OPERATION,
            "`vivat sql` sets it for a statement like `delete`, which changes the job's output",
        ),
        flag(
            SINGLE_WRITER,
            "only one job writes the Delta table at a time",
        ),
        integer(
            RETAIN_HOURS,
            -1..=i64::MAX,
            "for a vacuum: the hours whose versions stay; -1 leaves it to the table",
        )
        .or("-1"),
        integer(
            RESTORE_VERSION,
            -1..=i64::MAX,
            "for a restore: the version; -1 for none",
        )
        .or("-1"),
        integer(
            RESTORE_TIME_MS,
            -1..=i64::MAX,
            "for a restore: the time of the version, in milliseconds since 1970; -1 for none",
        )
        .or("-1"),
        flag(
            DRY_RUN,
            "for a vacuum or a restore: only tell what it would do",
        ),
        text(
            EXPLAIN_INTO,
            "for `explain`: the absolute path or URL to which the query would write its table",
        ),
    ],
    formats: &[Format::WholeFile, Format::Csv, Format::Text],
    example: "vivat run sql data/input/game-logs.csv -p query='select count(*) from input'",
    steps: Steps::OfFormat(with_stages),
    always_writes_tables: true,
    ..ProgramEntry::new(PROGRAM, "answers a query; `vivat sql` is shorter", build)
};

/// Lets the programs of this process read Parquet, and run as queries.
pub fn install() {
    vivat_engine::typed::install(vivat_engine::typed::Decoder {
        open: crate::source::open_typed,
        preview: crate::sink::preview::first_rows,
    });
    vivat_programs::tables::question::install(build_question);
    vivat_engine::delta_log::install(|folder| {
        crate::delta::write::open(folder, crate::source::without_examples)
    });
    crate::task::batches::READER.install();
}

/// Makes a query of a step that names a program over tables.
fn build_question(entry: &ProgramEntry, given: &BTreeMap<String, String>) -> Built {
    Definition {
        program: entry.name.to_owned(),
        parameters: given.clone(),
    }
    .executable()
}

fn build(parameters: &Parameters) -> Built {
    Definition {
        program: PROGRAM.to_owned(),
        parameters: parameters.to_map(),
    }
    .executable()
}

/// All that a query is built from.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(super) struct Definition {
    program: String,
    parameters: BTreeMap<String, String>,
}

impl Definition {
    pub(super) fn build(&self) -> Result<Sql, ParameterError> {
        match vivat_programs::find(&self.program).filter(|entry| entry.name != PROGRAM) {
            Some(entry) => from_question(entry, &self.parameters),
            None => from_text(&validate_parameters(&ENTRY, &self.parameters)?),
        }
    }

    fn executable(self) -> Built {
        let mut query = self.build()?;
        query.isolated = Isolated::new(self);
        Ok(Box::new(query))
    }
}

fn from_question(
    entry: &ProgramEntry,
    given: &BTreeMap<String, String>,
) -> Result<Sql, ParameterError> {
    let mut given = given.clone();
    let (format, key_order) = (given.remove(PARTS_FORMAT), given.remove(KEY_ORDER));
    let is_joined = given.remove(JOINED_PARTS).is_some();
    let parameters = validate_parameters(entry, &given)?;
    let refused = |name, detail: &str| parameters.error(name, detail.to_owned());
    let question = Question::from_parameters(&parameters)?
        .ok_or_else(|| refused("reducers", "it needs at least 1"))?;
    let parts_format = format.unwrap_or_else(|| "csv".to_owned());
    if !["csv", "jsonl", "parquet"].contains(&parts_format.as_str()) {
        return Err(refused(PARTS_FORMAT, "it takes csv, jsonl or parquet"));
    }
    Ok(Sql {
        isolated: None,
        parts: if is_joined {
            // The functions of a program count the values that they pass over.
            Parts::Joined {
                may_scan_twice: false,
            }
        } else if parts_format == "parquet" {
            Parts::One
        } else {
            Parts::Several
        },
        request: Request::Program(Arc::new(ProgramQuery {
            question,
            keeps_structs: parts_format != "csv",
            is_in_key_order: key_order.is_some(),
        })),
        tables: None,
        parts_format,
        partitions: None,
        planned: Mutex::default(),
    })
}

fn with_stages(step: &StepSpec, _: InputFormat) -> StepSpec {
    StepSpec {
        reducers: 0,
        ..step.clone()
    }
}

fn from_text(parameters: &Parameters) -> Result<Sql, ParameterError> {
    let refused = |parameter: &str, detail: String| ParameterError {
        program: ENTRY.name.to_owned(),
        parameter: parameter.to_owned(),
        detail,
    };
    let query = parameters.text(QUERY);
    let statement = syntax::check(query).map_err(|error| refused(QUERY, error.to_string()))?;
    let tables = Some(parameters.text(TABLES))
        .filter(|list| !list.is_empty())
        .map(serde_json::from_str)
        .transpose();
    let expected = |error| format!("it takes a list like [\"orders\", \"parts\"]: {error}");
    let tables = tables.map_err(|error| refused(TABLES, expected(error)))?;
    let table = TableOutput::from_parameters(&parameters.to_map());
    check_removal(&statement, table.as_ref())
        .map_err(|(parameter, detail)| refused(parameter, detail))?;
    if let Some(table) = &table {
        let names = tables.clone().unwrap_or_else(|| vec![INPUT.to_owned()]);
        table
            .check(&names)
            .map_err(|(parameter, detail)| refused(parameter, detail))?;
        if statement.explains() == parameters.text(EXPLAIN_INTO).is_empty() {
            let detail = "`explain` needs it instead of an output, and no other query takes it";
            return Err(refused(EXPLAIN_INTO, detail.to_owned()));
        }
    }
    let count = usize::try_from(parameters.integer(PARTS)).unwrap_or(0);
    let parts = match (parameters.text(PART_SUFFIX), count) {
        (_, 0) if table.is_some() => Parts::Several,
        (_, _) if table.is_some() => Parts::Exactly(count),
        ("", 0) if parameters.is_true(JOINED_PARTS) => Parts::Joined {
            may_scan_twice: true,
        },
        ("", 0 | 1) => Parts::One,
        ("", _) => return Err(refused(PARTS, format!("it needs `{PART_SUFFIX}`"))),
        (suffix, 0) if is_suffix(suffix) => Parts::Several,
        (suffix, _) if is_suffix(suffix) => Parts::Exactly(count),
        _ => {
            return Err(refused(
                PART_SUFFIX,
                "it takes one like `.csv.gz`".to_owned(),
            ));
        }
    };
    let partitions = u32::try_from(parameters.integer(PARTITIONS)).ok();
    Ok(Sql {
        isolated: None,
        parts,
        partitions: partitions.filter(|count| *count > 0),
        planned: Mutex::default(),
        request: Request::Sql(query.to_owned()),
        tables,
        // The only part that a query with a table writes has the lines of `explain`.
        parts_format: table
            .map_or(parameters.text(PARTS_FORMAT), |_| "csv")
            .to_owned(),
    })
}

/// Checks what a step says of the rows that it removes. Returns a parameter and its problem.
fn check_removal(
    statement: &syntax::Statement,
    table: Option<&TableOutput>,
) -> Result<(), (&'static str, String)> {
    let table = table.filter(|table| table.rewrites());
    if statement.operation() != table.and_then(|table| table.operation) {
        return Err((
            QUERY,
            "run `delete` and `optimize` with `vivat sql`".to_owned(),
        ));
    }
    table
        .and_then(|table| table.merge.as_ref()?.delete_where.as_deref())
        .map_or(Ok(()), syntax::check_condition)
        .map_err(|error| (DELETE_WHERE, error.to_string()))?;
    table
        .and_then(|table| table.replace_where.as_deref())
        .map_or(Ok(()), syntax::check_condition)
        .map_err(|error| (REPLACE_WHERE, error.to_string()))
}

pub(super) struct Sql {
    /// It runs the attempts instead, on a worker that has query processes.
    isolated: Option<Isolated>,
    request: Request,
    tables: Option<Vec<String>>,
    parts_format: String,
    parts: Parts,
    partitions: Option<u32>,
    /// The stages that this worker has planned last, with the hash of the stored plan.
    planned: Mutex<Option<(u64, Arc<Stages>)>>,
}

impl Sql {
    /// Gives each input its name.
    fn named(&self, inputs: Vec<WholeInput>) -> Result<Vec<(String, WholeInput)>, EngineError> {
        if let Request::Program(asked) = &self.request
            && let Some(join) = asked.question.join()
        {
            let mut sides = ["left", "right"].map(|name| {
                let (display, files) = (name.to_owned(), Vec::new());
                (name.to_owned(), WholeInput { display, files })
            });
            for input in inputs {
                // A Delta table is on the side whose pattern fits its data files, or its folder.
                let of_table = crate::delta::read::name_of(&input.files).map(|folder| {
                    join.is_left(&format!("{folder}/part.parquet"))
                        .or_else(|_| join.is_left(folder))
                });
                let of_table = of_table.transpose();
                let of_table = of_table.map_err(|source| EngineError::Program { source })?;
                for file in input.files {
                    let is_left = of_table
                        .map_or_else(|| join.is_left(&file.file.display), Ok)
                        .map_err(|source| EngineError::Program { source })?;
                    sides[usize::from(!is_left)].1.files.push(file);
                }
            }
            return Ok(sides.into());
        }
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
        let mut tables: Vec<(String, WholeInput)> = Vec::new();
        for (name, input) in names.iter().zip(inputs) {
            match tables.iter_mut().find(|(known, _)| known == name) {
                Some((_, table)) => table.files.extend(input.files),
                None => tables.push((name.clone(), input)),
            }
        }
        Ok(tables)
    }

    /// Returns the stages of a stored plan, or `None` if this worker would plan others.
    fn stages(
        &self,
        plan: &[u8],
        runtime: &TaskRuntime<'_>,
    ) -> Result<Option<Arc<Stages>>, EngineError> {
        // Other tasks wait here, so that only one of them plans.
        let (mut planned, hash) = (self.planned.lock(), xxh3_64(plan));
        let stages = match planned.take().filter(|(known, _)| *known == hash) {
            Some((_, stages)) => stages,
            None => {
                let Some(StoredPlan {
                    plan_inputs,
                    digest,
                }) = StoredPlan::decode(plan)
                else {
                    return Ok(None);
                };
                let script = Script::new(&self.request, runtime.setting)?;
                let stages = runtime.plan(Stages::plan(&script, &plan_inputs, self.parts))?;
                match stages.map_err(|error| runtime.error(&error))? {
                    stages if stages.digest() == digest => Arc::new(stages),
                    _ => return Ok(None),
                }
            }
        };
        *planned = stages.can_be_shared().then(|| (hash, stages.clone()));
        Ok(Some(stages))
    }
}

impl Drop for Sql {
    fn drop(&mut self) {
        // Operators drop their children, and a plan may be deeper than this thread's stack.
        if let Some(planned) = self.planned.lock().take() {
            let _dropped_here_otherwise = syntax::deep_thread().spawn(|| drop(planned));
        }
    }
}

impl StagedProgram for Sql {
    fn plan(&self, mut task: PlanTask<'_>) -> Result<PlanReport, EngineError> {
        // The worker lists the log of the table that the job rewrites after the inputs.
        let has_log = task.target.definition.is_some()
            && TableOutput::from_parameters(task.setting.parameters)
                .is_some_and(|table| table.rewrites());
        let wanted = PlanRequest {
            rewritten: task.inputs.pop_if(|_| has_log),
            tables: self.named(std::mem::take(&mut task.inputs))?,
            partitions: self.partitions,
            parts: self.parts,
        };
        let work = |runtime: &TaskRuntime<'_>| {
            let script = Script::new(&self.request, task.setting)?;
            let (report, stages) = match planning::plan(&script, wanted, &task, runtime) {
                Ok(planned) => planned,
                Err(unplanned) => return unplanned.into_survey(),
            };
            *self.planned.lock() = Some((xxh3_64(&report.plan), Arc::new(stages)));
            Ok(report)
        };
        thread::scope(|scope| {
            TaskRuntime::start(scope, (task.setting, self.request.text()), work)?.join()
        })
    }

    fn run(&self, given: StageTask<'_>, output: &mut dyn Write) -> Result<StageEnd, EngineError> {
        if given.plan.starts_with(SURVEY_MARK) {
            let settings = |table: &str| {
                let script = Script::new(&self.request, given.setting)?;
                script
                    .settings(table)
                    .map_err(|problem| wrong(QUERY, problem))
            };
            return survey::run(&given, settings, output);
        }

        let (sender, pieces) = mpsc::sync_channel::<Vec<u8>>(PIECES_AHEAD);
        let work = |runtime: &TaskRuntime<'_>| {
            let Some(stages) = self.stages(given.plan, runtime)? else {
                return Ok(Ended::Outdated(ReplanReason::OtherVersion));
            };
            let task = Task {
                given: &given,
                stages: &stages,
                parts_format: &self.parts_format,
                parts: self.parts,
                out: Pieces(sender),
            };
            task.run(runtime)
        };
        let mut part = PartOutput::default();
        let ended = thread::scope(|scope| {
            let running = TaskRuntime::start(scope, (given.setting, self.request.text()), work)?;
            let written = pieces.into_iter().try_for_each(|piece| {
                part.bytes += piece.len() as u64;
                part.crc32c = crc32c::crc32c_append(part.crc32c, &piece);
                output.write_all(&piece)
            });
            let ended = running.join();
            let written = written.and_then(|()| output.flush());
            written.map_err(|source| EngineError::Output { source })?;
            ended
        })?;
        let (rows, observed, is_result) = match ended {
            Ended::Outdated(reason) => return Ok(StageEnd::Outdated(reason)),
            Ended::Done {
                rows,
                observed,
                is_result,
            } => (rows, observed, is_result),
        };
        part.records = rows;
        let mut sums = observed.counters;
        if is_result {
            sums.insert(counters::REDUCE_OUTPUT_RECORDS.to_owned(), part.records);
            sums.insert(counters::REDUCE_OUTPUT_BYTES.to_owned(), part.bytes);
        } else {
            sums.insert(counters::SHUFFLE_BYTES.to_owned(), part.bytes);
        }
        Ok(StageEnd::Done(PartReport {
            output: part,
            counters: sums,
            details: observed.details,
        }))
    }
}

impl Executable for Sql {
    fn map(&self, _: &mut MapTask<'_>) -> Result<MapReport, EngineError> {
        Err(failed("a query has no maps".to_owned()))
    }

    fn reduce(&self, _: &mut ReduceTask<'_>) -> Result<PartReport, EngineError> {
        Err(failed("a query reads its inputs, not segments".to_owned()))
    }

    fn close(&self, _: &mut CloseTask<'_>) -> Result<CloseReport, EngineError> {
        Err(failed("the stages of a query have no close".to_owned()))
    }

    fn closes(&self) -> bool {
        false
    }

    fn as_staged(&self) -> Option<&dyn StagedProgram> {
        Some(self.isolated.as_ref().map_or(self, |isolated| isolated))
    }
}

impl From<SqlError> for EngineError {
    fn from(error: SqlError) -> Self {
        wrong(QUERY, error.to_string())
    }
}

fn wrong(parameter: &'static str, detail: String) -> EngineError {
    EngineError::Parameter {
        program: ENTRY.name,
        parameter,
        detail,
    }
}
