//! Reads only the few records of a split that a mapper asks for, such as those of a sample.

use vivat_shared::attempt::{InputOrigin, SplitRange};
use vivat_shared::job::InputFormat;

use crate::error::EngineError;
use crate::input::Input;
use crate::task::MapTask;

/// Reading single records is faster than reading all only if they are this far apart on average.
const GAP_BYTES_MIN: u64 = 128 * 1024;

/// Returns the parts of the task's split that must be read. Each is a split of its own, and no
/// record is in two. `wanted` returns the bytes whose records the mapper needs. Returns `None` if
/// the whole split must be read.
pub(super) fn ranges(
    task: &MapTask<'_>,
    input: &mut Input<'_>,
    wanted: impl FnOnce(u64) -> Option<Vec<u64>>,
) -> Result<Option<Vec<SplitRange>>, EngineError> {
    let whole = task.range;
    // Elsewhere every read is a request.
    let is_local = matches!(task.file.origin, InputOrigin::FileSystem { .. });
    let is_plain = matches!(task.format, InputFormat::Text | InputFormat::Fixed(_));
    let may_probe = is_local && is_plain && input.is_in_place();
    let Some(places) = may_probe.then(|| wanted(GAP_BYTES_MIN)).flatten() else {
        return Ok(None);
    };
    let end = whole.offset + whole.bytes;
    let places = places.into_iter();
    let places = places.filter(|place| (whole.offset..end).contains(place));
    let mut ranges = Vec::new();
    if let InputFormat::Fixed(unit) = task.format {
        let bytes = u64::from(unit.max(1));
        // The last record may go on behind the split's end, with bytes that the mapper wants.
        let starts = places.chain(end.checked_sub(1)).map(|it| it - it % bytes);
        let starts = starts.filter(|offset| *offset >= whole.offset);
        ranges.extend(starts.map(|offset| SplitRange {
            offset,
            bytes,
            ..whole
        }));
        ranges.dedup();
        return Ok(Some(ranges));
    }
    // A split of one byte that lies on a line end has the line behind it. At the start of the file
    // it has the first line, too.
    let one_line = |offset| SplitRange {
        offset,
        bytes: 1,
        ..whole
    };
    ranges.extend((whole.offset == 0).then(|| one_line(0)));
    let mut searched = whole.offset;
    for place in places.chain([end]) {
        ranges.extend(input.last_line_end(searched..place)?.map(one_line));
        searched = place;
    }
    ranges.dedup();
    Ok(Some(ranges))
}
