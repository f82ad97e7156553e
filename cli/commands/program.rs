//! `vivat program list|show`

use serde::Serialize;
use vivat_programs::{ProgramEntry, catalogue};
use vivat_view::failure::Failure;

use crate::app::App;
use crate::app::table::{Column, text};
use crate::args::{Print, ProgramCommand};
use crate::draft::programs;

const COLUMNS: &[Column<Program>] = &[
    Column::Usual("PROGRAM", |it| text(it.name)),
    Column::Usual("FORMATS", |it| text(it.formats.join(", "))),
    Column::Usual("WHAT IT DOES", |it| text(it.summary)),
];

const PARAMETERS: &[Column<Parameter>] = &[
    Column::Usual("PARAMETER", |it| text(it.name)),
    Column::Usual("DEFAULT", |it| {
        text(it.default.unwrap_or("(must be given)"))
    }),
    Column::Usual("TAKES", |it| text(&it.takes)),
    Column::Usual("MEANING", |it| text(it.help)),
];

/// Runs the command.
pub fn program(app: &App, command: ProgramCommand) -> Result<(), Failure> {
    match command {
        ProgramCommand::List => {
            let programs = Vec::from_iter(catalogue().iter().map(Program::new));
            app.list(&programs, |it| it, COLUMNS, "no programs")
        }
        ProgramCommand::Show { name } => show(app, &Program::new(programs::find(&name)?)),
    }
}

fn show(app: &App, it: &Program) -> Result<(), Failure> {
    let (name, summary, formats) = (it.name, it.summary, it.formats.join(", "));
    let head = format!(
        "{name}: {summary}\n\nformats  {formats}\nexample  {}\n",
        it.example
    );
    app.show(it, name, &head)?;
    match app.print {
        Print::Table | Print::Wide => {
            app.table(&it.parameters, PARAMETERS, "it takes no parameters")
        }
        Print::Json | Print::Ndjson | Print::Name => Ok(()),
    }
}

#[derive(Serialize)]
struct Program {
    name: &'static str,
    summary: &'static str,
    formats: Vec<String>,
    parameters: Vec<Parameter>,
    example: &'static str,
}

#[derive(Serialize)]
struct Parameter {
    name: &'static str,
    r#type: &'static str,
    takes: String,
    default: Option<&'static str>,
    help: &'static str,
}

impl Program {
    fn new(entry: &ProgramEntry) -> Self {
        let parameters = entry.parameters.iter().map(|it| Parameter {
            name: it.name,
            r#type: it.kind.word(),
            takes: it.kind.describe(),
            default: it.default,
            help: it.help,
        });
        Self {
            name: entry.name,
            summary: entry.summary,
            formats: entry.formats.iter().map(ToString::to_string).collect(),
            parameters: parameters.collect(),
            example: entry.example,
        }
    }
}
