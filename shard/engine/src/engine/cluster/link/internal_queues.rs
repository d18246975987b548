//! Stored queues that belong to no client: the spool (`spool.rs`), and shared messages that await redispatch.

use core::num::NonZeroU64;
use std::sync::Arc;

use store_model::{Enqueue, EntryPlace, Number, Operation, PutSession, Queued};
use wire_message::{ClientId, Message, Qos};

use crate::clients::Clients;
use crate::engine::Engine;

/// The name of those for groups. No client has such an id, \[v5 1.5.4-2\].
const FOR_GROUPS: &str = "\0groups";

/// All entries have it: nothing overtakes anything.
const PRIORITY: u8 = 0;

impl Clients {
    /// Begins a queue; its number.
    pub(super) fn begin_queue(&mut self, name: ClientId, is_arriving: bool) -> Number {
        let session = self.store.journal_mut().take_number();
        self.name_queue(session, name, is_arriving);
        session
    }

    /// Writes the head of a queue. If it `is_arriving`, a start gives what is in it to members of groups (`shared/failover.rs`).
    pub(crate) fn name_queue(&mut self, session: Number, name: ClientId, is_arriving: bool) {
        let head = PutSession {
            session,
            client: name,
            username: None,
            mount: Box::default(),
            expiry_s: u32::MAX,
            detached_at: Some(self.store.clock().at(self.now)),
            epoch: 0,
            is_arriving,
            zone: Box::default(),
            lane: None,
            stays: None,
        };
        self.store.push(Operation::PutSession(Box::new(head)));
    }

    /// Writes a message into such a queue, perhaps for a `group`; where it is, and the batch that has it.
    pub(super) fn put_in_queue(
        &mut self,
        session: Number,
        message: Arc<Message>,
        group: Option<NonZeroU64>,
    ) -> (EntryPlace, u64) {
        let number = self.store.journal_mut().take_number();
        let queued = Queued {
            session,
            priority: PRIORITY,
            qos: Qos::AtLeastOnce,
            retain: false,
            packet_id: None,
            group,
            subscription_ids: Vec::new(),
        };
        let enqueue = Enqueue {
            number,
            message,
            entries: vec![queued],
            receipt: None,
        };
        let batch = self.store.push(Operation::Enqueue(Box::new(enqueue)));
        let place = EntryPlace {
            session,
            priority: PRIORITY,
            number,
            is_shared: false,
        };
        (place, batch.0)
    }
}

impl Engine {
    /// Has another member of a group get a message that no session has, because its member has left. In a cluster it is on the disk
    /// meanwhile, for whoever waits for what this shard has written; whether it is.
    pub(crate) fn redispatch_stored(&mut self, message: Arc<Message>, group: u64) -> bool {
        let is_stored = message.qos() != Qos::AtMostOnce
            && self.cluster.is_joined()
            && self.clients.store.journal().can_write();
        if is_stored && self.cluster.is_replicated() {
            return self.redispatch_replicated(message, group);
        }
        let mut after = Vec::new();
        if is_stored {
            let clients = &mut self.clients;
            let begin = || clients.begin_queue(ClientId::new(FOR_GROUPS), true);
            let queue = *self.cluster.queue_for_groups.get_or_insert_with(begin);
            let (place, _) =
                clients.put_in_queue(queue, Arc::clone(&message), NonZeroU64::new(group));
            after.push(Operation::Remove(place));
        }
        self.redispatch(message, group, after);
        is_stored
    }
}
