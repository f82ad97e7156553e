//! Writes logs to standard error: for people on a terminal, compact elsewhere. `VIVAT_LOG` sets the
//! filter, and `VIVAT_LOG_FORMAT=json` makes each line a JSON object.

use std::io::{self, IsTerminal, Write};

use tracing_subscriber::{EnvFilter, fmt};
use vivat_shared::masking::masked_bytes;
use vivat_view::failure::Failure;

use crate::args::Command;

const VARIABLE: &str = "VIVAT_LOG";
const FORMAT_VARIABLE: &str = "VIVAT_LOG_FORMAT";
/// The filter for operators. It leaves out openraft's warnings: there is one for every try to reach
/// a dead master, and our own log says that once. `vivat` matches all crates that begin with it.
/// The Delta kernel logs an error for each new table. Its callers report the real errors.
const FOR_OPERATORS: &str = "warn,openraft=error,delta_kernel=off,vivat=info";

/// Starts logging with the filter for this command.
///
/// # Errors
///
/// Exit 2 if `VIVAT_LOG` is not a valid filter, or `VIVAT_LOG_FORMAT` is not a format.
pub fn start(command: &Command, verbose: u8, painted: bool) -> Result<(), Failure> {
    let filter = match std::env::var(VARIABLE) {
        Ok(text) if !text.is_empty() => EnvFilter::try_new(&text)
            .map_err(|error| Failure::usage(format!("{VARIABLE} `{text}`: {error}")))?,
        _ => EnvFilter::new(usual(command, verbose)),
    };
    let is_json = match std::env::var(FORMAT_VARIABLE).unwrap_or_default().as_str() {
        "" | "text" => false,
        "json" => true,
        other => {
            let problem = format!("{FORMAT_VARIABLE} `{other}`: use `text` or `json`");
            return Err(Failure::usage(problem));
        }
    };
    let builder = fmt()
        .with_env_filter(filter)
        .with_writer(|| MaskedStderr)
        .with_ansi(painted);
    // A second subscriber would be a bug of ours, but no reason to fail a command.
    let _already = if is_json {
        tracing::subscriber::set_global_default(builder.json().flatten_event(true).finish())
    } else if io::stderr().is_terminal() {
        tracing::subscriber::set_global_default(builder.finish())
    } else {
        tracing::subscriber::set_global_default(builder.compact().finish())
    };
    Ok(())
}

/// Standard error, with URLs masked. The subscriber writes each event with one call.
struct MaskedStderr;

impl Write for MaskedStderr {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        io::stderr().write_all(&masked_bytes(event))?;
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

/// Returns the usual filter. Masters and workers log what operators need to know. Other commands
/// print their own messages, and log only with `--verbose`.
fn usual(command: &Command, verbose: u8) -> &'static str {
    let is_process = matches!(command, Command::Master(_) | Command::Worker(_));
    match (is_process, verbose) {
        (true, 0) => FOR_OPERATORS,
        (false, 0) => "off",
        (false, 1) => FOR_OPERATORS,
        (true, 1) | (false, 2) => "info,vivat=debug",
        (true | false, _) => "debug",
    }
}
