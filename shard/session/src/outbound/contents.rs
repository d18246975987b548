//! Read-only views of the in-flight window.

use core::time::Duration;

use wire_message::Instant;
use wire_mqtt::PacketId;

use super::{Outbound, Unacked};
use crate::Delivery;

impl Outbound {
    /// How many more deliveries the window takes, unless their size fills it first.
    #[must_use]
    pub fn room(&self) -> usize {
        if !self.has_room() {
            return 0;
        }
        self.window.size() - self.flight.as_ref().map_or(0, |flight| flight.open())
    }

    /// The messages awaiting PUBACK or PUBREC, in order. They are lost if the session ends now.
    pub fn unacked(&self) -> impl Iterator<Item = Unacked<'_>> {
        let flight = self.flight.iter().flat_map(|flight| flight.iter());
        flight.filter_map(|(_, entry)| entry.stage.unacked())
    }

    /// The oldest unacknowledged message and the time since it was sent, rounded down by up to 34 ms. The time is
    /// `None` if it was not sent on this connection.
    #[must_use]
    pub fn oldest_unacked(&self, now: Instant) -> Option<(Unacked<'_>, Option<Duration>)> {
        let mut flight = self.flight.iter().flat_map(|flight| flight.iter());
        flight.find_map(|(_, entry)| entry.unacked(now))
    }

    /// Like [`Self::oldest_unacked`], for the message with this ID.
    #[must_use]
    pub fn unacked_by_id(
        &self,
        id: PacketId,
        now: Instant,
    ) -> Option<(Unacked<'_>, Option<Duration>)> {
        self.flight.as_ref()?.entry(id)?.unacked(now)
    }

    /// The unacknowledged deliveries that are kept for retransmission.
    pub fn deliveries(&self) -> impl Iterator<Item = &Delivery> {
        self.unacked().filter_map(|unacked| match unacked {
            Unacked::Kept(delivery) => Some(delivery),
            Unacked::Metadata(_) => None,
        })
    }

    /// The retransmittable packet IDs, oldest first, each with its delivery, or `None` for PUBREL.
    pub fn in_flight(&self) -> impl Iterator<Item = (PacketId, Option<&Delivery>)> {
        let flight = self.flight.iter().flat_map(|flight| flight.iter());
        let kept = flight.filter(|(id, entry)| entry.stage.resend(*id).is_some());
        kept.map(|(id, entry)| (id, entry.stage.delivery()))
    }
}
