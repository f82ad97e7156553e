//! Shows in a plan's status how far it has got through many files.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use vivat_engine::{InputError, InputOpener, InputReader, WholeInput};
use vivat_shared::attempt::InputFile;

use crate::held::Grant;

/// A plan over fewer files ends before a heartbeat could tell of it.
const FILES_MIN: usize = 100;

/// Lets each file that is opened set the attempt's status.
pub(super) fn report(grant: &Arc<Grant>, inputs: &mut [WholeInput]) {
    let files: Vec<_> = inputs
        .iter_mut()
        .flat_map(|input| &mut input.files)
        .collect();
    if files.len() < FILES_MIN {
        return;
    }
    let opener = Arc::new(Reporting {
        grant: grant.clone(),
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
    grant: Arc<Grant>,
    opener: Arc<dyn InputOpener + Send>,
    numbers: HashMap<String, usize>,
    files: usize,
}

impl InputOpener for Reporting {
    fn open(&self, file: &InputFile) -> Result<Box<dyn InputReader>, InputError> {
        if let Some(number) = self.numbers.get(&file.path) {
            self.grant
                .status
                .set(&format!("inspecting file {number} of {}", self.files));
        }
        self.opener.open(file)
    }

    fn announce(&self, reads: &mut dyn Iterator<Item = (&InputFile, Range<u64>)>) {
        self.opener.announce(reads);
    }
}
