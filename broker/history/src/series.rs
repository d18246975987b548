//! What is remembered: each series declared once, with its name and how longer times are made of shorter ones.

/// How the figure of a longer time is made of those of its parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Merge {
    /// The most there was at once.
    Most,
    /// All of them.
    Sum,
}

impl Merge {
    fn of(self, one: u64, other: u64) -> u64 {
        match self {
            Self::Most => one.max(other),
            Self::Sum => one.saturating_add(other),
        }
    }
}

macro_rules! series {
    ($($(#[doc = $about:literal])+ $field:ident: $merge:ident,)+) => {
        /// What happened in a stretch of time, and the most there was at once in it.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct Sample {
            $($(#[doc = $about])+ pub $field: u64,)+
        }

        /// How many series there are.
        pub(crate) const COUNT: usize = Sample::SERIES.len();

        const MERGES: [Merge; COUNT] = [$(Merge::$merge),+];

        impl Sample {
            /// The series by name, with what they tell.
            pub const SERIES: &[(&'static str, &'static str)] =
                &[$((stringify!($field), concat!($($about),+).trim_ascii()),)+];

            /// Every figure with its name.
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
    /// Deliveries dropped for one subscriber
    delivery_dropped: Sum,
    /// Bytes of packets from clients
    received_bytes: Sum,
    /// Bytes of packets to clients
    sent_bytes: Sum,
    /// Sessions, connected and offline
    connections: Most,
    /// Connected clients
    live_connections: Most,
    /// Distinct topic filters
    topics: Most,
    /// Subscriptions, shared ones included
    subscriptions: Most,
    /// Shared subscriptions
    shared_subscriptions: Most,
    /// Retained messages
    retained_msg_count: Most,
    /// Messages queued in memory
    queued_messages: Most,
    /// Bytes queued on disk for offline clients
    waiting_bytes: Most,
    /// CPU time in milliseconds
    cpu_ms: Sum,
    /// Bytes of resident memory
    memory_used: Most,
    /// Open file descriptors, including connections
    open_fds: Most,
    /// 99th percentile of group commit latency in microseconds, rounded up to a bucket of
    /// `skein_store_group_latency_seconds`
    store_latency_us: Most,
}

/// Adds a figure of each series to those that are there.
pub(crate) fn merge(into: &mut [u64], more: &[u64]) {
    for ((value, more), merge) in into.iter_mut().zip(more).zip(MERGES) {
        *value = merge.of(*value, *more);
    }
}
