//! Results of queries that are tables of their own: in partitions, in a Delta table, or both.
//!
//! The tasks of such a query name their files themselves, instead of writing one part each.

use std::collections::BTreeMap;

use crate::job::{JobSpec, StepSpec};
use crate::query::{
    ADD_COLUMNS, APPEND, DELETE_WHERE, DELTA, EXPLAIN_INTO, MERGE_ON, NEWEST_BY, ONLY_NEW,
    OPERATION, OVERWRITE_SCHEMA, PARTITION_BY, PARTS_FORMAT, PROGRAM, RELOAD, REPLACE_WHERE,
    SINGLE_WRITER, YES,
};
use crate::shown::{shown, thousands};

/// The most partitions that one job writes.
pub const PARTITIONS_MAX: usize = 10_000;

/// A statement that works on a Delta table, and adds no rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// It removes the rows that match a condition.
    Delete,
    /// It compacts small files.
    Optimize,
    /// It deletes the files that no kept version needs.
    Vacuum,
    /// It returns the table to an earlier version.
    Restore,
}

impl Operation {
    const ALL: [Self; 4] = [Self::Delete, Self::Optimize, Self::Vacuum, Self::Restore];

    /// Returns the first word of its statement.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Delete => "delete",
            Self::Optimize => "optimize",
            Self::Vacuum => "vacuum",
            Self::Restore => "restore",
        }
    }
}

/// How the rows of a query replace those with the same key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MergeOptions {
    /// The columns of the key.
    pub on: Vec<String>,
    /// Among the rows of one key, the greatest value of this column wins. It may also be several
    /// columns with commas between them, of which the first counts most.
    pub newest_by: Option<String>,
    /// A row of the query that matches this condition only removes its key.
    pub delete_where: Option<String>,
}

impl MergeOptions {
    /// Returns true if `--newest-by` names Debezium's position: `lsn`, after any underscores.
    #[must_use]
    pub fn is_by_lsn(&self) -> bool {
        self.newest_by
            .as_ref()
            .is_some_and(|name| name.trim_start_matches('_').eq_ignore_ascii_case("lsn"))
    }
}

/// What a query says of its table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TableOutput {
    /// It is a Delta table, and not a plain result.
    pub is_delta: bool,
    /// The columns whose values name the folders.
    pub partition_by: Vec<String>,
    /// Rows that the Delta table has stay.
    pub appends: bool,
    /// The input of which only new files are read.
    pub only_new: Option<String>,
    /// The user promises that nobody else writes the Delta table meanwhile.
    pub is_single_writer: bool,
    /// The query's rows replace those for which this condition is true.
    pub replace_where: Option<String>,
    /// The query's rows replace those with the same key.
    pub merge: Option<MergeOptions>,
    /// Absolute paths, globs or URLs. Their loaded files count as new.
    pub reload: Vec<String>,
    /// The Delta table gets the query's further columns.
    pub adds_columns: bool,
    /// An overwrite may change columns, types and partitions.
    pub overwrites_schema: bool,
    /// The user has given `--yes`.
    pub is_confirmed: bool,
    /// `None` if the statement is a query.
    pub operation: Option<Operation>,
}

impl TableOutput {
    /// Returns `None` unless the parameters of a query ask for such a table.
    #[must_use]
    pub fn from_parameters(parameters: &BTreeMap<String, String>) -> Option<Self> {
        let get = |name| parameters.get(name).map_or("", |value| value.trim());
        let text = |name| Some(get(name).to_owned()).filter(|text| !text.is_empty());
        let merge = MergeOptions {
            on: column_names(get(MERGE_ON)),
            newest_by: text(NEWEST_BY),
            delete_where: text(DELETE_WHERE),
        };
        let table = Self {
            is_delta: get(PARTS_FORMAT) == DELTA,
            partition_by: column_names(get(PARTITION_BY)),
            appends: get(APPEND) == "true",
            only_new: text(ONLY_NEW),
            is_single_writer: get(SINGLE_WRITER) == "true",
            replace_where: text(REPLACE_WHERE),
            merge: (merge != MergeOptions::default()).then_some(merge),
            reload: get(RELOAD).lines().map(str::to_owned).collect(),
            adds_columns: get(ADD_COLUMNS) == "true",
            overwrites_schema: get(OVERWRITE_SCHEMA) == "true",
            is_confirmed: get(YES) == "true",
            operation: Operation::ALL
                .into_iter()
                .find(|operation| operation.name() == get(OPERATION)),
        };
        (table != Self::default()).then_some(table)
    }

    /// Checks that its settings go together. `tables` are the names of the query's inputs.
    ///
    /// # Errors
    ///
    /// Returns a parameter, and what is wrong with it.
    pub fn check(&self, tables: &[String]) -> Result<(), (&'static str, String)> {
        if let Some(merge) = &self.merge
            && merge.on.is_empty()
        {
            let detail = "it needs the columns of a key: add --merge-on COLUMN";
            let parameter = if merge.newest_by.is_some() {
                NEWEST_BY
            } else {
                DELETE_WHERE
            };
            return Err((parameter, detail.to_owned()));
        }
        let delta_settings = [
            (APPEND, self.appends),
            (ONLY_NEW, self.only_new.is_some()),
            (SINGLE_WRITER, self.is_single_writer),
            (REPLACE_WHERE, self.replace_where.is_some()),
            (MERGE_ON, self.merge.is_some()),
            (ADD_COLUMNS, self.adds_columns),
            (OVERWRITE_SCHEMA, self.overwrites_schema),
            (YES, self.is_confirmed),
            (OPERATION, self.operation.is_some()),
        ];
        if !self.is_delta
            && let Some((parameter, _)) = delta_settings.into_iter().find(|(_, is_set)| *is_set)
        {
            let detail = "it needs a Delta table: add --parts-format delta";
            return Err((parameter, detail.to_owned()));
        }
        if let Some((parameter, detail)) = self.contradiction() {
            return Err((parameter, detail.to_owned()));
        }
        let Some(name) = &self.only_new else {
            return Ok(());
        };
        if tables.iter().any(|table| self.reads_only_new(table)) {
            return Ok(());
        }
        let name = shown(name);
        let detail = format!(
            "the query reads no table `{name}`: name one with --table {name}=INPUT, and write \
             `from {name}` or `from read_csv({name}, ...)`, without quotes"
        );
        Err((ONLY_NEW, detail))
    }

    /// Returns a setting that does not go with the others, and why.
    fn contradiction(&self) -> Option<(&'static str, &'static str)> {
        let (replaces, is_load) = (self.replace_where.is_some(), self.only_new.is_some());
        let merges = self.merge.is_some();
        if self.operation.is_some() && (self.appends || merges || replaces || is_load) {
            return Some((OPERATION, "the statement adds no rows to its table"));
        }
        if merges && (self.appends || replaces) {
            let detail = "it takes the place of --append and --replace-where: use one of them";
            return Some((MERGE_ON, detail));
        }
        if merges {
            return (!is_load && !self.reload.is_empty())
                .then_some((RELOAD, "it needs --only-new"));
        }
        if replaces && self.appends {
            let detail = "it replaces rows that --append would keep: leave --append out";
            return Some((REPLACE_WHERE, detail));
        }
        match (replaces && is_load, self.reload.is_empty()) {
            (true, true) => Some((
                REPLACE_WHERE,
                "with --only-new, it would remove rows whose files stay loaded: name those files \
                 with --reload",
            )),
            (false, false) => Some((
                RELOAD,
                "it needs --only-new, and --replace-where for the rows that these files gave \
                 before, in the place of --append",
            )),
            (true, false) | (false, true) => None,
        }
    }

    /// Returns true if the job removes some files of a Delta table, and writes the rows that stay
    /// again.
    #[must_use]
    pub fn rewrites(&self) -> bool {
        self.replace_where.is_some()
            || self.merge.is_some()
            || matches!(
                self.operation,
                Some(Operation::Delete | Operation::Optimize)
            )
    }

    /// Returns true if a condition or the job's inputs choose rows that the table loses.
    #[must_use]
    pub fn removes_rows(&self) -> bool {
        self.replace_where.is_some()
            || self.merge.is_some()
            || self.operation == Some(Operation::Delete)
    }

    /// Returns true if a worker of release 0.4.0 cannot run the step.
    pub(crate) fn needs_upkeep(step: &StepSpec) -> bool {
        let later = [
            REPLACE_WHERE,
            RELOAD,
            ADD_COLUMNS,
            OVERWRITE_SCHEMA,
            YES,
            OPERATION,
        ];
        step.program == PROGRAM
            && step.has_stages()
            && later.iter().any(|name| step.parameters.contains_key(*name))
    }

    /// Returns true if only the new files of the input with this name are read.
    #[must_use]
    pub fn reads_only_new(&self, table: &str) -> bool {
        let name = self.only_new.as_ref();
        name.is_some_and(|name| name.to_lowercase() == table.to_lowercase())
    }

    /// Returns the table of a step, if it is a query that has one.
    #[must_use]
    pub fn from_step(step: &StepSpec) -> Option<Self> {
        let is_query = step.program == PROGRAM && step.has_stages();
        is_query.then(|| Self::from_parameters(&step.parameters))?
    }

    /// Returns the table that a job writes. `explain` only looks at its table.
    #[must_use]
    pub fn from_spec(spec: &JobSpec) -> Option<Self> {
        let last = spec.steps.last()?;
        Self::from_step(last).filter(|_| explained_table(last).is_none())
    }
}

/// Returns the names in a list with commas.
#[must_use]
pub fn column_names(list: &str) -> Vec<String> {
    list.split(',')
        .map(str::trim)
        .filter(|name| !name.is_empty())
        .map(str::to_owned)
        .collect()
}

/// Returns the path or URL of the table into which an explained query would write.
#[must_use]
pub fn explained_table(step: &StepSpec) -> Option<&str> {
    let place = step.parameters.get(EXPLAIN_INTO)?;
    (!place.is_empty()).then_some(place)
}

/// Says that these columns have more values than [`PARTITIONS_MAX`].
#[must_use]
pub fn too_many_partitions(columns: &[String]) -> String {
    format!(
        "`{}` gives more than {} partitions: partition by a column with fewer values, like \
         cast(time as date)",
        shown(&columns.join(",")),
        thousands(PARTITIONS_MAX as u64)
    )
}

/// Says what `--only-new` has found.
#[must_use]
pub fn new_files(new: u64, loaded: u64) -> String {
    let files = match new {
        0 => "no new files".to_owned(),
        1 => "1 new file".to_owned(),
        _ => format!("{} new files", thousands(new)),
    };
    format!("{files}, {} loaded before", thousands(loaded))
}
