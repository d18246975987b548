//! One shard's slice of the interest of all other nodes.

mod by_filter;

use std::collections::BTreeMap;

use wire_message::{ShardId, TopicRef};

use super::exact::{ExactTable, Fingerprint};
use super::limits::PARTS;
use super::members::Members;
use super::message::{Delta, InterestEntry, Pattern, Repair, RepairRequest, digest, part};
use super::patterns::{Group, Patterns, Source};
use super::scope::{PRECISIONS, Scope};
use super::subtrees::Subtrees;
use crate::{PEERS_MAX, Peer, PeerSet};

/// The nodes that want a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wanted {
    /// Nodes with an ordinary subscription; those whose interest is not fully known count as such.
    pub peers: PeerSet,
    /// Shared subscriptions, for each of which one member in the cluster gets the message.
    pub groups: Vec<Group>,
    /// Nodes that have marked a matching pattern as persistent.
    pub(super) persistent: PeerSet,
}

/// Replication state of the stream from one remote shard.
#[derive(Debug)]
struct Stream {
    version: u64,
    /// Bit mask of the parts in sync at that version.
    known: u64,
    digests: [u64; PARTS],
}

/// The interest of all peers in the topics that one shard owns.
///
/// Interest is synchronized part by part. A peer with any part out of sync receives every message: a needless message
/// costs a frame, but an omitted one would be lost.
#[derive(Debug)]
pub struct RemoteInterest {
    scope: Scope,
    exact: ExactTable,
    subtrees: Subtrees,
    patterns: Patterns,
    streams: BTreeMap<Source, Stream>,
    /// Shards of each peer.
    senders: BTreeMap<Peer, usize>,
    unknown: PeerSet,
    sweep: Sweep,
}

/// Cursor of the sweep that removes the entries of departed peers.
#[derive(Debug, Default)]
struct Sweep {
    /// The next page of the exact filters, and of the subtrees.
    pages: [usize; 2],
    pattern: Option<Box<[u8]>>,
}

/// Fingerprints that are still to be inserted, because batched insertion is cheaper.
#[derive(Debug, Default)]
struct Batch {
    exact: Vec<Fingerprint>,
    subtrees: Vec<Fingerprint>,
}

impl RemoteInterest {
    /// Creates a table without peers.
    ///
    /// # Panics
    ///
    /// If the precision is out of its range, or `shards` is zero.
    #[must_use]
    pub fn new(scope: Scope) -> Self {
        assert!(PRECISIONS.contains(&scope.precision) && scope.shards > 0);
        Self {
            scope,
            exact: ExactTable::new(scope.bits()),
            subtrees: Subtrees::new(scope),
            patterns: Patterns::default(),
            streams: BTreeMap::new(),
            senders: BTreeMap::new(),
            unknown: PeerSet::EMPTY,
            sweep: Sweep::default(),
        }
    }

    /// Adds a peer that joined or restarted. Send [`Self::repair_request`] to each of its shards.
    ///
    /// # Panics
    ///
    /// If the peer number is out of range, in use, or closed and not yet swept.
    pub fn open(&mut self, peer: Peer, senders: usize) {
        assert!(usize::from(peer.0) < PEERS_MAX, "{peer:?} is out of range");
        assert!(
            !self.exact.departed.contains(peer),
            "{peer:?} was not swept"
        );
        let known = self.senders.insert(peer, senders);
        assert!(known.is_none(), "{peer:?} is in use");
        for shard in 0..senders {
            let shard = ShardId(u8::try_from(shard).expect("a process has at most 256 shards"));
            let stream = Stream {
                version: 0,
                known: 0,
                digests: [0; PARTS],
            };
            self.streams.insert(Source { peer, shard }, stream);
        }
        self.unknown.insert(peer);
    }

    /// Registers an absent peer known from before this process started. It matches every topic until it is opened and
    /// in sync, or closed.
    pub fn recall(&mut self, peer: Peer) {
        if !self.senders.contains_key(&peer) && !self.exact.departed.contains(peer) {
            self.unknown.insert(peer);
        }
    }

    /// Handles a peer's restart with an unchanged shard count. Its filters stay in force until repaired. Send
    /// [`Self::repair_request`] to each of its shards.
    pub fn restart(&mut self, peer: Peer) {
        let streams = self.streams.iter_mut();
        for (_, stream) in streams.filter(|(source, _)| source.peer == peer) {
            (stream.version, stream.known) = (0, 0);
            self.unknown.insert(peer);
        }
    }

    /// Removes a peer. Its number can be reused once [`Self::sweep`] returns true.
    pub fn close(&mut self, peer: Peer) {
        self.unknown.remove(peer);
        if self.senders.remove(&peer).is_some() {
            self.streams.retain(|source, _| source.peer != peer);
            self.exact.departed.insert(peer);
            self.subtrees.table.departed.insert(peer);
            self.sweep = Sweep::default();
        }
    }

    /// Removes entries of departed peers from up to `budget` pages of a few hundred filters. Returns true when none
    /// remain.
    pub fn sweep(&mut self, budget: usize) -> bool {
        let departed = self.exact.departed;
        if departed.is_empty() {
            return true;
        }
        let tables = [&mut self.exact, &mut self.subtrees.table];
        for (table, next) in tables.into_iter().zip(&mut self.sweep.pages) {
            let pages = *next..table.pages().min(*next + budget);
            if !pages.is_empty() {
                *next = pages.end;
                table.retain(pages, |_, _| true);
                return false;
            }
        }
        let (after, count) = (self.sweep.pattern.take(), budget * 256);
        let keep = |_: &[u8], source: Source| !departed.contains(source.peer);
        self.sweep.pattern = self.patterns.sweep(after.as_deref(), count, keep);
        if self.sweep.pattern.is_none() {
            self.exact.departed = PeerSet::EMPTY;
            self.subtrees.table.departed = PeerSet::EMPTY;
        }
        self.exact.departed.is_empty()
    }

    /// Adds the nodes that want a topic; `hash` is that of its text, see [`InterestEntry::Exact`].
    pub fn lookup(&self, topic: TopicRef<'_>, hash: u64, wanted: &mut Wanted) {
        let earlier = core::mem::replace(&mut wanted.peers, self.unknown);
        if self.scope.owns(hash) {
            self.exact.lookup(self.fingerprint(hash), &mut wanted.peers);
        }
        let first = wanted.groups.len();
        self.subtrees.lookup(topic, wanted);
        self.patterns.lookup(topic, wanted);
        self.remove_departed(wanted, first);
        wanted.peers = wanted.peers.union(earlier);
    }

    /// Removes departed peers from `wanted`, and from its groups from index `first` on.
    fn remove_departed(&self, wanted: &mut Wanted, first: usize) {
        let departed = self.exact.departed;
        if !departed.is_empty() {
            wanted.peers = wanted.peers.without(departed);
            for group in &mut wanted.groups[first..] {
                group.peers = group.peers.without(departed);
            }
            wanted.groups.retain(|group| !group.peers.is_empty());
        }
    }

    /// The peers in the result of [`Self::lookup`] that have announced an [`InterestEntry::persistence_mark`] for the topic, or
    /// are not in sync.
    #[must_use]
    pub fn persistent(&self, hash: u64, wanted: &Wanted) -> PeerSet {
        let exact = self.subscribed_peers(&InterestEntry::Exact(hash).persistence_mark());
        let persistent = exact.union(wanted.persistent).union(self.unknown);
        let transient = wanted.peers.without(persistent);
        wanted.peers.without(transient)
    }

    /// The version of the stream from a peer's shard; `None` unless all its parts are in sync.
    #[must_use]
    pub fn synced_version(&self, peer: Peer, shard: ShardId) -> Option<u64> {
        let stream = self.streams.get(&Source { peer, shard })?;
        (stream.known == u64::MAX).then_some(stream.version)
    }

    /// The members of a group on each peer that has any.
    pub fn members(&self, group: &Group) -> impl Iterator<Item = (Peer, Members)> {
        let announced = self.patterns.members(&group.filter, &group.group);
        group.peers.iter().map(move |peer| {
            let announced = announced.iter().find(|(other, _)| *other == peer);
            (
                peer,
                announced.map_or(Members::ONE, |(_, members)| *members),
            )
        })
    }

    /// Peers that receive every message because their interest is not in sync.
    #[must_use]
    pub const fn unknown(&self) -> PeerSet {
        self.unknown
    }

    /// Filters with and without wildcards, of all peers.
    #[must_use]
    pub fn len(&self) -> usize {
        self.exact.len() + self.subtrees.table.len() + self.patterns.len()
    }

    /// Whether any peer has a filter or a group that begins with a wildcard.
    #[must_use]
    pub fn has_leading_wildcard(&self) -> bool {
        self.patterns.has_leading_wildcard()
    }

    /// Whether no peer wants anything.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Bytes of memory for filters without wildcards.
    #[must_use]
    pub fn exact_bytes(&self) -> usize {
        self.exact.bytes()
    }

    /// Builds the repair request for a peer's shard; `None` for an unknown peer.
    #[must_use]
    pub fn repair_request(&self, peer: Peer, shard: ShardId) -> Option<RepairRequest> {
        let stream = self.streams.get(&Source { peer, shard })?;
        Some(RepairRequest {
            version: stream.version,
            unknown: !stream.known,
            digests: Box::new(stream.digests),
        })
    }

    /// Applies a delta. Returns true if the peer's shard must be sent a [`Self::repair_request`].
    ///
    /// Invalidates cached routes for the filters in the delta.
    pub fn handle_delta(&mut self, peer: Peer, shard: ShardId, delta: &Delta) -> bool {
        let source = Source { peer, shard };
        let Some(stream) = self.streams.get_mut(&source) else {
            return false;
        };
        if delta.version <= stream.version {
            return false;
        }
        if delta.version > stream.version + 1 {
            stream.known = 0;
        }
        stream.version = delta.version;
        let (mut known, mut digests, mut new) = (stream.known, stream.digests, Batch::default());
        for (is_wanted, interest_entry) in &delta.changes {
            let digest = interest_entry.digest();
            let part = part(digest);
            if known >> part & 1 == 0 {
                continue;
            }
            let is_consistent = if *is_wanted {
                self.insert(interest_entry, source, &mut new)
            } else {
                self.flush(peer, &mut new);
                self.remove(interest_entry, source)
            };
            digests[part] = if *is_wanted {
                digests[part].wrapping_add(digest)
            } else {
                digests[part].wrapping_sub(digest)
            };
            // An announcer never adds or removes a filter twice, so that means the part is out of sync.
            known &= !(u64::from(!is_consistent) << part);
        }
        self.flush(peer, &mut new);
        if let Some(stream) = self.streams.get_mut(&source) {
            (stream.known, stream.digests) = (known, digests);
        }
        self.update_sync_state(source)
    }

    /// Applies a repair. Returns true if another request is needed.
    ///
    /// Invalidates all cached routes.
    pub fn handle_repair(&mut self, peer: Peer, shard: ShardId, repair: &Repair) -> bool {
        let source = Source { peer, shard };
        let is_stale = |stream: &Stream| repair.version < stream.version;
        if self.streams.get(&source).is_none_or(is_stale) {
            return self.streams.contains_key(&source) && self.update_sync_state(source);
        }
        let parts = repair.parts.iter();
        let repaired = parts.fold(0, |repaired, (part, _)| {
            repaired | 1_u64 << (usize::from(*part) % PARTS)
        });
        self.clear_parts(source, repaired);
        let (mut new, mut digests) = (Batch::default(), [0_u64; PARTS]);
        for interest_entry in repair
            .parts
            .iter()
            .flat_map(|(_, interest_entries)| interest_entries)
        {
            let digest = interest_entry.digest();
            let part = part(digest);
            if repaired >> part & 1 == 0 {
                continue;
            }
            digests[part] = digests[part].wrapping_add(digest);
            self.insert(interest_entry, source, &mut new);
        }
        self.flush(peer, &mut new);
        if let Some(stream) = self.streams.get_mut(&source) {
            (stream.version, stream.known) = (repair.version, 0);
            for (part, sum) in digests.into_iter().enumerate() {
                if repaired >> part & 1 == 1 {
                    stream.digests[part] = sum;
                }
                // The checksum decides, regardless of arrival order.
                stream.known |= u64::from(stream.digests[part] == repair.digests[part]) << part;
            }
        }
        self.update_sync_state(source)
    }

    /// Adds a filter, possibly to `batch`. Returns false if it is known to be there already.
    fn insert(
        &mut self,
        interest_entry: &InterestEntry,
        source: Source,
        batch: &mut Batch,
    ) -> bool {
        match interest_entry {
            InterestEntry::Exact(hash) => batch.exact.push(self.fingerprint(*hash)),
            InterestEntry::Pattern(pattern) => {
                let Some(fingerprint) = self.subtree(pattern, source) else {
                    return self.patterns.insert(pattern, source);
                };
                self.subtrees.add_depth(pattern);
                batch.subtrees.push(fingerprint);
            }
        }
        true
    }

    fn flush(&mut self, peer: Peer, batch: &mut Batch) {
        self.exact.extend(peer, &mut batch.exact);
        self.subtrees.table.extend(peer, &mut batch.subtrees);
        batch.exact.clear();
        batch.subtrees.clear();
    }

    /// Removes a filter. Returns false if it is absent.
    fn remove(&mut self, interest_entry: &InterestEntry, source: Source) -> bool {
        match interest_entry {
            InterestEntry::Exact(hash) => self.exact.remove(self.fingerprint(*hash), source.peer),
            InterestEntry::Pattern(pattern) => match self.subtree(pattern, source) {
                Some(fingerprint) => self.subtrees.table.remove(fingerprint, source.peer),
                None => self.patterns.remove(pattern, source),
            },
        }
    }

    /// The fingerprint of a pattern, if it has one from which [`Self::clear_parts`] can tell its source.
    fn subtree(&self, pattern: &Pattern, source: Source) -> Option<Fingerprint> {
        let fingerprint = self.subtrees.fingerprint(pattern)?;
        let sender = self.subtrees.scope.bucket(fingerprint) % self.senders[&source.peer];
        (sender == source.shard.index()).then_some(fingerprint)
    }

    /// Removes a stream's filters in the parts of the bit mask `parts`.
    fn clear_parts(&mut self, source: Source, parts: u64) {
        let digests = self.streams[&source].digests.iter().enumerate();
        let filled = digests.fold(0, |filled, (part, sum)| {
            filled | u64::from(*sum != 0) << part
        });
        let parts = parts & filled;
        if parts == 0 {
            return;
        }
        let senders = self.senders[&source.peer];
        for (scope, table) in [
            (self.scope, &mut self.exact),
            (self.subtrees.scope, &mut self.subtrees.table),
        ] {
            let is_old = |fingerprint: Fingerprint, peer| {
                peer == source.peer
                    && parts >> (fingerprint.0 % PARTS as u64) & 1 == 1
                    && scope.bucket(fingerprint) % senders == source.shard.index()
            };
            let pages = table.pages_with(parts).into_iter();
            table.retain(pages, |fingerprint, peer| !is_old(fingerprint, peer));
        }
        let keep = |text: &[u8], other| other != source || parts >> part(digest(text)) & 1 == 0;
        self.patterns.sweep(None, usize::MAX, keep);
    }

    /// Updates whether the peer is in sync, and returns true if this stream needs repair.
    fn update_sync_state(&mut self, source: Source) -> bool {
        let first = Source {
            shard: ShardId(0),
            ..source
        };
        let last = Source {
            shard: ShardId(u8::MAX),
            ..source
        };
        let mut streams = self.streams.range(first..=last);
        if streams.all(|(_, stream)| stream.known == u64::MAX) {
            self.unknown.remove(source.peer);
        } else {
            self.unknown.insert(source.peer);
        }
        self.streams[&source].known != u64::MAX
    }

    const fn fingerprint(&self, hash: u64) -> Fingerprint {
        self.scope.fingerprint(hash)
    }
}
