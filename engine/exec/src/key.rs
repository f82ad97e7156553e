//! Splits lines into keys and values, and encodes keys so that they sort correctly.
//!
//! | The step has | Key | Value |
//! |---|---|---|
//! | a reducer | the key's fields | the rest of the line |
//! | a reducer and sorted values | key and value, with the key's end marked | empty |
//! | a reducer, and `sort-by` or `partition-by` | partition, those parts, key | the line |
//! | no reducer | partition, split, index of the line in the split | the line |

use std::borrow::Cow;

use memchr::memchr_iter;
use vivat_mapreduce::{Component, EncodedKey, MapContext};

use super::settings::{Role, Settings};

/// How the step encodes keys. The table above describes the cases.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    Keyed,
    Sorted,
    /// Order or partition by parts of the key.
    Arranged,
    InOrder,
}

impl Shape {
    pub fn from_settings(settings: &Settings) -> Self {
        if !settings.has(Role::Reducer) {
            Self::InOrder
        } else if !settings.sort_by.is_empty() || !settings.partition_by.is_empty() {
            Self::Arranged
        } else if settings.sort_values {
            Self::Sorted
        } else {
            Self::Keyed
        }
    }
}

/// Splits a line into key and value. The key has `fields` fields. If the line has fewer tabs, all
/// of it is the key, and the value is empty.
pub(super) fn split(line: &[u8], fields: usize) -> (&[u8], &[u8]) {
    match memchr_iter(b'\t', line).nth(fields - 1) {
        Some(end) => (&line[..end], &line[end + 1..]),
        None => (line, &[]),
    }
}

/// Encodes key and value as a key, for steps that sort values.
pub(super) fn sorted(key: &[u8], value: &[u8], out: &mut Vec<u8>) {
    out.clear();
    <Vec<u8> as Component>::encode_component(key, out);
    out.extend_from_slice(value);
}

/// Decodes key and value. Returns `None` if the bytes are not such a key.
pub(super) fn unsorted(mut encoded: &[u8]) -> Option<(Cow<'_, [u8]>, &[u8])> {
    let key = <Vec<u8> as Component>::decode_component(&mut encoded).ok()?;
    Some((key, encoded))
}

/// Encodes the key of a line if parts of the key decide its partition or order.
pub(super) fn arranged(settings: &Settings, partitions: u32, line: &[u8], out: &mut Vec<u8>) {
    let (key, value) = split(line, settings.key_fields);
    out.clear();
    let partition = partition_of_key(settings, key, partitions);
    out.extend_from_slice(&partition.to_be_bytes());
    // If values are sorted, too, `sort_by` may also name fields of the value.
    let is_both = settings.sort_values && !value.is_empty();
    settings
        .sort_by
        .encode(if is_both { line } else { key }, out);
    <Vec<u8> as Component>::encode_component(key, out);
    if settings.sort_values {
        out.extend_from_slice(value);
    }
}

/// Returns the part of a key that decides its partition.
pub(super) fn deciding<'k>(settings: &Settings, key: &'k [u8]) -> Cow<'k, [u8]> {
    if !settings.partition_by.is_empty() {
        let parts: Vec<&[u8]> = settings
            .partition_by
            .select(key)
            .map(|(part, _)| part)
            .collect();
        return parts.join(&b'\t').into();
    }
    match settings.partition_fields {
        Some(fields) => split(key, fields).0.into(),
        None => key.into(),
    }
}

/// Encodes the key of a line that must keep its position in the input.
pub(super) fn in_order(context: &MapContext<'_>, place: u64, out: &mut Vec<u8>) {
    out.clear();
    out.extend_from_slice(&partition_of_split(context).to_be_bytes());
    out.extend_from_slice(&context.split.to_be_bytes());
    out.extend_from_slice(&place.to_be_bytes());
}

/// Returns the partition for the output of a split. Partitions get the splits in order, so that the
/// concatenated parts have the order of the input.
fn partition_of_split(context: &MapContext<'_>) -> u32 {
    let splits = u64::from(context.splits.max(1));
    let partition = u64::from(context.split) * u64::from(context.partitions) / splits;
    u32::try_from(partition)
        .unwrap_or(u32::MAX)
        .min(context.partitions - 1)
}

/// Returns the partition of an encoded key.
pub(super) fn partition(
    settings: &Settings,
    shape: Shape,
    key: EncodedKey<'_>,
    partitions: u32,
) -> u32 {
    match shape {
        Shape::InOrder | Shape::Arranged => key
            .bytes()
            .first_chunk::<4>()
            .map_or(0, |bytes| u32::from_be_bytes(*bytes)),
        Shape::Keyed if settings.partition_fields.is_none() => key.partition(partitions),
        Shape::Keyed => partition_of_key(settings, key.bytes(), partitions),
        Shape::Sorted => {
            unsorted(key.bytes()).map_or(0, |(key, _)| partition_of_key(settings, &key, partitions))
        }
    }
}

fn partition_of_key(settings: &Settings, key: &[u8], partitions: u32) -> u32 {
    EncodedKey::new(&deciding(settings, key)).partition(partitions)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_cut_at_the_tab_behind_the_keys_fields() {
        let of = |line: &'static str, fields| split(line.as_bytes(), fields);
        assert_eq!(of("a\tb\tc", 1), (b"a".as_slice(), b"b\tc".as_slice()));
        assert_eq!(of("a\tb\tc", 2), (b"a\tb".as_slice(), b"c".as_slice()));
        assert_eq!(of("a\tb\tc", 3), (b"a\tb\tc".as_slice(), b"".as_slice()));
        assert_eq!(of("a\t", 1), (b"a".as_slice(), b"".as_slice()));
        assert_eq!(of("", 1), (b"".as_slice(), b"".as_slice()));
    }

    #[test]
    fn sorted_keys_come_back_and_are_in_the_order_of_key_then_value() {
        let pairs: [(&[u8], &[u8]); 6] = [
            (b"", b"z"),
            (b"\0", b"y"),
            (b"a", b"\xFF"),
            (b"a\0", b""),
            (b"a\0b", b"\0"),
            (b"b", b"a"),
        ];
        let encoded: Vec<Vec<u8>> = pairs
            .iter()
            .map(|(key, value)| {
                let mut out = Vec::new();
                sorted(key, value, &mut out);
                out
            })
            .collect();
        assert!(encoded.is_sorted());
        for (pair, encoded) in pairs.iter().zip(&encoded) {
            assert_eq!(unsorted(encoded), Some((Cow::Borrowed(pair.0), pair.1)));
        }
        assert_eq!(unsorted(b"a"), None);
    }
}
