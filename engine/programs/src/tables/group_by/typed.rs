//! The keys and aggregates of a group-by, for running it as a query.

use vivat_engine::program::parameters::{ParameterError, Parameters};
use vivat_mapreduce::{CsvHeader, ProgramError};

use super::aggregate::Function;
use super::questions::GroupRequest;
use crate::tables::ask::bound::Bound;
use crate::tables::ask::view::{Added, View};

/// How rows are grouped.
#[derive(Debug, Clone)]
pub struct Groups(GroupRequest);

/// A column of the result, with the positions of the columns that it needs.
#[derive(Debug, Clone)]
pub struct Aggregate {
    /// Its name.
    pub name: String,
    /// What it computes.
    pub function: Function,
    /// `None` if it counts rows.
    pub column: Option<usize>,
    /// The weights of a mean.
    pub weight: Option<usize>,
}

/// The name and the position of each column of a key.
type Key = Vec<(String, usize)>;

impl Groups {
    /// Returns `None` for quantiles. A query would keep all values of a group in memory.
    pub(crate) fn from_parameters(parameters: &Parameters) -> Result<Option<Self>, ParameterError> {
        let asked = GroupRequest::from_parameters(parameters)?;
        let mut all = asked.plan.aggregates.iter();
        let has_quantile = all.any(|it| matches!(it.function, Function::Quantile(_)));
        Ok((!has_quantile).then_some(Self(asked)))
    }

    /// Returns the view with all derived columns, also those that the text program computes itself.
    pub(crate) fn view(&self) -> View {
        let mut view = self.0.view.clone();
        let derived = self.0.derived.iter().cloned().map(Added::named);
        view.added.splice(..0, derived);
        view
    }

    /// Returns `limit-by` and `order-by`, in the names of the result's columns.
    pub(crate) fn order(&self) -> [String; 2] {
        [self.0.limit_by.clone(), self.0.order.clone()]
    }

    /// Finds the columns of the key and of the aggregates.
    ///
    /// # Errors
    ///
    /// A column does not exist.
    pub fn bound(&self, header: &CsvHeader) -> Result<(Key, Vec<Aggregate>), ProgramError> {
        let plan = &self.0.plan;
        let keys = plan.keys.named(header)?;
        let place = |name: &Option<String>| name.as_ref().map(|it| header.column(it)).transpose();
        let aggregates = plan.aggregates.iter().map(|it| {
            Ok(Aggregate {
                name: it.name.clone(),
                function: it.function,
                column: place(&it.column)?,
                weight: place(&it.weight)?,
            })
        });
        Ok((keys, aggregates.collect::<Result<_, ProgramError>>()?))
    }

    /// Returns the condition for groups. `header` is that of the result.
    ///
    /// # Errors
    ///
    /// A column does not exist.
    pub fn having(&self, header: &CsvHeader) -> Result<Option<Bound>, ProgramError> {
        let having = self.0.having.as_ref();
        having.map(|it| Bound::new(it, header)).transpose()
    }
}
