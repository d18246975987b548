//! What the store knows about a stream's declaration, whatever the configuration says.

use std::time::Duration;

use store_model::UnixMillis;
use wire_message::TopicFilter;

use crate::settings::{MessageKey, StreamDefinition};

/// How long messages are kept after the configuration has stopped covering them.
pub const STREAM_GRACE_PERIOD: Duration = Duration::from_hours(24);

/// The immutable fields of a stream, on which its messages depend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamIdentity {
    /// Whether it is a queue.
    pub is_queue: bool,
    /// The topics that it stores.
    pub filter: TopicFilter,
    /// Whether a message replaces the one with its key.
    pub is_last_value: bool,
    /// The part of a message that is its key.
    pub key: MessageKey,
}

/// The limits beyond which a stream's oldest messages are deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Retention {
    pub(crate) age_ms: u64,
    pub(crate) bytes: u64,
    pub(crate) messages: u64,
}

/// The part of a stream that was appended between two loads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Epoch {
    /// The time of the load, so that it also exceeds the numbers of epochs that the store has lost.
    pub(crate) number: u64,
    pub(crate) first: u64,
}

/// The content of a stream's session record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamMetadata {
    /// The immutable fields.
    pub identity: StreamIdentity,
    /// The limits in force.
    pub(crate) retention: Retention,
    /// Lower limits that are declared, and since when.
    pub(crate) lowered: Option<(Retention, UnixMillis)>,
    /// Whether the hash of a key includes the tenant.
    pub(crate) has_tenant_keys: bool,
    /// In ascending order.
    pub(crate) epochs: Vec<Epoch>,
}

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

impl StreamIdentity {
    /// The immutable fields of a declaration.
    #[must_use]
    pub fn of(definition: &StreamDefinition) -> Self {
        Self {
            is_queue: definition.queue.is_some(),
            filter: definition.filter.clone(),
            is_last_value: definition.is_last_value,
            key: definition.key.clone(),
        }
    }

    /// The first field in which a declaration differs, by its name in the configuration.
    #[must_use]
    pub fn conflict(&self, definition: &StreamDefinition) -> Option<&'static str> {
        let fields = [
            ("type", self.is_queue != definition.queue.is_some()),
            ("topic_filter", self.filter != definition.filter),
            (
                "is_lastvalue",
                self.is_last_value != definition.is_last_value,
            ),
            ("key_expression", self.key != definition.key),
        ];
        fields
            .into_iter()
            .find_map(|(name, differs)| differs.then_some(name))
    }
}

impl StreamDefinition {
    /// Whether one of the limits that delete messages is lower than in `former`, also for dead letters.
    #[must_use]
    pub fn lowers_limits(&self, former: &Self) -> bool {
        let own = Retention::of(self);
        let dead_letters = |it: &Self| it.dead_letters().as_ref().map(Retention::of);
        let mut pairs = dead_letters(self)
            .zip(dead_letters(former))
            .into_iter()
            .chain([(own, Retention::of(former))]);
        pairs.any(|(new, old)| new.widest(old) != new)
    }
}

impl Retention {
    pub(crate) fn of(definition: &StreamDefinition) -> Self {
        let deleting = |limit| {
            if definition.refuses_publishers() {
                u64::MAX
            } else {
                limit
            }
        };
        Self {
            age_ms: u64::try_from(definition.age_max.as_millis()).unwrap_or(u64::MAX),
            bytes: deleting(definition.bytes_max),
            messages: deleting(definition.messages_max),
        }
    }

    /// The higher of each limit.
    pub(crate) fn widest(self, other: Self) -> Self {
        Self {
            age_ms: self.age_ms.max(other.age_ms),
            bytes: self.bytes.max(other.bytes),
            messages: self.messages.max(other.messages),
        }
    }
}

impl StoredStream {
    /// Whether a declaration lowers a limit below what is stored.
    #[must_use]
    pub fn is_truncated_by(&self, definition: &StreamDefinition, now: UnixMillis) -> bool {
        let (old, new) = (self.metadata.retention, Retention::of(definition));
        self.messages > 0
            && (new.messages < old.messages.min(self.messages)
                || new.bytes < old.bytes.min(self.bytes)
                || new.age_ms < old.age_ms.min(now.0.saturating_sub(self.oldest.0)))
    }
}

impl StreamMetadata {
    /// The text in the session record's user name: numbers, the filter and the key's property, separated by U+0000.
    pub(crate) fn encode(&self) -> String {
        let identity = &self.identity;
        let (key, property) = match &identity.key {
            MessageKey::ClientId => ([0, 0], ""),
            MessageKey::Topic => ([1, 0], ""),
            MessageKey::TopicLevel(level) => ([2, *level as u64], ""),
            MessageKey::UserProperty(name) => ([3, 0], &**name),
        };
        let (lowered, since) = self.lowered.unwrap_or((self.retention, UnixMillis(0)));
        let mut words = vec![1];
        words.extend(
            [
                identity.is_queue,
                identity.is_last_value,
                self.has_tenant_keys,
            ]
            .map(u64::from),
        );
        words.extend(key);
        for limits in [self.retention, lowered] {
            words.extend([limits.age_ms, limits.bytes, limits.messages]);
        }
        words.push(since.0);
        words.extend(self.epochs.iter().flat_map(|it| [it.number, it.first]));
        let words: Vec<_> = words.iter().map(u64::to_string).collect();
        format!(
            "{}\0{}\0{property}",
            words.join(" "),
            identity.filter.as_str()
        )
    }

    pub(crate) fn decode(text: &str) -> Option<Self> {
        let mut parts = text.splitn(3, '\0');
        let words = parts.next()?.split(' ').map(|it| it.parse().ok());
        let words: Vec<u64> = words.collect::<Option<_>>()?;
        let (filter, property) = (parts.next()?.try_into().ok()?, parts.next()?);
        let (&[1, is_queue, is_last_value, has_tenant_keys, key, level], rest) =
            words.split_first_chunk::<6>()?
        else {
            return None;
        };
        let (retention, rest) = rest.split_first_chunk::<3>()?;
        let (lowered, rest) = rest.split_first_chunk::<3>()?;
        let (&since, epochs) = rest.split_first()?;
        let limits = |&[age_ms, bytes, messages]: &[u64; 3]| Retention {
            age_ms,
            bytes,
            messages,
        };
        let key = match key {
            0 => MessageKey::ClientId,
            1 => MessageKey::Topic,
            2 => MessageKey::TopicLevel(level.try_into().ok()?),
            3 => MessageKey::UserProperty(property.into()),
            _ => return None,
        };
        let epochs = epochs.as_chunks::<2>().0.iter();
        Some(Self {
            identity: StreamIdentity {
                is_queue: is_queue != 0,
                filter,
                is_last_value: is_last_value != 0,
                key,
            },
            retention: limits(retention),
            lowered: (lowered != retention).then(|| (limits(lowered), UnixMillis(since))),
            has_tenant_keys: has_tenant_keys != 0,
            epochs: epochs
                .map(|&[number, first]| Epoch { number, first })
                .collect(),
        })
    }
}
