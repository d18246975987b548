//! Session state that only a cluster needs, stored separately so that a single node uses no memory
//! for it.

use core::net::SocketAddr;
use core::num::NonZeroU64;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use shard_replication::ClaimNumber;
use shard_session::Will;
use wire_message::{ClientId, PublisherId};

use super::catch_up::CatchUp;
use super::delivery_filter::DeliveryFilter;
use super::{Clients, Session};
use crate::interface::Evacuation;
use crate::key::{ConnectionKey, SessionKey};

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
    /// Whether publishes may have to wait because the shard has been paused.
    is_holding_input: bool,
    /// `Some` while messages for clean sessions wait for the backlogs of an absence.
    catch_up: Option<Box<CatchUp>>,
    /// At most one for each copy that this shard has made.
    ended_wills: VecDeque<EndedWill>,
    /// The address of the listener that has accepted each tunneled connection, unless this node's has the same.
    proxy_addresses: BTreeMap<ConnectionKey, SocketAddr>,
}

/// A will whose copy is yet to be deleted from its partition.
#[derive(Debug)]
pub(crate) struct EndedWill {
    pub(crate) client: ClientId,
    pub(crate) number: NonZeroU64,
    publisher: PublisherId,
}

impl Clients {
    /// Sets whether publishes may have to wait after a pause, which the fast path does not check.
    pub(crate) fn set_holding_input(&mut self, is_holding: bool) {
        if core::mem::replace(&mut self.cluster.is_holding_input, is_holding) != is_holding {
            self.update_fast_path();
        }
    }

    /// Replaces the catch-up, which the fast path would overtake.
    pub(crate) fn replace_catch_up(&mut self, new: Option<Box<CatchUp>>) -> Option<Box<CatchUp>> {
        let old = core::mem::replace(&mut self.cluster.catch_up, new);
        self.update_fast_path();
        old
    }
}

impl ClusterSessions {
    pub(crate) const fn is_holding_input(&self) -> bool {
        self.is_holding_input
    }

    pub(crate) fn catch_up(&self) -> Option<&CatchUp> {
        self.catch_up.as_deref()
    }

    /// Whether a catch-up has messages to deliver, or is over.
    pub(crate) fn is_releasing(&self) -> bool {
        self.catch_up().is_some_and(CatchUp::is_releasing)
    }

    pub(crate) fn catch_up_mut(&mut self) -> Option<&mut CatchUp> {
        self.catch_up.as_deref_mut()
    }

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

    pub(crate) fn proxy_address(&self, key: ConnectionKey) -> Option<SocketAddr> {
        self.proxy_addresses.get(&key).copied()
    }

    pub(crate) fn set_proxy_address(&mut self, key: ConnectionKey, address: SocketAddr) {
        self.proxy_addresses.insert(key, address);
    }

    pub(crate) fn take_proxy_address(&mut self, key: ConnectionKey) -> Option<SocketAddr> {
        self.proxy_addresses.remove(&key)
    }

    /// Notes that a session's will is being published or discarded.
    pub(crate) fn end_will(&mut self, session: &Session, will: &Will) {
        if let Some(number) = will.copy() {
            self.ended_wills.push_back(EndedWill {
                client: session.client.clone(),
                number,
                publisher: session.publisher,
            });
        }
    }

    pub(crate) fn has_ended_wills(&self) -> bool {
        !self.ended_wills.is_empty()
    }

    pub(crate) fn take_ended_will(
        &mut self,
        is_routed: impl Fn(PublisherId) -> bool,
    ) -> Option<EndedWill> {
        self.ended_wills.pop_front_if(|it| is_routed(it.publisher))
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
