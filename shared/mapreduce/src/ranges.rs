//! Partitions by range: every key of a partition sorts before every key of the next one, so the
//! concatenated parts are sorted.
//!
//! The cut points are sent as a broadcast and searched in place. Making [`Ranges`] from the bytes
//! is free, so a partitioner does it for every key. A task checks the bytes once when it starts,
//! see [`Ranges::check`].

use std::hint::select_unpredictable;

use crate::key::DecodeError;

/// The first bytes of an encoded set of cut points.
const MAGIC: [u8; 4] = *b"cut1";
/// Length of the magic and the number of cuts.
const HEADER_BYTES: usize = 8;
/// Length of the entry of each cut: its first eight bytes, and the offset at which the cut ends.
const HEAD_BYTES: usize = 12;

/// Cut points in order. The number of a key's partition is the number of cuts that are not greater
/// than the key.
///
/// ```
/// use vivat_mapreduce::Ranges;
///
/// let bytes = Ranges::encode([&b"cat"[..], b"dog"]);
/// let ranges = Ranges::check(&bytes).unwrap();
/// assert_eq!(ranges.partition(b"ant"), 0);
/// assert_eq!(ranges.partition(b"cat"), 1);
/// assert_eq!(ranges.partition(b"eel"), 2);
/// ```
#[derive(Debug, Clone, Copy)]
pub struct Ranges<'b> {
    heads: &'b [u8],
    keys: &'b [u8],
}

impl<'b> Ranges<'b> {
    /// Encodes cuts, which must be in ascending order; equal neighbours are allowed.
    pub fn encode<'k>(cuts: impl IntoIterator<Item = &'k [u8]>) -> Vec<u8> {
        let mut heads = Vec::new();
        let mut keys = Vec::new();
        let mut count: u32 = 0;
        for cut in cuts {
            keys.extend_from_slice(cut);
            heads.extend_from_slice(&prefix(cut).to_be_bytes());
            let end = u32::try_from(keys.len()).unwrap_or(u32::MAX);
            heads.extend_from_slice(&end.to_le_bytes());
            count += 1;
        }
        let mut bytes = Vec::with_capacity(HEADER_BYTES + heads.len() + keys.len());
        bytes.extend_from_slice(&MAGIC);
        bytes.extend_from_slice(&count.to_le_bytes());
        bytes.extend_from_slice(&heads);
        bytes.extend_from_slice(&keys);
        bytes
    }

    /// Reads cut points that have been checked before. If the bytes are invalid there are no cuts,
    /// and every key belongs to partition 0.
    #[inline]
    #[must_use]
    pub fn of(bytes: &'b [u8]) -> Self {
        Self::open(bytes).unwrap_or(Self {
            heads: &[],
            keys: &[],
        })
    }

    /// Reads and checks cut points.
    ///
    /// # Errors
    ///
    /// Returns an error if the bytes are not a set of cut points, or the cuts are not in order.
    pub fn check(bytes: &'b [u8]) -> Result<Self, DecodeError> {
        let fail = || DecodeError::new("set of cut points", bytes);
        let ranges = Self::open(bytes).ok_or_else(fail)?;
        let mut start = 0;
        let mut before: Option<&[u8]> = None;
        for (index, head) in ranges.heads.as_chunks::<HEAD_BYTES>().0.iter().enumerate() {
            let end = ranges.end(index);
            let key = ranges.keys.get(start..end).ok_or_else(fail)?;
            if head[..8] != prefix(key).to_be_bytes() || before.is_some_and(|before| before > key) {
                return Err(fail());
            }
            (start, before) = (end, Some(key));
        }
        if start == ranges.keys.len() {
            Ok(ranges)
        } else {
            Err(fail())
        }
    }

    /// Returns the number of cuts, which is one less than the number of partitions.
    #[must_use]
    pub fn cuts(&self) -> usize {
        self.heads.len() / HEAD_BYTES
    }

    /// Returns the partition of a key.
    #[inline]
    #[must_use]
    pub fn partition(&self, key: &[u8]) -> u32 {
        let wanted = prefix(key);
        let (mut low, mut high) = (0, self.cuts());
        while low < high {
            let middle = low.midpoint(high);
            let is_not_above = match self.prefix(middle) {
                prefix if prefix == wanted => self.cut(middle) <= key,
                prefix => prefix < wanted,
            };
            // Keys come in random order, so a branch would be mispredicted half of the time.
            (low, high) = select_unpredictable(is_not_above, (middle + 1, high), (low, middle));
        }
        u32::try_from(low).unwrap_or(u32::MAX)
    }

    /// Returns the partition of a key if the records of a frequent key may be spread. A key that is
    /// a cut may lie on either side of it. `split` of `splits` decides on which, so later splits
    /// never choose earlier partitions, and records with equal keys stay in the order of the input.
    ///
    /// ```
    /// use vivat_mapreduce::Ranges;
    ///
    /// let bytes = Ranges::encode([&b"cat"[..], b"cat", b"dog"]);
    /// let ranges = Ranges::check(&bytes).unwrap();
    /// assert_eq!([0, 1, 2, 3].map(|split| ranges.spread(b"cat", split, 4)), [0, 1, 1, 2]);
    /// assert_eq!([0, 1, 2, 3].map(|split| ranges.spread(b"cow", split, 4)), [2; 4]);
    /// ```
    #[inline]
    #[must_use]
    pub fn spread(&self, key: &[u8], split: u32, splits: u32) -> u32 {
        let last = self.partition(key);
        let is_cut = |index: u32| self.cut(index as usize) == key;
        if last == 0 || !is_cut(last - 1) {
            return last;
        }
        let (mut first, mut high) = (0, last - 1);
        while first < high {
            let middle = first.midpoint(high);
            match is_cut(middle) {
                true => high = middle,
                false => first = middle + 1,
            }
        }
        // The first and the last partition have other keys, too, so they get half a share each.
        let (cuts, splits) = (u64::from(last - first), u64::from(splits.max(1)));
        let later = (cuts * (2 * u64::from(split) + 1) + splits) / (2 * splits);
        u32::try_from(u64::from(first) + later).map_or(last, |found| found.min(last))
    }

    #[inline]
    fn open(bytes: &'b [u8]) -> Option<Self> {
        let (header, rest) = bytes.split_at_checked(HEADER_BYTES)?;
        let (magic, count) = header.split_first_chunk::<4>()?;
        let count = u32::from_le_bytes(*count.first_chunk::<4>()?) as usize;
        let (heads, keys) = rest.split_at_checked(count.checked_mul(HEAD_BYTES)?)?;
        (*magic == MAGIC).then_some(Self { heads, keys })
    }

    #[inline]
    fn head(&self, index: usize) -> &'b [u8] {
        let at = index * HEAD_BYTES;
        self.heads.get(at..at + HEAD_BYTES).unwrap_or_default()
    }

    #[inline]
    fn prefix(&self, index: usize) -> u64 {
        let head = self.head(index).first_chunk::<8>();
        head.map_or(0, |bytes| u64::from_be_bytes(*bytes))
    }

    fn end(&self, index: usize) -> usize {
        let head = self.head(index).last_chunk::<4>();
        head.map_or(0, |bytes| u32::from_le_bytes(*bytes) as usize)
    }

    fn cut(&self, index: usize) -> &'b [u8] {
        let start = index.checked_sub(1).map_or(0, |before| self.end(before));
        self.keys.get(start..self.end(index)).unwrap_or_default()
    }
}

/// Returns the first eight bytes. They decide most comparisons without a look at the rest.
#[inline]
fn prefix(key: &[u8]) -> u64 {
    match key.first_chunk::<8>() {
        Some(bytes) => u64::from_be_bytes(*bytes),
        None => {
            let mut bytes = [0; 8];
            bytes[..key.len()].copy_from_slice(key);
            u64::from_be_bytes(bytes)
        }
    }
}
