//! Steps with a shuffle: rounds of a plan, maps, reduces, and perhaps a close.
//!
//! These are the attempts. [`crate::shuffle`] moves the segments between them.

pub(crate) mod close;
pub(crate) mod map;
pub(crate) mod plan;
mod read_ahead;
pub(crate) mod reduce;
