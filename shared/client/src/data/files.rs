//! The list of a dataset's files. A short list is stored in the log, a long one in extra blocks
//! after the data.

use prost::Message;
use vivat_proto::v1;
use vivat_shared::dataset::DatasetFile;
use vivat_shared::limits::FILES_LISTED_MAX;

/// Maximum size of a list in the log. The list shares its log entry with other commands.
const LISTED_BYTES_MAX: usize = 16 * 1024;

/// Encodes a list that is stored in blocks.
#[must_use]
pub fn encode_files(files: &[DatasetFile]) -> Vec<u8> {
    encode_result(files, Vec::new())
}

/// Encodes the list of a job's result, with its manifest.
#[must_use]
pub fn encode_result(files: &[DatasetFile], manifest: Vec<u8>) -> Vec<u8> {
    let files = files.iter().cloned().map(Into::into).collect();
    v1::DatasetFiles {
        files,
        manifest: manifest.into(),
    }
    .encode_to_vec()
}

/// Decodes the list from the contents of its blocks. Returns `None` if they aren't a list.
#[must_use]
pub fn decode_files(bytes: &[u8]) -> Option<Vec<DatasetFile>> {
    let list = v1::DatasetFiles::decode(bytes).ok()?;
    Some(list.files.into_iter().map(Into::into).collect())
}

/// Returns true if the list is short enough for the log: few files without long names.
#[must_use]
pub fn files_fit_the_log(files: &[DatasetFile]) -> bool {
    let names: usize = files.iter().map(|file| file.name.len() + 32).sum();
    files.len() <= FILES_LISTED_MAX && names <= LISTED_BYTES_MAX
}

/// Returns the manifest in the contents of a list's blocks. It is empty if there is none.
pub(super) fn decode_manifest(bytes: &[u8]) -> Option<Vec<u8>> {
    Some(v1::DatasetFiles::decode(bytes).ok()?.manifest.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(count: usize, name_bytes: usize) -> Vec<DatasetFile> {
        let file = |number| DatasetFile {
            name: format!("{number:0name_bytes$}"),
            bytes: number as u64,
            crc32c: 7,
        };
        (0..count).map(file).collect()
    }

    #[test]
    fn list_comes_back_as_it_went() {
        let list = files(1_000, 20);
        assert_eq!(decode_files(&encode_files(&list)), Some(list));
        assert_eq!(decode_files(&[]), Some(Vec::new()));
        assert_eq!(decode_files(b"\xff\xff"), None);
    }

    #[test]
    fn long_lists_and_long_names_stay_out_of_the_log() {
        assert!(files_fit_the_log(&files(FILES_LISTED_MAX, 100)));
        assert!(!files_fit_the_log(&files(FILES_LISTED_MAX + 1, 1)));
        assert!(!files_fit_the_log(&files(16, 4_096)));
    }
}
