//! What the command line needs to write an output directory itself.

use vivat_files::output::{Directory, Layout, Output, Owner};
use vivat_shared::attempt::{CommittedPart, PartOutput};
use vivat_view::failure::Failure;

use crate::draft::paths::Location;

/// Returns a directory of this machine as a job's output.
pub fn directory_output(place: &Location, owner: Owner, layout: Layout) -> Result<Output, Failure> {
    let directory = Directory::new(place.path.as_ref(), &place.display, owner)?;
    Ok(Output::from_directory(directory, layout))
}

/// Describes a part that this process has written. It does not know how many records that has.
pub fn first_attempt(bytes: u64, crc32c: u32) -> CommittedPart {
    CommittedPart {
        attempt: 1,
        output: PartOutput {
            bytes,
            records: 0,
            crc32c,
        },
    }
}
