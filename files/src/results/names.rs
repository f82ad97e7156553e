//! The names that results may have.

use std::collections::HashMap;

use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::is_contained;
use vivat_shared::shown::shown;

use super::{PENDING, Record};

/// The file that lists the parts of a result.
pub const MANIFEST: &str = "_manifest.json";
/// The file that marks a result as complete.
pub const SUCCESS: &str = "_SUCCESS";
/// How the name of the empty file begins.
pub const JOB_MARKER: &str = "_job.";

/// Returns true for the names of the files of an output that are not parts.
#[must_use]
pub fn is_marker(name: &str) -> bool {
    [MANIFEST, SUCCESS].contains(&name) || name.starts_with(JOB_MARKER)
}

/// Returns true if a result may have this name.
pub fn is_allowed(name: &str) -> bool {
    let first = name.split('/').next().unwrap_or_default();
    is_contained(name) && !is_marker(first) && first != PENDING.trim_end_matches('/')
}

/// Returns the folders above a name, the outermost first.
pub(crate) fn folders_of(name: &str) -> impl Iterator<Item = &str> {
    name.match_indices('/').map(|(end, _)| &name[..end])
}

/// Like [`check_distinct`], beside the results of those `records` that are of other inputs.
pub fn check_beside<'t>(
    records: &'t [Record],
    results: impl Iterator<Item = (&'t str, &'t str)> + Clone,
) -> Result<(), FailureCause> {
    let kept = records
        .iter()
        .filter(|record| record.is_other && !record.gives_way)
        .flat_map(Record::result_names);
    let makers: HashMap<&str, &str> = kept.clone().collect();
    for (name, input) in results.clone() {
        if let Some(other) = makers.get(name) {
            let detail = format!(
                "it and {}, an input of an earlier run, both give the result `{}`; delete that \
                 result, or replace all with --overwrite instead of --reuse",
                shown(other),
                shown(name)
            );
            let path = input.to_owned();
            return Err(FailureCause::InvalidInput { path, detail });
        }
    }
    check_distinct(kept.chain(results))
}

/// Checks that results can stand side by side. Each comes with its input.
pub fn check_distinct<'t>(
    results: impl Iterator<Item = (&'t str, &'t str)> + Clone,
) -> Result<(), FailureCause> {
    let refusal = |input: &str, detail| {
        Err(FailureCause::InvalidInput {
            path: input.to_owned(),
            detail,
        })
    };
    let clash = |name, input, other| {
        refusal(
            input,
            format!(
                "it and {} both give the result `{}`",
                shown(other),
                shown(name)
            ),
        )
    };
    let mut makers = HashMap::new();
    for (name, input) in results.clone() {
        if !is_allowed(name) {
            return refusal(input, format!("no result may be called `{}`", shown(name)));
        }
        if let Some(other) = makers.insert(name, input) {
            return clash(name, input, other);
        }
    }
    for (name, input) in results {
        let mut folders = folders_of(name);
        if let Some((folder, other)) = folders.find_map(|it| makers.get_key_value(it)) {
            return clash(folder, input, other);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_cannot_be_the_folder_of_another_or_a_marker() {
        let fits = |one, other| check_distinct([(one, "1"), (other, "2")].into_iter()).is_ok();
        assert!(fits("a/b", "a/_SUCCESS"));
        for other in ["a/b", "a", "a/b/c", "_SUCCESS", "_pending/x", "../b"] {
            assert!(!fits("a/b", other), "{other}");
        }
    }
}
