//! What operators can find out about clients: recent problems (`skein why`), denials, slow subscribers and congestion.

mod congestion;
mod denials;
mod disconnects;
mod drop_samples;
mod last_addresses;
mod refusals;
mod slow_subscribers;

use std::collections::BTreeMap;

use shard_session::DropReason;
use store_model::WallClock;
use wire_message::{ClientId, Instant, Message, Qos, Seed};
use wire_mqtt::{ReasonCode, Version};

use self::congestion::Congestion;
use self::denials::Denials;
use self::disconnects::Disconnects;
use self::drop_samples::DropSamples;
use self::last_addresses::LastAddresses;
use self::refusals::RecentRefusals;
use self::slow_subscribers::SlowSubscribers;
use super::connection::Connection;
use super::pending::Wait;
use super::{Clients, limit};
use crate::interface::{AdminReply, Cause, Diagnostic, SampledDrop, Violation};
use crate::key::{ConnectionKey, SessionKey};
use crate::limits::{
    DIAGNOSTIC_GROUPS, DIAGNOSTIC_TOPIC_BYTES_MAX, DIAGNOSTICS_PER_GROUP, DROP_EXAMPLES_MAX,
};
use crate::metrics::Discard;
use crate::settings::SlowSettings;

pub(crate) use self::refusals::Refusal;
pub(crate) use self::slow_subscribers::{topic_of, waited};

/// The limit on entries with the same client and cause. Beyond it, the oldest of them is evicted.
const TOPICS_MAX: usize = DIAGNOSTICS_PER_GROUP / 2;

/// A shard's diagnostic state. Nothing in it affects how clients are served.
#[derive(Debug)]
pub(crate) struct Diagnostics {
    recent: RecentDiagnostics,
    /// `None`: slow subscribers are not tracked.
    slow: Option<Box<SlowSubscribers>>,
    denials: Denials,
    disconnects: Disconnects,
    refusals: RecentRefusals,
    congestion: Congestion,
    last_addresses: LastAddresses,
}

impl Diagnostics {
    pub(super) fn new(seed: Seed) -> Self {
        Self {
            recent: RecentDiagnostics::new(seed),
            slow: None,
            denials: Denials::default(),
            disconnects: Disconnects::new(),
            refusals: RecentRefusals::default(),
            congestion: Congestion::default(),
            last_addresses: LastAddresses::default(),
        }
    }

    pub(crate) const fn recent_mut(&mut self) -> &mut RecentDiagnostics {
        &mut self.recent
    }

    pub(crate) const fn congestion(&self) -> &Congestion {
        &self.congestion
    }

    pub(crate) const fn congestion_mut(&mut self) -> &mut Congestion {
        &mut self.congestion
    }

    pub(crate) const fn last_addresses(&self) -> &LastAddresses {
        &self.last_addresses
    }

    pub(crate) const fn last_addresses_mut(&mut self) -> &mut LastAddresses {
        &mut self.last_addresses
    }

    pub(crate) fn slow(&self) -> Option<&SlowSubscribers> {
        self.slow.as_deref()
    }

    /// Tracks slow subscribers with these settings, or stops. Other settings clear the list.
    pub(crate) fn track_slow(&mut self, settings: Option<SlowSettings>) {
        if self.slow().map(SlowSubscribers::settings) != settings.as_ref() {
            self.slow = settings.map(|settings| Box::new(SlowSubscribers::new(settings)));
        }
    }

    /// Clears the list of slow subscribers; false if they are not tracked.
    pub(crate) fn clear_slow(&mut self) -> bool {
        self.slow.as_mut().map(|slow| slow.forget()).is_some()
    }
}

/// What explains a cause further.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Detail {
    /// The name of a limit.
    Limit(&'static str),
    Violation(Violation, Version),
}

/// One kind of problem of one client, and how often it occurred.
#[derive(Clone, Debug)]
struct Entry {
    /// The hash of the client's id.
    client: u64,
    cause: Cause,
    reason: Option<ReasonCode>,
    /// Boxed, because few entries have one.
    detail: Option<Box<Detail>>,
    /// Whether it occurred for lack of a majority.
    is_in_minority: bool,
    topic: Option<Box<str>>,
    times: u64,
    first: Instant,
    last: Instant,
}

impl Entry {
    fn view(&self, clock: WallClock) -> Diagnostic {
        let in_minority = self.cause.in_minority().filter(|_| self.is_in_minority);
        let (limit, violation) = match self.detail.as_deref().copied() {
            Some(Detail::Limit(limit)) => (Some(limit), None),
            Some(Detail::Violation(it, version)) => (None, Some(it.describe(version))),
            None => (None, None),
        };
        Diagnostic {
            cause: self.cause,
            reason: self.reason,
            limit,
            violation,
            about: in_minority.map(|(_, about)| about),
            topic: self.topic.clone(),
            times: self.times,
            first: clock.at(self.first),
            last: clock.at(self.last),
        }
    }
}

/// The recent diagnostics of a shard's clients, in a small set-associative table that is allocated
/// on first use.
///
/// Recording costs a hash and a scan of one group. The client ID selects the group, so a noisy
/// client evicts the entries of only a few others.
#[derive(Debug)]
pub(crate) struct RecentDiagnostics {
    seed: Seed,
    /// Consecutive groups of slots. Empty until the first diagnostic.
    slots: Vec<Option<Entry>>,
    /// By slot, the client ID of its last drop or denial, truncated if long. Their examples outlive the session.
    names: BTreeMap<usize, ClientId>,
    samples: DropSamples,
    is_in_minority: bool,
}

impl RecentDiagnostics {
    fn new(seed: Seed) -> Self {
        Self {
            seed,
            slots: Vec::new(),
            names: BTreeMap::new(),
            samples: DropSamples::default(),
            is_in_minority: false,
        }
    }

    /// Sets whether this cluster node reaches no majority, which then explains why nothing becomes durable.
    pub(crate) const fn set_in_minority(&mut self, is_in_minority: bool) {
        self.is_in_minority = is_in_minority;
    }

    /// Records a diagnostic for a client.
    pub(crate) fn note(
        &mut self,
        client: &str,
        (cause, reason): (Cause, Option<ReasonCode>),
        topic: Option<&str>,
        now: Instant,
    ) {
        self.note_with_limit(client, (cause, reason), limit::of(cause), topic, now);
    }

    /// Records a diagnostic with the limit that caused it.
    pub(crate) fn note_with_limit(
        &mut self,
        client: &str,
        (cause, reason): (Cause, Option<ReasonCode>),
        limit: Option<&'static str>,
        topic: Option<&str>,
        now: Instant,
    ) {
        self.add(
            client,
            (cause, reason),
            limit.map(Detail::Limit),
            topic,
            now,
        );
    }

    fn add(
        &mut self,
        client: &str,
        (cause, reason): (Cause, Option<ReasonCode>),
        detail: Option<Detail>,
        topic: Option<&str>,
        now: Instant,
    ) {
        if self.slots.is_empty() {
            self.slots = vec![None; DIAGNOSTIC_GROUPS * DIAGNOSTICS_PER_GROUP];
        }
        let (name, client) = (client, self.seed.hash(client.as_bytes()));
        let topic = topic.map(truncated);
        let in_minority = cause.in_minority().filter(|_| self.is_in_minority);
        let (cause, is_in_minority) = in_minority.map_or((cause, false), |(it, _)| (it, true));
        let start = group(client);
        let slots = &mut self.slots[start..start + DIAGNOSTICS_PER_GROUP];
        let is_same = |entry: &Entry| entry.client == client && entry.cause == cause;
        let known = slots.iter_mut().flatten().find(|entry| {
            is_same(entry)
                && (entry.reason, entry.is_in_minority) == (reason, is_in_minority)
                && entry.detail.as_deref() == detail.as_ref()
                && entry.topic.as_deref() == topic
        });
        if let Some(entry) = known {
            (entry.times, entry.last) = (entry.times + 1, now);
            return;
        }
        let similar = slots.iter().flatten().filter(|entry| is_same(entry));
        let has_many = similar.count() >= TOPICS_MAX;
        let is_evictable = |entry: &Option<Entry>| !has_many || entry.as_ref().is_some_and(is_same);
        // Empty slots sort first.
        let oldest = (start..).zip(slots).filter(|(_, it)| is_evictable(it));
        let oldest = oldest.min_by_key(|(_, it)| it.as_ref().map(|entry| entry.last));
        if let Some((index, slot)) = oldest {
            if has_examples(cause) {
                self.names.insert(index, ClientId::new(truncated(name)));
            }
            *slot = Some(Entry {
                client,
                cause,
                reason,
                detail: detail.map(Box::new),
                is_in_minority,
                topic: topic.map(Into::into),
                times: 1,
                first: now,
                last: now,
            });
        }
    }

    /// Records a message that was evicted from or refused by a client's queue.
    pub(crate) fn note_drop(
        &mut self,
        client: &ClientId,
        reason: DropReason,
        message: &Message,
        now: Instant,
    ) {
        let cause = match reason {
            DropReason::Expired => Cause::Expired,
            DropReason::Full => Cause::QueueFull,
            // Dropping QoS 0 for an offline client is expected, so it is only sampled.
            DropReason::Qos0 => {
                if self.samples.is_due(SampledDrop::Qos0Offline, now) {
                    let (client, topic) = (Some(client.clone()), message.topic().as_str());
                    self.samples
                        .add(SampledDrop::Qos0Offline, client, topic, now);
                }
                return;
            }
        };
        let topic = Some(message.topic().as_str());
        self.note(client.as_str(), (cause, None), topic, now);
    }

    /// A client's diagnostics, newest first.
    pub(crate) fn of(&self, client: &str, clock: WallClock) -> Vec<Diagnostic> {
        let client = self.seed.hash(client.as_bytes());
        let slots = self.slots.iter().skip(group(client));
        let entries = slots.take(DIAGNOSTICS_PER_GROUP).flatten();
        let mut own: Vec<_> = entries.filter(|entry| entry.client == client).collect();
        own.sort_by_key(|entry| core::cmp::Reverse(entry.last));
        own.into_iter().map(|entry| entry.view(clock)).collect()
    }
}

/// The index of the first slot of a client's group.
fn group(client: u64) -> usize {
    // The low bits select the shard, so use the high ones.
    let group = (client >> 32) % DIAGNOSTIC_GROUPS as u64;
    usize::try_from(group).unwrap_or_default() * DIAGNOSTICS_PER_GROUP
}

fn has_examples(cause: Cause) -> bool {
    matches!(cause.kind(), "denial" | "drop")
}

fn truncated(topic: &str) -> &str {
    &topic[..topic.floor_char_boundary(DIAGNOSTIC_TOPIC_BYTES_MAX)]
}

impl Clients {
    /// The newest drops and denials of each cause.
    pub(crate) fn recent_drops(&self, clock: WallClock) -> AdminReply {
        let mut drops = Vec::new();
        for cause in Cause::ALL.iter().filter(|cause| has_examples(**cause)) {
            let RecentDiagnostics { slots, names, .. } = &self.diagnostics.recent;
            let entries = names
                .iter()
                .filter_map(|(at, name)| Some((name, slots[*at].as_ref()?)));
            let mut entries: Vec<_> = entries.filter(|(_, it)| it.cause == *cause).collect();
            entries.sort_by_key(|(_, it)| core::cmp::Reverse(it.last));
            for (name, entry) in entries.into_iter().take(DROP_EXAMPLES_MAX) {
                drops.push((Some(name.clone()), entry.view(clock)));
            }
        }
        AdminReply::Drops(drops, self.drop_samples(clock))
    }

    /// Records a diagnostic for a client.
    pub(crate) fn note(&mut self, key: SessionKey, cause: Cause, topic: Option<&str>) {
        if let Some(session) = self.sessions.get(key) {
            let (client, recent) = (session.client.as_str(), &mut self.diagnostics.recent);
            recent.note(client, (cause, None), topic, self.now);
        }
    }

    /// Counts acknowledged messages that a session removes without delivering them.
    pub(crate) fn discard(&mut self, key: SessionKey, reason: Discard, count: u64) {
        let client = self.sessions.get(key).map_or("", |it| it.client.as_str());
        self.counters.discard(reason, count, client);
    }

    /// Counts what an ending session still holds. The QoS of entries on the disk is unknown, so all of them count.
    pub(crate) fn discard_backlog(&mut self, key: SessionKey, reason: Discard) {
        if let Some(session) = self.sessions.get(key) {
            let disk = session.disk.as_ref();
            let count = session.queue.qos12_totals().0
                + session.outbound.unacked().count() as u64
                + disk.map_or(0, |it| it.entries() + it.inflight() as u64);
            self.counters
                .discard(reason, count, session.client.as_str());
        }
    }

    /// Counts a delivery that left a session's queue, or did not enter it, without being sent.
    pub(crate) fn count_drop(&mut self, key: SessionKey, reason: DropReason, qos: Qos) {
        let client = self.sessions.get(key).map_or("", |it| it.client.as_str());
        self.counters.count_drop(reason, qos, client);
    }

    /// Notes that `limit` refused a message or subscription of a session's client.
    pub(crate) fn note_limit(&mut self, key: SessionKey, limit: &'static str, topic: Option<&str>) {
        if let Some(session) = self.sessions.get(key) {
            let (client, cause) = (session.client.as_str(), (Cause::LimitReached, None));
            let recent = &mut self.diagnostics.recent;
            recent.note_with_limit(client, cause, Some(limit), topic, self.now);
        }
    }

    /// Remembers the limit that is about to end or refuse a connection.
    pub(crate) fn set_limit(&mut self, key: ConnectionKey, limit: &'static str) {
        if let Some(connection) = self.connections.get_mut(key) {
            connection.pending_mut().limit = Some(limit);
        }
    }

    /// Records why a connection ended, given the reason string of the disconnect event.
    pub(crate) fn note_end(&mut self, key: SessionKey, connection: &Connection, reason: &str) {
        let pending = connection.pending.as_deref();
        let (cause, detail) = match (
            pending.and_then(|it| it.limit),
            Cause::of_disconnect(reason),
        ) {
            (Some(limit), _) => (Cause::LimitExceeded, Some(Detail::Limit(limit))),
            (None, Some(cause @ Cause::ProtocolError)) => {
                let violation = pending.and_then(|it| it.violation);
                (
                    cause,
                    violation.map(|it| Detail::Violation(it, connection.version)),
                )
            }
            (None, Some(cause)) => return self.note(key, cause, None),
            (None, None) => return,
        };
        if let Some(session) = self.sessions.get(key) {
            let (client, recent) = (session.client.as_str(), &mut self.diagnostics.recent);
            recent.add(client, (cause, None), detail, None, self.now);
        }
    }

    /// Records a parked packet, unless the wait is routine.
    pub(crate) fn note_wait(&mut self, key: ConnectionKey, wait: Wait) {
        if let Some(cause) = Cause::of_wait(wait)
            && let Some(session) = self.connections.get(key).and_then(|it| it.session)
        {
            self.note(session, cause, None);
        }
    }
}

#[cfg(test)]
mod tests {
    use store_model::UnixMillis;

    use super::*;

    const CLOCK: WallClock = WallClock::new(UnixMillis(0));

    fn note(diagnostics: &mut RecentDiagnostics, client: &str, cause: Cause, topic: &str, s: u64) {
        diagnostics.note(client, (cause, None), Some(topic), Instant::from_secs(s));
    }

    #[test]
    fn every_bad_end_has_a_cause() {
        for cause in Cause::ALL {
            let expected = (cause.kind() == "disconnect").then_some(*cause);
            assert_eq!(Cause::of_disconnect(cause.name()), expected, "{cause:?}");
        }
        assert_eq!(Cause::of_disconnect("normal"), None);
    }

    #[test]
    fn the_same_is_counted_and_the_newest_comes_first() {
        let mut diagnostics = RecentDiagnostics::new(Seed(1));
        assert!(diagnostics.of("c", CLOCK).is_empty());
        for s in 1..=5 {
            note(&mut diagnostics, "c", Cause::QueueFull, "a", s);
        }
        note(&mut diagnostics, "c", Cause::QueueFull, "b", 6);
        note(&mut diagnostics, "c", Cause::Expired, "a", 7);
        let found = diagnostics.of("c", CLOCK);
        let rows: Vec<_> = found
            .iter()
            .map(|it| (it.cause, it.topic.as_deref(), it.times))
            .collect();
        let expected = [
            (Cause::Expired, Some("a"), 1),
            (Cause::QueueFull, Some("b"), 1),
            (Cause::QueueFull, Some("a"), 5),
        ];
        assert_eq!(rows, expected);
        assert_eq!(
            (found[2].first, found[2].last),
            (UnixMillis(1000), UnixMillis(5000))
        );
        assert!(diagnostics.of("d", CLOCK).is_empty());
    }

    #[test]
    fn many_topics_do_not_hide_another_cause_and_many_clients_need_no_more_room() {
        let mut diagnostics = RecentDiagnostics::new(Seed(1));
        note(&mut diagnostics, "c", Cause::PublishDenied, "x", 1);
        for s in 2..1000 {
            note(&mut diagnostics, "c", Cause::QueueFull, &s.to_string(), s);
        }
        let found = diagnostics.of("c", CLOCK);
        assert_eq!(found.len(), TOPICS_MAX + 1);
        assert_eq!(found[TOPICS_MAX].cause, Cause::PublishDenied);
        assert_eq!(found[0].topic.as_deref(), Some("999"));
        for client in 0..10_000 {
            note(
                &mut diagnostics,
                &client.to_string(),
                Cause::Expired,
                "",
                2000,
            );
        }
        assert_eq!(
            diagnostics.slots.len(),
            DIAGNOSTIC_GROUPS * DIAGNOSTICS_PER_GROUP
        );
        assert!(diagnostics.slots.iter().all(Option::is_some));
    }

    #[test]
    fn long_topics_are_cut_between_characters() {
        let mut diagnostics = RecentDiagnostics::new(Seed(1));
        let topic = "ü".repeat(DIAGNOSTIC_TOPIC_BYTES_MAX);
        for _ in 0..2 {
            note(&mut diagnostics, "c", Cause::Expired, &topic, 1);
        }
        let found = diagnostics.of("c", CLOCK);
        let length = found[0].topic.as_ref().map(|topic| topic.len());
        assert_eq!((found.len(), length), (1, Some(DIAGNOSTIC_TOPIC_BYTES_MAX)));
    }
}
