//! The bytes of a group, in memory and between stages: one item after the other.
//!
//! An item has the lengths of its key and of its value, and then both. Keys are compared as bytes.
//! So two parts of a group are merged by appending one to the other.

use datafusion::common::{Result, resources_err};

const LENGTH_BYTES: usize = size_of::<u32>();
const HEADER_BYTES: usize = 2 * LENGTH_BYTES;

pub(super) fn append(group: &mut Vec<u8>, [key, value]: [&[u8]; 2]) -> Result<()> {
    group.reserve(HEADER_BYTES + key.len() + value.len());
    for part in [key, value] {
        let Ok(length) = u32::try_from(part.len()) else {
            return resources_err!("an AggregateExec has a value of 4 GiB or more");
        };
        group.extend_from_slice(&length.to_le_bytes());
    }
    group.extend_from_slice(key);
    group.extend_from_slice(value);
    Ok(())
}

pub(super) struct Item<'g> {
    /// The start of the key. It decides most comparisons without a look at the bytes.
    prefix: u128,
    pub(super) bytes: &'g [u8],
}

impl<'g> Item<'g> {
    fn key(&self) -> &'g [u8] {
        &self.bytes[HEADER_BYTES..HEADER_BYTES + read_length(self.bytes)]
    }

    pub(super) fn value(&self) -> &'g [u8] {
        &self.bytes[HEADER_BYTES + read_length(self.bytes)..]
    }
}

fn read_length(bytes: &[u8]) -> usize {
    let length = bytes
        .first_chunk::<LENGTH_BYTES>()
        .expect("`append` wrote a header");
    u32::from_le_bytes(*length) as usize
}

/// Returns the items by key.
///
/// The sort is stable, so two calls with the same order agree on ties. It also finds the parts that
/// earlier tasks have sorted, and only merges those.
pub(super) fn sorted(mut group: &[u8]) -> Vec<Item<'_>> {
    let mut items = Vec::new();
    while !group.is_empty() {
        let key_bytes = read_length(group);
        let value_bytes = read_length(&group[LENGTH_BYTES..]);
        let (bytes, rest) = group.split_at(HEADER_BYTES + key_bytes + value_bytes);
        group = rest;

        let mut prefix = [0_u8; size_of::<u128>()];
        let used = key_bytes.min(prefix.len());
        prefix[..used].copy_from_slice(&bytes[HEADER_BYTES..HEADER_BYTES + used]);
        let prefix = u128::from_be_bytes(prefix);
        items.push(Item { prefix, bytes });
    }
    items.sort_by(|one, other| {
        let by_prefix = one.prefix.cmp(&other.prefix);
        by_prefix.then_with(|| one.key().cmp(other.key()))
    });
    items
}
