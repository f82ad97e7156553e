//! What all programs share: their entries in the catalogue, their parameters, and random numbers.

pub mod entry;
pub mod oracle;
pub mod parameters;
pub mod splitmix;
