//! Storing a message that reaches a shard just after its last member has disconnected.
//!
//! The sender acknowledges the message, or deletes its own copy, once this shard's writes are durable. The message must
//! therefore be on the disk while it is redispatched.

use std::sync::Arc;

use store_model::Operation;
use wire_message::{Message, Qos};

use super::{BacklogHandler, STEPS_MAX};
use crate::routing::DeliveryOptions;

impl BacklogHandler<'_> {
    /// Writes the message to an offline member's queue as an entry that is already moving, so that no queue limit applies.
    /// Returns the removal of that entry, or `None` if no member here can store it.
    pub(crate) fn store_in_transit(
        &mut self,
        message: &Arc<Message>,
        group_hash: u64,
    ) -> Option<Vec<Operation>> {
        let (index, clients) = (self.router.index(), &mut *self.clients);
        let id = index.group_by_hash(group_hash)?;
        let mut members = index.group(id).members().iter().take(STEPS_MAX);
        let (key, session, subscription) = members.find_map(|member| {
            let (key, _) = clients.sessions.at(member.session.0)?;
            let may_receive = member.subscription.qos != Qos::AtMostOnce
                && !clients.is_filtered_out(key, message.topic());
            may_receive.then_some((key, clients.stored(key)?, member.subscription))
        })?;
        let ids = subscription.identifier.map(Into::into);
        let options = DeliveryOptions {
            ids: ids.as_slice(),
            group_hash,
            ..clients.options_of(subscription, &(**message).as_ref())
        };
        let record = clients.next_record(message.topic());
        clients.write_entry(session, record, &options, None, message);
        let removal = clients.begin_entry_move(key, session, Some(record), None);
        self.hold(key, id);
        Some(removal)
    }
}
