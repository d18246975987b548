//! Appends imported entries to the queues of stored sessions.

use core::num::NonZeroU64;
use std::sync::Arc;

use shard_session::Delivery;
use store_model::{EntryKey, Number, StoredEntry};
use wire_message::{ClientId, Instant};

use crate::clients::Clients;
use crate::interface::Outputs;
use crate::key::SessionKey;
use crate::persistence::{ENTRY_BYTES, part_bytes};
use crate::routing::{DeliveryOptions, Envelope};

impl Clients {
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
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        if session.connection.is_some()
            || session
                .disk
                .as_ref()
                .is_some_and(|it| it.is_reading_page || it.is_loaded)
        {
            let options = DeliveryOptions {
                qos: entry.queued.qos,
                retain: entry.queued.retain,
                ids: &entry.queued.subscription_ids,
                group: None,
                group_hash: entry.queued.group.map_or(0, NonZeroU64::get),
            };
            if !entry.message.expiry().is_past(now) {
                self.deliver(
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
            number: self.store.journal_mut().take_number(),
        };
        // The queue of a new session is measured afterwards, like a recovered one.
        if created != Some(number) {
            entry.queued.packet_id = None;
            let tenant = self.store.quota().tenant_of(&session.client);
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
            disk.set_waiting(disk.waiting_bytes() + bytes, self.store.account(tenant));
            self.queued += 1;
        }
        for operation in entry.into_operations(number, place.number) {
            self.store.push(operation);
        }
    }

    pub(super) fn find_stored(&self, client: &ClientId) -> Option<(SessionKey, Number)> {
        let key = self.find(client.as_str())?;
        Some((key, self.sessions.stored(key)?))
    }
}
