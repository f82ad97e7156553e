//! A word count whose plan appends a stage, and whose first plan turns out to be outdated. It has
//! one stage only: simulated workers have no threads that could wait for blocks.

use std::io::Write;

use vivat_engine::{
    CloseReport, CloseTask, EngineError, Executable, MapReport, MapTask, PartReport, PlanReport,
    PlanTask, ReduceTask, StageEnd, StageTask, StagedProgram,
};
use vivat_mapreduce::ProgramError;
use vivat_programs::ProgramEntry;
use vivat_shared::attempt::{Counters, PartOutput};
use vivat_shared::stage::{self, ReplanReason, StageSpec};

/// The program, for a worker's catalogue.
pub const ENTRY: ProgramEntry = ProgramEntry::new(stage::PROGRAMS[0], "lists all words", |_| {
    Ok(Box::new(Words))
});

/// What a plan has in place of a file that it has overlooked.
const OVERLOOKED: &str = "?";

struct Words;

impl StagedProgram for Words {
    fn plan(&self, task: PlanTask<'_>) -> Result<PlanReport, EngineError> {
        let files = task.inputs.iter().flat_map(|input| &input.files);
        let mut paths: Vec<&str> = files.map(|it| it.file.path.as_str()).collect();
        // The first plan has other parts, none of which may reach the output.
        if task.reasons.is_empty() {
            paths.reverse();
            paths.insert(1, OVERLOOKED);
        }
        let stage = StageSpec {
            tasks_max: paths.len().try_into().unwrap_or(0),
            inputs: Vec::new(),
            merging: None,
        };
        Ok(PlanReport {
            details: Default::default(),
            stages: vec![stage],
            operators: Vec::new(),
            keys: Vec::new(),
            is_survey: false,
            source: None,
            asked_versions: Vec::new(),
            is_always_empty: false,
            plan: paths.join("\n").into_bytes(),
            counters: Counters::new(),
        })
    }

    fn run(&self, task: StageTask<'_>, output: &mut dyn Write) -> Result<StageEnd, EngineError> {
        let plan = String::from_utf8_lossy(task.plan);
        let path = plan.lines().nth(task.task as usize);
        let Some(path) = path.filter(|path| *path != OVERLOOKED) else {
            let reason = ReplanReason::WrongTypes {
                error: "a file was overlooked".to_owned(),
                file: None,
            };
            return Ok(StageEnd::Outdated(reason));
        };
        let failed = |source| EngineError::Output { source };
        let text = std::fs::read_to_string(path).map_err(failed)?;
        let lines: String = text
            .split_whitespace()
            .map(|it| format!("{it}\t1\n"))
            .collect();
        output.write_all(lines.as_bytes()).map_err(failed)?;
        let output = PartOutput {
            bytes: lines.len() as u64,
            ..PartOutput::default()
        };
        let counters = Counters::new();
        Ok(StageEnd::Done(PartReport {
            output,
            counters,
            details: Default::default(),
        }))
    }
}

fn no_such_task() -> EngineError {
    let source = ProgramError::new("it has stages only");
    EngineError::Program { source }
}

impl Executable for Words {
    fn map(&self, _: &mut MapTask<'_>) -> Result<MapReport, EngineError> {
        Err(no_such_task())
    }

    fn reduce(&self, _: &mut ReduceTask<'_>) -> Result<PartReport, EngineError> {
        Err(no_such_task())
    }

    fn close(&self, _: &mut CloseTask<'_>) -> Result<CloseReport, EngineError> {
        Err(no_such_task())
    }

    fn closes(&self) -> bool {
        false
    }

    fn as_staged(&self) -> Option<&dyn StagedProgram> {
        Some(self)
    }
}
