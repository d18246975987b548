//! `streams` and `mq`: the declarations of streams and queues.

use std::collections::BTreeMap;

use crate::decoder::Decoder;
use crate::field::{Field, Section, section};
use crate::json::json;
use crate::key::Declaration;
use crate::node::{Content, Form, Node};
use crate::value::{Auto, ByteCount, DeclaredOverflow, Interval, Limit};
use crate::{Documents, Key};

section! {
    /// Stored messages that every reader can replay.
    pub struct StreamsConfig {
        /// A stream: `topic_filter` and its limits. Removing it deletes its messages after 24 hours. See [Streams and queues](streams.md).
        declared: Declared<StreamConfig>,
        /// Maximum number of streams. Streams and queues together are limited to 1000.
        max_stream_count: u16 = "1000"; in "0..1000",
    }
}

section! {
    /// Stored messages that go to one consumer each.
    pub struct QueuesConfig {
        /// A queue: `topic_filter` and its limits. Removing it deletes its messages after 24 hours. See [Streams and queues](streams.md).
        declared: Declared<QueueConfig>,
        /// Maximum number of queues.
        max_queue_count: u16 = "100"; in "0..1000",
    }
}

section! {
    /// What a stream or a queue stores.
    pub struct StreamConfig {
        /// The topics to store. Required.
        topic_filter: String = "",
        /// Older messages are deleted.
        data_retention_period: Limit<Interval> = "7d"; in "1s..infinity",
        /// Beyond these, the oldest messages are deleted.
        limits: StreamLimitsConfig,
        /// Whether a message replaces the stored one with the same key.
        is_lastvalue: bool = "false",
        /// The part of a message that is its key.
        key_expression: String = "message.from",
    }
}

section! {
    /// Totals for a whole stream, under EMQX's names.
    pub struct StreamLimitsConfig {
        /// Maximum number of messages.
        max_shard_message_count: Limit<u64> = "infinity"; in "1..infinity",
        /// Maximum size of their topics, properties and payloads.
        max_shard_message_bytes: Limit<ByteCount> = "infinity"; in "1KB..infinity",
    }
}

section! {
    /// How a queue delivers.
    pub struct DispatchConfig {
        /// Failed deliveries after which a message is a dead letter.
        max_deliveries: u32 = "20"; in "1..1000000",
        /// Where dead letters are published. Empty: they are kept in its dead-letter queue.
        dead_letter_topic: String = "",
        /// Whether a message waits until the earlier ones with its key are settled.
        is_ordered: bool = "false",
        /// How long a consumer may leave its oldest delivery unacknowledged.
        ack_timeout: Limit<Interval> = "30s"; in "1s..infinity",
        /// Maximum number of unacknowledged deliveries per consumer.
        prefetch: u16 = "32"; in "1..256",
        /// The first delay before a failed message is delivered again.
        retry_delay: Interval = "1s"; in "100ms..1d",
        /// The delay doubles up to this.
        max_retry_delay: Interval = "1m"; in "100ms..1d",
        /// What happens at the limits on bytes and messages. `auto`: `refuse_publisher`, or `drop_oldest` in a last-value queue.
        overflow: Auto<DeclaredOverflow> = "auto",
        /// Older dead letters are deleted.
        dead_letter_ttl: Limit<Interval> = "14d"; in "1s..infinity",
        /// Beyond this size, the oldest dead letters are deleted.
        max_dead_letter_bytes: Limit<ByteCount> = "256MB"; in "1KB..infinity",
        /// Accepted for compatibility with EMQX: consumers always take turns.
        dispatch_strategy: String = "round_robin",
    }
}

/// A queue, whose two groups of keys are written side by side.
#[derive(Clone, Debug, PartialEq)]
pub struct QueueConfig {
    /// What it stores.
    pub stream: StreamConfig,
    /// How it delivers.
    pub dispatch: DispatchConfig,
}

impl Section for QueueConfig {
    fn keys(path: &str, keys: &mut Vec<Key>) {
        <StreamConfig as Section>::keys(path, keys);
        <DispatchConfig as Section>::keys(path, keys);
    }

    fn read(fields: BTreeMap<String, Node>, decoder: &mut Decoder) -> Self {
        let mut keys = Vec::new();
        <DispatchConfig as Section>::keys("", &mut keys);
        let (dispatch, stream) = fields
            .into_iter()
            .partition(|(name, _)| keys.iter().any(|key| key.path == *name));
        Self {
            stream: Section::read(stream, decoder),
            dispatch: Section::read(dispatch, decoder),
        }
    }
}

/// Sections by name, which are replaced and deleted whole, like [`Documents`].
#[derive(Clone, Debug, PartialEq)]
pub struct Declared<T>(pub BTreeMap<String, T>);

impl<T: Section> Field for Declared<T> {
    fn keys(declaration: &Declaration, path: &str, keys: &mut Vec<Key>) {
        Documents::keys(declaration, path, keys);
    }

    fn read(declaration: &Declaration, node: Option<Node>, decoder: &mut Decoder) -> Self {
        decoder.at(declaration.name, |decoder| {
            let mut declared = BTreeMap::new();
            for (name, node) in decoder.fields(node) {
                if matches!(&node.content, Content::Scalar(scalar) if scalar.form == Form::Null) {
                    continue;
                }
                let section = decoder.at(&name, |decoder| {
                    decoder.accept_text(json(node.clone()).to_string(), &node.origin);
                    // It is listed as one value, not field by field.
                    let listed = decoder.values.len();
                    let fields = decoder.fields(Some(node));
                    let section = T::read(fields, decoder);
                    decoder.values.truncate(listed);
                    section
                });
                declared.insert(name, section);
            }
            Self(declared)
        })
    }
}
