//! The bounds of data integration on the control side.

use core::time::Duration;

/// Actions of one rule. Full: the rule is refused.
pub const ACTIONS_MAX: usize = 64;

/// Errors that are remembered for each rule. Full: the oldest is forgotten.
pub const ERRORS_MAX: usize = 10;

/// Bytes of the inputs that wait for one rule that calls `jq`. Full: QoS 1 and 2 publishes are refused, others skip the rule.
pub const DEFERRED_BYTES_MAX: u64 = 256 << 20;

/// Inputs that a worker takes at once. Full: the others wait for the next batch.
pub const WORKER_BATCH_MAX: usize = 256;

/// Time after which a worker begins no further input before it has submitted the outputs so far.
pub const WORKER_BATCH_TIME_MAX: Duration = Duration::from_millis(50);

/// Dead letters that are read at once. Full: the others are read next.
pub const DEAD_LETTER_READ_MAX: usize = 1024;

/// Their bytes; one alone may have more. Full: the others are read next.
pub const DEAD_LETTER_READ_BYTES_MAX: usize = 1 << 20;

/// A rule's dead letters may exceed their limit by as much again, and by at least this, until the oldest are dropped.
/// Full: new inputs are dropped and counted.
pub const DEAD_LETTER_OVERSHOOT_BYTES_MIN: u64 = 64 << 20;

/// Dry runs at the same time. Full: another is refused.
pub const DRY_RUNS_MAX: usize = 8;

/// Inputs that one dry run compares. Full: further inputs are only counted.
pub const DRY_RUN_SAMPLES_MAX: usize = 2000;

/// Differences that a dry run returns. Full: more are only counted.
pub const DIFFERENCES_MAX: usize = 20;

/// Entries of one partition that are indexed ahead of a buffer's reader. Full: the others are indexed when these are taken.
pub const READ_AHEAD_MAX: usize = 256;

/// Bytes of one partition that are indexed ahead. Full: indexing resumes when these are taken.
pub const READ_AHEAD_BYTES_MAX: u64 = 256 << 10;

/// Bytes of a buffer's new entries that are also kept in memory. Full: the others are read from the store.
pub const CACHED_BYTES_MAX: u64 = 2 << 20;
