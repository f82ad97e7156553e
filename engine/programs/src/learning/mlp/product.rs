//! Products of matrices with padded rows, computed tile by tile. Every element is one chain of
//! fused multiply-adds, in ascending order of the inner index, however wide a processor's vectors
//! are.
//!
//! Arrays are filled in plain loops. Functions that build arrays from closures are not always
//! inlined, and spilling a tile to memory costs more than the arithmetic.

use pulp::{Simd, WithSimd};

/// Rows of a tile, and vectors in each row. The sums of such a tile fit the registers of every
/// processor.
const TILE_ROWS: usize = 4;
const TILE_VECTORS: usize = 3;
/// Processors with eight lanes have twice as many registers, so their tiles can be wider.
const LANES_MAX: usize = 8;

/// Computes `out[i][j] += a[i][k] * b[k][j]`. Slices come with the length of their rows. The rows
/// of `b` are as long as those of `out`; `a` may have more columns than `b` has rows.
pub(super) struct Product<'t> {
    pub(super) a: (&'t [f64], usize),
    pub(super) b: &'t [f64],
    /// If given, each row of `out` starts with this row instead of its present content.
    pub(super) start: Option<&'t [f64]>,
    pub(super) out: (&'t mut [f64], usize),
}

impl WithSimd for Product<'_> {
    type Output = ();

    #[inline(always)]
    fn with_simd<S: Simd>(self, simd: S) {
        let (a, length) = self.a;
        let (out, stride) = self.out;
        let depth = self.b.len() / stride;
        let mut tiles = out.chunks_exact_mut(TILE_ROWS * stride);
        let mut first = 0;
        for out in &mut tiles {
            let row = |number: usize| a[(first + number) * length..][..depth].iter();
            let rows = row(0).zip(row(1)).zip(row(2)).zip(row(3));
            let factors = rows.map(|(((a, b), c), d)| [*a, *b, *c, *d]);
            strip(simd, factors, self.b, stride, self.start, out);
            first += TILE_ROWS;
        }
        for out in tiles.into_remainder().chunks_exact_mut(stride) {
            let row = a[first * length..][..depth].iter();
            strip(simd, row.map(|a| [*a]), self.b, stride, self.start, out);
            first += 1;
        }
    }
}

/// Computes `out[i][j] += a[k][i] * b[k][j]`.
pub(super) struct TurnedProduct<'t> {
    pub(super) a: (&'t [f64], usize),
    pub(super) b: &'t [f64],
    pub(super) out: (&'t mut [f64], usize),
}

impl WithSimd for TurnedProduct<'_> {
    type Output = ();

    #[inline(always)]
    fn with_simd<S: Simd>(self, simd: S) {
        let (a, length) = self.a;
        let (out, stride) = self.out;
        let mut tiles = out.chunks_exact_mut(TILE_ROWS * stride);
        let mut first = 0;
        for out in &mut tiles {
            let factors = down::<TILE_ROWS>(a, length, first);
            strip(simd, factors, self.b, stride, None, out);
            first += TILE_ROWS;
        }
        for out in tiles.into_remainder().chunks_exact_mut(stride) {
            strip(simd, down::<1>(a, length, first), self.b, stride, None, out);
            first += 1;
        }
    }
}

/// Returns `R` columns of `a`, beginning with `first`, row by row.
#[inline(always)]
fn down<const R: usize>(
    a: &[f64],
    length: usize,
    first: usize,
) -> impl Iterator<Item = [f64; R]> + Clone {
    a.chunks_exact(length)
        .map_while(move |row| row[first..].first_chunk::<R>().copied())
}

/// Computes `R` rows of a product, tile by tile.
#[inline(always)]
fn strip<S: Simd, const R: usize>(
    simd: S,
    factors: impl Iterator<Item = [f64; R]> + Clone,
    b: &[f64],
    stride: usize,
    start: Option<&[f64]>,
    out: &mut [f64],
) {
    let lanes = S::F64_LANES;
    let mut at = 0;
    while lanes == LANES_MAX && at + 4 * lanes <= stride {
        tile::<S, R, 4>(simd, factors.clone(), b, stride, at, start, out);
        at += 4 * lanes;
    }
    while at + TILE_VECTORS * lanes <= stride {
        tile::<S, R, TILE_VECTORS>(simd, factors.clone(), b, stride, at, start, out);
        at += TILE_VECTORS * lanes;
    }
    while at + 2 * lanes <= stride {
        tile::<S, R, 2>(simd, factors.clone(), b, stride, at, start, out);
        at += 2 * lanes;
    }
    while at + lanes <= stride {
        tile::<S, R, 1>(simd, factors.clone(), b, stride, at, start, out);
        at += lanes;
    }
}

/// Computes a tile of a product in registers.
#[inline(always)]
fn tile<S: Simd, const R: usize, const W: usize>(
    simd: S,
    factors: impl Iterator<Item = [f64; R]>,
    b: &[f64],
    stride: usize,
    at: usize,
    start: Option<&[f64]>,
    out: &mut [f64],
) {
    let width = W * S::F64_LANES;
    let mut sums = [[simd.splat_f64s(0.0); W]; R];
    // These loops must have a constant length. Otherwise the sums go through the stack, which costs
    // a fifth of the time.
    for (row, sums) in sums.iter_mut().enumerate() {
        let first = start.unwrap_or(&out[row * stride..]);
        let (vectors, _) = S::as_simd_f64s(&first[at..][..width]);
        for (index, sum) in sums.iter_mut().enumerate() {
            *sum = vectors[index];
        }
    }
    for (line, factors) in b.chunks_exact(stride).zip(factors) {
        let (vectors, _) = S::as_simd_f64s(&line[at..at + width]);
        for (sums, factor) in sums.iter_mut().zip(factors) {
            let factor = simd.splat_f64s(factor);
            for (sum, vector) in sums.iter_mut().zip(vectors) {
                *sum = simd.mul_add_f64s(factor, *vector, *sum);
            }
        }
    }
    for (row, sums) in sums.iter().enumerate() {
        let (vectors, _) = S::as_mut_simd_f64s(&mut out[row * stride + at..][..width]);
        for (index, sum) in sums.iter().enumerate() {
            vectors[index] = *sum;
        }
    }
}

#[cfg(test)]
mod tests {
    use pulp::Arch;

    use super::*;

    #[test]
    fn product_of_any_shape_is_a_chain_of_fused_steps() {
        for (rows, depth, columns) in [(1, 1, 8), (4, 3, 24), (7, 17, 32), (33, 5, 40), (6, 2, 56)]
        {
            let number = |index: usize| (index % 23) as f64 / 7.0 - 1.1;
            let a: Vec<f64> = (0..rows * depth).map(number).collect();
            let b: Vec<f64> = (0..depth * columns).map(|at| number(at + 5)).collect();
            let start: Vec<f64> = (0..columns).map(|at| number(at + 9)).collect();
            let mut expected = start.repeat(rows);
            for (at, sum) in expected.iter_mut().enumerate() {
                for k in 0..depth {
                    *sum = a[at / columns * depth + k].mul_add(b[k * columns + at % columns], *sum);
                }
            }
            let mut found = vec![0.25; rows * columns];
            Arch::new().dispatch(Product {
                a: (&a, depth),
                b: &b,
                start: Some(&start),
                out: (&mut found, columns),
            });
            assert_eq!(found, expected);
            let turned: Vec<f64> = (0..depth * rows)
                .map(|at| a[at % rows * depth + at / rows])
                .collect();
            let mut found = start.repeat(rows);
            Arch::new().dispatch(TurnedProduct {
                a: (&turned, rows),
                b: &b,
                out: (&mut found, columns),
            });
            assert_eq!(found, expected);
        }
    }
}
