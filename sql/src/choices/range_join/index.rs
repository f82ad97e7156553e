//! A k-d tree that finds the rows whose `N` keys are all at most some limits.
//!
//! Each node knows the least and the greatest keys of its rows. A search skips a node or takes all
//! of it if these decide, and descends otherwise. Nodes are split at the median, so neither skew
//! nor a very long interval unbalances the tree. This module knows nothing of SQL.

use std::array;
use std::ops::Range;

use super::keys::{Key, NULL};

const LEAF_ROWS_MAX: usize = 8;
/// So many pairs of rows tell whether two keys are the ends of a range.
const SAMPLED_PAIRS: usize = 64;
/// The ends of a range split the tree so many times, before every key has a turn.
const RANGE_TURNS: usize = 4;

pub(super) struct Index<const N: usize> {
    /// The keys of the rows, by their position in the tree.
    keys: Vec<[Key; N]>,
    /// In preorder, so the first child of a node follows it.
    nodes: Vec<Node<N>>,
}

struct Node<const N: usize> {
    least: [Key; N],
    greatest: [Key; N],
    positions: Range<u32>,
    /// The first node that is not below this one.
    next: usize,
}

/// Where a search goes on.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Cursor {
    node: usize,
    position: u32,
}

impl<const N: usize> Index<N> {
    /// Returns the index, and the number of the row at each of its positions.
    pub(super) fn new(keys: Vec<[Key; N]>) -> (Self, Vec<u32>) {
        let turns = splitting_keys(&keys);
        let mut rows: Vec<([Key; N], u32)> = keys.into_iter().zip(0..).collect();
        let mut index = Self {
            keys: Vec::with_capacity(rows.len()),
            nodes: Vec::new(),
        };
        index.add_node(&mut rows, &turns, 0);
        (index, rows.iter().map(|(_, row)| *row).collect())
    }

    pub(super) fn len(&self) -> u32 {
        u32::try_from(self.keys.len()).expect("an index has at most a gibibyte")
    }

    fn add_node(&mut self, rows: &mut [([Key; N], u32)], turns: &[usize], depth: usize) {
        let (node, start) = (self.nodes.len(), self.len());
        self.nodes.push(Node {
            least: [0; N],
            greatest: [0; N],
            positions: start..start,
            next: node,
        });
        if rows.len() <= LEAF_ROWS_MAX {
            self.keys.extend(rows.iter().map(|(keys, _)| keys));
        } else {
            let (key, middle) = (turns[depth % turns.len()], rows.len() / 2);
            // The other keys break ties, so that a constant key wastes no turn.
            rows.select_nth_unstable_by(middle, |(one, _), (other, _)| {
                one[key].cmp(&other[key]).then_with(|| one.cmp(other))
            });
            let (lower, upper) = rows.split_at_mut(middle);
            self.add_node(lower, turns, depth + 1);
            self.add_node(upper, turns, depth + 1);
        }
        self.nodes[node].positions.end = self.len();
        self.nodes[node].next = self.nodes.len();
        self.update_extremes(node);
    }

    fn children(&self, node: usize) -> Option<[usize; 2]> {
        (self.nodes[node].next > node + 1).then(|| [node + 1, self.nodes[node + 1].next])
    }

    fn update_extremes(&mut self, node: usize) {
        let (mut least, mut greatest) = ([Key::MAX; N], [Key::MIN; N]);
        let mut include = |keys: &[Key; N]| {
            least = array::from_fn(|key| least[key].min(keys[key]));
            greatest = array::from_fn(|key| greatest[key].max(keys[key]));
        };
        if let Some(children) = self.children(node) {
            for child in children {
                include(&self.nodes[child].least);
                include(&self.nodes[child].greatest);
            }
        } else {
            for position in self.nodes[node].positions.clone() {
                include(&self.keys[position as usize]);
            }
        }
        self.nodes[node].least = least;
        self.nodes[node].greatest = greatest;
    }

    /// Gives a row the keys of nulls, so that later searches pass it by.
    pub(super) fn hide(&mut self, position: u32) {
        self.keys[position as usize] = [NULL; N];
        self.update_path(0, position);
    }

    fn update_path(&mut self, node: usize, position: u32) {
        if let Some([lower, upper]) = self.children(node) {
            let is_lower = self.nodes[lower].positions.contains(&position);
            self.update_path(if is_lower { lower } else { upper }, position);
        }
        self.update_extremes(node);
    }

    /// Appends the positions of the rows within the limits to `found`. Stops when it has added
    /// `wanted` of them, or a few more. Returns where to go on, or `None` at the end.
    pub(super) fn search(
        &self,
        limits: &[Key; N],
        mut cursor: Cursor,
        wanted: usize,
        found: &mut Vec<u32>,
    ) -> Option<Cursor> {
        let full = found.len() + wanted;
        while found.len() < full {
            let node = self.nodes.get(cursor.node)?;
            if !is_within(&node.least, limits) {
                cursor.node = node.next;
                continue;
            }
            let mut rest = node.positions.start.max(cursor.position)..node.positions.end;
            if is_within(&node.greatest, limits) {
                let room = u32::try_from(full - found.len()).unwrap_or(u32::MAX);
                if rest.len() > room as usize {
                    rest.end = rest.start + room;
                    cursor.position = rest.end;
                } else {
                    cursor.node = node.next;
                }
                found.extend(rest);
            } else {
                cursor.node += 1;
                let is_leaf = cursor.node == node.next;
                if is_leaf {
                    found.extend(rest.filter(|at| is_within(&self.keys[*at as usize], limits)));
                }
            }
        }
        Some(cursor)
    }
}

/// Compares all keys, because a branch for each would often be mispredicted.
fn is_within<const N: usize>(keys: &[Key; N], limits: &[Key; N]) -> bool {
    let mut is_within = true;
    for (key, limit) in keys.iter().zip(limits) {
        is_within &= key <= limit;
    }
    is_within
}

/// Returns the keys by which the levels of the tree are split, in turn.
///
/// In `a.t between b.t - 5 and b.t + 5 and a.id < b.id`, the range excludes nearly all rows, and
/// the last inequality only half of them. So the ends of ranges get most turns.
fn splitting_keys<const N: usize>(rows: &[[Key; N]]) -> Vec<usize> {
    let ends: Vec<usize> = (0..N)
        .filter(|key| (0..N).any(|other| are_opposed(rows, [*key, other])))
        .collect();
    ends.repeat(RANGE_TURNS).into_iter().chain(0..N).collect()
}

/// Returns true if one key mostly falls where the other rises, as the two ends of a range do.
fn are_opposed<const N: usize>(rows: &[[Key; N]], keys: [usize; 2]) -> bool {
    let (firsts, seconds) = rows.split_at(rows.len() / 2);
    let pairs = firsts.iter().zip(seconds.iter().rev());
    let (mut opposed, mut alike) = (0, 0);
    for (first, second) in pairs.step_by(firsts.len() / SAMPLED_PAIRS + 1) {
        let [one, other] = keys.map(|key| first[key].cmp(&second[key]));
        opposed += usize::from(one.is_ne() && one == other.reverse());
        alike += usize::from(one.is_ne() && one == other);
    }
    opposed > 3 * alike
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns intervals of length 10, with a very long one among every thousand.
    fn intervals() -> Vec<[Key; 2]> {
        (0..10_000)
            .map(|row| {
                let start = row * 7_919 % 10_000;
                [start, -start - if row % 1_000 == 0 { 1 << 40 } else { 10 }]
            })
            .collect()
    }

    #[test]
    fn search_in_steps_finds_each_row_once_while_found_rows_are_hidden() {
        let keys = intervals();
        for wanted in [1, 5, 100] {
            let (mut index, rows) = Index::new(keys.clone());
            let (mut found, mut cursor) = (Vec::new(), Some(Cursor::default()));
            while let Some(from) = cursor {
                let before = found.len();
                cursor = index.search(&[5_000, -4_000], from, wanted, &mut found);
                assert!(found.len() - before < wanted + LEAF_ROWS_MAX);
                found.last().into_iter().for_each(|last| index.hide(*last));
            }
            let mut found: Vec<_> = found.iter().map(|at| rows[*at as usize] as usize).collect();
            found.sort_unstable();
            let expected =
                (0..keys.len()).filter(|row| keys[*row][0] <= 5_000 && -keys[*row][1] >= 4_000);
            assert_eq!(found, expected.collect::<Vec<_>>());
        }
    }

    #[test]
    fn point_enters_few_nodes_although_some_intervals_are_very_long() {
        let (index, _) = Index::new(intervals());
        for point in [0, 3_333, 9_999] {
            let nodes = index.nodes.iter();
            let entered = nodes.filter(|node| is_within(&node.least, &[point, -point]));
            assert!(entered.count() < index.nodes.len() / 25);
        }
    }
}
