//! Reads Parquet's runs of small numbers: the codes of a dictionary, and the bits that mark nulls.
//!
//! A run either repeats one number, or has groups of eight with `width` bits each.

use bytes::Bytes;
use parquet::errors::Result;

use super::damaged;

const GROUP: usize = 8;
const WIDTH_MAX: usize = 32;
/// Writing so many numbers takes less time than a branch on the length of a short run.
const SHORT_RUN: usize = 16;
/// One unaligned load has at least so many bits.
const LOADED_BITS: usize = 56;

#[derive(Debug, Clone, Copy)]
enum Run {
    Repeated(u32),
    /// Its next number has this index among those that begin at byte `start`.
    Packed {
        start: usize,
        index: usize,
    },
}

#[derive(Debug)]
pub(super) struct Runs {
    bytes: Bytes,
    width: usize,
    /// Where the header of the next run is.
    next: usize,
    run: Run,
    /// The numbers of the current run that have not been read.
    left: usize,
}

/// Returns the eight bytes from an offset on. Those after the end are 0.
#[inline]
fn load(bytes: &[u8], at: usize) -> u64 {
    let rest = bytes.get(at..).unwrap_or_default();
    match rest.first_chunk() {
        Some(word) => u64::from_le_bytes(*word),
        None => rest
            .iter()
            .rfold(0, |word, byte| word << 8 | u64::from(*byte)),
    }
}

#[inline]
#[expect(clippy::cast_possible_truncation, reason = "it has at most 32 bits")]
fn number_at(bytes: &[u8], bit: usize, width: usize) -> u32 {
    (load(bytes, bit / 8) >> (bit % 8) & ((1 << width) - 1)) as u32
}

/// Unpacks whole groups. With a constant width, all shifts and offsets are constants.
fn unpack<const WIDTH: usize>(bytes: &[u8], groups: &mut [[u32; GROUP]]) {
    let mut rest = bytes;
    for group in groups {
        // A known length lets the compiler drop the checks of all eight loads.
        match rest.get(..WIDTH + size_of::<u64>()) {
            Some(own) => *group = std::array::from_fn(|at| number_at(own, at * WIDTH, WIDTH)),
            None => *group = std::array::from_fn(|at| number_at(rest, at * WIDTH, WIDTH)),
        }
        rest = rest.get(WIDTH..).unwrap_or_default();
    }
}

type Unpack = fn(&[u8], &mut [[u32; GROUP]]);

#[rustfmt::skip]
static UNPACK: [Unpack; WIDTH_MAX + 1] = [
    unpack::<0>, unpack::<1>, unpack::<2>, unpack::<3>, unpack::<4>, unpack::<5>,
    unpack::<6>, unpack::<7>, unpack::<8>, unpack::<9>, unpack::<10>, unpack::<11>,
    unpack::<12>, unpack::<13>, unpack::<14>, unpack::<15>, unpack::<16>, unpack::<17>,
    unpack::<18>, unpack::<19>, unpack::<20>, unpack::<21>, unpack::<22>, unpack::<23>,
    unpack::<24>, unpack::<25>, unpack::<26>, unpack::<27>, unpack::<28>, unpack::<29>,
    unpack::<30>, unpack::<31>, unpack::<32>,
];

impl Runs {
    pub(super) fn new(bytes: Bytes, width: usize) -> Result<Self> {
        if width > WIDTH_MAX {
            return Err(damaged("the codes of a page have more than 32 bits"));
        }
        Ok(Self {
            bytes,
            width,
            next: 0,
            run: Run::Repeated(0),
            left: 0,
        })
    }

    /// Makes sure that the current run has a number left.
    #[inline]
    fn refill(&mut self) -> Result<()> {
        while self.left == 0 {
            let header = self.header()?;
            let (count, start) = (header >> 1, self.next);
            let room = self.bytes.len() - start;
            if header & 1 == 0 {
                let value_bytes = self.width.div_ceil(8);
                if value_bytes > room {
                    return Err(too_short());
                }
                self.run = Run::Repeated(number_at(&self.bytes, start * 8, value_bytes * 8));
                (self.left, self.next) = (count, start + value_bytes);
            } else {
                self.run = Run::Packed { start, index: 0 };
                (self.left, self.next) = (count * GROUP, start + count * self.width);
                // Some writers do not fill the last group.
                if self.next > self.bytes.len() {
                    (self.left, self.next) = (room * 8 / self.width, self.bytes.len());
                }
            }
        }
        Ok(())
    }

    #[inline]
    fn header(&mut self) -> Result<usize> {
        let mut header = 0;
        for shift in [0, 7, 14, 21, 28] {
            let byte = *self.bytes.get(self.next).ok_or_else(too_short)?;
            self.next += 1;
            header |= usize::from(byte & 0x7F) << shift;
            if byte < 0x80 {
                return Ok(header);
            }
        }
        Err(damaged("the length of a run has more than 32 bits"))
    }

    /// Passes numbers of the current run.
    #[inline]
    fn advance(&mut self, count: usize) {
        self.left -= count;
        if let Run::Packed { index, .. } = &mut self.run {
            *index += count;
        }
    }

    #[inline]
    pub(super) fn skip(&mut self, mut count: usize) -> Result<()> {
        while count > self.left {
            count -= std::mem::take(&mut self.left);
            self.refill()?;
        }
        self.advance(count);
        Ok(())
    }

    /// Skips so many numbers, and reads the one after them.
    #[inline]
    pub(super) fn after(&mut self, skipped: usize) -> Result<u32> {
        self.skip(skipped + 1)?;
        Ok(match self.run {
            Run::Repeated(number) => number,
            Run::Packed { start, index } => number_at(
                &self.bytes,
                start * 8 + (index - 1) * self.width,
                self.width,
            ),
        })
    }

    /// Fills `out` with the next numbers.
    pub(super) fn read(&mut self, mut out: &mut [u32]) -> Result<()> {
        while !out.is_empty() {
            self.refill()?;
            let mut count = self.left.min(out.len());
            match self.run {
                Run::Repeated(number) => match out.first_chunk_mut::<SHORT_RUN>() {
                    Some(first) if count <= SHORT_RUN => *first = [number; SHORT_RUN],
                    Some(_) | None => out[..count].fill(number),
                },
                Run::Packed { start, index } if index.is_multiple_of(GROUP) && count >= GROUP => {
                    count -= count % GROUP;
                    let bytes = &self.bytes[start + index / GROUP * self.width..];
                    UNPACK[self.width](bytes, out[..count].as_chunks_mut().0);
                }
                Run::Packed { start, index } => {
                    count = 1;
                    out[0] = number_at(&self.bytes, start * 8 + index * self.width, self.width);
                }
            }
            self.advance(count);
            out = &mut out[count..];
        }
        Ok(())
    }

    /// Reads so many numbers of one bit into `words`. Returns how many are 1.
    pub(super) fn read_bits(&mut self, count: usize, words: &mut Vec<u64>) -> Result<usize> {
        words.clear();
        words.resize(count / 64 + 2, 0);
        let mut done = 0;
        while done < count {
            self.refill()?;
            let step = self.left.min(count - done).min(LOADED_BITS);
            let bits = match self.run {
                Run::Repeated(bit @ 0..2) => u64::from(bit).wrapping_neg(),
                Run::Repeated(_) => return Err(damaged("a flat column has a nested level")),
                Run::Packed { start, index } => load(&self.bytes, start + index / 8) >> (index % 8),
            } & ((1 << step) - 1);
            words[done / 64] |= bits << (done % 64);
            words[done / 64 + 1] = bits >> 1 >> (63 - done % 64);
            self.advance(step);
            done += step;
        }
        Ok(words.iter().map(|word| word.count_ones() as usize).sum())
    }

    /// Passes so many numbers, if they are one run of 1. Most columns have no nulls.
    pub(super) fn skip_ones(&mut self, count: usize) -> Result<bool> {
        self.refill()?;
        let are_ones = matches!(self.run, Run::Repeated(1)) && self.left >= count;
        if are_ones {
            self.advance(count);
        }
        Ok(are_ones)
    }
}

#[cold]
fn too_short() -> parquet::errors::ParquetError {
    damaged("a page ends before its last value")
}
