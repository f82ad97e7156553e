//! The prompt's own commands, also as DuckDB and psql spell them.

use std::path::PathBuf;

use vivat_view::failure::Failure;

use crate::results::aligned::Mode;

pub const HELP: &str = r"A statement ends with `;`. A file, folder or URL in quotes is a table:

  select * from 'sales.csv' limit 5;
  summarize 'sales.csv';
  delete from 'lake/sales' where customer = 7;
  create view sales as select * from 'sales/*.parquet';
  copy (select * from sales where price > 100) to 'large.csv';

Commands need no `;`:

  .tables            \d        list the named tables and views
  .schema TABLE      \d TABLE  list the columns of a table, with their types
  .functions [TEXT]  \df       list the functions with TEXT in their names
  .mode table                  fit results to the terminal
  .mode wide                   show all columns and whole values
  .mode line         \x        show each value on a line of its own
  .read FILE         \i FILE   run the statements of a file
  help               \?        show this text
  quit               \q        leave

Tab completes names. Ctrl-R searches the history. Ctrl-C cancels a statement.
";

/// The spellings that are completed.
pub const NAMES: &str = ".functions .help .mode .quit .read .schema .tables";
pub const MODES: &str = "line table wide";
/// The commands that take a table, and those that take a file.
pub const DESCRIBING: [&str; 4] = [".schema", ".columns", "\\d", "\\d+"];
pub const READING: [&str; 2] = [".read", "\\i"];

/// What the user asks for.
#[derive(Debug, PartialEq, Eq)]
pub enum Command {
    Sql(String),
    Read(PathBuf),
    SetMode(Mode),
    /// Switches between lines and a table.
    ToggleLines,
    Help,
    Quit,
}

/// Returns the command on a line, or `None` if the line is SQL.
///
/// # Errors
///
/// If the command is unknown, or its argument is wrong.
pub fn parse(line: &str) -> Result<Option<Command>, Failure> {
    let line = line.trim().trim_end_matches(';');
    let (name, argument) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
    let (name, argument) = (name.to_lowercase(), argument.trim());
    let unquoted = argument.trim_matches(['\'', '"']);
    Ok(Some(match (name.as_str(), argument) {
        ("help" | ".help" | ".h" | "?" | "\\?" | "\\h", _) => Command::Help,
        ("quit" | "exit" | ".quit" | ".exit" | ".q" | "\\q" | "\\quit" | ":q", _) => Command::Quit,
        (".tables" | ".schema" | "\\d" | "\\d+" | "\\dt" | "\\dt+" | "\\dv", "") => {
            Command::Sql("show tables".to_owned())
        }
        (".tables" | "\\dt" | "\\dt+" | "\\dv", _) => {
            return Err(Failure::usage(format!("{name} takes no argument"))
                .hint("`.schema TABLE` lists the columns of one table"));
        }
        (".functions" | "\\df", _) => {
            let pattern = unquoted.replace('*', "%").replace('\'', "''");
            Command::Sql(format!("show functions like '%{pattern}%'"))
        }
        (".mode", "table" | "duckbox" | "box" | "column") | ("\\x", "off") => {
            Command::SetMode(Mode::Table)
        }
        (".mode", "wide") => Command::SetMode(Mode::Wide),
        (".mode", "line" | "lines") | ("\\x", "on") => Command::SetMode(Mode::Line),
        ("\\x", "") => Command::ToggleLines,
        (".mode" | "\\x", _) => {
            return Err(Failure::usage(".mode takes table, wide or line")
                .hint("for other formats: copy (QUERY) to 'FILE.csv';"));
        }
        (name, _) if DESCRIBING.contains(&name) => Command::Sql(format!("describe {argument}")),
        (name, "") if READING.contains(&name) => {
            return Err(Failure::usage(format!("{name} needs the name of a file")));
        }
        (name, _) if READING.contains(&name) => Command::Read(unquoted.into()),
        (name, _) if name.starts_with(['.', '\\']) => {
            return Err(Failure::usage(format!("there is no command `{name}`"))
                .hint("`help` lists the commands"));
        }
        _ => return Ok(None),
    }))
}
