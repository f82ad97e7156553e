//! The prompt: reads statements from a terminal until Ctrl-D.

mod command;
mod complete;
#[cfg(test)]
mod complete_tests;
mod lookup;
mod tokens;

use std::collections::VecDeque;
use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use rustix::termios::{OptionalActions, tcgetattr, tcsetattr};
use rustyline::completion::{Completer, Pair};
use rustyline::error::ReadlineError;
use rustyline::history::{DefaultHistory, History};
use rustyline::{CompletionType, Config, Context};
use vivat_shared::masking::masked;
use vivat_view::failure::Failure;

use self::command::Command;
use self::lookup::Lookup;
use super::{Session, read_file};
use crate::app::name_workers;
use crate::process::signals::Interrupt;
use crate::process::terminal;
use crate::results::aligned::Mode;

const GREETING: &str = "End each statement with `;`. Type `help` for the commands. Ctrl-D leaves.";

type Editor = rustyline::Editor<Completion, DefaultHistory>;

/// Runs statements as they are typed. A failed statement is reported, and the prompt goes on.
///
/// # Errors
///
/// If the terminal cannot be read, or the process is told to end.
pub async fn run(session: &mut Session<'_>) -> Result<(), Failure> {
    let failed =
        |error: ReadlineError| Failure::failed(format!("cannot use the terminal: {error}"));
    let config = Config::builder().completion_type(CompletionType::List);
    let mut editor = Editor::with_config(config.build()).map_err(failed)?;
    let history = history_path();
    if let Some(path) = &history {
        // There is none before the first statement.
        let _missing = editor.load_history(path);
    }
    let settings = tcgetattr(io::stdin()).ok();
    let mut signals = Interrupt::new()?;
    session.app.note(GREETING);
    session.style.remedy = ".mode line";
    let (mut previous, mut pasted) = (String::new(), VecDeque::new());
    loop {
        editor.set_helper(Some(Completion {
            names: Lookup::new(session),
            previous: previous.clone(),
            earlier_lines: String::new(),
        }));
        let reading =
            tokio::task::spawn_blocking(move || (read(&mut editor, &mut pasted), editor, pasted));
        let read = tokio::select! {
            read = reading => read.map_err(|_| Failure::failed("the prompt failed"))?,
            () = signals.ending() => {
                // The editor's thread ends with the process, and would leave the terminal raw.
                let _gone = settings.map(|it| tcsetattr(io::stdin(), OptionalActions::Now, &it));
                return Err(Failure::interrupted(""));
            }
        };
        (editor, pasted) = (read.1, read.2);
        let Some(text) = read.0.map_err(failed)? else {
            return Ok(());
        };
        let added = editor.add_history_entry(text.trim());
        if let Some(path) = &history
            && let Err(error) = added.and_then(|_| save_statement(text.trim(), path))
        {
            tracing::debug!(error = %error, "the history is not saved");
        }

        let ended = match command::parse(&text) {
            Ok(Some(command)) => execute(session, command).await,
            Ok(None) => {
                // A comment alone names no table whose columns Tab could complete.
                if !tokens::statement_at(&text, 0).is_empty() {
                    previous.clone_from(&text);
                }
                execute(session, Command::Sql(text)).await
            }
            Err(failure) => Err(failure),
        };
        match ended {
            Ok(ControlFlow::Continue(())) => {}
            Ok(ControlFlow::Break(())) => return Ok(()),
            Err(failure) => {
                // What was pasted after a failed or cancelled statement may depend on it.
                pasted.clear();
                let app = session.app;
                let failure = name_workers(app, failure).await;
                terminal::report(&failure, app.print.is_json(), app.paint_err);
            }
        }
    }
}

async fn execute(session: &mut Session<'_>, command: Command) -> Result<ControlFlow<()>, Failure> {
    match command {
        Command::Sql(text) => session.run(&text).await.map(drop)?,
        Command::Read(path) => session.run(&read_file(&path)?).await.map(drop)?,
        Command::Help => session.app.data(command::HELP)?,
        Command::SetMode(mode) => session.style.mode = mode,
        Command::ToggleLines => {
            let (mode, layout) = match session.style.mode {
                Mode::Line => (Mode::Table, "as tables"),
                Mode::Table | Mode::Wide => (Mode::Line, "with a line for each value"),
            };
            session.style.mode = mode;
            session.app.note(&format!("results are shown {layout}"));
        }
        Command::Quit => return Ok(ControlFlow::Break(())),
    }
    Ok(ControlFlow::Continue(()))
}

/// Reads a command, or lines until they end a statement. Returns `None` at Ctrl-D. The editor
/// returns a pasted text at once, so its further lines wait in `pasted`.
fn read(
    editor: &mut Editor,
    pasted: &mut VecDeque<String>,
) -> Result<Option<String>, ReadlineError> {
    let mut text = String::new();
    loop {
        let Some(line) = pasted.pop_front() else {
            if let Some(completion) = editor.helper_mut() {
                completion.earlier_lines.clone_from(&text);
            }
            match editor.readline(if text.is_empty() { "sql> " } else { "...> " }) {
                Ok(lines) => pasted.extend(lines.split('\n').map(str::to_owned)),
                Err(ReadlineError::Interrupted) => text.clear(),
                Err(ReadlineError::Eof) => return Ok(None),
                Err(error) => return Err(error),
            }
            continue;
        };
        let is_first = text.is_empty();
        text += &format!("{line}\n");
        match command::parse(&line) {
            Ok(Some(_)) | Err(_) if is_first => return Ok(Some(line)),
            _ if text.trim().is_empty() => text.clear(),
            _ if vivat_table::is_complete(&text) => return Ok(Some(text)),
            // Within a statement, `exit` or `help` may be the name of a column.
            Ok(Some(_)) if pasted.is_empty() => {
                terminal::note("a statement is open: `;` ends it, and Ctrl-C drops it")
            }
            Ok(_) | Err(_) => {}
        }
    }
}

/// Answers the Tab key.
struct Completion {
    names: Lookup,
    /// The statement that ran last.
    previous: String,
    /// The lines of this statement before the one that is being edited.
    earlier_lines: String,
}

impl Completer for Completion {
    type Candidate = Pair;

    fn complete(
        &self,
        line: &str,
        cursor: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<Pair>)> {
        // Pasted lines may be indented with tabs.
        if line[..cursor].trim().is_empty() {
            return Ok((cursor, Vec::new()));
        }
        let offset = self.earlier_lines.len();
        let text = format!("{}{line}", self.earlier_lines);
        let (start, found) =
            complete::complete(&text, offset + cursor, &self.previous, &self.names);
        // A quote may have begun on an earlier line, which can no longer be edited.
        Ok(start
            .checked_sub(offset)
            .map_or((cursor, Vec::new()), |start| (start, found)))
    }
}

impl rustyline::hint::Hinter for Completion {
    type Hint = String;
}
impl rustyline::highlight::Highlighter for Completion {}
impl rustyline::validate::Validator for Completion {}
impl rustyline::Helper for Completion {}

/// Adds a statement to the file of the history, masked. The editor keeps it as it was typed, so
/// that it can be repeated in this session.
fn save_statement(text: &str, path: &Path) -> Result<(), ReadlineError> {
    let mut added = DefaultHistory::new();
    added.add(&masked(text))?;
    added.append(path)
}

/// Returns the file of the history, if its folder can be made.
fn history_path() -> Option<PathBuf> {
    let named = |name| std::env::var_os(name).map(PathBuf::from);
    let state = named("XDG_STATE_HOME").filter(|path| path.is_absolute());
    let folder = state.or_else(|| Some(named("HOME")?.join(".local/state")))?;
    vivat_disk::ensure_private_root(&folder.join("vivat"), None).ok()?;
    Some(folder.join("vivat/sql-history"))
}
