//! `PutValue` and `RemoveValue`: write values, with compare-and-set by version. A repeated write
//! gets the answer of the first (S5).

use vivat_shared::dataset::check_name;
use vivat_shared::identity::Name;
use vivat_shared::limits::VALUE_BYTES_MAX;

use super::Context;
use super::open_dataset::check_key;
use crate::command::{Rejection, Reply};
use crate::limits::{OWNER_VALUES_BYTES_MAX, OWNER_VALUES_MAX, VALUES_BYTES_MAX, VALUES_MAX};
use crate::state::{ValueWrite, Values, charge};

pub(super) fn put(
    context: &mut Context<'_>,
    key: &str,
    name: &str,
    value: &[u8],
    expect_version: Option<u64>,
) -> Result<Reply, Rejection> {
    let at_ms = context.state.now_ms;
    if let Some(version) = context.state.values.answer(key) {
        return Ok(Reply::Version(version));
    }
    check_key(key)?;
    check_name("name", name).map_err(Rejection::InvalidSpec)?;
    // The value keeps its owner, even if an admin writes it.
    let owner = match context.state.values.get(name) {
        None => context.owner(),
        Some(there) => {
            context.check_owner(there.owner.as_ref(), format!("`{name}`"))?;
            there.owner.clone()
        }
    };
    let values = &mut context.state.values;
    expect(values, name, expect_version)?;
    let limit = |limit: String| Err(Rejection::Limit { limit });
    if value.len() > VALUE_BYTES_MAX {
        return limit(format!(
            "{VALUE_BYTES_MAX} bytes of one value; what is larger is a dataset"
        ));
    }
    let former = values
        .get(name)
        .map(|former| charge(name, former.bytes.len()));
    if former.is_none() && values.len() >= VALUES_MAX {
        return limit(format!("{VALUES_MAX} values"));
    }
    let bytes = values.bytes() - former.unwrap_or(0) + charge(name, value.len());
    if bytes > VALUES_BYTES_MAX {
        return limit(format!("{VALUES_BYTES_MAX} bytes of all values"));
    }
    if let Some(owner) = &owner {
        check_quota(values, owner, former, charge(name, value.len()))?;
    }
    let written = ValueWrite {
        bytes: value,
        owner,
        at_ms,
    };
    Ok(Reply::Version(values.put(key, name, written)))
}

/// Refuses a value if its owner would exceed a limit.
fn check_quota(
    values: &Values,
    owner: &Name,
    former: Option<u64>,
    more: u64,
) -> Result<(), Rejection> {
    let (count, bytes) = values.owned_by(owner);
    let limit = if former.is_none() && count >= OWNER_VALUES_MAX {
        format!("{OWNER_VALUES_MAX} values of {owner}")
    } else if bytes - former.unwrap_or(0) + more > OWNER_VALUES_BYTES_MAX {
        format!("{OWNER_VALUES_BYTES_MAX} bytes of all values of {owner}")
    } else {
        return Ok(());
    };
    Err(Rejection::Limit { limit })
}

pub(super) fn remove(
    context: &mut Context<'_>,
    key: &str,
    name: &str,
    expect_version: Option<u64>,
) -> Result<Reply, Rejection> {
    if context.state.values.answer(key).is_some() {
        return Ok(Reply::Done);
    }
    check_key(key)?;
    let known = context.state.values.get(name);
    let known = known.ok_or_else(|| Rejection::UnknownValue(name.to_owned()))?;
    context.check_owner(known.owner.as_ref(), format!("`{name}`"))?;
    let values = &mut context.state.values;
    expect(values, name, expect_version)?;
    values.remove(key, name);
    Ok(Reply::Done)
}

fn expect(values: &Values, name: &str, expected: Option<u64>) -> Result<(), Rejection> {
    let version = values.get(name).map_or(0, |value| value.version);
    if expected.is_none_or(|expected| expected == version) {
        return Ok(());
    }
    Err(Rejection::VersionConflict {
        name: name.to_owned(),
        version,
    })
}
