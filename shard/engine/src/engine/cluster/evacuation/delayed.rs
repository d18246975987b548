//! Handover of an evacuated node's delayed messages: another node publishes them when they are due.
//!
//! One batch is in flight at a time, and is deleted here once it is on the other node's disk. Without that
//! acknowledgement it goes to a third node or is published here: so delivery is at least once.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_link::link::{Delay, Delayed, Delays, Letter};
use store_model::{DelayedKey, Operation};
use wire_message::{Expiry, Instant, Message, MessageRef, PublisherId, Qos, TopicRef};

use super::{RETRY_INTERVAL, SCAN_PAUSE};
use crate::engine::Engine;
use crate::engine::publish::Place;
use crate::engine::shutdown::Stopping;
use crate::interface::{Address, Outputs};
use crate::limits::{REPLICAS_BYTES_MAX, REPLICAS_PER_RPC_MAX};
use crate::persistence::Watermarks;

/// Messages that are due sooner are published here.
const SOON: Duration = Duration::from_secs(30);

/// When another node is tried.
const PATIENCE: Duration = Duration::from_secs(10);

/// The batch of delayed messages in flight. It outlasts the evacuation: the other node may have it already.
#[derive(Debug, Default)]
pub(super) struct DelayedExport {
    batch: Option<Batch>,
    /// The number of the last one.
    last: u64,
    rests_until: Instant,
}

impl DelayedExport {
    /// Whether an answer is awaited.
    pub(super) const fn is_busy(&self) -> bool {
        self.batch.is_some()
    }
}

#[derive(Debug)]
struct Batch {
    number: u64,
    to: Address,
    places: Vec<Place>,
    since: Instant,
    asked_at: Instant,
}

/// The last batch of delayed messages from each shard of other nodes.
#[derive(Debug, Default)]
pub(super) struct DelayedImport(BTreeMap<Address, Receipt>);

#[derive(Debug)]
struct Receipt {
    number: u64,
    /// What must be on the disk before the other node may forget the messages.
    waits: Watermarks,
    is_told: bool,
}

impl DelayedImport {
    /// Whether an answer is owed.
    pub(super) fn is_busy(&self) -> bool {
        self.0.values().any(|receipt| !receipt.is_told)
    }
}

impl Engine {
    /// Sends the next delayed messages to another node if all are to leave, or the last ones again.
    pub(crate) fn export_delayed(&mut self, now: Instant, out: &mut Outputs) {
        let progress = self.cluster.evacuation.progress.as_deref();
        let are_leaving = progress.is_some_and(|progress| progress.terms.is_whole);
        let export = &mut self.cluster.evacuation.export;
        let is_recent = |batch: &Batch| now.since(batch.asked_at) < RETRY_INTERVAL;
        if now < export.rests_until || export.batch.as_ref().is_some_and(is_recent) {
            return;
        }
        let again = export.batch.take();
        let again = again.filter(|it| now.since(it.since) < PATIENCE);
        let next = || are_leaving.then(|| self.next_delayed_batch(now)).flatten();
        let Some(mut batch) = again.or_else(next) else {
            return;
        };
        batch.asked_at = now;
        let messages = batch.places.iter();
        let messages = messages.filter_map(|place| Some((place.0, self.delayed.get(*place)?)));
        let delays = messages.map(|(due, message)| told(due, message, now));
        let delays = Delays {
            number: batch.number,
            delays: delays.collect(),
        };
        let to = batch.to;
        self.cluster.evacuation.export.last = batch.number;
        self.cluster.evacuation.export.batch = Some(batch);
        self.send_rpc(to, Letter::Delays(delays), now, out);
    }

    fn next_delayed_batch(&self, now: Instant) -> Option<Batch> {
        let (mut bytes, mut places) = (0, Vec::new());
        for (place, message) in self.delayed.due_from(now + SOON) {
            bytes += message.cost_bytes();
            let is_full = bytes > REPLICAS_BYTES_MAX || places.len() == REPLICAS_PER_RPC_MAX;
            if is_full && !places.is_empty() {
                break;
            }
            places.push(place);
        }
        // Of wall time, so that it is higher than those of earlier runs; that may be set back in this one.
        let last = self.cluster.evacuation.export.last;
        let number = self.info.clock.at(now).0.max(last + 1);
        let hash = self.info.seed.hash(&number.to_le_bytes());
        let to = self.cluster.members.coordinator_of(hash);
        Some(Batch {
            number,
            to: to.filter(|to| to.node.is_some() && !places.is_empty())?,
            places,
            since: now,
            asked_at: now,
        })
    }

    /// Another node has messages on its disk, or wants none.
    pub(crate) fn handle_delayed_ack(&mut self, from: Address, told: &Delayed, now: Instant) {
        let is_answer = |batch: &mut Batch| batch.to == from && batch.number == told.number;
        let Some(batch) = self.cluster.evacuation.export.batch.take_if(is_answer) else {
            return;
        };
        if !told.are_taken {
            self.cluster.evacuation.export.rests_until = now + SCAN_PAUSE;
            return;
        }
        for place in batch.places {
            if let Some(DelayedKey { due, number }) = self.delayed.take(place) {
                let operation = Operation::DropDelayed { due, number };
                self.clients.store.push(operation);
            }
        }
    }

    /// Another node gives messages away.
    pub(crate) fn import_delayed_batch(
        &mut self,
        from: Address,
        delays: Delays,
        now: Instant,
        out: &mut Outputs,
    ) {
        let number = delays.number;
        let all = self.delayed.len() + delays.delays.len();
        let has_room = all <= self.clients.settings.delayed.messages_max as usize;
        if !self.cluster.members.is_joined() {
            return;
        }
        let takes =
            has_room && self.cluster.evacuation.progress.is_none() && self.stopping == Stopping::No;
        match self.cluster.evacuation.import.0.get_mut(&from) {
            Some(receipt) if receipt.number == number => receipt.is_told = false,
            Some(receipt) if receipt.number > number => return,
            Some(_) | None if self.clients.store.journal().is_congested() => return,
            Some(_) | None if takes => {
                for delay in delays.delays {
                    self.import_delayed(&delay, now);
                }
                self.clients.store.journal_mut().request_sync();
                let receipt = Receipt {
                    number,
                    waits: self.clients.waits_written(),
                    is_told: false,
                };
                self.cluster.evacuation.import.0.insert(from, receipt);
            }
            Some(_) | None => {
                let are_taken = false;
                let answer = Letter::Delayed(Delayed { number, are_taken });
                self.send_rpc(from, answer, now, out);
            }
        }
        self.acknowledge_delayed(now, out);
        self.tick_soon(now);
    }

    fn import_delayed(&mut self, delay: &Delay, now: Instant) {
        let topic = TopicRef::new(&delay.topic).ok();
        let Some((topic, qos)) = topic.zip(Qos::from_bits(delay.qos)) else {
            return;
        };
        let due = now + Duration::from_millis(delay.delay_ms);
        let end = delay.life_ms.map(|life| now + Duration::from_millis(life));
        let message = MessageRef {
            topic,
            payload: &delay.payload,
            properties: &delay.properties,
            qos,
            retain: delay.retain,
            expiry: end.map_or(Expiry::NEVER, Expiry::at),
            received_at: now,
            publisher: PublisherId(delay.publisher),
        };
        let message = Arc::new(message.to_message());
        let record = self.clients.write_delayed(due, &message);
        self.keep_delayed(due, message, record);
    }

    /// Tells nodes which of their messages are on the disk here.
    pub(crate) fn acknowledge_delayed(&mut self, now: Instant, out: &mut Outputs) {
        let mut durable = Vec::new();
        for (from, receipt) in &mut self.cluster.evacuation.import.0 {
            if !receipt.is_told && self.clients.store.unmet(&receipt.waits).is_none() {
                receipt.is_told = true;
                durable.push((*from, receipt.number));
            }
        }
        for (to, number) in durable {
            let are_taken = true;
            self.send_rpc(to, Letter::Delayed(Delayed { number, are_taken }), now, out);
        }
    }
}

fn told(due: Instant, message: &Message, now: Instant) -> Delay {
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let life = message.expiry().instant().map(|end| end.since(now));
    Delay {
        delay_ms: millis(due.since(now)),
        topic: message.topic().as_str().into(),
        properties: message.properties().into(),
        payload: message.payload().into(),
        publisher: message.publisher().0,
        qos: message.qos().bits(),
        retain: message.retain(),
        life_ms: life.map(millis),
    }
}
