//! How a stream's declaration compares with what is stored.

use std::time::Duration;

use store_model::{Retention, StreamIdentity, StreamMetadata, UnixMillis};

use crate::settings::StreamDefinition;

/// How long messages are kept after the configuration has stopped covering them.
pub const STREAM_GRACE_PERIOD: Duration = Duration::from_hours(24);

/// A stream in the store, which need not be declared.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredStream {
    /// Its immutable fields and limits.
    pub metadata: StreamMetadata,
    /// The number of messages.
    pub messages: u64,
    pub(crate) bytes: u64,
    pub(crate) oldest: UnixMillis,
}

/// How a stream with messages differs from the configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamMismatch {
    /// It is declared with another value of this immutable field. The stored value applies.
    Field(&'static str),
    /// It is declared with limits that will delete messages at this time.
    Limits(UnixMillis),
    /// It is not declared, and will be deleted at this time.
    Undeclared(UnixMillis),
}

impl StreamDefinition {
    /// The immutable fields.
    #[must_use]
    pub fn identity(&self) -> StreamIdentity {
        StreamIdentity {
            is_queue: self.queue.is_some(),
            filter: self.filter.clone(),
            is_last_value: self.is_last_value,
            key: self.key.clone(),
        }
    }

    /// The first field that differs from `stored`, by its name in the configuration.
    #[must_use]
    pub fn conflict(&self, stored: &StreamIdentity) -> Option<&'static str> {
        let fields = [
            ("type", stored.is_queue != self.queue.is_some()),
            ("topic_filter", stored.filter != self.filter),
            ("is_lastvalue", stored.is_last_value != self.is_last_value),
            ("key_expression", stored.key != self.key),
        ];
        fields
            .into_iter()
            .find_map(|(name, differs)| differs.then_some(name))
    }

    /// Whether one of the limits that delete messages is lower than in `former`, also for dead letters.
    #[must_use]
    pub fn lowers_limits(&self, former: &Self) -> bool {
        let dead_letters = |it: &Self| it.dead_letters().as_ref().map(Self::retention);
        let mut pairs = dead_letters(self)
            .zip(dead_letters(former))
            .into_iter()
            .chain([(self.retention(), former.retention())]);
        pairs.any(|(new, old)| new.widest(old) != new)
    }

    pub(crate) fn retention(&self) -> Retention {
        let deleting = |limit| {
            if self.refuses_publishers() {
                u64::MAX
            } else {
                limit
            }
        };
        Retention {
            age_ms: u64::try_from(self.age_max.as_millis()).unwrap_or(u64::MAX),
            bytes: deleting(self.bytes_max),
            messages: deleting(self.messages_max),
        }
    }
}

impl StoredStream {
    /// Whether a declaration lowers a limit below what is stored.
    #[must_use]
    pub fn is_truncated_by(&self, definition: &StreamDefinition, now: UnixMillis) -> bool {
        let (old, new) = (self.metadata.retention, definition.retention());
        self.messages > 0
            && (new.messages < old.messages.min(self.messages)
                || new.bytes < old.bytes.min(self.bytes)
                || new.age_ms < old.age_ms.min(now.0.saturating_sub(self.oldest.0)))
    }
}
