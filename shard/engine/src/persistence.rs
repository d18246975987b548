//! The engine's side of the store.
//!
//! Changes to persistent sessions, retained and delayed messages are appended to a [`Journal`]; the driver hands the operations of one
//! or more turns to the store as one batch. An acknowledgement waits until its [`Watermarks`] are durable, which the store reports
//! for this shard's batches, and other shards for theirs. Waiting packets keep their order in an [`AckQueue`].
//!
//! An offline persistent session has only its entry in memory. Its queue is on the disk, and is paged in when it resumes.

mod ack_queue;
mod ack_wait;
mod bodies;
mod coalesce;
mod deferred;
mod journal;
mod loading;
mod message_range;
mod offers;
mod operation_size;
mod pacer;
mod promises;
mod quota;
mod reads;
mod recount;
mod session_state;
mod shares;
mod waiters;
mod writes;

use std::collections::BTreeMap;

use store_model::{Home, Operation, Sequence, WallClock, WatermarkMap};
use wire_message::{ClientId, ShardId};

use self::deferred::Deferred;
use self::offers::Offers;
use self::quota::Account;
use self::reads::PendingReads;
use self::recount::Recount;
use self::shares::{Shares, TenantId};
use self::waiters::DurableWaiters;
use crate::admission::PoolMember;
use crate::interface::{Output, Outputs};
use crate::key::ConnectionKey;
use crate::settings::{Settings, ShardInfo};

pub(crate) use self::ack_queue::{AckQueue, QueuedPacket};
pub(crate) use self::deferred::{Continuation, DeferredKey};
pub(crate) use self::journal::Journal;
pub(crate) use self::loading::{Inflight, InflightKind, Loading, split};
pub(crate) use self::message_range::{CONFIRMED, CONFIRMED_RANGE, MessageRange};
pub(crate) use self::pacer::Pacer;
pub(crate) use self::promises::PromiseId;
pub(crate) use self::quota::{ENTRY_BYTES, QueueLength, Quota, part_bytes};
pub(crate) use self::reads::{ReadKind, Reader, Withdrawing};
pub(crate) use self::session_state::{InboundQos2, Qos0, StoredState};
pub(crate) use self::waiters::{DurableWaiter, Watermarks};

/// A shard's writes and reads in progress, and everything that waits for them.
#[derive(Debug)]
pub(crate) struct Persistence {
    shard: ShardId,
    journal: Journal,
    offers: Offers,
    waiters: DurableWaiters,
    reads: PendingReads,
    quota: Quota,
    deferred: Deferred,
    /// Clients whose stored sessions have ended, with the batches that record it, until those are durable.
    endings: BTreeMap<ClientId, u64>,
    recount: Recount,
    /// By sending shard.
    rings: Vec<RingProgress>,
    /// Whether the journal was full in the last notification to other shards.
    reported_behind: bool,
    /// Connections whose PUBLISH is parked until the store has caught up.
    parked: Vec<ConnectionKey>,
}

/// The ring messages received from one shard.
#[derive(Debug, Default)]
struct RingProgress {
    /// The number received, excluding handovers.
    count: u64,
    /// Maps ring positions to the batches that hold their writes.
    watermark_map: WatermarkMap,
}

impl Persistence {
    pub(crate) fn new(info: &ShardInfo, settings: &Settings) -> Self {
        let shares = || Box::new(Shares::new(info.seed, settings.tenants.clone()));
        let shares = settings.tenant_attribute.is_some().then(shares);
        let pool = settings.queue_pool.clone();
        let pool = pool.map(|it| PoolMember::new(it, info.shard.index()));
        let pacer = Pacer::new(settings.commit);
        Self {
            shard: info.shard,
            journal: Journal::new(info.shard, info.store, info.clock, pacer),
            offers: Offers::default(),
            waiters: DurableWaiters::new(info.shards),
            reads: PendingReads::new(),
            quota: Quota::new(settings.waiting_bytes_max, shares, pool),
            deferred: Deferred::new(),
            endings: BTreeMap::new(),
            recount: Recount::default(),
            rings: (0..info.shards).map(|_| RingProgress::default()).collect(),
            reported_behind: false,
            parked: Vec::new(),
        }
    }

    pub(crate) const fn journal(&self) -> &Journal {
        &self.journal
    }

    pub(crate) const fn journal_mut(&mut self) -> &mut Journal {
        &mut self.journal
    }

    pub(crate) const fn offers_mut(&mut self) -> &mut Offers {
        &mut self.offers
    }

    pub(crate) const fn waiters_mut(&mut self) -> &mut DurableWaiters {
        &mut self.waiters
    }

    pub(crate) const fn reads(&self) -> &PendingReads {
        &self.reads
    }

    pub(crate) const fn reads_mut(&mut self) -> &mut PendingReads {
        &mut self.reads
    }

    pub(crate) const fn quota(&self) -> &Quota {
        &self.quota
    }

    pub(crate) const fn quota_mut(&mut self) -> &mut Quota {
        &mut self.quota
    }

    /// The quota, for charging a session of `tenant`.
    pub(crate) const fn account(&mut self, tenant: TenantId) -> Account<'_> {
        let quota = &mut self.quota;
        Account { quota, tenant }
    }

    pub(crate) const fn clock(&self) -> WallClock {
        self.journal.clock()
    }

    /// Appends an operation to the journal, and returns its batch.
    pub(crate) fn push(&mut self, operation: Operation) -> Sequence {
        self.journal.push(operation)
    }

    /// The first of the watermarks that is not durable yet.
    pub(crate) fn unmet(&self, waits: &Watermarks) -> Option<(ShardId, u64)> {
        self.waiters.unmet(waits)
    }

    /// Registers `waiter` for notification when the watermark is durable.
    pub(crate) fn register(&mut self, unmet: (ShardId, u64), waiter: DurableWaiter) {
        self.waiters.register(unmet, waiter);
    }

    /// Keeps a continuation until `waits` is durable. [`Self::poll_deferred`] must follow.
    pub(crate) fn defer(&mut self, waits: Watermarks, then: Continuation) -> DeferredKey {
        self.deferred.insert((waits, then))
    }

    /// Takes a continuation out if it is due, or else registers it for the next watermark.
    pub(crate) fn poll_deferred(&mut self, key: DeferredKey) -> Option<Continuation> {
        if let Some(unmet) = self.unmet(&self.deferred.get(key)?.0) {
            self.register(unmet, DurableWaiter::Deferred(key));
            return None;
        }
        self.deferred.remove(key).map(|(_, then)| then)
    }

    /// Writes the operation that ends a client's stored session.
    pub(crate) fn end_session(&mut self, client: ClientId, operation: Operation) {
        let batch = self.push(operation);
        self.endings.insert(client, batch.0);
    }

    /// The batch that records the end of a client's session; 0 if that is durable.
    pub(crate) fn ending(&self, client: &ClientId) -> u64 {
        self.endings.get(client).copied().unwrap_or(0)
    }

    pub(crate) const fn recount(&self) -> &Recount {
        &self.recount
    }

    pub(crate) const fn recount_mut(&mut self) -> &mut Recount {
        &mut self.recount
    }

    /// Remembers a connection that waits for the store to catch up.
    pub(crate) fn park(&mut self, key: ConnectionKey) {
        self.parked.push(key);
    }

    pub(crate) fn parked(&self) -> &[ConnectionKey] {
        &self.parked
    }

    pub(crate) fn take_parked(&mut self) -> Vec<ConnectionKey> {
        core::mem::take(&mut self.parked)
    }

    /// Whether the journal is at its bound, if that has changed since the last call.
    pub(crate) fn poll_behind(&mut self) -> Option<bool> {
        let is_behind = self.journal.is_full();
        (core::mem::replace(&mut self.reported_behind, is_behind) != is_behind).then_some(is_behind)
    }

    /// Counts a ring message from another shard.
    pub(crate) fn count_received(&mut self, from: ShardId) {
        self.rings[from.index()].count += 1;
    }

    /// The writes for the current ring message are in the journal, and its sender is to be notified when they are durable.
    /// Returns the message's number, or 0 without a store.
    pub(crate) fn note_written(&mut self, from: ShardId, is_urgent: bool) -> u64 {
        if !self.journal.is_on() {
            return 0;
        }
        if is_urgent {
            self.journal.request_sync();
        }
        let ring = &mut self.rings[from.index()];
        ring.watermark_map
            .processed(ring.count, self.journal.written());
        ring.count
    }

    /// Reports to other shards how far their ring messages are durable.
    pub(crate) fn report_durable(&mut self, out: &mut Outputs) {
        for (shard, ring) in (0..).map(ShardId).zip(&mut self.rings) {
            if let Some(through) = ring.watermark_map.take_update() {
                out.actions.push(Output::Durable { to: shard, through });
            }
        }
    }

    /// The store has made all batches up to `through` durable. Returns the last watermark that is reached.
    pub(crate) fn durable(&mut self, through: Sequence) -> Sequence {
        let reached = self.journal.durable(through);
        if !self.endings.is_empty() {
            self.endings.retain(|_, batch| *batch > through.0);
        }
        for ring in &mut self.rings {
            ring.watermark_map.durable(reached);
        }
        reached
    }

    /// The number of batches that are not durable, and of continuations that wait.
    pub(crate) fn backlog(&self) -> u64 {
        self.journal.written().0 - self.journal.durable_through() + self.deferred.len() as u64
    }

    /// Whether all writes are durable and nothing waits.
    pub(crate) fn is_settled(&self) -> bool {
        self.journal.is_settled() && self.deferred.is_empty() && self.waiters.is_empty()
    }

    /// A shard's ID together with the shard count, as dedup records store it.
    pub(super) fn home_of(&self, shard: ShardId) -> Home {
        Home::new(shard, self.rings.len()).expect("the shard index is in range")
    }

    /// The local shards in `waits`. Other nodes write no dedup records here.
    pub(crate) fn local_homes(&self, waits: &Watermarks) -> Vec<Home> {
        let shards = waits
            .shards()
            .filter(|shard| shard.index() < self.rings.len());
        shards.map(|shard| self.home_of(shard)).collect()
    }

    /// Asserts what holds between turns.
    pub(crate) fn check_invariants(&self) {
        self.journal.check_invariants();
        self.reads.check_invariants();
        self.waiters.check_invariants();
        let pending = self.journal.durable_through() + 1..=self.journal.written().0;
        assert!(
            self.endings.values().all(|it| pending.contains(it)),
            "the end of a session is remembered until it is durable"
        );
    }
}
