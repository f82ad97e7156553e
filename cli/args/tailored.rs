//! Fits the help of the job flags to `sql` and `each`.
//!
//! Only the help changes. A hidden flag is parsed as on `run`, because it was released.

use clap::Arg;

use super::reading::{self, table_formats};

/// Describes a flag as `vivat sql` uses it.
pub(super) fn for_sql(flag: Arg) -> Arg {
    match flag.get_id().as_str() {
        "params" | "side_files" | "keep_going" | "reuse" | "keep_others" => flag.hide(true),
        "skipped_max" => flag.hide_short_help(true).help(
            "Pass over JSON lines that are `null`, a last record that is cut off, and N foreign \
             log lines; a job that removes rows also accepts N short rows",
        ),
        "output" => flag.help(
            "Folder, dataset or prefix for the parts of the result; with --output-format, a file",
        ),
        "reducers" => flag.hide_default_value(true).help(
            "Tasks of each stage that joins or groups [default: chosen by the size of its input]",
        ),
        "format" => flag.help(format!(
            "Read all tables as text, {} [default: detected for each table]",
            table_formats()
        )),
        "secrets" => flag.help("Keys for URLs: a secret of the workers, or else your NAME.toml"),
        "split_size" => flag.help("A task scans from an eighth of this to eight times as much"),
        "needs" => {
            flag.help("What each task reserves, like cores=2; its memory stays that of a slot")
        }
        _ => for_both(flag),
    }
}

/// Describes a flag as `vivat each` uses it.
pub(super) fn for_each(flag: Arg) -> Arg {
    if flag.get_help_heading() == Some(reading::HEADING) {
        return flag.hide(true);
    }
    match flag.get_id().as_str() {
        "reducers" | "format" | "skipped_max" => flag.hide(true),
        "output" => flag.help("Folder, dataset or prefix for the results"),
        "params" => flag.help("A setting like timeout=60s (`vivat program show each`)"),
        "side_files" => flag.help(
            "A file that the command finds in its working directory, as NAME or under its own name",
        ),
        "split_size" => flag.help("Small files share a task up to this size; no file is divided"),
        "attempts_max" => flag.help("Run the command at most this often for a file that fails"),
        "running_max" => flag.help("Run at most this many commands at once"),
        "speculation" => flag.hide_default_value(true).help(
            "Whether a slow task may get a second attempt, which runs its commands again \
             [default: off]",
        ),
        "reuse" => flag.help("Replace the output, but run only new, changed and failed inputs"),
        _ => for_both(flag),
    }
}

fn for_both(flag: Arg) -> Arg {
    match flag.get_id().as_str() {
        "size_hint" => flag.help("How large the input is expected to be, for people"),
        "timeout" => flag.help("Stop waiting after this time; on a cluster, the job keeps running"),
        _ => flag,
    }
}
