//! The Kafka action: an idempotent producer.

use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use futures_util::future::join_all;
use rdkafka::ClientConfig;
use rdkafka::error::RDKafkaErrorCode as Code;
use shard_rules::Output;

use super::client::Producer;
use super::layout::Layout;
use super::outbox::{LINGER, Layouts, Outbox};
use super::queue::Item;
use super::record::{Acks, Compression, KafkaParameters};
use super::{Kafka, Session, check_topic};
use crate::contract::{Action, Batching, Failure};
use crate::skeleton::{Skeleton, is_constant};
use crate::{Entry, Error};

/// How long librdkafka retries a record, without duplicates, before the action takes over.
const DELIVERY_TIMEOUT_MS: &str = "15000";

/// How long a topic may be unknown before its records fail.
const TOPIC_TIMEOUT_MS: &str = "3000";

/// Concurrent metadata requests for the topics of one batch.
const METADATA_REQUESTS: usize = 16;

/// The action.
pub(crate) struct KafkaAction {
    parameters: KafkaParameters,
    config: Arc<ClientConfig>,
    /// The topic, unless it depends on the message.
    topic: Option<String>,
    metadata_timeout: Duration,
    creates_topics: bool,
    outbox: Arc<Outbox>,
}

#[async_trait]
impl Action for KafkaAction {
    type Connector = Kafka;
    type Parameters = KafkaParameters;
    type Item = Arc<Item>;

    fn new(parameters: KafkaParameters, kafka: &Kafka) -> Result<Self, Error> {
        let topic = is_constant(&parameters.topic).then(|| parameters.topic.source());
        if let Some(topic) = &topic {
            check_topic(topic).map_err(|error| Error::new("topic", error))?;
        }
        if let Some(headers) = &parameters.kafka_headers
            && !Skeleton::new(headers).is_ok_and(|it| matches!(&*it.text, "" | "\0"))
        {
            return Err(Error::new("kafka_headers", "expected one placeholder"));
        }
        if !(1 << 10..=64 << 20).contains(&parameters.max_batch_bytes.0) {
            return Err(Error::new("max_batch_bytes", "expected 1KB to 64MB"));
        }
        let batch_bytes = parameters.max_batch_bytes.as_usize();
        let outbox = Outbox::new(parameters.partition_strategy, batch_bytes, topic.is_none());
        Ok(Self {
            config: Arc::new(configure(&parameters, kafka)),
            parameters,
            topic,
            metadata_timeout: kafka.metadata_timeout,
            creates_topics: kafka.creates_topics,
            outbox: Arc::new(outbox),
        })
    }

    fn batching(&self) -> Batching {
        Batching::new(2000, 4)
    }

    fn render(&self, output: &Output<'_>, entry: &Entry) -> Result<Arc<Item>, String> {
        let record = self.parameters.record(output, entry.created_ms)?;
        Ok(Arc::new(Item::new(record, entry)))
    }

    async fn send(&self, session: &Session, items: &[Arc<Item>]) -> Result<(), Failure> {
        let producer = session.producers.of(&self.config).await;
        let producer = producer.map_err(Failure::Retry)?;
        let layouts = self.layouts(&producer, items).await;
        let results = self.outbox.send(&producer, &layouts, items).await;
        if results.iter().all(Result::is_ok) {
            return Ok(());
        }
        Err(Failure::Each(results))
    }

    async fn check(&self, session: &Session) -> Result<(), String> {
        let Some(topic) = &self.topic else {
            return Ok(());
        };
        let producer = session.producers.of(&self.config).await?;
        let state = producer.fetch_layout(topic, self.metadata_timeout).await?;
        state.map(drop).map_err(|code| code.to_string())
    }
}

impl KafkaAction {
    async fn layouts<'a>(&self, producer: &Producer, items: &'a [Arc<Item>]) -> Layouts<'a> {
        let mut topics = BTreeSet::new();
        for item in items {
            topics.insert(item.record.topic.as_str());
        }
        let (topics, mut layouts) = (Vec::from_iter(topics), Layouts::new());
        for chunk in topics.chunks(METADATA_REQUESTS) {
            let mut requests = Vec::new();
            for topic in chunk {
                requests.push(self.layout(producer, topic));
            }
            let found = join_all(requests).await;
            layouts.extend(chunk.iter().copied().zip(found));
        }
        layouts
    }

    async fn layout(&self, producer: &Producer, topic: &str) -> Result<Arc<Layout>, Failure> {
        let state = producer.layout(topic, self.metadata_timeout).await;
        state.map_err(Failure::Retry)?.map_err(|code| {
            if self.creates_topics && code == Code::UnknownTopicOrPartition {
                // Kafka creates it after this answer.
                Failure::Retry(code.to_string())
            } else {
                self.outbox.failure(code, code.to_string())
            }
        })
    }
}

fn configure(parameters: &KafkaParameters, kafka: &Kafka) -> ClientConfig {
    let (acks, is_idempotent, requests) = match parameters.required_acks {
        Acks::AllIsr => ("all", "true", "5"),
        // Without idempotence, a retry could overtake a concurrent request.
        Acks::LeaderOnly => ("1", "false", "1"),
        Acks::None => ("0", "false", "1"),
    };
    let codec = match parameters.compression {
        Compression::None => "none",
        Compression::Gzip => "gzip",
        Compression::Snappy => "snappy",
        Compression::Lz4 => "lz4",
        Compression::Zstd => "zstd",
    };
    let mut config = kafka.config.clone();
    config
        .set("acks", acks)
        .set("enable.idempotence", is_idempotent)
        .set("max.in.flight.requests.per.connection", requests)
        .set("compression.codec", codec)
        .set("batch.size", parameters.max_batch_bytes.0.to_string())
        .set(
            "message.max.bytes",
            parameters.max_batch_bytes.0.to_string(),
        )
        .set("linger.ms", LINGER.as_millis().to_string())
        .set("socket.nagle.disable", "true")
        .set("message.timeout.ms", DELIVERY_TIMEOUT_MS)
        .set("topic.metadata.propagation.max.ms", TOPIC_TIMEOUT_MS)
        .set("allow.auto.create.topics", kafka.creates_topics.to_string());
    config
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use rdkafka::producer::{BaseProducer, Producer as _};
    use serde_json::json;

    use super::super::mock_cluster;
    use super::*;
    use crate::contract::{Connector as _, Identity};
    use crate::harness::{action, connector, render};

    #[tokio::test]
    async fn a_record_that_is_sent_again_while_it_is_in_flight_is_produced_once() {
        let cluster = mock_cluster(1);
        let settings = json!({"bootstrap_hosts": cluster.bootstrap_servers()});
        let kafka: Kafka = connector(&settings).unwrap();
        let action: KafkaAction = action(&settings, &json!({"topic": "t"})).unwrap();
        let session = kafka.connect(&Identity::default()).await.unwrap();
        let items = [render(&action, &json!({"n": 1})).unwrap()];
        action.check(&session).await.unwrap();
        // The first poll queues the record, and the request is then dropped, as by `request_timeout`.
        let first = action.send(&session, &items).now_or_never();
        assert_eq!(first, None);
        while let Err(failure) = action.send(&session, &items).await {
            assert!(!failure.is_transient(), "{failure:?}");
            tokio::task::yield_now().await;
        }
        let reader: BaseProducer = kafka.config.create().unwrap();
        let offsets = reader
            .client()
            .fetch_watermarks("t", 0, Duration::from_mins(1));
        assert_eq!(offsets.unwrap(), (0, 1));
    }
}
