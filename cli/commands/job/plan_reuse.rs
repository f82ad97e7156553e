//! What `job plan` says of `--reuse`: how many inputs would run, and why.

use std::collections::BTreeMap;

use serde::{Serialize, Serializer};
use vivat_client::LeaderClient;
use vivat_files::reuse::{Reason, preview_reuse};
use vivat_shared::job::JobSpec;
use vivat_view::failure::Failure;
use vivat_view::quantity::counted;

use super::plan::is_left_to_workers;
use crate::draft::paths::LocationKind;
use crate::draft::{Draft, build_program};
use crate::submission::fit::replaced_dataset;

/// Each reason with its field in JSON and its words. The last three let no input run.
const REASONS: [(Reason, &str, &str); 9] = [
    (Reason::New, "new", "new"),
    (Reason::Changed, "changed", "changed"),
    (Reason::Failed, "failed", "failed before"),
    (
        Reason::CommandChanged,
        "command_changed",
        "for another command",
    ),
    (
        Reason::SideFilesChanged,
        "side_files_changed",
        "for other side files",
    ),
    (
        Reason::ResultChanged,
        "result_changed",
        "whose result is missing or edited",
    ),
    (Reason::UpToDate, "up_to_date", "up to date"),
    (Reason::Gone, "gone", "gone"),
    (Reason::Other, "others_kept", "not named and kept"),
];

/// The number of inputs for each reason.
#[derive(Debug)]
pub struct Reuse(BTreeMap<Reason, u64>);

impl Reuse {
    /// Returns `None` if only the job can tell: it compares copies of the files, fetches some, or
    /// has the keys.
    pub async fn find(
        draft: &Draft,
        spec: &JobSpec,
        client: Option<&LeaderClient>,
        needs_upload: bool,
    ) -> Result<Option<Self>, Failure> {
        let is_copied = needs_upload && draft.inputs.iter().any(|place| !place.everyone);
        let is_fetched = draft
            .side_files
            .iter()
            .any(|it| it.1.kind != LocationKind::Files);
        let needs_secret = draft
            .inputs
            .iter()
            .chain(&draft.output)
            .any(|place| is_left_to_workers(draft, client, &place.path));
        if !draft.reuses() || needs_secret || is_copied || is_fetched {
            return Ok(None);
        }
        let replaced = match client {
            Some(client) => replaced_dataset(client, draft).await?.map(|view| view.id),
            None => None,
        };
        // Workers may have other programs than this machine.
        let programs = match client {
            Some(_) => None,
            None => vivat_exec::hash_programs(&spec.steps[0]),
        };
        let counts = preview_reuse(
            spec.clone(),
            &draft.own_output(),
            build_program(&spec.steps[0])?.1,
            programs,
            client,
            replaced,
        )
        .await;
        Ok(Some(Self(counts?)))
    }

    fn count(&self, reason: Reason) -> u64 {
        self.0.get(&reason).copied().unwrap_or(0)
    }

    fn to_run(&self) -> u64 {
        let idle = [Reason::UpToDate, Reason::Gone, Reason::Other];
        self.0
            .iter()
            .filter(|(reason, _)| !idle.contains(reason))
            .map(|(_, count)| count)
            .sum()
    }

    pub fn text(&self) -> String {
        let found = REASONS.iter().filter(|it| self.count(it.0) > 0);
        let found: Vec<_> = found
            .map(|it| format!("{} {}", self.count(it.0), it.2))
            .collect();
        let advice = if self.count(Reason::Gone) > 0 {
            " (--keep-others keeps their results)"
        } else {
            ""
        };
        format!(
            "{} will run: {}{advice}",
            counted(self.to_run(), "input"),
            found.join(", ")
        )
    }
}

impl Serialize for Reuse {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let counts = REASONS.iter().map(|it| (it.1, self.count(it.0)));
        out.collect_map(counts.chain([("to_run", self.to_run())]))
    }
}
