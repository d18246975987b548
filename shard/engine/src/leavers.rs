//! Messages that have come to a node which sessions had left, and are passed on to them: see `cluster/debts.rs`.

use std::sync::Arc;

use cluster_link::link::Leavers;
use shard_topics::FilterId;
use wire_message::Instant;

use crate::clients::Clients;
use crate::connection::SessionKey;
use crate::deliver::Delivered;
use crate::engine::Engine;
use crate::output::Outputs;
use crate::parcel::{Parcel, Wish};

impl Engine {
    /// Delivers to the plain subscriptions of those of this shard's sessions that are among `leavers`.
    pub(crate) fn deliver_to_leavers(
        &mut self,
        parcel: &mut Parcel<'_>,
        matches: &[FilterId],
        leavers: Leavers,
        now: Instant,
        out: &mut Outputs,
    ) {
        if self.is_expired(parcel.message(), now) {
            return;
        }
        let may_be_meant = |clients: &Clients, session| {
            let key = clients.session_key(session);
            clients.stays.is_among(key, leavers) || clients.twins.awaits_rest(key)
        };
        for copy in self.copies(parcel.message(), matches, may_be_meant).1 {
            let (key, wish) = (copy.session, copy.wish());
            let is_meant = self.clients.stays.is_among(key, leavers);
            let passed_on = || (wish.delivery(parcel), leavers);
            let twins = &mut self.clients.twins;
            if !twins.puts_behind_rest(key, is_meant, passed_on) && is_meant {
                self.deliver_passed_on((key, leavers.node), &wish, parcel, now, out);
            }
        }
    }

    /// The rest of a session has come from another node, and with it the word when it has left; or it does not come now. What was
    /// passed on meanwhile follows, if it is meant.
    pub(crate) fn take_passed_on(&mut self, key: SessionKey, now: Instant, out: &mut Outputs) {
        for (delivery, leavers) in self.clients.twins.end_rest(key) {
            if self.clients.stays.is_among(key, leavers) {
                let message = Arc::clone(delivery.message());
                let ids: Vec<u32> = delivery.subscription_ids().collect();
                let (wish, mut parcel) = (Wish::of(&delivery, &ids), Parcel::shared(&message, now));
                self.deliver_passed_on((key, leavers.node), &wish, &mut parcel, now, out);
            }
        }
    }

    fn deliver_passed_on(
        &mut self,
        (key, node): (SessionKey, u64),
        wish: &Wish<'_>,
        parcel: &mut Parcel<'_>,
        now: Instant,
        out: &mut Outputs,
    ) {
        if !self.clients.has_had_passed_on(key, parcel, node)
            && self.clients.deliver(key, wish, parcel, now, out) == Delivered::Refused
        {
            self.refused.push(key);
        }
    }
}
