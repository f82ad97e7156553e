//! Where the row groups of a file are, and how splits divide them.
//!
//! A split is a range of bytes. The rows of a group count as if they were spread evenly over its
//! bytes. So a group can be cut anywhere, and each row belongs to exactly one split.

use std::ops::Range;

/// Rows that are stored together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowGroup {
    bytes: Range<u64>,
    rows: u64,
}

impl RowGroup {
    /// Locates a group by the offsets and lengths of its columns. If damaged metadata puts it past
    /// the end of the file, it is placed in the file's last byte.
    #[must_use]
    pub fn new(chunks: &[(u64, u64)], rows: u64, file_bytes: u64) -> Self {
        let ends = chunks.iter().map(|it| it.0.saturating_add(it.1));
        let end = ends.max().unwrap_or(0).min(file_bytes);
        let start = chunks.iter().map(|it| it.0).min().unwrap_or(0);
        let bytes = start.min(end.saturating_sub(1))..end;
        Self { bytes, rows }
    }

    /// Returns how many of its rows are before an offset of the file.
    pub(super) fn rows_before(&self, offset: u64) -> u64 {
        let Range { start, end } = self.bytes;
        if offset <= start {
            return 0;
        }
        if offset >= end {
            return self.rows;
        }
        let rows = u128::from(self.rows) * u128::from(offset - start) / u128::from(end - start);
        u64::try_from(rows).unwrap_or(self.rows)
    }

    /// Returns which of its rows belong to a split.
    pub(super) fn rows_in(&self, split: &Range<u64>) -> Range<u64> {
        self.rows_before(split.start)..self.rows_before(split.end)
    }

    /// Returns how many splits of about this size the group is cut into.
    fn pieces(&self, split_bytes: u64) -> u64 {
        let bytes = self.bytes.end - self.bytes.start;
        let is_more = bytes % split_bytes > split_bytes / 2;
        (bytes / split_bytes + u64::from(is_more)).min(self.rows)
    }
}

/// Returns where a file is cut into splits of about this size: where row groups begin, and within
/// large ones.
pub(super) fn cuts(mut groups: Vec<RowGroup>, split_bytes: u64) -> Vec<u64> {
    groups.sort_unstable_by_key(|group| group.bytes.start);
    let split_bytes = split_bytes.max(1);
    let (mut cuts, mut before) = (Vec::new(), 0);
    for (number, group) in groups.iter().enumerate() {
        let Range { start, end } = group.bytes;
        if number > 0 && start.saturating_sub(before) >= split_bytes {
            cuts.push(start);
            before = start;
        }
        let pieces = group.pieces(split_bytes);
        for piece in 1..pieces {
            before = start + (end - start) / pieces * piece;
            cuts.push(before);
        }
    }
    // Groups overlap only in files that are damaged.
    cuts.sort_unstable();
    cuts.dedup();
    cuts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(bytes: Range<u64>, rows: u64) -> RowGroup {
        RowGroup { bytes, rows }
    }

    #[test]
    fn each_row_belongs_to_one_split_wherever_a_group_is_cut() {
        let groups = [group(4..904, 7), group(904..905, 3), group(950..2_000, 1)];
        for split_bytes in [1, 3, 100, 450, 901, 5_000] {
            let ends = cuts(groups.to_vec(), split_bytes).into_iter();
            let (mut start, mut found) = (0, [0; 3]);
            for end in ends.chain([2_010]) {
                assert!(start < end, "{split_bytes}");
                for (found, group) in found.iter_mut().zip(&groups) {
                    let rows = group.rows_in(&(start..end));
                    assert_eq!(rows.start, *found, "{split_bytes}");
                    *found = rows.end;
                }
                start = end;
            }
            assert_eq!(found, [7, 3, 1], "{split_bytes}");
        }
    }

    #[test]
    fn large_groups_are_cut_evenly_and_small_ones_stay_whole() {
        let large = vec![group(4..1_004, 500)];
        assert_eq!(cuts(large.clone(), 250), [254, 504, 754]);
        assert_eq!(cuts(large.clone(), 600), [504]);
        assert!(cuts(large, 700).is_empty());
        let small = (0..6).map(|number| group(number * 100..number * 100 + 100, 9));
        assert_eq!(cuts(small.collect(), 200), [200, 400]);
    }
}
