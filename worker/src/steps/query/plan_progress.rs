//! Shows in a plan's status how far it has got through many files.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use vivat_engine::{FileRanges, InputError, InputOpener, InputReader, WholeInput};
use vivat_shared::attempt::InputFile;

use crate::held::StatusLine;

/// A plan over fewer files ends before a heartbeat could tell of it.
const FILES_MIN: usize = 100;

/// Lets each file that is opened set the attempt's status.
pub(super) fn report_progress(status: &Arc<StatusLine>, inputs: &mut [WholeInput]) {
    let files: Vec<_> = inputs
        .iter_mut()
        .flat_map(|input| &mut input.files)
        .collect();
    if files.len() < FILES_MIN {
        return;
    }
    let opener = Arc::new(Reporting {
        status: status.clone(),
        opener: files[0].opener.clone(),
        numbers: files
            .iter()
            .map(|whole| whole.file.path.clone())
            .zip(1..)
            .collect(),
        files: files.len(),
    });
    for whole in files {
        whole.opener = opener.clone();
    }
}

#[derive(Debug)]
struct Reporting {
    status: Arc<StatusLine>,
    opener: Arc<dyn InputOpener + Send>,
    numbers: HashMap<String, usize>,
    files: usize,
}

impl InputOpener for Reporting {
    fn open(&self, file: &InputFile) -> Result<Box<dyn InputReader>, InputError> {
        if let Some(number) = self.numbers.get(&file.path) {
            self.status
                .set(&format!("inspecting file {number} of {}", self.files));
        }
        self.opener.open(file)
    }

    fn gather(&self, reads: &[FileRanges]) -> Result<Vec<u8>, InputError> {
        self.opener.gather(reads)
    }

    fn announce(&self, reads: &mut dyn Iterator<Item = (&InputFile, Range<u64>)>) {
        self.opener.announce(reads);
    }
}

#[cfg(test)]
mod tests {
    use vivat_engine::{LocalFiles, WholeFile};

    use super::*;

    #[test]
    fn status_names_the_file_that_was_opened_last_if_there_are_many() {
        let directory = tempfile::tempdir().unwrap();
        let file = |number: usize| {
            let path = directory.path().join(number.to_string());
            std::fs::write(&path, "a").unwrap();
            WholeFile {
                file: LocalFiles::describe(&path, "a").unwrap(),
                opener: Arc::new(LocalFiles),
                result: None,
            }
        };
        for (files, expected) in [(99, ""), (120, "inspecting file 53 of 120")] {
            let mut inputs = [0..50, 50..files].map(|numbers| WholeInput {
                display: String::new(),
                files: numbers.map(file).collect(),
            });
            let status = Arc::default();
            report_progress(&status, &mut inputs);
            let whole = &inputs[1].files[2];
            whole.opener.open(&whole.file).unwrap();
            assert_eq!(status.get(), expected);
        }
    }
}
