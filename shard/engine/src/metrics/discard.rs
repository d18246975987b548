//! Why an acknowledged message is removed without being delivered. Each reason is declared once: description, name and intent.
//!
//! The metrics, `/drops`, the log and the alarm `messages_dropped` all derive from [`Discards`].

use crate::limits::DIAGNOSTIC_TOPIC_BYTES_MAX;

/// Whether a client or an operator asked for a removal.
enum Intent {
    Requested,
    Loss,
}

macro_rules! reasons {
    ($(#[doc = $about:literal] $reason:ident = $name:literal, $intent:ident;)+) => {
        /// The reason for removing an acknowledged message that is undelivered. `guide/diagnostics-reference.md` lists each one.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Discard {
            $(#[doc = $about] $reason,)+
        }

        impl Discard {
            /// All reasons, in the order of their discriminants.
            pub const ALL: &[Self] = &[$(Self::$reason),+];

            /// The machine-readable name.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$reason => $name,)+ }
            }

            /// A one-sentence description without a final period.
            #[must_use]
            pub const fn about(self) -> &'static str {
                match self { $(Self::$reason => $about.trim_ascii(),)+ }
            }

            /// Whether nobody asked for the removal, so that it raises an alarm.
            #[must_use]
            pub const fn is_loss(self) -> bool {
                matches!(match self { $(Self::$reason => Intent::$intent,)+ }, Intent::Loss)
            }

            /// The name and description of its counter.
            pub(super) const fn metric(self) -> (&'static str, &'static str) {
                match self {
                    $(Self::$reason => (
                        concat!("messages.discarded.", $name),
                        concat!("Acknowledged messages discarded.", $about, "."),
                    ),)+
                }
            }
        }
    };
}

reasons! {
    /// A session's queue was full
    SessionQueueFull = "queue_full", Loss;
    /// The disk budget was exhausted
    DiskBudget = "waiting_full", Loss;
    /// A tenant exceeded its quota of stored bytes
    TenantQuota = "tenant_quota", Loss;
    /// The session of a slow consumer was ended
    SlowConsumer = "slow_consumer", Loss;
    /// A session was ended to free memory
    MemoryLimit = "memory_limit", Loss;
    /// The session ended with its connection, by a clean start or by an operator
    SessionEnded = "session_ended", Requested;
    /// The session expired while its client was offline
    SessionExpired = "session_expired", Requested;
    /// An MQTT 3 or MQTT-SN client stayed offline for longer than the broker's `session_expiry_interval`
    SessionTimeout = "session_timeout", Loss;
    /// The message expired
    Expired = "expired", Requested;
    /// The message exceeded the client's Maximum Packet Size
    TooLarge = "too_large", Requested;
    /// The ACL no longer allowed the subscription
    Revoked = "revoked", Loss;
    /// The client had unsubscribed, or its subscription was granted without the topic
    NotSubscribed = "not_subscribed", Requested;
    /// The link to an unreachable node was full
    NodeUnreachable = "node_unreachable", Loss;
    /// A member of a shared subscription ended its session during a QoS 2 delivery
    GroupQos2 = "group_qos2", Loss;

    /// A stream's retention removed the message
    StreamRetention = "stream_retention", Requested;
    /// A newer message with the same key replaced it
    Superseded = "superseded", Requested;
    /// A queue exceeded its size limit
    QueueLimit = "queue_limit", Loss;
    /// The message was not consumed within its queue's retention period
    QueueRetention = "queue_retention", Loss;

    /// The buffer of an action or a rule was full
    BufferFull = "buffer_full", Loss;
    /// The action's `request_ttl` passed
    RequestTtl = "request_ttl", Requested;
    /// A buffer entry from another node could not be decoded
    Undecodable = "undecodable", Loss;
    /// A dead-letter queue exceeded its size or age limit
    DeadLetterLimit = "dead_letter_limit", Loss;

    /// An operator purged the messages
    Purged = "purged", Requested;
    /// An operator deleted the messages or what held them
    Deleted = "deleted", Requested;
    /// The configuration no longer declared what held the messages
    Undeclared = "undeclared", Loss;
    /// A restore replaced what held the messages
    Restored = "restored", Loss;
}

/// The discards for one reason.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Total {
    count: u64,
    holder: String,
}

/// The number of discarded messages for each reason. A message counts once for each holder that discards it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Discards([Total; Discard::ALL.len()]);

impl Discards {
    /// Counts `count` messages of `holder`: a client ID, or the name of a stream, queue or action.
    pub fn record(&mut self, reason: Discard, count: u64, holder: &str) {
        if count > 0 {
            let total = &mut self.0[reason as usize];
            total.count += count;
            holder[..holder.floor_char_boundary(DIAGNOSTIC_TOPIC_BYTES_MAX)]
                .clone_into(&mut total.holder);
        }
    }

    /// The number of messages discarded for `reason`.
    #[must_use]
    pub const fn count(&self, reason: Discard) -> u64 {
        self.0[reason as usize].count
    }

    /// The value of the metric for `reason`. That of `session_expired` covers all sessions, whoever chose their interval.
    pub(super) fn metric_value(&self, reason: Discard) -> u64 {
        let included = (reason == Discard::SessionExpired).then_some(Discard::SessionTimeout);
        self.count(reason) + included.map_or(0, |it| self.count(it))
    }

    /// The reasons that have occurred, each with its count and its latest holder.
    pub fn iter(&self) -> impl Iterator<Item = (Discard, u64, &str)> {
        let all = Discard::ALL.iter().zip(&self.0);
        all.filter(|(_, total)| total.count > 0)
            .map(|(reason, total)| (*reason, total.count, &*total.holder))
    }

    /// Adds what `now` has counted since `before`.
    pub fn add_since(&mut self, now: &Self, before: &Self) {
        for (reason, count, holder) in now.iter() {
            self.record(reason, count.saturating_sub(before.count(reason)), holder);
        }
    }

    /// Adds the counts of `other`.
    pub fn add(&mut self, other: &Self) {
        self.add_since(other, &Self::default());
    }
}
