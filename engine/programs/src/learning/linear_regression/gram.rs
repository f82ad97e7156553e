//! The Gram matrix of a least-squares fit: the sum of products for every pair of columns. The first
//! column holds ones, and the last holds the target. The sums are exact, so the order of rows and
//! of merges does not matter.

use serde::{Deserialize, Serialize};
use vivat_shared::binary;

use crate::tables::table::exact::Exact;

/// The upper triangle of the matrix of products.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Gram {
    /// Number of columns: the ones, the features and the target.
    columns: usize,
    /// Number of rows that were left out because a value was missing.
    pub(super) left_out: u64,
    /// The sums row by row, each row from its diagonal on.
    sums: Vec<Exact>,
}

impl Gram {
    pub(super) fn new(columns: usize) -> Self {
        Self {
            columns,
            left_out: 0,
            sums: vec![Exact::default(); columns * (columns + 1) / 2],
        }
    }

    /// Adds a row. Its first number is 1.
    pub(super) fn add(&mut self, row: &[f64]) {
        let mut sums = self.sums.iter_mut();
        for (index, a) in row.iter().enumerate() {
            let behind = row.len() - index;
            if *a == 0.0 {
                // Skips this row of the triangle.
                sums.nth(behind - 1);
                continue;
            }
            for (b, sum) in row[index..].iter().zip(&mut sums) {
                if *b != 0.0 {
                    sum.add_product(*a, *b);
                }
            }
        }
    }

    /// Adds the sums of other rows. Returns false if the number of columns differs.
    pub(super) fn merge(&mut self, other: &Self) -> bool {
        if self.columns != other.columns || self.sums.len() != other.sums.len() {
            return false;
        }
        self.left_out += other.left_out;
        for (sum, other) in self.sums.iter_mut().zip(&other.sums) {
            sum.merge(other);
        }
        true
    }

    /// Returns the sum of the products of two columns.
    pub(super) fn get(&self, a: usize, b: usize) -> &Exact {
        let (row, column) = (a.min(b), a.max(b));
        // Each row of the triangle has one number less than the row above it.
        &self.sums[row * self.columns - row * row.saturating_sub(1) / 2 - row + column]
    }

    /// Returns the same sums, each in its canonical form.
    pub(super) fn canonical(&self) -> Self {
        Self {
            columns: self.columns,
            left_out: self.left_out,
            sums: self.sums.iter().map(Exact::canonical).collect(),
        }
    }

    pub(super) fn encode(&self) -> Option<Vec<u8>> {
        postcard::to_vec(self).ok()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (gram, rest): (Self, _) = binary::decode_prefix(bytes).ok()?;
        let triangle = gram.columns.checked_add(1)?.checked_mul(gram.columns)? / 2;
        (rest.is_empty() && gram.sums.len() == triangle).then_some(gram)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_are_those_of_products_of_columns_and_merge_to_the_same() {
        let rows = [
            [1.0, 2.0, 0.0, 5.0],
            [1.0, 0.5, 3.0, 0.0],
            [1.0, 0.0, -1.0, 2.0],
        ];
        let mut whole = Gram::new(4);
        let mut halves = [Gram::new(4), Gram::new(4)];
        for (index, row) in rows.iter().enumerate() {
            whole.add(row);
            halves[index % 2].add(row);
        }
        for a in 0..4 {
            for b in 0..4 {
                let sum: f64 = rows.iter().map(|row| row[a] * row[b]).sum();
                assert_eq!(whole.get(a, b).round(), sum, "{a} {b}");
            }
        }
        let [mut first, second] = halves;
        assert!(first.merge(&second) && !first.merge(&Gram::new(3)));
        assert_eq!(first.canonical(), whole.canonical());
        let encoded = whole.encode().expect("it can be encoded");
        assert_eq!(Gram::decode(&encoded), Some(whole));
        assert_eq!(Gram::decode(&encoded[1..]), None);
    }
}
