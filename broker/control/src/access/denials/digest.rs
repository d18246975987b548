//! Aggregation of repeated denials.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use wire_message::{Instant, Seed};

use super::DenialEvent;

/// The aggregation window for one client and action.
const WINDOW: Duration = Duration::from_mins(1);

/// Maximum number of open windows. Full: other denials go into one overflow count.
const WINDOWS_MAX: usize = 1024;

/// Maximum number of distinct topics counted in a window. Full: the count stops growing.
const TOPICS_MAX: usize = 100;

/// Aggregates the denials of the last minute into summary events.
#[derive(Debug, Default)]
pub(super) struct Digest {
    /// Keyed by client and action.
    windows: BTreeMap<(Box<str>, &'static str), Aggregate>,
    /// The number of denials without a window of their own, and when it is reported.
    overflow: Option<(u64, Instant)>,
}

#[derive(Debug)]
struct Aggregate {
    until: Instant,
    /// The latest denial. Its count excludes the first, which was reported immediately.
    last: Option<DenialEvent>,
    /// Hashes of the topics. A forced collision only lowers the count.
    topics: BTreeSet<u64>,
}

impl Digest {
    /// Whether no window is open.
    pub(super) fn is_empty(&self) -> bool {
        self.windows.is_empty() && self.overflow.is_none()
    }

    /// Adds a denial. Returns it if it opens a window, and so must be reported immediately.
    pub(super) fn add(&mut self, event: DenialEvent, now: Instant) -> Option<DenialEvent> {
        let key = (group_key(&event), event.action);
        if let Some(aggregate) = self.windows.get_mut(&key) {
            let before = aggregate.last.as_ref().map_or(0, |last| last.times);
            let times = before + event.times;
            if !event.topic.is_empty() && aggregate.topics.len() < TOPICS_MAX {
                aggregate
                    .topics
                    .insert(Seed(0).hash(event.topic.as_bytes()));
            }
            let topics = aggregate.topics.len();
            aggregate.last = Some(DenialEvent {
                times,
                topics,
                ..event
            });
            return None;
        }
        if self.windows.len() >= WINDOWS_MAX {
            self.add_overflow(event.times, now);
            return None;
        }
        let until = now + WINDOW;
        let aggregate = Aggregate {
            until,
            last: None,
            topics: BTreeSet::new(),
        };
        self.windows.insert(key, aggregate);
        Some(event)
    }

    /// Adds `count` denials to the overflow count.
    pub(super) fn add_overflow(&mut self, count: u64, now: Instant) {
        let (overflow, _) = self.overflow.get_or_insert((0, now + WINDOW));
        *overflow += count;
    }

    /// Closes the expired windows and returns their events.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<DenialEvent> {
        let is_due = |_: &_, aggregate: &mut Aggregate| aggregate.until <= now;
        let due = self.windows.extract_if(.., is_due);
        let mut due: Vec<_> = due.filter_map(|(_, aggregate)| aggregate.last).collect();
        let overflow = self.overflow.take_if(|(_, until)| *until <= now);
        due.extend(overflow.map(|(count, _)| DenialEvent::overflow(count)));
        due
    }
}

/// The key by which denials are grouped. Connections refused before CONNECT have no client ID and may have many addresses, so
/// they are grouped by listener, reason code and cause.
fn group_key(event: &DenialEvent) -> Box<str> {
    if event.client.is_empty() {
        return format!("{} {} {:?}", event.listener, event.reason_code, event.cause).into();
    }
    event.client.clone()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn denial(client: &str, topic: &str) -> DenialEvent {
        DenialEvent {
            action: "publish",
            client: client.into(),
            topic: topic.into(),
            times: 1,
            ..DenialEvent::overflow(1)
        }
    }

    #[test]
    fn the_first_denial_is_reported_and_repeats_are_aggregated() {
        let mut digest = Digest::default();
        let at = |s| Instant::from_secs(s);
        assert_eq!(
            digest.add(denial("a", "1"), at(1)).map(|it| it.times),
            Some(1)
        );
        for topic in ["2", "3", "2", "4"] {
            assert_eq!(digest.add(denial("a", topic), at(2)), None);
        }
        assert!(
            digest.add(denial("b", "1"), at(3)).is_some(),
            "each client has its own window"
        );
        assert!(digest.take_due(at(60)).is_empty());
        let due = digest.take_due(at(61));
        let due: Vec<_> = due
            .iter()
            .map(|it| (&*it.client, &*it.topic, it.times, it.topics))
            .collect();
        assert_eq!(due, [("a", "4", 4, 3)]);
        assert!(digest.take_due(at(63)).is_empty() && digest.is_empty());
        assert!(digest.add(denial("a", "5"), at(64)).is_some());
    }

    #[test]
    fn different_topics_are_counted_within_a_bound() {
        let mut digest = Digest::default();
        let now = Instant::from_secs(1);
        for topic in 0..=2 * TOPICS_MAX {
            digest.add(denial("a", &topic.to_string()), now);
        }
        let due = digest.take_due(now + WINDOW);
        let due: Vec<_> = due.iter().map(|it| (it.times, it.topics)).collect();
        assert_eq!(due, [(2 * TOPICS_MAX as u64, TOPICS_MAX)]);
    }

    #[test]
    fn denials_without_a_client_id_are_grouped_by_listener_and_reason() {
        let mut digest = Digest::default();
        let closed = |listener: &str, reason_code| DenialEvent {
            listener: listener.into(),
            reason_code,
            ..denial("", "")
        };
        let now = Instant::from_secs(1);
        let denials = [
            ("tcp:a", 0x97),
            ("tcp:a", 0x9f),
            ("tcp:b", 0x97),
            ("tcp:a", 0x97),
        ];
        let reported =
            denials.map(|(listener, code)| digest.add(closed(listener, code), now).is_some());
        assert_eq!(reported, [true, true, true, false]);
    }

    #[test]
    fn denials_beyond_the_window_limit_are_still_counted() {
        let mut digest = Digest::default();
        let now = Instant::from_secs(1);
        let (mut reported, sent) = (0, 3 * WINDOWS_MAX);
        for client in 0..sent {
            for topic in ["1", "2"] {
                let first = digest.add(denial(&client.to_string(), topic), now);
                reported += first.map_or(0, |it| it.times);
            }
        }
        digest.add_overflow(5, now);
        assert!(digest.windows.len() <= WINDOWS_MAX);
        let due = digest.take_due(now + WINDOW);
        reported += due.iter().map(|it| it.times).sum::<u64>();
        assert_eq!(reported, 2 * sent as u64 + 5);
        assert_eq!(due.last().map(|it| it.action), Some("more"));
    }
}
