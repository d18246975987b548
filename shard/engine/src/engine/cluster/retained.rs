//! Replication of retained messages: every node has all of them, each in the shard that owns its topic.
//!
//! Every write has a [`LwwTimestamp`], and the last writer wins. A removal leaves a tombstone, or
//! a node that was unreachable would bring the message back. Tombstones never expire, because a node can be away for
//! any time. They are limited by number, apart from those that an absent node needs (`absences.rs`). Local writes (`writes.rs`) are pushed
//! at once (`push.rs`); what was missed is found by comparing digests (`anti_entropy.rs`); and after a
//! start, what subscribers ask for is fetched first (`read_through.rs`).
//!
//! A topic's *position* is its hash, rotated so that the 16 bits that select its owner, its *slice*,
//! come first. A *group* is 256 slices.
//!
//! [`Replicas`] is the state. [`Replicator`] borrows it for one call, with all else that it may touch.

mod absences;
mod anti_entropy;
mod push;
mod read_through;
#[cfg(test)]
mod tests;
mod writes;

use core::ops::RangeInclusive;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_link::{NodeId, Peer, PeerSet};
use store_model::{LwwTimestamp, UnixMillis, WallClock};
use wire_message::{Instant, Message, Seed, TopicRef};

use self::absences::{Absences, CoarseTime};
use self::anti_entropy::AntiEntropy;
use self::read_through::ReadThrough;
use super::members::Members;
use super::rpc::RpcSender;
use crate::interface::{Address, Outputs};
use crate::limits::{PINNED_REMOVALS_MAX, REMOVALS_MAX};
use crate::metrics::Counters;
use crate::persistence::Journal;
use crate::retained::RetainedIndex;
use crate::settings::{RetainedSettings, ShardInfo};

pub(super) use self::read_through::Availability;

/// The slices that a shard owns: those equal to its index modulo the shards of its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Share {
    shard: u16,
    shards: u16,
}

/// The last write to a topic: a message or a tombstone.
#[derive(Clone, Debug)]
struct TopicReplica {
    stamp: LwwTimestamp,
    /// Without a payload it is a tombstone.
    message: Arc<Message>,
    /// There is a message, but not here: it exceeds a limit of this node.
    is_refused: bool,
    /// The time of the topic's first write that is known here.
    created: CoarseTime,
}

/// Orders the tombstones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// A refused message, which is also dropped at this time.
    Refusal(Instant),
    /// A removal with this timestamp, so that all nodes keep the same ones.
    Removal(u64),
}

/// The replicas of the topics that a shard owns, and the state of their replication.
#[derive(Debug)]
pub(super) struct Replicas {
    own: Share,
    seed: Seed,
    /// By position. Of two topics with one hash only the later is known to other nodes.
    entries: BTreeMap<u64, TopicReplica>,
    /// Positions of tombstones: refusals by expiry, then removals by age.
    tombstones: BTreeSet<(Rank, u64)>,
    /// How many of them are refusals.
    refusals: usize,
    /// Tombstones beyond the limit that an absent node needs. They are not among `tombstones`.
    pinned: BTreeSet<(Rank, u64)>,
    absences: Absences,
    /// One digest per owned slice, in order. Allocated on the first write.
    digests: Vec<u64>,
    /// The highest timestamp seen.
    latest: u64,
    /// How far the system clock is ahead of the shard's, which follows only steps of a second or more.
    clock_error_ms: i64,
    /// The receive time of the newest message recovered at startup.
    restored_until: Instant,
    /// Positions that are still to be pushed.
    unpushed: BTreeSet<u64>,
    anti_entropy: AntiEntropy,
    /// `None`: this shard has caught up with the nodes that were up after its start.
    read_through: Option<ReadThrough>,
}

/// One step of the replication: its state, and what it borrows from the shard.
pub(crate) struct Replicator<'a> {
    pub(super) replicas: &'a mut Replicas,
    pub(super) members: &'a Members,
    /// Nodes that this shard does not reach.
    pub(super) away: PeerSet,
    pub(super) sender: RpcSender<'a>,
    /// The messages that subscribers get.
    pub(super) retained: &'a mut RetainedIndex,
    pub(super) settings: &'a RetainedSettings,
    pub(super) journal: &'a mut Journal,
    pub(super) counters: &'a mut Counters,
    pub(super) clock: WallClock,
    pub(super) now: Instant,
}

impl Replicator<'_> {
    /// Pushes local writes, and continues or times out what is being fetched.
    pub(super) fn tick(&mut self, out: &mut Outputs) {
        self.push(out);
        self.tick_anti_entropy(out);
        self.tick_read_through(out);
    }

    /// The shards of these nodes that own topics which this one owns.
    fn shards_sharing(&self, nodes: impl Iterator<Item = Peer>) -> Vec<(Address, Share)> {
        let shards = nodes.flat_map(|peer| self.members.shards_of(peer));
        let shared = shards.filter_map(|other| Some((other, self.share_of(other)?)));
        shared.collect()
    }

    /// The slices of a shard of another node; `None` if this shard has none of them.
    fn share_of(&self, address: Address) -> Option<Share> {
        let node = self.members.incarnation(address.node?)?;
        let share = Share::new(address.shard.index(), node.shards.into())?;
        self.replicas.own.overlaps(share).then_some(share)
    }
}

impl Share {
    fn new(shard: usize, shards: usize) -> Option<Self> {
        let (shard, shards) = (shard.try_into().ok()?, shards.try_into().ok()?);
        (shard < shards).then_some(Self { shard, shards })
    }

    const fn has(self, slice: u16) -> bool {
        slice % self.shards == self.shard
    }

    /// Whether there are slices that both own.
    const fn overlaps(self, other: Self) -> bool {
        let (mut common, mut rest) = (self.shards, other.shards);
        while rest > 0 {
            (common, rest) = (rest, common % rest);
        }
        self.shard % common == other.shard % common
    }
}

impl TopicReplica {
    fn new(stamp: LwwTimestamp, message: Arc<Message>) -> Self {
        Self {
            stamp,
            message,
            is_refused: false,
            created: CoarseTime::of(stamp.time),
        }
    }

    fn is_tombstone(&self) -> bool {
        self.message.payload().is_empty()
    }

    fn rank(&self) -> Rank {
        if self.is_refused {
            Rank::Refusal(self.message.expiry().instant().unwrap_or_default())
        } else {
            Rank::Removal(self.stamp.time)
        }
    }
}

impl Replicas {
    /// Creates the empty state, or returns `None` on a standalone broker.
    pub(super) fn new(info: &ShardInfo) -> Option<Box<Self>> {
        let own = Share::new(info.shard.index(), info.shards)?;
        info.versions.is_in_cluster().then(|| {
            Box::new(Self {
                own,
                seed: info.seed,
                entries: BTreeMap::new(),
                tombstones: BTreeSet::new(),
                refusals: 0,
                pinned: BTreeSet::new(),
                absences: Absences::default(),
                digests: Vec::new(),
                latest: 0,
                clock_error_ms: 0,
                restored_until: Instant::ZERO,
                unpushed: BTreeSet::new(),
                anti_entropy: AntiEntropy::default(),
                read_through: Some(ReadThrough::default()),
            })
        })
    }

    /// Whether writes are to be pushed, or a repair or a lookup is in progress.
    pub(super) fn has_tick_work(&self) -> bool {
        !self.unpushed.is_empty()
            || !self.anti_entropy.is_idle()
            || self.read_through.as_ref().is_some_and(|it| !it.is_idle())
    }

    /// Whether a topic has a replica.
    pub(super) fn contains(&self, topic: TopicRef<'_>) -> bool {
        self.entries.contains_key(&self.position_of(topic))
    }

    pub(super) const fn set_clock_error(&mut self, error_ms: i64) {
        self.clock_error_ms = error_ms;
    }

    pub(super) const fn restored_until(&self) -> Instant {
        self.restored_until
    }

    fn position_of(&self, topic: TopicRef<'_>) -> u64 {
        self.seed.hash(topic.as_str().as_bytes()).rotate_right(16)
    }

    /// A timestamp for a local write, greater than any that this shard has seen.
    fn next_stamp(&mut self, wall: UnixMillis, message: &Message) -> LwwTimestamp {
        let wall = UnixMillis(wall.0.saturating_add_signed(self.clock_error_ms));
        let time = LwwTimestamp::at(wall)
            .time
            .max(self.latest.saturating_add(1));
        self.latest = time;
        let publisher = Seed(message.publisher().0 ^ u64::from(message.qos().bits()));
        let properties = Seed(publisher.hash(message.properties()));
        let mark = properties.hash(message.payload());
        LwwTimestamp { time, mark }
    }

    /// Whether a write is later than what is known of its topic.
    fn is_later(&self, position: u64, stamp: LwwTimestamp) -> bool {
        let known = self.entries.get(&position);
        known.is_none_or(|known| known.stamp < stamp)
    }

    fn put(&mut self, position: u64, mut replica: TopicReplica) {
        if let Some(former) = self.remove(position) {
            replica.created = replica.created.min(former.created);
        }
        self.latest = self.latest.max(replica.stamp.time);
        self.toggle_digest(position, replica.stamp);
        if replica.is_tombstone() {
            self.tombstones.insert((replica.rank(), position));
            self.refusals += usize::from(replica.is_refused);
        }
        self.entries.insert(position, replica);
    }

    fn remove(&mut self, position: u64) -> Option<TopicReplica> {
        let replica = self.entries.remove(&position)?;
        self.toggle_digest(position, replica.stamp);
        if replica.is_tombstone() {
            self.tombstones.remove(&(replica.rank(), position));
            self.pinned.remove(&(replica.rank(), position));
            self.refusals -= usize::from(replica.is_refused);
        }
        Some(replica)
    }

    /// Adds a topic to the XOR digest of its slice, or removes it.
    fn toggle_digest(&mut self, position: u64, stamp: LwwTimestamp) {
        let shards = usize::from(self.own.shards);
        if self.digests.is_empty() {
            self.digests = vec![0; (1 << 16) / shards + 1];
        }
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&stamp.time.to_le_bytes());
        bytes[8..].copy_from_slice(&stamp.mark.to_le_bytes());
        self.digests[usize::from(slice_of(position)) / shards] ^= Seed(position).hash(&bytes);
    }

    /// The position of an expired refusal or, above the limit, of the oldest removal. Refusals displace at most a sixteenth of those.
    fn surplus_tombstone(&self, now: Instant) -> Option<u64> {
        let (rank, first) = *self.tombstones.first()?;
        if rank <= Rank::Refusal(now) {
            return Some(first);
        }
        if self.tombstones.len() <= self.tombstones_max() {
            return None;
        }
        let oldest = self.tombstones.range((Rank::Removal(0), 0_u64)..).next();
        let oldest = oldest.filter(|_| self.refusals <= self.tombstones_max() / 16);
        Some(oldest.map_or(first, |it| it.1))
    }

    /// Removes and returns a tombstone, or pins it if an absent node needs it.
    fn forget(&mut self, position: u64) -> Option<TopicReplica> {
        let replica = self.entries.get(&position)?;
        let (key, removed) = (
            (replica.rank(), position),
            CoarseTime::of(replica.stamp.time),
        );
        if replica.is_refused
            || !self.absences.needs(replica.created, removed)
            || self.pinned.len() >= PINNED_REMOVALS_MAX / usize::from(self.own.shards)
        {
            return self.remove(position);
        }
        self.tombstones.remove(&key);
        self.pinned.insert(key);
        None
    }

    /// Notes which nodes are absent. Once one has caught up, the next sweep looks at all pinned tombstones again.
    pub(super) fn set_absent(&mut self, absent: &BTreeSet<NodeId>, wall: UnixMillis, now: Instant) {
        let time = CoarseTime::of(LwwTimestamp::at(wall).time.max(self.latest));
        if self.absences.update(absent, time, now) {
            self.tombstones.append(&mut self.pinned);
        }
    }

    /// The number of tombstones that this shard keeps.
    fn tombstones_max(&self) -> usize {
        REMOVALS_MAX / usize::from(self.own.shards)
    }

    /// The digests of what this shard and another one both own: of the slices in a group, or of all groups. Zeros are
    /// left out.
    fn digests(&self, group: Option<u8>, other: Share) -> BTreeMap<u8, u64> {
        let slices = match group {
            Some(group) => slices_in(group),
            None => 0..=u16::MAX,
        };
        let mut digests = [0; 1 << u8::BITS];
        if self.digests.is_empty() {
            return BTreeMap::new();
        }
        let shards = usize::from(self.own.shards);
        let own = slices.filter(|slice| self.own.has(*slice) && other.has(*slice));
        for slice in own {
            let [first, second] = slice.to_be_bytes();
            let part = if group.is_some() { second } else { first };
            digests[usize::from(part)] ^= self.digests[usize::from(slice) / shards];
        }
        let digests = (0..=u8::MAX).zip(digests);
        digests.filter(|(_, digest)| *digest != 0).collect()
    }

    /// The replicas in a slice after a position.
    fn slice(&self, slice: u16, after: Option<u64>) -> impl Iterator<Item = (u64, &TopicReplica)> {
        let first = u64::from(slice) << 48;
        let last = first | u64::MAX >> 16;
        let from = after.map_or(first, |after| after.clamp(first, last));
        let is_after = move |position: u64| after.is_none_or(|after| position > after);
        let known = self.entries.range(from..=last);
        let known = known.filter(move |(position, _)| is_after(**position));
        known.map(|(position, replica)| (*position, replica))
    }
}

/// The slice of a position.
const fn slice_of(position: u64) -> u16 {
    (position >> 48) as u16
}

/// The slices of a group.
const fn slices_in(group: u8) -> RangeInclusive<u16> {
    u16::from_be_bytes([group, 0])..=u16::from_be_bytes([group, u8::MAX])
}
