//! The columns that a program sees of a plan, and how it finds them by their names.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::Result;
use datafusion::datasource::provider_as_source;
use datafusion::functions::core::expr_fn::get_field;
use datafusion::logical_expr::{Expr, LogicalPlanBuilder, ident, lit};
use vivat_engine::json_object::column_name;
use vivat_mapreduce::{CsvHeader, ProgramError};
use vivat_programs::tables::question::Bound;

use super::ProgramQuery;
use super::calls::{self, Calls};
use super::expression::{Translator, Typed};
use crate::dialect::syntax::shell_word;
use crate::source::Refusal;
use crate::source::{FILE, HAS_JSON, ROW, Table};
use crate::types::texts::flattened;

/// Where the values of a column come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// A file that states their type.
    Stated,
    /// A text, from which their type was inferred.
    Inferred,
    /// The same, but some of its texts are JSON objects.
    Json,
    Computed,
}

#[derive(Debug, Clone)]
pub(super) struct Column {
    pub(super) name: String,
    pub(super) value: Typed,
    pub(super) origin: Origin,
}

impl Column {
    /// Returns true if its decimals have more places than they need only because of their type.
    pub(super) fn is_trimmed(&self, asked: &ProgramQuery) -> bool {
        match self.origin {
            Origin::Stated => false,
            Origin::Inferred | Origin::Json => !asked.keeps_structs,
            Origin::Computed => true,
        }
    }

    fn flat(&self) -> impl Iterator<Item = Self> {
        let inner = |(outer, _): &(Expr, Origin), _, field: &Field| {
            (
                get_field(outer.clone(), field.name()),
                origin_of(field, self.origin),
            )
        };
        let Typed { expr, data_type } = &self.value;
        flattened(
            (self.name.clone(), data_type, (expr.clone(), self.origin)),
            &inner,
        )
        .into_iter()
        .map(|(name, data_type, (expr, origin))| Self {
            name: column_name(&name).to_owned(),
            value: Typed { expr, data_type },
            origin,
        })
    }
}

fn origin_of(field: &Field, of_table: Origin) -> Origin {
    if field.metadata().contains_key(HAS_JSON) {
        Origin::Json
    } else {
        of_table
    }
}

/// Returns the name in a message about a column that does not exist. `ProgramError` is a released
/// type, and has only a text.
fn lacking(message: &str) -> Option<&str> {
    let (_, rest) = message.split_once("there is no column `")?;
    Some(rest.split_once('`')?.0)
}

/// A plan and its columns.
pub(super) struct Rows {
    pub(super) plan: LogicalPlanBuilder,
    pub(super) scope: Scope,
}

impl Rows {
    pub(super) fn scan(table: &Table) -> Result<Self> {
        let source = provider_as_source(Arc::new(table.clone()));
        let origin = if table.has_stated_types() {
            Origin::Stated
        } else {
            Origin::Inferred
        };
        let whole: Vec<Column> = table
            .columns()
            .iter()
            .filter(|field| ![FILE, ROW].contains(&field.name().as_str()))
            .map(|field| Column {
                name: field.name().clone(),
                value: Typed::new(ident(field.name()), field.data_type().clone()),
                origin: origin_of(field, origin),
            })
            .collect();
        let file = match table.files().count() {
            1 => lit(0_u32),
            _ => ident(FILE),
        };
        let scope = Scope {
            is_empty: whole.is_empty() || table.files().next().is_none(),
            whole,
            positions: vec![file, ident(ROW)],
            display: table.files().next().unwrap_or(table.name()).to_owned(),
            calls: Calls::new(table),
            others: Vec::new(),
        };
        let plan = LogicalPlanBuilder::scan(table.name(), source, None)?;
        Ok(Self { plan, scope })
    }

    pub(super) fn filtered(mut self, condition: Option<Bound>) -> Result<Self> {
        if let Some(condition) = condition {
            let condition = self.scope.translator().condition(&condition)?;
            self.plan = self.plan.filter(condition)?;
        }
        Ok(self)
    }
}

pub(super) struct Scope {
    /// The columns, with structs as they are.
    pub(super) whole: Vec<Column>,
    /// These give the order of the input.
    pub(super) positions: Vec<Expr>,
    /// What messages call the table.
    pub(super) display: String,
    pub(super) calls: Calls,
    /// The table has no records, so every name is a column without values.
    pub(super) is_empty: bool,
    /// Columns that were asked for by name, and are no part of the result.
    pub(super) others: Vec<Column>,
}

impl Scope {
    /// Returns the columns, with each field of a struct as `outer.inner`.
    pub(super) fn flat(&self) -> Vec<Column> {
        self.whole.iter().flat_map(Column::flat).collect()
    }

    /// Returns all that names can mean. A [`Bound`] refers to these by position.
    pub(super) fn named(&self) -> Vec<Column> {
        [self.flat(), self.others.clone()].concat()
    }

    pub(super) fn translator(&self) -> Translator<'_> {
        let columns = self
            .named()
            .into_iter()
            .map(|column| column.value)
            .collect();
        Translator::new(columns, self)
    }

    /// Finds the columns that `bind` needs.
    pub(super) fn bind<T>(
        &mut self,
        bind: impl Fn(&CsvHeader) -> Result<T, ProgramError>,
    ) -> Result<T> {
        loop {
            let names = self
                .named()
                .into_iter()
                .map(|column| column.name.into_bytes());
            let detail = match bind(&CsvHeader::with_names(names.collect())) {
                Ok(bound) => return Ok(bound),
                Err(error) => error.detail,
            };
            let name = lacking(&detail);
            match name.and_then(|name| self.hidden(name)) {
                Some(column) => self.others.push(column),
                None => {
                    let advice = name.and_then(|name| self.in_list(name));
                    return Err(Refusal::of_table(&self.display, advice.unwrap_or(detail)));
                }
            }
        }
    }

    /// Returns a column that is not among the flat ones: a struct as a whole, or a field of objects
    /// that have no common type.
    fn hidden(&self, name: &str) -> Option<Column> {
        if self.others.iter().any(|other| other.name == name) {
            return None;
        }
        let column = |value, origin| Column {
            name: name.to_owned(),
            value,
            origin,
        };
        if self.is_empty {
            return Some(column(Typed::missing(), Origin::Computed));
        }
        self.whole
            .iter()
            .find_map(|outer| {
                let mut value = outer.value.clone();
                let path = name.strip_prefix(outer.name.as_str())?;
                for key in path
                    .strip_prefix('.')
                    .into_iter()
                    .flat_map(|rest| rest.split('.'))
                {
                    let DataType::Struct(fields) = &value.data_type else {
                        return None;
                    };
                    let data_type = fields.find(key)?.1.data_type().clone();
                    value = Typed::new(get_field(value.expr, key), data_type);
                }
                (path.is_empty() || path.starts_with('.')).then(|| column(value, outer.origin))
            })
            .or_else(|| {
                let mut mixed = self
                    .flat()
                    .into_iter()
                    .filter(|outer| outer.origin == Origin::Json);
                mixed.find_map(|outer| {
                    let path = name.strip_prefix(outer.name.as_str())?.strip_prefix('.')?;
                    Some(column(
                        calls::json_field(outer.value, path),
                        Origin::Inferred,
                    ))
                })
            })
    }

    /// Says how to reach a field of the objects in a list, if the name is one.
    fn in_list(&self, name: &str) -> Option<String> {
        self.flat().into_iter().find_map(|Column { name: list, value, .. }| {
            let (DataType::List(item) | DataType::LargeList(item)) = value.data_type else {
                return None;
            };
            let DataType::Struct(fields) = item.data_type() else {
                return None;
            };
            let field = name.strip_prefix(&format!("{list}.")).unwrap_or(name);
            fields.find(field.split('.').next()?)?;
            let table = self.display.replace('\'', "''");
            let items = format!("select unnest({list}) item from '{table}'");
            let query = format!("select item.{field} from ({items})");
            Some(format!(
                "there is no column `{name}`: `{list}` is a list of records with that field. Ask \
                 them with: vivat sql {}",
                shell_word(&query)
            ))
        })
    }

    /// Adds derived columns. Each replaces a column of its name.
    pub(super) fn derive(&mut self, derived: Vec<(String, Bound)>) -> Result<()> {
        let (translator, named) = (self.translator(), self.named());
        let mut added = Vec::new();
        for (name, bound) in derived {
            let copied = bound.column().map(|place| named[place].origin);
            added.push(Column {
                name,
                value: translator.value(&bound)?,
                origin: copied.unwrap_or(Origin::Computed),
            });
        }
        for column in added {
            // A derived column may replace a field of a struct.
            let is_it = |other: &Column| other.name == column.name;
            if !self.whole.iter().any(is_it) && self.flat().iter().any(is_it) {
                self.whole = self.flat();
            }
            self.others.retain(|other| !is_it(other));
            match self.whole.iter_mut().find(|other| is_it(other)) {
                Some(own) => *own = column,
                None => self.whole.push(column),
            }
        }
        Ok(())
    }

    /// Names the values of columns, so that a later operator can refer to them. Returns the
    /// expressions that the plan must compute.
    pub(super) fn pin<'c>(columns: impl Iterator<Item = &'c mut Expr>, prefix: &str) -> Vec<Expr> {
        columns
            .enumerate()
            .map(|(number, expr)| {
                let name = format!("{prefix}{number}");
                std::mem::replace(expr, ident(&name)).alias(name)
            })
            .collect()
    }
}
