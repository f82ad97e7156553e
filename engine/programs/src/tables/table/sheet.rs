//! The parameters that give a table more columns of numbers.

use vivat_engine::program::parameters::{ParameterSpec, text};

pub(crate) const DERIVE: ParameterSpec = text(
    "derive",
    "list of NAME = EXPRESSION over columns, with + - * / ^ abs sqrt floor ceil round",
);

pub(crate) const ORDINAL: ParameterSpec = text(
    "ordinal",
    "list of COLUMN = FIRST|SECOND|...: these texts become the numbers 0, 1, ...; COLUMN \
     alone: all its distinct texts, sorted",
);
