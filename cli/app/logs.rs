//! Shows what the commands and functions of a job without a cluster write to standard error.

use vivat_exec::echo::{self, Line};
use vivat_shared::details::TemporaryLogs;
use vivat_shared::shown::{shown, shown_lines};

use crate::app::App;
use crate::args::ProgressChoice;
use crate::process::terminal::note;

/// Starts to collect the lines if they can be shown. Returns what the job's remarks must know.
pub fn start_echo(app: &App) -> TemporaryLogs {
    // With -o json alone, programs expect nothing but a failure on standard error.
    let can_show = !app.print.is_json() || app.progress == ProgressChoice::Json;
    if can_show && !app.quiet {
        echo::start();
    }
    TemporaryLogs {
        are_hidden: !can_show && !app.quiet,
    }
}

/// Prints the lines that are left.
pub fn finish_echo(app: &App) {
    print(&echo::finish(), app.progress == ProgressChoice::Json);
}

/// Prints lines with their inputs.
pub fn print(lines: &[Line], is_json: bool) {
    for Line { input, text } in lines {
        let (input, text) = (shown(input), console::strip_ansi_codes(text));
        if is_json {
            // Escaping the control characters later would break the JSON.
            let text = shown_lines(&text);
            note(&serde_json::json!({"log": {"input": input, "text": text}}).to_string());
        } else {
            note(&format!("{input}: {text}"));
        }
    }
}
