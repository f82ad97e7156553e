//! Steps that save finished work: retries of jobs, and handovers of segments.

use std::collections::BTreeSet;

use vivat_core::command::{Command, Reply};
use vivat_core::state::Job;
use vivat_core::{drain, placement};

use super::world::{World, pick};

impl World {
    /// Retries a job, or drops the tasks that it keeps. A job with finished tasks is cancelled
    /// first, because few would fail by chance.
    pub fn retry(&mut self, dice: [u16; 4]) {
        let has_work = |job: &&Job| {
            job.active().is_none_or(|active| {
                active.round().finished_tasks() > 0 || !active.stages.written.is_empty()
            })
        };
        let jobs: Vec<_> = self
            .state()
            .jobs()
            .filter(has_work)
            .map(|it| it.id)
            .collect();
        let Some(&job) = pick(&jobs, dice[0]) else {
            return;
        };
        let key = format!("retry-{}", dice[1]);
        self.one(match dice[2] % 8 {
            0 => Command::DropKeptTasks { job },
            1..=3 => Command::CancelJob { job },
            _ => Command::RetryJob { key, job },
        });
    }

    /// Moves the segments that the leader would, and checks that their workers need them no more.
    pub fn hand_over(&mut self, dice: [u16; 4]) {
        let turn = usize::from(dice[0]);
        for order in placement::handovers(self.state(), &BTreeSet::new(), turn) {
            let (from, to, maps) = (order.from, order.to, order.maps);
            let left = drain::left(self.state(), from).segments - maps.len() as u64;
            let moved = Command::MoveSegments { from, to, maps };
            assert_eq!(self.one(moved.clone()), Reply::Done);
            assert_eq!(drain::left(self.state(), from).segments, left);
            assert_eq!(self.propose(vec![moved]).events, [], "S5");
            self.seen.insert("segments moved");
        }
    }
}
