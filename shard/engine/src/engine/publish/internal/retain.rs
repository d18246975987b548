//! Retaining the broker's own publishes, which happens before they are routed.

use core::time::Duration;
use std::sync::Arc;

use shard_topics::TopicKey;
use store_model::{Due, Operation};
use wire_message::{Instant, Message, MessageRef, PublisherId};

use super::Ready;
use crate::clients::{TimerId, Timers};
use crate::engine::publish::InternalPublishes;
use crate::interface::{NotRetained, Outputs, Retaining, RingMessage};
use crate::key::InternalKey;
use crate::persistence::{Persistence, Watermarks};
use crate::routing::{Request, Rings};
use crate::settings::ShardInfo;

/// How long a recovered will waits while its topic is fetched from other nodes.
const FETCH_RETRY: Duration = Duration::from_millis(250);

/// The bit that is set in the [`PublisherId`] of every client. The record of a will lacks it once the will has been retained.
const NOT_RETAINED: u64 = 1;

/// The publisher that the record of a retained will names.
const fn mark_retained(publisher: PublisherId) -> PublisherId {
    PublisherId(publisher.0 & !NOT_RETAINED)
}

/// The publisher of a will, and how to retain it, from the publisher that its record names.
pub(in crate::engine::publish) const fn read_mark(
    recorded: PublisherId,
) -> (PublisherId, Retaining) {
    let retaining = if recorded.0 & NOT_RETAINED == 0 {
        Retaining::RetainedWill
    } else {
        Retaining::RecoveredWill
    };
    (PublisherId(recorded.0 | NOT_RETAINED), retaining)
}

/// Runs the retain step of internal publishes.
pub(crate) struct RetainHandler<'a> {
    pub(crate) internal: &'a mut InternalPublishes,
    pub(crate) store: &'a mut Persistence,
    pub(crate) timers: &'a mut Timers,
    pub(crate) rings: &'a mut Rings,
    pub(crate) info: &'a ShardInfo,
}

impl RetainHandler<'_> {
    /// Asks the topic's owner to retain a message. Returns it if this shard must retain it now.
    pub(super) fn request(
        &mut self,
        key: InternalKey,

        out: &mut Outputs,
    ) -> Option<(Arc<Message>, Retaining)> {
        let item = self.internal.items.get(key)?;
        let message = Arc::clone(&item.message);
        let retaining = item.will.unwrap_or(Retaining::Internal);
        let owner = TopicKey::new(message.topic(), self.info.seed).owner(self.info.shards);
        let is_written = !message.topic().as_str().starts_with("$SYS/");
        let is_new = item
            .job
            .as_ref()
            .is_some_and(|job| job.is_new() && !message.payload().is_empty());
        if is_written && (self.store.journal().holds(is_new) || self.rings.is_behind(owner)) {
            self.internal.blocked.push(Ready::Item(key));
            return None;
        }
        if owner != self.info.shard {
            let id = self.rings.register(Request::StoreItem(key));
            let entry = RingMessage::RetainedStore(id, message, retaining, true);
            self.rings.push(owner, entry, out);
            return None;
        }
        Some((message, retaining))
    }

    /// Handles the reply of an owner on another shard.
    pub(crate) fn handle_reply(
        &mut self,
        key: InternalKey,
        stored: Result<Watermarks, NotRetained>,
        now: Instant,
    ) {
        if self.apply_result(key, stored, now) {
            self.internal.make_ready(key);
        }
    }

    /// Applies the owner's answer; true if the item can be routed now.
    pub(super) fn apply_result(
        &mut self,
        key: InternalKey,
        stored: Result<Watermarks, NotRetained>,
        now: Instant,
    ) -> bool {
        let waits = match stored {
            Ok(waits) => {
                self.note_will_retained(key, &waits);
                waits
            }
            // There is no publisher to reject, so current subscribers still get the message.
            Err(
                NotRetained::Full
                | NotRetained::Memory
                | NotRetained::TenantFull
                | NotRetained::TooLarge,
            ) => Watermarks::NONE,
            Err(NotRetained::Fetching) => {
                self.timers
                    .schedule(now + FETCH_RETRY, TimerId::InternalRetry(key));
                return false;
            }
            Err(NotRetained::Superseded) => {
                if let Some(item) = self.internal.finish(key) {
                    let after = match item.dedup {
                        Some(dedup) => {
                            dedup.with_dedup_cleanup(item.after, &Watermarks::NONE, self.store)
                        }
                        None => item.after,
                    };
                    self.store.write_after(Watermarks::NONE, after);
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

    /// Marks the record of a recovered will once its retained copy is durable. In a cluster, its deliveries can take long, and
    /// after another restart it would replace what its client has retained elsewhere meanwhile.
    fn note_will_retained(&mut self, key: InternalKey, waits: &Watermarks) {
        if let Some(item) = self.internal.items.get(key)
            && item.will == Some(Retaining::RecoveredWill)
            && self.info.versions.is_in_cluster()
            && let [
                Operation::DropDelayed {
                    due: due @ Due::OnRestart,
                    number,
                },
            ] = item.after[..]
        {
            let marked = MessageRef {
                publisher: mark_retained(item.message.publisher()),
                ..(*item.message).as_ref()
            };
            let message = Arc::new(marked.to_message());
            // The deletion of the record waits for at least as much, so it comes later.
            let waits = waits.clone().without(self.info.shard);
            let rewrite = Operation::Delay {
                number,
                due,
                message,
            };
            self.store.write_after(waits, vec![rewrite]);
        }
    }
}
