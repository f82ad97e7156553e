//! Stores numbers without the high bytes that only repeat their sign.
//!
//! A price has 16 bytes in memory and a key 8, but most need 4 or fewer. Dropping the others takes
//! far less time than compression, and shortens every copy and checksum on the way to the next
//! stage. Values of all types count as little-endian signed integers here, which loses no bit.

use std::ops::{BitOr, BitXor, Shl};

/// Returns the smallest width that holds each of the `values`: 1, 2, 4 or 8 bytes, or their own.
pub(super) fn needed_width(values: &[u8], width: usize) -> usize {
    let changes = match width {
        4 => bit_changes(values, u32::from_le_bytes),
        8 => bit_changes(values, u64::from_le_bytes),
        16 => bit_changes(values, u128::from_le_bytes),
        _ => return width,
    };
    [1, 2, 4, 8]
        .into_iter()
        .find(|narrow: &usize| changes >> (8 * *narrow) == 0)
        .unwrap_or(width)
}

/// Returns the bits that differ from the next lower bit in some value. All bits above the highest
/// of them are copies of the sign.
fn bit_changes<T, const WIDTH: usize>(values: &[u8], number: impl Fn([u8; WIDTH]) -> T) -> u128
where
    T: Copy + Default + Into<u128> + BitOr<Output = T> + BitXor<Output = T> + Shl<u8, Output = T>,
{
    let mut changes = T::default();
    for value in values.as_chunks::<WIDTH>().0 {
        let value = number(*value);
        changes = changes | (value ^ (value << 1_u8));
    }
    changes.into()
}

/// Copies the values of one width into as many of another. Returns `None` for an unknown width.
pub(super) fn convert(from: (&[u8], usize), to: (&mut [u8], usize)) -> Option<()> {
    let (values, width) = from;
    match width {
        1 => convert_to(values, |value| i8::from_le_bytes(value).into(), to),
        2 => convert_to(values, |value| i16::from_le_bytes(value).into(), to),
        4 => convert_to(values, |value| i32::from_le_bytes(value).into(), to),
        8 => convert_to(values, |value| i64::from_le_bytes(value).into(), to),
        16 => convert_to(values, i128::from_le_bytes, to),
        _ => None,
    }
}

fn convert_to<const FROM: usize>(
    values: &[u8],
    number: impl Fn([u8; FROM]) -> i128,
    (out, width): (&mut [u8], usize),
) -> Option<()> {
    let numbers = values.as_chunks::<FROM>().0.iter().copied().map(number);
    match width {
        1 => store::<1>(numbers, out),
        2 => store::<2>(numbers, out),
        4 => store::<4>(numbers, out),
        8 => store::<8>(numbers, out),
        16 => store::<16>(numbers, out),
        _ => return None,
    }
    Some(())
}

fn store<const WIDTH: usize>(numbers: impl Iterator<Item = i128>, out: &mut [u8]) {
    for (place, number) in out.as_chunks_mut::<WIDTH>().0.iter_mut().zip(numbers) {
        place.copy_from_slice(&number.to_le_bytes()[..WIDTH]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_at_the_edge_of_each_width_come_back_unchanged() {
        for width in [4_usize, 8, 16] {
            for narrow in [1_usize, 2, 4, 8].into_iter().filter(|size| *size < width) {
                let edge = 1_i128 << (8 * narrow - 1);
                let cases = [
                    (edge - 1, narrow),
                    (-edge, narrow),
                    (edge, 2 * narrow),
                    (-edge - 1, 2 * narrow),
                    // These are also the bits of the float -0.0.
                    (-1_i128 << (8 * width - 1), width),
                ];
                for (number, needed) in cases {
                    let values = [0, number, -1]
                        .map(|value: i128| value.to_le_bytes()[..width].to_vec())
                        .concat();
                    assert_eq!(needed_width(&values, width), needed, "{number}");

                    let (mut stored, mut back) = (vec![7; 3 * needed], vec![7; 3 * width]);
                    convert((&values[..], width), (&mut stored[..], needed)).unwrap();
                    convert((&stored[..], needed), (&mut back[..], width)).unwrap();
                    assert_eq!(back, values, "{number}");
                }
            }
        }
    }
}
