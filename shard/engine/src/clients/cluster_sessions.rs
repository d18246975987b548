//! Session state that only a cluster needs, stored separately so that a single node uses no memory
//! for it.

use std::collections::BTreeMap;
use std::sync::Arc;

use shard_session::Lane;
use store_model::Number;

use super::dedup::MergeDedup;
use super::delivery_filter::DeliveryFilter;
use super::residency::Residencies;
use crate::interface::Evacuation;
use crate::key::SessionKey;

/// The cluster state of a shard's sessions.
#[derive(Debug, Default)]
pub(crate) struct ClusterSessions {
    /// The epochs of the claims by which this node owns its sessions, by session index.
    epochs: BTreeMap<u32, u64>,
    /// The highest deduplication key among each client's completed QoS 2 exchanges.
    closed: BTreeMap<SessionKey, Number>,
    /// The packet id ranges of stored sessions, where they don't follow from the session's number.
    lanes: BTreeMap<SessionKey, Lane>,
    residencies: Residencies,
    dedup: MergeDedup,
    /// `Some`: clients are redirected to other nodes.
    evacuation: Option<Arc<Evacuation>>,
    filter: DeliveryFilter,
    /// Whether the outbox holds messages, which the fast paths would overtake.
    has_outbox: bool,
}

impl ClusterSessions {
    /// The epoch of the claim by which this node owns a session; 0: none.
    pub(crate) fn epoch(&self, key: SessionKey) -> u64 {
        self.epochs.get(&key.index()).copied().unwrap_or(0)
    }

    pub(crate) fn set_epoch(&mut self, key: SessionKey, epoch: u64) {
        self.epochs.insert(key.index(), epoch);
    }

    pub(crate) fn take_epoch(&mut self, key: SessionKey) -> Option<u64> {
        self.epochs.remove(&key.index())
    }

    /// The highest deduplication key among the client's completed QoS 2 exchanges.
    pub(crate) fn closed(&self, key: SessionKey) -> Option<Number> {
        self.closed.get(&key).copied()
    }

    /// Records a completed QoS 2 exchange; whether its key is the highest so far.
    pub(crate) fn close(&mut self, key: SessionKey, number: Number) -> bool {
        let closed = self.closed.entry(key).or_default();
        number > core::mem::replace(closed, number.max(*closed))
    }

    /// The session's packet id range, unless it follows from its number.
    pub(crate) fn lane(&self, key: SessionKey) -> Option<Lane> {
        self.lanes.get(&key).copied()
    }

    pub(crate) fn set_lane(&mut self, key: SessionKey, lane: Lane) {
        self.lanes.insert(key, lane);
    }

    /// Forgets a session that has ended, and returns the epoch of the claim to release.
    pub(crate) fn end(&mut self, key: SessionKey) -> Option<u64> {
        self.closed.remove(&key);
        self.lanes.remove(&key);
        self.residencies.end(key);
        self.take_epoch(key)
    }

    pub(crate) const fn residencies(&self) -> &Residencies {
        &self.residencies
    }

    pub(crate) const fn residencies_mut(&mut self) -> &mut Residencies {
        &mut self.residencies
    }

    pub(crate) const fn dedup(&self) -> &MergeDedup {
        &self.dedup
    }

    pub(crate) const fn dedup_mut(&mut self) -> &mut MergeDedup {
        &mut self.dedup
    }

    pub(crate) fn evacuation(&self) -> Option<Arc<Evacuation>> {
        self.evacuation.clone()
    }

    pub(crate) fn set_evacuation(&mut self, evacuation: Option<Arc<Evacuation>>) {
        self.evacuation = evacuation;
    }

    pub(crate) const fn filter_mut(&mut self) -> &mut DeliveryFilter {
        &mut self.filter
    }

    pub(crate) const fn has_outbox(&self) -> bool {
        self.has_outbox
    }

    pub(crate) const fn set_has_outbox(&mut self, has_outbox: bool) {
        self.has_outbox = has_outbox;
    }
}
