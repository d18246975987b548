//! The subscribers of packet traces.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use shard_engine::{TraceEvent, TraceTarget};
use tokio::sync::mpsc;
use wire_message::TopicFilter;

/// Maximum number of concurrent traces. Full: new ones are refused.
const SUBSCRIBERS_MAX: usize = 16;

/// Events buffered for each subscriber. Full: new ones are dropped until it catches up.
const EVENTS_MAX: usize = 1024;

/// Packet bytes buffered for each subscriber, which one event of any size may overshoot. Full: new events are dropped.
const EVENTS_BYTES_MAX: usize = 4 << 20;

/// The receiving end of a packet trace.
#[derive(Debug)]
pub struct TraceEvents {
    channel: mpsc::Receiver<Arc<TraceEvent>>,
    /// The packet bytes in the channel.
    queued_bytes: Arc<AtomicUsize>,
    /// Events dropped because the buffer was full.
    dropped: Arc<AtomicU64>,
}

/// The sending end of a packet trace.
#[derive(Debug)]
pub struct TraceSender {
    channel: mpsc::Sender<Arc<TraceEvent>>,
    queued_bytes: Arc<AtomicUsize>,
    dropped: Arc<AtomicU64>,
}

impl TraceEvents {
    /// Creates a trace channel.
    #[must_use]
    pub fn channel() -> (TraceSender, Self) {
        let (sender, channel) = mpsc::channel(EVENTS_MAX);
        let queued_bytes = Arc::<AtomicUsize>::default();
        let dropped = Arc::<AtomicU64>::default();
        let sender = TraceSender {
            channel: sender,
            queued_bytes: Arc::clone(&queued_bytes),
            dropped: Arc::clone(&dropped),
        };
        (
            sender,
            Self {
                channel,
                queued_bytes,
                dropped,
            },
        )
    }

    /// Receives the next event; `None` once the sender is dropped.
    pub async fn recv(&mut self) -> Option<Arc<TraceEvent>> {
        let event = self.channel.recv().await?;
        self.queued_bytes
            .fetch_sub(event.packets.len(), Ordering::Relaxed);
        Some(event)
    }

    /// The number of events dropped at the full buffer since the last call.
    #[must_use]
    pub fn take_dropped(&self) -> u64 {
        self.dropped.swap(0, Ordering::Relaxed)
    }

    /// Whether the sender is dropped.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.channel.is_closed()
    }
}

impl TraceSender {
    /// Queues an event. Returns false if it is dropped because the buffer is full.
    #[must_use]
    pub fn try_send(&self, event: &Arc<TraceEvent>) -> bool {
        let bytes = event.packets.len();
        let queued_bytes = self.queued_bytes.fetch_add(bytes, Ordering::Relaxed);
        let is_sent =
            queued_bytes < EVENTS_BYTES_MAX && self.channel.try_send(Arc::clone(event)).is_ok();
        if !is_sent {
            self.dropped.fetch_add(1 + event.missed, Ordering::Relaxed);
            self.queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
        }
        is_sent
    }

    /// Whether the receiver is dropped.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.channel.is_closed()
    }
}

/// All active traces. Closed ones are removed with the next event or request.
#[derive(Debug, Default)]
pub(crate) struct TraceSubscribers {
    all: Vec<(TraceTarget, TraceSender)>,
    /// Topics whose messages are counted.
    counted: Vec<TopicFilter>,
    /// The targets last sent to the shards.
    installed: Arc<[TraceTarget]>,
}

impl TraceSubscribers {
    /// Adds a trace; `None` if the limit is reached.
    pub(crate) fn add(&mut self, target: TraceTarget) -> Option<TraceEvents> {
        self.all.retain(|(_, sender)| !sender.is_closed());
        if self.all.len() >= SUBSCRIBERS_MAX {
            return None;
        }
        let (sender, events) = TraceEvents::channel();
        self.all.push((target, sender));
        Some(events)
    }

    /// Replaces the set of topics whose messages are counted.
    pub(crate) fn count(&mut self, topics: Vec<TopicFilter>) {
        self.counted = topics;
    }

    /// Sends an event to every subscriber whose target matches.
    pub(crate) fn publish(&self, event: &Arc<TraceEvent>) {
        for (target, sender) in &self.all {
            if target.wants(event) {
                // A slow subscriber misses the event.
                let _ = sender.try_send(event);
            }
        }
    }

    /// The current targets, if they differ from those last sent to the shards.
    pub(crate) fn changed(&mut self) -> Option<Arc<[TraceTarget]>> {
        self.all.retain(|(_, sender)| !sender.is_closed());
        let counted = self.counted.iter().cloned().map(TraceTarget::Counted);
        let targets = self.all.iter().map(|(target, _)| target.clone());
        let targets: Arc<[_]> = targets.chain(counted).collect();
        if targets == self.installed {
            return None;
        }
        self.installed = Arc::clone(&targets);
        Some(targets)
    }
}

#[cfg(test)]
mod tests {
    use store_model::UnixMillis;
    use wire_mqtt::Version;

    use super::*;

    #[tokio::test]
    async fn buffered_trace_events_are_limited_by_size() {
        let (sender, mut events) = TraceEvents::channel();
        let event = Arc::new(TraceEvent {
            client: "c".into(),
            peer: "10.0.0.7:4000".parse().expect("valid"),
            version: Version::V5,
            at: UnixMillis(0),
            is_from_client: true,
            packets: vec![0; EVENTS_BYTES_MAX - 1],
            topic: None,
            acl_trace: None,
            publish: None,
            missed: 0,
        });
        let try_send = || (0..5).filter(|_| sender.try_send(&event)).count();
        assert_eq!(try_send(), 2);
        assert_eq!((events.take_dropped(), events.take_dropped()), (3, 0));
        assert!(events.recv().await.is_some());
        assert_eq!(try_send(), 1);
    }

    #[test]
    fn a_dropped_receiver_frees_its_slot() {
        let mut subscribers = TraceSubscribers::default();
        let client = |number: usize| TraceTarget::Client(number.to_string().into());
        assert!(subscribers.changed().is_none());
        let events: Vec<_> = (0..SUBSCRIBERS_MAX)
            .map(|number| subscribers.add(client(number)))
            .collect();
        assert!(events.iter().all(Option::is_some) && subscribers.add(client(99)).is_none());
        assert_eq!(
            subscribers.changed().map(|all| all.len()),
            Some(SUBSCRIBERS_MAX)
        );
        assert!(subscribers.changed().is_none());
        drop(events);
        assert_eq!(subscribers.changed().map(|all| all.len()), Some(0));
        assert!(subscribers.add(client(99)).is_some());
    }
}
