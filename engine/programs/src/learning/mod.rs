//! The programs that train models and predict with them.

pub(crate) mod k_means;
pub(crate) mod linear_regression;
pub(crate) mod mlp;
pub(crate) mod number_table;
pub(crate) mod numbers;
