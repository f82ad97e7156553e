//! Parameters that name files. Each file becomes a side file of the job, which every task can read
//! by its name. The name becomes the parameter's value.

use std::path::{Path, PathBuf};

use vivat_programs::ParameterKind;
use vivat_shared::job::StepSpec;
use vivat_shared::limits::NAME_BYTES_MAX;
use vivat_shared::query::{PROGRAM, RELOAD};
use vivat_view::failure::Failure;

use super::paths::{Location, LocationKind};
use super::programs;

/// The only part of a single-part result, such as a model.
const FIRST_PART: &str = "part-00000";

/// Adds the files that parameters name to `files`, and puts their names into the parameters.
///
/// # Errors
///
/// Exit 3 or 6 if a file of this machine cannot be read.
pub fn attach(
    steps: &mut [StepSpec],
    files: &mut Vec<(String, Location)>,
    directory: &Path,
) -> Result<(), Failure> {
    for step in steps.iter_mut() {
        resolve_reloaded(step, directory)?;
        for name in names(step)? {
            let typed = step.parameters.get_mut(name);
            let Some(typed) = typed.filter(|typed| !typed.is_empty()) else {
                continue;
            };
            let place = whole(Location::parse(typed, "file of a parameter", directory)?)?;
            *typed = named(place, files);
        }
    }
    bring_scripts(steps, files, directory)
}

/// Makes the inputs of `--reload` absolute. They are among the job's inputs, so none is sent along.
fn resolve_reloaded(step: &mut StepSpec, directory: &Path) -> Result<(), Failure> {
    if step.program == PROGRAM
        && step.has_stages()
        && let Some(typed) = step.parameters.get_mut(RELOAD)
    {
        *typed = typed
            .lines()
            .map(|input| Ok(Location::parse(input, "input of --reload", directory)?.path))
            .collect::<Result<Vec<_>, Failure>>()?
            .join("\n");
    }
    Ok(())
}

/// Adds the scripts that commands name, and the modules that these scripts find beside them.
fn bring_scripts(
    steps: &mut [StepSpec],
    files: &mut Vec<(String, Location)>,
    directory: &Path,
) -> Result<(), Failure> {
    let known = files.iter();
    let known = known.map(|(name, place)| (name.clone(), PathBuf::from(&place.path)));
    let mut all: Vec<(String, PathBuf)> = known.collect();
    vivat_exec::attach_scripts(steps, &mut all, directory);
    for (name, path) in all.drain(files.len()..) {
        let place = Location::parse(&path.to_string_lossy(), "side file", directory)?;
        files.push((name, place));
    }
    Ok(())
}

/// Lets `--reuse` notice changes of the files that commands name, and that are not sent along.
/// `places` are the job's inputs and its output.
pub fn add_versions<'p>(
    steps: &mut [StepSpec],
    files: &[(String, Location)],
    places: impl Iterator<Item = &'p Location>,
) {
    let files: Vec<&Path> = files.iter().map(|(_, place)| place.path.as_ref()).collect();
    let places: Vec<&Path> = places.map(|place| place.path.as_ref()).collect();
    for step in steps {
        vivat_exec::add_file_versions(step, &files, &places);
    }
}

/// Returns the step with the paths of its files instead of their names, for a run in this process.
///
/// # Errors
///
/// Exit 3 if a program does not exist.
pub fn with_local_paths(
    step: &StepSpec,
    files: &[(String, Location)],
) -> Result<StepSpec, Failure> {
    let mut step = step.clone();
    for name in names(&step)? {
        if let Some(value) = step.parameters.get_mut(name)
            && let Some((_, place)) = files.iter().find(|(name, _)| name == value)
        {
            value.clone_from(&place.path);
        }
    }
    Ok(step)
}

fn names(step: &StepSpec) -> Result<Vec<&'static str>, Failure> {
    let parameters = programs::find(&step.program)?.parameters.iter();
    let paths = parameters.filter(|spec| spec.kind == ParameterKind::Path);
    Ok(paths.map(|spec| spec.name).collect())
}

/// Checks that a file of this machine can be read. If the place is a result with one part, returns
/// that part.
fn whole(mut place: Location) -> Result<Location, Failure> {
    if place.kind != LocationKind::Files || place.everyone {
        return Ok(place);
    }
    let path = Path::new(&place.path);
    let part = path.join(FIRST_PART);
    if path.is_dir() && part.is_file() {
        place.path = part.to_string_lossy().into_owned();
        place.display = format!("{}/{FIRST_PART}", place.display.trim_end_matches('/'));
    }
    let path = Path::new(&place.path);
    match std::fs::File::open(path) {
        Ok(_) => Ok(place),
        Err(error) => Err(Failure::file("read", path, &error)),
    }
}

/// Adds a file to the side files if it is new, and returns its name there: the file name, with a
/// number in front if that is taken.
fn named(place: Location, files: &mut Vec<(String, Location)>) -> String {
    if let Some((name, _)) = files.iter().find(|(_, other)| other.path == place.path) {
        return name.clone();
    }
    let own = place.display.rsplit('/').next().unwrap_or_default();
    let end = own.floor_char_boundary(NAME_BYTES_MAX - 8);
    let own: String = own[..end].chars().filter(|it| !it.is_control()).collect();
    let mut name = own.clone();
    let mut number = 2;
    while name.is_empty() || files.iter().any(|(other, _)| *other == name) {
        name = format!("{number}-{own}");
        number += 1;
    }
    files.push((name.clone(), place));
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(program: &str, parameters: &[(&str, &str)]) -> StepSpec {
        let mut step = StepSpec::once(program, 1);
        for (name, value) in parameters {
            let (name, value) = ((*name).to_owned(), (*value).to_owned());
            step.parameters.insert(name, value);
        }
        step
    }

    #[test]
    fn files_of_parameters_become_side_files_under_names_of_their_own() {
        let directory = tempfile::tempdir().unwrap();
        let here = directory.path();
        for name in ["a", "b"] {
            std::fs::create_dir(here.join(name)).unwrap();
            std::fs::write(here.join(name).join("rows.txt"), name).unwrap();
        }
        std::fs::write(here.join("b").join(FIRST_PART), "model").unwrap();
        let given = [("validate", "a/rows.txt"), ("init", "b/rows.txt")];
        let mut steps = [
            step("mlp-train", &given),
            step("mlp-train", &[("validate", "./a/rows.txt")]),
            step("mlp-predict", &[("model", "b")]),
        ];
        let mut files = Vec::new();
        attach(&mut steps, &mut files, here).unwrap();
        let names: Vec<&str> = files.iter().map(|(name, _)| name.as_str()).collect();
        // Parameters come in the order in which the program lists them.
        assert_eq!(names, ["rows.txt", "2-rows.txt", FIRST_PART]);
        assert_eq!(steps[0].parameters["validate"], "rows.txt");
        assert_eq!(steps[0].parameters["init"], "2-rows.txt");
        assert_eq!(steps[1].parameters["validate"], "rows.txt");
        let back = with_local_paths(&steps[2], &files).unwrap();
        let part = here.join("b").join(FIRST_PART);
        assert_eq!(back.parameters["model"], part.to_string_lossy());
        let mut missing = [step("mlp-predict", &[("model", "nowhere")])];
        let refused = attach(&mut missing, &mut files, here).unwrap_err();
        assert_eq!(refused.exit, 3);
    }
}
