//! Why something did not go as a client may have expected: the last reasons, for operators who ask.
//!
//! A small table that is there from the first trouble on. Nothing is noted while all is well, and a note costs a hash and a
//! look at a few entries. Clients have places by the hash of their ids, so that one with much trouble hides that of a few
//! others at the most.

pub(crate) mod limit;

use shard_session::DropReason;
use store_model::{UnixMillis, WallClock};
use wire_message::{ClientId, Instant, Message, Seed};
use wire_mqtt::ReasonCode;

use crate::clients::Clients;
use crate::connection::{Connection, SessionKey};
use crate::hold::Wait;
use crate::key::ConnectionKey;
use crate::limits::{TROUBLE_GROUPS, TROUBLE_TOPIC_BYTES_MAX, TROUBLES_PER_GROUP};

/// Entries of the same client and cause with other topics. More: the oldest of them makes place.
const TOPICS_MAX: usize = TROUBLES_PER_GROUP / 2;

macro_rules! causes {
    ($($(#[doc = $about:literal])+ $cause:ident = $name:literal, $kind:literal;)+) => {
        /// What kept something from a client.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Cause {
            $($(#[doc = $about])+ $cause,)+
        }

        impl Cause {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$cause),+];

            /// The cause in a word.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$cause => $name,)+ }
            }

            /// What came of it: a `delay`, `denial`, `disconnect` or `drop`.
            #[must_use]
            pub const fn kind(self) -> &'static str {
                match self { $(Self::$cause => $kind,)+ }
            }

            /// What it means, in a sentence without its end.
            #[must_use]
            pub const fn about(self) -> &'static str {
                match self { $(Self::$cause => concat!($($about),+).trim_ascii(),)+ }
            }
        }
    };
}

causes! {
    /// A message for the client was dropped because its queue was full (`mqtt.max_mqueue_bytes`, `mqtt.max_mqueue_len`)
    QueueFull = "queue_full", "drop";
    /// A message for the client was dropped because the session queues on disk were full (`store.max_waiting_bytes`)
    WaitingFull = "waiting_full", "drop";
    /// A message expired before it was delivered
    Expired = "expired", "drop";
    /// A message exceeded the client's Maximum Packet Size
    TooLarge = "too_large", "drop";
    /// Queued messages were lost when the client's session ended
    SessionEnded = "session_ended", "drop";
    /// The client's connection was refused
    ConnectRefused = "connect_refused", "denial";
    /// The client is not authorized to publish to the topic
    PublishDenied = "publish_denied", "denial";
    /// A message from the client was refused because the disk was too slow or full
    PublishRefused = "publish_refused", "denial";
    /// A message or subscription from the client was refused because of a limit
    LimitReached = "limit_reached", "denial";
    /// The client is not authorized to subscribe to the filter
    SubscribeDenied = "subscribe_denied", "denial";
    /// A subscription was revoked because changed ACL rules deny it
    SubscriptionRevoked = "subscription_revoked", "denial";
    /// The client or the network closed the connection without a DISCONNECT
    ConnectionLost = "tcp_closed", "disconnect";
    /// Keep-alive timeout: the client sent nothing for one and a half times its keep-alive
    KeepAliveTimeout = "keepalive_timeout", "disconnect";
    /// Send timeout: the client read nothing for too long
    SendTimeout = "send_timeout", "disconnect";
    /// Slow consumer: the client's queue did not drain (`mqtt.max_mqueue_bytes`, `mqtt.slow_consumer_timeout`)
    SlowConsumer = "slow_consumer", "disconnect";
    /// The client held too much memory near `node.max_memory`
    MemoryLimit = "memory_limit", "disconnect";
    /// Session takeover: another connection used the same client ID
    TakenOver = "takenover", "disconnect";
    /// An operator disconnected the client
    Kicked = "kicked", "disconnect";
    /// The client sent a packet that was too large
    PacketTooLarge = "frame_too_large", "disconnect";
    /// The client was disconnected because of a limit
    LimitExceeded = "limit_exceeded", "disconnect";
    /// The client attempted an unauthorized operation, or is no longer allowed to be connected
    NotAuthorized = "not_authorized", "disconnect";
    /// The client's request could not be persisted because the disk was too slow or full
    QuotaExceeded = "quota_exceeded", "disconnect";
    /// An internal error of the broker: please report it
    InternalError = "internal_error", "disconnect";
    /// The client violated the MQTT protocol, or its credentials expired
    ProtocolError = "protocol_error", "disconnect";
    /// Reading from the client was paused by a rate limit
    Throttled = "throttled", "delay";
    /// Deliveries to the client were paused by a rate limit
    Paced = "delivery_throttled", "delay";
    /// A message from the client waited because another shard was too busy
    RingFull = "ring_full", "delay";
    /// A message from the client waited for a slow subscriber to catch up
    SubscriberSlow = "subscriber_slow", "delay";
    /// A message from the client waited for the disk
    StoreBehind = "store_behind", "delay";
    /// Reading from the client was paused because it did not read its acknowledgements
    AnswersNotTaken = "answers_not_taken", "delay";
}

impl Cause {
    /// The cause of a connection's end, by the word that events have for it; none if all was well.
    pub(crate) fn of_end(word: &str) -> Option<Self> {
        Some(match word {
            "frame_too_large" => Self::PacketTooLarge,
            "internal_error" => Self::InternalError,
            "keepalive_timeout" => Self::KeepAliveTimeout,
            "kicked" => Self::Kicked,
            "limit_exceeded" => Self::LimitExceeded,
            "not_authorized" => Self::NotAuthorized,
            "protocol_error" => Self::ProtocolError,
            "quota_exceeded" => Self::QuotaExceeded,
            "send_timeout" => Self::SendTimeout,
            "slow_consumer" => Self::SlowConsumer,
            "memory_limit" => Self::MemoryLimit,
            "takenover" => Self::TakenOver,
            "tcp_closed" => Self::ConnectionLost,
            _ => return None,
        })
    }

    /// The cause of a packet's wait; none if that is nobody's fault.
    const fn of_wait(wait: Wait) -> Option<Self> {
        match wait {
            Wait::Rate(_) => Some(Self::Throttled),
            Wait::Room => Some(Self::RingFull),
            Wait::Sent => Some(Self::AnswersNotTaken),
            Wait::Subscriber => Some(Self::SubscriberSlow),
            Wait::Store => Some(Self::StoreBehind),
            Wait::Authenticated
            | Wait::Authorized
            | Wait::Claimed
            | Wait::Hook
            | Wait::Inherited
            | Wait::Loaded
            | Wait::Route
            | Wait::Rules
            | Wait::Stored
            | Wait::Subscribed
            | Wait::Will(_)
            | Wait::Witnesses => None,
        }
    }
}

/// Something that happened to a client, once or several times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trouble {
    /// What kept it from the client.
    pub cause: Cause,
    /// What the client was told, if that tells more.
    pub reason: Option<ReasonCode>,
    /// The limit behind it, usually a configuration key in backticks.
    pub limit: Option<&'static str>,
    /// The topic or filter it was about; long ones are cut off.
    pub topic: Option<Box<str>>,
    /// How often.
    pub times: u64,
    /// When first.
    pub first: UnixMillis,
    /// When last.
    pub last: UnixMillis,
}

/// What is noted of a trouble.
#[derive(Clone, Debug)]
struct Entry {
    /// The hash of the client's id.
    client: u64,
    cause: Cause,
    reason: Option<ReasonCode>,
    limit: Option<&'static str>,
    topic: Option<Box<str>>,
    times: u64,
    first: Instant,
    last: Instant,
}

/// The last troubles of a shard's clients.
#[derive(Debug)]
pub(crate) struct Troubles {
    seed: Seed,
    /// Groups of places, one after the other; none before the first trouble.
    places: Vec<Option<Entry>>,
}

impl Troubles {
    pub(crate) const fn new(seed: Seed) -> Self {
        let places = Vec::new();
        Self { seed, places }
    }

    /// Notes a trouble of a client.
    #[cold]
    pub(crate) fn note(
        &mut self,
        client: &str,
        (cause, reason): (Cause, Option<ReasonCode>),
        topic: Option<&str>,
        now: Instant,
    ) {
        self.note_with_limit(client, (cause, reason), limit::of(cause), topic, now);
    }

    /// The same with the limit that caused it.
    #[cold]
    pub(crate) fn note_with_limit(
        &mut self,
        client: &str,
        (cause, reason): (Cause, Option<ReasonCode>),
        limit: Option<&'static str>,
        topic: Option<&str>,
        now: Instant,
    ) {
        if self.places.is_empty() {
            self.places = vec![None; TROUBLE_GROUPS * TROUBLES_PER_GROUP];
        }
        let client = self.seed.hash(client.as_bytes());
        let topic = topic.map(shortened);
        let start = group(client);
        let places = &mut self.places[start..start + TROUBLES_PER_GROUP];
        let is_same = |entry: &Entry| entry.client == client && entry.cause == cause;
        let known = places.iter_mut().flatten().find(|entry| {
            is_same(entry)
                && (entry.reason, entry.limit) == (reason, limit)
                && entry.topic.as_deref() == topic
        });
        if let Some(entry) = known {
            (entry.times, entry.last) = (entry.times + 1, now);
            return;
        }
        let alike = places.iter().flatten().filter(|entry| is_same(entry));
        let has_many = alike.count() >= TOPICS_MAX;
        let may_go = |entry: &Option<Entry>| !has_many || entry.as_ref().is_some_and(is_same);
        let age = |entry: &&mut Option<Entry>| entry.as_ref().map(|entry| entry.last);
        // An empty place is older than all others.
        let oldest = places
            .iter_mut()
            .filter(|entry| may_go(entry))
            .min_by_key(age);
        if let Some(place) = oldest {
            *place = Some(Entry {
                client,
                cause,
                reason,
                limit,
                topic: topic.map(Into::into),
                times: 1,
                first: now,
                last: now,
            });
        }
    }

    /// Notes a message that left a client's queue, or did not enter it, without being sent.
    #[cold]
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
            // That a client which is away gets none of them is as it should be.
            DropReason::Qos0 => return,
        };
        let topic = Some(message.topic().as_str());
        self.note(client.as_str(), (cause, None), topic, now);
    }

    /// What is known of a client, the newest first.
    pub(crate) fn of(&self, client: &str, clock: WallClock) -> Vec<Trouble> {
        let client = self.seed.hash(client.as_bytes());
        let places = self.places.iter().skip(group(client));
        let entries = places.take(TROUBLES_PER_GROUP).flatten();
        let mut own: Vec<_> = entries.filter(|entry| entry.client == client).collect();
        own.sort_by_key(|entry| core::cmp::Reverse(entry.last));
        let trouble = |entry: &Entry| Trouble {
            cause: entry.cause,
            reason: entry.reason,
            limit: entry.limit,
            topic: entry.topic.clone(),
            times: entry.times,
            first: clock.at(entry.first),
            last: clock.at(entry.last),
        };
        own.into_iter().map(trouble).collect()
    }
}

/// Where the places of a client begin.
fn group(client: u64) -> usize {
    // The low bits say which shard a client lives on.
    let group = (client >> 32) % TROUBLE_GROUPS as u64;
    usize::try_from(group).unwrap_or_default() * TROUBLES_PER_GROUP
}

fn shortened(topic: &str) -> &str {
    &topic[..topic.floor_char_boundary(TROUBLE_TOPIC_BYTES_MAX)]
}

impl Clients {
    /// Notes a trouble of a session's client.
    #[cold]
    pub(crate) fn note(&mut self, key: SessionKey, cause: Cause, topic: Option<&str>) {
        if let Some(session) = self.sessions.get(key) {
            let client = session.client.as_str();
            self.troubles.note(client, (cause, None), topic, self.now);
        }
    }

    /// Notes that `limit` refused a message or subscription of a session's client.
    #[cold]
    pub(crate) fn note_limit(&mut self, key: SessionKey, limit: &'static str, topic: Option<&str>) {
        if let Some(session) = self.sessions.get(key) {
            let (client, cause) = (session.client.as_str(), (Cause::LimitReached, None));
            self.troubles
                .note_with_limit(client, cause, Some(limit), topic, self.now);
        }
    }

    /// Remembers the limit that is about to end or refuse a connection.
    #[cold]
    pub(crate) fn set_limit(&mut self, key: ConnectionKey, limit: &'static str) {
        if let Some(connection) = self.connections.get_mut(key) {
            connection.hold_mut().limit = Some(limit);
        }
    }

    /// Notes why a session's connection ended, by the word that events have for it.
    pub(crate) fn note_end(&mut self, key: SessionKey, connection: &Connection, word: &str) {
        let limit = connection.hold.as_ref().and_then(|hold| hold.limit);
        if let Some(session) = limit.and_then(|_| self.sessions.get(key)) {
            let (client, cause) = (session.client.as_str(), (Cause::LimitExceeded, None));
            self.troubles
                .note_with_limit(client, cause, limit, None, self.now);
        } else if let Some(cause) = Cause::of_end(word) {
            self.note(key, cause, None);
        }
    }

    /// Notes that a connected client's packet waits, if that is somebody's fault.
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
    use super::*;

    const CLOCK: WallClock = WallClock::new(UnixMillis(0));

    fn note(troubles: &mut Troubles, client: &str, cause: Cause, topic: &str, s: u64) {
        troubles.note(client, (cause, None), Some(topic), Instant::from_secs(s));
    }

    #[test]
    fn every_bad_end_has_a_cause() {
        for cause in Cause::ALL {
            let expected = (cause.kind() == "disconnect").then_some(*cause);
            assert_eq!(Cause::of_end(cause.name()), expected, "{cause:?}");
        }
        assert_eq!(Cause::of_end("normal"), None);
    }

    #[test]
    fn the_same_is_counted_and_the_newest_comes_first() {
        let mut troubles = Troubles::new(Seed(1));
        assert!(troubles.of("c", CLOCK).is_empty());
        for s in 1..=5 {
            note(&mut troubles, "c", Cause::QueueFull, "a", s);
        }
        note(&mut troubles, "c", Cause::QueueFull, "b", 6);
        note(&mut troubles, "c", Cause::Expired, "a", 7);
        let found = troubles.of("c", CLOCK);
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
        assert!(troubles.of("d", CLOCK).is_empty());
    }

    #[test]
    fn many_topics_do_not_hide_another_cause_and_many_clients_need_no_more_room() {
        let mut troubles = Troubles::new(Seed(1));
        note(&mut troubles, "c", Cause::PublishDenied, "x", 1);
        for s in 2..1000 {
            note(&mut troubles, "c", Cause::QueueFull, &s.to_string(), s);
        }
        let found = troubles.of("c", CLOCK);
        assert_eq!(found.len(), TOPICS_MAX + 1);
        assert_eq!(found[TOPICS_MAX].cause, Cause::PublishDenied);
        assert_eq!(found[0].topic.as_deref(), Some("999"));
        for client in 0..10_000 {
            note(&mut troubles, &client.to_string(), Cause::Expired, "", 2000);
        }
        assert_eq!(troubles.places.len(), TROUBLE_GROUPS * TROUBLES_PER_GROUP);
        assert!(troubles.places.iter().all(Option::is_some));
    }

    #[test]
    fn long_topics_are_cut_between_characters() {
        let mut troubles = Troubles::new(Seed(1));
        let topic = "ü".repeat(TROUBLE_TOPIC_BYTES_MAX);
        for _ in 0..2 {
            note(&mut troubles, "c", Cause::Expired, &topic, 1);
        }
        let found = troubles.of("c", CLOCK);
        let length = found[0].topic.as_ref().map(|topic| topic.len());
        assert_eq!((found.len(), length), (1, Some(TROUBLE_TOPIC_BYTES_MAX)));
    }
}
