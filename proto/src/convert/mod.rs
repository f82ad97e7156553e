//! Converts between messages and domain types: `From` to the wire, which can't fail, and `TryFrom`
//! from the wire, whose errors name the invalid field.
//!
//! The other side may run another release. An unknown enum value is refused, or read as the most
//! conservative value, but never as the enum's first value. An unknown variant of a `oneof` arrives
//! as if none were set. So if an unset `oneof` has a meaning (`JobSpec.notify`,
//! `ClosedOutcome.broadcast`), a new variant needs a message or field that older releases refuse.

pub mod attempt;
mod cause;
pub mod dataset;
pub mod details;
mod health;
mod ids;
pub mod job;
mod job_query;
mod keys;
mod logs;
mod notify;
pub mod outcome;
pub mod owner_limits;
mod schedule;
pub mod secrets;
mod stage;
pub mod timeline;
pub mod view;
