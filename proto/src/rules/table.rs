//! The table of who may call which method.
//!
//! The build reads it too, and fails if a method has no rule, or if a rule has no method. Ownership
//! of jobs and data is checked elsewhere, because that check needs the state.

/// Kinds of callers. An admin may call everything that a submitter may call, and a submitter
/// everything that a reader may call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Who {
    /// Everybody who can connect, with or without a certificate.
    Anyone,
    /// All clients.
    Reader,
    /// Clients with the access level `submit` or `admin`.
    Submitter,
    /// Clients with the access level `admin`.
    Admin,
    /// Workers.
    Worker,
    /// Masters.
    Master,
}

use Who::{Admin, Anyone, Master, Reader, Submitter, Worker};

/// A method, and who may call it.
pub type Rule = (&'static str, &'static [Who]);

/// Services with the rules of their methods.
pub const RULES: &[(&str, &[Rule])] = &[
    (
        "vivat.v1.JobService",
        &[
            ("SubmitJob", &[Submitter]),
            ("GetJob", &[Reader]),
            ("ListJobs", &[Reader]),
            ("WatchJob", &[Reader]),
            ("CancelJob", &[Submitter]),
            ("ExplainJob", &[Reader]),
            ("GetTimeline", &[Reader]),
            ("RetryJob", &[Submitter]),
            ("ListLogs", &[Reader]),
            ("SummarizeJob", &[Reader]),
            ("ShareJob", &[Submitter]),
        ],
    ),
    (
        "vivat.v1.KeyService",
        &[("FindKey", &[Submitter]), ("ListKeyUsage", &[Reader])],
    ),
    (
        "vivat.v1.LimitService",
        &[("SetLimits", &[Admin]), ("ListLimits", &[Reader])],
    ),
    (
        "vivat.v1.ScheduleService",
        &[
            ("PutSchedule", &[Submitter]),
            ("ListSchedules", &[Reader]),
            ("GetSchedule", &[Reader]),
            ("PauseSchedule", &[Submitter]),
            ("ResumeSchedule", &[Submitter]),
            ("RunSchedule", &[Submitter]),
            ("DismissGaps", &[Submitter]),
            ("RemoveSchedule", &[Submitter]),
        ],
    ),
    (
        "vivat.v1.ClusterService",
        &[
            ("GetClusterStatus", &[Reader, Worker, Master]),
            ("ListWorkers", &[Reader]),
            ("GetUsage", &[Reader]),
            ("GetDemand", &[Reader]),
            ("WantWorker", &[Submitter]),
            ("TransferLeader", &[Admin]),
            ("CommitNoop", &[Admin]),
            ("DrainWorker", &[Admin]),
            ("RemoveWorker", &[Admin]),
            ("ListCredits", &[Reader, Worker]),
            ("ReplaceMaster", &[Admin]),
            ("CancelReplacement", &[Admin]),
            ("AddMaster", &[Admin]),
            ("RemoveMaster", &[Admin]),
            ("SaveSnapshot", &[Admin]),
        ],
    ),
    (
        "vivat.v1.DataService",
        &[
            ("OpenDataset", &[Submitter]),
            ("PlaceBlocks", &[Submitter, Worker]),
            ("AppendBlocks", &[Submitter]),
            ("SealDataset", &[Submitter]),
            ("AbandonDataset", &[Submitter]),
            ("GetDataset", &[Reader, Worker]),
            ("ListDatasets", &[Reader]),
            ("ListBlocks", &[Reader, Worker]),
            ("RemoveDataset", &[Submitter]),
            ("MarkTemporary", &[Submitter]),
            ("ShareDataset", &[Submitter]),
            ("RemoveForgotten", &[Admin]),
            ("ReportBlocks", &[Worker]),
            ("ReportLostBlocks", &[Worker]),
        ],
    ),
    (
        "vivat.v1.ValueService",
        &[
            ("PutValue", &[Submitter]),
            ("GetValue", &[Reader]),
            ("RemoveValue", &[Submitter]),
            ("ListValues", &[Reader]),
        ],
    ),
    (
        "vivat.v1.WorkerService",
        &[
            ("RegisterWorker", &[Worker]),
            ("RestoreSegments", &[Worker]),
            ("Heartbeat", &[Worker]),
            ("PullAttempts", &[Worker]),
            ("ReportOutcomes", &[Worker]),
            ("AppendPlan", &[Worker]),
            ("WatchSegments", &[Worker]),
            ("ReportFetchFailure", &[Worker]),
            ("Leave", &[Worker]),
            ("LeaveCluster", &[Worker]),
            ("AnnounceSecrets", &[Worker]),
        ],
    ),
    (
        "vivat.v1.EnrolmentService",
        &[
            ("JoinCluster", &[Anyone]),
            ("GetPartySalt", &[Anyone]),
            ("GreetParty", &[Anyone]),
            ("JoinParty", &[Anyone]),
            ("RenewCertificate", &[Anyone]),
            ("CreateToken", &[Admin]),
            ("ListTokens", &[Admin]),
            ("RevokeToken", &[Admin]),
            ("SetParty", &[Admin]),
            ("GetParty", &[Admin]),
            ("ShutOutMember", &[Admin]),
            ("ListMembers", &[Admin]),
            ("RevokeKey", &[Admin]),
        ],
    ),
    // Served by workers. For blocks, clients and workers need a ticket from a master.
    (
        "vivat.v1.SegmentService",
        &[
            ("FetchSegments", &[Worker]),
            ("ProbeSegments", &[Master]),
            ("CopySegments", &[Master]),
            ("Ping", &[Worker]),
            ("ReadDownload", &[Worker]),
        ],
    ),
    (
        "vivat.v1.BlockService",
        &[
            ("WriteBlock", &[Submitter, Worker]),
            ("ReadBlock", &[Reader, Worker]),
            ("ReadRanges", &[Worker]),
            ("CopyBlock", &[Submitter, Master]),
            ("ListHeldBlocks", &[Admin]),
            ("VerifyBlocks", &[Admin]),
        ],
    ),
    // Served by masters for other masters.
    (
        "vivat.raft.v1.RaftService",
        &[
            ("AppendEntries", &[Master]),
            ("StreamAppend", &[Master]),
            ("RequestVote", &[Master]),
            ("RequestPreVote", &[Master]),
            ("InstallSnapshot", &[Master]),
            ("TransferLeader", &[Master]),
        ],
    ),
    (
        "vivat.raft.v1.PeerService",
        &[("DescribeMaster", &[Master]), ("AdoptCluster", &[Master])],
    ),
    // Standard services for tools.
    (
        "grpc.health.v1.Health",
        &[
            ("Check", &[Reader, Worker, Master]),
            ("Watch", &[Reader, Worker, Master]),
            ("List", &[Reader, Worker, Master]),
        ],
    ),
    (
        "grpc.reflection.v1.ServerReflection",
        &[("ServerReflectionInfo", &[Reader])],
    ),
];
