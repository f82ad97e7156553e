//! Builds and shows details of kinds that masters do not know.

use std::fmt::Write;

use vivat_core::State;
use vivat_shared::details::{DiscardedPlan, Group, KilledAttempts, Rule, Scope};
use vivat_shared::ids::JobId;
use vivat_shared::run_time::RunReport;

/// Each kind is a sum with one scope.
const KINDS: [(&str, Scope); 4] = [
    ("work", Scope::Work),
    ("step", Scope::Step),
    ("job", Scope::Job),
    ("failure", Scope::Failure),
];

/// Returns a report that adds a number below 128 to each kind, or tells nothing for 0.
pub fn report(amount: u8) -> RunReport {
    let mut run = RunReport::default();
    for (kind, scope) in KINDS.into_iter().filter(|_| amount > 0) {
        let group = Group {
            rule: Rule::SUM.with_scope(scope),
            values: [(String::new(), vec![0x08, amount])].into(),
            has_overflowed: false,
        };
        run.details.merge_group(kind, &group);
    }
    run
}

/// Shows these sums, and the reasons for discarded plans and killed attempts.
pub(super) fn render(state: &State, job: JobId) -> Option<String> {
    let (details, mut text) = (state.job(job)?.details(), "details:".to_owned());
    for (kind, group) in details.groups() {
        if KINDS.iter().any(|(known, _)| *known == kind) {
            write!(text, " {kind}={}", group.values[""][1]).unwrap();
        }
    }
    for plan in details.all::<DiscardedPlan>() {
        write!(
            text,
            "\nreplanned in stage {}: {}",
            plan.stage,
            plan.reason().word()
        )
        .unwrap();
    }
    for KilledAttempts { reason, count } in details.all() {
        write!(text, "\n{count} killed: {reason}").unwrap();
    }
    for span in vivat_core::view::timeline(state, job, 0, 100)?.0 {
        if let Some(reason) = span.kill_reason {
            write!(text, "\n{}: {}", span.attempt, reason.word()).unwrap();
        }
    }
    Some(text)
}
