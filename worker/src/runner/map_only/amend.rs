//! Plans a step that rewrites files of its own output. See [`AMEND`].
//!
//! [`AMEND`]: vivat_shared::task_settings::AMEND

use std::collections::HashMap;

use vivat_files::results::Journal;
use vivat_files::reuse::Earlier;
use vivat_shared::details::{Details, Inputs};

use super::Item;

/// Keeps the items that are files of the result with another schema than `wanted`. Returns all
/// other records, and the plan's details.
pub(super) fn choose(items: &mut Vec<Item>, earlier: Earlier, wanted: &str) -> (Journal, Details) {
    let listed = items.drain(..).map(|item| (item.input.name.clone(), item));
    let mut listed: HashMap<String, Item> = listed.collect();
    let (mut kept, mut details) = (Journal::default(), Details::default());
    for mut record in earlier.into_result() {
        let schema = record.schemas().map(|schemas| schemas.sum.to_string());
        let item = match &record.files[..] {
            [file] if schema.as_deref() != Some(wanted) => listed.remove(&file.name),
            _ => None,
        };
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
