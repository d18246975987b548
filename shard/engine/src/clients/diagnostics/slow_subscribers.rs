//! Slow subscribers: the clients with the highest recent delivery latency.
//!
//! Nothing is tracked unless an operator enables it. Clients that are not slow then cost one check per acknowledgement.

use core::time::Duration;

use shard_session::{Delivery, Unacked};
use shard_topics::RouteCache;
use store_model::WallClock;
use wire_message::{ClientId, Instant, Qos};
use wire_mqtt::PacketId;

use crate::clients::Clients;
use crate::clients::connection::Connection;
use crate::interface::{SlowState, SlowView};
use crate::key::ConnectionKey;
use crate::limits::DIAGNOSTIC_TOPIC_BYTES_MAX;
use crate::settings::SlowSettings;

/// The slowest clients of a shard.
#[derive(Debug)]
pub(crate) struct SlowSubscribers {
    settings: SlowSettings,
    /// One for each client and topic, in no order.
    rows: Vec<Row>,
    /// If the table is full: its lowest latency, and when its first row expires.
    full: Option<(Duration, Instant)>,
}

/// The highest latency of a client on one topic.
#[derive(Debug)]
struct Row {
    client: ClientId,
    topic: Box<str>,
    latency: Duration,
    at: Instant,
}

impl SlowSubscribers {
    pub(super) const fn new(settings: SlowSettings) -> Self {
        Self {
            settings,
            rows: Vec::new(),
            full: None,
        }
    }

    pub(crate) const fn settings(&self) -> &SlowSettings {
        &self.settings
    }

    /// Whether this latency qualifies for the table.
    fn wants(&self, latency: Duration, now: Instant) -> bool {
        let is_full = |(least, until): (Duration, Instant)| latency <= least && now < until;
        latency >= self.settings.threshold && !self.full.is_some_and(is_full)
    }

    fn note(&mut self, client: &ClientId, topic: &str, latency: Duration, now: Instant) {
        let SlowSettings { keep, rows_max, .. } = self.settings;
        self.rows.retain(|row| now.since(row.at) < keep);
        let topic = &topic[..topic.floor_char_boundary(DIAGNOSTIC_TOPIC_BYTES_MAX)];
        let is_same = |row: &Row| row.client == *client && *row.topic == *topic;
        let same = self.rows.iter().position(is_same);
        let fastest = |rows: &[Row]| {
            let rows = rows.iter().enumerate();
            rows.min_by_key(|(_, row)| row.latency)
                .map(|(position, _)| position)
        };
        let position = same.or_else(|| {
            let is_full = self.rows.len() >= rows_max;
            fastest(&self.rows).filter(|_| is_full)
        });
        if position.is_none_or(|position| self.rows[position].latency <= latency) {
            if let Some(position) = position {
                self.rows.swap_remove(position);
            }
            self.rows.push(Row {
                client: client.clone(),
                topic: topic.into(),
                latency,
                at: now,
            });
        }
        let least = self.rows.iter().map(|row| row.latency).min();
        let first = self.rows.iter().map(|row| row.at + keep).min();
        self.full = least.zip(first).filter(|_| self.rows.len() >= rows_max);
    }

    /// The unexpired rows, unordered.
    pub(crate) fn rows(&self, now: Instant, clock: WallClock) -> Vec<SlowView> {
        let rows = self.rows.iter();
        let rows = rows.filter(|row| now.since(row.at) < self.settings.keep);
        let view = |row: &Row| SlowView {
            client: row.client.clone(),
            topic: row.topic.clone(),
            waits: row.latency,
            state: SlowState::Taken,
            at: clock.at(row.at),
        };
        rows.map(view).collect()
    }

    /// Clears the table.
    pub(super) fn forget(&mut self) {
        *self = Self::new(self.settings.clone());
    }
}

/// A message's latency, excluding the time that the client was offline.
pub(crate) fn waited(message: Unacked<'_>, connection: &Connection, now: Instant) -> Duration {
    let received_at = match message {
        Unacked::Kept(delivery) => delivery.message().arrived_at(),
        Unacked::Metadata(metadata) => metadata.received_at,
    };
    now.since(received_at.max(connection.accepted_at))
}

/// The message's topic, or empty if it has left the route cache.
pub(crate) fn topic_of<'a>(routes: &'a RouteCache, message: Unacked<'a>) -> &'a str {
    match message {
        Unacked::Kept(delivery) => delivery.message().topic().as_str(),
        Unacked::Metadata(metadata) => {
            let topic = routes.topic(metadata.topic_hash);
            topic.map_or("", |topic| topic.as_str())
        }
    }
}

impl Clients {
    /// Records how long a client took for the message that it acknowledges, if it was slow.
    pub(crate) fn measure_ack(
        &mut self,
        key: ConnectionKey,
        id: PacketId,
        routes: &RouteCache,
    ) -> Option<()> {
        let now = self.now;
        let slow = self.diagnostics.slow.as_mut()?;
        let connection = self.connections.get(key)?;
        let session = self.sessions.get(connection.session?)?;
        let (message, sent) = session.outbound.unacked_by_id(id, now)?;
        let waits = waited(message, connection, now);
        let latency = slow.settings.kind.measure(waits, sent);
        if slow.wants(latency, now) {
            let topic = topic_of(routes, message);
            slow.note(&session.client, topic, latency, now);
        }
        Some(())
    }

    /// Records the latency of a QoS 0 message as it is sent, if it was slow.
    pub(crate) fn note_sending(
        &mut self,
        key: ConnectionKey,
        delivery: &Delivery,
        now: Instant,
    ) -> Option<()> {
        self.diagnostics.slow.as_ref()?;
        let waits = self.waited(key, delivery.message().arrived_at(), now);
        let slow = self.diagnostics.slow.as_mut()?;
        let latency = slow.settings.kind.measure(waits, None);
        if delivery.qos() == Qos::AtMostOnce && slow.wants(latency, now) {
            let session = self.connections.get(key)?.session?;
            let client = &self.sessions.get(session)?.client;
            slow.note(client, delivery.message().topic().as_str(), latency, now);
        }
        Some(())
    }

    /// Calls `send` and records the delivery latency. Records nothing if the message is too large
    /// or still waits for the disk.
    pub(crate) fn send_timed(
        &mut self,
        connection: ConnectionKey,
        received_at: Instant,
        now: Instant,
        send: impl FnOnce(&mut Self),
    ) {
        let waited = self.waited(connection, received_at, now);
        let before = self.counters.messages_sent;
        send(self);
        let count = self.counters.messages_sent - before;
        if count > 0 {
            self.latencies.delivery.count(waited, count);
        }
    }

    /// A message's latency, excluding the time that the client was offline.
    fn waited(&self, connection: ConnectionKey, received_at: Instant, now: Instant) -> Duration {
        let connected_at = self.connections.get(connection).map(|it| it.accepted_at);
        now.since(connected_at.map_or(now, |connected_at| connected_at.max(received_at)))
    }
}

#[cfg(test)]
mod tests {
    use store_model::UnixMillis;

    use super::*;
    use crate::settings::SlowKind;

    /// Client, topic, seconds taken.
    fn rows(slowest: &SlowSubscribers, now_s: u64) -> Vec<(String, String, u64)> {
        let clock = WallClock::new(UnixMillis(0));
        let mut rows: Vec<_> = slowest
            .rows(Instant::from_secs(now_s), clock)
            .into_iter()
            .map(|row| {
                (
                    row.client.as_str().into(),
                    row.topic.into(),
                    row.waits.as_secs(),
                )
            })
            .collect();
        rows.sort();
        rows
    }

    #[test]
    fn the_slowest_are_kept_each_for_its_time() {
        let mut slowest = SlowSubscribers::new(SlowSettings {
            kind: SlowKind::Whole,
            threshold: Duration::from_secs(1),
            keep: Duration::from_secs(100),
            rows_max: 2,
        });
        let mut note = |client: &str, topic: &str, latency_s: u64, now_s: u64| {
            let client = ClientId::new(client);
            let (latency, now) = (Duration::from_secs(latency_s), Instant::from_secs(now_s));
            let is_wanted = slowest.wants(latency, now);
            if is_wanted {
                slowest.note(&client, topic, latency, now);
            }
            (is_wanted, rows(&slowest, now_s))
        };
        let row =
            |client: &str, topic: &str, latency_s| (client.to_owned(), topic.to_owned(), latency_s);
        assert!(!note("a", "t", 0, 1).0);
        note("a", "t", 5, 1);
        note("a", "t", 3, 2);
        assert_eq!(note("b", "t", 2, 3).1, [row("a", "t", 5), row("b", "t", 2)]);
        assert!(!note("c", "t", 2, 4).0, "others took longer");
        assert_eq!(note("c", "t", 3, 5).1, [row("a", "t", 5), row("c", "t", 3)]);
        // The first row has expired.
        assert_eq!(
            note("a", "u", 1, 101).1,
            [row("a", "u", 1), row("c", "t", 3)]
        );
        assert_eq!(rows(&slowest, 150), [row("a", "u", 1)]);
    }
}
