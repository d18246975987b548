//! Merges the backlogs that other nodes have kept for this node's clean sessions during its absence.
//!
//! A client may have published through one node and then through another. Their links resume in any order, so the shard
//! collects the messages until all backlogs have arrived, and delivers them in the order in which they were published.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use shard_topics::{SessionIndex, SubscriptionId};
use wire_message::{Instant, Message, MessageRef, PublisherId, Qos};

/// Bytes of a shard's collected messages. Full: they are delivered, and the rest of the backlogs follows as it arrives.
const COLLECTED_BYTES_MAX: usize = 64 << 20;

/// Subscriptions that are made while messages wait. Full: the same.
const SUBSCRIPTIONS_MAX: usize = 1 << 20;

/// The failover timeouts for which a shard collects after a link has resumed. Full: the same.
const COLLECTING_TIMEOUTS_MAX: u32 = 4;

/// The same after the first link, however often links resume.
const TOTAL_TIMEOUTS_MAX: u32 = 16;

/// Collected messages that are delivered in a turn, besides one for each new one. Full: the next turn continues.
const RELEASES_PER_TURN_MAX: usize = 1024;

/// The messages for clean sessions that wait for older ones.
#[derive(Debug)]
pub(crate) struct CatchUp {
    messages: VecDeque<Collected>,
    /// The number of the next message to arrive.
    next_arrival: u64,
    /// The first arrival for each subscription that was made while messages waited.
    first_arrivals: BTreeMap<(SessionIndex, SubscriptionId), u64>,
    bytes: usize,
    /// Those of which a message has been collected.
    publishers: BTreeSet<PublisherId>,
    phase: Phase,
}

/// A message, and its number in the order of arrival.
#[derive(Debug)]
pub(crate) struct Collected {
    pub(crate) message: Arc<Message>,
    arrival: u64,
}

#[derive(Debug)]
enum Phase {
    Collecting {
        /// Until when the partition map may predate the absence.
        stale_until: Instant,
        deadline: Instant,
        /// The latest deadline.
        limit: Instant,
        /// Since when the shard is in service again.
        serving_since: Option<Instant>,
        /// Whether a message from before that has arrived since the last tick.
        has_backlog: bool,
    },
    Releasing {
        /// The messages added since the last release.
        added: usize,
    },
}

impl Default for CatchUp {
    fn default() -> Self {
        Self {
            messages: VecDeque::new(),
            next_arrival: 0,
            first_arrivals: BTreeMap::new(),
            bytes: 0,
            publishers: BTreeSet::new(),
            phase: Phase::Releasing { added: 0 },
        }
    }
}

impl CatchUp {
    /// Records that a link has resumed, whose backlog follows.
    pub(crate) fn handle_link(&mut self, failover_timeout: Duration, now: Instant) {
        let limit = match self.phase {
            Phase::Collecting { limit, .. } => limit,
            Phase::Releasing { .. } => now + failover_timeout * TOTAL_TIMEOUTS_MAX,
        };
        self.phase = Phase::Collecting {
            stale_until: now + failover_timeout,
            deadline: limit.min(now + failover_timeout * COLLECTING_TIMEOUTS_MAX),
            limit,
            serving_since: None,
            has_backlog: false,
        };
    }

    /// Records that the node has rejoined. Every other shard has sent its status, behind its backlog.
    pub(crate) const fn handle_rejoin(&mut self, now: Instant) {
        if let Phase::Collecting { stale_until, .. } = &mut self.phase {
            *stale_until = now;
        }
    }

    /// Ends the collection once the shard has been in service for a tick in which no older message has arrived.
    pub(crate) fn tick(&mut self, is_in_service: bool, now: Instant) {
        let Phase::Collecting {
            stale_until,
            deadline,
            serving_since,
            has_backlog,
            ..
        } = &mut self.phase
        else {
            return;
        };
        let is_serving = is_in_service && now >= *stale_until;
        let is_drained = !core::mem::take(has_backlog) && serving_since.is_some();
        *serving_since = is_serving.then(|| serving_since.unwrap_or(now));
        if is_serving && is_drained || now >= *deadline {
            self.begin_releasing();
        }
    }

    fn begin_releasing(&mut self) {
        self.messages
            .make_contiguous()
            .sort_by_key(|it| it.message.received_at());
        self.phase = Phase::Releasing { added: 0 };
    }

    /// Whether a message must wait. No backlog has QoS 0, so that waits only behind its publisher's earlier messages.
    pub(crate) fn holds(&self, message: &MessageRef<'_>) -> bool {
        message.qos != Qos::AtMostOnce || self.publishers.contains(&message.publisher)
    }

    pub(crate) fn push(&mut self, message: Arc<Message>) {
        let published_at = message.received_at();
        self.publishers.insert(message.publisher());
        self.bytes += message.cost_bytes();
        let arrival = self.next_arrival;
        self.next_arrival += 1;
        self.messages.push_back(Collected { message, arrival });
        match &mut self.phase {
            Phase::Releasing { added } => *added += 1,
            Phase::Collecting { .. } if self.bytes >= COLLECTED_BYTES_MAX => self.begin_releasing(),
            Phase::Collecting {
                serving_since,
                has_backlog,
                ..
            } => *has_backlog |= Some(published_at) < *serving_since,
        }
    }

    /// Records a new subscription, which gets none of the messages that have arrived so far.
    pub(crate) fn handle_subscription(&mut self, session: SessionIndex, id: SubscriptionId) {
        if !self.messages.is_empty() {
            self.first_arrivals.insert((session, id), self.next_arrival);
        }
        if self.first_arrivals.len() >= SUBSCRIPTIONS_MAX && !self.is_releasing() {
            self.begin_releasing();
        }
    }

    /// Whether a subscription existed when a message arrived.
    pub(crate) fn is_for(&self, it: &Collected, session: SessionIndex, id: SubscriptionId) -> bool {
        let first = self.first_arrivals.get(&(session, id));
        first.is_none_or(|first| *first <= it.arrival)
    }

    pub(crate) const fn is_releasing(&self) -> bool {
        matches!(self.phase, Phase::Releasing { .. })
    }

    /// Takes the messages to deliver in this turn.
    pub(crate) fn release(&mut self) -> Vec<Collected> {
        let Phase::Releasing { added } = &mut self.phase else {
            return Vec::new();
        };
        let count = RELEASES_PER_TURN_MAX + core::mem::take(added);
        let due = self.messages.drain(..count.min(self.messages.len()));
        let due: Vec<_> = due.collect();
        self.bytes -= due.iter().map(|it| it.message.cost_bytes()).sum::<usize>();
        due
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.is_releasing() && self.messages.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use wire_message::{Expiry, Provenance, TopicRef};

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(1);

    const fn at(millis: u64) -> Instant {
        Instant::from_millis(millis)
    }

    fn message(publisher: u64, millis: u64, payload: &[u8]) -> Arc<Message> {
        let message = MessageRef {
            topic: TopicRef::new("t").expect("the topic is valid"),
            payload,
            properties: &[],
            qos: Qos::AtLeastOnce,
            retain: false,
            expiry: Expiry::NEVER,
            received_at: at(millis),
            publisher: PublisherId(publisher),
            provenance: Provenance::new(&[]),
        };
        Arc::new(message.to_message())
    }

    fn collecting() -> CatchUp {
        let mut catch_up = CatchUp::default();
        catch_up.handle_link(TIMEOUT, at(1000));
        catch_up
    }

    fn released(catch_up: &mut CatchUp) -> Vec<u8> {
        let messages = catch_up.release();
        messages.iter().map(|it| it.message.payload()[0]).collect()
    }

    #[test]
    fn backlogs_are_merged_once_a_tick_has_brought_no_older_message() {
        let mut catch_up = collecting();
        catch_up.push(message(1, 30, b"c"));
        catch_up.handle_rejoin(at(1100));
        catch_up.tick(true, at(1200));
        catch_up.push(message(1, 10, b"a"));
        catch_up.tick(true, at(1400));
        assert_eq!(released(&mut catch_up), b"");
        catch_up.push(message(3, 1500, b"d"));
        catch_up.tick(true, at(1600));
        assert_eq!(released(&mut catch_up), b"acd");
        assert!(catch_up.is_finished());
    }

    #[test]
    fn a_stale_map_does_not_end_the_collection() {
        let mut catch_up = collecting();
        for millis in [1200, 1400, 1600, 2000] {
            catch_up.tick(true, at(millis));
            assert!(!catch_up.is_releasing());
        }
        catch_up.tick(true, at(2200));
        assert!(catch_up.is_finished());
    }

    #[test]
    fn a_node_that_stays_out_of_service_delivers_at_the_deadline() {
        let mut catch_up = collecting();
        catch_up.push(message(1, 20, b"a"));
        catch_up.push(message(1, 20, b"b"));
        catch_up.tick(false, at(4999));
        assert_eq!(released(&mut catch_up), b"");
        catch_up.tick(false, at(5000));
        assert_eq!(released(&mut catch_up), b"ab");
    }

    #[test]
    fn links_that_keep_resuming_prolong_the_collection_up_to_a_limit() {
        let mut catch_up = collecting();
        for second in 2..=17 {
            assert!(!catch_up.is_releasing());
            catch_up.handle_link(TIMEOUT, at(second * 1000));
            catch_up.tick(false, at(second * 1000));
        }
        assert!(catch_up.is_releasing());
    }

    #[test]
    fn the_collected_bytes_are_bounded() {
        let (mut catch_up, large) = (collecting(), message(1, 10, &vec![0; 1 << 20]));
        for _ in 0..COLLECTED_BYTES_MAX >> 20 {
            assert!(!catch_up.is_releasing());
            catch_up.push(Arc::clone(&large));
        }
        assert_eq!(catch_up.release().len(), COLLECTED_BYTES_MAX >> 20);
    }
}
