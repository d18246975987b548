//! Last-writer-wins ordering of writes from different nodes.

use crate::UnixMillis;

/// The last-writer-wins timestamp of a retained message, totally ordered across a cluster.
///
/// It comes from a hybrid logical clock, which follows wall time but never falls behind a timestamp that the writer
/// has seen. An overwrite therefore wins regardless of clock skew.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LwwTimestamp {
    /// 65,536ths of milliseconds since 1970-01-01 00:00 UTC.
    pub time: u64,
    /// Tie-breaker, derived from the written content.
    pub mark: u64,
}

impl LwwTimestamp {
    /// The first stamp of a millisecond.
    #[must_use]
    pub const fn at(wall: UnixMillis) -> Self {
        let time = wall.0.saturating_mul(1 << 16);
        Self { time, mark: 0 }
    }
}
