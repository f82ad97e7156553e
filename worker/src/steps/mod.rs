//! The work of an attempt, in a folder for each [kind of step](vivat_shared::job::StepKind).
//!
//! Each function takes an [`Attempt`](crate::attempt::Attempt) and returns its outcome. The kinds
//! do not call each other: what two of them need is in `absences`, `stages`, `task`, or a folder
//! below this one. Commits and notifications are the same for all kinds.

mod absences;
pub(crate) mod commit;
mod commit_table;
mod empty_folders;
pub(crate) mod notify;
pub(crate) mod per_input;
pub(crate) mod query;
pub(crate) mod shuffle;
mod stages;
mod task;
