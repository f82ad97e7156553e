//! Chooses the format in which a job reads its input.

use vivat_files::source::OwnOutput;
use vivat_programs::{Format, ProgramEntry};
use vivat_shared::job::{InputFormat, StepSpec};
use vivat_view::failure::Failure;
use vivat_view::query;

use super::paths::Location;
use super::programs;
use super::reading::table_format;
use crate::args::reading::FormatArg;
use crate::args::settings::JobArgs;

/// Returns the format that the user has named, or else the usual one of the first program.
pub(super) fn input_format(
    steps: &[StepSpec],
    settings: &JobArgs,
    inputs: &[Location],
    own: &OwnOutput,
) -> Result<FormatArg, Failure> {
    Ok(match settings.format {
        Some(format) => accepted(steps, format)?,
        None => match usual_format(steps)? {
            InputFormat::Csv => FormatArg {
                input: InputFormat::Csv,
                table: table_format(inputs, own, &settings.reading),
            },
            other => other.into(),
        },
    })
}

fn accepted(steps: &[StepSpec], asked: FormatArg) -> Result<FormatArg, Failure> {
    let (entry, format) = (first(steps)?, asked.input);
    if entry.accepts(format) {
        return Ok(asked);
    }
    let formats: Vec<String> = entry.formats.iter().map(ToString::to_string).collect();
    Err(Failure::usage(format!(
        "{} does not read the format {format}: it reads {}",
        entry.name,
        formats.join(", ")
    )))
}

/// Returns the default format: text if the first program reads it, or else the first format that it
/// reads.
fn usual_format(steps: &[StepSpec]) -> Result<InputFormat, Failure> {
    let entry = first(steps)?;
    // A query finds the format of each file itself.
    if query::reads_input(steps) || steps.first().is_some_and(query::is_each) {
        return Ok(InputFormat::WholeFile);
    }
    if steps
        .first()
        .is_some_and(|it| vivat_programs::asks_a_table(it) || query::is_query(it))
    {
        return Ok(InputFormat::Csv);
    }
    if entry.accepts(InputFormat::Text) {
        return Ok(InputFormat::Text);
    }
    match entry.formats.first() {
        Some(Format::Csv) => Ok(InputFormat::Csv),
        Some(Format::WholeFile) => Ok(InputFormat::WholeFile),
        Some(Format::Text) | None => Ok(InputFormat::Text),
        Some(Format::Fixed) => Err(Failure::usage(format!(
            "{} needs --format fixed:N",
            entry.name
        ))),
    }
}

fn first(steps: &[StepSpec]) -> Result<&'static ProgramEntry, Failure> {
    let step = steps
        .first()
        .ok_or_else(|| Failure::usage("a job needs a step"))?;
    programs::find(&step.program)
}
