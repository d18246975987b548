//! Creates imported sessions, or merges them into those that their clients have here.

use core::num::NonZeroU64;
use std::collections::BTreeSet;
use std::sync::Arc;

use shard_replication::PartitionId;
use shard_session::{Delivery, SessionExpiry};
use shard_topics::SubscriptionId;
use store_model::{
    EntryKey, ImportedSession, Number, Operation, PutSession, PutSubscription, StoredEntry,
    StoredSession, stream_name,
};
use wire_message::{ClientId, FilterTarget, Instant};
use wire_mqtt::UserProperties;

use crate::engine::Engine;
use crate::engine::events::text_of;
use crate::interface::Outputs;
use crate::key::SessionKey;
use crate::persistence::{ENTRY_BYTES, part_bytes};
use crate::routing::{DeliveryOptions, Envelope};

impl Engine {
    /// Returns the session's number if it is new.
    pub(super) fn import_session(
        &mut self,
        partition: PartitionId,
        imported: ImportedSession,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<Number> {
        if let Some((key, number)) = self.find_stored(&imported.session.client) {
            self.merge_session(key, number, &imported.session, now, out);
            return None;
        }
        let leaders = &mut self.clients.streams.leaders;
        if let Some(index) =
            stream_name(imported.session.client.as_str()).and_then(|name| leaders.find(name))
        {
            // A stream that has never had a message gives way, so that the positions of imported readers stay valid.
            let id = imported.session.stream.as_ref()?.id;
            let session = leaders
                .at(index)
                .filter(|it| it.log.head.next == 0 && it.log.head.id != id)?
                .log
                .number;
            self.clients.store.push(Operation::DropSession { session });
            self.unload_stream(index, out);
        }
        self.revoke_claim(&imported.session.client, out);
        let journal = self.clients.store.journal_mut();
        let number = journal.take_number().in_partition(partition.0);
        for operation in imported.operations(number, journal.numbers_mut(), self.info.clock.at(now))
        {
            journal.push(operation);
        }
        self.load_session(
            &StoredSession {
                number,
                ..imported.session
            },
            now,
            out,
        );
        Some(number)
    }

    /// Appends an entry to its client's queue. It stays in flight only in the session that was just `created`.
    pub(super) fn import_entry(
        &mut self,
        client: &ClientId,
        mut entry: StoredEntry,
        created: Option<Number>,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some((key, number)) = self.find_stored(client) else {
            return;
        };
        let Some(session) = self.clients.sessions.get_mut(key) else {
            return;
        };
        if session.connection.is_some()
            || session
                .disk
                .as_ref()
                .is_some_and(|it| it.asked || it.is_loaded)
        {
            let options = DeliveryOptions {
                qos: entry.queued.qos,
                retain: entry.queued.retain,
                ids: &entry.queued.subscription_ids,
                group: None,
                group_hash: entry.queued.group.map_or(0, NonZeroU64::get),
            };
            if !entry.message.expiry().is_past(now) {
                self.clients.deliver(
                    key,
                    &options,
                    &mut Envelope::shared(&entry.message, now),
                    now,
                    out,
                );
            }
            return;
        }
        let place = EntryKey {
            session: number,
            priority: entry.queued.priority,
            number: self.clients.store.journal_mut().take_number(),
        };
        // The queue of a new session is measured afterwards, like a recovered one.
        if created != Some(number) {
            entry.queued.packet_id = None;
            let (disk, bytes) = (
                session.disk_mut(),
                ENTRY_BYTES + part_bytes(&entry.message, 1),
            );
            disk.added(
                place,
                Delivery::new(
                    Arc::clone(&entry.message),
                    entry.queued.qos,
                    entry.queued.retain,
                ),
            );
            disk.set_waiting(disk.waiting_bytes() + bytes, self.clients.store.quota_mut());
            self.clients.queued += 1;
        }
        for operation in entry.into_operations(number, place.number) {
            self.clients.store.push(operation);
        }
    }

    /// Adds the subscriptions that another replica's older copy of a session has lacked.
    pub(super) fn import_later_copy(
        &mut self,
        other: &StoredSession,
        now: Instant,
        out: &mut Outputs,
    ) {
        if other.number.partition().is_some()
            && let Some((key, number)) = self.find_stored(&other.client)
            && self.clients.sessions.get(key).is_some_and(|it| it.unread)
        {
            self.merge_session(
                key,
                number,
                &StoredSession {
                    detached_at: None,
                    ..other.clone()
                },
                now,
                out,
            );
        }
    }

    fn find_stored(&self, client: &ClientId) -> Option<(SessionKey, Number)> {
        let key = self.clients.find(client.as_str())?;
        Some((key, self.clients.stored(key)?))
    }

    /// The session whose client was connected last keeps its subscriptions. If the imported one was connected when its
    /// node stopped, that is unknown, and both do.
    fn merge_session(
        &mut self,
        key: SessionKey,
        number: Number,
        other: &StoredSession,
        now: Instant,
        out: &mut Outputs,
    ) {
        let detached_at = other.detached_at.map(|at| self.info.clock.instant(at));
        let session = self.clients.sessions.get_mut(key);
        let Some(session) = session.filter(|it| {
            it.connection.is_none() && detached_at.is_none_or(|at| at > it.detached_at)
        }) else {
            return;
        };
        let (index, ids) = (self.router.index(), session.subscriptions.as_slice());
        let mut obsolete: BTreeSet<_> = ids
            .iter()
            .map(|id| text_of(index.target(SubscriptionId::from_bits(*id))))
            .collect();
        if let Some(at) = detached_at {
            (session.detached_at, session.expiry) = (at, SessionExpiry::of(other.expiry_s));
            self.clients
                .store
                .push(Operation::PutSession(Box::new(PutSession {
                    session: number,
                    ..other.head()
                })));
            self.clients.arm_session(key, now);
        }
        let mut updates = Vec::new();
        for one in &other.subscriptions {
            if !obsolete.remove(&*one.filter) || detached_at.is_some() {
                let put = PutSubscription {
                    session: number,
                    filter: one.filter.clone(),
                    subscription: one.subscription,
                };
                self.clients
                    .store
                    .push(Operation::PutSubscription(Box::new(put)));
                self.restore_subscription(key, one, &mut updates);
            }
        }
        self.notify_owners(updates, out);
        for filter in obsolete.iter().filter(|_| detached_at.is_some()) {
            if let Ok(target) = FilterTarget::parse(filter) {
                self.unsubscribe(key, target, UserProperties::default(), out);
            }
        }
    }
}
