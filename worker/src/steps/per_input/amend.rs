//! Plans a step that rewrites files of its own output, see [`AMEND`], and decides whether a later
//! run can reuse those files.
//!
//! [`AMEND`]: vivat_shared::task_settings::AMEND

use std::collections::HashMap;

use vivat_files::results::{Conversion, Journal, OwnSchemas, Record};
use vivat_files::reuse::{Earlier, Reason};
use vivat_shared::details::{Details, Inputs, Schemas};

use super::Item;

/// Keeps the items that are files of the result with another schema than `wanted`. Returns all
/// other records, and the plan's details.
pub(super) fn choose_amended(
    items: &mut Vec<Item>,
    earlier: Earlier,
    wanted: &str,
) -> (Journal, Details) {
    let listed = items.drain(..).map(|item| (item.input.name.clone(), item));
    let mut listed: HashMap<String, Item> = listed.collect();
    let mut kept = Journal::default();
    let mut details = Details::default();
    let records = earlier.into_result();
    let united = united_digest(&records);
    for mut record in records {
        let schema = record.schemas().map(|schemas| schemas.sum.to_string());
        let item = match &record.files[..] {
            [file] if schema.as_deref() != Some(wanted) => listed.remove(&file.name),
            _ => None,
        };
        if item.is_some() || record.conversion.is_some() {
            record.conversion = Some(Conversion {
                own_schema: record.own_schema(),
                united: united.clone(),
            });
        }
        if let Some(mut item) = item {
            record.files.clear();
            item.amended = Some(record);
            items.push(item);
        } else {
            let reused = u64::from(record.failure.is_none());
            details.add(&Inputs {
                reused: Some(reused),
                ..Inputs::default()
            });
            details.extend(record.schemas());
            kept.inputs.push(record);
        }
    }
    (kept, details)
}

/// Returns the digest of the schemas that are united. An outdated file that `--keep-others` has
/// kept may bring further columns.
fn united_digest(records: &[Record]) -> Option<String> {
    if records
        .iter()
        .any(|record| record.conversion.is_some() && record.version.is_empty())
    {
        return None;
    }
    let schemas = OwnSchemas::new(records.iter().filter_map(Record::own_schema));
    Some(schemas.digest().to_owned())
}

/// Lets inputs run again whose results were converted to fit a schema that no input has any more.
///
/// `last_schemas` are those that the job's inputs had in the earlier run. An input that has changed
/// usually keeps its schema, so results that rely on it stay. The returned detail counts them, and
/// the client then runs the job once more.
pub(super) fn check_converted(
    found: &mut [Result<Record, Reason>],
    others: &mut [Record],
    last_schemas: Vec<u64>,
) -> Option<Schemas> {
    let kept: Vec<u64> = found
        .iter()
        .flatten()
        .chain(others.iter())
        .filter_map(Record::own_schema)
        .collect();
    let expected = OwnSchemas::new(kept.iter().copied().chain(last_schemas));
    let certain = OwnSchemas::new(kept);

    for record in others {
        if !record.fits(&certain) {
            // Its input runs when a job names it.
            record.version.clear();
        }
    }

    let mut unconfirmed = 0;
    for candidate in found {
        if let Ok(record) = candidate
            && !record.fits(&certain)
        {
            if record.fits(&expected) {
                unconfirmed += 1;
            } else {
                *candidate = Err(Reason::ResultChanged);
            }
        }
    }
    (unconfirmed > 0).then(|| Schemas {
        unconfirmed: Some(unconfirmed),
        ..Schemas::default()
    })
}
