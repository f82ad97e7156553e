//! Reports the end of a job in mrjob's format.

use std::collections::BTreeMap;

use vivat_shared::attempt::Counters;
use vivat_shared::attempt::counters::{group_of, settled};
use vivat_shared::cause::JobFailure;
use vivat_shared::view::JobView;
use vivat_view::failure::Failure;

/// Lines on standard error that begin with this are for mrjob's runner.
const REPORTER: &str = "reporter:";
/// What `sh -x` puts in front of a command.
const TRACE: &str = "+ ";

/// Returns the counters that tasks made, by group, or `None` if there are none.
pub fn counters(all: &Counters) -> Option<String> {
    let all = settled(all);
    let mut groups: BTreeMap<String, BTreeMap<&str, i128>> = BTreeMap::new();
    for (name, sum) in &all {
        if let Some((group, counter)) = group_of(name) {
            groups.entry(group).or_default().insert(counter, *sum);
        }
    }
    let number: usize = groups.values().map(BTreeMap::len).sum();
    if number == 0 {
        return None;
    }
    let mut text = format!("\nCounters: {number}\n");
    for (group, counters) in groups {
        text.push_str(&format!("\t{group}\n"));
        for (counter, sum) in counters {
            text.push_str(&format!("\t\t{counter}={sum}\n"));
        }
    }
    Some(text)
}

/// Explains why a job failed. First comes the end of the task's output, which is a traceback if the
/// task is Python, then the task's input, then the step and its error.
pub fn failure(job: &JobView, failure: &JobFailure, steps: usize) -> Failure {
    let plain = Failure::job(job);
    if vivat_view::installation::error(&failure.cause).is_some() {
        return plain;
    }
    let output = last_words(&failure.output_tail);
    let Some(attempt) = failure.attempt.filter(|_| !output.is_empty()) else {
        return plain;
    };
    let mut message = format!("probable cause of failure:\n\n{output}\n\n");
    if let Some(input) = &failure.input {
        message.push_str(&format!("while reading input from {input}\n\n"));
    }
    message.push_str(&format!(
        "Step {} of {steps} failed: {}",
        attempt.task.round.step + 1,
        failure.describe(job.job_id)
    ));
    Failure { message, ..plain }
}

/// Returns the output since the last `sh -x` trace line, without `reporter:` lines.
fn last_words(output: &str) -> String {
    let mut lines = Vec::new();
    for line in output.lines() {
        if line.starts_with(REPORTER) {
            continue;
        }
        if line.starts_with(TRACE) {
            lines.clear();
        }
        lines.push(line);
    }
    lines.join("\n").trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_are_listed_by_group_as_hadoop_lists_them() {
        let all = [
            ("map.input.bytes", 9),
            ("words.all", 3),
            ("lines.b", 1),
            ("lines.a c. d", 2),
            ("org\\.example.x", 4),
            ("\\-lines.b", 3),
        ];
        let all = all.map(|(name, sum)| (name.to_owned(), sum)).into();
        assert_eq!(
            counters(&all).unwrap(),
            "\nCounters: 4\n\tlines\n\t\ta c. d=2\n\t\tb=-2\n\torg.example\n\t\tx=4\n\
             \twords\n\t\tall=3\n"
        );
        assert_eq!(counters(&Counters::default()), None);
        // JSON output has the same sum.
        assert_eq!(serde_json::json!(settled(&all))["lines.b"], -2);
    }

    #[test]
    fn traceback_is_told_without_what_was_for_the_runner_or_before_the_last_command() {
        let output = "+ cd /tmp\nnoise\n+ python s.py\nreporter:counter:a,b,1\n\
            Traceback (most recent call last):\n  File \"s.py\"\nValueError: x\n";
        let expected = "+ python s.py\nTraceback (most recent call last):\n  \
            File \"s.py\"\nValueError: x";
        assert_eq!(last_words(output), expected);
        assert_eq!(last_words("reporter:status:fine\n"), "");
    }
}
