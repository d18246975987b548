//! Storing the subscriptions of a session that is promoted to a stored one.

use shard_topics::{Mark, Presence, SessionIndex, Subscription, SubscriptionId};
use store_model::{Number, Operation, PutSubscription};
use wire_message::Instant;

use super::{Progress, target};
use crate::clients::{Wait, to_record};
use crate::engine::Engine;
use crate::engine::events::text_as_indexed;
use crate::interface::{Interested, Outputs};
use crate::key::{ConnectionKey, SessionKey};
use crate::routing::Request;

impl Engine {
    /// Stores a session's subscriptions and marks them as persistent at their owners. Returns true
    /// if the connection is parked until all owners confirm.
    pub(crate) fn store_subscriptions(
        &mut self,
        connection: ConnectionKey,
        session: SessionKey,
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        let (Some(number), Some(state)) = (
            self.clients.stored(session),
            self.clients.sessions.get_mut(session),
        ) else {
            return false;
        };
        let before = core::mem::replace(&mut state.mark, Mark::Persistent);
        let ids = state.subscriptions.as_slice().to_vec();
        let key = self.subscribing.insert(Progress {
            connection,
            session,
            packet_id: None,
            items: Vec::new(),
            started: 0,
            awaited: 1,
            skips_barrier: false,
            needs_stored_barrier: false,
        });
        for id in ids.into_iter().map(SubscriptionId::from_bits) {
            self.store_subscription(session, number, id);
            self.rewrite_position(session, id);
            if id.group().is_some() || before == Mark::Persistent {
                // For group members, owners track only presence.
                continue;
            }
            let target = self.router.index().target(id);
            let [old, new] = [before, Mark::Persistent]
                .map(|mark| Interested::new(target, mark, Presence::Offline));
            let awaited = self
                .interest_handler()
                .announce(&new, Request::Interest(key), out);
            self.interest_handler().withdraw(&old, out);
            if let Some(progress) = self.subscribing.get_mut(key) {
                progress.awaited += awaited;
            }
        }
        // Release the initial count, which prevented completion before all requests were sent.
        self.handle_subscribe_reply(key, now, out);
        let waits = self.subscribing.contains(key);
        if waits {
            self.clients.park(connection, Wait::Subscribed);
        }
        waits
    }

    fn store_subscription(&mut self, key: SessionKey, session: Number, id: SubscriptionId) {
        let index = SessionIndex(key.index());
        let Some(subscription) = self.router.index().subscription(id, index) else {
            return;
        };
        let state = self.clients.sessions.get(key);
        let put = PutSubscription {
            session,
            filter: text_as_indexed(self.router.index().target(id), &subscription).into(),
            subscription: store_model::Subscription {
                owes_retained: state.is_some_and(|it| it.owes_retained(id)),
                ..to_record(&subscription)
            },
        };
        let subscription = Subscription {
            persistent: true,
            ..subscription
        };
        let group = id.group();
        let is_online = group.is_some_and(|group| {
            let mut members = self.router.index().group(group).members().iter();
            members.any(|member| member.session == index && member.online)
        });
        let filters = self.router.index_mut();
        filters.subscribe(target(&put.filter), index, subscription);
        if let Some(group) = group {
            let group = self.router.index_mut().group_mut(group);
            group.set_online(index, is_online);
        }

        let put = Operation::PutSubscription(Box::new(put));
        self.clients.store.push(put);
    }
}
