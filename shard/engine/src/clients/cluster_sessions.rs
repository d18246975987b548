//! Session state that only a cluster needs, stored separately so that a single node uses no memory
//! for it.

use std::collections::BTreeMap;
use std::sync::Arc;

use shard_replication::ClaimNumber;

use super::delivery_filter::DeliveryFilter;
use crate::interface::Evacuation;
use crate::key::SessionKey;

/// The cluster state of a shard's sessions.
#[derive(Debug, Default)]
pub(crate) struct ClusterSessions {
    /// The number of each clean session's claim to its client ID, by session index.
    claim_numbers: BTreeMap<u32, ClaimNumber>,
    /// `Some`: clients are redirected to other nodes.
    evacuation: Option<Arc<Evacuation>>,
    filter: DeliveryFilter,
    /// Whether the outbox holds messages, which the fast path would overtake.
    has_outbox: bool,
}

impl ClusterSessions {
    /// The number of a clean session's claim, or `None` for a session that runs on its partition's leader.
    pub(crate) fn claim_number(&self, key: SessionKey) -> Option<ClaimNumber> {
        self.claim_numbers.get(&key.index()).copied()
    }

    pub(crate) fn claim_count(&self) -> usize {
        self.claim_numbers.len()
    }

    pub(crate) fn set_claim_number(&mut self, key: SessionKey, claim_number: ClaimNumber) {
        self.claim_numbers.insert(key.index(), claim_number);
    }

    pub(crate) fn take_claim_number(&mut self, key: SessionKey) -> Option<ClaimNumber> {
        self.claim_numbers.remove(&key.index())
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
