//! Registration of an imported session's subscriptions, and the wait until all nodes know them.

use cluster_link::link::Part;
use store_model::StoredSession;
use wire_message::{Instant, ShardId};

use super::{Import, ImportNeeds};
use crate::engine::Engine;
use crate::engine::cluster::barrier::AfterBarrier;
use crate::engine::cluster::migration::Stage;
use crate::engine::storage::Restored;
use crate::interface::{Outputs, RingMessage};
use crate::limits::TAIL_NUMBERS;
use crate::routing::Request;

impl Engine {
    /// The session gets messages of its own from here on. It goes on when all nodes know.
    pub(super) fn subscribe_import(&mut self, client: u64, now: Instant, out: &mut Outputs) {
        let reserved = self.clients.store.journal_mut().reserve(TAIL_NUMBERS);
        let Some(one) = self.migration_of(client) else {
            return;
        };
        let Stage::Arriving(import) = &mut one.stage else {
            return;
        };
        import.is_entered = true;
        import.reserved = Some((reserved, TAIL_NUMBERS));
        let stored = StoredSession {
            stays: Some(import.past.so_far()),
            ..import.session.clone()
        };
        let (key, told) = self.insert_restored_session(&stored, now);
        self.clients.cluster.dedup_mut().begin_aside(key);
        let shards = if stored.subscriptions.is_empty() {
            0
        } else {
            self.info.shards
        };
        if let Some(one) = self.migration_of(client)
            && let Stage::Arriving(import) = &mut one.stage
        {
            import.wants = ImportNeeds::Known(1 + told.len() + shards);
        }
        let request = Request::Arrival(client, stored.epoch);
        self.notify_owners(told, request, out);
        // Owners answer this when all nodes know what they were just told.
        for shard in (0..=u8::MAX).map(ShardId).take(shards) {
            let id = self.rings.register(request);
            if shard == self.info.shard {
                self.barrier(AfterBarrier::Known(shard, id), now, out);
            } else {
                self.rings.push(shard, RingMessage::Barrier(id), out);
            }
        }
        self.import_known(client, stored.epoch, now, out);
    }

    /// Tells the owners of filters on other shards what a session wants.
    pub(crate) fn notify_owners(
        &mut self,
        told: Vec<(ShardId, Restored)>,
        request: Request,
        out: &mut Outputs,
    ) {
        for (owner, restored) in told {
            let id = self.rings.register(request);
            let entry = match restored {
                Restored::Claim(filter, session) => {
                    RingMessage::ExclusiveClaim(id, Box::new(filter), session)
                }
                Restored::Interest(interested) => {
                    RingMessage::InterestAdd(id, Box::new(interested))
                }
            };
            self.rings.push(owner, entry, out);
        }
    }

    /// One of the answers has come that the subscriptions are known of the session that came by the claim `epoch`.
    pub(crate) fn import_known(
        &mut self,
        client: u64,
        epoch: u64,
        now: Instant,
        out: &mut Outputs,
    ) {
        let wall = self.info.clock.at(now);
        let Some(import) = self.import_in(client, epoch) else {
            // Its client was not kept waiting for that.
            self.rest_known(client, epoch, now, out);
            return;
        };
        let ImportNeeds::Known(awaited) = &mut import.wants else {
            return;
        };
        *awaited = awaited.saturating_sub(1);
        if *awaited > 0 {
            return;
        }
        let (from, after) = (import.next, None);
        import.wants = ImportNeeds::Piece(Part::Tail { from, after });
        import.past.know(wall);
        let stays = import.past.so_far();
        if let Some(key) = self.clients.find_hashed(client) {
            self.clients.cluster.residencies_mut().put(key, stays);
        }
        self.drive_migration(client, now, out);
    }

    /// The arrival by the claim `epoch`, if it waits for its subscriptions to be known.
    fn import_in(&mut self, client: u64, epoch: u64) -> Option<&mut Import> {
        let Stage::Arriving(import) = &mut self.migration_of(client)?.stage else {
            return None;
        };
        let is_meant =
            import.session.epoch == epoch && matches!(import.wants, ImportNeeds::Known(_));
        is_meant.then_some(import)
    }
}
