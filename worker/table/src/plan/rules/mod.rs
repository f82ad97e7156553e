//! Our rules for DataFusion's analyzer and optimizers.

pub(crate) mod extremes;
pub(crate) mod floats;
pub(crate) mod grouping_sets;
pub(crate) mod integers;
pub(crate) mod intervals;
pub(crate) mod join_keys;
pub(crate) mod joins;
pub(crate) mod lateral;
pub(crate) mod multisets;
pub(crate) mod nan;
pub(crate) mod operands;
pub(crate) mod sort_columns;
pub(crate) mod times;
pub(crate) mod zeros;
