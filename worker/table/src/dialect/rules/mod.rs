//! Our rules for DataFusion's analyzer and optimizers. `passes.rs` has their order.

pub(crate) mod correlated_in;
pub(crate) mod distinct_keys;
pub(crate) mod durations;
pub(crate) mod extremes;
pub(crate) mod grouping_sets;
pub(crate) mod guards;
pub(crate) mod inherited_order;
pub(crate) mod integers;
pub(crate) mod join_keys;
pub(crate) mod joins;
pub(crate) mod lateral;
pub(crate) mod logarithms;
pub(crate) mod lookups;
pub(crate) mod lost_orders;
pub(crate) mod mixed_orders;
pub(crate) mod moving_frames;
pub(crate) mod multisets;
pub(crate) mod nan;
pub(crate) mod nested_order;
pub(crate) mod operands;
pub(crate) mod random_keys;
pub(crate) mod result_names;
pub(crate) mod running;
pub(crate) mod sort_columns;
pub(crate) mod times;
pub(crate) mod zeros;
