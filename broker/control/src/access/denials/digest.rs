//! Many denials alike are one with a number.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use wire_message::{Instant, Seed};

use super::DenialEvent;

/// How long denials of one client and kind are gathered.
const WINDOW: Duration = Duration::from_mins(1);

/// Clients and kinds that are gathered at a time. Full: others are counted together.
const KNOWN_MAX: usize = 1024;

/// Different topics that are counted for one client and kind. More: as many.
const TOPICS_MAX: usize = 100;

/// Denials of the last minute.
#[derive(Debug, Default)]
pub(super) struct Digest {
    /// By client and action.
    known: BTreeMap<(Box<str>, &'static str), Aggregate>,
    /// Those for which there was no room, and until when they are counted.
    others: Option<(u64, Instant)>,
}

#[derive(Debug)]
struct Aggregate {
    until: Instant,
    /// The last one, with the number of those that came after the first.
    last: Option<DenialEvent>,
    /// Hashes of the topics that they were about. Who makes two alike deceives nobody but in their number.
    topics: BTreeSet<u64>,
}

impl Digest {
    /// Whether nothing is gathered.
    pub(super) fn is_empty(&self) -> bool {
        self.known.is_empty() && self.others.is_none()
    }

    /// Takes a denial in, and gives it back if it is to be told at once.
    pub(super) fn add(&mut self, event: DenialEvent, now: Instant) -> Option<DenialEvent> {
        let key = (scope(&event), event.action);
        if let Some(gathered) = self.known.get_mut(&key) {
            let before = gathered.last.as_ref().map_or(0, |last| last.times);
            let times = before + event.times;
            if !event.topic.is_empty() && gathered.topics.len() < TOPICS_MAX {
                gathered.topics.insert(Seed(0).hash(event.topic.as_bytes()));
            }
            let topics = gathered.topics.len();
            gathered.last = Some(DenialEvent {
                times,
                topics,
                ..event
            });
            return None;
        }
        if self.known.len() >= KNOWN_MAX {
            self.add_more(event.times, now);
            return None;
        }
        let until = now + WINDOW;
        let gathered = Aggregate {
            until,
            last: None,
            topics: BTreeSet::new(),
        };
        self.known.insert(key, gathered);
        Some(event)
    }

    /// Takes so many in of which nothing is known.
    pub(super) fn add_more(&mut self, count: u64, now: Instant) {
        let (others, _) = self.others.get_or_insert((0, now + WINDOW));
        *others += count;
    }

    /// What has been gathered for long enough.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<DenialEvent> {
        let is_due = |_: &_, gathered: &mut Aggregate| gathered.until <= now;
        let due = self.known.extract_if(.., is_due);
        let mut due: Vec<_> = due.filter_map(|(_, gathered)| gathered.last).collect();
        let others = self.others.take_if(|(_, until)| *until <= now);
        due.extend(others.map(|(count, _)| DenialEvent::more(count)));
        due
    }
}

/// Whose denials go together. Clients that were not heard have no names and may have many addresses: those of one listener do, as far
/// as their reason is the same.
fn scope(event: &DenialEvent) -> Box<str> {
    if event.client.is_empty() {
        return format!("{} {}", event.listener, event.reason_code).into();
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
            ..DenialEvent::more(1)
        }
    }

    #[test]
    fn the_first_is_told_at_once_and_the_rest_with_their_number() {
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
            "nobody is hidden by another"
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
    fn clients_without_names_are_told_apart_by_listener_and_reason() {
        let mut digest = Digest::default();
        let closed = |listener: &str, reason_code| DenialEvent {
            listener: listener.into(),
            reason_code,
            ..denial("", "")
        };
        let now = Instant::from_secs(1);
        let came = [
            ("tcp:a", 0x97),
            ("tcp:a", 0x9f),
            ("tcp:b", 0x97),
            ("tcp:a", 0x97),
        ];
        let told = came.map(|(listener, code)| digest.add(closed(listener, code), now).is_some());
        assert_eq!(told, [true, true, true, false]);
    }

    #[test]
    fn none_is_lost_however_many_clients_there_are() {
        let mut digest = Digest::default();
        let now = Instant::from_secs(1);
        let (mut told, sent) = (0, 3 * KNOWN_MAX);
        for client in 0..sent {
            for topic in ["1", "2"] {
                let first = digest.add(denial(&client.to_string(), topic), now);
                told += first.map_or(0, |it| it.times);
            }
        }
        digest.add_more(5, now);
        assert!(digest.known.len() <= KNOWN_MAX);
        let due = digest.take_due(now + WINDOW);
        told += due.iter().map(|it| it.times).sum::<u64>();
        assert_eq!(told, 2 * sent as u64 + 5);
        assert_eq!(due.last().map(|it| it.action), Some("more"));
    }
}
