//! A shard's replicas, between its journal and the local store.
//!
//! To the journal this is a store in which "durable" means committed.

mod active;
mod commits;
mod compaction;
mod discard;
mod disk;
mod held;
mod local;
mod pending;
mod recovery;
mod retention;
mod snapshots;
mod stalls;
mod suspension;
mod tail;

use core::iter::{Peekable, StepBy, once};
use core::ops::Range;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use cluster_link::link::{Epoch, MessageIdentity};
use store_model::{
    Batch, BodyLink, Event, LogEncoder, LogEntry, Number, Operation, Read, RequestId, Sequence,
    StoreState, StoredDelayed, StoredSession, WallClock,
};
use wire_message::{Instant, ShardId};

use self::active::{ActivePartitions, Activity};
use self::commits::Commits;
use self::compaction::UnsyncedChunk;
use self::disk::Disk;
use self::recovery::Purpose;
use self::retention::LogLimit;
use self::snapshots::Snapshots;
use self::stalls::StallMeter;
use self::suspension::SuspendedTerm;
use self::tail::{Tail, send_message};
use crate::bodies::{Bodies, ReceivedBodies};
use crate::channel::{Channels, Endpoint, MalformedFrame, Service};
use crate::codec;
use crate::limits::{CACHED_BODY_LIFETIME, PARTITIONS_MAX};
use crate::map::{Command, Member, PartitionId, PartitionMap, Version};
use crate::protocol::{Input, Message, Output, WriteId};
use crate::replica::Replica;
use crate::settings::ReplicationSettings;

pub use self::disk::{LocalBatch, StoreRequest};

/// What the engine must act on, in order.
#[derive(Debug)]
pub enum StoreEvent {
    /// An event for the journal.
    Journal(Event),
    /// This shard has become a partition's leader. Call [`ReplicatedStore::load`].
    Leading(PartitionId),
    /// Producers and their highest sequence numbers in a partition that is being loaded. These come first.
    Sequences(PartitionId, Vec<MessageIdentity>),
    /// The messages in its outbox follow, ordered by ID.
    Outbox(Vec<StoredDelayed>),
    /// Its sessions come last.
    Sessions(Vec<StoredSession>),
    /// Some of the subscriptions in a suspended partition that this shard leads.
    Filters(PartitionId, Vec<Box<str>>),
}

/// The replicas of one shard.
#[derive(Debug)]
pub struct ReplicatedStore {
    member: Member,
    lag_timeout: Duration,
    log_limit: LogLimit,
    snapshots: Snapshots,
    /// Received snapshot chunks that await their batches of the local store; at most one per partition.
    chunks: VecDeque<UnsyncedChunk>,
    map: Option<Arc<PartitionMap>>,
    /// The shard's partitions whose logs have been read.
    slots: BTreeMap<PartitionId, Slot>,
    active: ActivePartitions,
    encoder: LogEncoder,
    /// The pooled messages of the entries that were written or recovered since the last timeout.
    pooled: Bodies,
    /// When the channels' caches of pooled messages are cleared next.
    clear_bodies_at: Instant,
    disk: Disk<Purpose>,
    has_failed: bool,
    stall_meter: StallMeter,
    commits: Commits,
    /// The last batch of the local store with unreplicated operations.
    last_local: LocalBatch,
    /// The last batch of [`Self::discard_partitions`].
    last_discard: LocalBatch,
    /// The partitions whose logs are still being read.
    unread: usize,
    /// The shard's partitions beyond all that have been needed so far.
    unopened: Peekable<StepBy<Range<u16>>>,
    /// Log writes, with their batches of the local store.
    unsynced: VecDeque<(LocalBatch, PartitionId, WriteId)>,
    sending: BTreeSet<PartitionId>,
    failed_reads: Vec<Purpose>,
    /// Above all session and message IDs in the entries received by this process.
    next_number: Number,
    events: VecDeque<StoreEvent>,
    proposals: Vec<Command>,
    outputs: Vec<Output>,
}

/// The local state of one partition.
#[derive(Debug)]
struct Slot {
    replica: Replica,
    tail: Tail,
    activity: Activity,
    term: Option<Term>,
    suspended: Option<SuspendedTerm>,
    /// Whether the store holds part of a snapshot.
    is_incomplete: bool,
    /// Whether the last read of its sessions has failed.
    has_failed_load: bool,
    /// The last [`Partition::history`](crate::Partition::history) that the log was checked against.
    history: Version,
}

/// An epoch in which this shard leads.
#[derive(Clone, Copy, Debug)]
struct Term {
    epoch: Epoch,
    /// The journal's batches up to this one may hold writes from an earlier epoch, which are dropped.
    /// `None` until loading begins: all are dropped.
    after: Option<Sequence>,
    is_loaded: bool,
}

impl ReplicatedStore {
    /// Begins to read the logs of the partitions that belong to `shard` of `shards`.
    #[must_use]
    pub fn new(
        settings: &ReplicationSettings,
        shard: ShardId,
        shards: usize,
        clock: WallClock,
    ) -> Self {
        let mut store = Self {
            member: settings.member,
            lag_timeout: settings.failover_timeout,
            log_limit: LogLimit::new(settings),
            snapshots: Snapshots::new(settings.failover_timeout),
            chunks: VecDeque::new(),
            map: None,
            slots: BTreeMap::new(),
            active: ActivePartitions::default(),
            encoder: LogEncoder::new(clock),
            pooled: Bodies::new(),
            clear_bodies_at: Instant::ZERO,
            disk: Disk::new(),
            has_failed: false,
            stall_meter: StallMeter::default(),
            commits: Commits::default(),
            last_local: LocalBatch::default(),
            last_discard: LocalBatch::default(),
            unread: 0,
            unopened: (shard.0.into()..PARTITIONS_MAX).step_by(shards).peekable(),
            unsynced: VecDeque::new(),
            sending: BTreeSet::new(),
            failed_reads: Vec::new(),
            next_number: Number(0),
            events: VecDeque::new(),
            proposals: Vec::new(),
            outputs: Vec::new(),
        };
        store.open_logs(settings.partitions);
        store
    }

    /// The latest map.
    #[must_use]
    pub fn map(&self) -> Option<&PartitionMap> {
        self.map.as_deref()
    }

    /// Follows a newer map. Writes to partitions that it takes away count as durable from here on, so nothing must wait for them.
    pub fn set_map(&mut self, map: Arc<PartitionMap>, now: Instant, channels: &mut Channels) {
        self.open_logs(map.partition_count());
        self.divide_log_limit(&map);
        for (id, partition) in map.partitions() {
            if let Some(slot) = self.slots.get_mut(&id) {
                slot.tail.keep_epoch(partition.leader.map(|it| it.epoch));
                self.follow_suspension(id, &map);
                self.step(id, Input::Map(&map), now, channels);
            }
        }
        self.map = Some(map);
        self.snapshots.expire(&self.slots, now, &mut self.disk);
    }

    /// Whether this shard leads a partition, and has emitted all its stored sessions.
    #[must_use]
    pub fn is_loaded(&self, id: PartitionId) -> bool {
        self.slots
            .get(&id)
            .and_then(|it| it.term)
            .is_some_and(|it| it.is_loaded)
    }

    /// Writes a batch of the journal, whose session and message IDs are below `next`.
    ///
    /// # Panics
    ///
    /// If the journal has more batches outstanding than a store's ring holds.
    pub fn write(
        &mut self,
        batch: Batch,
        next: Number,
        clock: WallClock,
        now: Instant,
        channels: &mut Channels,
    ) {
        let mut local = Vec::new();
        self.encoder.set_clock(clock);
        let entries = self.encoder.encode(batch.operations, next, &mut local);
        if let Some(pooled) = self.encoder.take_pooled() {
            self.pooled.extend(pooled);
        }
        if !local.is_empty() {
            self.last_local = self.disk.write(local.into_iter(), batch.urgent);
        } else if batch.urgent && self.last_local > self.disk.durable() {
            self.disk.write(core::iter::empty(), true);
        }
        self.commits.add_batch(batch.sequence, self.last_local);
        for (id, data) in entries {
            let id = PartitionId(id);
            if let Some(slot) = self.slots.get_mut(&id)
                && let Some(after) = slot.term.and_then(|term| term.after)
                && batch.sequence > after
            {
                let index = slot.replica.append(data, now, &mut self.outputs);
                self.commits
                    .add_entry(id, index.expect("a leader takes an entry of each batch"));
                self.perform(id, channels);
            }
        }
    }

    /// Takes a read, which sees all earlier batches.
    pub fn read(&mut self, id: RequestId, read: Read) {
        self.commits.add_read(id, read);
    }

    /// Handles an event of the local store.
    pub fn handle_event(&mut self, event: Event, now: Instant, channels: &mut Channels) {
        match event {
            Event::Answer(id, answer) => self.handle_answer(id, answer, now, channels),
            Event::Durable { through } => {
                self.disk.set_durable(through);
                self.acknowledge_chunks(channels);
                let count = self
                    .unsynced
                    .partition_point(|(batch, ..)| *batch <= self.disk.durable());
                let mut synced: Vec<_> = self
                    .unsynced
                    .drain(..count)
                    .map(|(_, id, write)| (id, write))
                    .collect();
                // Only the last write of each partition, so that it is acknowledged once.
                synced.sort_unstable_by(|one, other| other.cmp(one));
                synced.dedup_by_key(|(id, _)| *id);
                for (id, write) in synced {
                    self.step(id, Input::Synced(write), now, channels);
                }
            }
            Event::Space(space) => {
                self.limit_logs(space.room_bytes);
                self.events.push_back(StoreEvent::Journal(event));
            }
            Event::State(state) => {
                self.has_failed |= state == StoreState::Failed;
                self.events.push_back(StoreEvent::Journal(event));
            }
        }
    }

    /// Handles a frame of [`Service::Log`](crate::Service::Log).
    ///
    /// # Errors
    ///
    /// If the frame or one of its entries cannot be decoded. Nothing of it is stored.
    pub fn handle_frame(
        &mut self,
        from: Endpoint,
        frame: Bytes,
        now: Instant,
        channels: &mut Channels,
    ) -> Result<(), MalformedFrame> {
        if ReceivedBodies::takes(&frame) {
            return channels.received_bodies(from)?.handle_frame(&frame);
        }
        if codec::is_snapshot(&frame) {
            return self.handle_snapshot_frame(from, frame, now, channels);
        }
        let (id, message) = codec::decode(frame)?;
        if let Message::Append(header, entries) = &message {
            self.clear_diverged(id, header.epoch);
            for entry in entries {
                let next = LogEntry::next_number(&entry.data).ok_or(MalformedFrame)?;
                self.next_number = self.next_number.max(next);
                for (_, link) in BodyLink::all_in(&entry.data) {
                    self.pooled
                        .insert(link.digest, channels.received_bodies(from)?.get(&link)?);
                }
            }
        }
        if let Some(member) = channels.member(from) {
            let is_reject = matches!(message, Message::Reject { .. });
            self.step(id, Input::Message(member, message), now, channels);
            if is_reject && let Some(slot) = self.slots.get(&id) {
                self.snapshots
                    .offer(id, member, &slot.replica, now, &mut self.disk);
            }
        }
        Ok(())
    }

    /// Repeats what is unanswered or has failed. Call it several times per second.
    pub fn handle_timeout(&mut self, now: Instant, channels: &mut Channels) {
        self.snapshots.expire(&self.slots, now, &mut self.disk);
        self.visit_active(now, channels);
        self.disk.handle_timeout(now);
        if self.unread == 0 || self.map.is_some() {
            self.pooled.clear();
        }
        if self.sending.is_empty() && now >= self.clear_bodies_at {
            self.clear_bodies_at = now + CACHED_BODY_LIFETIME;
            channels.clear_bodies();
        }
        for purpose in core::mem::take(&mut self.failed_reads) {
            self.begin_read(purpose);
        }
    }

    /// Sends the turn's entries to the followers, and returns its requests to the local store.
    pub fn flush(&mut self, channels: &mut Channels) -> impl Iterator<Item = StoreRequest> {
        self.advance();
        self.sending.retain(|id| {
            let Some(slot) = self.slots.get_mut(id) else {
                return false;
            };
            if let Some((first, read)) = slot.tail.send(channels) {
                self.disk.read(Purpose::Entries(*id, first), read);
            }
            slot.tail.is_sending()
        });
        if self.has_failed {
            self.disk.discard_writes();
        }
        core::iter::from_fn(|| self.disk.next_request())
    }

    /// Takes the next event.
    pub fn poll(&mut self) -> Option<StoreEvent> {
        self.advance();
        self.events.pop_front()
    }

    /// Takes the commands for the consensus group.
    pub fn take_proposals(&mut self) -> Vec<Command> {
        core::mem::take(&mut self.proposals)
    }

    /// Reports newly committed batches to the journal, and queues the reads that waited for them.
    fn advance(&mut self) {
        let applied = |id| self.slots[&id].tail.applied();
        // A failed journal discards operations and lets them wait for an earlier batch, which must then never complete.
        if let Some(through) = self.commits.advance(applied, self.disk.durable())
            && !self.has_failed
        {
            self.events
                .push_back(StoreEvent::Journal(Event::Durable { through }));
        }
        while let Some((id, read)) = self.commits.next_read() {
            self.disk.read(Purpose::Journal(id), read);
        }
    }

    fn step(&mut self, id: PartitionId, input: Input<'_>, now: Instant, channels: &mut Channels) {
        if let Some(slot) = self.slots.get_mut(&id) {
            slot.replica.handle_input(input, now, &mut self.outputs);
            self.perform(id, channels);
        }
    }

    /// Executes the pending outputs of a partition's replica.
    fn perform(&mut self, id: PartitionId, channels: &mut Channels) {
        let slot = self
            .slots
            .get_mut(&id)
            .expect("the outputs are its replica's");
        for output in self.outputs.drain(..) {
            match output {
                Output::Write {
                    id: write,
                    after,
                    entries,
                } => {
                    if core::mem::take(&mut slot.is_incomplete) {
                        let clear = Operation::ClearPartition { partition: id.0 };
                        self.disk.write(once(clear), false);
                    }
                    let batch = self
                        .disk
                        .write(once(slot.tail.write(after, entries, &self.pooled)), true);
                    self.unsynced.push_back((batch, id, write));
                }
                Output::Replicate(to, header, indexes) => {
                    slot.tail.schedule(to, header, indexes);
                    self.sending.insert(id);
                }
                Output::Send(to, message) => send_message(to, id, &message, channels),
                Output::SendLater(to, message) => {
                    if let Some(to) = channels.route(to, id) {
                        channels
                            .send_later(to, Service::Log, |out| codec::encode(id, &message, out));
                    }
                }
                Output::Apply(indexes) => {
                    debug_assert_eq!(
                        indexes.start,
                        slot.tail.applied() + 1,
                        "each entry is applied once, in order"
                    );
                    for _ in 0..indexes.end - indexes.start {
                        let entry = slot.tail.apply();
                        self.disk.apply(id, slot.tail.applied(), &entry);
                    }
                }
                Output::Propose(command) => self.proposals.push(command),
                Output::Leading(_) if slot.suspended.is_some() => {}
                Output::Leading(epoch) => {
                    slot.term = Some(Term {
                        epoch,
                        after: None,
                        is_loaded: false,
                    });
                    self.events.push_back(StoreEvent::Leading(id));
                }
                Output::Deposed => {
                    slot.term = None;
                    self.commits.abandon(id);
                }
            }
        }
        slot.trim(id, &self.snapshots, &mut self.disk);
        self.active.insert(id, slot);
    }
}
