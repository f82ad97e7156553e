//! Our rules for DataFusion's analyzer and optimizers.

pub(crate) mod floats;
pub(crate) mod integers;
pub(crate) mod joins;
