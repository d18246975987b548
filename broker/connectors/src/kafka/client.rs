//! Clients of librdkafka, whose creation, metadata requests and destruction all block.

use core::ops::Deref;
use core::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};

use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::{BaseConsumer, ConsumerContext, Rebalance};
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode};
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::metadata::{MetadataPartition, MetadataTopic};
use rdkafka::producer::{DeliveryFuture, FutureProducer, FutureRecord, Producer as _};
use rdkafka::{ClientConfig, ClientContext};
use tokio::time::Instant;

use super::layout::Layout;
use super::record::Record;
use crate::runtime::lock;

/// Topics after which a producer is replaced: the library never forgets one, even a missing one.
const TOPICS_MAX: usize = 4096;

/// Failed batches after which a producer is replaced: each takes one of its 32,767 epochs.
const FAILED_BATCHES_MAX: u32 = 10_000;

/// How long it takes a producer to notice a new partition.
const LAYOUT_LIFETIME: Duration = Duration::from_mins(1);

/// Receives the callbacks of a client.
#[derive(Clone, Default)]
pub(super) struct Context {
    /// The last connection error. A request that fails because of it only reports a time-out.
    last_error: Arc<Mutex<Option<String>>>,
    is_member: Arc<AtomicBool>,
}

impl Context {
    /// Whether the consumer has joined its group and got an assignment, which may be empty.
    pub(super) fn is_member(&self) -> bool {
        self.is_member.load(Ordering::Relaxed)
    }

    /// Describes an error. A generic one is replaced by the last connection error.
    pub(super) fn explain(&self, error: &KafkaError) -> String {
        use RDKafkaErrorCode as Code;
        let is_vague = matches!(
            error.rdkafka_error_code(),
            Some(
                Code::BrokerTransportFailure
                    | Code::OperationTimedOut
                    | Code::AllBrokersDown
                    | Code::MessageTimedOut
            )
        );
        match lock(&self.last_error).as_ref().filter(|_| is_vague) {
            Some(reason) => reason.clone(),
            None => describe(error),
        }
    }
}

impl ClientContext for Context {
    fn log(&self, _: RDKafkaLogLevel, _: &str, _: &str) {}

    fn error(&self, error: KafkaError, reason: &str) {
        if error.rdkafka_error_code() != Some(RDKafkaErrorCode::AllBrokersDown) {
            *lock(&self.last_error) = Some(reason.to_owned());
        }
    }
}

impl ConsumerContext for Context {
    fn post_rebalance(&self, _: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        let is_member = matches!(rebalance, Rebalance::Assign(_));
        self.is_member.store(is_member, Ordering::Relaxed);
    }
}

/// A client that is destroyed on a thread of its own.
pub(super) struct Detached<T: Send + 'static>(Option<T>);

impl<T: Send + 'static> Detached<T> {
    pub(super) const fn new(client: T) -> Self {
        Self(Some(client))
    }
}

impl<T: Send + 'static> Deref for Detached<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_ref().expect("only `drop` takes it")
    }
}

impl<T: Send + 'static> Drop for Detached<T> {
    fn drop(&mut self) {
        let client = self.0.take();
        let thread = std::thread::Builder::new().name("kafka-close".to_owned());
        // Without a new thread, it is destroyed here.
        _ = thread.spawn(move || drop(client));
    }
}

/// The layout of a topic, or the brokers' error for it.
pub(super) type TopicState = Result<Arc<Layout>, RDKafkaErrorCode>;

/// A producer.
pub(super) struct Producer {
    client: Arc<Detached<FutureProducer<Context>>>,
    pub(super) context: Context,
    /// The topics that it has asked for, and when.
    topics: Mutex<BTreeMap<String, (TopicState, Instant)>>,
    failed_batches: AtomicU32,
}

impl Producer {
    pub(super) async fn new(config: ClientConfig) -> Result<Self, String> {
        let context = Context::default();
        let shared = context.clone();
        let create = move || config.create_with_context(shared).map(Detached::new);
        Ok(Self {
            client: Arc::new(blocking(&context, create).await?),
            context,
            topics: Mutex::default(),
            failed_batches: AtomicU32::new(0),
        })
    }

    /// What the brokers report for `topic`. It is an error if none of them answers.
    pub(super) async fn fetch_layout(
        &self,
        topic: &str,
        timeout: Duration,
    ) -> Result<TopicState, String> {
        let (producer, name) = (Arc::clone(&self.client), topic.to_owned());
        let state = blocking(&self.context, move || {
            let metadata = producer.client().fetch_metadata(Some(&name), timeout)?;
            let found = metadata.topics().first();
            Ok(found.map_or(Err(RDKafkaErrorCode::UnknownTopic), layout_of))
        });
        let state: TopicState = state.await?;
        *lock(&self.context.last_error) = None;
        lock(&self.topics).insert(topic.to_owned(), (state.clone(), Instant::now()));
        Ok(state)
    }

    /// Like [`Producer::fetch_layout`], but a known layout is used while it is recent or no broker answers.
    pub(super) async fn layout(
        &self,
        topic: &str,
        timeout: Duration,
    ) -> Result<TopicState, String> {
        let mut known = None;
        if let Some((Ok(layout), asked_at)) = lock(&self.topics).get_mut(topic) {
            if asked_at.elapsed() < LAYOUT_LIFETIME {
                return Ok(Ok(Arc::clone(layout)));
            }
            *asked_at = Instant::now();
            known = Some(Arc::clone(layout));
        }
        let fetched = self.fetch_layout(topic, timeout).await;
        fetched.or_else(|error| known.map(Ok).ok_or(error))
    }

    /// Passes a record to librdkafka.
    pub(super) fn enqueue(&self, record: &Record, partition: i32) -> KafkaResult<DeliveryFuture> {
        let add = |headers: OwnedHeaders, (key, value): &(String, Vec<u8>)| {
            let value = Some(value);
            headers.insert(Header { key, value })
        };
        let headers = (!record.headers.is_empty())
            .then(|| record.headers.iter().fold(OwnedHeaders::new(), add));
        let enqueued = self.client.send_result(FutureRecord {
            topic: &record.topic,
            partition: Some(partition),
            payload: record.value.as_ref(),
            key: record.key.as_ref(),
            timestamp: Some(record.timestamp),
            headers,
        });
        enqueued.map_err(|(error, _)| error)
    }

    pub(super) fn count_failed_batch(&self) {
        self.failed_batches.fetch_add(1, Ordering::Relaxed);
    }

    fn is_usable(&self) -> bool {
        self.client.client().fatal_error().is_none()
            && lock(&self.topics).len() <= TOPICS_MAX
            && self.failed_batches.load(Ordering::Relaxed) <= FAILED_BATCHES_MAX
    }
}

fn layout_of(topic: &MetadataTopic) -> TopicState {
    if let Some(error) = topic.error() {
        return Err(error.into());
    }
    let partitions = i32::try_from(topic.partitions().len())
        .ok()
        .filter(|&it| it > 0);
    let available = topic.partitions().iter().filter(|it| it.leader() >= 0);
    Ok(Arc::new(Layout {
        topic: topic.name().into(),
        partitions: partitions.ok_or(RDKafkaErrorCode::LeaderNotAvailable)?,
        available: available.map(MetadataPartition::id).collect(),
    }))
}

/// The producers of a connection. Each action has its own, because their settings differ.
#[derive(Default)]
pub(super) struct Producers(tokio::sync::Mutex<Vec<(Weak<ClientConfig>, Arc<Producer>)>>);

impl Producers {
    /// The producer for `config`. Those whose configuration was dropped are closed.
    pub(super) async fn of(&self, config: &Arc<ClientConfig>) -> Result<Arc<Producer>, String> {
        let (mut all, owner) = (self.0.lock().await, Arc::downgrade(config));
        all.retain(|(owner, producer)| owner.strong_count() > 0 && producer.is_usable());
        if let Some((_, producer)) = all.iter().find(|it| it.0.ptr_eq(&owner)) {
            return Ok(Arc::clone(producer));
        }
        let producer = Arc::new(Producer::new(ClientConfig::clone(config)).await?);
        all.push((owner, Arc::clone(&producer)));
        Ok(producer)
    }
}

/// Runs a call of the library that blocks.
pub(super) async fn blocking<T: Send + 'static>(
    context: &Context,
    call: impl FnOnce() -> KafkaResult<T> + Send + 'static,
) -> Result<T, String> {
    let result = tokio::task::spawn_blocking(call).await;
    let result = result.map_err(|error| error.to_string())?;
    result.map_err(|error| context.explain(&error))
}

fn describe(error: &KafkaError) -> String {
    // Its text would include the value of the setting, which may be a secret.
    if let KafkaError::ClientConfig(_, _, key, _) = error {
        return format!("invalid value for librdkafka's `{key}`");
    }
    let code = error.rdkafka_error_code();
    code.map_or_else(|| error.to_string(), |code| code.to_string())
}
