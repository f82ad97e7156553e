//! Adds the stages that collect keys once, where many tasks would each collect the same.

use std::collections::BTreeMap;

use vivat_shared::limits::STAGES_MAX;

use super::set::KeySet;
use super::{KeyFilter, StoredSet};
use crate::leaf::no_rows;
use crate::source::Scan;
use crate::stages::{Division, Node, Role, Stage, insert};
use crate::tuning::Tuning;

/// The sets of earlier stages: by the stage and the column of their keys, and the size of the scan
/// that they were made for.
type KnownSets = BTreeMap<(u32, usize, u64), StoredSet>;

/// Puts a stage before each one whose scans need the keys of an earlier stage in many tasks.
pub(in crate::stages) fn add_stages(stages: &mut Vec<Stage>, tuning: Tuning) {
    let (mut known, mut number) = (KnownSets::new(), 0);
    while let Some(stage) = stages.get(number as usize) {
        // One more stage may write the files of a table.
        if !tuning.is_worth_a_stage(stage.tasks_max(tuning)) || stages.len() + 1 >= STAGES_MAX {
            number += 1;
            continue;
        }
        let (mut root, mut wanted) = (stage.root.clone(), BTreeMap::new());
        let broadcasts = broadcasts(&root);
        each_scan(&mut root, &mut |filters| {
            filters.retain(|filter| {
                key(filter, &broadcasts).is_none() || may_pay(filter, stages, tuning)
            });
            for filter in filters {
                if let Some(key) = key(filter, &broadcasts).filter(|key| !known.contains_key(key)) {
                    wanted.insert(key, filter.clone());
                }
            }
        });
        stages[number as usize].root = root;

        for (source, column, _) in wanted.keys() {
            let source = &mut stages[*source as usize];
            if matches!(source.division, Division::Hash(..)) {
                source.listed_keys.insert(*column);
            }
        }
        if !wanted.is_empty() {
            known.extend(wanted.keys().zip(0..).map(|(key, part)| {
                (
                    *key,
                    StoredSet {
                        stage: number,
                        part,
                    },
                )
            }));
            let mut collecting = Node::leaf(&no_rows(KeySet::schema()), Role::KeySets);
            collecting.key_filters = wanted.into_values().collect();
            insert(stages, number, Stage::new(collecting));
            number += 1;
        }
        each_scan(&mut stages[number as usize].root, &mut |filters| {
            for filter in filters {
                filter.stored = key(filter, &broadcasts)
                    .and_then(|key| known.get(&key))
                    .copied();
            }
        });
        number += 1;
    }
}

/// Returns what tells the set of a filter from others. Returns `None` if the task has these keys
/// anyway, from a broadcast or a small table.
fn key(filter: &KeyFilter, broadcasts: &[u32]) -> Option<(u32, usize, u64)> {
    let stage = filter
        .source
        .node
        .role
        .stage()
        .filter(|stage| !broadcasts.contains(stage))?;
    Some((stage, filter.source.column, filter.scan_bytes))
}

/// Returns the stages of which each task of a node reads all rows.
fn broadcasts(node: &Node) -> Vec<u32> {
    let mut stages: Vec<u32> = node.children.iter().flat_map(broadcasts).collect();
    if let Role::Whole(stage) = node.role {
        stages.push(stage);
    }
    stages
}

/// Returns false for all keys of a large table. They would cost a stage, and drop nothing. Nor
/// does a short scan wait for the keys of larger tables: it can run beside them instead.
fn may_pay(filter: &KeyFilter, stages: &[Stage], tuning: Tuning) -> bool {
    let (source, scan_bytes) = (&filter.source, filter.scan_bytes);
    let source_bytes = table_bytes(&source.node, stages);
    if tuning.is_short_scan(scan_bytes) && source_bytes > scan_bytes {
        return false;
    }
    source.is_reduced || source_bytes <= source.bytes_max(scan_bytes)
}

/// Returns the size of the tables from which the rows of a node come.
fn table_bytes(node: &Node, stages: &[Stage]) -> u64 {
    if let Some(stage) = node.role.stage() {
        return table_bytes(&stages[stage as usize].root, stages);
    }
    let below = node.children.iter().map(|child| table_bytes(child, stages));
    Scan::from_plan(&node.plan).map_or_else(|| below.sum(), Scan::bytes)
}

/// Passes the filters of each scan to `visit`, also of the small tables that are their sources.
fn each_scan(node: &mut Node, visit: &mut dyn FnMut(&mut Vec<KeyFilter>)) {
    visit(&mut node.key_filters);
    for filter in &mut node.key_filters {
        each_scan(&mut filter.source.node, visit);
    }
    for child in &mut node.children {
        each_scan(child, visit);
    }
}
