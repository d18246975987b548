//! The connections whose will had no confirmed copy while their shard was absent.
//!
//! Only that copy tells a leader for good that the client is back, so it may have published the will of an earlier connection.

use std::collections::BTreeMap;

use cluster_link::link::QueuePosition;
use shard_replication::{Claim, ClaimNumber};

use super::update::{WillId, WillUpdate};
use crate::engine::cluster::replicated::producer::Producer;

/// At most one for each client that was connected during an absence.
#[derive(Debug, Default)]
pub(crate) struct LateCopies {
    /// By the hash of the client ID.
    claims: BTreeMap<u64, ClaimNumber>,
    /// The producer's messages before this one have been examined.
    examined: QueuePosition,
}

impl LateCopies {
    pub(super) fn insert(&mut self, id: WillId) {
        self.claims.insert(id.client, ClaimNumber(id.number));
    }

    /// Records the copies that are unconfirmed at the end of an absence.
    pub(super) fn insert_unconfirmed(&mut self, producer: &Producer) {
        for message in producer.will_updates_from(&mut self.examined) {
            if let Some(WillUpdate::Copy(id, ..)) = WillUpdate::decode(message) {
                self.claims.insert(id.client, ClaimNumber(id.number));
            }
        }
    }

    /// Takes the claim of one such connection, which may have ended.
    pub(crate) fn pop(&mut self) -> Option<Claim> {
        let (client, number) = self.claims.pop_first()?;
        Some(Claim { client, number })
    }
}
