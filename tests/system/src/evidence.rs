//! What a run counts.

use std::str::FromStr;

use vivat_testkit::evidence::Facts;

/// How often each fact happened.
pub type Evidence = vivat_testkit::evidence::Evidence<Fact>;

vivat_testkit::facts! {
    // Faults.
    MasterCrashed,
    LeaderCrashed,
    LeadersCrashedTwice,
    AllMastersCrashed,
    PowerLost,
    WritesLost,
    AppendTorn,
    SyncStalled,
    WorkerCrashed,
    WorkerLostItsDisk,
    WorkerDiskHung,
    WorkerDiskHungForGood,
    WorkerCut,
    WorkerCutFromWorkers,
    LargeWriteLost,
    WorkerWokeLate,
    AllWorkersCrashed,
    MasterCut,
    LeaderCut,
    LeaderMute,
    LeaderDeaf,
    LeaderCutFromWorkers,
    ClientUnanswered,
    Bridge,
    LinkFlapped,
    LinkHeld,
    LinkSlow,
    PacketsLost,
    ClockJumped,
    // Consequences of the faults.
    ConnectionUnanswered,
    ConnectionRefused,
    LeaderChanged,
    LeaderDeposedAlive,
    MasterRecovered,
    SnapshotSaved,
    SnapshotInstalled,
    LogPurged,
    CallMissed,
    CallRefusedByFollower,
    SubmissionRepeated,
    SubmissionFoundAgain,
    JobCancelled,
    CancelTooLate,
    ReadAnswered,
    WorkerExpired,
    WorkerLeftOut,
    WorkerReturned,
    TaskRanAgain,
    ReducesReset,
    JobSucceeded,
    DueTimeRan,
}

impl FromStr for Fact {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let known = |fact: &Self| format!("{fact:?}") == text;
        Self::ALL.iter().copied().find(known).ok_or(())
    }
}
