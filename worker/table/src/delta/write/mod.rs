//! Writes Delta tables: their schemas, the facts of their files, and their logs.

mod create;
mod facts;
mod log;
mod schema;
mod storage;

pub(crate) use self::facts::{partition_value, statistics};
pub(crate) use self::log::open;
pub(crate) use self::schema::{columns, definition, stored_field};
