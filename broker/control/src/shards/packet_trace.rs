//! Who watches which client.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use shard_engine::{TraceEvent, TraceTarget};
use tokio::sync::mpsc;
use wire_message::TopicFilter;

/// Clients, or addresses, that can be watched at once. More: refused.
const SUBSCRIBERS_MAX: usize = 16;

/// Sights that wait for whoever watches. Full: more are dropped until he has caught up.
const EVENTS_MAX: usize = 1024;

/// Bytes of packets in them when the last one comes, which may be as large as a packet can be. Full: as above.
const EVENTS_BYTES_MAX: usize = 4 << 20;

/// What is seen of a client, as it happens.
#[derive(Debug)]
pub struct TraceEvents {
    seen: mpsc::Receiver<Arc<TraceEvent>>,
    /// Bytes of packets that wait.
    waiting: Arc<AtomicUsize>,
}

/// What shows it.
#[derive(Debug)]
pub struct TraceSender {
    seen: mpsc::Sender<Arc<TraceEvent>>,
    waiting: Arc<AtomicUsize>,
}

impl TraceEvents {
    /// Both ends.
    #[must_use]
    pub fn channel() -> (TraceSender, Self) {
        let (sender, seen) = mpsc::channel(EVENTS_MAX);
        let waiting = Arc::<AtomicUsize>::default();
        let sender = TraceSender {
            seen: sender,
            waiting: Arc::clone(&waiting),
        };
        (sender, Self { seen, waiting })
    }

    /// The next one; `None`: nobody shows anything any more.
    pub async fn recv(&mut self) -> Option<Arc<TraceEvent>> {
        let event = self.seen.recv().await?;
        self.waiting
            .fetch_sub(event.packets.len(), Ordering::Relaxed);
        Some(event)
    }

    /// Whether nobody shows anything any more.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.seen.is_closed()
    }
}

impl TraceSender {
    /// Shows something; false: too much waits already, and it is missed.
    #[must_use]
    pub fn show(&self, event: &Arc<TraceEvent>) -> bool {
        let bytes = event.packets.len();
        let waiting = self.waiting.fetch_add(bytes, Ordering::Relaxed);
        let is_shown = waiting < EVENTS_BYTES_MAX && self.seen.try_send(Arc::clone(event)).is_ok();
        if !is_shown {
            self.waiting.fetch_sub(bytes, Ordering::Relaxed);
        }
        is_shown
    }

    /// Whether nobody watches any more.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.seen.is_closed()
    }
}

/// All who watch. Those who have gone are forgotten when something is seen or asked.
#[derive(Debug, Default)]
pub(crate) struct TraceSubscribers {
    all: Vec<(TraceTarget, TraceSender)>,
    /// Topics whose messages are counted.
    counted: Vec<TopicFilter>,
    /// What the shards were told last.
    told: Arc<[TraceTarget]>,
}

impl TraceSubscribers {
    /// Takes in another one, if there is a place.
    pub(crate) fn add(&mut self, whom: TraceTarget) -> Option<TraceEvents> {
        self.all.retain(|(_, sender)| !sender.is_closed());
        if self.all.len() >= SUBSCRIBERS_MAX {
            return None;
        }
        let (sender, events) = TraceEvents::channel();
        self.all.push((whom, sender));
        Some(events)
    }

    /// Has messages of these topics be counted, and of no others.
    pub(crate) fn count(&mut self, topics: Vec<TopicFilter>) {
        self.counted = topics;
    }

    /// Shows something to everybody who wants to see it.
    pub(crate) fn show(&self, event: &Arc<TraceEvent>) {
        for (whom, sender) in &self.all {
            if whom.wants(event) {
                // Who is too slow misses it.
                let _ = sender.show(event);
            }
        }
    }

    /// Whom the shards are to watch from now on, if that is not what they were told last.
    pub(crate) fn changed(&mut self) -> Option<Arc<[TraceTarget]>> {
        self.all.retain(|(_, sender)| !sender.is_closed());
        let counted = self.counted.iter().cloned().map(TraceTarget::Counted);
        let wanted = self.all.iter().map(|(whom, _)| whom.clone());
        let wanted: Arc<[_]> = wanted.chain(counted).collect();
        if wanted == self.told {
            return None;
        }
        self.told = Arc::clone(&wanted);
        Some(wanted)
    }
}

#[cfg(test)]
mod tests {
    use store_model::UnixMillis;
    use wire_mqtt::Version;

    use super::*;

    #[tokio::test]
    async fn large_packets_that_wait_for_a_slow_watcher_are_few() {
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
            missed: 0,
        });
        let show = || (0..5).filter(|_| sender.show(&event)).count();
        assert_eq!(show(), 2);
        assert!(events.recv().await.is_some());
        assert_eq!(show(), 1);
    }

    #[test]
    fn places_are_free_again_when_their_watchers_have_gone() {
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
