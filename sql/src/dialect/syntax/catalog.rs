//! What a client remembers between statements: named tables and views. It makes a job of each
//! query, with the views and inputs that the query needs, and no others.

use datafusion::sql::sqlparser::tokenizer::Location;
use vivat_engine::folders::table_pattern;
use vivat_shared::table_output::Operation;

use super::copy::CopyTarget;
use super::error::{SqlError, unknown};
use super::parse::{IfExists, Kind, Statement};
use super::tables::TableName;
use super::upkeep::{History, Restore, Upkeep, Vacuum};

/// The tables and views of a prompt or a file.
#[derive(Debug, Clone, Default)]
pub struct Catalog {
    /// Names with their inputs.
    tables: Vec<(String, String)>,
    views: Vec<(String, Statement)>,
    /// The folder that has all other tables.
    folder: Option<String>,
}

/// What a client must do for a statement.
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    /// Run this job.
    Run(Query),
    /// Run this job, and write its result there.
    Copy(Query, CopyTarget),
    /// Run this job, with the Delta table at this place as its output.
    Rewrite(Query, Operation, String),
    /// Delete what a Delta table no longer needs.
    Vacuum(Vacuum),
    /// Return a Delta table to an earlier version.
    Restore(Restore),
    /// Print the versions of a Delta table.
    History(History),
    /// Print these names, each with its input or the word `view`.
    List(Vec<(String, String)>),
    /// Nothing.
    Done,
}

/// A query as a job.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Query {
    /// The parameter `query`.
    pub text: String,
    /// The names of the inputs, for the parameter `tables`. Inputs of one name are one table.
    pub names: Vec<String>,
    /// The inputs as they were typed.
    pub inputs: Vec<String>,
    /// Its result is the plan of a query.
    pub explains: bool,
}

fn same(one: &str, other: &str) -> bool {
    one.to_lowercase() == other.to_lowercase()
}

impl Catalog {
    /// Gives an input a name. It replaces a table of that name.
    pub fn add(&mut self, name: &str, input: &str) {
        self.tables.retain(|(known, _)| !same(known, name));
        self.tables.push((name.to_owned(), input.to_owned()));
    }

    /// Takes every unknown name for a table in a folder that this process cannot list.
    pub fn look_in(&mut self, folder: &str) {
        self.folder = Some(folder.to_owned());
    }

    /// Returns the names of the tables and views.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        let tables = self.tables.iter().map(|(name, _)| name.as_str());
        tables.chain(self.views.iter().map(|(name, _)| name.as_str()))
    }

    /// Takes the next statement of `text`.
    ///
    /// # Errors
    ///
    /// The statement names an unknown table, or a view whose name is taken.
    pub fn take(&mut self, statement: Statement, text: &str) -> Result<Action, SqlError> {
        let refused = |problem: String| SqlError::new(&problem).at(text, statement.start);
        for table in &statement.tables {
            if table.reader.table.is_some() && self.view(&table.name).is_some() {
                let problem = format!(
                    "`{}` is a view: read its files within that view",
                    table.name
                );
                return Err(SqlError::new(&problem).at(text, table.place));
            }
            match &self.folder {
                _ if self.knows(table) => {}
                Some(folder) => self.add(&table.name, &table_pattern(folder, &table.name)),
                None => return Err(SqlError::new(&self.missing(&table.name)).at(text, table.place)),
            }
        }
        match &statement.kind {
            Kind::Query => return self.query(&statement).map(Action::Run),
            Kind::Copy(target) => return Ok(Action::Copy(self.query(&statement)?, target.clone())),
            Kind::Upkeep(upkeep, table) => {
                let place = self
                    .place(table)
                    .map_err(|error| error.at(text, table.place))?;
                return self.upkeep(&statement, *upkeep, place);
            }
            Kind::ShowTables => {
                let views = self
                    .views
                    .iter()
                    .map(|view| (view.0.clone(), "view".to_owned()));
                let mut all: Vec<_> = self.tables.iter().cloned().chain(views).collect();
                all.sort();
                return Ok(Action::List(all));
            }
            Kind::CreateView {
                name,
                if_exists: IfExists::Keep,
            } if self.view(name).is_some() => {}
            Kind::CreateView { name, if_exists } => {
                let replaces = *if_exists == IfExists::Replace;
                if self.table(name).is_some() || self.view(name).is_some() && !replaces {
                    return Err(refused(format!("`{name}` exists already")));
                }
                self.views.retain(|(known, _)| !same(known, name));
                self.views.push((name.clone(), statement.clone()));
            }
            Kind::DropViews { names, must_exist } => {
                for name in names {
                    if *must_exist && self.view(name).is_none() {
                        return Err(refused(format!("there is no view `{name}`")));
                    }
                    self.views.retain(|(known, _)| !same(known, name));
                }
            }
        }
        Ok(Action::Done)
    }

    /// Returns the place of the table that a statement works on.
    fn place(&self, table: &TableName) -> Result<String, SqlError> {
        let name = &table.name;
        if table.is_input() {
            return Ok(name.clone());
        }
        if self.view(name).is_some() {
            return Err(SqlError::new(&format!(
                "`{name}` is a view: name its Delta table"
            )));
        }
        match (&self.folder, self.table(name)) {
            // An earlier query may have noted the pattern, which also matches single files.
            (Some(folder), known)
                if known.is_none_or(|(name, input)| *input == table_pattern(folder, name)) =>
            {
                Ok(format!("{}/{name}", folder.trim_end_matches('/')))
            }
            (_, Some((_, input))) => Ok(input.clone()),
            (_, None) => Err(SqlError::new(&self.missing(name))),
        }
    }

    fn upkeep(
        &self,
        statement: &Statement,
        upkeep: Upkeep,
        table: String,
    ) -> Result<Action, SqlError> {
        Ok(match upkeep {
            Upkeep::Rewrite(operation) => Action::Rewrite(self.query(statement)?, operation, table),
            Upkeep::Vacuum {
                retain_hours,
                is_dry_run,
            } => Action::Vacuum(Vacuum {
                table,
                retain_hours,
                is_dry_run,
            }),
            Upkeep::Restore(point) => Action::Restore(Restore {
                table,
                point,
                explains: statement.explains(),
            }),
            Upkeep::History { limit } => Action::History(History { table, limit }),
        })
    }

    fn query(&self, statement: &Statement) -> Result<Query, SqlError> {
        let mut query = Query {
            explains: statement.explains(),
            ..Query::default()
        };
        self.gather(statement, &mut query, &mut Vec::new(), &mut Vec::new())?;
        Ok(query)
    }

    fn table(&self, name: &str) -> Option<&(String, String)> {
        self.tables.iter().find(|(known, _)| same(known, name))
    }

    fn view(&self, name: &str) -> Option<&(String, Statement)> {
        self.views.iter().find(|(known, _)| same(known, name))
    }

    fn knows(&self, table: &TableName) -> bool {
        let name = &table.name;
        table.is_input() || self.table(name).is_some() || self.view(name).is_some()
    }

    fn missing(&self, name: &str) -> String {
        let known: Vec<&str> = self.names().collect();
        if known.is_empty() || name.contains(['.', '/']) {
            format!("there is no table `{name}`: a file needs single quotes, '{name}'")
        } else {
            unknown("table", name, name, known)
        }
    }

    /// Adds a statement to a query, after the views that it needs. `open` are the views that are
    /// being added, and `done` those that the query has.
    fn gather<'c>(
        &'c self,
        statement: &Statement,
        query: &mut Query,
        open: &mut Vec<&'c str>,
        done: &mut Vec<&'c str>,
    ) -> Result<(), SqlError> {
        for table in &statement.tables {
            let (name, inputs) = match self.view(&table.name) {
                _ if table.is_input() => (&table.name, table.reader.inputs.as_slice()),
                Some((name, _)) if open.contains(&name.as_str()) => {
                    return Err(SqlError::new(&format!("the view `{name}` reads itself")));
                }
                Some((name, view)) => {
                    if !done.contains(&name.as_str()) {
                        open.push(name);
                        self.gather(view, query, open, done)?;
                        done.extend(open.pop());
                        query.text.push(';');
                    }
                    continue;
                }
                None => match self.table(&table.name) {
                    Some((name, input)) => (name, std::slice::from_ref(input)),
                    None => return Err(SqlError::new(&self.missing(&table.name))),
                },
            };
            if !query.names.contains(name) {
                query.names.extend(inputs.iter().map(|_| name.clone()));
                query.inputs.extend_from_slice(inputs);
            }
        }
        append(&mut query.text, &statement.text, statement.start);
        Ok(())
    }
}

/// Appends a statement on the line where it stood, so that a worker's messages name that line.
fn append(text: &mut String, statement: &str, start: Location) {
    /// Beyond this, the blank lines would take too much of a job's specification.
    const LINES_MAX: usize = 4_000;
    let line = usize::try_from(start.line).unwrap_or(0).min(LINES_MAX);
    let missing = line.saturating_sub(text.matches('\n').count() + 1);
    text.push_str(&"\n".repeat(missing.max(usize::from(!text.is_empty()))));
    text.push_str(statement);
}
