//! Runs a job without a cluster, on one thread, by the programs' oracles: their simple reference
//! versions.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use vivat_client::host;
use vivat_engine::LocalFiles;
use vivat_engine::damage::check_access_log;
use vivat_files::output::{Layout, NewResult, Output, Owner, Part, PartWriter};
use vivat_files::source::OwnOutput;
use vivat_mapreduce::SideFiles;
use vivat_programs::OracleInput;
use vivat_programs::tables::folders;
use vivat_shared::attempt::InputFile;
use vivat_shared::ids::{ClusterId, JobId};
use vivat_shared::job::{InputFormat, StepInput, StepKind, StepSpec};
use vivat_view::failure::Failure;

use super::directory::{directory_output, first_attempt};
use crate::app::App;
use crate::draft::paths::{Location, LocationKind};
use crate::draft::{self, Draft, path_params, programs};
use crate::process::temporary::TemporaryDir;

/// Runs the job. The result goes to standard output, or into one part of an output directory.
pub fn run(app: &App, draft: &Draft) -> Result<(), Failure> {
    if draft
        .steps
        .iter()
        .any(|step| step.kind() == StepKind::PerInput)
    {
        return Err(Failure::usage(
            "--sequential runs no step without a shuffle",
        ));
    }
    let side_files = draft.side_files.iter().map(|(_, place)| place);
    let mut places = draft.inputs.iter().chain(&draft.output).chain(side_files);
    if let Some(place) = places.find(|place| place.kind != LocationKind::Files) {
        return Err(Failure::usage(format!(
            "--sequential reads and writes files only, and `{}` is not a file",
            place.display
        )));
    }
    vivat_exec::set_oracle_secrets(draft.secrets.variables()?);
    let steps = draft.steps.iter().enumerate();
    let steps = steps
        .filter(|(_, step)| is_whole(step))
        .map(|(number, step)| {
            let step = path_params::with_local_paths(step, &draft.side_files)?;
            Ok::<_, Failure>((number, step))
        });
    let steps: Vec<(usize, StepSpec)> = steps.collect::<Result<_, _>>()?;
    let between = TemporaryDir::new("vivat-")?;
    let own = draft.own_output();
    let inputs = inputs(draft, &own, between.path())?;
    let side_files: SideFiles = draft
        .side_files
        .iter()
        .map(|(name, place)| (name.clone(), PathBuf::from(&place.path)))
        .collect();
    let given = StepInputs {
        inputs,
        side_files,
        between: between.path(),
    };
    let run = |out: &mut dyn Write| oracles(&steps, &given, out);
    let Some(output) = &draft.output else {
        let mut out = BufWriter::new(crate::process::terminal::stdout()?);
        run(&mut out).map_err(|error| ended(&error))?;
        return out.flush().map_err(|error| Failure::output(&error));
    };
    let owner = Owner {
        cluster: ClusterId(rand::random()),
        job: JobId(1),
    };
    let directory = directory_output(output, owner, Layout::Parts(String::new()))?;
    write_part(&directory, draft.overwrites(), run).inspect_err(|_| directory.abandon())?;
    if let Some(undeleted) = directory.undeleted() {
        app.note(&vivat_view::details::undeleted_files(undeleted).text);
    }
    app.note(&format!("the result is in {}", output.display));
    Ok(())
}

/// Commits what `run` writes as the only part of a result.
fn write_part(
    output: &Output,
    overwrite: bool,
    run: impl Fn(&mut dyn Write) -> io::Result<()>,
) -> Result<(), Failure> {
    let replaces = output.prepare(overwrite)?.replaces;
    let mut file = output.create_part(Part::first_attempt(0))?;
    let mut part = BufWriter::new(PartWriter::new(&mut file));
    run(&mut part).map_err(|error| ended(&error))?;
    let sums = part
        .into_inner()
        .map_err(|error| output.cause(error.error()))?
        .sums;
    file.finish().map_err(|error| output.cause(&error))?;
    let new = NewResult {
        parts: &[first_attempt(sums.bytes, sums.crc32c)],
        ..NewResult::default()
    };
    Ok(output.commit(replaces.as_ref(), |_| Ok(new))?)
}

/// Returns the failure of an oracle. Its error says what it could not do. A closed pipe is not a
/// failure, because the reader has read enough.
fn ended(error: &io::Error) -> Failure {
    match error.kind() {
        io::ErrorKind::BrokenPipe => Failure::output(error),
        _ => Failure::failed(error.to_string()),
    }
}

/// Returns false for hidden steps that take a sample. An oracle needs none, because it reads the
/// whole input.
fn is_whole(step: &StepSpec) -> bool {
    !vivat_programs::hidden()
        .iter()
        .any(|entry| entry.name == step.program)
}

/// What all steps may read.
struct StepInputs<'a> {
    inputs: Vec<OracleInput>,
    side_files: SideFiles,
    /// The directory for intermediate results.
    between: &'a Path,
}

/// Runs one oracle after the other. Each but the last writes a file for later ones.
fn oracles(
    steps: &[(usize, StepSpec)],
    given: &StepInputs<'_>,
    out: &mut dyn Write,
) -> io::Result<()> {
    let mut written: BTreeMap<usize, OracleInput> = BTreeMap::new();
    for (place, (number, step)) in steps.iter().enumerate() {
        let failed = |failure: Failure| io::Error::other(failure.message);
        let entry = programs::find(&step.program).map_err(failed)?;
        let parameters = draft::parameters(step).map_err(failed)?;
        let read = match step.input {
            StepInput::Job => given.inputs.as_slice(),
            StepInput::Step(read) => match written.get(&usize::from(read)) {
                Some(written) => std::slice::from_ref(written),
                None => return Err(io::Error::other("a step reads what none has written")),
            },
        };
        let run = |out: &mut dyn Write| match entry.oracle_with_files {
            Some(oracle) => oracle(&parameters, read, step.reducers, &given.side_files, out),
            None => (entry.oracle)(&parameters, read, step.reducers, out),
        };
        if place + 1 == steps.len() {
            return run(out);
        }
        let path = given.between.join(format!("step-{place}"));
        let mut file = BufWriter::new(File::create(&path)?);
        run(&mut file)?;
        file.flush()?;
        // Use the same name as a plan would: steps count from 1, including sampling steps.
        let display = format!("output of step {}", number + 1);
        written.insert(*number, OracleInput { path, display });
    }
    Ok(())
}

/// Returns the job's files, or copies of them, in the form that programs can read.
fn inputs(draft: &Draft, own: &OwnOutput, copies: &Path) -> Result<Vec<OracleInput>, Failure> {
    let first = draft.steps.first().map(|step| step.parameters.clone());
    let mut reading = draft::reading::reading_of(&mut first.unwrap_or_default())?;
    reading.skipped_max = draft.skipped_max();
    reading.overwrites = draft.overwrites();
    if draft.format == InputFormat::Csv {
        refuse_history(&draft.inputs, &draft.own_output())?;
    }
    let files = expand(&draft.inputs, own)?;
    if draft
        .steps
        .first()
        .is_some_and(|step| step.program == "url-count")
    {
        for file in &files {
            check_access_log(file, &LocalFiles, &reading).map_err(|error| error.cause())?;
        }
    }
    let files = vivat_files::source::readable(files, draft.format, &reading, copies)?;
    let input = |(path, display)| OracleInput { path, display };
    let mut inputs: Vec<_> = files.into_iter().map(input).collect();

    let takes_folders = draft
        .steps
        .iter()
        .find(|step| is_whole(step))
        .is_some_and(|step| folders::PROGRAMS.contains(&step.program.as_str()));
    let is_named = inputs.len() == 1
        && draft
            .inputs
            .iter()
            .any(|typed| typed.display == inputs[0].display);
    if takes_folders && draft.format == InputFormat::Csv && !is_named {
        for (number, input) in inputs.iter_mut().enumerate() {
            folders::add_columns(input, copies.join(format!("with-folders-{number}")))
                .map_err(|error| ended(&error))?;
        }
    }
    Ok(inputs)
}

/// Refuses Delta and Iceberg tables, like the plan of a program that reads rows.
fn refuse_history(places: &[Location], own: &OwnOutput) -> Result<(), Failure> {
    for place in places
        .iter()
        .filter(|place| !Path::new(&place.path).is_file())
    {
        let files = expand(std::slice::from_ref(place), own)?;
        let pattern = place.clone().input(&host::identity());
        vivat_files::source::history::refuse_local(&pattern, &files)?;
    }
    Ok(())
}

/// Returns the files that a plan of the job would list.
fn expand(places: &[Location], own: &OwnOutput) -> Result<Vec<InputFile>, Failure> {
    let host = host::identity();
    let patterns: Vec<_> = places
        .iter()
        .map(|place| place.clone().input(&host))
        .collect();
    vivat_files::source::list_inputs(&patterns, own).map_err(|cause| Failure::from(&cause))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matched_files_are_shown_in_the_form_that_was_typed() {
        let directory = tempfile::tempdir().unwrap();
        let own = OwnOutput::default();
        let books = directory.path().join("books[1]");
        std::fs::create_dir(&books).unwrap();
        for name in ["b.txt", "a.txt", ".hidden.txt", "a.csv"] {
            std::fs::write(books.join(name), name).unwrap();
        }
        for (typed, first) in [("*.txt", "a.txt"), ("./*.txt", "./a.txt")] {
            let place = Location::parse(typed, "input", &books).unwrap();
            let inputs = expand(&[place], &own).unwrap();
            assert_eq!(inputs.len(), 2, "{typed}");
            assert_eq!(inputs[0].display, first);
        }
        let nothing = Location::parse("*.json", "input", &books).unwrap();
        assert_eq!(expand(&[nothing], &own).unwrap_err().exit, 3);
        let itself = Location::parse(".", "input", &books).unwrap();
        let inputs = expand(&[itself], &own).unwrap();
        let shown: Vec<&str> = inputs.iter().map(|input| input.display.as_str()).collect();
        assert_eq!(shown, ["./a.csv", "./a.txt", "./b.txt"]);
    }
}
