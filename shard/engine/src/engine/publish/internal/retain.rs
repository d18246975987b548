//! Retaining the broker's own publishes, which happens before they are routed.

use core::time::Duration;
use std::sync::Arc;

use shard_topics::TopicKey;
use wire_message::Instant;

use super::Ready;
use crate::clients::TimerId;
use crate::engine::Engine;
use crate::interface::{NotRetained, Outputs, Retaining, RingMessage};
use crate::key::InternalKey;
use crate::persistence::Watermarks;
use crate::routing::Request;

/// How long a recovered will waits while its topic is fetched from other nodes.
const FETCH_RETRY: Duration = Duration::from_millis(250);

impl Engine {
    /// Asks the topic's owner to retain an item's message. Returns whether it can be routed now.
    pub(super) fn retain_item(
        &mut self,
        key: InternalKey,
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        let Some(item) = self.internal.items.get(key) else {
            return false;
        };
        let message = Arc::clone(&item.message);
        let retaining = item.will.unwrap_or(Retaining::Internal);
        let owner = TopicKey::new(message.topic(), self.info.seed).owner(self.info.shards);
        let is_written = !message.topic().as_str().starts_with("$SYS/");
        if is_written
            && (self.clients.store.journal().is_congested() || self.rings.is_behind(owner))
        {
            self.internal.blocked.push(Ready::Item(key));
            return false;
        }
        if owner != self.info.shard {
            let id = self.rings.register(Request::StoreItem(key));
            let entry = RingMessage::RetainedStore(id, message, retaining, true);
            self.rings.push(owner, entry, out);
            return false;
        }
        let before = self.clients.store.journal().operations();
        let stored = self.store_retained(&message, retaining, now, out);
        let stored = stored.map(|()| self.clients.waits_since(before));
        self.apply_retain_result(key, stored, now)
    }

    /// Handles the reply of an owner on another shard.
    pub(crate) fn item_stored(
        &mut self,
        key: InternalKey,
        stored: Result<Watermarks, NotRetained>,
        now: Instant,
    ) {
        if self.apply_retain_result(key, stored, now) {
            self.internal.make_ready(key);
        }
    }

    /// Applies the owner's answer; true if the item can be routed now.
    fn apply_retain_result(
        &mut self,
        key: InternalKey,
        stored: Result<Watermarks, NotRetained>,
        now: Instant,
    ) -> bool {
        let waits = match stored {
            Ok(waits) => waits,
            // There is no publisher to reject, so current subscribers still get the message.
            Err(NotRetained::Full | NotRetained::TooLarge) => Watermarks::NONE,
            Err(NotRetained::Fetching) => {
                self.clients
                    .schedule(now + FETCH_RETRY, TimerId::InternalRetry(key));
                return false;
            }
            Err(NotRetained::Superseded) => {
                if let Some(item) = self.internal.finish(key) {
                    let after = match item.once {
                        Some(once) => once.with_dedup_cleanup(
                            item.after,
                            &Watermarks::NONE,
                            &self.clients.store,
                        ),
                        None => item.after,
                    };
                    self.clients.write_after(Watermarks::NONE, after);
                }
                return false;
            }
        };
        if let Some(item) = self.internal.items.get_mut(key) {
            item.stored = true;
            item.waits.join(&waits);
        }
        true
    }
}
