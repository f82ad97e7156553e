//! JSON objects, in lines or in an array. Nested objects stay structs, and arrays stay lists. A
//! field whose values are of different kinds is text, with objects and arrays as JSON.

mod builders;
mod presence;
mod shapes;

use vivat_engine::json_object::{self, NoObject};
use vivat_engine::{EngineError, FileSplit};
use vivat_shared::attempt::Counters;
use vivat_shared::details::Observations;
use vivat_shared::passed_over::PassedOver;

use self::builders::Objects;
pub(crate) use self::presence::Presence;
pub(super) use self::presence::find_fields;
pub(super) use self::shapes::Object;
use super::text::Batches;

const NULL_LINE: &str = "it is `null`, as the tombstone after a delete is: to let a query pass \
    over such lines, add --skip-bad-records 1";

pub(super) fn read(
    split: &FileSplit,
    batches: &mut Batches<'_>,
) -> Result<Observations, EngineError> {
    let mut objects = Objects::new(batches.schema.fields(), batches.known.fields());
    for check in &batches.checks {
        objects.add_check(&check.path, check);
    }
    let passed_over = each_object(split, |json, offset| {
        objects.add(Some(json))?;
        Ok(if batches.count(offset, json.len()) {
            batches.send(objects.finish())
        } else {
            Ok(())
        })
    })?;
    batches.send(objects.finish()).map(|()| passed_over)
}

/// Passes each record to `each`, with its offset. The last one of a file may be incomplete, because
/// it is still being written: that is counted.
fn each_object(
    split: &FileSplit,
    mut each: impl FnMut(&str, u64) -> Result<Result<(), EngineError>, NoObject>,
) -> Result<Observations, EngineError> {
    let mut cut: Option<(u64, u64, u64, String)> = None;
    split.lines(&mut |record, number| {
        if let Some((offset, _, number, detail)) = cut.take() {
            return Err(split.bad_line(offset, number, detail));
        }
        let offset = record.offset;
        if record.bytes.trim_ascii() == b"null" {
            if !split.reading.skips_bad {
                return Err(split.bad_line(offset, number, NULL_LINE.to_owned()));
            }
            return Ok(());
        }
        json_object::of_line(record.bytes)
            .and_then(|json| json.map_or(Ok(Ok(())), |json| each(&json, offset)))
            .unwrap_or_else(|NoObject { detail, is_cut }| {
                if is_cut {
                    cut = Some((offset, offset + record.bytes.len() as u64, number, detail));
                    Ok(())
                } else {
                    Err(split.bad_line(offset, number, detail))
                }
            })
    })?;

    match cut {
        None => Ok(Observations::default()),
        // In a compressed file, offsets go beyond its size.
        Some((_, end, ..)) if end >= split.whole.file.bytes => {
            Ok(Counters::from([(PassedOver::CutOff.counter().to_owned(), 1)]).into())
        }
        Some((offset, _, number, detail)) => Err(split.bad_line(offset, number, detail)),
    }
}
