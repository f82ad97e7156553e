//! Partitions tuple keys by their first component.

use vivat_mapreduce::{Component, partition_of};

/// Returns the partition of an encoded tuple that begins with bytes. It is the same as the
/// partition of these bytes alone.
pub(crate) fn first_partition(mut encoded: &[u8], partitions: u32) -> u32 {
    // If the key cannot be decoded, the reducer reports the error.
    <Vec<u8> as Component>::decode_component(&mut encoded)
        .map_or(0, |first| partition_of(&first, partitions))
}
