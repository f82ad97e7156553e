//! Asks for confirmation before an action that cannot be undone.

use std::io::{self, BufRead, IsTerminal, Write};

use vivat_view::failure::{Failure, exit};

/// Asks on a terminal. Without one, `--yes` is required.
///
/// # Errors
///
/// Exit 2 if there is no terminal, 7 if the answer is no.
pub async fn confirm(yes: bool, question: &str) -> Result<(), Failure> {
    if yes {
        return Ok(());
    }
    if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
        return Err(
            Failure::usage(format!("{question} There is no terminal to ask on"))
                .hint("add --yes to confirm"),
        );
    }
    let question = question.to_owned();
    let answer = tokio::task::spawn_blocking(move || ask(&question)).await;
    let is_yes = answer?.map_err(|error| Failure::failed(format!("cannot ask: {error}")))?;
    if is_yes {
        return Ok(());
    }
    Err(Failure::new("cancelled", exit::CANCELLED, "not confirmed"))
}

fn ask(question: &str) -> io::Result<bool> {
    let mut terminal = io::stderr().lock();
    write!(terminal, "{question} [y/N] ")?;
    terminal.flush()?;
    let mut line = String::new();
    io::stdin().lock().read_line(&mut line)?;
    let answer = line.trim().to_lowercase();
    Ok(answer == "y" || answer == "yes")
}
