//! Every fixed limit of the system, with its unit in the name and the reason beside it.

/// A Raft entry, which holds a batch of commands or a job specification. 16 entries of this size
/// fit an append call within one heartbeat.
pub const ENTRY_BYTES_MAX: usize = 64 * 1024;
/// A job's specification, encoded.
pub const JOB_SPEC_BYTES_MAX: usize = 48 * 1024;
/// The tail that is kept of a failed attempt's output.
pub const OUTPUT_TAIL_BYTES_MAX: usize = 4 * 1024;
/// One chunk of a plan, encoded. Leaves room for the rest of the entry.
pub const PLAN_CHUNK_BYTES_MAX: usize = 48 * 1024;
/// Splits of one round.
pub const SPLITS_MAX: u32 = 4_000_000;
/// Input files of one round.
pub const INPUT_FILES_MAX: u32 = 1_000_000;
/// Partitions of one round.
pub const REDUCERS_MAX: u32 = 4_096;
/// Steps of one job.
pub const STEPS_MAX: usize = 64;
/// A name: job, program, parameter, label.
pub const NAME_BYTES_MAX: usize = 128;
/// A path in a plan or a specification.
pub const PATH_BYTES_MAX: usize = 4_096;
/// An idempotency key made by a client.
pub const JOB_KEY_BYTES_MAX: usize = 128;
/// Input patterns of one job.
pub const INPUTS_MAX: usize = 4_096;
/// The user's distinct counters in one attempt, and in one job's sums.
pub const COUNTERS_MAX: usize = 128;
/// Kinds of details in one report, and in one job.
pub const DETAIL_KINDS_MAX: usize = 32;
/// Bytes of one detail with its key.
pub const DETAIL_BYTES_MAX: usize = 4 * 1024;
/// Bytes of all details of one kind. A report must fit an entry of the log.
pub const DETAIL_KIND_BYTES_MAX: usize = 8 * 1024;
/// Times that a task may be lost with its worker before its job fails.
pub const LOSSES_MAX: u8 = 20;
/// A worker ignores the answer to a pull after this many milliseconds.
pub const PULL_TIMEOUT_MS: u64 = 15_000;
/// Workers that may die while running one task before the task is blamed.
pub const CRASHES_MAX: u8 = 3;
/// A gRPC message, in both directions.
pub const MESSAGE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Attempts per slot that a worker may hold in addition to the running ones. This keeps the slots
/// busy until the next log entry with grants is on disk.
pub const PREFETCH_PER_SLOT_MAX: u32 = 256;

/// Returns how many attempts a worker may hold in addition to the running ones.
///
/// A small worker may hold as many as one with four slots. Its grants and reports would otherwise
/// fill only a small part of each log entry, and every entry costs each master an fsync.
#[must_use]
pub fn prefetch_max(slots: u32) -> u32 {
    slots.max(4).saturating_mul(PREFETCH_PER_SLOT_MAX)
}

/// Slots of one worker.
pub const SLOTS_MAX: u32 = 1_024;
/// Bytes in one message of a segment or snapshot stream.
pub const STREAM_CHUNK_BYTES: usize = 256 * 1024;
/// A temporary block of up to this size may use the headroom that workers keep on their disks.
pub const SMALL_BLOCK_BYTES: u64 = 2 * 1024 * 1024;
/// A key that a program may emit.
pub const KEY_BYTES_MAX: usize = 16 * 1024 * 1024;
/// A record of input; a longer one fails the attempt with `InvalidInput`.
pub const RECORD_BYTES_MAX: usize = 1024 * 1024 * 1024;
/// Unpacked data up to this size may always be held in memory as a whole. Every slot has this much
/// memory anyway.
pub const UNPACKED_BYTES_FREE: u64 = 64 * 1024 * 1024;
/// Maximum compression ratio for larger data that is held in memory. Ordinary text can compress
/// even better, but text is streamed line by line.
pub const UNPACKED_RATIO_MAX: u64 = 100;
/// A name of a dataset or a value.
pub const DATASET_NAME_BYTES_MAX: usize = 200;
/// Replicas of a block.
pub const REPLICAS_MAX: u8 = 10;
/// Blocks of one dataset. Every master keeps the list of them in memory.
pub const BLOCKS_MAX: u32 = 1_000_000;
/// Blocks in one command. With their holders they are well below the size of an entry.
pub const BLOCKS_APPENDED_MAX: usize = 512;
/// Files of a dataset that are listed in the log. A longer list is stored in blocks.
pub const FILES_LISTED_MAX: usize = 64;
/// Blocks that one reduce attempt may write. Its report lists all of them.
pub const OUTPUT_BLOCKS_MAX: usize = 1_024;
/// A value that is stored under a name.
pub const VALUE_BYTES_MAX: usize = 48 * 1024;
/// Blocks in one page of a report or a listing.
pub const BLOCKS_LISTED_MAX: usize = 1_000;
/// Stages that the plan of one step appends. Its report lists all of them.
pub const STAGES_MAX: usize = 1_024;
/// The names of the operators of all stages of a step. Masters keep them for ended jobs too.
pub const OPERATORS_BYTES_MAX: usize = 8 * 1024;
/// The beginning of a job's query or command, in lists of jobs.
pub const STATEMENT_BYTES_MAX: usize = 200;

/// How often the plan of one step may be discarded before its job fails.
pub const PLANS_DISCARDED_MAX: usize = 8;

/// Rounds of one step.
pub const ROUNDS_MAX: u32 = 10_000;
/// Rounds of a job that are remembered. Earlier ones are forgotten.
pub const ROUNDS_SHOWN_MAX: usize = 1_000;
/// A broadcast that is kept in the log. It fits an entry with the rest of its report. A larger one
/// is stored in blocks.
pub const BROADCAST_INLINE_BYTES_MAX: usize = 32 * 1024;
/// A broadcast that is stored in blocks. Every task of a round reads all of it.
pub const BROADCAST_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// Blocks in one `close` or `commit` attempt, summed over all partitions of a round. One message
/// carries all their addresses.
pub const CLOSE_BLOCKS_MAX: usize = 20_000;
/// The status line in which an attempt says what it is doing. The rest is cut off.
pub const STATUS_BYTES_MAX: usize = 256;
/// Status lines in a job's view.
pub const STATUSES_SHOWN_MAX: usize = 256;
/// Metrics of one round.
pub const METRICS_MAX: usize = 64;
/// Skipped records in one attempt's report, and in a job's state.
pub const SKIPPED_RECORDS_MAX: usize = 16;
/// The part of a skipped record that is kept.
pub const SKIPPED_BYTES_MAX: usize = 256;
/// The path of a skipped record, and likewise its problem.
pub const SKIPPED_TEXT_BYTES_MAX: usize = 512;
/// Side files of one job.
pub const SIDE_FILES_MAX: usize = 64;
/// Sorted runs that one merge reads at once. Each is an open file. More runs need several passes.
pub const MERGE_RUNS_MAX: usize = 256;
/// Workers from which a worker fetches segments at once. Its reduces share one stream per source
/// worker. Other workers wait for their turn.
pub const FETCH_STREAMS_MAX: usize = 8;
/// Streams of segments that a worker serves at once. Further clients are told to try again later.
/// Idle streams don't count.
pub const SERVED_STREAMS_MAX: usize = 16;
/// Segments in one fetch request.
pub const FETCH_BATCH_MAX: usize = 256;
/// Bytes in one fetch request for more than one segment.
pub const FETCH_ORDER_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// Bytes that were requested from one worker and haven't arrived. Above this, nothing more is
/// requested from it.
pub const FETCH_AHEAD_BYTES_MAX: u64 = 32 * 1024 * 1024;
/// Bytes after which a stream yields its turn to other streams.
pub const FETCH_TURN_BYTES: u64 = 128 * 1024 * 1024;
/// The header line of a CSV file in a plan. It must fit [`PLAN_CHUNK_BYTES_MAX`] together with the
/// file's paths.
pub const CSV_HEADER_BYTES_MAX: usize = 32 * 1024;
/// The part of one attempt's standard error that is kept.
pub const LOG_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// Blocks of one attempt's log.
pub const LOG_BLOCKS_MAX: usize = 8;
/// Failed attempts in a job's list of logs. Later ones are left out.
pub const LOGS_OF_FAILURES_MAX: usize = 256;
/// Other attempts in a job's list of logs. Later ones are left out.
pub const LOGS_OF_OTHERS_MAX: usize = 256;
/// Program and arguments of a command that is run when a job ends.
pub const NOTIFY_COMMAND_BYTES_MAX: usize = 4_096;
/// Attempts to deliver the notification of a job's end.
pub const NOTIFY_TRIES_MAX: u32 = 100;
/// The `comment` of a job, and likewise its `source`.
pub const JOB_TEXT_BYTES_MAX: usize = 4_096;

/// Returns true if this many unpacked bytes may be held in memory as a whole. This guards against
/// decompression bombs, in addition to the fixed limits.
#[must_use]
pub const fn may_unpack(packed_bytes: u64, unpacked_bytes: u64) -> bool {
    unpacked_bytes <= UNPACKED_BYTES_FREE
        || unpacked_bytes <= packed_bytes.saturating_mul(UNPACKED_RATIO_MAX)
}
/// The text that was typed to submit a job, encoded.
pub const SUBMISSION_BYTES_MAX: usize = 12 * 1024;
/// Inputs that are remembered as they were typed. A shell may have expanded thousands.
pub const SUBMISSION_INPUTS_MAX: usize = 64;
/// People with whom one dataset or job is shared. Every master keeps their names in memory.
pub const SHARED_PEOPLE_MAX: usize = 32;
/// One string in a submission.
pub const SUBMISSION_TEXT_BYTES_MAX: usize = 1_024;
