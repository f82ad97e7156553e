//! Finds the files that a job reads, and divides them into splits.
//!
//! Only this module lists and opens user data before maps do. Masters see the result, never the
//! files.

mod alone;
mod combining;
mod dataset;
pub mod delta;
mod describe;
mod hidden;
pub mod history;
mod list;
mod own_output;
mod parts;
mod preview;
mod remote;
mod sample;
mod splits;
mod urls;
mod walk;

pub use crate::pattern::{above_glob, alternatives};
pub use alone::readable;
pub use combining::{Combining, OBJECT_TASKS_PER_SLOT, Sharing};
pub use describe::{
    DescribedFiles, LOOKED_BYTES, describe_dataset, describe_files, describe_url,
    other_table_format,
};
pub use list::list_inputs;
pub use list::{FoundFile, IfNone, add_sample, empty_folders, for_each_file, leave_empty_tables};
pub use own_output::OwnOutput;
pub use parts::{Parts, part_of};
pub use preview::{Cutting, InputPreview, Preview, preview};
pub use preview::{files_of, is_quick_to_list};
pub use remote::{RemoteListing, RemoteOpener, list_remote};
pub use sample::{sample_dataset, sample_files};
pub use splits::{CutOptions, PlanSums, PlanWriter, divided};
pub use urls::waiting;
pub use urls::{UrlFile, UrlReader};
pub use walk::{ListError, Matches, list_all};

#[cfg(test)]
mod tests;
