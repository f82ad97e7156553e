//! The prompt: reads statements from a terminal until Ctrl-D.

use std::io;
use std::path::PathBuf;

use rustix::termios::{OptionalActions, tcgetattr, tcsetattr};
use rustyline::DefaultEditor;
use rustyline::error::ReadlineError;
use vivat_view::failure::Failure;

use super::Session;
use crate::process::signals::Interrupt;

const GREETING: &str = "End each statement with `;`. Ctrl-C cancels it, and Ctrl-D leaves.";
/// What people type to leave other prompts.
const LEAVING: [&str; 4] = ["exit", "quit", "\\q", ".quit"];

/// Runs statements as they are typed. A failed statement is reported, and the prompt goes on.
///
/// # Errors
///
/// If the terminal cannot be read, or the process is told to end.
pub async fn run(session: &mut Session<'_>) -> Result<(), Failure> {
    let failed =
        |error: ReadlineError| Failure::failed(format!("cannot use the terminal: {error}"));
    let mut editor = DefaultEditor::new().map_err(failed)?;
    let history = history_path();
    if let Some(path) = &history {
        // There is none before the first statement.
        let _missing = editor.load_history(path);
    }
    let settings = tcgetattr(io::stdin()).ok();
    let mut signals = Interrupt::new()?;
    session.app.note(GREETING);
    loop {
        let reading = tokio::task::spawn_blocking(move || (read(&mut editor), editor));
        let read = tokio::select! {
            read = reading => read.map_err(|_| Failure::failed("the prompt failed"))?,
            () = signals.ending() => {
                // The editor's thread ends with the process, and would leave the terminal raw.
                let _gone = settings.map(|it| tcsetattr(io::stdin(), OptionalActions::Now, &it));
                return Err(Failure::interrupted(""));
            }
        };
        editor = read.1;
        let Some(text) = read.0.map_err(failed)? else {
            return Ok(());
        };
        let added = editor.add_history_entry(text.trim());
        if let Some(path) = &history
            && let Err(error) = added.and_then(|_| editor.append_history(path))
        {
            tracing::debug!(error = %error, "the history is not saved");
        }
        if let Err(failure) = session.run(&text).await {
            crate::process::terminal::note(failure.render_text(session.app.paint_err).trim_end());
        }
    }
}

/// Reads lines until they end a statement. Returns `None` if the user leaves.
fn read(editor: &mut DefaultEditor) -> Result<Option<String>, ReadlineError> {
    let mut text = String::new();
    loop {
        match editor.readline(if text.is_empty() { "sql> " } else { "...> " }) {
            Ok(line) => text += &format!("{line}\n"),
            Err(ReadlineError::Interrupted) => text.clear(),
            Err(ReadlineError::Eof) => return Ok(None),
            Err(error) => return Err(error),
        }
        if LEAVING.contains(&text.trim().trim_end_matches(';')) {
            return Ok(None);
        }
        if text.trim().is_empty() {
            text.clear();
        } else if vivat_table::is_complete(&text) {
            return Ok(Some(text));
        }
    }
}

/// Returns the file of the history, if its folder can be made.
fn history_path() -> Option<PathBuf> {
    let named = |name| std::env::var_os(name).map(PathBuf::from);
    let state = named("XDG_STATE_HOME").filter(|path| path.is_absolute());
    let folder = state.or_else(|| Some(named("HOME")?.join(".local/state")))?;
    std::fs::create_dir_all(folder.join("vivat")).ok()?;
    Some(folder.join("vivat/sql-history"))
}
