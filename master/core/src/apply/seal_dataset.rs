//! `SealDataset`: makes a complete dataset visible under its name. `SealReplacement` takes the name
//! from another dataset in the same entry, so readers find either the old one or the new one.

use std::sync::Arc;

use vivat_shared::dataset::is_contained;
use vivat_shared::ids::DatasetId;
use vivat_shared::limits::FILES_LISTED_MAX;

use super::append_blocks::{invalid, open_dataset};
use super::effects::release_dataset;
use super::open_dataset::IfTaken;
use super::{Context, check_dataset_change};
use crate::command::{DatasetSeal, Event, Rejection, Reply};
use crate::state::{Dataset, FileList, Sealed};
use crate::stored;

pub(super) fn apply(
    context: &mut Context<'_>,
    dataset: DatasetId,
    seal: &DatasetSeal,
    if_taken: IfTaken,
) -> Result<Reply, Rejection> {
    if let Some(known) = context.state.directory.get(dataset) {
        // A replacement may have gone to the former owner, but its writer may repeat the call.
        if matches!(if_taken, IfTaken::Replace) && known.sealed.is_some() {
            check_dataset_change(context.state, &context.caller, known)?;
        } else {
            context.check_owner(known.owner.as_ref(), dataset)?;
        }
    }
    let state = &mut *context.state;
    let sealed = Sealed {
        files: match seal.list_blocks {
            0 => FileList::Listed(seal.files.clone()),
            blocks => FileList::InBlocks(blocks),
        },
        file_count: seal.file_count,
        bytes: seal.bytes,
        named: true,
    };
    let reply = Reply::Dataset {
        dataset,
        sealed: true,
        blocks: seal.blocks,
    };
    // If the dataset is already sealed in the same way, this is a repeated call. Its name may
    // belong to another dataset by now.
    let known = state.directory.get(dataset);
    if let Some((known, was)) = known.and_then(|known| Some((known, known.sealed.as_ref()?))) {
        let same = was.files == sealed.files
            && (was.file_count, was.bytes) == (seal.file_count, seal.bytes)
            && known.blocks.len() == seal.blocks;
        return if same {
            Ok(reply)
        } else {
            Err(invalid(dataset, "it is sealed otherwise"))
        };
    }
    let known = open_dataset(state, dataset)?;
    check(known, seal)?;
    // The blocks were checked, but against another owner's limit if a share has changed since.
    stored::check_open(state, known, 0)?;
    if let Some(former) = if_taken.check(state, &context.caller, &known.spec.name)? {
        retire(context, former, dataset);
    }
    context
        .state
        .directory
        .update(dataset, |known| known.sealed = Some(sealed));
    context.events.push(Event::DatasetChanged { dataset });
    Ok(reply)
}

/// Frees the name of a dataset, and passes its share on as a job's `--overwrite` does.
fn retire(context: &mut Context<'_>, former: DatasetId, successor: DatasetId) {
    let state = &mut *context.state;
    state.directory.update(former, |known| {
        if let Some(sealed) = &mut known.sealed {
            sealed.named = false;
        }
    });
    // The successor may get another owner, and only `insert` counts it for that owner.
    if let Some(mut successor) = state.directory.remove(successor).map(Arc::unwrap_or_clone) {
        state.pass_share_on(former, &mut successor);
        state.directory.insert(successor);
    }
    release_dataset(context, former);
}

fn check(known: &Dataset, seal: &DatasetSeal) -> Result<(), Rejection> {
    let wrong = |problem: &str| Err(invalid(known.id, problem));
    if seal.blocks != known.blocks.len() {
        let problem = format!("{} blocks of {} are here", known.blocks.len(), seal.blocks);
        return Err(invalid(known.id, problem));
    }
    // A dataset with lost blocks must not become visible (S6). The client can write it again.
    if let Some(lost) = known
        .blocks
        .rows()
        .iter()
        .find(|row| row.workers.is_empty())
    {
        let problem = format!("every copy of block {} is lost", lost.index);
        return Err(invalid(known.id, problem));
    }
    let Some(data_blocks) = seal.blocks.checked_sub(seal.list_blocks) else {
        return wrong("more blocks of the list than blocks");
    };
    if known.blocks.bytes_before(data_blocks) != seal.bytes {
        return wrong("its files have another size than its blocks");
    }
    if seal.list_blocks > 0 {
        return if seal.files.is_empty() {
            Ok(())
        } else {
            wrong("its files are listed twice")
        };
    }
    let listed: u64 = seal
        .files
        .iter()
        .fold(0, |sum, file| sum.saturating_add(file.bytes));
    if seal.files.len() > FILES_LISTED_MAX || seal.files.len() as u64 != seal.file_count {
        return wrong("the list of its files is too long, or is not of them all");
    }
    if listed != seal.bytes || !seal.files.iter().all(|file| is_contained(&file.name)) {
        return wrong("the list of its files has other bytes, or names that are none");
    }
    Ok(())
}
