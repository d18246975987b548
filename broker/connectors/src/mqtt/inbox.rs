//! The messages that sources receive on a connection that they share with the actions.
//!
//! A message is acknowledged when all configured sources that it matches have made it durable, and
//! in the order of arrival. A resumed session delivers before the sources run, so its messages wait for them here.

use std::collections::VecDeque;
use std::sync::Arc;

use wire_mqtt::PacketId;

use super::link::{is_match, size};
use super::subscriber::Subscription;
use crate::SourceMessage;
use crate::limits::MQTT_INBOX_BYTES_MAX;

/// Messages that a source reads at once.
const READ_MESSAGES_MAX: usize = 1024;

#[derive(Default)]
pub(super) struct Inbox {
    is_persistent: bool,
    /// By the name of the source.
    sources: Vec<(Arc<str>, Subscription)>,
    messages: VecDeque<Received>,
    /// The sequence number of the first message.
    first: u64,
    bytes: usize,
}

struct Received {
    packet_id: Option<PacketId>,
    message: SourceMessage,
    /// The sources that have yet to confirm it. `None` in a persistent session without any source:
    /// the API creates a connector before its sources.
    readers: Option<Vec<Arc<str>>>,
}

impl Inbox {
    pub(super) fn new(is_persistent: bool) -> Self {
        Self {
            is_persistent,
            ..Self::default()
        }
    }

    /// Replaces the sources. Messages no longer wait for those that are gone.
    pub(super) fn set_sources(&mut self, sources: Vec<(Arc<str>, Subscription)>) {
        for received in &mut self.messages {
            match &mut received.readers {
                Some(names) => names.retain(|name| sources.iter().any(|it| it.0 == *name)),
                None if sources.is_empty() => {}
                None => received.readers = Some(readers(&sources, &received.message)),
            }
        }
        self.sources = sources;
    }

    pub(super) fn subscriptions(&self) -> impl Iterator<Item = &Subscription> {
        self.sources.iter().map(|source| &source.1)
    }

    /// Whether the connection may be read. Acknowledgements for the actions arrive on it too.
    pub(super) const fn has_room(&self) -> bool {
        self.bytes < 2 * MQTT_INBOX_BYTES_MAX
    }

    pub(super) fn push(&mut self, packet_id: Option<PacketId>, message: SourceMessage) {
        if packet_id.is_none() && self.bytes >= MQTT_INBOX_BYTES_MAX {
            return;
        }
        let waits = self.is_persistent && self.sources.is_empty();
        self.bytes += size(&message);
        self.messages.push_back(Received {
            packet_id,
            readers: (!waits).then(|| readers(&self.sources, &message)),
            message,
        });
    }

    /// The oldest messages that `source` has not confirmed, and the number for [`Self::confirm`].
    pub(super) fn read(&self, source: &str) -> Option<(Vec<SourceMessage>, u64)> {
        let unread = (self.first..).zip(&self.messages).filter(|(_, received)| {
            let mut readers = received.readers.iter().flatten();
            readers.any(|name| **name == *source)
        });
        let (mut messages, mut last) = (Vec::new(), None);
        for (number, received) in unread.take(READ_MESSAGES_MAX) {
            messages.push(received.message.clone());
            last = Some(number);
        }
        last.map(|last| (messages, last))
    }

    /// Records that `source` has made its messages up to the number `last` durable.
    pub(super) fn confirm(&mut self, source: &str, last: u64) {
        for (_, received) in (self.first..=last).zip(&mut self.messages) {
            if let Some(names) = &mut received.readers {
                names.retain(|name| **name != *source);
            }
        }
    }

    /// Removes the oldest messages as far as they are confirmed, and returns what to acknowledge.
    pub(super) fn take_confirmed(&mut self) -> Vec<PacketId> {
        let is_confirmed = |it: &Received| it.readers.as_ref().is_some_and(Vec::is_empty);
        let mut packet_ids = Vec::new();
        while self.messages.front().is_some_and(is_confirmed)
            && let Some(received) = self.messages.pop_front()
        {
            self.first += 1;
            self.bytes -= size(&received.message);
            packet_ids.extend(received.packet_id);
        }
        packet_ids
    }
}

fn readers(sources: &[(Arc<str>, Subscription)], message: &SourceMessage) -> Vec<Arc<str>> {
    let matching = sources.iter().filter(|it| is_match(&it.1.filter, message));
    matching.map(|it| Arc::clone(&it.0)).collect()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use serde_json::json;

    use super::*;

    /// Sources that are named after their topics.
    fn sources(names: &[&str]) -> Vec<(Arc<str>, Subscription)> {
        let subscription = |name| Subscription::parse(&json!({"topic": name})).unwrap();
        names
            .iter()
            .map(|&name| (name.into(), subscription(name)))
            .collect()
    }

    fn push(inbox: &mut Inbox, packet_id: u16, topic: &str) {
        let message = SourceMessage {
            payload: Bytes::new(),
            properties: Bytes::new(),
            columns: [("topic".to_owned(), topic.into())].into_iter().collect(),
        };
        inbox.push(PacketId::new(packet_id), message);
    }

    fn consume(inbox: &mut Inbox, source: &str) -> usize {
        let (messages, last) = inbox.read(source).unwrap();
        inbox.confirm(source, last);
        messages.len()
    }

    fn acknowledged(inbox: &mut Inbox) -> Vec<u16> {
        inbox
            .take_confirmed()
            .into_iter()
            .map(PacketId::value)
            .collect()
    }

    #[test]
    fn a_message_is_acknowledged_in_order_when_all_its_sources_have_confirmed_it() {
        let mut inbox = Inbox::new(false);
        inbox.set_sources(sources(&["a", "+"]));
        for (packet_id, topic) in [(1, "b"), (2, "a"), (3, "b"), (4, "former/filter")] {
            push(&mut inbox, packet_id, topic);
        }
        assert_eq!(consume(&mut inbox, "+"), 3);
        assert_eq!(acknowledged(&mut inbox), [1]);
        assert!(inbox.read("+").is_none());
        let (_, last) = inbox.read("a").unwrap();
        push(&mut inbox, 5, "a");
        inbox.confirm("a", last);
        assert_eq!(acknowledged(&mut inbox), [2, 3, 4]);
        inbox.set_sources(Vec::new());
        assert_eq!(acknowledged(&mut inbox), [5]);
    }

    #[test]
    fn a_resumed_session_waits_for_its_first_source() {
        let mut inbox = Inbox::new(true);
        push(&mut inbox, 1, "a");
        inbox.set_sources(Vec::new());
        assert!(acknowledged(&mut inbox).is_empty());
        inbox.set_sources(sources(&["a"]));
        assert_eq!(consume(&mut inbox, "a"), 1);
        assert_eq!(acknowledged(&mut inbox), [1]);
    }

    #[test]
    fn qos_0_does_not_stop_the_connection_while_a_source_waits() {
        let mut inbox = Inbox::new(false);
        inbox.set_sources(sources(&["a"]));
        for _ in 0..20_000 {
            push(&mut inbox, 0, "a");
        }
        assert!(inbox.has_room());
        for packet_id in 1..10_000 {
            push(&mut inbox, packet_id, "a");
        }
        assert!(!inbox.has_room());
    }
}
