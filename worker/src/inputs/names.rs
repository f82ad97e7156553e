//! Reads the names of inputs that are stored in a dataset, see [`vivat_shared::input_list`].

use std::borrow::Cow;
use std::slice::Iter;

use vivat_shared::cause::FailureCause;
use vivat_shared::ids::DatasetId;
use vivat_shared::input_list::{PARAMETER, decode};
use vivat_shared::job::{InputPattern, StepSpec};
use vivat_shared::limits::STREAM_CHUNK_BYTES;

use crate::attempt::opener::reader_fault;
use crate::attempt::side_files::open_dataset_file;
use crate::attempt::{Attempt, Fault};

/// Enough for a million names of a thousand bytes. The whole list is held in memory.
const LIST_BYTES_MAX: u64 = 1024 * 1024 * 1024;
const LIST: &str = "the names of the inputs";

/// Returns the inputs of a job. `datasets` iterates over the datasets of the specification. If
/// the first holds the list of names, it is consumed, leaving only the input datasets.
pub(super) fn input_patterns<'g>(
    attempt: &'g Attempt<'_>,
    step: &StepSpec,
    datasets: &mut Iter<'_, DatasetId>,
) -> Result<Cow<'g, [InputPattern]>, Fault> {
    if !step.parameters.contains_key(PARAMETER) {
        return Ok(Cow::Borrowed(&attempt.spec.inputs));
    }
    let wrong = |detail: String| FailureCause::InvalidInput {
        path: LIST.to_owned(),
        detail,
    };
    let dataset = datasets
        .next()
        .ok_or_else(|| wrong("their dataset is missing".to_owned()))?;
    let (mut reader, bytes) = open_dataset_file(attempt, *dataset, LIST)?;
    if bytes > LIST_BYTES_MAX {
        return Err(wrong(format!("more than {LIST_BYTES_MAX} bytes")).into());
    }
    let mut list = Vec::new();
    let mut piece = vec![0; STREAM_CHUNK_BYTES];
    while (list.len() as u64) < bytes {
        let read = reader.read_at(&mut piece, list.len() as u64);
        match read.map_err(|error| reader_fault(LIST, error))? {
            0 => return Err(wrong(format!("they end at {} bytes", list.len())).into()),
            read => list.extend_from_slice(&piece[..read]),
        }
    }
    let inputs = decode(&list).map_err(|error| wrong(error.to_string()))?;
    Ok(Cow::Owned(inputs))
}
