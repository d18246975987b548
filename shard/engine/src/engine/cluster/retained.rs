//! Retained messages are on all nodes: what this shard knows of its topics, the same as their owners elsewhere.
//!
//! Every write has a [`Stamp`], and the latest holds. That a topic has no message any more is remembered for a while, or
//! a node that was away would bring back what was removed. What clients here write is told at once (`news.rs`); what
//! was missed is found by comparing sums (`repairs.rs`), and after a start what subscribers want comes first (`lookups.rs`). A
//! topic's *place* is its hash with the bits in front that say who owns it, its *slice*.

mod anti_entropy;
mod push;
mod read_through;
#[cfg(test)]
mod tests;
mod writes;

use core::ops::RangeInclusive;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use store_model::{Stamp, UnixMillis};
use wire_message::{Instant, Message, Seed, TopicRef};

use self::anti_entropy::Repairs;
use self::read_through::Lookups;
use crate::limits::REMOVALS_MAX;
use crate::settings::ShardInfo;

/// A shard among those of its node, which owns every so many slices.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Share {
    shard: u16,
    shards: u16,
}

/// What is known of a topic.
#[derive(Clone, Debug)]
pub(super) struct Replica {
    stamp: Stamp,
    /// Without a payload: there is none. Then it expires when that is forgotten.
    message: Arc<Message>,
    /// There is a message, but not here: it exceeds a limit of this node.
    is_refused: bool,
}

/// What a shard knows of the topics that it owns.
#[derive(Debug)]
pub(crate) struct Replicas {
    own: Share,
    seed: Seed,
    /// By place. Of two topics with one hash only the later is known to other nodes.
    known: BTreeMap<u64, Replica>,
    /// Those without a message, by when that is forgotten.
    ends: BTreeSet<(Instant, u64)>,
    /// Of every slice that this shard owns, in their order; empty as long as nothing was known.
    sums: Vec<u64>,
    /// The latest time that a stamp had.
    latest: u64,
    /// When the newest message that the start found on the disk was received.
    restored_until: Instant,
    /// Places of which other nodes are to be told.
    news: BTreeSet<u64>,
    repairs: Repairs,
    /// `None`: this shard has caught up with the nodes that were up after its start.
    lookups: Option<Lookups>,
}

impl Share {
    pub(crate) fn new(shard: usize, shards: usize) -> Option<Self> {
        let (shard, shards) = (shard.try_into().ok()?, shards.try_into().ok()?);
        (shard < shards).then_some(Self { shard, shards })
    }

    const fn has(self, slice: u16) -> bool {
        slice % self.shards == self.shard
    }

    /// Whether there are slices that both own.
    const fn meets(self, other: Self) -> bool {
        let (mut common, mut rest) = (self.shards, other.shards);
        while rest > 0 {
            (common, rest) = (rest, common % rest);
        }
        self.shard % common == other.shard % common
    }
}

impl Replica {
    fn is_removal(&self) -> bool {
        self.message.payload().is_empty()
    }

    /// Whether it is to be forgotten, and nobody to be told of it.
    fn is_over(&self, now: Instant) -> bool {
        self.is_removal() && self.message.expiry().is_past(now)
    }
}

impl Replicas {
    /// What a shard knows at first; `None` if its process is no node of a cluster.
    pub(crate) fn new(place: &ShardInfo) -> Option<Box<Self>> {
        let own = Share::new(place.shard.index(), place.shards)?;
        place.epochs.is_in_cluster().then(|| {
            Box::new(Self {
                own,
                seed: place.seed,
                known: BTreeMap::new(),
                ends: BTreeSet::new(),
                sums: Vec::new(),
                latest: 0,
                restored_until: Instant::ZERO,
                news: BTreeSet::new(),
                repairs: Repairs::default(),
                lookups: Some(Lookups::default()),
            })
        })
    }

    /// Whether something is to be told, or missed.
    pub(crate) fn is_busy(&self) -> bool {
        let is_looking_up = self.lookups.as_ref().is_some_and(Lookups::is_busy);
        !self.news.is_empty() || self.repairs.is_busy() || is_looking_up
    }

    fn place_of(&self, topic: TopicRef<'_>) -> u64 {
        self.seed.hash(topic.as_str().as_bytes()).rotate_right(16)
    }

    /// A stamp for what is written now, after all that this shard knows.
    fn next_stamp(&mut self, wall: UnixMillis, message: &Message) -> Stamp {
        let time = Stamp::at(wall).time.max(self.latest.saturating_add(1));
        self.latest = time;
        let publisher = Seed(message.publisher().0 ^ u64::from(message.qos().bits()));
        let properties = Seed(publisher.hash(message.properties()));
        let mark = properties.hash(message.payload());
        Stamp { time, mark }
    }

    /// Whether a write is later than what is known of its topic.
    fn is_later(&self, place: u64, stamp: Stamp) -> bool {
        let known = self.known.get(&place);
        known.is_none_or(|known| known.stamp < stamp)
    }

    fn put(&mut self, place: u64, replica: Replica) {
        self.remove(place);
        self.latest = self.latest.max(replica.stamp.time);
        self.add_up(place, replica.stamp);
        if replica.is_removal() {
            let end = replica.message.expiry().instant();
            self.ends.insert((end.unwrap_or_default(), place));
        }
        self.known.insert(place, replica);
    }

    fn remove(&mut self, place: u64) -> Option<Replica> {
        let replica = self.known.remove(&place)?;
        self.add_up(place, replica.stamp);
        if replica.is_removal() {
            let end = replica.message.expiry().instant();
            self.ends.remove(&(end.unwrap_or_default(), place));
        }
        Some(replica)
    }

    /// Adds a topic to the sum of its slice, or takes it out: that is the same.
    fn add_up(&mut self, place: u64, stamp: Stamp) {
        let shards = usize::from(self.own.shards);
        if self.sums.is_empty() {
            self.sums = vec![0; (1 << 16) / shards + 1];
        }
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&stamp.time.to_le_bytes());
        bytes[8..].copy_from_slice(&stamp.mark.to_le_bytes());
        self.sums[usize::from(slice_of(place)) / shards] ^= Seed(place).hash(&bytes);
    }

    /// The next removal that is to be forgotten, because its time is over or because there are too many.
    fn forget_removal(&mut self, now: Instant) -> Option<Replica> {
        let (end, place) = *self.ends.first()?;
        let is_surplus = self.ends.len() > self.removals_max();
        if end > now && !is_surplus {
            return None;
        }
        self.remove(place)
    }

    /// Topics without a message that are remembered here.
    fn removals_max(&self) -> usize {
        REMOVALS_MAX / usize::from(self.own.shards)
    }

    /// The sums of what this shard and another one both own: of the slices in a group, or of all groups. Zeros are
    /// left out.
    fn sums(&self, group: Option<u8>, other: Share) -> BTreeMap<u8, u64> {
        let slices = match group {
            Some(group) => slices_in(group),
            None => 0..=u16::MAX,
        };
        let mut sums = [0; 1 << u8::BITS];
        if self.sums.is_empty() {
            return BTreeMap::new();
        }
        let shards = usize::from(self.own.shards);
        let own = slices.filter(|slice| self.own.has(*slice) && other.has(*slice));
        for slice in own {
            let [first, second] = slice.to_be_bytes();
            let part = if group.is_some() { second } else { first };
            sums[usize::from(part)] ^= self.sums[usize::from(slice) / shards];
        }
        let sums = (0..=u8::MAX).zip(sums);
        sums.filter(|(_, sum)| *sum != 0).collect()
    }

    /// What is known in a slice, behind a place.
    fn slice(&self, slice: u16, after: Option<u64>) -> impl Iterator<Item = (u64, &Replica)> {
        let first = u64::from(slice) << 48;
        let last = first | u64::MAX >> 16;
        let from = after.map_or(first, |after| after.clamp(first, last));
        let is_behind = move |place: u64| after.is_none_or(|after| place > after);
        let known = self.known.range(from..=last);
        let known = known.filter(move |(place, _)| is_behind(**place));
        known.map(|(place, replica)| (*place, replica))
    }
}

/// The slice of a place.
const fn slice_of(place: u64) -> u16 {
    (place >> 48) as u16
}

/// The slices of a group.
const fn slices_in(group: u8) -> RangeInclusive<u16> {
    u16::from_be_bytes([group, 0])..=u16::from_be_bytes([group, u8::MAX])
}
