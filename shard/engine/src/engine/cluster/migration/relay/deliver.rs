//! Delivery of relayed messages to the migrated sessions that they are for: see `relay.rs`.

use std::sync::Arc;

use cluster_link::link::Leavers;
use shard_topics::FilterId;
use wire_message::Instant;

use crate::clients::{Clients, Delivered};
use crate::engine::Engine;
use crate::interface::Outputs;
use crate::key::SessionKey;
use crate::routing::{DeliveryOptions, Envelope};

impl Engine {
    /// Delivers to the plain subscriptions of those of this shard's sessions that are among `leavers`.
    pub(crate) fn deliver_relayed(
        &mut self,
        envelope: &mut Envelope<'_>,
        matches: &[FilterId],
        leavers: Leavers,
        now: Instant,
        out: &mut Outputs,
    ) {
        if self.is_expired(envelope.message(), now) {
            return;
        }
        let may_be_meant = |clients: &Clients, session| {
            let key = clients.session_key(session);
            clients.cluster.residencies().is_among(key, leavers)
                || clients.cluster.dedup().awaits_rest(key)
        };
        for copy in self.copies(envelope.message(), matches, may_be_meant).1 {
            let (key, options) = (copy.session, copy.options());
            let is_meant = self.clients.cluster.residencies().is_among(key, leavers);
            let passed_on = || (options.delivery(envelope), leavers);
            let dedup = self.clients.cluster.dedup_mut();
            if !dedup.puts_behind_rest(key, is_meant, passed_on) && is_meant {
                self.deliver_passed_on((key, leavers.node), &options, envelope, now, out);
            }
        }
    }

    /// The rest of a session has come from another node, and with it the word when it has left; or it does not come now. What was
    /// passed on meanwhile follows, if it is meant.
    pub(crate) fn take_passed_on(&mut self, key: SessionKey, now: Instant, out: &mut Outputs) {
        for (delivery, leavers) in self.clients.cluster.dedup_mut().end_rest(key) {
            if self.clients.cluster.residencies().is_among(key, leavers) {
                let message = Arc::clone(delivery.message());
                let ids: Vec<u32> = delivery.subscription_ids().collect();
                let (options, mut envelope) = (
                    DeliveryOptions::of(&delivery, &ids),
                    Envelope::shared(&message, now),
                );
                self.deliver_passed_on((key, leavers.node), &options, &mut envelope, now, out);
            }
        }
    }

    fn deliver_passed_on(
        &mut self,
        (key, node): (SessionKey, u64),
        options: &DeliveryOptions<'_>,
        envelope: &mut Envelope<'_>,
        now: Instant,
        out: &mut Outputs,
    ) {
        if !self.clients.has_had_passed_on(key, envelope, node)
            && self.clients.deliver(key, options, envelope, now, out) == Delivered::Refused
        {
            self.refused.push(key);
        }
    }
}
