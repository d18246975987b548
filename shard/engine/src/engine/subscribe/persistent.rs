//! Storing the subscriptions of a promoted session, and the positions of stream readers.

use shard_topics::{SessionIndex, Subscription, SubscriptionId};
use store_model::{Number, Operation, PutSubscription, StreamPosition};

use super::target;
use crate::clients::{Clients, to_record};
use crate::key::SessionKey;
use crate::routing::Router;
use crate::routing::{text_as_indexed, text_of};

/// Rewrites the stored records of existing subscriptions.
pub(crate) struct RecordHandler<'a> {
    pub(crate) clients: &'a mut Clients,
    pub(crate) streams: &'a crate::streams::Streams,
    pub(crate) router: &'a mut Router,
}

impl RecordHandler<'_> {
    pub(super) fn store_subscription(
        &mut self,
        key: SessionKey,
        session: Number,
        id: SubscriptionId,
    ) {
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
        let filters = self.router.index_mut();
        filters.subscribe(target(&put.filter), index, subscription);
        let put = Operation::PutSubscription(Box::new(put));
        self.clients.store.push(put);
    }

    /// Rewrites a subscription's record to include its stream position, if it has one.
    pub(crate) fn rewrite_position(&mut self, key: SessionKey, id: SubscriptionId) {
        if let Some(position) = self.streams.position(key, id) {
            self.write_position(key, id, position);
        }
    }

    pub(crate) fn write_position(
        &mut self,
        key: SessionKey,
        id: SubscriptionId,
        position: StreamPosition,
    ) -> Option<()> {
        let put = PutSubscription {
            session: self.clients.sessions.stored(key)?,
            filter: text_of(self.router.index().target(id)).into(),
            subscription: store_model::Subscription {
                position: Some(position),
                ..to_record(&self.router.subscription(id, key)?)
            },
        };
        self.clients
            .store
            .push(Operation::PutSubscription(Box::new(put)));
        Some(())
    }
}
