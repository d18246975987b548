//! The Kafka source: a member of a consumer group, which commits what is durable.
//!
//! Record headers are not read: the library panics on a header name that is not UTF-8.

use core::convert::Infallible;
use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::FutureExt as _;
use rdkafka::consumer::{CommitMode, Consumer as _, StreamConsumer};
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode as Code};
use rdkafka::{ClientConfig, Message, Offset, Timestamp, TopicPartitionList};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::timeout;
use utoipa::ToSchema;

use super::client::{Context, Detached, blocking};
use super::record::default_batch_bytes;
use super::{Kafka, Session, check_topic};
use crate::contract::{Inlet, Settings, Source};
use crate::setting::{ByteCount, Interval};
use crate::skeleton::column_of;
use crate::{Error, SourceMessage};

/// Records that are delivered together.
const RECORDS_MAX: usize = 1000;

/// Kilobytes of records that librdkafka fetches ahead.
const PREFETCH_KB: &str = "16384";

/// How long the partitions of a killed node wait for it.
const SESSION_TIMEOUT_MS: &str = "10000";

/// How long it takes to notice a new partition.
const METADATA_REFRESH_MS: &str = "10000";

/// Connection errors, from which librdkafka recovers. The connector's health check reports them.
const TRANSIENT: [Code; 4] = [
    Code::AllBrokersDown,
    Code::BrokerTransportFailure,
    Code::OperationTimedOut,
    Code::Resolve,
];

/// The answers to a commit by a consumer that is not a member of a group that has some.
const NOT_A_MEMBER: [Code; 3] = [
    Code::UnknownMemberId,
    Code::IllegalGeneration,
    Code::RebalanceInProgress,
];

/// How often a consumer that joins its group looks for its assignment.
const JOIN_POLL: Duration = Duration::from_millis(200);

type Consumer = StreamConsumer<Context>;

/// The topic to read.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct KafkaSource {
    /// Kafka topic.
    topic: String,
    /// Consumer group. Default: `skein-` and the name of the source.
    group_id: Option<String>,
    #[serde(default)]
    offset_reset_policy: Start,
    /// Time between commits of the offsets of durable messages.
    #[serde(default = "one_second", deserialize_with = "seconds")]
    offset_commit_interval_seconds: Interval,
    /// Bytes per fetch and partition, and per batch of messages.
    #[serde(default = "default_batch_bytes")]
    max_batch_bytes: ByteCount,
    /// How long a fetch waits for records.
    #[serde(default = "one_second")]
    max_wait_time: Interval,
    #[serde(default)]
    key_encoding_mode: Encoding,
    #[serde(default)]
    value_encoding_mode: Encoding,
}

/// Where a new consumer group starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum Start {
    #[default]
    Latest,
    Earliest,
}

/// Give the column as UTF-8 text (`none`) or in Base64.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum Encoding {
    #[default]
    None,
    Base64,
}

const fn one_second() -> Interval {
    Interval::seconds(1)
}

/// An interval in which a number without a unit counts seconds.
fn seconds<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Interval, D::Error> {
    let value = Value::deserialize(from)?;
    let value = value
        .as_u64()
        .map_or(value, |count| format!("{count}s").into());
    Interval::try_from(value).map_err(serde::de::Error::custom)
}

impl Settings for KafkaSource {
    const EXAMPLE: &'static str = r#"{"topic": "commands"}"#;
}

#[async_trait]
impl Source for KafkaSource {
    type Connector = Kafka;
    type Parameters = Self;

    fn new(it: Self, _: &Kafka) -> Result<Self, Error> {
        check_topic(&it.topic).map_err(|error| Error::new("topic", error))?;
        if !(1 << 10..=16 << 20).contains(&it.max_batch_bytes.0) {
            return Err(Error::new("max_batch_bytes", "expected 1KB to 16MB"));
        }
        for (key, interval) in [
            (
                "offset_commit_interval_seconds",
                it.offset_commit_interval_seconds,
            ),
            ("max_wait_time", it.max_wait_time),
        ] {
            if !(10..=50_000).contains(&interval.0.as_millis()) {
                return Err(Error::new(key, "expected 10ms to 50s"));
            }
        }
        Ok(it)
    }

    async fn run(
        &self,
        kafka: &Kafka,
        _: &Session,
        inlet: &dyn Inlet,
    ) -> Result<Infallible, String> {
        let config = self.config(kafka, inlet.name());
        self.position_group(&config, kafka.metadata_timeout).await?;
        let (consumer, context) = open(&config).await?;
        let subscribed = consumer.subscribe(&[&self.topic]);
        subscribed.map_err(|error| context.explain(&error))?;
        inlet.ready();
        loop {
            let received = self.receive(&consumer).await;
            let (messages, offsets) = received.map_err(|error| context.explain(&error))?;
            inlet.deliver(messages).await?;
            for (partition, offset) in offsets {
                let mut list = TopicPartitionList::new();
                // If the partition has moved, its new owner reads these records again.
                _ = list
                    .add_partition_offset(&self.topic, partition, Offset::Offset(offset + 1))
                    .and_then(|()| consumer.store_offsets(&list));
            }
        }
    }
}

impl KafkaSource {
    fn config(&self, kafka: &Kafka, name: &str) -> ClientConfig {
        let group = self.group_id.clone().filter(|group| !group.is_empty());
        let millis = |interval: Interval| interval.0.as_millis().to_string();
        let mut config = kafka.config.clone();
        config
            .set("group.id", group.unwrap_or_else(|| format!("skein-{name}")))
            // This applies to a new partition and to an offset that retention has removed, where
            // `latest` would skip records. `position_group` positions a new group.
            .set("auto.offset.reset", "earliest")
            .set("topic.metadata.refresh.interval.ms", METADATA_REFRESH_MS)
            .set("enable.auto.offset.store", "false")
            .set(
                "auto.commit.interval.ms",
                millis(self.offset_commit_interval_seconds),
            )
            .set("fetch.wait.max.ms", millis(self.max_wait_time))
            .set(
                "max.partition.fetch.bytes",
                self.max_batch_bytes.0.to_string(),
            )
            .set("queued.max.messages.kbytes", PREFETCH_KB)
            .set("fetch.queue.backoff.ms", "20")
            .set("session.timeout.ms", SESSION_TIMEOUT_MS);
        config
    }

    /// Checks the topic. With `latest`, commits the end of each partition if the group has no offset for the topic.
    ///
    /// One commit covers all partitions, because a partition without an offset counts as new and is read from its start.
    async fn position_group(&self, config: &ClientConfig, limit: Duration) -> Result<(), String> {
        let (consumer, context) = open(config).await?;
        let (client, topic, start) = (
            Arc::clone(&consumer),
            self.topic.clone(),
            self.offset_reset_policy,
        );
        let ends = blocking(&context, move || {
            start_offsets(&client, &topic, start, limit)
        });
        let Some(ends) = ends.await? else {
            return Ok(());
        };
        let commit = || {
            let (client, ends) = (Arc::clone(&consumer), ends.clone());
            blocking(&context, move || commit_start(&client, &ends, limit))
        };
        if commit().await? {
            return Ok(());
        }
        // Only a member may commit now. This consumer joins for that alone, and discards what it receives.
        let subscribed = consumer.subscribe(&[&self.topic]);
        subscribed.map_err(|error| context.explain(&error))?;
        while !(context.is_member() && commit().await?) {
            if let Ok(Err(error)) = timeout(JOIN_POLL, self.receive(&consumer)).await {
                return Err(context.explain(&error));
            }
        }
        Ok(())
    }

    /// Waits for a record, and adds those that have already arrived. Also returns the last offset
    /// of each partition.
    async fn receive(
        &self,
        consumer: &Consumer,
    ) -> KafkaResult<(Vec<SourceMessage>, BTreeMap<i32, i64>)> {
        let (mut messages, mut offsets, mut bytes) = (Vec::new(), BTreeMap::new(), 0);
        while messages.len() < RECORDS_MAX && bytes < self.max_batch_bytes.as_usize() {
            let next = if messages.is_empty() {
                Some(consumer.recv().await)
            } else {
                consumer.recv().now_or_never()
            };
            match next {
                None => break,
                Some(Ok(record)) => {
                    bytes += record.key_len() + record.payload_len();
                    offsets.insert(record.partition(), record.offset());
                    messages.push(self.message(&record));
                }
                Some(Err(KafkaError::MessageConsumption(code))) if TRANSIENT.contains(&code) => {}
                Some(Err(error)) => return Err(error),
            }
        }
        Ok((messages, offsets))
    }

    fn message(&self, record: &impl Message) -> SourceMessage {
        let encode = |bytes: Option<&[u8]>, encoding| {
            Value::from(bytes.map(|bytes| match encoding {
                Encoding::None => column_of(bytes),
                Encoding::Base64 => STANDARD.encode(bytes).into(),
            }))
        };
        let time_type = match record.timestamp() {
            Timestamp::CreateTime(_) => Some("create"),
            Timestamp::LogAppendTime(_) => Some("append"),
            Timestamp::NotAvailable => None,
        };
        let columns = [
            ("topic", self.topic.clone().into()),
            ("partition", record.partition().into()),
            ("offset", record.offset().into()),
            ("key", encode(record.key(), self.key_encoding_mode)),
            ("ts", record.timestamp().to_millis().into()),
            ("ts_type", time_type.into()),
        ];
        // Without this column, rules see the binary payload as `value`.
        let is_payload =
            record.payload().is_some() && matches!(self.value_encoding_mode, Encoding::None);
        let value =
            (!is_payload).then(|| ("value", encode(record.payload(), self.value_encoding_mode)));
        SourceMessage {
            payload: Bytes::copy_from_slice(record.payload().unwrap_or_default()),
            properties: Bytes::new(),
            columns: columns
                .into_iter()
                .chain(value)
                .map(|(key, it)| (key.to_owned(), it))
                .collect(),
        }
    }
}

async fn open(config: &ClientConfig) -> Result<(Arc<Detached<Consumer>>, Context), String> {
    let context = Context::default();
    let (config, shared) = (config.clone(), context.clone());
    let consumer = blocking(&context, move || {
        let consumer: Consumer = config.create_with_context(shared)?;
        Ok(Arc::new(Detached::new(consumer)))
    });
    let consumer = consumer.await?;
    Ok((consumer, context))
}

/// The ends of the partitions, if the group is to start there. It is an error if the topic is missing.
fn start_offsets(
    consumer: &Consumer,
    topic: &str,
    start: Start,
    limit: Duration,
) -> KafkaResult<Option<TopicPartitionList>> {
    let (mut partitions, mut ends) = (TopicPartitionList::new(), TopicPartitionList::new());
    for found in consumer.fetch_metadata(Some(topic), limit)?.topics() {
        if let Some(error) = found.error() {
            return Err(KafkaError::MetadataFetch(error.into()));
        }
        for partition in found.partitions() {
            partitions.add_partition(topic, partition.id());
        }
    }
    if start == Start::Earliest || !is_new_group(consumer, &partitions, limit)? {
        return Ok(None);
    }
    for partition in partitions.elements() {
        let (_, end) = consumer.fetch_watermarks(topic, partition.partition(), limit)?;
        ends.add_partition_offset(topic, partition.partition(), Offset::Offset(end))?;
    }
    Ok(Some(ends))
}

/// Commits `ends` unless another node was first. Returns false if the group takes commits only from its members.
fn commit_start(
    consumer: &Consumer,
    ends: &TopicPartitionList,
    limit: Duration,
) -> KafkaResult<bool> {
    if !is_new_group(consumer, ends, limit)? {
        return Ok(true);
    }
    match consumer.commit(ends, CommitMode::Sync) {
        Err(KafkaError::ConsumerCommit(code)) if NOT_A_MEMBER.contains(&code) => Ok(false),
        result => result.map(|()| true),
    }
}

/// Whether the group has no offset for any of `partitions`.
fn is_new_group(
    consumer: &Consumer,
    partitions: &TopicPartitionList,
    limit: Duration,
) -> KafkaResult<bool> {
    let committed = consumer.committed_offsets(partitions.clone(), limit)?;
    let committed = committed.elements();
    Ok(!committed.is_empty() && committed.iter().all(|it| it.offset() == Offset::Invalid))
}

#[cfg(test)]
mod tests {
    use rdkafka::consumer::BaseConsumer;
    use rdkafka::producer::{FutureProducer, FutureRecord};
    use serde_json::json;
    use tokio::sync::{Mutex, Notify};

    use super::super::mock_cluster;
    use super::*;
    use crate::contract::{Connector as _, Identity};
    use crate::harness::connector;

    /// Fails as a broker does that cannot store the messages.
    #[derive(Default)]
    struct Failing(Notify, Mutex<Vec<SourceMessage>>);

    #[async_trait]
    impl Inlet for Failing {
        fn name(&self) -> &'static str {
            "test"
        }

        fn ready(&self) {
            self.0.notify_one();
        }

        async fn deliver(&self, messages: Vec<SourceMessage>) -> Result<(), String> {
            *self.1.lock().await = messages;
            Err("disk full".to_owned())
        }
    }

    #[tokio::test]
    async fn a_record_that_is_not_durable_is_read_again() {
        let cluster = mock_cluster(1);
        let settings = json!({"bootstrap_hosts": cluster.bootstrap_servers()});
        let kafka: Kafka = connector(&settings).unwrap();
        let session = kafka.connect(&Identity::default()).await.unwrap();
        let producer: FutureProducer = kafka.config.create().unwrap();
        let produce = async |n: u8| {
            let payload = n.to_string();
            let record = FutureRecord::<(), _>::to("t").payload(&payload);
            producer.send(record, Duration::ZERO).await.unwrap();
        };
        let source: KafkaSource = serde_json::from_value(json!({"topic": "t"})).unwrap();
        produce(1).await;
        for n in [2, 3] {
            let inlet = Failing::default();
            let (result, ()) = tokio::join!(source.run(&kafka, &session, &inlet), async {
                inlet.0.notified().await;
                produce(n).await;
            });
            assert_eq!(result.unwrap_err(), "disk full");
            let first = inlet.1.into_inner().remove(0);
            assert_eq!(
                (&first.payload[..], &first.columns["offset"]),
                (&b"2"[..], &json!(1))
            );
        }
    }

    /// The first record that a group with `offset` in partition 0 reads, if only `filled` has one.
    async fn first_record(offset: i64, filled: i32) -> SourceMessage {
        let cluster = mock_cluster(2);
        let settings = json!({"bootstrap_hosts": cluster.bootstrap_servers()});
        let kafka: Kafka = connector(&settings).unwrap();
        let source: KafkaSource = serde_json::from_value(json!({"topic": "t"})).unwrap();
        let producer: FutureProducer = kafka.config.create().unwrap();
        let record = FutureRecord::<(), _>::to("t")
            .partition(filled)
            .payload("kept");
        producer.send(record, Duration::ZERO).await.unwrap();
        let mut offsets = TopicPartitionList::new();
        offsets
            .add_partition_offset("t", 0, Offset::Offset(offset))
            .unwrap();
        let previous: BaseConsumer = source.config(&kafka, "test").create().unwrap();
        previous.commit(&offsets, CommitMode::Sync).unwrap();
        let session = kafka.connect(&Identity::default()).await.unwrap();
        let inlet = Failing::default();
        let run = source.run(&kafka, &session, &inlet);
        let ended = timeout(Duration::from_secs(40), run).await;
        assert_eq!(ended.expect("a record arrives").unwrap_err(), "disk full");
        inlet.1.into_inner().remove(0)
    }

    #[tokio::test]
    async fn an_offset_out_of_range_skips_no_record() {
        assert_eq!(first_record(100, 0).await.payload, "kept");
    }

    #[tokio::test]
    async fn a_partition_without_an_offset_is_read_from_its_start() {
        assert_eq!(first_record(0, 1).await.payload, "kept");
    }
}
