//! Writes Delta tables: their schemas, the facts of their files, and their logs.

mod actions;
mod changes;
mod facts;
mod log;
mod protocol;
mod reach;
mod replay;
mod restore;
mod schema;
mod storage;
mod upkeep;

pub(crate) use self::changes::{PRINTED_COLUMNS, READS_TABLE, restored_version};
pub(crate) use self::facts::{partition_value, statistics};
pub(crate) use self::log::open;
pub(crate) use self::reach::reach;
pub(crate) use self::schema::{columns, definition, inherit, stored_field};
