//! Packs small files into larger ones, and divides work among tasks. It knows only sizes, and
//! gives the same answer on every worker.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// Returns the groups of one partition's files that become one file each. Files are their numbers
/// and sizes. Neighbours stay together, so that the bounds of a new file are narrow.
pub(super) fn pack(files: &[(usize, u64)], group_bytes_max: u64) -> Vec<Vec<usize>> {
    let (mut groups, mut room) = (Vec::<Vec<usize>>::new(), 0);
    // A full group has more than half of the bytes, so the next run leaves its file alone.
    for &(number, bytes) in files
        .iter()
        .filter(|(_, bytes)| *bytes <= group_bytes_max / 2)
    {
        match groups.last_mut() {
            Some(group) if bytes <= room => group.push(number),
            Some(_) | None => {
                groups.push(vec![number]);
                room = group_bytes_max;
            }
        }
        room -= bytes;
    }
    groups.retain(|group| group.len() > 1);
    groups
}

/// Gives each item to the task that has the least so far, the most costly item first. Returns at
/// least one share.
pub(super) fn divide<T>(mut items: Vec<(u64, T)>, tasks_max: usize) -> Vec<Vec<T>> {
    let tasks = tasks_max.min(items.len()).max(1);
    let mut shares: Vec<Vec<T>> = (0..tasks).map(|_| Vec::new()).collect();
    let mut loads: BinaryHeap<_> = (0..tasks).map(|task| Reverse((0, task))).collect();

    items.sort_by_key(|(cost, _)| Reverse(*cost));
    for (cost, item) in items {
        let Reverse((load, task)) = loads.pop().expect("there is at least one task");
        shares[task].push(item);
        loads.push(Reverse((load + cost, task)));
    }
    shares
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_file_and_a_small_one_that_is_alone_are_not_compacted() {
        let files: Vec<_> = [40, 51, 40, 20, 50, 50, 10]
            .into_iter()
            .enumerate()
            .collect();
        assert_eq!(pack(&files, 100), [vec![0, 2, 3], vec![4, 5]]);
    }

    #[test]
    fn tasks_get_equal_costs_and_none_is_idle() {
        let items = vec![(1, 'a'), (5, 'b'), (2, 'c'), (2, 'd')];
        assert_eq!(divide(items.clone(), 2), [vec!['b'], vec!['c', 'd', 'a']]);
        assert_eq!(divide(items, 9).len(), 4);
        assert_eq!(divide(Vec::<(u64, char)>::new(), 9).len(), 1);
    }
}
