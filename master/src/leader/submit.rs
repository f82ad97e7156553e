//! Accepts jobs.

use vivat_core::Level;
use vivat_core::command::{Command, Rejection, Reply};
use vivat_shared::caller::Caller;
use vivat_shared::details::{Details, KeyedRequest};
use vivat_shared::job::{JobSpec, SpecError, StepSpec};
use vivat_shared::secrets;
use vivat_shared::submission::Submission;

use super::Leader;
use super::ahead::Ahead;
use super::error::LeaderError;
use super::proposer::Share;

impl Leader {
    /// Proposes a caller's job, together with the submission as the user typed it.
    ///
    /// # Errors
    ///
    /// Returns a [`LeaderError`], also if the job is rejected.
    pub async fn submit(
        &self,
        caller: &Caller,
        key: String,
        spec: JobSpec,
        typed: Option<Submission>,
        mut details: Details,
    ) -> Result<Reply, LeaderError> {
        if let Some((field, level)) = needed_level(&spec)
            && self.raft.level() < level
        {
            let needs = level.needs();
            let refusal = Rejection::InvalidSpec(SpecError {
                field: field.to_owned(),
                problem: format!(
                    "this job can run once every master has answered the leader with vivat \
                     {needs} or later: see `vivat cluster status`"
                ),
            });
            return super::only(vec![Reply::Rejected(refusal)]);
        }
        let typed = typed.filter(|_| self.raft.level() >= Level::V0_2);
        if self.raft.level() < Level::V0_5 {
            details = Details::default();
        }
        let request = details
            .get::<KeyedRequest>()
            .filter(|_| self.raft.level() >= Level::V0_6);
        let describe = typed.map(|typed| Command::DescribeJob {
            key: key.clone(),
            submission: typed.shortened(),
            details,
        });
        let ahead = Ahead::of_job(self, &spec, caller.owner());
        let submit = match request {
            Some(KeyedRequest { hash: request }) => Command::SubmitRequest { key, request, spec },
            None => Command::SubmitJob { key, spec },
        };
        let mut commands = vec![submit];
        commands.extend(ahead.command());
        commands.extend(describe);
        self.metrics.commands.inc_by(commands.len() as u64);
        let mut replies = self.proposer.propose(caller, commands, Share::Half).await?;
        // The commands that come with the job may be refused.
        replies.truncate(1);
        super::only(replies)
    }
}

/// Returns the level that a job needs, with the field that asks for it.
fn needed_level(spec: &JobSpec) -> Option<(&'static str, Level)> {
    if secrets::are_named(spec) {
        Some(("secret", Level::V0_5))
    } else if spec.steps.iter().any(StepSpec::has_stages) {
        Some(("step", Level::V0_3))
    } else {
        None
    }
}
