//! `$delayed/<seconds>/<topic>`: messages that are published later.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use store_model::{DelayedKey, UnixMillis};
use wire_message::{Expiry, Instant, Message, MessageRef, TopicRef};

use crate::admission::{Tenant, TenantLevel, TenantTable};
use crate::clients::{Tap, TimerId, Timers};
use crate::limits::{DELAY_S_MAX, TIMERS_PER_TURN_MAX};
use crate::persistence::{Persistence, Watermarks};
use crate::rules::topic_limits::split_delayed;
use crate::rules::{Origin, tenant_of};
use crate::settings::{Settings, ShardInfo};

/// The start of the topic of a delayed message.
pub(super) const DELAY_PREFIX: &str = "$delayed/";

/// Why a delayed message is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DelayError {
    /// The limit on delayed messages is reached.
    Full,
    /// The limit of the topic's tenant is reached.
    TenantFull,
    /// The delay exceeds [`DELAY_S_MAX`].
    TooLong,
    /// The topic is not `$delayed/<seconds>/<topic>`.
    Topic,
    /// Its partition cannot be reached now.
    Unavailable,
}

impl DelayError {
    /// The reason of a rule's dead letter.
    pub(super) const fn reason(self) -> &'static str {
        match self {
            Self::Full => "`delayed.max_delayed_messages` is reached",
            Self::TenantFull => "`tenants.max_delayed_messages` is reached",
            Self::TooLong => "the delay is too long",
            Self::Topic => "the topic can't be delayed",
            Self::Unavailable => "the partition of the delayed message is unavailable",
        }
    }
}

/// When a message is due, and its number among all of this shard.
pub(crate) type Position = (Instant, u64);

/// Retry interval for messages blocked by a full action buffer.
const BLOCKED_RETRY: Duration = Duration::from_millis(100);

/// Retry interval while earlier messages wait in an outbox, which can last for a whole failover.
const OUTBOX_RETRY: Duration = Duration::from_millis(10);

/// A message that waits for its due time.
#[derive(Debug)]
pub(super) struct DelayedMessage {
    pub(super) message: Arc<Message>,
    pub(super) record: Option<DelayedKey>,
    /// Present if a rule published it since this node started.
    pub(super) origin: Option<Box<Origin>>,
}

/// Delayed messages, ordered by due time and then by arrival.
#[derive(Debug, Default)]
pub(crate) struct Delayed {
    messages: BTreeMap<Position, DelayedMessage>,
    next: u64,
    /// The position of the message that was added last.
    last: Option<Position>,
    /// The messages before this position were due, and are in `blocked`.
    unblocked_from: Position,
    /// Those messages in their order, by the full buffer that they wait for. Some may have been cancelled.
    blocked: BTreeMap<Arc<str>, VecDeque<Position>>,
    /// When the timer fires next, if it is set.
    armed: Option<Instant>,
    /// Present if tenants are isolated. Each message counts for the tenant of its topic.
    tenants: Option<Arc<TenantTable>>,
}

impl Delayed {
    pub(crate) fn new(tenants: Option<Arc<TenantTable>>) -> Self {
        Self {
            tenants,
            ..Self::default()
        }
    }

    /// The tenant that a message counts for.
    pub(super) fn tenant(&self, message: &Message) -> Option<&Arc<Tenant>> {
        let tenants = self.tenants.as_ref()?;
        tenants.find_or_add(tenant_of(message.topic().as_str())?)
    }

    fn remove(&mut self, position: Position) -> Option<DelayedMessage> {
        let entry = self.messages.remove(&position)?;
        if let Some(tenant) = self.tenant(&entry.message) {
            tenant.add(TenantLevel::DelayedMessages, -1);
        }
        Some(entry)
    }

    pub(crate) fn len(&self) -> usize {
        self.messages.len()
    }

    fn insert(&mut self, due: Instant, entry: DelayedMessage) {
        let position = *self
            .last
            .insert((due.max(self.unblocked_from.0), self.next));
        if let Some(tenant) = self.tenant(&entry.message) {
            tenant.add(TenantLevel::DelayedMessages, 1);
            tenant.release_delayed();
        }
        self.messages.insert(position, entry);
        self.next += 1;
    }

    /// Forgets the messages whose records another node has taken over.
    pub(crate) fn unload(&mut self, is_lost: impl Fn(DelayedKey) -> bool) {
        let all = self.messages.iter();
        let lost = all.filter(|(_, it)| it.record.is_some_and(&is_lost));
        let lost: Vec<_> = lost.map(|(position, _)| *position).collect();
        for position in lost {
            self.remove(position);
        }
    }

    /// Messages that are due at `from` or later, in their order.
    pub(crate) fn due_from(
        &self,
        from: Instant,
    ) -> impl Iterator<Item = (Position, &Arc<Message>)> {
        let later = self.messages.range((from, 0)..);
        later.map(|(position, entry)| (*position, &entry.message))
    }

    /// A message that has not been published.
    pub(crate) fn get(&self, position: Position) -> Option<&Arc<Message>> {
        self.messages.get(&position).map(|entry| &entry.message)
    }

    /// Removes a message without publishing it. Returns its store key, if any.
    pub(crate) fn take(&mut self, position: Position) -> Option<DelayedKey> {
        self.remove(position)?.record
    }

    /// The first message that is not blocked.
    fn first_unblocked(&self) -> Option<Position> {
        let first = self.messages.range(self.unblocked_from..).next();
        first.map(|(position, _)| *position)
    }

    /// Moves the timer forward to `at`. Returns false if it fires by then anyway.
    fn arm(&mut self, at: Instant) -> bool {
        let is_earlier = self.armed.is_none_or(|armed| at < armed);
        if is_earlier {
            self.armed = Some(at);
        }
        is_earlier
    }

    /// The position of the message that was added last.
    pub(super) const fn last(&self) -> Option<Position> {
        self.last
    }

    /// Records which rule published the message added after `before`. There is none if it went to another shard.
    pub(super) fn set_origin(&mut self, before: Option<Position>, origin: &Origin) {
        if let Some(position) = self.last.filter(|it| Some(*it) != before)
            && let Some(entry) = self.messages.get_mut(&position)
        {
            let detached = origin.clone().map(|(rule, it)| (rule, it.detached()));
            entry.origin = Some(Box::new(detached));
        }
    }

    /// Starts a pass when the timer fires.
    pub(super) fn begin_pass(&mut self, now: Instant) -> Pass {
        self.armed.take_if(|armed| *armed <= now);
        Pass {
            buffers: self.blocked.keys().cloned().collect(),
            budget: TIMERS_PER_TURN_MAX,
            now,
        }
    }

    /// The next position of a pass, regardless of its budget.
    fn peek(&mut self, pass: &mut Pass) -> Option<Position> {
        while let Some(buffer) = pass.buffers.front() {
            if let Some(position) = self.blocked.get(buffer).and_then(VecDeque::front) {
                return Some(*position);
            }
            self.blocked.remove(buffer);
            pass.buffers.pop_front();
        }
        self.first_unblocked().filter(|(due, _)| *due <= pass.now)
    }

    /// Removes the next due message, within the budget. It comes up again if it is put back without [`Self::advance`].
    pub(super) fn take_due(&mut self, pass: &mut Pass) -> Option<(Position, DelayedMessage)> {
        while pass.budget > 0 {
            let position = self.peek(pass)?;
            if let Some(entry) = self.remove(position) {
                return Some((position, entry));
            }
            // It was cancelled while it was blocked.
            self.advance(pass, position, None);
        }
        None
    }

    /// Returns a message that could not be published.
    pub(super) fn put_back(&mut self, position: Position, entry: DelayedMessage) {
        if let Some(tenant) = self.tenant(&entry.message) {
            tenant.add(TenantLevel::DelayedMessages, 1);
        }
        self.messages.insert(position, entry);
    }

    /// Moves a pass beyond its current message, which is published unless a full buffer blocks it.
    pub(super) fn advance(
        &mut self,
        pass: &mut Pass,
        position: Position,
        blocked_by: Option<Arc<str>>,
    ) {
        if let Some(current) = pass.buffers.front() {
            if blocked_by.as_ref() == Some(current) {
                pass.buffers.pop_front();
                return;
            }
            if let Some(positions) = self.blocked.get_mut(current) {
                positions.pop_front();
            }
        } else if blocked_by.is_some() {
            self.unblocked_from = (position.0, position.1 + 1);
        }
        if let Some(buffer) = blocked_by {
            self.blocked.entry(buffer).or_default().push_back(position);
        }
        pass.budget -= 1;
    }
}

/// One pass over the due messages. Blocked messages go first, which preserves the order.
#[derive(Debug)]
pub(super) struct Pass {
    /// The buffers whose blocked messages are still to be retried.
    buffers: VecDeque<Arc<str>>,
    budget: usize,
    now: Instant,
}

/// Validates, stores and schedules delayed messages.
pub(crate) struct DelayedHandler<'a> {
    pub(crate) delayed: &'a mut Delayed,
    pub(crate) store: &'a mut Persistence,
    pub(crate) timers: &'a mut Timers,
    pub(crate) rules: &'a Tap,
    pub(crate) settings: &'a Settings,
    pub(crate) info: &'a ShardInfo,
}

impl DelayedHandler<'_> {
    /// The due time of a `$delayed` message, and the message to publish then. Its expiry counts from the due time.
    pub(super) fn parse(
        &self,
        message: &MessageRef<'_>,
        now: Instant,
    ) -> Result<(Instant, Arc<Message>), DelayError> {
        let (delay_s, topic) = split_delay(self.rules, message.topic, self.info.clock.at(now))?;
        let due = now + Duration::from_secs(delay_s);
        let lifetime = message.expiry.instant().map(|end| end.since(now));
        let expiry = lifetime.map_or(Expiry::NEVER, |lifetime| Expiry::at(due + lifetime));
        let message = MessageRef {
            topic,
            expiry,
            ..*message
        };
        Ok((due, Arc::new(message.to_message())))
    }

    /// Stores and schedules a message without replication. Returns what must be durable.
    pub(super) fn store(
        &mut self,
        due: Instant,
        message: Arc<Message>,
    ) -> Result<Watermarks, DelayError> {
        if self.is_full() {
            return Err(DelayError::Full);
        }
        let record = self.store.write_delayed(due, &message);
        self.schedule(due, message, record);
        Ok(record.map_or(Watermarks::NONE, |_| self.store.waits_written()))
    }

    /// Arms the timer for the messages that a pass has left.
    pub(super) fn end_pass(&mut self, mut pass: Pass, is_replicated: bool) {
        let now = pass.now;
        if self.delayed.peek(&mut pass).is_some() {
            if pass.budget > 0 && is_replicated {
                return self.arm_delayed(now + OUTBOX_RETRY);
            }
            self.arm_delayed(now);
        } else if !self.delayed.blocked.is_empty() {
            self.arm_delayed(now + BLOCKED_RETRY);
        }
        if let Some((due, _)) = self.delayed.first_unblocked() {
            self.arm_delayed(due.max(now));
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.delayed.len() >= self.settings.delayed.messages_max as usize
    }

    /// Schedules a message for `due`.
    pub(crate) fn schedule(
        &mut self,
        due: Instant,
        message: Arc<Message>,
        record: Option<DelayedKey>,
    ) {
        let entry = DelayedMessage {
            message,
            record,
            origin: None,
        };
        self.delayed.insert(due, entry);
        self.arm_delayed(due);
    }

    fn arm_delayed(&mut self, at: Instant) {
        if self.delayed.arm(at) {
            self.timers.schedule(at, TimerId::Delayed);
        }
    }
}

/// The seconds from `now` and the topic in `$delayed/<seconds>/<topic>`. More than [`DELAY_S_MAX`] is a Unix time.
pub(crate) fn split_delay<'t>(
    rules: &Tap,
    topic: TopicRef<'t>,
    now: UnixMillis,
) -> Result<(u64, TopicRef<'t>), DelayError> {
    let (delay_s, topic) = split_delayed(topic.as_str()).ok_or(DelayError::Topic)?;
    // The ACL has seen the topic behind one prefix only.
    if rules.is_reserved(topic.as_str()) || topic.as_str().starts_with(DELAY_PREFIX) {
        return Err(DelayError::Topic);
    }
    if delay_s <= DELAY_S_MAX {
        return Ok((delay_s, topic));
    }
    let now_s = now.0 / 1000;
    // A time far in the past was meant as an interval.
    if delay_s.abs_diff(now_s) > DELAY_S_MAX {
        return Err(DelayError::TooLong);
    }
    Ok((delay_s.saturating_sub(now_s), topic))
}
