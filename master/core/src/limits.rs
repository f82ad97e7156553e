//! Limits of the replicated state, each with its reason. They are constants and not settings,
//! because replicas with different limits would diverge.

/// Jobs that have not ended. Further submissions are refused.
pub const JOBS_ACTIVE_MAX: usize = 100_000;
/// Ended jobs that are kept for `job list`. Older ones are forgotten.
pub const FINISHED_JOBS_MAX: usize = 1_000;
/// Ended jobs that are waiting to be stored in a dataset. Beyond this limit the oldest are
/// forgotten, so that new jobs always have room. A typical job takes 2 KiB in every master.
pub const UNSTORED_JOBS_MAX: usize = 20_000;
/// Bytes of the specifications of all jobs in the state, including ended ones. Further submissions
/// are refused. Every master holds them in memory, and a snapshot, which may have 2 GiB, contains
/// them all: [`JOBS_ACTIVE_MAX`] jobs with the largest specification would take 4.6 GiB. An
/// ordinary specification has 500 bytes.
pub const SPEC_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// Workers that are registered and not lost.
pub const WORKERS_LIVE_MAX: usize = 10_000;
/// Lost workers that are remembered, so that one that returns keeps its id.
pub const WORKERS_LOST_MAX: usize = 1_000;
/// Names of workers that have left, whose credit is kept. They are a part of [`MEMBERS_MAX`].
pub const VACANT_NAMES_MAX: usize = 10_000;
/// Bytes of what a worker reports about itself: uid, address and labels.
pub const WORKER_INFO_BYTES_MAX: usize = 16 * 1024;
/// Bytes of the reason why a worker was expired.
pub const REASON_BYTES_MAX: usize = 512;
/// Bytes of the paths in one plan. Every master holds plans in memory.
pub const PLAN_NAME_BYTES_MAX: u64 = 128 * 1024 * 1024;
/// Segments of one round, at one byte each. More would not fit into a master's memory.
pub const SEGMENTS_MAX: u64 = 256 * 1024 * 1024;
/// Reduces per slot that a worker may hold while maps still run. They occupy no slot, but do use
/// buffers and connections.
pub const EARLY_REDUCES_PER_SLOT: u32 = 2;
/// How long the scheduler waits for a restarted worker to report its segments, in milliseconds.
/// After that their maps run again. The worker first verifies all segments, which may be gigabytes.
/// Its first pull ends the wait, so this limit only matters if the worker hangs.
pub const RESTORE_GRACE_MS: u64 = 10_000;
/// How long the finished maps of a lost worker wait for its return, in milliseconds. A restart may
/// take a little longer than the lease. Every job whose worker is really gone pays this once.
pub const LATE_RETURN_MS: u64 = 5_000;
/// How long to wait for blocks whose holders are all lost, in milliseconds. Restarting a worker or
/// a machine takes about that long.
pub const RETURN_WAIT_MS: u64 = 45_000;
/// The most input of a job that may use the spare slots of workers.
pub const SHORT_INPUT_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// The most maps, and the most reduces, in a round of such a job.
pub const SHORT_TASKS_MAX: u32 = 64;
/// For how long the finished tasks of such a job may have run in all, in microseconds.
pub const SHORT_ELAPSED_US_MAX: u64 = 10_000_000;
/// How far the state's age may be behind the leader's while a job runs, in milliseconds. An
/// outage counts from the last entry before it, so timelines show it longer by up to this much.
pub const AGE_BEHIND_RUNNING_MS: u64 = 400;
/// How far it may be behind near a job's time limit, or before level 3. The next leader counts from
/// the state's age, so the limit ends later by as much.
pub const AGE_BEHIND_MAX_MS: u64 = 2_000;
/// While only time limits need the age, it may lag by the time until the earliest deadline divided
/// by this number.
pub const AGE_BEHIND_PART: u64 = 100;
/// How long a job's maps wait for workers that have their blocks, in milliseconds since the last
/// local grant. Workers prefetch two seconds of work, so a holder normally runs out and pulls again
/// within this time.
pub const LOCALITY_WAIT_MS: u64 = 3_000;
/// How many probes must find a suspected segment undamaged before its reader is blamed. After a
/// second worker reports the segment, the count restarts, and the map reruns when it reaches this
/// limit.
pub const HEALTHY_PROBES_MAX: u8 = 2;
/// Seats that change at once.
pub const SEATS_CHANGING_MAX: usize = 16;
/// Bytes of a master's address.
pub const ADDRESS_BYTES_MAX: usize = 512;
/// How many ids of jobs, datasets and registrations a restore skips if it cannot go by the clock.
/// Far fewer can have been used since the backup was made.
pub const NUMBERS_SKIPPED: u64 = 1_000_000;
/// How many entries lie between two published chained hashes.
pub const HASH_POINT_ENTRIES: u64 = 64;
/// Datasets, open and sealed, including outputs that jobs are writing.
pub const DATASETS_MAX: usize = 100_000;
/// Datasets that clients are writing.
pub const DATASETS_OPEN_MAX: usize = 1_000;
/// Blocks of all datasets and outputs: some 80 bytes each in the memory of every master.
pub const DIRECTORY_BLOCKS_MAX: u64 = 4_000_000;
/// Bytes of a block, which may be one long record. This is far above what a worker writes, and low
/// enough that the sum over a dataset's blocks fits into 64 bits.
pub const BLOCK_BYTES_MAX: u64 = 1024 * 1024 * 1024 * 1024;
/// Named values.
pub const VALUES_MAX: usize = 100_000;
/// Bytes of all named values, names included.
pub const VALUES_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// How many replies to writes of values are kept, in case a writer retries.
pub const VALUE_ANSWERS_MAX: usize = 4_096;
/// A task gets no backup when its last attempt has this number or a higher one. Otherwise a worker
/// that hands back every backup could use up the task's attempt numbers.
pub const BACKUP_NUMBER_MAX: u16 = 64;
/// How old an attempt must be to get a backup, in milliseconds. This is longer than the time for
/// which workers prefetch, and longer than an election.
pub const BACKUP_AGE_MIN_MS: u64 = 5_000;
/// An attempt gets a backup if its remaining time is more than this many times the median duration
/// of the round's accepted attempts. The backup itself would need about the median.
pub const BACKUP_MEDIANS: u64 = 2;
/// Percentage of the slots that may run backups at once; at least one slot.
pub const BACKUP_SLOTS_PERCENT: u64 = 10;
/// Timeline rows of finished rounds, over all jobs. The newest are kept. Each takes 24 bytes in the
/// memory of every master.
pub const TIMELINE_ROWS_MAX: u32 = 200_000;
/// Changes of the leader that are remembered for the timelines of jobs.
pub const LEADER_CHANGES_MAX: usize = 256;
/// Timeline rows for failed, lost, killed and repeated attempts in a round. The earliest are kept.
pub const MISHAPS_MAX: usize = 1_000;
/// How many more of these rows a round has for each of its tasks.
pub const MISHAPS_OF_TASK_MAX: usize = 4;
/// Tasks whose input the timeline names, over all jobs. The newest are kept.
pub const TASK_INPUTS_MAX: usize = 10_000;
/// Bytes of such a name. Its end is kept.
pub const TASK_INPUT_BYTES_MAX: usize = 120;
/// Metrics of all remembered rounds of one job, at 16 bytes each in the memory of every master.
/// Small, because a thousand ended jobs are kept.
pub const METRICS_KEPT_MAX: usize = 16_384;
/// Different metric names of one job.
pub const METRIC_NAMES_MAX: usize = 256;
/// Bytes of the output tails of all failed attempts of one job. Small, because a thousand ended
/// jobs are kept.
pub const LOG_TAILS_BYTES_MAX: usize = 64 * 1024;
/// Bytes of the reason why an attempt failed, as shown in the job's list of logs.
pub const LOG_PROBLEM_BYTES_MAX: usize = 256;
/// How long the notification about a job's end is retried, in milliseconds: a day.
pub const NOTICE_AGE_MAX_MS: u64 = 24 * 60 * 60 * 1_000;
/// The pause between the first and the second try of a notification, in milliseconds. Each later
/// pause is twice as long as the one before.
pub const NOTICE_PAUSE_MIN_MS: u64 = 1_000;
/// The longest of these pauses, in milliseconds: a minute.
pub const NOTICE_PAUSE_MAX_MS: u64 = 60_000;
/// Ended jobs that keep their intermediate datasets, so that a retry can continue from them. The
/// blocks take space on the workers' disks.
pub const RESUMABLE_MAX: usize = 64;
/// Surveys of one step. Inputs that keep changing would otherwise be surveyed for ever.
pub const SURVEYS_MAX: u32 = 8;
/// Stages of one query that run before their turn.
pub const EARLY_STAGES_MAX: usize = 32;
/// No stage begins early while the outputs of a query's early stages take the workers' disks
/// divided by this number. Their second copies take as much again.
pub const EARLY_DISK_DIVISOR: u64 = 16;
/// A further stage of a query begins while fewer tasks than this are left for each slot.
pub const OPEN_TASKS_PER_SLOT: u32 = 2;
/// How long an ended job keeps its finished tasks for a retry, in milliseconds: a day, so that a
/// job which fails at night can go on the next morning.
pub const KEPT_TASKS_FOR_MS: u64 = 24 * 60 * 60 * 1_000;
/// How long a result stays whose client was killed before it fetched it, in milliseconds: three
/// days, so that it outlasts a weekend.
pub const UNFETCHED_FOR_MS: u64 = 3 * 24 * 60 * 60 * 1_000;
/// Bytes of memory in every master for the tasks that ended jobs keep: two million tasks of small
/// jobs. At most [`RESUMABLE_MAX`] jobs keep tasks. The oldest give way first.
pub const KEPT_TASKS_BYTES_MAX: u64 = 128 * 1024 * 1024;
/// A job can be retried while its highest attempt number is not above this. The attempts of the
/// retry are numbered after it.
pub const RETRY_NUMBER_MAX: u16 = u16::MAX / 2;
/// Tokens with which others can join. Expired ones are kept while there is room.
pub const TOKENS_MAX: usize = 1_000;
/// How often one token can be used.
pub const TOKEN_USES_MAX: u32 = 10_000;
/// How long a token can be valid, in milliseconds: a year.
pub const TOKEN_TTL_MAX_MS: u64 = 365 * 24 * 60 * 60 * 1_000;
/// Names that a party can invite.
pub const INVITED_MAX: usize = 500;
/// Members, at about 150 bytes each in the memory of every master, without their keys.
pub const MEMBERS_MAX: usize = 100_000;
/// Keys of one member that are listed, at 64 bytes each in the memory of every master. Only an
/// admin can give a member a second key.
pub const MEMBER_KEYS_MAX: usize = 16;
/// Revoked keys of one member. They are never forgotten, because their certificates may be valid
/// for years. The rest of [`MEMBER_KEYS_MAX`] is for keys in use.
pub const REVOKED_KEYS_MAX: usize = MEMBER_KEYS_MAX / 2;
/// Revoked members and revoked keys together. Each worker gets the whole list in one message: with
/// the longest names it has 5.3 MB, well below [`vivat_shared::limits::MESSAGE_BYTES_MAX`].
pub const REVOCATIONS_MAX: usize = 50_000;
/// The shortest time between two recorded uses of a key, in milliseconds: an hour. So each key
/// costs at most one command an hour.
pub const KEY_USE_MS: u64 = 60 * 60 * 1_000;
/// Jobs of one owner that have not ended. This is a tenth of [`JOBS_ACTIVE_MAX`], so that a few
/// owners can't starve the others.
pub const OWNER_JOBS_ACTIVE_MAX: u32 = 10_000;
/// Bytes of the specifications of one owner's jobs that have not ended.
pub const OWNER_SPEC_BYTES_MAX: u64 = SPEC_BYTES_MAX / 8;
/// Tasks in the current rounds of one owner's jobs, at 64 bytes each in the memory of every master.
/// This equals the limit for the splits of one round.
pub const OWNER_TASKS_MAX: u64 = vivat_shared::limits::SPLITS_MAX as u64;
/// Datasets of one owner.
pub const OWNER_DATASETS_MAX: u32 = 10_000;
/// The most of them that are temporary results of forgotten jobs.
pub const OWNER_LEFT_RESULTS_MAX: usize = 5_000;
/// Datasets of one owner that are being written.
pub const OWNER_DATASETS_OPEN_MAX: usize = DATASETS_OPEN_MAX / 8;
/// Named values of one owner.
pub const OWNER_VALUES_MAX: u32 = 10_000;
/// Bytes of one owner's named values, including their names.
pub const OWNER_VALUES_BYTES_MAX: u64 = VALUES_BYTES_MAX / 8;

/// Workers that are asked about one task, before the next failure counts as final.
pub const OPINIONS_MAX: usize = 4;

/// Tasks of one job that wait for a second opinion. A worker without a mount fails all the tasks
/// that it has prefetched; further ones only avoid that worker.
pub const DOUBTED_TASKS_MAX: usize = 256;

/// After this many moves, a task must stand still twice as long for each further one, because it
/// may be slow everywhere. Workers that its job doubts may then try it, too.
pub const QUICK_MOVES: usize = 3;

/// How long a plan or a commit waits for the best worker to give a second opinion, in milliseconds.
/// That worker's control slot may never be free, and a typo must still fail. Other tasks wait
/// this long for a worker whose attempts stall.
pub const OPINION_WAIT_MS: u64 = 30_000;

/// Places that are remembered for a worker which has wrongly found them absent.
pub const MISSED_PLACES_MAX: usize = 8;

/// A worker that misses such a place again after this many milliseconds is impaired. Jobs that have
/// started together are past their plans by then.
pub const MISSED_AGAIN_AFTER_MS: u64 = 5_000;

/// For how long such a place is remembered, in milliseconds: two days, so that a daily load counts.
pub const MISSED_MEMORY_MS: u64 = 2 * 24 * 60 * 60 * 1_000;

/// The pause before a store that is away is tried again, in milliseconds. Each further pause is
/// twice as long.
pub const STORE_PAUSE_MIN_MS: u64 = 2_000;

/// The longest of these pauses, in milliseconds. A job notices a store's return within this time.
pub const STORE_PAUSE_MAX_MS: u64 = 30_000;

/// A try that has not failed within this many milliseconds lets the job's other tasks begin. A
/// refused call fails within ten seconds, but a task that succeeds may take hours.
pub const STORE_TRY_MS: u64 = 15_000;

/// A store that has served a job for this many milliseconds was back, so a further failure begins a
/// new wait.
pub const STORE_BACK_MS: u64 = 60_000;

/// How often that may happen while no task succeeds. One object may always fail.
pub const STORE_RETURNS_MAX: u32 = 8;

/// The most keys that outlive their jobs. They take about 70 MiB.
pub const KEPT_KEYS_MAX: usize = 1_000_000;
/// The same for one owner: nearly two jobs a minute for 90 days.
pub const OWNER_KEPT_KEYS_MAX: usize = KEPT_KEYS_MAX / 4;

/// The most schedules.
pub const SCHEDULES_MAX: usize = 10_000;
/// The same for one owner.
pub const OWNER_SCHEDULES_MAX: usize = SCHEDULES_MAX / 10;
/// The most bytes of all schedules' specifications. Each snapshot has them.
pub const SCHEDULE_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// The same for one owner.
pub const OWNER_SCHEDULE_BYTES_MAX: u64 = SCHEDULE_BYTES_MAX / 8;
/// A schedule whose runs are all refused makes one job in this time. Such jobs pass no quota, and
/// would displace the ended jobs of all owners.
pub const REFUSED_JOB_INTERVAL_MS: u64 = 60_000;
/// The runs that a schedule shows.
pub const RUNS_KEPT_MAX: usize = 20;
/// The ranges of due times that a schedule keeps of each kind: open, succeeded, and once open.
pub const OUTCOME_RANGES_MAX: usize = 100;
/// The jobs that a schedule keeps because they may have committed.
pub const UNSETTLED_RUNS_MAX: usize = 5;
/// The stores that a schedule remembers to have answered.
pub const KNOWN_STORES_MAX: usize = 16;
/// A run needs attention if it has waited this long for what only a person can provide.
pub const BLOCKED_AFTER_MS: u64 = 15 * 60 * 1_000;
/// The most due times that wait in a schedule that follows another: six weeks of hourly runs.
pub const QUEUED_RUNS_MAX: usize = 1_000;
/// The skipped times in a row that are listed one by one.
pub const SKIPPED_LISTED_MAX: usize = 20;
/// The skipped times that a leader counts. The run after an outage waits for that.
pub const SKIPPED_COUNTED_MAX: usize = 10_000;

/// The most owners who have limits of their own.
pub const LIMITED_OWNERS_MAX: usize = 10_000;
