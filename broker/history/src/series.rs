//! Declares the recorded series and how each is aggregated.

/// How samples are aggregated into a longer step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Merge {
    /// The peak of a gauge.
    Max,
    /// The total of a counter.
    Sum,
}

impl Merge {
    fn of(self, one: u64, other: u64) -> u64 {
        match self {
            Self::Max => one.max(other),
            Self::Sum => one.saturating_add(other),
        }
    }
}

macro_rules! series {
    ($($(#[doc = $about:literal])+ $field:ident: $merge:ident,)+) => {
        /// Counter increases and gauge peaks over an interval.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct Sample {
            $($(#[doc = $about])+ pub $field: u64,)+
        }

        /// How many series there are.
        pub(crate) const COUNT: usize = Sample::SERIES.len();

        const MERGES: [Merge; COUNT] = [$(Merge::$merge),+];

        impl Sample {
            /// The name and description of each series.
            pub const SERIES: &[(&'static str, &'static str)] =
                &[$((stringify!($field), concat!($($about),+).trim_ascii()),)+];

            /// The name and value of each series.
            pub fn iter(&self) -> impl Iterator<Item = (&'static str, u64)> {
                [$((stringify!($field), self.$field),)+].into_iter()
            }

            pub(crate) const fn values(&self) -> [u64; COUNT] {
                [$(self.$field),+]
            }

            pub(crate) const fn of([$($field),+]: [u64; COUNT]) -> Self {
                Self { $($field),+ }
            }
        }
    };
}

series! {
    /// Messages from clients
    received: Sum,
    /// Messages to clients
    sent: Sum,
    /// Messages dropped without reaching any subscriber
    dropped: Sum,
    /// The part of `dropped` that a rule passed to an action or republished
    consumed_by_rules: Sum,
    /// Deliveries dropped for one subscriber
    delivery_dropped: Sum,
    /// Bytes of packets from clients
    received_bytes: Sum,
    /// Bytes of packets to clients
    sent_bytes: Sum,
    /// Sessions, connected and offline
    connections: Max,
    /// Connected clients
    live_connections: Max,
    /// Distinct topic filters
    topics: Max,
    /// Subscriptions, shared ones included
    subscriptions: Max,
    /// Shared subscriptions
    shared_subscriptions: Max,
    /// Retained messages
    retained_msg_count: Max,
    /// Messages queued in memory or on disk, for sessions and bridges
    queued_messages: Max,
    /// Bytes queued on disk for offline clients
    waiting_bytes: Max,
    /// CPU time in milliseconds
    cpu_ms: Sum,
    /// Bytes of resident memory
    memory_used: Max,
    /// Open file descriptors, including connections
    open_fds: Max,
    /// 99th percentile of group commit latency in microseconds, rounded up to a bucket of
    /// `skein_store_group_latency_seconds`
    store_latency_us: Max,
}

/// Aggregates `more` into `into`, series by series.
pub(crate) fn merge(into: &mut [u64], more: &[u64]) {
    for ((value, more), merge) in into.iter_mut().zip(more).zip(MERGES) {
        *value = merge.of(*value, *more);
    }
}
