//! `$delayed/<seconds>/<topic>`: messages that are published later.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use store_model::DelayedKey;
use wire_message::{Expiry, Instant, Message, MessageRef, TopicRef};

use super::job::Job;
use crate::clients::TimerId;
use crate::engine::Engine;
use crate::interface::Outputs;
use crate::key::SessionKey;
use crate::limits::{DELAY_S_MAX, DELAYED_UNDER_WAY_BYTES_MAX, TIMERS_PER_TURN_MAX};
use crate::persistence::Watermarks;
use crate::rules::Origin;

/// Why a delayed message is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DelayError {
    /// The limit on delayed messages is reached.
    Full,
    /// The delay exceeds [`DELAY_S_MAX`].
    TooLong,
    /// The topic is not `$delayed/<seconds>/<topic>`.
    Topic,
    /// Its partition cannot be reached now.
    Unavailable,
}

/// When a message is due, and its number among all of this shard.
pub(crate) type Place = (Instant, u64);

/// Retry interval for messages blocked by a full action buffer.
const HELD_RETRY: Duration = Duration::from_millis(100);

/// Retry interval while earlier messages wait in an outbox, which can last for a whole failover.
const OUTBOX_RETRY: Duration = Duration::from_millis(10);

#[derive(Debug)]
struct Waiting {
    message: Arc<Message>,
    record: Option<DelayedKey>,
    /// Present if a rule published it in this run of this node.
    origin: Option<Box<Origin>>,
}

/// Delayed messages, ordered by due time and then by arrival.
#[derive(Debug, Default)]
pub(crate) struct Delayed {
    messages: BTreeMap<Place, Waiting>,
    next: u64,
    /// The place of the message that was added last.
    last: Option<Place>,
    /// The messages before this place were due, and are in `held`.
    unseen: Place,
    /// Those messages in their order, by the full buffer that they wait for. Some may have been cancelled.
    held: BTreeMap<Arc<str>, VecDeque<Place>>,
    /// When the timer fires next, if it is set.
    armed: Option<Instant>,
}

impl Delayed {
    pub(crate) fn new() -> Self {
        Self::default()
    }

    pub(crate) fn len(&self) -> usize {
        self.messages.len()
    }

    fn insert(&mut self, due: Instant, waiting: Waiting) {
        let place = *self.last.insert((due.max(self.unseen.0), self.next));
        self.messages.insert(place, waiting);
        self.next += 1;
    }

    /// Forgets the messages whose records another node has taken over.
    pub(crate) fn unload(&mut self, is_lost: impl Fn(DelayedKey) -> bool) {
        self.messages
            .retain(|_, it| !it.record.is_some_and(&is_lost));
    }

    /// Messages that are due at `from` or later, in their order.
    pub(crate) fn due_from(&self, from: Instant) -> impl Iterator<Item = (Place, &Arc<Message>)> {
        let later = self.messages.range((from, 0)..);
        later.map(|(place, waiting)| (*place, &waiting.message))
    }

    /// A message that has not been published.
    pub(crate) fn get(&self, place: Place) -> Option<&Arc<Message>> {
        self.messages.get(&place).map(|waiting| &waiting.message)
    }

    /// Removes a message without publishing it. Returns its store key, if any.
    pub(crate) fn take(&mut self, place: Place) -> Option<DelayedKey> {
        self.messages.remove(&place)?.record
    }

    /// The first message that is not held.
    fn first_unseen(&self) -> Option<Place> {
        let first = self.messages.range(self.unseen..).next();
        first.map(|(place, _)| *place)
    }

    /// Moves the timer forward to `at`. Returns false if it fires by then anyway.
    fn arm(&mut self, at: Instant) -> bool {
        let is_earlier = self.armed.is_none_or(|armed| at < armed);
        if is_earlier {
            self.armed = Some(at);
        }
        is_earlier
    }
}

/// What became of a message that is due.
enum Attempt {
    /// It is published, or was cancelled.
    Gone,
    /// This buffer is full.
    Refused(Arc<str>),
    /// Too many publishes are under way.
    Busy,
}

impl Engine {
    /// Whether delayed publishing is enabled and the topic has its prefix.
    pub(super) fn is_delayed_topic(&self, topic: TopicRef<'_>) -> bool {
        self.clients.settings.delayed.enabled && topic.as_str().starts_with("$delayed/")
    }

    /// Schedules a message with a `$delayed` topic. Returns what must be durable.
    ///
    /// Its expiry counts from the due time. It has a `session` if a client published it, and an `origin` if a rule did.
    pub(super) fn delay(
        &mut self,
        message: &MessageRef<'_>,
        (session, origin): (Option<SessionKey>, Option<&Origin>),
        now: Instant,
        out: &mut Outputs,
    ) -> Result<Watermarks, DelayError> {
        let rest = message.topic.as_str().strip_prefix("$delayed/");
        let (delay, topic) = rest
            .and_then(|it| it.split_once('/'))
            .ok_or(DelayError::Topic)?;
        let delay_s: u64 = delay.parse().map_err(|_| DelayError::Topic)?;
        let topic = TopicRef::new(topic).map_err(|_| DelayError::Topic)?;
        if topic.as_str().starts_with("$SYS/") {
            return Err(DelayError::Topic);
        }
        let delay_s = self.relative_delay_s(delay_s, now)?;

        let due = now + Duration::from_secs(delay_s);
        let life = message.expiry.instant().map(|end| end.since(now));
        let expiry = life.map_or(Expiry::NEVER, |life| Expiry::at(due + life));
        let message = MessageRef {
            topic,
            expiry,
            ..*message
        }
        .to_message();
        let message = Arc::new(message);
        let before = self.delayed.last;
        let waits = if self.cluster.is_replicated() {
            self.delay_replicated(session, self.info.clock.at(due), message, now, out)?
        } else if self.is_delayed_full() {
            return Err(DelayError::Full);
        } else {
            let record = self.clients.write_delayed(due, &message);
            self.keep_delayed(due, message, record);
            record.map_or(Watermarks::NONE, |_| self.clients.waits_written())
        };
        // The origin is lost if the message went to another shard.
        if let Some(origin) = origin
            && let Some(place) = self.delayed.last.filter(|it| Some(*it) != before)
            && let Some(waiting) = self.delayed.messages.get_mut(&place)
        {
            let detached = origin.clone().map(|(rule, it)| (rule, it.detached()));
            waiting.origin = Some(Box::new(detached));
        }
        self.clients.counters.messages_delayed += 1;
        Ok(waits)
    }

    pub(crate) fn is_delayed_full(&self) -> bool {
        self.delayed.len() >= self.clients.settings.delayed.messages_max as usize
    }

    /// Schedules a message for `due`.
    pub(crate) fn keep_delayed(
        &mut self,
        due: Instant,
        message: Arc<Message>,
        record: Option<DelayedKey>,
    ) {
        let waiting = Waiting {
            message,
            record,
            origin: None,
        };
        self.delayed.insert(due, waiting);
        self.arm_delayed(due);
    }

    fn arm_delayed(&mut self, at: Instant) {
        if self.delayed.arm(at) {
            self.clients.schedule(at, TimerId::Delayed);
        }
    }

    /// Seconds from now: more than [`DELAY_S_MAX`] is a Unix time.
    fn relative_delay_s(&self, delay_s: u64, now: Instant) -> Result<u64, DelayError> {
        if delay_s <= DELAY_S_MAX {
            return Ok(delay_s);
        }
        let now_s = self.info.clock.at(now).0 / 1000;
        // A time far in the past was meant as an interval.
        if delay_s.abs_diff(now_s) > DELAY_S_MAX {
            Err(DelayError::TooLong)
        } else {
            Ok(delay_s.saturating_sub(now_s))
        }
    }

    /// Publishes the delayed messages that are due. One whose outputs would meet a full buffer is held until that has room.
    pub(crate) fn publish_delayed(&mut self, now: Instant) {
        self.delayed.armed.take_if(|armed| *armed <= now);
        let mut budget = TIMERS_PER_TURN_MAX;
        // Held messages go first, which keeps the order.
        let is_done = self.publish_held(&mut budget, now) && self.publish_unseen(&mut budget, now);
        if !is_done && budget > 0 && self.cluster.is_replicated() {
            return self.arm_delayed(now + OUTBOX_RETRY);
        }
        if !is_done {
            self.arm_delayed(now);
        } else if !self.delayed.held.is_empty() {
            self.arm_delayed(now + HELD_RETRY);
        }
        if let Some((due, _)) = self.delayed.first_unseen() {
            self.arm_delayed(due.max(now));
        }
    }

    /// Retries the blocked messages. Returns false if it must continue in the next turn.
    fn publish_held(&mut self, budget: &mut usize, now: Instant) -> bool {
        let buffers: Vec<_> = self.delayed.held.keys().cloned().collect();
        for buffer in buffers {
            let mut places = self.delayed.held.remove(&buffer).unwrap_or_default();
            let mut is_busy = false;
            while let Some(&place) = places.front() {
                match self.attempt_delayed(place, *budget, now) {
                    Attempt::Gone => {}
                    Attempt::Refused(other) if other != buffer => {
                        self.delayed.held.entry(other).or_default().push_back(place);
                    }
                    attempt @ (Attempt::Refused(_) | Attempt::Busy) => {
                        is_busy = matches!(attempt, Attempt::Busy);
                        self.delayed.held.insert(buffer, places);
                        break;
                    }
                }
                places.pop_front();
                *budget -= 1;
            }
            if is_busy {
                return false;
            }
        }
        true
    }

    /// Publishes the newly due messages. Returns false if it must continue in the next turn.
    fn publish_unseen(&mut self, budget: &mut usize, now: Instant) -> bool {
        while let Some(place) = self.delayed.first_unseen().filter(|it| it.0 <= now) {
            match self.attempt_delayed(place, *budget, now) {
                Attempt::Gone => {}
                Attempt::Refused(buffer) => {
                    self.delayed
                        .held
                        .entry(buffer)
                        .or_default()
                        .push_back(place);
                    self.delayed.unseen = (place.0, place.1 + 1);
                }
                Attempt::Busy => return false,
            }
            *budget -= 1;
        }
        true
    }

    fn attempt_delayed(&mut self, place: Place, budget: usize, now: Instant) -> Attempt {
        if budget == 0 || !self.internal.has_room() {
            return Attempt::Busy;
        }
        let Some(waiting) = self.delayed.messages.remove(&place) else {
            return Attempt::Gone;
        };
        let under_way = self.internal.len() * waiting.message.cost_bytes();
        let message = (*waiting.message).as_ref();
        let rules = &mut self.clients.rules;
        let obstacle = if under_way > DELAYED_UNDER_WAY_BYTES_MAX && rules.select(message.topic) {
            Some(Attempt::Busy)
        } else {
            let buffer = self.refusing_buffer(&message, waiting.origin.as_deref(), now);
            buffer.map(Attempt::Refused)
        };
        if let Some(obstacle) = obstacle {
            self.delayed.messages.insert(place, waiting);
            return obstacle;
        }
        let key = match waiting.record {
            Some(record) if record.number.partition().is_some() => {
                self.delayed_to_outbox(record, &waiting.message)
            }
            Some(record) => self.publish_stored(waiting.message, record),
            None => self.internal.push(waiting.message, Vec::new()),
        };
        if let Some(origin) = waiting.origin {
            self.internal.set_job(key, Job::delayed(*origin));
        }
        Attempt::Gone
    }
}
