//! Finds the fields of a few columns without locating every comma.

/// How many commas to find from the start of a record, and how many from its end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FewCommas {
    pub front: usize,
    pub back: usize,
}

impl FewCommas {
    /// Returns the fewest commas that are enough for the `wanted` columns, which are sorted.
    /// Returns `None` if that is more than half of all: one pass then finds them faster.
    pub(super) fn new(wanted: &[usize], columns: usize) -> Option<Self> {
        let ways = (0..=wanted.len()).map(|cut| {
            let (first, last) = wanted.split_at(cut);
            Self {
                front: first.last().map_or(0, |column| column + 1),
                back: last
                    .first()
                    .map_or(0, |column| columns.saturating_sub(*column)),
            }
        });
        let fewest = ways.min_by_key(|way| way.front + way.back)?;
        let commas = columns.saturating_sub(1);
        (fewest.front + fewest.back <= commas / 2).then_some(fewest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_commas_at_both_ends_are_looked_for() {
        let few = |front, back| Some(FewCommas { front, back });
        for (wanted, columns, expected) in [
            (&[1, 24][..], 26, few(2, 2)),
            (&[0], 3, few(1, 0)),
            (&[25], 26, few(0, 1)),
            (&[], 1, few(0, 0)),
            (&[0], 1, None),
            (&[13], 26, None),
            (&[0, 1], 2, None),
        ] {
            assert_eq!(FewCommas::new(wanted, columns), expected, "{wanted:?}");
        }
    }
}
