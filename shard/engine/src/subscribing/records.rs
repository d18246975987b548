//! The records of subscriptions that exist already: those of a promoted session, and the positions of stream readers.

use shard_topics::{Mark, SessionIndex, Subscription, SubscriptionId};
use store_model::{Number, Operation, PutSubscription, StreamPosition};

use super::{SubscriptionHandler, target};
use crate::clients::to_record;
use crate::interface::Interested;
use crate::key::SessionKey;
use crate::routing::{text_as_indexed, text_of};

impl SubscriptionHandler<'_> {
    /// Stores the subscriptions of a session that has just got its `number`. Returns the old and the new interest of each that
    /// its owners must learn to be persistent.
    pub(crate) fn store_all(
        &mut self,
        key: SessionKey,
        number: Number,
    ) -> Vec<(Interested, Interested)> {
        let mut changes = Vec::new();
        let Some(session) = self.sessions.get_mut(key) else {
            return changes;
        };
        let before = core::mem::replace(&mut session.mark, Mark::Persistent);
        let is_announced = before == Mark::Persistent && number.partition().is_none();
        let ids = session.subscriptions.as_slice().to_vec();
        for id in ids.into_iter().map(SubscriptionId::from_bits) {
            self.store_subscription(key, number, id);
            self.rewrite_position(key, id);
            // The reader of a stream or queue has announced no interest.
            if !is_announced && !self.streams.is_reader(key, id) {
                let new = self.interest(key, id, Mark::Persistent, Some(number));
                changes.push((self.interest(key, id, before, None), new));
            }
        }
        changes
    }

    /// Deletes a subscription's record. With or without `$exclusive/`, a filter names the same subscription, and its record has the
    /// spelling of the SUBSCRIBE.
    pub(crate) fn delete_record(&mut self, key: SessionKey, id: SubscriptionId) {
        if let Some(subscription) = self.router.subscription(id, key) {
            let text = text_as_indexed(self.router.index().target(id), &subscription);
            self.sessions
                .write_unsubscription(self.store, key, text.into());
        }
    }

    fn store_subscription(&mut self, key: SessionKey, session: Number, id: SubscriptionId) {
        let index = SessionIndex(key.index());
        let Some(subscription) = self.router.index().subscription(id, index) else {
            return;
        };
        let state = self.sessions.get(key);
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
        self.store.push(put);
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
            session: self.sessions.stored(key)?,
            filter: text_of(self.router.index().target(id)).into(),
            subscription: store_model::Subscription {
                position: Some(position),
                ..to_record(&self.router.subscription(id, key)?)
            },
        };
        self.store.push(Operation::PutSubscription(Box::new(put)));
        Some(())
    }
}
