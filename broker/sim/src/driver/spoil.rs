//! Defects in the way of an entry: only in runs that must fail.

use std::sync::Arc;

use shard_engine::{Input, Publish, RequestId, RingMessage, RingReply};
use wire_message::{Message, ShardId};

use super::Driver;
use crate::defect::Defect;
use crate::outside::Outside;
use crate::violation::Checked;

impl Driver {
    /// Puts an entry into a ring, unless the run's defect does something else with it.
    pub(super) fn push_or_spoil(
        &mut self,
        to: ShardId,
        entry: RingMessage,
        outside: &mut Outside,
    ) -> Checked {
        match entry {
            RingMessage::Packets(packets) => {
                let first = packets.messages().next().map(|it| it.to_message().into());
                self.push_or_spoil_messages(to, (packets, RingMessage::Packets), first, outside)
            }
            RingMessage::Publish(publish) => {
                let first = Some(Arc::clone(&publish.message));
                self.push_or_spoil_messages(to, (publish, RingMessage::Publish), first, outside)
            }
            RingMessage::Publishes(all) => {
                let first = all.first().map(|it| Arc::clone(&it.message));
                self.push_or_spoil_messages(to, (all, RingMessage::Publishes), first, outside)
            }
            RingMessage::InterestAdd(request, interested) => {
                let is_early = outside.strikes(Defect::SubackEarly, 1_000);
                self.push(
                    to,
                    RingMessage::InterestAdd(request, interested),
                    None,
                    outside,
                )?;
                if is_early {
                    outside.stats.harmed += 1;
                    self.forged.push((to, request));
                    self.early.push(known(to, request));
                }
                Ok(())
            }
            RingMessage::RetainedStore(request, message, retaining, is_urgent) => {
                if outside.strikes(Defect::RetainedForgotten, 200) {
                    outside.stats.harmed += 1;
                    self.early.push(Input::Answer {
                        from: to,
                        answer: RingReply::Stored(request, 0),
                    });
                    return Ok(());
                }
                self.push(
                    to,
                    RingMessage::RetainedStore(request, message, retaining, is_urgent),
                    None,
                    outside,
                )
            }
            other @ (RingMessage::Handover(_)
            | RingMessage::ExclusiveClaim(..)
            | RingMessage::ExclusiveRelease(..)
            | RingMessage::Barrier(_)
            | RingMessage::GroupBacklog(..)
            | RingMessage::InterestRemove(_)
            | RingMessage::Spooled(_)
            | RingMessage::Rpc(_)
            | RingMessage::NodeBack(_)
            | RingMessage::NodeInterest(_)
            | RingMessage::Presence(_)
            | RingMessage::RouteQuery(..)
            | RingMessage::RetainedQuery(..)
            | RingMessage::Backpressure(_)
            | RingMessage::StoreBehind(_)) => self.push(to, other, None, outside),
        }
    }

    /// What befalls an entry befalls all of its messages, of which `first` is one.
    fn push_or_spoil_messages<T: Clone>(
        &mut self,
        to: ShardId,
        (content, entry): (T, fn(T) -> RingMessage),
        first: Option<Arc<Message>>,
        outside: &mut Outside,
    ) -> Checked {
        if outside.strikes(Defect::EntryDropped, 50) {
            outside.stats.harmed += 1;
            return Ok(());
        }
        self.push(to, entry(content.clone()), None, outside)?;
        if outside.strikes(Defect::EntryDoubled, 50) {
            outside.stats.harmed += 1;
            return self.push(to, entry(content), None, outside);
        }
        if outside.strikes(Defect::EntryPerSubscriber, 50)
            && let Some(message) = first
        {
            outside.stats.harmed += 1;
            // For nobody, so that only the number of entries is wrong.
            let copy = Publish {
                message,
                picks: None,
                taking: None,
                plain: false,
                stored: false,
                urgent: false,
            };
            return self.push(to, RingMessage::Publish(copy), None, outside);
        }
        self.swap_or_leave(to, outside);
        Ok(())
    }

    /// Swaps the last two entries with messages, if the defect strikes.
    fn swap_or_leave(&mut self, to: ShardId, outside: &mut Outside) {
        if outside.strikes(Defect::EntriesSwapped, 300) {
            let is_message = |entry: &RingMessage| {
                matches!(
                    entry,
                    RingMessage::Packets(_) | RingMessage::Publish(_) | RingMessage::Publishes(_)
                )
            };
            let is_swapped = outside.rings.swap_last(self.shard, to, is_message);
            outside.stats.harmed += u64::from(is_swapped);
        }
    }

    /// Whether an answer was given in the owner's place before.
    pub(super) fn is_forged(&mut self, from: ShardId, answer: &RingReply) -> bool {
        let RingReply::Known(request) = answer else {
            return false;
        };
        let place = self
            .forged
            .iter()
            .position(|forged| *forged == (from, *request));
        place.map(|place| self.forged.swap_remove(place)).is_some()
    }
}

const fn known(from: ShardId, request: RequestId) -> Input {
    Input::Answer {
        from,
        answer: RingReply::Known(request),
    }
}
