//! The values that are kept for a group: one accumulator for each aggregate.
//!
//! Merging accumulators gives the same result in any order, so groups are merged as soon as they
//! are found. The only exception is `first`: it needs the input's order, which the engine
//! preserves.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use vivat_mapreduce::{DecodeError, Value};
use vivat_shared::binary;

use super::extreme::Extreme;
use crate::tables::table::exact::{Exact, spread};
use crate::tables::table::number::{Computed, Number};
use crate::tables::table::total::{Total, variance};

/// The function that is applied to a column.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Function {
    Count,
    Sum,
    Mean,
    WeightedMean,
    Min,
    Max,
    Variance,
    Deviation,
    First,
    DistinctCount,
    DistinctList,
    /// The value that this share of all values does not exceed.
    Quantile(f64),
}

/// A function, and the kind of numbers that it uses.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Measure {
    pub(super) function: Function,
    /// True for decimal numbers, false for doubles.
    pub(super) is_exact: bool,
}

/// The value of one row for one aggregate.
#[derive(Debug, Clone, Copy)]
pub(super) enum Cell<'r> {
    /// The field is missing, and is not counted.
    Missing,
    /// The field has a value, but only its presence matters.
    Present,
    /// A number and its weight.
    Double(f64, f64),
    Decimal(&'r Number, &'r Number),
    Text(&'r [u8]),
}

/// A sum of doubles or of decimal numbers.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
enum Sum {
    Doubles(Exact),
    Decimals(Total),
}

impl Sum {
    fn new(is_exact: bool) -> Self {
        match is_exact {
            true => Self::Decimals(Total::default()),
            false => Self::Doubles(Exact::default()),
        }
    }

    fn merge(&mut self, other: &Self) {
        match (self, other) {
            (Self::Doubles(a), Self::Doubles(b)) => a.merge(b),
            (Self::Decimals(a), Self::Decimals(b)) => a.merge(b),
            // Cannot happen: both were made for the same measure.
            (Self::Doubles(_), Self::Decimals(_)) | (Self::Decimals(_), Self::Doubles(_)) => {}
        }
    }

    fn heap_bytes(&self) -> usize {
        match self {
            Self::Doubles(sum) => sum.heap_bytes(),
            Self::Decimals(sum) => sum.heap_bytes(),
        }
    }

    fn answer(&self) -> Answer<'_> {
        Answer::Number(match self {
            Self::Doubles(sum) => Computed::Nearest(sum.round()),
            Self::Decimals(sum) => sum.sum(),
        })
    }

    #[expect(clippy::cast_precision_loss, reason = "no job has 2^53 records")]
    fn mean(&self, count: u64) -> Answer<'_> {
        Answer::Number(match self {
            Self::Doubles(sum) => Computed::Nearest(sum.round() / count as f64),
            Self::Decimals(sum) => sum.by_count(count),
        })
    }

    /// Returns the sum divided by the sum of the weights.
    fn by(&self, weights: &Self) -> Answer<'_> {
        let quotient = match (self, weights) {
            (Self::Decimals(sum), Self::Decimals(weights)) => sum.by(weights),
            (Self::Doubles(sum), Self::Doubles(weights)) => {
                let weights = weights.round();
                (weights != 0.0).then(|| Computed::Nearest(sum.round() / weights))
            }
            (Self::Doubles(_), Self::Decimals(_)) | (Self::Decimals(_), Self::Doubles(_)) => None,
        };
        quotient.map_or(Answer::Missing, Answer::Number)
    }

    #[expect(clippy::cast_precision_loss, reason = "no job has 2^53 records")]
    fn variance(&self, squares: &Self, count: u64) -> Computed {
        match (self, squares) {
            (Self::Decimals(sum), Self::Decimals(squares)) => variance(count, sum, squares),
            (Self::Doubles(sum), Self::Doubles(squares)) => {
                let pairs = count as f64 * (count - 1) as f64;
                Computed::Nearest(spread(count, sum, squares) / pairs)
            }
            (Self::Doubles(_), Self::Decimals(_)) | (Self::Decimals(_), Self::Doubles(_)) => {
                Computed::Nearest(f64::NAN)
            }
        }
    }
}

/// An accumulator for one aggregate.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
enum Sums {
    Count(u64),
    Sum(u64, Sum),
    Weighted(Sum, Sum),
    Min(Extreme),
    Max(Extreme),
    Squares(u64, Sum, Sum),
    First(Option<Box<[u8]>>),
    /// The texts and their total size in bytes.
    Distinct(BTreeSet<Box<[u8]>>, usize),
    /// How often each number occurs. Numbers are truncated to ten significant bits.
    Quantile(BTreeMap<u64, u64>),
}

/// Nine bits after the leading one are kept.
const CUT_BITS: u32 = 52 - 9;

/// Returns whether a quantile keeps all digits of a number.
pub(super) fn is_kept(number: f64) -> bool {
    number.to_bits().trailing_zeros() >= CUT_BITS
}

/// Truncates a number, and returns bits that sort in numeric order.
fn ordered(number: f64) -> u64 {
    let bits = (number + 0.0).to_bits() >> CUT_BITS << CUT_BITS;
    if bits >> 63 == 1 {
        !bits
    } else {
        bits | 1 << 63
    }
}

fn unordered(bits: u64) -> f64 {
    f64::from_bits(if bits >> 63 == 1 {
        bits & !(1 << 63)
    } else {
        !bits
    })
}

impl Sums {
    fn new(measure: Measure) -> Self {
        let sum = || Sum::new(measure.is_exact);
        match measure.function {
            Function::Count => Self::Count(0),
            Function::Sum | Function::Mean => Self::Sum(0, sum()),
            Function::WeightedMean => Self::Weighted(sum(), sum()),
            Function::Min => Self::Min(Extreme::None),
            Function::Max => Self::Max(Extreme::None),
            Function::Variance | Function::Deviation => Self::Squares(0, sum(), sum()),
            Function::First => Self::First(None),
            Function::DistinctCount | Function::DistinctList => Self::Distinct(BTreeSet::new(), 0),
            Function::Quantile(_) => Self::Quantile(BTreeMap::new()),
        }
    }

    #[inline]
    fn add(&mut self, cell: Cell<'_>) {
        match (self, cell) {
            (_, Cell::Missing) => {}
            (Self::Count(count), _) => *count += 1,
            (Self::Sum(count, Sum::Decimals(sum)), Cell::Decimal(number, _)) => {
                *count += 1;
                sum.add(*number);
            }
            (sums, cell) => sums.add_other(cell),
        }
    }

    /// Kept apart, so that counts and sums are inlined.
    #[inline(never)]
    fn add_other(&mut self, cell: Cell<'_>) {
        match (self, cell) {
            (Self::First(first), Cell::Text(text)) => {
                first.get_or_insert_with(|| text.into());
            }
            (Self::Distinct(texts, bytes), Cell::Text(text)) => {
                if !texts.contains(text) {
                    texts.insert(text.into());
                    *bytes += text.len();
                }
            }
            (Self::Min(least), Cell::Text(text)) => least.take_text(text, Ordering::Less),
            (Self::Max(most), Cell::Text(text)) => most.take_text(text, Ordering::Greater),
            (sums, Cell::Decimal(number, weight)) => sums.add_decimal(*number, *weight),
            (sums, Cell::Double(number, weight)) => sums.add_double(number, weight),
            // Cannot happen: the plan gives each function the kind of cell that it needs.
            (_, Cell::Missing | Cell::Present | Cell::Text(_)) => {}
        }
    }

    #[inline]
    fn add_decimal(&mut self, number: Number, weight: Number) {
        match self {
            Self::Weighted(Sum::Decimals(sum), Sum::Decimals(weights)) => {
                sum.add_product(number, weight);
                weights.add(weight);
            }
            Self::Min(least) => least.take(Extreme::Decimal(number), Ordering::Less),
            Self::Max(most) => most.take(Extreme::Decimal(number), Ordering::Greater),
            Self::Squares(count, Sum::Decimals(sum), Sum::Decimals(squares)) => {
                *count += 1;
                sum.add(number);
                squares.add_product(number, number);
            }
            _ => {}
        }
    }

    fn add_double(&mut self, number: f64, weight: f64) {
        match self {
            Self::Sum(count, Sum::Doubles(sum)) => {
                *count += 1;
                sum.add(number);
            }
            Self::Weighted(Sum::Doubles(sum), Sum::Doubles(weights)) => {
                sum.add_product(number, weight);
                weights.add(weight);
            }
            Self::Min(least) => least.take(Extreme::Double(number), Ordering::Less),
            Self::Max(most) => most.take(Extreme::Double(number), Ordering::Greater),
            Self::Squares(count, Sum::Doubles(sum), Sum::Doubles(squares)) => {
                *count += 1;
                sum.add(number);
                squares.add_product(number, number);
            }
            Self::Quantile(counts) => *counts.entry(ordered(number)).or_default() += 1,
            _ => {}
        }
    }

    /// Merges another accumulator, whose values come later in the input.
    fn merge(&mut self, other: Self) {
        match (self, other) {
            (Self::Count(a), Self::Count(b)) => *a += b,
            (Self::Sum(count, a), Self::Sum(more, b)) => {
                *count += more;
                a.merge(&b);
            }
            (Self::Weighted(a, weights), Self::Weighted(b, more)) => {
                a.merge(&b);
                weights.merge(&more);
            }
            (Self::Min(a), Self::Min(b)) => a.take(b, Ordering::Less),
            (Self::Max(a), Self::Max(b)) => a.take(b, Ordering::Greater),
            (Self::Squares(count, a, aa), Self::Squares(more, b, bb)) => {
                *count += more;
                a.merge(&b);
                aa.merge(&bb);
            }
            (Self::First(a), Self::First(b)) => {
                if a.is_none() {
                    *a = b;
                }
            }
            (Self::Distinct(a, bytes), Self::Distinct(b, _)) => {
                for text in b {
                    let text_bytes = text.len();
                    if a.insert(text) {
                        *bytes += text_bytes;
                    }
                }
            }
            (Self::Quantile(a), Self::Quantile(b)) => {
                for (number, count) in b {
                    *a.entry(number).or_default() += count;
                }
            }
            // Cannot happen: both were made for the same function.
            (_, _) => {}
        }
    }

    fn heap_bytes(&self) -> usize {
        /// Overhead of a tree for each item.
        const NODE_BYTES: usize = 32;
        match self {
            Self::Count(_) => 0,
            Self::Min(found) | Self::Max(found) => found.heap_bytes(),
            Self::Sum(_, sum) => sum.heap_bytes(),
            Self::Weighted(a, b) | Self::Squares(_, a, b) => a.heap_bytes() + b.heap_bytes(),
            Self::First(first) => first.as_ref().map_or(0, |text| text.len()),
            Self::Distinct(texts, bytes) => bytes + texts.len() * NODE_BYTES,
            Self::Quantile(counts) => counts.len() * NODE_BYTES,
        }
    }
}

/// The result of an aggregate.
#[derive(Debug, Clone)]
pub(super) enum Answer<'g> {
    Missing,
    Count(u64),
    Number(Computed),
    Text(&'g [u8]),
    Texts(&'g BTreeSet<Box<[u8]>>),
}

/// The accumulators of a group.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Group(Vec<Sums>);

impl Group {
    pub(super) fn new(measures: &[Measure]) -> Self {
        Self(measures.iter().copied().map(Sums::new).collect())
    }

    #[inline]
    pub(super) fn add<'r>(&mut self, cells: impl Iterator<Item = Cell<'r>>) {
        for (sums, cell) in self.0.iter_mut().zip(cells) {
            sums.add(cell);
        }
    }

    /// Merges another group. If `other` could not be decoded, this group becomes invalid, see
    /// [`Self::is_of`].
    pub(super) fn merge(&mut self, other: Self) {
        if other.0.len() != self.0.len() {
            self.0.clear();
        }
        for (sums, other) in self.0.iter_mut().zip(other.0) {
            sums.merge(other);
        }
    }

    /// Returns true if the group was made for these measures, and all merged groups were valid.
    pub(super) fn is_of(&self, measures: &[Measure]) -> bool {
        self.0.len() == measures.len()
    }

    pub(super) fn answer(&self, index: usize, function: Function) -> Answer<'_> {
        match &self.0[index] {
            Sums::Count(count) => Answer::Count(*count),
            Sums::Sum(0, _) => Answer::Missing,
            Sums::Sum(count, sum) if function == Function::Mean => sum.mean(*count),
            Sums::Sum(_, sum) => sum.answer(),
            Sums::Weighted(sum, weights) => sum.by(weights),
            Sums::Min(found) | Sums::Max(found) => found.answer(),
            Sums::Squares(0 | 1, ..) => Answer::Missing,
            Sums::Squares(count, sum, squares) => {
                let variance = sum.variance(squares, *count);
                Answer::Number(match function == Function::Deviation {
                    true => Computed::Nearest(variance.to_double().sqrt()),
                    false => variance,
                })
            }
            Sums::First(first) => first
                .as_ref()
                .map_or(Answer::Missing, |text| Answer::Text(text)),
            Sums::Distinct(texts, _) if function == Function::DistinctList => Answer::Texts(texts),
            Sums::Distinct(texts, _) => Answer::Count(texts.len() as u64),
            Sums::Quantile(counts) => quantile(counts, function).map_or(Answer::Missing, |found| {
                Answer::Number(Computed::Nearest(found))
            }),
        }
    }
}

/// Returns the number at the nearest rank.
#[expect(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a rank is between 1 and the count"
)]
fn quantile(counts: &BTreeMap<u64, u64>, function: Function) -> Option<f64> {
    let Function::Quantile(part) = function else {
        return None;
    };
    let count: u64 = counts.values().sum();
    let rank = ((part * count as f64).ceil() as u64).max(1);
    let mut below = 0;
    counts.iter().find_map(|(number, count)| {
        below += count;
        (below >= rank).then(|| unordered(*number))
    })
}

/// A group in one of three forms: a single row, a complete group, or encoded bytes.
#[derive(Debug, Clone, Copy)]
pub(super) enum GroupView<'a> {
    /// One row, for a group of these measures.
    Row(&'a [Measure], &'a [Cell<'a>]),
    Whole(&'a Group),
    Encoded(&'a [u8]),
}

fn write(group: &Group, out: &mut Vec<u8>) {
    // Encoding cannot fail, because all parts of a group have a known length and a `Vec` accepts
    // all bytes. If it did fail, the missing bytes would not decode.
    if postcard::to_extend(group, out).is_err() {
        out.clear();
    }
}

fn read(bytes: &[u8]) -> Option<Group> {
    binary::decode(bytes).ok()
}

impl Value for Group {
    type View<'a> = GroupView<'a>;

    fn encode(view: GroupView<'_>, out: &mut Vec<u8>) {
        match view {
            GroupView::Row(..) => write(&Self::own(view), out),
            GroupView::Whole(group) => write(group, out),
            GroupView::Encoded(bytes) => out.extend_from_slice(bytes),
        }
    }

    fn decode(bytes: &[u8]) -> Result<GroupView<'_>, DecodeError> {
        // Decoding happens once, when the group is merged. Invalid bytes are noticed there.
        Ok(GroupView::Encoded(bytes))
    }

    fn own(view: GroupView<'_>) -> Self {
        match view {
            GroupView::Row(measures, cells) => {
                let mut group = Self::new(measures);
                group.add(cells.iter().copied());
                group
            }
            GroupView::Whole(group) => group.clone(),
            GroupView::Encoded(bytes) => read(bytes).unwrap_or(Self(Vec::new())),
        }
    }

    fn view(&self) -> GroupView<'_> {
        GroupView::Whole(self)
    }

    #[inline]
    fn heap_bytes(&self) -> usize {
        let own = self.0.capacity() * size_of::<Sums>();
        own + self.0.iter().map(Sums::heap_bytes).sum::<usize>()
    }
}
