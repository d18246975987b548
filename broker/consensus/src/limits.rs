//! The bounds of the replicated configuration.

/// Voters of a group. Full: further core nodes follow as learners until a voter leaves.
pub const VOTERS_MAX: usize = 5;

/// Revisions in the history. Full: the oldest is forgotten.
pub const REVISIONS_MAX: usize = 100;

/// Bytes of keys and former values in the history. Full: the oldest revisions are forgotten, but never the last.
pub const HISTORY_BYTES_MAX: usize = 2 << 20;

/// Log entries between two compactions, and in one request. Full: the log is compacted; the others follow in the next request.
pub const ENTRIES_MAX: u64 = 16;

/// Bytes of a request or response between members. Full: it is refused.
pub const MESSAGE_BYTES_MAX: usize = 128 << 20;

/// Reports that wait for the controller. Full: further ones are dropped, and their nodes repeat them.
pub const REPORTS_MAX: usize = 1024;

/// Maps before its parent that a recovered map remembers, among them the first. Full: a copy of another is imported whole.
pub(crate) const EARLIER_MAPS_MAX: usize = 16;
