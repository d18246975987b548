//! Passes the records of concurrent requests to the [`Queue`] of their partition, which a task of its own sends.
//!
//! A request stops waiting for a slow partition, and reports those records as delayed. They stay in flight, and the next
//! attempt gets their result, so they are not produced twice.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::client::Producer;
use super::layout::Layout;
use super::queue::{Item, ItemId, Queue, Ticket};
use super::record::Partitioning;
use crate::contract::Failure;
use crate::runtime::lock;

/// How long librdkafka collects the records of a partition after the first.
pub(super) const LINGER: Duration = Duration::from_millis(5);

/// Results that are kept for the next attempt. An entry that expires or moves to another node never collects its own.
///
/// Full: the oldest is forgotten, and another attempt would produce its record again.
const UNCOLLECTED_MAX: usize = 100_000;

/// Errors that a record causes.
const RECORD_ERRORS: [Code; 4] = [
    Code::MessageSizeTooLarge,
    Code::MessageBatchTooLarge,
    Code::InvalidRecord,
    Code::InvalidTimestamp,
];

/// Errors that a record causes only if its topic is rendered from the message.
const TOPIC_ERRORS: [Code; 4] = [
    Code::InvalidTopic,
    Code::TopicAuthorizationFailed,
    Code::UnknownTopic,
    Code::UnknownTopicOrPartition,
];

/// Errors that no record causes.
const PARTITION_ERRORS: [Code; 6] = [
    Code::MessageTimedOut,
    Code::NotEnoughReplicas,
    Code::NotEnoughReplicasAfterAppend,
    Code::KafkaStorageError,
    Code::UnknownPartition,
    Code::QueueFull,
];

/// The layout of each topic of a request.
pub(super) type Layouts<'a> = BTreeMap<&'a str, Result<Arc<Layout>, Failure>>;

/// A topic and one of its partitions.
type Address = (Arc<str>, i32);

/// The unconfirmed records of an action. It outlives a connection.
pub(super) struct Outbox {
    partitioning: Partitioning,
    batch_bytes: usize,
    is_topic_templated: bool,
    state: Mutex<State>,
    /// Signals the results of a batch.
    settled: Notify,
}

#[derive(Default)]
struct State {
    partitions: BTreeMap<Address, Partition>,
    uncollected: BTreeMap<ItemId, Claim>,
    requests: usize,
}

#[derive(Default)]
struct Partition {
    queue: Queue,
    /// The producer for the next batch, while a task sends the queue.
    producer: Option<Arc<Producer>>,
}

/// The partition of a queued record, and its ticket.
struct Claim(Address, Arc<Ticket>);

/// The records of a request. When it ends or is dropped, the claims that remain are kept for the next attempt.
struct Request<'a> {
    outbox: &'a Outbox,
    claims: Vec<(ItemId, Result<Claim, Failure>)>,
}

impl Outbox {
    pub(super) fn new(
        partitioning: Partitioning,
        batch_bytes: usize,
        is_topic_templated: bool,
    ) -> Self {
        Self {
            partitioning,
            batch_bytes,
            is_topic_templated,
            state: Mutex::default(),
            settled: Notify::new(),
        }
    }

    /// Sends `items`, and returns the result of each.
    pub(super) async fn send(
        self: &Arc<Self>,
        producer: &Arc<Producer>,
        layouts: &Layouts<'_>,
        items: &[Arc<Item>],
    ) -> Vec<Result<(), Failure>> {
        let request = Request {
            outbox: self,
            claims: self.submit(producer, layouts, items),
        };
        for (_, claim) in &request.claims {
            if let Ok(Claim(_, ticket)) = claim {
                self.wait_for(ticket).await;
            }
        }
        request.collect()
    }

    /// What an error of Kafka means for a record.
    pub(super) fn failure(&self, code: Code, message: String) -> Failure {
        if RECORD_ERRORS.contains(&code)
            || (self.is_topic_templated && TOPIC_ERRORS.contains(&code))
        {
            Failure::Rejected(message)
        } else if PARTITION_ERRORS.contains(&code) {
            Failure::Delayed(message)
        } else {
            Failure::Retry(message)
        }
    }

    /// Queues all records under one lock and at one time, so that none overtakes an earlier one that its queue refused.
    fn submit(
        self: &Arc<Self>,
        producer: &Arc<Producer>,
        layouts: &Layouts<'_>,
        items: &[Arc<Item>],
    ) -> Vec<(ItemId, Result<Claim, Failure>)> {
        let (mut state, now) = (lock(&self.state), Instant::now());
        state.requests = state.requests.wrapping_add(1);
        let mut submit = |item: &Arc<Item>| -> Result<Claim, Failure> {
            if let Some(claim) = state.uncollected.remove(&item.id)
                && matches!(
                    claim.1.result.get(),
                    None | Some(Ok(()) | Err(Failure::Rejected(_)))
                )
            {
                return Ok(claim);
            }
            let layout = layouts[item.record.topic.as_str()].as_ref();
            let address = self.address(&state, layout.map_err(Failure::clone)?, item, now);
            let partition = state.partitions.entry(address.clone()).or_default();
            let ticket = partition.queue.push(item, now);
            let ticket = ticket.ok_or_else(|| delayed(&address))?;
            if partition.producer.replace(Arc::clone(producer)).is_none() {
                tokio::spawn(Arc::clone(self).send_queue(address.clone()));
            }
            Ok(Claim(address, ticket))
        };
        items.iter().map(|item| (item.id, submit(item))).collect()
    }

    fn address(&self, state: &State, layout: &Layout, item: &Item, now: Instant) -> Address {
        let address = |number: i32| (Arc::clone(&layout.topic), number);
        let number =
            if let (Partitioning::KeyDispatch, Some(key)) = (self.partitioning, &item.record.key) {
                layout.partition_of(key)
            } else {
                layout.any_partition(state.requests, |number| {
                    let partition = state.partitions.get(&address(number));
                    partition.is_some_and(|it| it.queue.is_stalled(now))
                })
            };
        address(number)
    }

    async fn wait_for(&self, ticket: &Ticket) {
        loop {
            let settled = self.settled.notified();
            if ticket.result.get().is_some() || timeout_at(ticket.deadline, settled).await.is_err()
            {
                return;
            }
        }
    }

    /// Sends the queue of a partition until it is empty.
    async fn send_queue(self: Arc<Self>, address: Address) {
        let mut results = Vec::new();
        while let Some((producer, batch)) = self.next_batch(&address, &results) {
            results = self.produce(&producer, address.1, &batch).await;
        }
    }

    /// Takes the results of the previous batch, if there was one.
    fn next_batch(
        &self,
        address: &Address,
        results: &[Result<(), Failure>],
    ) -> Option<(Arc<Producer>, Vec<Arc<Item>>)> {
        let mut state = lock(&self.state);
        let partition = state.partitions.get_mut(address)?;
        if !results.is_empty() {
            partition.queue.settle(results);
            self.settled.notify_waiters();
        }
        let batch = partition.queue.batch(self.batch_bytes);
        if batch.is_empty() {
            partition.producer = None;
        }
        Some((partition.producer.clone()?, batch))
    }

    /// Produces `batch` or the start of it, and returns the results of these records.
    async fn produce(
        &self,
        producer: &Producer,
        partition: i32,
        batch: &[Arc<Item>],
    ) -> Vec<Result<(), Failure>> {
        let failure = |error: &KafkaError| {
            let code = error.rdkafka_error_code().unwrap_or(Code::Unknown);
            self.failure(code, producer.context.explain(error))
        };
        let (start, mut deliveries) = (Instant::now(), Vec::with_capacity(batch.len()));
        for item in batch {
            match producer.enqueue(&item.record, partition) {
                Ok(delivery) => deliveries.push(delivery),
                Err(error) if deliveries.is_empty() => return vec![Err(failure(&error))],
                Err(_) => break,
            }
            // A later record could miss librdkafka's batch.
            if start.elapsed() > LINGER / 2 {
                break;
            }
        }
        let mut results = Vec::with_capacity(deliveries.len());
        for delivery in deliveries {
            results.push(match delivery.await {
                Ok(Ok(_)) => Ok(()),
                Ok(Err((error, _))) => Err(failure(&error)),
                Err(_) => Err(Failure::Retry("the producer was closed".to_owned())),
            });
        }
        if results.iter().any(Result::is_err) {
            producer.count_failed_batch();
        }
        results
    }
}

impl Request<'_> {
    fn collect(mut self) -> Vec<Result<(), Failure>> {
        let mut results = Vec::with_capacity(self.claims.len());
        self.claims.retain(|(_, claim)| {
            let (result, is_pending) = match claim {
                Ok(Claim(address, ticket)) => match ticket.result.get() {
                    Some(result) => (result.clone(), false),
                    None => (Err(delayed(address)), true),
                },
                Err(failure) => (Err(failure.clone()), false),
            };
            results.push(result);
            is_pending
        });
        results
    }
}

impl Drop for Request<'_> {
    fn drop(&mut self) {
        let mut state = lock(&self.outbox.state);
        for (id, claim) in self.claims.drain(..) {
            if let Ok(claim) = claim {
                state.uncollected.insert(id, claim);
            }
        }
        while state.uncollected.len() > UNCOLLECTED_MAX {
            state.uncollected.pop_first();
        }
    }
}

fn delayed((topic, partition): &Address) -> Failure {
    Failure::Delayed(format!(
        "partition {partition} of the topic {topic} is not confirming records: check its leader and its in-sync replicas"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_errors_that_a_record_causes_reject_it() {
        let failure = |code, is_topic_templated| {
            Outbox::new(Partitioning::Random, 1, is_topic_templated).failure(code, String::new())
        };
        let [rejected, delayed, retry] =
            [Failure::Rejected, Failure::Delayed, Failure::Retry].map(|it| it(String::new()));
        assert_eq!(failure(Code::MessageSizeTooLarge, false), rejected);
        assert_eq!(failure(Code::UnknownTopicOrPartition, true), rejected);
        assert_eq!(failure(Code::UnknownTopicOrPartition, false), retry);
        assert_eq!(failure(Code::Fatal, true), retry);
        for code in [Code::MessageTimedOut, Code::NotEnoughReplicas] {
            assert_eq!(failure(code, true), delayed, "{code}");
        }
    }
}
