//! Read-only views of the in-flight window.

use core::time::Duration;

use wire_message::Instant;
use wire_mqtt::PacketId;

use super::{Outbound, Untaken};
use crate::Delivery;

impl Outbound {
    /// How many more deliveries the window takes, unless their size fills it first.
    #[must_use]
    pub fn room(&self) -> usize {
        if !self.has_room() {
            return 0;
        }
        usize::from(self.window) - self.flight.as_ref().map_or(0, |flight| flight.open())
    }

    /// The messages awaiting PUBACK or PUBREC, in order. They are lost if the session ends now.
    pub fn untaken(&self) -> impl Iterator<Item = Untaken<'_>> {
        let flight = self.flight.iter().flat_map(|flight| flight.iter());
        flight.filter_map(|(_, entry)| entry.stage.untaken())
    }

    /// The oldest unacknowledged message and the time since it was sent, rounded down by up to 34 ms. The time is
    /// `None` if it was not sent on this connection.
    #[must_use]
    pub fn oldest_untaken(&self, now: Instant) -> Option<(Untaken<'_>, Option<Duration>)> {
        let mut flight = self.flight.iter().flat_map(|flight| flight.iter());
        flight.find_map(|(_, entry)| entry.untaken(now))
    }

    /// Like [`Self::oldest_untaken`], for the message with this ID.
    #[must_use]
    pub fn untaken_under(
        &self,
        id: PacketId,
        now: Instant,
    ) -> Option<(Untaken<'_>, Option<Duration>)> {
        self.flight.as_ref()?.entry(id)?.untaken(now)
    }

    /// The unacknowledged deliveries that are kept for retransmission.
    pub fn deliveries(&self) -> impl Iterator<Item = &Delivery> {
        self.untaken().filter_map(|untaken| match untaken {
            Untaken::Kept(delivery) => Some(delivery),
            Untaken::Seen(_) => None,
        })
    }

    /// The retransmittable packet IDs, oldest first, each with its delivery, or `None` for PUBREL.
    pub fn in_flight(&self) -> impl Iterator<Item = (PacketId, Option<&Delivery>)> {
        let flight = self.flight.iter().flat_map(|flight| flight.iter());
        let kept = flight.filter(|(id, entry)| entry.stage.resend(*id).is_some());
        kept.map(|(id, entry)| (id, entry.stage.delivery()))
    }
}
