//! The stored metadata of a stream: its immutable fields, its limits and its epochs.

use wire_message::TopicFilter;

use crate::UnixMillis;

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
pub struct Retention {
    /// The age of a message.
    pub age_ms: u64,
    /// The size of all messages.
    pub bytes: u64,
    /// The number of messages.
    pub messages: u64,
}

/// The part of a stream that was appended between two loads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamEpoch {
    /// The time of the load, so that it also exceeds the numbers of epochs that the store has lost.
    pub number: u64,
    /// Its first offset.
    pub first: u64,
}

/// The content of a stream's session record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamMetadata {
    /// The immutable fields.
    pub identity: StreamIdentity,
    /// The limits in force.
    pub retention: Retention,
    /// Lower limits that are declared, and since when.
    pub lowered: Option<(Retention, UnixMillis)>,
    /// Whether the hash of a key includes the tenant.
    pub has_tenant_keys: bool,
    /// In ascending order.
    pub epochs: Vec<StreamEpoch>,
}

/// The part of a message that is its key. A missing part counts as empty, but replaces no last value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MessageKey {
    /// The publisher's client ID.
    ClientId,
    /// The topic.
    Topic,
    /// One level of the topic, counted from 0.
    TopicLevel(usize),
    /// The first user property with this name.
    UserProperty(Box<str>),
}

impl Retention {
    /// The higher of each limit.
    #[must_use]
    pub fn widest(self, other: Self) -> Self {
        Self {
            age_ms: self.age_ms.max(other.age_ms),
            bytes: self.bytes.max(other.bytes),
            messages: self.messages.max(other.messages),
        }
    }
}

impl StreamMetadata {
    /// The text in the session record and between nodes: numbers, the filter and the key's property, separated by U+0000.
    #[must_use]
    pub fn encode(&self) -> String {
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

    /// The inverse of [`Self::encode`]; `None` if the text is invalid.
    #[must_use]
    pub fn decode(text: &str) -> Option<Self> {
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
                .map(|&[number, first]| StreamEpoch { number, first })
                .collect(),
        })
    }
}
