//! Makes the remarks on joins that multiply rows. The user needs them while the query still runs.

use std::collections::BTreeSet;

use vivat_shared::details::SlowJoin;
use vivat_shared::view::JobView;

use crate::details::Remark;
use crate::format::now_ms;

/// Returns a remark for each join that is slow in one running task, or in all finished ones.
pub fn remarks(job: &JobView) -> Vec<Remark> {
    let mut texts: BTreeSet<String> = job
        .statuses
        .iter()
        .filter_map(|status| status.text.strip_prefix(SlowJoin::STATUS_PREFIX))
        .map(str::to_owned)
        .collect();

    // On many slots, the tasks reach that time together before anybody has waited.
    let until_ms = job.finished_at_ms.unwrap_or_else(now_ms);
    let job_ms = until_ms.saturating_sub(job.started_at_ms.unwrap_or(until_ms));
    for SlowJoin { text, elapsed_ms } in job.details.all() {
        if elapsed_ms.min(job_ms) >= SlowJoin::REMARKED_AFTER_MS {
            texts.insert(text);
        }
    }

    let seconds = SlowJoin::REMARKED_AFTER_MS / 1_000;
    let remark = |text| {
        let advice = "check that its condition has all keys, or filter or group its tables first";
        Remark::new(
            "slow-join",
            format!("{text}, and has run for over {seconds} s: {advice}"),
        )
    };
    texts.into_iter().map(remark).collect()
}
