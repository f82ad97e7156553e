//! The tags that tell which job has written a file.

use vivat_shared::ids::{AttemptId, ClusterId, JobId};
use vivat_shared::query::FILE_FORMATS;
use vivat_shared::stage::is_suffix;

use crate::results::PENDING;

/// How many digits of the cluster's id a tag has.
const CLUSTER_DIGITS: usize = 8;
pub(super) const JOURNAL_SUFFIX: &str = ".json";

/// The job that writes an output. Two clusters may have jobs with the same number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Owner {
    /// The job's cluster.
    pub cluster: ClusterId,
    /// The job.
    pub job: JobId,
}

impl Owner {
    /// Stands for a job that is not submitted yet. No job has this number.
    pub const NOBODY: Self = Self {
        cluster: ClusterId(0),
        job: JobId(0),
    };

    /// Returns the tag, like `01234567-job-7`.
    pub fn tag(self) -> String {
        tag(&self.cluster.to_string(), &self.job.to_string())
    }

    /// Returns what the keys of the job's pending files begin with.
    pub fn pending_prefix(self) -> String {
        format!("{PENDING}{}.", self.tag())
    }

    /// Returns the folder of an attempt's pending files. Such keys sort by step, task and attempt.
    pub(super) fn attempt_key(self, AttemptId { task, number }: AttemptId) -> String {
        let (job, step) = (self.pending_prefix(), task.round.step);
        format!("{job}{step:02}.{:05}-{number:05}", task.index)
    }

    /// Like [`Self::attempt_key`], for a query. Each of its plans counts attempts anew, so the key
    /// has the round, too.
    pub(super) fn query_key(self, attempt: AttemptId) -> String {
        format!("{}.{}", self.attempt_key(attempt), attempt.task.round.round)
    }

    /// Returns the key of an attempt's journal.
    pub fn journal_key(self, attempt: AttemptId) -> String {
        self.attempt_key(attempt) + JOURNAL_SUFFIX
    }

    /// Returns the name of a query's file in a table, like `part-00003-00000.TAG.parquet`.
    pub(super) fn table_file(self, task: u32, number: usize, suffix: &str) -> String {
        format!("part-{task:05}-{number:05}.{}{suffix}", self.tag())
    }
}

pub(super) fn tag(cluster: &str, job: &str) -> String {
    format!("{}-{job}", cluster.get(..CLUSTER_DIGITS).unwrap_or(cluster))
}

pub(super) fn is_journal(key: &str) -> bool {
    key.starts_with(PENDING) && key.ends_with(JOURNAL_SUFFIX)
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Splits `TAG.REST`. Returns `None` if the name does not begin with a tag.
pub(super) fn split_tag(name: &str) -> Option<(&str, &str)> {
    let (tag, rest) = name.split_once('.')?;
    let (cluster, job) = tag.split_once("-job-")?;
    let is_tag = cluster.len() == CLUSTER_DIGITS
        && cluster.bytes().all(|byte| byte.is_ascii_hexdigit())
        && is_number(job);
    is_tag.then_some((tag, rest))
}

/// Returns the tag in the key of a pending file.
pub(super) fn pending_tag(key: &str) -> Option<&str> {
    Some(split_tag(key.strip_prefix(PENDING)?)?.0)
}

/// Returns the tag in the name of a part's object.
pub(super) fn part_tag(name: &str) -> Option<&str> {
    let (number, rest) = name.strip_prefix("part-")?.split_once('.')?;
    let (tag, rest) = split_tag(rest)?;
    let (attempt, suffix) = rest.split_at(rest.find('.').unwrap_or(rest.len()));
    let is_part = is_number(number) && is_number(attempt);
    (is_part && (suffix.is_empty() || is_suffix(suffix))).then_some(tag)
}

/// Returns true if [`Owner::table_file`] gives this name.
pub(super) fn is_table_file(name: &str, tag: &str, suffix: &str) -> bool {
    let numbers = name
        .strip_suffix(suffix)
        .and_then(|name| name.strip_suffix(tag)?.strip_suffix('.'))
        .and_then(|name| name.strip_prefix("part-")?.split_once('-'));
    numbers.is_some_and(|(task, number)| is_number(task) && is_number(number))
}

/// Does the same for any job and format.
pub(super) fn is_file_of_any_table(name: &str) -> bool {
    name.split_once('.')
        .and_then(|(_, rest)| split_tag(rest))
        .is_some_and(|(tag, format)| is_table_file(name, tag, &format!(".{format}")))
}

/// Returns true if the name of a part ends with something that no job adds, like `.bak`.
pub(super) fn is_copy_of_part(name: &str) -> bool {
    let suffix = name
        .rsplit(|letter: char| letter.is_ascii_digit())
        .next()
        .unwrap_or_default();
    suffix
        .strip_prefix('.')
        .is_some_and(|format| !FILE_FORMATS.contains(&format))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_of_an_attempt_is_told_from_any_other() {
        let name = "part-00000.01234567-job-7.2";
        assert_eq!(part_tag(name), Some("01234567-job-7"));
        for other in [
            "part-00000",
            "part-00000.csv",
            "part-.01234567-job-7.2",
            "part-00000.0123456-job-7.2",
            "part-00000.01234567-job-7.",
            "part-00000.01234567-job-.2",
            "inner/part-00000.01234567-job-7.2",
            "_manifest.json",
        ] {
            assert_eq!(part_tag(other), None, "{other}");
        }
    }
}
