//! Adds two protobuf messages field by field, without knowing their type.

use std::collections::BTreeMap;

use prost::encoding::{decode_varint, encode_varint};

/// The lowest bits of a field's tag say how its value is written.
const WIRE_TYPE_MASK: u64 = 0b111;
const VARINT: u64 = 0;
const LENGTH_DELIMITED: u64 = 2;

/// Returns a message with the texts of `first` and the sums of both messages' integers. Returns
/// `None` if one of them is damaged, or has other fields.
pub(super) fn add(first: &[u8], second: &[u8]) -> Option<Vec<u8>> {
    let mut sums = BTreeMap::new();
    let mut message = add_integers(&mut sums, first)?;
    add_integers(&mut sums, second)?;
    for (tag, sum) in sums {
        encode_varint(tag, &mut message);
        encode_varint(sum, &mut message);
    }
    Some(message)
}

/// Adds a message's integers to the sums of their tags. Returns its other fields.
fn add_integers(sums: &mut BTreeMap<u64, u64>, mut rest: &[u8]) -> Option<Vec<u8>> {
    let mut others = Vec::new();
    while !rest.is_empty() {
        let field = rest;
        let tag = decode_varint(&mut rest).ok()?;
        let number = decode_varint(&mut rest).ok()?;
        match tag & WIRE_TYPE_MASK {
            VARINT => {
                let sum = sums.entry(tag).or_default();
                *sum = sum.saturating_add(number);
            }
            LENGTH_DELIMITED => {
                rest = rest.get(usize::try_from(number).ok()?..)?;
                others.extend_from_slice(&field[..field.len() - rest.len()]);
            }
            _ => return None,
        }
    }
    Some(others)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_are_added_texts_stay_and_damage_is_refused() {
        // Field 1 is 150 in both, and field 2 is a text.
        let sum = add(b"\x08\x96\x01\x12\x01a", b"\x08\x96\x01\x12\x01b");
        assert_eq!(sum.as_deref(), Some(&b"\x12\x01a\x08\xac\x02"[..]));
        for damaged in [&b"\x08"[..], b"\x08\x96", b"\x12\x05a", b"\x0d\0\0\0\0"] {
            assert_eq!(add(b"", damaged), None);
        }
    }
}
