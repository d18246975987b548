//! Retained messages: those whose topics a shard owns, and their replay to new subscriptions.

mod barrier;
mod index;
mod replay;
#[cfg(test)]
mod tests;

use core::time::Duration;
use std::borrow::Cow;
use std::sync::Arc;

use shard_topics::RetainedLimits;
use wire_message::{Expiry, Instant, Message, MessageRef, Qos, TopicFilter};

use crate::clients::{TimerId, Timers};
use crate::interface::{MemoryPressure, NotRetained, RetainedChunk, RetainedQuery, Retaining};
use crate::limits::{RETAINED_CHUNK_MAX, RETAINED_SKIPS_PER_TURN_MAX, TIMERS_PER_TURN_MAX};
use crate::metrics::Counters;
use crate::settings::{RetainedSettings, Settings};

pub(crate) use self::barrier::RetainedBarrier;
pub(crate) use self::index::RetainedIndex;
pub(crate) use self::replay::{ReplayHandler, ReplayStep};

/// What the engine must store or replicate after [`RetainedStore::store`].
#[derive(Debug)]
pub(crate) enum RetainedChange<'a> {
    /// The topic has this message now, or none if its payload is empty.
    Write(Cow<'a, Arc<Message>>),
    /// The topic's value is outdated by a message that was delivered, but could not be retained.
    Delete,
}

/// Why a message is not retained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Excess {
    /// The limit on messages or bytes is reached.
    Full,
    /// A limit of the topic's tenant is reached, which is no fault of the broker.
    Tenant,
    /// The payload exceeds the size limit.
    TooLarge,
}

/// The retained messages of the topics that this shard owns.
#[derive(Debug)]
pub(crate) struct RetainedStore {
    messages: RetainedIndex,
    settings: RetainedSettings,
    /// When the next sweep is due. A timer that fires earlier is stale.
    sweep_at: Instant,
    system: SystemRetained,
    search_budget: SearchBudget,
}

const fn limits(settings: &RetainedSettings) -> RetainedLimits {
    RetainedLimits {
        messages_max: settings.messages_max,
        bytes_max: settings.bytes_max,
    }
}

impl RetainedStore {
    pub(crate) fn new(settings: &Settings) -> Self {
        Self {
            messages: RetainedIndex::new(limits(&settings.retained), settings.tenants.clone()),
            settings: settings.retained.clone(),
            sweep_at: Instant::ZERO,
            system: SystemRetained::default(),
            search_budget: SearchBudget::default(),
        }
    }

    pub(crate) const fn messages(&self) -> &RetainedIndex {
        &self.messages
    }

    /// For changes that the caller stores or replicates itself.
    pub(crate) const fn messages_mut(&mut self) -> &mut RetainedIndex {
        &mut self.messages
    }

    /// Retains a message, or forgets its topic's if the payload is empty. What exceeds a limit is not retained, and counted.
    ///
    /// # Specification
    ///
    /// \[v5 3.3.1-5\] to \[v5 3.3.1-8\], \[v311 3.3.1-5\], \[v311 3.3.1-10\], \[v311 3.3.1-11\].
    pub(crate) fn store<'a>(
        &mut self,
        message: &'a Arc<Message>,
        retaining: Retaining,
        pressure: MemoryPressure,
        counters: &mut Counters,
        now: Instant,
    ) -> (Result<(), NotRetained>, Option<RetainedChange<'a>>) {
        if retaining == Retaining::RetainedWill {
            return (Ok(()), None);
        }
        if retaining == Retaining::Repeated {
            if self.has_later_value(message, now) {
                return (Ok(()), None);
            }
            // It has been delivered, so it is too late to refuse it.
            return (
                Ok(()),
                self.store(message, Retaining::Internal, pressure, counters, now)
                    .1,
            );
        }
        if message.topic().as_str().starts_with("$SYS/") {
            self.system.set(message);
            return (Ok(()), None);
        }
        if message.payload().is_empty() {
            self.messages.clear(message.topic());
            return (Ok(()), Some(RetainedChange::Write(Cow::Borrowed(message))));
        }
        let is_refusable = retaining == Retaining::Client;
        if pressure >= MemoryPressure::High && is_refusable && self.would_grow(message, now) {
            counters.memory_refused += 1;
            return (Err(NotRetained::Memory), None);
        }
        let message = self.with_default_expiry(message, now);
        let held = if self.messages.fits_tenant(&message) {
            hold_retained(&mut self.messages, &self.settings, &message)
        } else {
            Err(Excess::Tenant)
        };
        let Err(excess) = held else {
            counters.messages_retained += 1;
            return (Ok(()), Some(RetainedChange::Write(message)));
        };
        excess.count(counters);
        let why = match excess {
            Excess::Full => NotRetained::Full,
            Excess::Tenant => NotRetained::TenantFull,
            Excess::TooLarge => NotRetained::TooLarge,
        };
        (Err(why), (!is_refusable).then_some(RetainedChange::Delete))
    }

    fn with_default_expiry<'a>(
        &self,
        message: &'a Arc<Message>,
        now: Instant,
    ) -> Cow<'a, Arc<Message>> {
        if self.settings.expiry_default_s.is_none() || message.expiry() != Expiry::NEVER {
            return Cow::Borrowed(message);
        }
        let limited = MessageRef {
            expiry: Expiry::after(self.settings.expiry_default_s, now),
            ..(**message).as_ref()
        };
        Cow::Owned(Arc::new(limited.to_message()))
    }

    /// Applies changed limits and a shorter sweep interval.
    pub(crate) fn reconfigure(
        &mut self,
        settings: &RetainedSettings,
        timers: &mut Timers,
        now: Instant,
    ) {
        self.settings = settings.clone();
        self.messages.set_limits(limits(settings));
        if now + settings.sweep_interval < self.sweep_at {
            self.arm_sweep(timers, now);
        }
    }

    /// Removes and returns expired messages, within a turn's budget. `None` if no sweep is due.
    pub(crate) fn sweep(&mut self, now: Instant) -> Option<Vec<Arc<Message>>> {
        (now >= self.sweep_at).then(|| {
            let mut expired = Vec::new();
            let gone = |message: &Arc<Message>| expired.push(Arc::clone(message));
            self.messages.expire(now, TIMERS_PER_TURN_MAX, gone);
            expired
        })
    }

    /// Schedules the next sweep: for the next turn if this one has `removed` all that its budget allows.
    pub(crate) fn end_sweep(&mut self, removed: usize, timers: &mut Timers, now: Instant) {
        if removed < TIMERS_PER_TURN_MAX {
            self.arm_sweep(timers, now);
        } else {
            timers.schedule(now + Duration::from_nanos(1), TimerId::Retained);
        }
    }

    /// Schedules a sweep after the configured interval.
    pub(crate) fn arm_sweep(&mut self, timers: &mut Timers, now: Instant) {
        self.sweep_at = now + self.settings.sweep_interval;
        timers.schedule(self.sweep_at, TimerId::Retained);
    }

    /// Whether this turn's budget allows a replay to query a filter.
    pub(crate) fn may_query(&mut self, filter: &TopicFilter, now: Instant) -> bool {
        !filter.as_ref().is_wildcard() || self.search_budget.has_room(now)
    }

    /// Like [`Self::chunk`], with the messages below `$SYS/`, and charged to that budget.
    pub(crate) fn chunk_for_replay(&mut self, query: RetainedQuery, now: Instant) -> RetainedChunk {
        let is_search = query.filter.as_ref().is_wildcard();
        let mut messages = Vec::new();
        if query.after.is_none() {
            messages.extend(self.system.matching(&query.filter));
        }
        let (chunk, skipped) = self.scan_retained(query, messages, now);
        if is_search {
            self.search_budget.skipped += skipped;
        }
        chunk
    }

    /// Whether the topic of `message` has no value, or a smaller one.
    fn would_grow(&self, message: &Message, now: Instant) -> bool {
        let old = self.messages.get(message.topic(), now);
        old.is_none_or(|old| old.cost_bytes() < message.cost_bytes())
    }

    /// Whether a retransmitted message has been replaced since it first arrived. Its publisher's other QoS 1 and 2 messages do not
    /// count, because they are retransmitted too, and in order.
    fn has_later_value(&self, message: &Message, now: Instant) -> bool {
        self.messages.get(message.topic(), now).is_some_and(|last| {
            last.received_at() > message.received_at()
                && (last.publisher() != message.publisher() || last.qos() == Qos::AtMostOnce)
        })
    }

    /// The next chunk of matching retained messages, with its cursor.
    pub(crate) fn chunk(&self, query: RetainedQuery, now: Instant) -> RetainedChunk {
        self.scan_retained(query, Vec::new(), now).0
    }

    /// Appends the next matches to `messages`; also returns how many topics were skipped.
    fn scan_retained(
        &self,
        query: RetainedQuery,
        mut messages: Vec<Arc<Message>>,
        now: Instant,
    ) -> (RetainedChunk, usize) {
        let mut cursor = query.after.unwrap_or_default();
        let (filter, limit) = (query.filter.as_ref(), RETAINED_CHUNK_MAX);
        let (last, skipped) =
            self.messages
                .scan_counting(filter, &mut cursor, limit, now, &mut messages);
        let after = (!last).then_some(cursor);
        (RetainedChunk { messages, after }, skipped)
    }
}

impl Excess {
    /// Counts a message that was not retained for this reason.
    pub(crate) fn count(self, counters: &mut Counters) {
        counters.messages_retained_dropped += 1;
        match self {
            Self::Full => counters.messages_retained_dropped_full += 1,
            Self::Tenant => {}
            Self::TooLarge => counters.messages_retained_dropped_too_large += 1,
        }
    }
}

/// Inserts a retained message into the in-memory index, without storing or replicating it.
pub(crate) fn hold_retained(
    retained: &mut RetainedIndex,
    settings: &RetainedSettings,
    message: &Arc<Message>,
) -> Result<(), Excess> {
    if message.payload().len() > settings.payload_bytes_max as usize {
        return Err(Excess::TooLarge);
    }
    let held = retained.set(Arc::clone(message));
    held.map_err(|_| Excess::Full)
}

/// The few retained messages below `$SYS/`. They describe this process, so they are not stored,
/// replicated, or counted against the operator's limits.
#[derive(Debug, Default)]
struct SystemRetained(Vec<Arc<Message>>);

impl SystemRetained {
    fn set(&mut self, message: &Arc<Message>) {
        self.0.retain(|old| old.topic() != message.topic());
        self.0.push(Arc::clone(message));
    }

    fn matching(&self, filter: &TopicFilter) -> impl Iterator<Item = Arc<Message>> {
        let matches = |message: &&Arc<Message>| filter.as_ref().matches(message.topic());
        self.0.iter().filter(matches).cloned()
    }
}

/// Topics that wildcard searches have skipped in the current turn, for all subscriptions together.
#[derive(Debug, Default)]
struct SearchBudget {
    turn: Instant,
    skipped: usize,
}

impl SearchBudget {
    fn has_room(&mut self, now: Instant) -> bool {
        if self.turn != now {
            (self.turn, self.skipped) = (now, 0);
        }
        self.skipped < RETAINED_SKIPS_PER_TURN_MAX
    }
}
