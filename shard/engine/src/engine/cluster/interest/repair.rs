//! Sending this shard's interest to other nodes: deltas, and replies to repair requests.
//!
//! A reply has all filters of the requested parts, which takes a scan of possibly millions of
//! filters. The scan visits a bounded number per turn and applies concurrent changes to the range
//! that it has passed. The result is sent in pages, one per request.

use core::time::Duration;
use std::collections::BTreeMap;

use cluster_link::Peer;
use cluster_link::interest::limits::SCAN_FILTERS_MAX;
use cluster_link::interest::{Announcer, FilterScan, Repair, RepairRequest};
use cluster_link::link::Content;
use shard_topics::{FilterKey, Interest, InterestChange, ScanPosition};
use wire_message::{Instant, ShardId};

use crate::engine::cluster::rpc::RpcSender;
use crate::interface::Outputs;
use crate::limits::{INTEREST_SCANS_MAX, SCANNED_FILTERS_MAX};

/// How long an unused scan result is protected from eviction.
const IDLE_MAX: Duration = Duration::from_secs(1);

/// A shard of another node.
type Requester = (Peer, ShardId);

/// The interest announced to each node, its open repair requests, and the scans that answer them.
#[derive(Debug, Default)]
pub(crate) struct InterestScans {
    nodes: BTreeMap<Peer, Announced>,
    /// The latest unanswered request of each remote shard.
    requests: BTreeMap<Requester, RepairRequest>,
    scans: BTreeMap<Requester, Scan>,
    /// The highest version of any dropped announcer.
    retired_version: u64,
}

/// The interest announced to one node.
#[derive(Debug)]
struct Announced {
    /// One for each of its shards.
    announcers: Vec<Announcer>,
    /// Cursor of the initial scan that adds existing filters to the announcers. `None` when done.
    initial_scan: Option<ScanPosition>,
    /// Whether to send the digests once the initial scan is done.
    are_digests_pending: bool,
}

/// A scan for the filters that a shard of another node lacks.
#[derive(Debug)]
struct Scan {
    filters: FilterScan,
    /// The scan cursor. `None` when done.
    next: Option<ScanPosition>,
    /// When the scan last advanced or was read.
    used_at: Instant,
}

/// What is to be done next.
enum Step {
    /// Continue the initial scan for a node.
    InitialScan(Peer),
    /// Continue the repair scan for a shard.
    RepairScan(Requester),
    /// Answer a request.
    Answer(Requester),
}

impl InterestScans {
    /// Whether there is no other node, as on a standalone broker.
    pub(super) fn is_empty(&self) -> bool {
        self.nodes.is_empty() && self.requests.is_empty() && self.scans.is_empty()
    }

    /// Starts announcing to a node from scratch.
    pub(super) fn add_node(&mut self, peer: Peer, shards: usize) {
        let node = Announced {
            announcers: vec![Announcer::default(); shards],
            initial_scan: Some(ScanPosition::FIRST),
            are_digests_pending: false,
        };
        self.retire(peer);
        self.nodes.insert(peer, node);
    }

    pub(super) fn remove_node(&mut self, peer: Peer) {
        self.retire(peer);
        self.cancel(peer);
    }

    /// Drops a node's announcers.
    fn retire(&mut self, peer: Peer) {
        if let Some(node) = self.nodes.remove(&peer) {
            let versions = node.announcers.iter().map(Announcer::version);
            self.retired_version = versions.fold(self.retired_version, u64::max);
        }
    }

    /// The position of the stream to a remote shard, for [`Interest::covers`] there. Announce all changes first.
    ///
    /// `None` for an unregistered node, and during the initial scan.
    pub(crate) fn position(&self, peer: Peer, shard: ShardId) -> Option<u64> {
        let node = self
            .nodes
            .get(&peer)
            .filter(|it| it.initial_scan.is_none())?;
        node.announcers.get(shard.index()).map(Announcer::version)
    }

    /// Queues the repair request of a shard of another node.
    pub(super) fn request(&mut self, peer: Peer, shard: ShardId, repair_request: RepairRequest) {
        let node = self.nodes.get_mut(&peer);
        if let Some(announcer) = node.and_then(|node| node.announcers.get_mut(shard.index())) {
            announcer.catch_up(&repair_request);
        }
        self.requests.insert((peer, shard), repair_request);
    }

    /// Drops the requests and scans of a node that is gone or has restarted.
    pub(super) fn cancel(&mut self, peer: Peer) {
        self.requests.retain(|(requester, _), _| *requester != peer);
        self.scans.retain(|(requester, _), _| *requester != peer);
    }

    /// Drops finished scans that have been idle for [`IDLE_MAX`].
    pub(super) fn expire(&mut self, now: Instant) {
        self.scans
            .retain(|_, scan| scan.next.is_some() || now.since(scan.used_at) < IDLE_MAX);
    }

    /// Sends added and removed filters to the nodes as deltas.
    pub(super) fn announce(
        &mut self,
        changes: &[InterestChange],
        sender: &mut RpcSender<'_>,
        out: &mut Outputs,
    ) {
        self.update_scans(changes);
        for (peer, node) in &mut self.nodes {
            let initial_scan = node.initial_scan;
            // The initial scan will pick up changes ahead of its cursor.
            let is_scanned =
                |change: &&InterestChange| initial_scan.is_none_or(|next| change.place < next);
            for change in changes.iter().filter(is_scanned) {
                for receiver in receivers(change.key, node.announcers.len()) {
                    node.announcers[receiver]
                        .change(change.is_wanted, change.interest_entry.clone());
                }
            }
            for (shard, announcer) in (0..=u8::MAX).map(ShardId).zip(&mut node.announcers) {
                // No deltas during the initial scan: the node will request everything.
                if let Some(delta) = announcer.flush().filter(|_| initial_scan.is_none()) {
                    sender.send_interest(*peer, shard, Content::Delta(delta), out);
                }
            }
        }
    }

    fn update_scans(&mut self, changes: &[InterestChange]) {
        for ((peer, shard), scan) in &mut self.scans {
            let shards = self.nodes.get(peer).map_or(0, |node| node.announcers.len());
            let next = scan.next;
            let is_passed = |change: &&InterestChange| next.is_none_or(|next| change.place < next);
            for change in changes.iter().filter(is_passed) {
                if receivers(change.key, shards).contains(&shard.index()) {
                    scan.filters
                        .change(change.is_wanted, &change.interest_entry);
                }
            }
        }
    }

    /// The least recently used scan, if the table is full.
    fn idlest(&self) -> Option<(Requester, Instant)> {
        let idlest = self.scans.iter().min_by_key(|(_, scan)| scan.used_at);
        let idlest = idlest.map(|(requester, scan)| (*requester, scan.used_at));
        idlest.filter(|_| self.scans.len() >= INTEREST_SCANS_MAX)
    }

    /// When the first request can be answered.
    fn request_due(&self) -> Option<(Requester, Instant)> {
        let has_scan = |requester: &&Requester| self.scans.contains_key(*requester);
        let requester = self.requests.keys().find(has_scan);
        if let Some(requester) = requester {
            return Some((*requester, Instant::ZERO));
        }
        let requester = *self.requests.keys().next()?;
        let due = self.idlest().map_or(Instant::ZERO, |(_, at)| at + IDLE_MAX);
        Some((requester, due))
    }

    /// When [`Self::scan`] has something to do.
    pub(super) fn next_timeout(&self) -> Option<Instant> {
        self.next_step().map(|(_, due)| due)
    }

    fn next_step(&self) -> Option<(Step, Instant)> {
        let mut nodes = self.nodes.iter();
        if let Some((peer, _)) = nodes.find(|(_, node)| node.initial_scan.is_some()) {
            return Some((Step::InitialScan(*peer), Instant::ZERO));
        }
        let mut scans = self.scans.iter();
        if let Some((requester, _)) = scans.find(|(_, scan)| scan.next.is_some()) {
            return Some((Step::RepairScan(*requester), Instant::ZERO));
        }
        let (requester, due) = self.request_due()?;
        Some((Step::Answer(requester), due))
    }

    /// Advances scans and answers requests, visiting a bounded number of filters.
    ///
    /// Announce all changes first: a scan needs those behind its cursor, and a reply must not
    /// overtake a delta.
    pub(super) fn scan(
        &mut self,
        interest: &Interest,
        sender: &mut RpcSender<'_>,
        now: Instant,
        out: &mut Outputs,
    ) {
        let mut visited = 0;
        while visited < SCANNED_FILTERS_MAX
            && let Some((step, _)) = self.next_step().filter(|(_, due)| *due <= now)
        {
            visited += match step {
                Step::InitialScan(peer) => self.advance_initial_scan(peer, interest, sender, out),
                Step::RepairScan(requester) => self.advance_repair_scan(requester, interest, now),
                Step::Answer(requester) => {
                    self.answer(requester, sender, now, out);
                    1
                }
            };
        }
    }

    /// Advances the initial scan for a node. Returns the work done, in filters.
    fn advance_initial_scan(
        &mut self,
        peer: Peer,
        interest: &Interest,
        sender: &mut RpcSender<'_>,
        out: &mut Outputs,
    ) -> usize {
        let mut count = 1;
        let Some(node) = self.nodes.get_mut(&peer) else {
            return count;
        };
        let announcers = &mut node.announcers;
        node.initial_scan = node.initial_scan.and_then(|from| {
            interest.walk(from, |key, interest_entry| {
                count += 1;
                for receiver in receivers(key, announcers.len()) {
                    announcers[receiver].learn(&interest_entry);
                }
            })
        });
        if node.initial_scan.is_none() && interest.announces_marks() {
            // The node may remember a previous stream, which must not cover any position of this one.
            for announcer in announcers {
                announcer.skip_past(self.retired_version);
            }
        }
        if node.initial_scan.is_none() && node.are_digests_pending {
            self.send_digests(peer, sender, out);
        }
        count
    }

    /// Sends each shard of a node its digests, or defers that until the initial scan is done.
    pub(super) fn send_digests(
        &mut self,
        peer: Peer,
        sender: &mut RpcSender<'_>,
        out: &mut Outputs,
    ) {
        let Some(node) = self.nodes.get_mut(&peer) else {
            return;
        };
        node.are_digests_pending = node.initial_scan.is_some();
        if node.are_digests_pending {
            return;
        }
        for (shard, announcer) in (0..=u8::MAX).map(ShardId).zip(&node.announcers) {
            sender.send_interest(peer, shard, Content::Repair(announcer.summary()), out);
        }
    }

    /// Advances the repair scan for a shard. Returns the work done, in filters.
    fn advance_repair_scan(
        &mut self,
        requester: Requester,
        interest: &Interest,
        now: Instant,
    ) -> usize {
        let (peer, shard) = requester;
        let node = self.nodes.get(&peer);
        let shards = node.map_or(0, |node| node.announcers.len());
        let mut count = 1;
        if let Some(scan) = self.scans.get_mut(&requester) {
            scan.used_at = now;
            scan.next = scan.next.and_then(|from| {
                interest.walk(from, |key, interest_entry| {
                    count += 1;
                    if receivers(key, shards).contains(&shard.index()) {
                        scan.filters.take(interest_entry);
                    }
                })
            });
        }
        count
    }

    /// Answers a request from a finished scan, or starts the scan.
    fn answer(
        &mut self,
        requester: Requester,
        sender: &mut RpcSender<'_>,
        now: Instant,
        out: &mut Outputs,
    ) {
        let (peer, shard) = requester;
        let request = self.requests.get(&requester);
        let node = self.nodes.get(&peer);
        let announcer = node.and_then(|node| node.announcers.get(shard.index()));
        let due = request.zip(announcer);
        let due = due.and_then(|(request, announcer)| Some((announcer.due(request)?, announcer)));
        let Some((due, announcer)) = due else {
            // The requester is up to date.
            self.requests.remove(&requester);
            self.scans.remove(&requester);
            return;
        };
        let scan = self.scans.get_mut(&requester);
        let scan = scan.filter(|scan| scan.filters.left() & due != 0);
        let parts = match scan {
            Some(scan) => {
                scan.used_at = now;
                scan.filters.parts(due)
            }
            None if due == 0 => Vec::new(),
            None => {
                if !self.scans.contains_key(&requester)
                    && let Some((idlest, _)) = self.idlest()
                {
                    self.scans.remove(&idlest);
                }
                let chosen = announcer.choose(due, SCAN_FILTERS_MAX);
                let scan = Scan {
                    filters: FilterScan::new(chosen),
                    next: Some(ScanPosition::FIRST),
                    used_at: now,
                };
                self.scans.insert(requester, scan);
                return;
            }
        };
        self.requests.remove(&requester);
        if self
            .scans
            .get(&requester)
            .is_some_and(|scan| scan.filters.left() == 0)
        {
            self.scans.remove(&requester);
        }
        let repair = Repair {
            parts,
            ..announcer.summary()
        };
        sender.send_interest(peer, shard, Content::Repair(repair), out);
    }
}

/// The remote shards that need a filter: its owner, or all if it has no single owner.
fn receivers(key: FilterKey, shards: usize) -> core::ops::Range<usize> {
    match key.owner(shards) {
        None => 0..shards,
        Some(owner) => owner.index()..owner.index() + 1,
    }
}
