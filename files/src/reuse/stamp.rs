//! The stamp of a local input: its inode, and when that changed.
//!
//! A stamp only saves reading a file. If it differs from the record's, or proves nothing, the hash
//! of the bytes decides.

use std::fs::{self, File, Metadata};
use std::os::unix::fs::MetadataExt;

use vivat_engine::LocalFiles;
use vivat_shared::attempt::InputFile;

/// The major number in a device of Linux. It is 0 for NFS, SMB and FUSE, which have no disk.
const DEVICE_MAJOR_BITS: u64 = 0xf_ff00;

/// Returns the stamp of a file that a listing has found, and corrects its size and time.
///
/// NFS answers `stat` from a cache for up to a minute, but asks its server when a file is opened.
pub fn renew_stamp(file: &mut InputFile, listed: &Metadata) -> String {
    if is_on_disk(listed) {
        return stamp(listed);
    }
    // A file that cannot be opened matches no record. Its task will say what is wrong.
    let Ok(current) = File::open(&file.path).and_then(|open| open.metadata()) else {
        return String::new();
    };
    // A sample has brought its own size and time.
    if file.sample.is_none() {
        *file = LocalFiles::planned(&file.path, &current, file.display.clone());
    }
    stamp(&current)
}

/// Returns the stamp of a file that has just been opened.
pub(super) fn stamp_at(path: &str) -> String {
    fs::metadata(path).as_ref().map(stamp).unwrap_or_default()
}

/// Returns true if such a file has not changed since a plan took its stamp. The plan may have used
/// another mount, which numbers inodes in its own way.
pub(super) fn is_untouched(path: &str, planned: &str) -> bool {
    fs::metadata(path).is_ok_and(|file| {
        stamp(&file) == planned || !is_on_disk(&file) && time_of(&stamp(&file)) == time_of(planned)
    })
}

/// Returns false if an input or a result can change and keep this stamp: it has whole seconds.
pub(super) fn is_precise(stamp: &str) -> bool {
    !stamp.is_empty() && !stamp.ends_with(".0")
}

fn stamp(file: &Metadata) -> String {
    format!("{}:{}.{}", file.ino(), file.ctime(), file.ctime_nsec())
}

pub(super) fn inode_of(stamp: &str) -> Option<&str> {
    stamp.split_once(':').map(|(inode, _time)| inode)
}

fn time_of(stamp: &str) -> Option<&str> {
    stamp.split_once(':').map(|(_inode, time)| time)
}

fn is_on_disk(file: &Metadata) -> bool {
    file.dev() & DEVICE_MAJOR_BITS != 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listing_of_a_file_system_without_a_disk_is_not_believed() {
        let input = tempfile::NamedTempFile::new().unwrap();
        fs::write(&input, "new").unwrap();
        let path = input.path().to_str().unwrap();
        // A pipe has no disk either, and stands for what a cache has said.
        let pipe = std::os::fd::OwnedFd::from(std::io::pipe().unwrap().0);
        let cached = File::from(pipe).metadata().unwrap();

        let mut file = LocalFiles::planned(path, &cached, String::new());
        assert_eq!(renew_stamp(&mut file, &cached), stamp_at(path));
        assert_eq!(file.bytes, 3);
    }
}
