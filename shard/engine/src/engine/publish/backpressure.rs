//! Subscriber backpressure: blocking publishers, and disconnecting slow consumers.

use std::sync::Arc;

use shard_session::Overflow;
use shard_topics::SubscriptionId;
use wire_message::{Instant, Qos, ShardId, TopicFilter};

use crate::clients::{
    ActiveBlock, Backpressure, Clients, Connections, MemoryGuard, Session, Sessions, Timers, Wait,
    resume,
};
use crate::interface::{Block, BlockNotice, Outputs, RingMessage};
use crate::key::SessionKey;
use crate::limits::BLOCKING_FILTERS_MAX;
use crate::persistence::Persistence;
use crate::routing::{Rings, Router};
use crate::settings::{Settings, ShardInfo};

/// Why a client with a large backlog is disconnected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shedding {
    /// It did not catch up in time. A session that outlives its connection keeps its queue.
    SlowConsumer,
    /// Its queue in memory has reached the hard bound. The session ends.
    QueueLimit,
    /// Memory is short. A session that is not stored ends.
    Memory,
}

impl Clients {
    /// A session's queue has grown: it may block publishers from the end of this call on.
    pub(crate) fn note_growth(&mut self, key: SessionKey) {
        let session = self.sessions.get(key);
        let block =
            session.and_then(|it| block_of(it, &self.settings, &self.memory, &self.store, false));
        if block.is_some() && !self.backpressure.is_blocking(key) {
            self.backpressure.check(key);
        }
    }
}

/// Announces to all shards which sessions block publishers.
pub(crate) struct BackpressureHandler<'a> {
    pub(crate) backpressure: &'a mut Backpressure,
    pub(crate) sessions: &'a mut Sessions,
    pub(crate) connections: &'a mut Connections,
    pub(crate) timers: &'a mut Timers,
    pub(crate) store: &'a Persistence,
    pub(crate) memory: &'a MemoryGuard,
    pub(crate) settings: &'a Settings,
    pub(crate) now: Instant,
    pub(crate) rings: &'a mut Rings,
    pub(crate) router: &'a Router,
    pub(crate) info: &'a ShardInfo,
}

impl BackpressureHandler<'_> {
    /// Begins and ends the blocks of the sessions that have changed in this call.
    /// Stops at a slow consumer, which the caller must disconnect before it calls again.
    pub(crate) fn poll(&mut self, now: Instant, out: &mut Outputs) -> Option<SessionKey> {
        while let Some(key) = self.backpressure.changed.pop() {
            let active = self.backpressure.blocks.get(&key);
            let active = active.map(|active| (active.notice.block, active.deadline));
            let block = self.sessions.get(key).and_then(|it| {
                block_of(it, self.settings, self.memory, self.store, active.is_some())
            });
            match (active, block) {
                (Some((was, deadline)), Some(is)) if was == is && now < deadline => {
                    self.timers.arm_session(self.sessions, key, deadline);
                }
                (Some((Block::Pause, _)), Some(Block::Pause)) => return Some(key),
                // A continuing refusal is announced again, since the filters may have changed.
                (_, block) => self.replace_block(key, block, now, out),
            }
        }
        None
    }

    fn replace_block(
        &mut self,
        key: SessionKey,
        block: Option<Block>,
        now: Instant,
        out: &mut Outputs,
    ) {
        let former = self.backpressure.blocks.remove(&key);
        if let Some(block) = block {
            let notice = BlockNotice {
                filters: self.blocking_filters(key),
                block,
                is_on: true,
            };
            let zone = self.sessions.get(key).map_or_default(|it| it.zone);
            let deadline = now + self.settings.zone(zone).queue.slow_consumer_timeout;
            self.timers.arm_session(self.sessions, key, deadline);
            self.announce_block(&notice, out);
            let active = ActiveBlock { notice, deadline };
            self.backpressure.blocks.insert(key, active);
            // Its acknowledgements may be stuck behind its own paused publish.
            if let Some(connection) = self.sessions.connection_of(key) {
                resume(
                    self.connections,
                    connection,
                    Wait::Subscriber,
                    self.now,
                    out,
                );
            }
        }
        if let Some(ActiveBlock { mut notice, .. }) = former {
            notice.is_on = false;
            self.announce_block(&notice, out);
        }
    }

    /// The filters through which a session gets QoS 1 and 2. Other members serve the groups of one that is offline.
    fn blocking_filters(&self, key: SessionKey) -> Arc<[TopicFilter]> {
        let Some(session) = self.sessions.get(key) else {
            return Arc::new([]);
        };
        let is_blocking = |id: &SubscriptionId| {
            let subscription = self.router.subscription(*id, key);
            subscription.is_some_and(|subscription| subscription.qos != Qos::AtMostOnce)
                && (id.group().is_none() || session.connection.is_some())
        };
        let ids = session.subscriptions.as_slice().iter();
        let ids = ids.take(BLOCKING_FILTERS_MAX);
        let ids = ids.map(|bits| SubscriptionId::from_bits(*bits));
        let ids = ids.filter(is_blocking);
        ids.map(|id| self.router.index().target(id).filter().to_owned())
            .collect()
    }

    pub(crate) fn announce_block(&mut self, notice: &BlockNotice, out: &mut Outputs) {
        let here = self.info.shard;
        let shards = (0..=u8::MAX).map(ShardId).take(self.info.shards);
        for to in shards.filter(|to| *to != here) {
            let entry = RingMessage::Backpressure(Box::new(notice.clone()));
            self.rings.push(to, entry, out);
        }
        self.apply_block(notice, out);
    }

    /// A session of this or another shard blocks publishers, or no longer does.
    pub(crate) fn apply_block(&mut self, notice: &BlockNotice, out: &mut Outputs) {
        for connection in self.backpressure.apply(notice) {
            resume(
                self.connections,
                connection,
                Wait::Subscriber,
                self.now,
                out,
            );
        }
    }
}

/// How a session's queue blocks publishers, if at all. For hysteresis, a block lasts until a
/// sixteenth of the limit is free.
fn block_of(
    session: &Session,
    settings: &Settings,
    memory: &MemoryGuard,
    store: &Persistence,
    is_blocking: bool,
) -> Option<Block> {
    let limits = &settings.zone(session.zone).queue;
    let reaches =
        |amount: u64, bound: u64| amount >= bound - if is_blocking { bound / 16 } else { 0 };
    match limits.overflow {
        Overflow::Backpressure => {
            let (_, bytes) = session.queue.qos12_totals();
            // Pages of a stored queue are in memory whatever the pressure.
            let mark = limits.memory_bytes_max;
            let mark = if session.is_stored() {
                mark
            } else {
                memory.bound(mark)
            };
            (reaches(bytes, mark) && session.connection.is_some()).then_some(Block::Pause)
        }
        Overflow::RefusePublisher => {
            let ((length, bytes), quota) = (session.queued(), store.quota());
            let is_full = reaches(length, limits.messages_max.into())
                || reaches(bytes, limits.bytes_max_of(session.is_stored()))
                || quota.is_full_for(session.queue_length(quota))
                    && session.is_subject_to_quota(limits);
            is_full.then_some(Block::Refuse)
        }
        Overflow::DropNewest | Overflow::DropOldest | Overflow::Refuse => None,
    }
}
