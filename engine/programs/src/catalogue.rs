//! The list of programs: the built-in ones, and those that a custom binary registers when it
//! starts.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use vivat_engine::Executable;
use vivat_engine::program::entry::{ProgramEntry, Steps, check_parameters};
use vivat_engine::program::parameters::{ParameterError, Parameters};
use vivat_shared::job::{InputFormat, StepSpec};
use vivat_shared::limits::NAME_BYTES_MAX;
use vivat_shared::reading::PREFIX;

use crate::learning::{k_means, linear_regression, mlp};
use crate::tables::question::BUILD_QUERY;
use crate::tables::{column_codes, group_by, join, sort, validate_sort};
use crate::text::{
    distinct, grep, inverted_index, reverse_links, sample, term_vector, url_count, word_count,
};

/// The built-in programs, sorted by name.
///
/// A static would make the unit tests compile every program again, for about a minute. So would a
/// unit test that reads this list.
const BUILT_IN: &[ProgramEntry] = &[
    distinct::ENTRY,
    vivat_exec::ENTRY,
    grep::ENTRY,
    group_by::ENTRY,
    inverted_index::ENTRY,
    join::ENTRY,
    k_means::ENTRY,
    linear_regression::PREDICT_ENTRY,
    linear_regression::ENTRY,
    mlp::PREDICT_ENTRY,
    mlp::ENTRY,
    reverse_links::ENTRY,
    sample::ENTRY,
    sort::ENTRY,
    term_vector::ENTRY,
    url_count::ENTRY,
    validate_sort::ENTRY,
    #[cfg(feature = "wasm")]
    vivat_exec::MODULE_ENTRY,
    word_count::ENTRY,
];

/// Steps that other programs are expanded to. Users do not call them by name.
const HIDDEN: &[ProgramEntry] = &[
    sort::SAMPLE_ENTRY,
    column_codes::ENTRY,
    k_means::SEED_ENTRY,
    mlp::SCALE_ENTRY,
];

/// The built-in programs and the registered ones, sorted by name. Set by the first call that
/// registers programs or reads the list.
static CATALOGUE: OnceLock<Vec<ProgramEntry>> = OnceLock::new();

/// Why the programs were not registered.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RegisterError {
    /// Programs were registered before, or the catalogue has already been read.
    #[error("programs can be registered only once, before the catalogue is read")]
    TooLate,
    /// Another program has that name.
    #[error("there are two programs named `{name}`")]
    Taken {
        /// The name.
        name: String,
    },
    /// A job cannot use that name.
    #[error("`{name}` is not a valid program name: use 1 to {bytes_max} letters, digits and `-`")]
    BadName {
        /// The name.
        name: String,
        /// The longest allowed, in bytes.
        bytes_max: usize,
    },
}

/// Adds programs to the catalogue of this process. Both clients and workers must register them.
///
/// # Errors
///
/// Returns an error if a name is invalid or taken, or if it is too late to register programs. Then
/// no program is added.
pub fn register(entries: &[ProgramEntry]) -> Result<(), RegisterError> {
    let all = with_own(BUILT_IN, HIDDEN, entries)?;
    CATALOGUE.set(all).map_err(|_| RegisterError::TooLate)
}

fn with_own(
    listed: &[ProgramEntry],
    hidden: &[ProgramEntry],
    entries: &[ProgramEntry],
) -> Result<Vec<ProgramEntry>, RegisterError> {
    let mut all = listed.to_vec();
    for entry in entries {
        let name = entry.name.to_owned();
        let letters = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.bytes().all(letters) {
            let bytes_max = NAME_BYTES_MAX;
            return Err(RegisterError::BadName { name, bytes_max });
        }
        if all.iter().chain(hidden).any(|known| known.name == name) {
            return Err(RegisterError::Taken { name });
        }
        all.push(*entry);
    }
    all.sort_by_key(|entry| entry.name);
    Ok(all)
}

/// Returns all programs that users are told about, sorted by name.
#[must_use]
pub fn catalogue() -> &'static [ProgramEntry] {
    CATALOGUE.get_or_init(|| BUILT_IN.to_vec())
}

/// Returns the programs of steps that [`expand`] adds to a job. They can be found by name but are
/// not listed.
#[must_use]
pub fn hidden() -> &'static [ProgramEntry] {
    HIDDEN
}

/// Returns the steps that run in place of a step of a job. They depend on the format of the job's
/// input. Most programs, and any that is not in the catalogue, expand to the given step alone.
///
/// # Errors
///
/// Returns an error that names a parameter if the program refuses it.
pub fn expand(step: &StepSpec, format: InputFormat) -> Result<Vec<StepSpec>, ParameterError> {
    let Some(entry) = find(&step.program) else {
        return Ok(vec![step.clone()]);
    };
    match entry.steps {
        Steps::One | Steps::OfFormat(_) => Ok(vec![with_format(step, format)]),
        Steps::Several(expand) => expand(step, &checked(entry, step)?, format),
    }
}

/// Returns the step with the parameters that its program takes from the format of the job's input.
#[must_use]
pub fn with_format(step: &StepSpec, format: InputFormat) -> StepSpec {
    match find(&step.program).map(|entry| entry.steps) {
        Some(Steps::OfFormat(of_format)) => of_format(step, format),
        Some(Steps::One | Steps::Several(_)) | None => step.clone(),
    }
}

/// Checks the program's parameters. Ignores the settings for reading the input.
fn checked(entry: &ProgramEntry, step: &StepSpec) -> Result<Parameters, ParameterError> {
    let mut own = step.parameters.clone();
    own.retain(|name, _| !name.starts_with(PREFIX));
    validate_parameters(entry, &own)
}

/// Returns true if the parameters of a step refer to columns, so that its input must be a table.
#[must_use]
pub fn asks_a_table(step: &StepSpec) -> bool {
    const OF_TABLES: [&str; 5] = ["where", "derive", "columns", "csv-column", "left-columns"];
    const OF_RESULTS: [&str; 2] = ["order-by", "limit-by"];
    let Some(entry) = find(&step.program).filter(|it| it.accepts(InputFormat::Csv)) else {
        return false;
    };
    let has = |name: &&str| step.parameters.contains_key(*name);
    // The centroids of k-means are a table even if its input is not.
    OF_TABLES.iter().any(has) || entry.writes_tables && OF_RESULTS.iter().any(has)
}

/// Returns whether the output of a program is a model for other programs.
#[must_use]
pub fn writes_a_model(name: &str) -> bool {
    find(name).is_some_and(|entry| entry.writes_model)
}

/// Returns whether the output of a program that reads this format is CSV with a header.
#[must_use]
pub fn writes_a_table(name: &str, format: InputFormat) -> bool {
    let is_table = format == InputFormat::Csv;
    find(name).is_some_and(|it| it.always_writes_tables || is_table && it.writes_tables)
}

/// Returns true if the offsets of records may change a program's result. In CSV of another dialect
/// they depend on the splits, so such a program reads each of these files in one task.
#[must_use]
pub fn may_use_offsets(name: &str) -> bool {
    ["k-means-seed", "sort-sample", "validate-sort"].contains(&name) || !is_built_in(name)
}

/// Returns true if a program hands its records to code of its user.
#[must_use]
pub fn runs_users_code(name: &str) -> bool {
    let hosts = [
        vivat_exec::ENTRY.name,
        #[cfg(feature = "wasm")]
        vivat_exec::MODULE_ENTRY.name,
    ];
    hosts.contains(&name) || !is_built_in(name)
}

/// Returns true if a program is not one that a binary has registered.
#[must_use]
pub fn is_built_in(name: &str) -> bool {
    BUILT_IN
        .iter()
        .chain(HIDDEN)
        .any(|entry| entry.name == name)
}

/// Returns the program of that name.
#[must_use]
pub fn find(name: &str) -> Option<&'static ProgramEntry> {
    let mut all = catalogue().iter().chain(HIDDEN);
    all.find(|entry| entry.name == name)
}

/// Checks the parameters that a user gave a program, and fills in the defaults.
///
/// # Errors
///
/// Names the wrong parameter, and the line of SQL if only SQL does what was asked for.
pub fn validate_parameters(
    entry: &ProgramEntry,
    given: &BTreeMap<String, String>,
) -> Result<Parameters, ParameterError> {
    check_parameters(entry, given).map_err(|mut error| {
        if let Some(advice) = crate::tables::sql_line::instead(entry.name, &error.parameter, given)
        {
            error.detail += &format!("; {advice}");
        }
        error
    })
}

/// Returns true if the parameter is a command. A list value then gives the command's words.
#[must_use]
pub fn is_command(program: &str, parameter: &str) -> bool {
    find(program).is_some_and(|entry| entry.commands.contains(&parameter))
}

/// Checks the parameters of a step, and makes its program. With `has_stages`, a program over tables
/// becomes a query.
///
/// # Errors
///
/// Returns an error that names a parameter if the program refuses it.
pub fn build(
    entry: &ProgramEntry,
    given: &BTreeMap<String, String>,
    has_stages: bool,
) -> Result<(Parameters, Box<dyn Executable>), ParameterError> {
    let is_query = has_stages && ["group-by", "join", "sort"].contains(&entry.name);
    let Some(build) = BUILD_QUERY.get().filter(|_| is_query) else {
        let parameters = validate_parameters(entry, given)?;
        return (entry.build)(&parameters).map(|built| (parameters, built));
    };
    let (built, mut own) = (build(entry, given)?, given.clone());
    own.retain(|name, _| entry.parameters.iter().any(|spec| spec.is(name)));
    Ok((validate_parameters(entry, &own)?, built))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn own(name: &'static str) -> ProgramEntry {
        ProgramEntry::new(name, "", |_| Err(unused()))
    }

    fn unused() -> ParameterError {
        ParameterError {
            program: String::new(),
            parameter: String::new(),
            detail: String::new(),
        }
    }

    #[test]
    fn own_programs_stand_among_the_built_in_ones_by_name() {
        let listed = [own("grep"), own("sort")];
        let all = with_own(&listed, &[], &[own("zebra"), own("line-lengths")]);
        let names = Vec::from_iter(all.expect("both are new").iter().map(|entry| entry.name));
        assert_eq!(names, ["grep", "line-lengths", "sort", "zebra"]);
    }
}
