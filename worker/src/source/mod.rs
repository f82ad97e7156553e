//! Finds the files that a job reads, and divides them into splits.
//!
//! Only this module lists and opens user data before maps do. Masters see the result, never the
//! files.

mod alone;
mod combining;
mod describe;
pub(crate) mod history;
mod list;
mod parts;
mod pattern;
mod preview;
mod remote;
mod splits;
mod urls;
mod walk;

pub use alone::readable;
pub(crate) use combining::Combining;
pub use combining::Sharing;
pub use describe::{DescribedFiles, describe_files, describe_url, other_table_format};
pub use list::list_inputs;
pub(crate) use list::{above_glob, leave_empty_tables, list};
pub(crate) use parts::{Parts, part_of};
pub use pattern::{GLOB_CHARACTERS, alternatives};
pub(crate) use preview::files_of;
pub use preview::{Cutting, InputPreview, Preview, ExistingOutput, preview, existing_output};
pub(crate) use remote::{RemoteOpener, list_remote};
pub(crate) use splits::{CutOptions, PlanSums, PlanWriter, divided};
pub(crate) use urls::waiting;
pub use urls::{UrlFile, UrlReader};

#[cfg(test)]
mod tests;
