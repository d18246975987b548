//! The Kafka action: an idempotent producer.

use core::time::Duration;
use std::sync::Arc;

use async_trait::async_trait;
use rdkafka::ClientConfig;
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::{DeliveryFuture, FutureRecord};
use shard_rules::Output;

use super::client::Producer;
use super::record::{Acks, Compression, KafkaParameters, Partitioning, Record};
use super::{Kafka, Session, check_topic};
use crate::contract::{Action, Batching, Failure};
use crate::skeleton::{Skeleton, is_constant};
use crate::{Entry, Error};

/// How long librdkafka retries a record, without duplicates, before the action takes over.
const DELIVERY_TIMEOUT_MS: &str = "15000";

/// How long a topic may be unknown before its records fail.
const TOPIC_TIMEOUT_MS: &str = "3000";

/// The action.
pub(crate) struct KafkaAction {
    parameters: KafkaParameters,
    config: Arc<ClientConfig>,
    /// The topic, unless it depends on the message.
    topic: Option<String>,
    metadata_timeout: Duration,
}

#[async_trait]
impl Action for KafkaAction {
    type Connector = Kafka;
    type Parameters = KafkaParameters;
    type Item = Record;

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
        Ok(Self {
            config: Arc::new(configure(&parameters, kafka)),
            parameters,
            topic,
            metadata_timeout: kafka.metadata_timeout,
        })
    }

    fn batching(&self) -> Batching {
        Batching::new(2000, 4)
    }

    fn render(&self, output: &Output<'_>, entry: &Entry) -> Result<Record, String> {
        self.parameters.record(output, entry.created_ms)
    }

    async fn send(&self, session: &Session, records: &[Record]) -> Result<(), Failure> {
        let producer = session.producers.of(&self.config).await;
        let producer = producer.map_err(Failure::Retry)?;
        let mut pending: Vec<Result<_, Failure>> = Vec::with_capacity(records.len());
        for record in records {
            pending.push(match pending.last() {
                // Later records must not overtake it.
                Some(Err(retry @ Failure::Retry(_))) => Err(retry.clone()),
                _ => self.enqueue(&producer, record),
            });
        }
        let mut results = Vec::with_capacity(records.len());
        for delivery in pending {
            results.push(self.confirm(&producer, delivery).await);
        }
        if results.iter().all(Result::is_ok) {
            return Ok(());
        }
        // The broker refuses a whole batch because of one record, so that one must be found.
        let is_rejected = |it: &Result<(), Failure>| matches!(it, Err(Failure::Rejected(_)));
        if results.iter().filter(|it| is_rejected(it)).count() > 1 {
            for (record, result) in records.iter().zip(&mut results) {
                if is_rejected(result) {
                    *result = self
                        .confirm(&producer, self.enqueue(&producer, record))
                        .await;
                }
            }
        }
        Err(Failure::Each(results))
    }

    async fn check(&self, session: &Session) -> Result<(), String> {
        let Some(topic) = self.topic.clone() else {
            return Ok(());
        };
        // This also tells the producer that a missing topic now exists.
        let producer = session.producers.of(&self.config).await?;
        let error = producer.topic_error(topic, self.metadata_timeout).await?;
        error.map_or(Ok(()), |code| Err(code.to_string()))
    }
}

impl KafkaAction {
    fn enqueue(&self, producer: &Producer, record: &Record) -> Result<DeliveryFuture, Failure> {
        if self.topic.is_none() {
            producer.track_topic(&record.topic);
        }
        let add = |headers: OwnedHeaders, (key, value): &(String, Vec<u8>)| {
            let value = Some(value);
            headers.insert(Header { key, value })
        };
        let headers = (!record.headers.is_empty())
            .then(|| record.headers.iter().fold(OwnedHeaders::new(), add));
        let enqueued = producer.client.send_result(FutureRecord {
            topic: &record.topic,
            partition: None,
            payload: record.value.as_ref(),
            key: record.key.as_ref(),
            timestamp: Some(record.timestamp),
            headers,
        });
        enqueued.map_err(|(error, _)| self.failure(producer, &error))
    }

    async fn confirm(
        &self,
        producer: &Producer,
        delivery: Result<DeliveryFuture, Failure>,
    ) -> Result<(), Failure> {
        match delivery?.await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err((error, _))) => Err(self.failure(producer, &error)),
            Err(_) => Err(Failure::Retry("the producer was closed".to_owned())),
        }
    }

    fn failure(&self, producer: &Producer, error: &KafkaError) -> Failure {
        let message = producer.context.explain(error);
        let code = error.rdkafka_error_code();
        if code.is_some_and(|code| is_about_record(code, self.topic.is_none())) {
            Failure::Rejected(message)
        } else {
            Failure::Retry(message)
        }
    }
}

fn configure(parameters: &KafkaParameters, kafka: &Kafka) -> ClientConfig {
    let (acks, is_idempotent, requests) = match parameters.required_acks {
        Acks::AllIsr => ("all", "true", "5"),
        // Without idempotence, a retry could overtake a concurrent request.
        Acks::LeaderOnly => ("1", "false", "1"),
        Acks::None => ("0", "false", "1"),
    };
    let partitioner = match parameters.partition_strategy {
        Partitioning::KeyDispatch => "murmur2_random",
        Partitioning::Random => "random",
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
        .set("partitioner", partitioner)
        .set("compression.codec", codec)
        .set("batch.size", parameters.max_batch_bytes.0.to_string())
        .set(
            "message.max.bytes",
            parameters.max_batch_bytes.0.to_string(),
        )
        .set("linger.ms", "1")
        .set("socket.nagle.disable", "true")
        .set("message.timeout.ms", DELIVERY_TIMEOUT_MS)
        .set("topic.metadata.propagation.max.ms", TOPIC_TIMEOUT_MS)
        .set("allow.auto.create.topics", kafka.creates_topics.to_string());
    config
}

/// Whether the record caused the error. A topic error counts only if the topic is rendered from the message.
fn is_about_record(code: Code, is_topic_templated: bool) -> bool {
    let record = [
        Code::MessageSizeTooLarge,
        Code::MessageBatchTooLarge,
        Code::InvalidRecord,
        Code::InvalidTimestamp,
    ];
    let topic = [
        Code::InvalidTopic,
        Code::TopicAuthorizationFailed,
        Code::UnknownTopic,
        Code::UnknownTopicOrPartition,
    ];
    record.contains(&code) || (is_topic_templated && topic.contains(&code))
}

#[cfg(test)]
mod tests {
    use rdkafka::types::{RDKafkaApiKey, RDKafkaRespErr};
    use serde_json::json;

    use super::super::mock_cluster;
    use super::*;
    use crate::contract::{Connector as _, Identity};
    use crate::harness::{action, connector, render};

    #[test]
    fn only_errors_that_a_record_causes_reject_it() {
        assert!(is_about_record(Code::MessageSizeTooLarge, false));
        assert!(is_about_record(Code::UnknownTopicOrPartition, true));
        assert!(!is_about_record(Code::UnknownTopicOrPartition, false));
        for code in [
            Code::MessageTimedOut,
            Code::NotEnoughReplicas,
            Code::QueueFull,
            Code::Fatal,
        ] {
            assert!(!is_about_record(code, true), "{code}");
        }
    }

    #[tokio::test]
    async fn a_batch_that_the_broker_refuses_is_sent_record_by_record() {
        let cluster = mock_cluster(1);
        let settings = json!({"bootstrap_hosts": cluster.bootstrap_servers()});
        let mut action: KafkaAction = action(&settings, &json!({"topic": "t"})).unwrap();
        // A request holds up to three records, and waits for them.
        let config = Arc::get_mut(&mut action.config).unwrap();
        config
            .set("batch.num.messages", "3")
            .set("linger.ms", "500");
        let session = connector::<Kafka>(&settings)
            .unwrap()
            .connect(&Identity::default())
            .await
            .unwrap();
        let records = [1, 2, 3].map(|n| render(&action, &json!({"n": n})).unwrap());
        let invalid = RDKafkaRespErr::RD_KAFKA_RESP_ERR_INVALID_RECORD;
        cluster.request_errors(RDKafkaApiKey::Produce, &[invalid, invalid]);
        let Err(Failure::Each(results)) = action.send(&session, &records).await else {
            panic!("expected a result for each record");
        };
        assert!(
            matches!(results[..], [Err(Failure::Rejected(_)), Ok(()), Ok(())]),
            "{results:?}"
        );
    }
}
