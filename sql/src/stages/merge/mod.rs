//! Appends the stages of a [merge](crate::merge) to those of its query.
//!
//! | Stage        | Reads                             | Writes                                    |
//! |--------------|-----------------------------------|-------------------------------------------|
//! | the query    | its inputs                        | the changes                               |
//! | `ChangeKeys` | the changes                       | their keys by hash, and their range       |
//! | `OldKeys`    | the table's files in that range   | the keys that may have changed, by hash   |
//! | `Match`      | both kinds of keys                | marks, for the tasks that have their rows |
//! | `NewRows`    | the changes and their marks       | the changes that the table gets           |
//!
//! The tasks of the last stage also rewrite the files that have marks. A mark knows a change by its
//! number in the query's output. That holds because all stages read the same output (S23).

mod deleted;
mod run;

use std::sync::Arc;

use datafusion::common::{Result, plan_err};
use vivat_shared::limits::STAGES_MAX;
use vivat_shared::stage::StageInput;

use self::deleted::Attached;
pub(crate) use self::run::MergeTask;
use super::{Division, Node, Role, Stage};
use crate::leaf::no_rows;
use crate::merge::{Marks, Merge};
use crate::tuning::Tuning;

/// The stages of the table above.
const ADDED_STAGES: usize = 4;
/// The size of its input says little of a query's rows, so keys have at least so many partitions.
const KEY_PARTITIONS_MIN: usize = 256;

/// What a stage of a merge does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub(crate) enum Phase {
    #[display("read the keys of the changes")]
    ChangeKeys,
    #[display("read the keys of the table")]
    OldKeys,
    #[display("match the keys")]
    Match,
    #[display("keep the changes that win")]
    NewRows,
}

/// A merge, and the numbers of the stages whose outputs it reads.
#[derive(Debug)]
pub(crate) struct MergeStages {
    pub(crate) merge: Arc<Merge>,
    changes: u32,
    /// Its output has one more partition than `key_partitions`, for the range of the keys.
    change_keys: u32,
    /// `None` if the job creates the table.
    old_keys: Option<u32>,
    /// Its output has a partition for each of `change_tasks`, and then one for each share of files.
    marks: u32,
    /// The first of the partitions after those, which have no marks.
    attached_partition: usize,
    change_tasks: usize,
    key_partitions: usize,
}

impl MergeStages {
    pub(super) fn append(merge: Merge, stages: &mut Vec<Stage>, tuning: Tuning) -> Result<Self> {
        if stages.len() + ADDED_STAGES > STAGES_MAX {
            return plan_err!("the query has too many stages for a merge: save its rows first");
        }
        let changes = last_number(stages);
        let query = &stages[changes as usize];
        let change_tasks = query.tasks_max(tuning) as usize;
        let file_tasks = merge.old.as_ref().map_or(0, |old| old.shares.len());
        let key_partitions = KEY_PARTITIONS_MIN.max(tuning.partitions as usize);

        let row_columns = no_rows(query.root.plan.schema());
        let key_columns = no_rows(merge.keys.schema.clone());
        let mark_columns = no_rows(Marks::schema());
        let mut push = |(phase, tasks), columns, inputs: Vec<Role>, division| {
            let inputs = inputs.into_iter().map(|role| Node::leaf(columns, role));
            let root = Node::new(columns, Role::MergePhase { phase, tasks }, inputs.collect());
            stages.push(Stage {
                division,
                ..Stage::new(root)
            });
            last_number(stages)
        };

        let change_keys = push(
            (Phase::ChangeKeys, change_tasks),
            &key_columns,
            vec![Role::Parts(changes)],
            Division::Chosen(key_partitions + 1),
        );
        let old_keys = merge.old.is_some().then(|| {
            push(
                (Phase::OldKeys, file_tasks),
                &key_columns,
                vec![Role::Whole(change_keys)],
                Division::Chosen(key_partitions),
            )
        });
        let match_tasks = tuning.slots().max(change_tasks).max(file_tasks);
        let marks = push(
            (Phase::Match, match_tasks.min(key_partitions)),
            &mark_columns,
            [change_keys]
                .into_iter()
                .chain(old_keys)
                .map(Role::Partitions)
                .collect(),
            Division::Chosen(change_tasks + file_tasks + Attached::COUNT),
        );
        push(
            (Phase::NewRows, change_tasks),
            &row_columns,
            vec![Role::Parts(changes), Role::Partitions(marks)],
            Division::None,
        );
        Ok(Self {
            merge: Arc::new(merge),
            changes,
            change_keys,
            old_keys,
            marks,
            attached_partition: change_tasks + file_tasks,
            change_tasks,
            key_partitions,
        })
    }

    /// Adds what the last stage needs to rewrite files and deleted keys, and for the keys' range.
    pub(super) fn add_inputs_of_rewrite(&self, inputs: &mut Vec<StageInput>) {
        for stage in [self.change_keys, self.marks] {
            if inputs.iter().all(|input| input.stage != stage) {
                inputs.push(StageInput {
                    stage,
                    is_whole: true,
                });
            }
        }
    }
}

fn last_number(stages: &[Stage]) -> u32 {
    u32::try_from(stages.len() - 1).expect("a plan has at most STAGES_MAX stages")
}
