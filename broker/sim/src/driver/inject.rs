//! Defect injection into inter-shard rings.

use std::sync::Arc;

use shard_engine::{Input, Publish, RequestId, RingMessage, RingReply};
use wire_message::{Message, ShardId};

use super::Driver;
use crate::context::SimContext;
use crate::defect::Defect;
use crate::violation::Checked;

impl Driver {
    /// Pushes a ring entry, subject to the injected defect.
    pub(super) fn push_with_defect(
        &mut self,
        to: ShardId,
        entry: RingMessage,
        context: &mut SimContext,
    ) -> Checked {
        match entry {
            RingMessage::Packets(packets) => {
                let first = packets.messages().next().map(|it| it.to_message().into());
                self.push_messages_with_defect(to, (packets, RingMessage::Packets), first, context)
            }
            RingMessage::Publish(publish) => {
                let first = Some(Arc::clone(&publish.message));
                self.push_messages_with_defect(to, (publish, RingMessage::Publish), first, context)
            }
            RingMessage::Publishes(all) => {
                let first = all.first().map(|it| Arc::clone(&it.message));
                self.push_messages_with_defect(to, (all, RingMessage::Publishes), first, context)
            }
            RingMessage::InterestAdd(request, interested) => {
                let is_early = context.injects(Defect::SubackEarly, 1_000);
                self.push(
                    to,
                    RingMessage::InterestAdd(request, interested),
                    None,
                    context,
                )?;
                if is_early {
                    context.stats.defects_injected += 1;
                    self.forged.push((to, request));
                    self.forged_inputs.push(applied_reply(to, request));
                }
                Ok(())
            }
            RingMessage::RetainedStore(request, message, retaining, is_urgent) => {
                if context.injects(Defect::RetainedLost, 200) {
                    context.stats.defects_injected += 1;
                    self.forged_inputs.push(Input::Answer {
                        from: to,
                        answer: RingReply::Stored(request, 0),
                    });
                    return Ok(());
                }
                self.push(
                    to,
                    RingMessage::RetainedStore(request, message, retaining, is_urgent),
                    None,
                    context,
                )
            }
            other @ (RingMessage::Handover(_)
            | RingMessage::ExclusiveClaim(..)
            | RingMessage::ExclusiveRelease(..)
            | RingMessage::Barrier(_)
            | RingMessage::StoredBarrier(_)
            | RingMessage::StoredBarrierPassed(_)
            | RingMessage::InterestRemove(_)
            | RingMessage::Rpc(_)
            | RingMessage::NodeReconnected(_)
            | RingMessage::NodeInterest(_)
            | RingMessage::Presence(_)
            | RingMessage::RouteQuery(..)
            | RingMessage::RetainedBarrier(_)
            | RingMessage::RetainedBarrierPassed(..)
            | RingMessage::RetainedQuery(..)
            | RingMessage::Backpressure(_)
            | RingMessage::Stream(_)
            | RingMessage::StoreBehind(_)) => self.push(to, other, None, context),
        }
    }

    /// Applies the defect to a whole entry, whose first message is `first`.
    fn push_messages_with_defect<T: Clone>(
        &mut self,
        to: ShardId,
        (payload, entry): (T, fn(T) -> RingMessage),
        first: Option<Arc<Message>>,
        context: &mut SimContext,
    ) -> Checked {
        if context.injects(Defect::EntryDropped, 50) {
            context.stats.defects_injected += 1;
            return Ok(());
        }
        self.push(to, entry(payload.clone()), None, context)?;
        if context.injects(Defect::EntryDuplicated, 50) {
            context.stats.defects_injected += 1;
            return self.push(to, entry(payload), None, context);
        }
        if context.injects(Defect::EntryPerSubscriber, 50)
            && let Some(message) = first
        {
            context.stats.defects_injected += 1;
            // The copy has no recipient, so only the entry count is wrong.
            let copy = Publish {
                message,
                picks: None,
                dedup: None,
                plain: false,
                stored: false,
                urgent: false,
            };
            return self.push(to, RingMessage::Publish(copy), None, context);
        }
        self.maybe_swap_last(to, context);
        Ok(())
    }

    /// Injects [`Defect::EntriesSwapped`].
    fn maybe_swap_last(&mut self, to: ShardId, context: &mut SimContext) {
        if context.injects(Defect::EntriesSwapped, 300) {
            let is_message = |entry: &RingMessage| {
                matches!(
                    entry,
                    RingMessage::Packets(_) | RingMessage::Publish(_) | RingMessage::Publishes(_)
                )
            };
            let is_swapped = context.rings.swap_last(self.shard, to, is_message);
            context.stats.defects_injected += u64::from(is_swapped);
        }
    }

    /// Whether a forged reply already replaced this one.
    pub(super) fn is_forged(&mut self, from: ShardId, answer: &RingReply) -> bool {
        let RingReply::Applied(request) = answer else {
            return false;
        };
        let position = self
            .forged
            .iter()
            .position(|forged| *forged == (from, *request));
        position
            .map(|position| self.forged.swap_remove(position))
            .is_some()
    }
}

const fn applied_reply(from: ShardId, request: RequestId) -> Input {
    Input::Answer {
        from,
        answer: RingReply::Applied(request),
    }
}
