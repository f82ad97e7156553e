//! `OpenDataset`: opens a dataset. A key returns the same dataset as long as the dataset exists
//! (S5).

use std::collections::BTreeSet;

use vivat_shared::caller::Caller;
use vivat_shared::dataset::DatasetSpec;
use vivat_shared::identity::Name;
use vivat_shared::ids::{DatasetId, JobId};
use vivat_shared::job::SpecError;
use vivat_shared::limits::JOB_KEY_BYTES_MAX;

use super::{Context, check_dataset_change};
use crate::command::{Event, Rejection, Reply};
use crate::limits::{DATASETS_OPEN_MAX, OWNER_DATASETS_MAX, OWNER_DATASETS_OPEN_MAX};
use crate::state::{BlockTable, Dataset, Lifetime, State, indexed_key};

/// What happens if another dataset has the name.
#[derive(Debug, Clone, Copy)]
pub(super) enum IfTaken {
    Refuse,
    Replace,
}

impl IfTaken {
    /// Checks that the caller may take a name. Returns the dataset that would lose it.
    pub(super) fn check(
        self,
        state: &State,
        caller: &Caller,
        name: &str,
    ) -> Result<Option<DatasetId>, Rejection> {
        let Some(former) = state.directory.named(name) else {
            return Ok(None);
        };
        match self {
            Self::Refuse => Err(Rejection::DatasetExists {
                name: name.to_owned(),
            }),
            Self::Replace => check_dataset_change(state, caller, former).map(|()| Some(former.id)),
        }
    }
}

pub(super) fn apply(
    context: &mut Context<'_>,
    key: &str,
    spec: &DatasetSpec,
    if_taken: IfTaken,
) -> Result<Reply, Rejection> {
    let owner = context.owner();
    let state = &mut *context.state;
    if let Some(known) = state.directory.of_key(state.level, owner.as_ref(), key) {
        if known.spec != *spec || known.owner != owner {
            let problem = format!("the key belongs to {}, which is another", known.id);
            return Err(Rejection::InvalidSpec(SpecError {
                field: "key".to_owned(),
                problem,
            }));
        }
        return Ok(Reply::Dataset {
            dataset: known.id,
            sealed: known.sealed.is_some(),
            blocks: known.blocks.len(),
        });
    }
    check_key(key)?;
    spec.validate()
        .and_then(|()| check_not_of_job(&spec.name))
        .map_err(Rejection::InvalidSpec)?;
    if_taken.check(state, &context.caller, &spec.name)?;
    state.directory.check_datasets()?;
    check_quota(state, owner.as_ref())?;
    if state.directory.open().count() >= DATASETS_OPEN_MAX {
        return Err(Rejection::Limit {
            limit: format!("{DATASETS_OPEN_MAX} datasets that are being written"),
        });
    }
    let dataset = state.directory.mint();
    state.directory.insert(Dataset {
        id: dataset,
        key: Some(indexed_key(state.level, owner.as_ref(), key)),
        owner,
        spec: spec.clone(),
        created_at_ms: state.now_ms,
        job: None,
        sealed: None,
        blocks: BlockTable::default(),
        readers: BTreeSet::new(),
        lifetime: Lifetime::Permanent,
    });
    context.events.push(Event::DatasetChanged { dataset });
    Ok(Reply::Dataset {
        dataset,
        sealed: false,
        blocks: 0,
    })
}

/// Refuses a dataset if its owner would exceed a limit.
fn check_quota(state: &State, owner: Option<&Name>) -> Result<(), Rejection> {
    let Some(owner) = owner else {
        return Ok(());
    };
    let is_its = |dataset: &DatasetId| {
        let known = state.directory.get(*dataset);
        known.is_some_and(|known| known.owner.as_ref() == Some(owner))
    };
    let limit = if state.directory.owned_by(owner) >= OWNER_DATASETS_MAX {
        format!("{OWNER_DATASETS_MAX} datasets of {owner}")
    } else if state.directory.open().filter(is_its).count() >= OWNER_DATASETS_OPEN_MAX {
        format!("{OWNER_DATASETS_OPEN_MAX} datasets of {owner} that are being written")
    } else {
        return Ok(());
    };
    Err(Rejection::Limit { limit })
}

/// Refuses names like `job-7`. That is the default name of the job's output, so a dataset with this
/// name would make the job fail.
pub(super) fn check_not_of_job(name: &str) -> Result<(), SpecError> {
    if name.parse::<JobId>().is_err() {
        return Ok(());
    }
    Err(SpecError {
        field: "name".to_owned(),
        problem: format!("`{name}` is the name of that job's own output"),
    })
}

/// Checks a client's idempotency key.
pub(super) fn check_key(key: &str) -> Result<(), Rejection> {
    if (1..=JOB_KEY_BYTES_MAX).contains(&key.len()) {
        return Ok(());
    }
    Err(Rejection::InvalidSpec(SpecError {
        field: "key".to_owned(),
        problem: format!("1 to {JOB_KEY_BYTES_MAX} bytes"),
    }))
}
