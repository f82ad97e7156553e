//! What `group-by`, `join` and `sort` are asked, for running them as queries over typed tables.
//!
//! The parameters are parsed by the code of the text programs, so both ways accept the same.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use vivat_engine::program::entry::{Built, ProgramEntry};
use vivat_engine::program::parameters::{ParameterError, Parameters};
use vivat_mapreduce::{CsvHeader, ProgramError};

use super::ask::order::{self, OrderKey};
use super::ask::view::View;
use super::ask::{LIMIT, LIMIT_BY, ORDER_BY};
use super::table::{MISSING, USUALLY_MISSING};

pub use super::ask::bound::{Bound, Cell, OrderKeys};
pub use super::ask::function::Function;
pub use super::ask::node::{Node, Relation, Sign};
pub use super::group_by::{Aggregate, AggregateFunction, Groups};
pub use super::join::Keys as Join;

/// Makes a query of a program's step.
pub type BuildQuery = fn(&ProgramEntry, &BTreeMap<String, String>) -> Built;

pub(crate) static BUILD_QUERY: OnceLock<BuildQuery> = OnceLock::new();

/// Sets how this process runs programs as queries. The first call counts.
pub fn install(build: BuildQuery) {
    BUILD_QUERY.get_or_init(|| build);
}

/// The parameters of one of these programs.
#[derive(Debug, Clone)]
pub struct Question {
    join: Option<Join>,
    /// Chooses rows of the table or of the join, and derives columns.
    view: View,
    groups: Option<Groups>,
    /// The keys of `limit-by`, and then those of `order-by`.
    order: [Vec<OrderKey>; 2],
    parameters: Parameters,
}

/// The order of a result, with its columns found.
#[derive(Debug)]
pub struct Order {
    /// Each key, and whether it descends.
    pub keys: Vec<(Bound, bool)>,
    /// How many of the first keys make the groups that the limit is for.
    pub groups: usize,
    /// The most rows; 0 for all.
    pub limit: usize,
    /// A column that is ordered by its bytes.
    pub column: Option<usize>,
    /// An order by bytes descends.
    pub is_reversed: bool,
    /// Equal rows come in the order of their texts, and not of the input.
    pub ties_by_record: bool,
}

impl Question {
    /// Returns `None` for other programs, and for parameters that need rows of text.
    ///
    /// # Errors
    ///
    /// Returns an error that names an invalid parameter.
    pub fn from_parameters(parameters: &Parameters) -> Result<Option<Self>, ParameterError> {
        let are = |usual: &[(&str, &str)]| usual.iter().all(|it| parameters.text(it.0) == it.1);
        let words = (MISSING.name, USUALLY_MISSING);
        let of_sort = [
            words,
            ("key-start", "0"),
            ("key-bytes", "0"),
            ("numeric", "false"),
            ("unique", "false"),
            ("spread", "false"),
        ];
        let of_groups = [
            words,
            ("ordinal", ""),
            ("output", "csv"),
            ("header", "first"),
        ];
        let (mut join, mut groups) = (None, None);
        let mut order = [LIMIT_BY.name, ORDER_BY.name].map(|it| parameters.text(it).to_owned());
        let view = match parameters.program() {
            "sort" if are(&of_sort) => View::deriving(parameters)?,
            "join"
                if are(&[(MISSING.name, "")])
                    && let Some(keys) = Join::from_parameters(parameters)? =>
            {
                join = Some(keys);
                View::deriving(parameters)?
            }
            "group-by"
                if are(&of_groups)
                    && let Some(asked) = Groups::from_parameters(parameters)? =>
            {
                let view;
                (view, order) = (asked.view(), asked.order());
                groups = Some(asked);
                view
            }
            _ => return Ok(None),
        };
        let [by, order] = order.map(|list| order::parse(&list));
        let refused = |what| parameters.error(ORDER_BY.name, what);
        Ok(Some(Self {
            join,
            view,
            groups,
            order: [by.map_err(refused)?, order.map_err(refused)?],
            parameters: parameters.clone(),
        }))
    }

    /// Returns how two tables are joined, if they are.
    #[must_use]
    pub fn join(&self) -> Option<&Join> {
        self.join.as_ref()
    }

    /// Returns how rows are grouped, if they are.
    #[must_use]
    pub fn groups(&self) -> Option<&Groups> {
        self.groups.as_ref()
    }

    /// Returns the condition of `where`.
    ///
    /// # Errors
    ///
    /// A column does not exist.
    pub fn condition(&self, header: &CsvHeader) -> Result<Option<Bound>, ProgramError> {
        let condition = self.view.condition.as_ref();
        condition.map(|it| Bound::new(it, header)).transpose()
    }

    /// Returns the columns that are added to the table, or replace those of their names.
    ///
    /// # Errors
    ///
    /// A column does not exist.
    pub fn derived(&self, header: &CsvHeader) -> Result<Vec<(String, Bound)>, ProgramError> {
        let added = self.view.added_to(header).into_iter();
        let bound = added.map(|(added, _)| match &added.mistake {
            Some(mistake) => Err(ProgramError::new(mistake)),
            None => Ok((added.name.clone(), Bound::new(&added.expression, header)?)),
        });
        bound.collect()
    }

    /// Returns the order of the result, which has these columns.
    ///
    /// # Errors
    ///
    /// A column does not exist.
    pub fn order(&self, header: &CsvHeader) -> Result<Order, ProgramError> {
        let keys = self
            .order
            .iter()
            .flatten()
            .map(|key| Bound::of_key(key, header));
        let parameters = &self.parameters;
        let column = Some(parameters.text("csv-column")).filter(|name| !name.is_empty());
        let limit = usize::try_from(parameters.integer(LIMIT.name)).unwrap_or(0);
        let is_ordered_join = self.join.is_some() && !self.order.iter().all(Vec::is_empty);
        Ok(Order {
            keys: keys.collect::<Result<_, _>>()?,
            groups: self.order[0].len(),
            limit,
            column: column.map(|name| header.column(name)).transpose()?,
            is_reversed: parameters.is_true("reverse"),
            ties_by_record: is_ordered_join || parameters.text("ties") == "record",
        })
    }
}
