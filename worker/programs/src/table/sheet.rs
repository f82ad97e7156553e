//! The parameters that give a table more columns of numbers.

use super::text;
use crate::parameters::ParameterSpec;

pub(crate) const DERIVE: ParameterSpec = text(
    "derive",
    Some(""),
    "list of NAME = EXPRESSION over columns, with + - * / ^ abs sqrt floor ceil round",
);

pub(crate) const ORDINAL: ParameterSpec = text(
    "ordinal",
    Some(""),
    "list of COLUMN = FIRST|SECOND|...: these texts become the numbers 0, 1, ...; COLUMN \
     alone: all its distinct texts, sorted",
);
