//! Clients of librdkafka, whose creation, metadata requests and destruction all block.

use core::ops::Deref;
use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::ConsumerContext;
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode};
use rdkafka::producer::{FutureProducer, Producer as _};
use rdkafka::{ClientConfig, ClientContext};

/// Topics after which a producer is replaced: the library never forgets one, even a missing one.
const TOPICS_MAX: usize = 4096;

/// Keeps the last connection error. A request that fails because of it only reports a time-out.
#[derive(Clone, Default)]
pub(super) struct Context(Arc<Mutex<Option<String>>>);

impl Context {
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
        match lock(&self.0).as_ref().filter(|_| is_vague) {
            Some(reason) => reason.clone(),
            None => describe(error),
        }
    }
}

impl ClientContext for Context {
    fn log(&self, _: RDKafkaLogLevel, _: &str, _: &str) {}

    fn error(&self, error: KafkaError, reason: &str) {
        if error.rdkafka_error_code() != Some(RDKafkaErrorCode::AllBrokersDown) {
            *lock(&self.0) = Some(reason.to_owned());
        }
    }
}

impl ConsumerContext for Context {}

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

/// A producer.
pub(super) struct Producer {
    pub(super) client: Arc<Detached<FutureProducer<Context>>>,
    pub(super) context: Context,
    topics: Mutex<BTreeSet<String>>,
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
        })
    }

    /// What the brokers report for `topic`. It is an error if none of them answers.
    pub(super) async fn topic_error(
        &self,
        topic: String,
        timeout: Duration,
    ) -> Result<Option<RDKafkaErrorCode>, String> {
        let producer = Arc::clone(&self.client);
        let error = blocking(&self.context, move || {
            let metadata = producer.client().fetch_metadata(Some(&topic), timeout)?;
            let error = metadata
                .topics()
                .iter()
                .find_map(rdkafka::metadata::MetadataTopic::error);
            Ok(error.map(Into::into))
        });
        let error = error.await?;
        *lock(&self.context.0) = None;
        Ok(error)
    }

    /// Counts `topic` against the limit.
    pub(super) fn track_topic(&self, topic: &str) {
        let mut topics = lock(&self.topics);
        if !topics.contains(topic) {
            topics.insert(topic.to_owned());
        }
    }

    fn is_usable(&self) -> bool {
        self.client.client().fatal_error().is_none() && lock(&self.topics).len() <= TOPICS_MAX
    }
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

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
