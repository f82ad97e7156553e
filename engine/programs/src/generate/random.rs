//! Draws random ranks by weight.

use vivat_engine::program::splitmix::SplitMix64;

/// Draws ranks with Vose's alias method, in integers. There is one column of height 2^32 for each
/// rank. Its lower part stands for the rank itself, and its upper part for another rank.
pub(super) struct AliasTable {
    columns: Vec<Column>,
}

#[derive(Clone, Copy)]
struct Column {
    /// Heights below this stand for the rank itself.
    own: u32,
    other: u32,
}

impl AliasTable {
    pub(super) fn zipf(ranks: u32) -> Self {
        let weights = (1..=u64::from(ranks)).map(|rank| (1 << 40) / rank);
        let weights: Vec<u64> = weights.collect();
        let total: u128 = weights.iter().map(|&weight| u128::from(weight)).sum();
        // Heights are scaled to an average of 2^32. The rounding error is far below one in a
        // million.
        let mut heights: Vec<u64> = weights
            .iter()
            .map(|&weight| {
                let scaled = (u128::from(weight) * u128::from(ranks)) << 32;
                u64::try_from(scaled / total).unwrap_or(u64::MAX)
            })
            .collect();
        const FULL: u64 = 1 << 32;
        let full = Column {
            own: u32::MAX,
            other: 0,
        };
        let mut columns: Vec<Column> = (0..ranks)
            .map(|rank| Column {
                other: rank,
                ..full
            })
            .collect();
        let (mut low, mut high): (Vec<u32>, Vec<u32>) =
            (0..ranks).partition(|&rank| heights[rank as usize] < FULL);
        while let (Some(poor), Some(&rich)) = (low.pop(), high.last()) {
            let height = heights[poor as usize];
            columns[poor as usize] = Column {
                own: u32::try_from(height).unwrap_or(u32::MAX),
                other: rich,
            };
            let left = &mut heights[rich as usize];
            *left -= FULL - height;
            if *left < FULL {
                low.extend(high.pop());
            }
        }
        Self { columns }
    }

    #[inline]
    pub(super) fn draw(&self, random: &mut SplitMix64) -> u32 {
        let bits = random.next_u64();
        let count = self.columns.len() as u64;
        let rank = ((bits >> 32) * count) >> 32;
        let column = self.columns[usize::try_from(rank).unwrap_or(0)];
        let height = u32::try_from(bits & u64::from(u32::MAX)).unwrap_or(u32::MAX);
        if height < column.own {
            u32::try_from(rank).unwrap_or(0)
        } else {
            column.other
        }
    }
}
