//! Says what a query has found and done that writes a [table](vivat_shared::table_output).

use vivat_shared::shown::shown;
use vivat_shared::table_output::{counters, new_files};
use vivat_shared::view::{JobState, JobView};

/// Returns the lines for the summary of a job.
pub fn notes(job: &JobView) -> Vec<String> {
    let sum = |name| job.counters.get(name).copied();
    let named = |prefix| {
        let names = job.counters.keys();
        names.filter_map(move |name| name.strip_prefix(prefix))
    };
    let mut lines = Vec::new();

    if let Some(new) = sum(counters::FILES_NEW) {
        lines.push(new_files(new, sum(counters::FILES_LOADED).unwrap_or(0)));
    }
    if sum(counters::FIRST_LOAD).is_some() {
        lines.push(
            "no earlier load has written this table; if it had the rows of these files, they are \
             there twice: load once with --overwrite in the place of --append"
                .to_owned(),
        );
    }
    for column in named(counters::TEXT_PREFIX) {
        let column = shown(column);
        lines.push(format!(
            "`{column}` is text, as in the table: to compare or sort it as a number, cast it"
        ));
    }
    for column in named(counters::ABSENT_PREFIX) {
        let column = shown(column);
        lines.push(format!(
            "the query has no `{column}`, so the new rows have nulls there"
        ));
    }
    if job.state != JobState::Succeeded {
        return lines;
    }

    let has_loaded_no_rows =
        sum(counters::FILES_NEW).is_some() && sum(counters::FILES_WRITTEN).unwrap_or(0) == 0;
    if sum(counters::COLUMNS_CREATED).is_some() && has_loaded_no_rows {
        lines.push("there are no rows yet, so a later load will create the table".to_owned());
    } else if let Some(count) = sum(counters::COLUMNS_CREATED) {
        let columns = named(counters::CREATED_PREFIX);
        let mut columns: Vec<String> = columns
            .filter_map(|column| Some(shown(column.split_once('.')?.1).into_owned()))
            .collect();
        let more = count.saturating_sub(columns.len() as u64);
        columns.extend((more > 0).then(|| format!("and {more} more")));
        lines.push(format!("the new table has: {}", columns.join(", ")));
        lines.push(
            "types of text files are guesses, and later loads must fit them; for another type, \
             create the table with: select * replace (cast(COLUMN as double) as COLUMN)"
                .to_owned(),
        );
    }
    lines
}

/// Returns true if a load has found no new files, and so has committed nothing.
pub fn has_no_new_files(job: &JobView) -> bool {
    job.counters.get(counters::FILES_NEW) == Some(&0)
}
