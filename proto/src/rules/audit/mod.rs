//! The table of which calls leave a line in the audit log.
//!
//! Every method is listed: with the function that names its object, or with the reason why it has
//! no line. A test fails if one is missing.

mod object;
mod objects;

pub use object::{Messages, Object, loggable};

/// Names the object of a call. Returns `None` if the request cannot be decoded.
pub type Describe = fn(Messages<'_>) -> Option<Object>;

/// What the audit log does with the calls of a method.
#[derive(Debug, Clone, Copy)]
pub enum Audit {
    /// Each call has a line.
    Line(Describe),
    /// Only a refused call has a line, because the others are too many.
    IfRefused(Describe),
    /// The method changes nothing, so it has no line.
    ReadOnly,
    /// The method has no line, for this reason.
    Silent(&'static str),
}

use Audit::{IfRefused, Line, ReadOnly, Silent};

const ROUTINE: Audit = Silent("routine traffic of workers, which no user asks for");
const PER_BLOCK: Audit = Silent("one call for each few blocks; the dataset or job has the line");
const CONSENSUS: Audit = Silent("routine traffic among masters");

/// A method, and what the audit log does with its calls.
pub type Method = (&'static str, Audit);

/// Services with their methods.
pub const AUDITS: &[(&str, &[Method])] = &[
    (
        "vivat.v1.JobService",
        &[
            ("SubmitJob", Line(objects::submit_job)),
            ("GetJob", ReadOnly),
            ("ListJobs", ReadOnly),
            ("WatchJob", ReadOnly),
            ("CancelJob", Line(objects::cancel_job)),
            ("ExplainJob", ReadOnly),
            ("GetTimeline", ReadOnly),
            ("RetryJob", Line(objects::retry_job)),
            ("ListLogs", ReadOnly),
            ("SummarizeJob", ReadOnly),
            ("ShareJob", Line(objects::share_job)),
        ],
    ),
    (
        "vivat.v1.KeyService",
        &[("FindKey", ReadOnly), ("ListKeyUsage", ReadOnly)],
    ),
    (
        "vivat.v1.LimitService",
        &[
            ("SetLimits", Line(objects::set_limits)),
            ("ListLimits", ReadOnly),
        ],
    ),
    (
        "vivat.v1.ScheduleService",
        &[
            ("PutSchedule", Line(objects::put_schedule)),
            ("ListSchedules", ReadOnly),
            ("GetSchedule", ReadOnly),
            ("PauseSchedule", Line(objects::pause_schedule)),
            ("ResumeSchedule", Line(objects::resume_schedule)),
            ("RunSchedule", Line(objects::run_schedule)),
            ("DismissGaps", Line(objects::dismiss_gaps)),
            ("RemoveSchedule", Line(objects::remove_schedule)),
        ],
    ),
    (
        "vivat.v1.ClusterService",
        &[
            ("GetClusterStatus", ReadOnly),
            ("ListWorkers", ReadOnly),
            ("GetUsage", ReadOnly),
            ("GetDemand", ReadOnly),
            (
                "WantWorker",
                Silent("polled by a waiting command; nothing is stored"),
            ),
            ("TransferLeader", Line(objects::transfer_leader)),
            ("CommitNoop", Silent("the entry is empty")),
            ("DrainWorker", Line(objects::drain_worker)),
            ("RemoveWorker", Line(objects::remove_worker)),
            ("ListCredits", ReadOnly),
            ("ReplaceMaster", Line(objects::replace_master)),
            ("CancelReplacement", Line(objects::cancel_replacement)),
            ("AddMaster", Line(objects::add_master)),
            ("RemoveMaster", Line(objects::remove_master)),
            ("SaveSnapshot", Line(objects::save_snapshot)),
        ],
    ),
    (
        "vivat.v1.DataService",
        &[
            ("OpenDataset", Line(objects::open_dataset)),
            ("PlaceBlocks", PER_BLOCK),
            ("AppendBlocks", IfRefused(objects::append_blocks)),
            ("SealDataset", Line(objects::seal_dataset)),
            ("AbandonDataset", Line(objects::abandon_dataset)),
            ("GetDataset", ReadOnly),
            ("ListDatasets", ReadOnly),
            ("ListBlocks", ReadOnly),
            ("RemoveDataset", Line(objects::remove_dataset)),
            ("MarkTemporary", Line(objects::mark_temporary)),
            ("ShareDataset", Line(objects::share_dataset)),
            ("RemoveForgotten", Line(objects::remove_forgotten)),
            ("ReportBlocks", ROUTINE),
            ("ReportLostBlocks", ROUTINE),
        ],
    ),
    (
        "vivat.v1.ValueService",
        &[
            ("PutValue", Line(objects::put_value)),
            ("GetValue", ReadOnly),
            ("RemoveValue", Line(objects::remove_value)),
            ("ListValues", ReadOnly),
        ],
    ),
    (
        "vivat.v1.WorkerService",
        &[
            ("RegisterWorker", Line(objects::register_worker)),
            ("RestoreSegments", ROUTINE),
            ("Heartbeat", ROUTINE),
            ("PullAttempts", ROUTINE),
            ("ReportOutcomes", ROUTINE),
            ("AppendPlan", ROUTINE),
            ("WatchSegments", ReadOnly),
            ("ReportFetchFailure", ROUTINE),
            (
                "Leave",
                Silent("polled; the leader logs once that the worker leaves"),
            ),
            (
                "LeaveCluster",
                Silent("polled; the leader logs once that the worker has left"),
            ),
            ("AnnounceSecrets", ROUTINE),
        ],
    ),
    (
        "vivat.v1.EnrolmentService",
        &[
            ("JoinCluster", Line(objects::join_cluster)),
            ("GetPartySalt", ReadOnly),
            ("GreetParty", Silent("only prepares `JoinParty`")),
            ("JoinParty", Line(objects::join_party)),
            ("RenewCertificate", Line(objects::renew_certificate)),
            ("CreateToken", Line(objects::create_token)),
            ("ListTokens", ReadOnly),
            ("RevokeToken", Line(objects::revoke_token)),
            ("SetParty", Line(objects::set_party)),
            ("GetParty", ReadOnly),
            ("ShutOutMember", Line(objects::shut_out_member)),
            ("ListMembers", ReadOnly),
            ("RevokeKey", Line(objects::revoke_key)),
        ],
    ),
    (
        "vivat.v1.SegmentService",
        &[
            ("FetchSegments", ReadOnly),
            ("ProbeSegments", ROUTINE),
            ("CopySegments", ROUTINE),
            ("Ping", ROUTINE),
            ("ReadDownload", ReadOnly),
        ],
    ),
    (
        "vivat.v1.BlockService",
        &[
            ("WriteBlock", PER_BLOCK),
            ("ReadBlock", ReadOnly),
            ("ReadRanges", ReadOnly),
            ("CopyBlock", PER_BLOCK),
            ("ListHeldBlocks", ReadOnly),
            ("VerifyBlocks", Silent("a worker checks its own copies")),
        ],
    ),
    (
        "vivat.raft.v1.RaftService",
        &[
            ("AppendEntries", CONSENSUS),
            ("StreamAppend", CONSENSUS),
            ("RequestVote", CONSENSUS),
            ("RequestPreVote", CONSENSUS),
            ("InstallSnapshot", CONSENSUS),
            ("TransferLeader", CONSENSUS),
        ],
    ),
    (
        "vivat.raft.v1.PeerService",
        &[("DescribeMaster", ReadOnly), ("AdoptCluster", CONSENSUS)],
    ),
];

/// Returns the method at this request path, or `None` if there is no such method.
#[must_use]
pub fn for_path(path: &str) -> Option<Method> {
    let (service, method) = path.strip_prefix('/')?.split_once('/')?;
    let (_, methods) = AUDITS.iter().find(|(name, _)| *name == service)?;
    methods.iter().find(|(name, _)| *name == method).copied()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::RULES;

    const READING_VERBS: [&str; 9] = [
        "Describe",
        "Explain",
        "Fetch",
        "Find",
        "Get",
        "List",
        "Read",
        "Summarize",
        "Watch",
    ];

    /// The build checks that `RULES` has every method of the protos.
    #[test]
    fn every_method_has_a_line_or_a_reason_for_none() {
        let mut count = 0;
        for (service, rules) in RULES.iter().filter(|(name, _)| name.starts_with("vivat.")) {
            for (method, _) in *rules {
                let Some((_, audit)) = for_path(&format!("/{service}/{method}")) else {
                    panic!("add {service}/{method} to proto/src/rules/audit/mod.rs");
                };
                let reads = READING_VERBS.iter().any(|verb| method.starts_with(verb));
                assert!(
                    reads || !matches!(audit, ReadOnly),
                    "{method} seems to change something"
                );
                count += 1;
            }
        }
        let listed: usize = AUDITS.iter().map(|(_, methods)| methods.len()).sum();
        assert_eq!(listed, count, "a method is listed twice, or does not exist");
    }
}
