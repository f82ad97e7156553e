//! Decodes the encoding in which Parquet stores levels and dictionary indexes: runs of one repeated
//! number, and runs of numbers that are packed into a fixed number of bits.
//!
//! The library offers its own decoder only together with Arrow.

use std::array::from_fn;

use bytes::Bytes;
use parquet::errors::{ParquetError, Result};

/// How many numbers are written in one go. Runs are often short, and a loop that ends exactly with
/// its run would be mispredicted each time.
const GROUP: usize = 8;
/// A group of numbers of up to this width fits a word. Those of 8 bits always begin with a byte.
#[cfg(target_arch = "x86_64")]
const NARROW_BITS_MAX: usize = 8;
/// Half a group of numbers of this width fits a word.
const MEDIUM_BITS_MAX: usize = 14;
const WIDTH_MAX: u8 = 32;
/// The header of a run is a number of 32 bits, with seven of them in each byte.
const HEADER_BYTES_MAX: usize = 5;

type Group = [i32; GROUP];

/// The numbers of a page that are still to be read.
#[derive(Default)]
pub(super) struct Runs {
    bytes: Bytes,
    /// The number of bits of each number.
    width: usize,
    /// Where the next run begins.
    next: usize,
    /// How many numbers are left in the current run.
    left: usize,
    /// The number that the current run repeats. If it is `None`, the run goes on at `bit`.
    repeated: Option<i32>,
    bit: usize,
}

impl Runs {
    pub fn new(bytes: Bytes, width: u8) -> Result<Self> {
        if width > WIDTH_MAX {
            let what = format!("a page has numbers of {width} bits");
            return Err(ParquetError::General(what));
        }
        Ok(Self {
            bytes,
            width: usize::from(width),
            ..Self::default()
        })
    }

    /// Reads as many numbers as fit, and returns the largest. Those of 32 bits may be negative in
    /// `numbers`.
    pub fn read(&mut self, numbers: &mut [i32]) -> Result<u32> {
        #[cfg(target_arch = "x86_64")]
        if let Some(simd) = pulp::x86::V3::try_new() {
            return simd.vectorize(
                #[inline(always)]
                || {
                    self.read_with(
                        numbers,
                        #[inline(always)]
                        |runs, groups| runs.unpack_with_vectors(simd, groups),
                    )
                },
            );
        }
        self.read_with(numbers, Self::unpack)
    }

    #[inline(always)]
    fn read_with(
        &mut self,
        numbers: &mut [i32],
        unpack: impl Fn(&Self, &mut [Group]) + Copy,
    ) -> Result<u32> {
        let mut at = 0;
        while at < numbers.len() {
            self.find_run()?;
            at += match numbers[at..].as_chunks_mut() {
                ([], rest) => {
                    let mut last = [[0; GROUP]];
                    let taken = self.take(rest.len(), &mut last, unpack);
                    rest.copy_from_slice(&last[0][..rest.len()]);
                    taken
                }
                (groups, _) => self.take(groups.len() * GROUP, groups, unpack),
            };
        }
        let numbers = numbers.iter().map(|number| number.cast_unsigned());
        Ok(numbers.fold(0, u32::max))
    }

    /// Takes up to `count` numbers of the current run, and returns how many. The rest of their last
    /// group is overwritten, too.
    #[inline(always)]
    fn take(
        &mut self,
        count: usize,
        groups: &mut [Group],
        unpack: impl Fn(&Self, &mut [Group]) + Copy,
    ) -> usize {
        let taken = self.left.min(count);
        let groups = &mut groups[..taken.div_ceil(GROUP)];
        match self.repeated {
            Some(number) => groups.fill([number; GROUP]),
            None => unpack(self, groups),
        }
        self.bit += taken * self.width;
        self.left -= taken;
        taken
    }

    /// Moves past the next `count` numbers if one run says that they all are `number`.
    pub fn pass_repeated(&mut self, number: i32, count: usize) -> Result<bool> {
        self.find_run()?;
        let is_repeated = self.repeated == Some(number) && self.left >= count;
        if is_repeated {
            self.left -= count;
        }
        Ok(is_repeated)
    }

    #[cfg(target_arch = "x86_64")]
    #[inline(always)]
    fn unpack_with_vectors(&self, simd: pulp::x86::V3, groups: &mut [Group]) {
        let (bytes, width, mut bit) = (&self.bytes[..], self.width, self.bit);
        if width > NARROW_BITS_MAX {
            return self.unpack(groups);
        }
        let (avx, avx2) = (simd.avx, simd.avx2);
        let bits = avx._mm256_set1_epi32(lowest(width as u64, 8));
        let times = |factors: Group| avx2._mm256_mullo_epi16(bits, pulp::cast(factors));
        let to_half = times([0, 0, 0, 0, 4, 0, 0, 0]);
        let to_number = times([0, 1, 2, 3, 0, 1, 2, 3]);
        let mask = avx._mm256_set1_epi32(lowest(u64::MAX, width));
        for group in groups {
            // Each lane gets the half of the word that has its number, and shifts the number down.
            let words = avx._mm256_set1_epi64x(word_at(bytes, bit).cast_signed());
            let halves = avx2._mm256_shuffle_epi32::<0>(avx2._mm256_srlv_epi64(words, to_half));
            let numbers = avx2._mm256_srlv_epi32(halves, to_number);
            *group = pulp::cast(avx2._mm256_and_si256(numbers, mask));
            bit += GROUP * width;
        }
    }

    fn unpack(&self, groups: &mut [Group]) {
        let (bytes, width, mut bit) = (&self.bytes[..], self.width, self.bit);
        if width <= MEDIUM_BITS_MAX {
            for four in groups.as_flattened_mut().as_chunks_mut::<4>().0 {
                let word = word_at(bytes, bit);
                *four = from_fn(|at| lowest(word >> (at * width), width));
                bit += 4 * width;
            }
        } else {
            for number in groups.as_flattened_mut() {
                *number = lowest(word_at(bytes, bit), width);
                bit += width;
            }
        }
    }

    /// Reads headers until the current run has a number.
    #[inline(always)]
    fn find_run(&mut self) -> Result<()> {
        while self.left == 0 {
            self.begin_run().ok_or_else(too_few)?;
        }
        Ok(())
    }

    /// Returns `None` at the end of the runs, or if the next one is damaged.
    #[inline(always)]
    fn begin_run(&mut self) -> Option<()> {
        // Some writers fill up a page with zeros. No run follows those.
        let header = self.header().filter(|header| *header > 0)?;
        let (count, bytes_left) = (header >> 1, self.bytes.len() - self.next);
        self.bit = self.next * 8;
        if header & 1 == 0 {
            let bytes = Some(self.width.div_ceil(8)).filter(|bytes| *bytes <= bytes_left)?;
            let number = lowest(word_at(&self.bytes, self.bit), bytes * 8);
            if u64::from(number.cast_unsigned()) >> self.width > 0 {
                return None;
            }
            self.next += bytes;
            (self.repeated, self.left) = (Some(number), count);
            return Some(());
        }
        self.repeated = None;
        self.left = count.checked_mul(8)?;
        let bytes = count.checked_mul(self.width)?;
        // Some writers do not fill up the last run.
        if bytes > bytes_left {
            self.left = bytes_left * 8 / self.width;
        }
        self.next += bytes.min(bytes_left);
        Some(())
    }

    #[inline]
    fn header(&mut self) -> Option<usize> {
        let mut header = 0;
        for index in 0..HEADER_BYTES_MAX {
            let byte = *self.bytes.get(self.next)?;
            self.next += 1;
            header |= u64::from(byte & 0x7F) << (7 * index);
            if byte < 0x80 {
                return usize::try_from(header).ok();
            }
        }
        None
    }
}

#[cold]
fn too_few() -> ParquetError {
    ParquetError::General("a page has too few valid values".to_owned())
}

/// Returns at least 57 bits from this one on. Those behind the end are 0.
#[inline]
fn word_at(bytes: &[u8], bit: usize) -> u64 {
    let at = bit / 8;
    let word = bytes.get(at..at + 8).and_then(|word| word.try_into().ok());
    let word = word.unwrap_or_else(|| padded(bytes.get(at..).unwrap_or_default()));
    u64::from_le_bytes(word) >> (bit % 8)
}

#[cold]
fn padded(rest: &[u8]) -> [u8; 8] {
    let mut word = [0; 8];
    word[..rest.len()].copy_from_slice(rest);
    word
}

#[inline]
#[expect(clippy::cast_possible_truncation, reason = "at most 32 bits are left")]
fn lowest(word: u64, bits: usize) -> i32 {
    (word & ((1 << bits) - 1)) as i32
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Encodes a multiple of eight numbers as one run, bit by bit.
    fn packed(numbers: &[i32], width: usize) -> Vec<u8> {
        let mut bytes = vec![0; 1 + numbers.len() * width / 8];
        bytes[0] = u8::try_from(numbers.len() / 8 * 2 + 1).expect("the run is short");
        for bit in 0..numbers.len() * width {
            let is_set = numbers[bit / width] >> (bit % width) & 1 == 1;
            bytes[1 + bit / 8] |= u8::from(is_set) << (bit % 8);
        }
        bytes
    }

    fn read(bytes: &[u8], width: u8, count: usize) -> Result<Vec<i32>> {
        let mut numbers = vec![0; count];
        Runs::new(Bytes::copy_from_slice(bytes), width)?.read(&mut numbers)?;
        Ok(numbers)
    }

    #[test]
    fn numbers_of_every_width_are_the_same_in_pieces_of_any_size() {
        for width in 0..=WIDTH_MAX {
            let bits = usize::from(width);
            let random = |at: u64| lowest(at.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 20, bits);
            let (mixed, one): (Vec<i32>, _) = ((1..=40).map(random).collect(), random(99));
            // The header of 300 repetitions has two bytes.
            let repeated = [&[0xD8, 0x04], &one.to_le_bytes()[..bits.div_ceil(8)]].concat();
            let bytes = [packed(&mixed, bits), repeated, packed(&mixed, bits)].concat();
            let expected = [&mixed[..], &[one; 300], &mixed].concat();
            for piece in [1, 3, 8, 13, expected.len()] {
                let mut runs = Runs::new(bytes.clone().into(), width).expect("a valid width");
                let mut numbers = vec![0; expected.len()];
                for piece in numbers.chunks_mut(piece) {
                    let largest = runs.read(piece).ok();
                    assert_eq!(largest, piece.iter().map(|it| it.cast_unsigned()).max());
                }
                assert_eq!(numbers, expected, "{width} bits in pieces of {piece}");
                let mut plain = Runs::new(bytes.clone().into(), width).expect("a valid width");
                for piece in numbers.chunks_mut(piece) {
                    piece.fill(0);
                    plain.read_with(piece, Runs::unpack).expect("it is there");
                }
                assert_eq!(numbers, expected, "{width} bits without vectors");
                assert!(runs.read(&mut [0]).is_err(), "{width} bits");
            }
        }
    }

    #[test]
    fn last_run_may_be_cut_short_but_no_number_is_made_up() {
        let bytes = packed(&[1, 2, 3, 4, 5, 6, 7, 8], 4);
        assert_eq!(read(&bytes[..3], 4, 4).expect("it is there"), [1, 2, 3, 4]);
        assert!(read(&bytes[..3], 4, 5).is_err());
        for (bytes, width) in [(&[2][..], 8), (&[0xFF; 9], 1), (&[0; 9], 1), (&[2; 9], 33)] {
            assert!(read(bytes, width, 1).is_err(), "{bytes:?} of {width} bits");
        }
    }

    #[test]
    fn numbers_are_passed_only_if_all_of_them_are_the_given_one() {
        let mut runs = Runs::new(Bytes::from_static(&[20, 1, 4, 0]), 1).expect("a valid width");
        let asked = [(0, 1), (1, 11), (1, 7), (1, 3), (1, 1), (0, 2)];
        let passed = asked.map(|(number, count)| runs.pass_repeated(number, count).ok());
        assert_eq!(passed, [false, false, true, true, false, true].map(Some));
    }
}
