//! Messages sent to a client and not yet acknowledged.

mod adapt;
mod blocked;
mod contents;
mod flight;
mod stage;
#[cfg(test)]
mod tests;

use core::time::Duration;

pub use blocked::{BlockedLimits, StreamReport};
use flight::Flight;
use stage::{Awaited, Stage};
pub use stage::{InflightMetadata, Unacked};
use wire_message::{Instant, Qos};
use wire_mqtt::PacketId;

use crate::Delivery;
use crate::coarse::Coarse;
use crate::limits::WINDOW_BYTES_MAX;
use crate::window::Window;

/// The outcome of an acknowledgement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Acknowledged {
    /// The exchange is complete, freeing its packet ID and window slot. Has the delivery if it was still kept, as at
    /// PUBACK or a failed PUBREC.
    Done(Option<Delivery>),
    /// Answer with PUBREL (0x00).
    SendPubrel,
    /// The packet ID does not await this acknowledgement. If it awaits another, that is a protocol error. Otherwise a
    /// successful PUBREC gets PUBREL 0x92, and the rest is ignored.
    Unknown,
}

/// A packet to send again after a reconnect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resend<'a> {
    /// PUBLISH with DUP set.
    Publish(PacketId, &'a Delivery),
    /// PUBREL.
    Pubrel(PacketId),
}

/// The in-flight window of one client, 16 bytes while empty.
///
/// Holds QoS 1 and 2 deliveries in send order, from PUBLISH to PUBACK or PUBCOMP. Packet IDs cycle through 1 to 65,535,
/// skipping those in use. After a reconnect, all entries are retransmitted in order and within the new
/// window, before any new message. A session that ends with its connection need not keep the messages: see
/// [`Outbound::push_metadata`].
///
/// ```text
/// push ---> Publish QoS 1 ---PUBACK-----------------------------> gone
///      \--> Publish QoS 2 ---PUBREC < 0x80---> Pubrel ---PUBCOMP--> gone
///                         \--PUBREC >= 0x80--------------------> gone
/// ```
#[derive(Debug)]
pub struct Outbound {
    flight: Option<Box<Flight>>,
    next: PacketId,
    window: Window,
    keeps: bool,
}

impl Outbound {
    /// Creates an empty window. `window` is the lesser of the client's Receive Maximum and the configured one, at least
    /// 1.
    #[must_use]
    pub const fn new(window: u16) -> Self {
        Self {
            flight: None,
            next: flight::FIRST,
            window: Window::fixed(window),
            keeps: true,
        }
    }

    /// An empty window that continues this one's packet ID sequence.
    #[must_use]
    pub const fn emptied(&self) -> Self {
        Self {
            flight: None,
            next: self.next,
            window: Window::fixed(1),
            keeps: true,
        }
    }

    /// Restores an in-flight delivery or, for `None`, a packet ID that awaits PUBCOMP. Call it in send order, then call
    /// [`Outbound::resume`].
    pub fn restore(&mut self, id: PacketId, delivery: Option<Delivery>, now: Instant) {
        let stage = delivery.map_or(Stage::RELEASED, Stage::Kept);
        let flight = self.flight.get_or_insert_default();
        flight.restore(id, stage, Coarse::at(now));
    }

    /// The delivery kept for retransmission under this ID, if it awaits PUBACK or PUBREC.
    #[must_use]
    pub fn delivery(&self, id: PacketId) -> Option<&Delivery> {
        self.flight.as_ref()?.stage(id)?.delivery()
    }

    /// Whether the packet id is in use.
    #[must_use]
    pub fn contains(&self, id: PacketId) -> bool {
        self.flight
            .as_ref()
            .is_some_and(|it| it.stage(id).is_some())
    }

    /// Whether `id` has received PUBREC and awaits PUBCOMP.
    #[must_use]
    pub fn is_released(&self, id: PacketId) -> bool {
        let stage = self.flight.as_ref().and_then(|flight| flight.stage(id));
        stage.is_some_and(|stage| stage.awaited() == Awaited::Pubcomp)
    }

    /// Whether in-flight messages are kept for retransmission; true unless changed by [`Outbound::set_keeps`].
    #[must_use]
    pub const fn keeps(&self) -> bool {
        self.keeps
    }

    /// Sets whether further messages may need retransmission.
    pub const fn set_keeps(&mut self, keeps: bool) {
        self.keeps = keeps;
    }

    /// Continues the packet ID sequence after `id`.
    pub fn continue_after(&mut self, id: PacketId) {
        self.next = flight::following(id);
    }

    /// The packet id that the next delivery gets, if that is free.
    #[must_use]
    pub const fn next_id(&self) -> PacketId {
        self.next
    }

    /// Number of packet ids in use.
    #[must_use]
    pub fn len(&self) -> usize {
        self.flight.as_ref().map_or(0, |flight| flight.len())
    }

    /// Whether nothing is in flight.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.flight.is_none()
    }

    /// Whether a new delivery may be sent: the window has room, in messages and in bytes, and nothing waits to be resent.
    ///
    /// # Specification
    ///
    /// \[v5 3.3.4-9\], \[v5 4.9.0-1\], \[v5 4.9.0-2\].
    #[must_use]
    pub fn has_room(&self) -> bool {
        self.flight.as_ref().is_none_or(|flight| {
            flight.waiting() == 0
                && flight.open() < self.window.size()
                && flight.open_bytes() < WINDOW_BYTES_MAX
                // Deliveries to blocked streams leave the window, but keep their packet IDs.
                && flight.len() < usize::from(u16::MAX)
        })
    }

    /// Whether `count` messages that are not kept for retransmission fit into the window.
    #[must_use]
    pub fn has_room_for(&self, count: usize) -> bool {
        let open = self.flight.as_ref().map_or(0, |flight| flight.open());
        self.has_room()
            && open + count <= self.window.size()
            && u16::try_from(self.len() + count).is_ok()
    }

    /// Adds a QoS 1 or 2 delivery that is being sent, and returns its packet ID.
    ///
    /// `None` allocates no ID and indicates a caller error: a full window, or QoS 0.
    ///
    /// # Specification
    ///
    /// \[v5 2.2.1-4\], \[v5 4.3.2-1\], \[v5 4.3.3-1\], \[v311 2.3.1-4\].
    pub fn push(&mut self, delivery: Delivery, now: Instant) -> Option<PacketId> {
        if delivery.qos() == Qos::AtMostOnce {
            return None;
        }
        self.put(Stage::Kept(delivery), now)
    }

    /// Like [`Self::push`], but keeps only metadata, for a message that will never be retransmitted.
    pub fn push_metadata(&mut self, metadata: InflightMetadata, now: Instant) -> Option<PacketId> {
        if metadata.qos == Qos::AtMostOnce {
            return None;
        }
        self.put(Stage::MetadataOnly(Some(metadata)), now)
    }

    fn put(&mut self, stage: Stage, now: Instant) -> Option<PacketId> {
        if !self.has_room() {
            return None;
        }
        let flight = self.flight.get_or_insert_default();
        let id = flight.push(self.next, stage, Coarse::at(now));
        self.next = flight::following(id);
        Some(id)
    }

    /// Handles PUBACK with any reason code.
    ///
    /// # Specification
    ///
    /// \[v5 4.3.2-3\], \[v5 4.4.0-2\].
    pub fn puback(&mut self, id: PacketId) -> Acknowledged {
        self.finish(id, |stage| stage.awaited() == Awaited::Puback)
    }

    /// Handles PUBREC; `refused` means a reason code of 0x80 or above.
    ///
    /// # Specification
    ///
    /// \[v5 4.3.3-3\], \[v5 4.3.3-4\], \[v5 4.4.0-2\].
    pub fn pubrec(&mut self, id: PacketId, refused: bool, now: Instant) -> Acknowledged {
        let stage = self.flight.as_ref().and_then(|flight| flight.stage(id));
        match stage.map(Stage::awaited) {
            Some(Awaited::Pubrec) => {}
            // Repeated, because our PUBREL has not arrived yet.
            Some(Awaited::Pubcomp) => return Acknowledged::SendPubrel,
            Some(Awaited::Puback) | None => return Acknowledged::Unknown,
        }
        if refused {
            return self.finish(id, |_| true);
        }
        if let Some(flight) = &mut self.flight {
            flight.release(id, Coarse::at(now));
        }
        Acknowledged::SendPubrel
    }

    /// Handles PUBCOMP with any reason code.
    ///
    /// # Specification
    ///
    /// \[v5 4.3.3-5\].
    pub fn pubcomp(&mut self, id: PacketId) -> Acknowledged {
        self.finish(id, |stage| stage.awaited() == Awaited::Pubcomp)
    }

    /// Schedules all entries for retransmission after a reconnect, within the new `window`; see
    /// [`Outbound::next_resend`].
    pub fn resume(&mut self, window: u16) {
        self.window = Window::fixed(window);
        if let Some(flight) = &mut self.flight {
            flight.resume();
        }
    }

    /// Whether retransmissions are pending.
    #[must_use]
    pub fn has_resends(&self) -> bool {
        self.flight
            .as_ref()
            .is_some_and(|flight| flight.waiting() > 0)
    }

    /// The next packet to send again after [`Outbound::resume`]; call until it gives `None`, and
    /// again after each acknowledgement.
    ///
    /// The order is that of the first sending. A PUBLISH waits for room in the window, a PUBREL
    /// does not.
    ///
    /// # Specification
    ///
    /// \[v5 4.4.0-1\], \[v311 4.4.0-1\], \[v5 4.3.3-6\], \[v5 4.9.0-3\].
    pub fn next_resend(&mut self, now: Instant) -> Option<Resend<'_>> {
        let window = self.window.size();
        self.flight.as_mut()?.next_resend(window, Coarse::at(now))
    }

    /// The delivery that [`Outbound::next_resend`] would return, if that is a PUBLISH.
    #[must_use]
    pub fn peek_resend(&self) -> Option<&Delivery> {
        self.flight.as_ref()?.peek_resend(self.window.size())
    }

    /// Retransmits, in order, all packets sent at least `interval` ago, and resets their send time. For MQTT 3.x
    /// clients, if retry on a live connection is configured.
    ///
    /// A 5.0 client never gets a packet twice on one connection, \[v5 4.4.0-1\]. What is not kept is
    /// not repeated.
    pub fn retry(&mut self, interval: Duration, now: Instant, mut send: impl FnMut(Resend<'_>)) {
        for (id, entry) in self.flight.iter_mut().flat_map(|flight| flight.iter_mut()) {
            if entry.open
                && entry.sent.elapsed(now) >= interval
                && let Some(resend) = entry.stage.resend(id)
            {
                entry.sent = Coarse::at(now);
                send(resend);
            }
        }
    }

    /// The next deadline for [`Outbound::retry`]; `None` if there is nothing to retransmit.
    #[must_use]
    pub fn next_retry(&self, interval: Duration, now: Instant) -> Option<Instant> {
        let open = self
            .flight
            .iter()
            .flat_map(|flight| flight.iter())
            .filter(|(id, entry)| entry.open && entry.stage.resend(*id).is_some());
        open.map(|(_, entry)| entry.sent.after(interval, now)).min()
    }

    /// Removes the matching QoS 1 deliveries of shared subscriptions, in order, for redispatch after this client disconnects.
    ///
    /// QoS 2 deliveries stay, because only this client may complete them.
    ///
    /// # Specification
    ///
    /// \[v5 4.8.2-4\], \[v5 4.8.2-5\].
    pub fn take_group_deliveries(
        &mut self,
        is_taken: impl Fn(&Delivery) -> bool,
    ) -> Vec<(PacketId, Delivery)> {
        let taken = self.group_deliveries().filter(|(_, it)| is_taken(it));
        let ids: Vec<_> = taken.map(|(id, _)| id).collect();
        ids.into_iter()
            .filter_map(|id| Some((id, self.take(id, |_| true)?.into_delivery()?)))
            .collect()
    }

    /// The QoS 1 deliveries of shared subscriptions, without removing them. [`Outbound::puback`] removes one.
    pub fn group_deliveries(&self) -> impl Iterator<Item = (PacketId, &Delivery)> {
        let sent = self.in_flight();
        let sent = sent.filter_map(|(id, delivery)| Some((id, delivery?)));
        sent.filter(|(_, delivery)| delivery.qos() == Qos::AtLeastOnce && delivery.has_group())
    }

    /// Calls [`Delivery::leave_group`] for the deliveries of a group.
    pub fn leave_group(&mut self, group: u32, hash: u64) {
        for (_, entry) in self.flight.iter_mut().flat_map(|flight| flight.iter_mut()) {
            if let Stage::Kept(delivery) = &mut entry.stage
                && delivery.group() == Some(group)
            {
                delivery.leave_group(hash);
            }
        }
    }

    /// Withdraws a message awaiting retransmission that the client may no longer receive. At QoS 1 this ends the
    /// exchange. At QoS 2 the client may already hold the packet ID, so PUBREL is sent in its place.
    ///
    /// Returns `None`, with no change, if the message is absent or was sent on the current connection.
    pub fn withdraw(&mut self, id: PacketId) -> Option<Delivery> {
        let entry = self.flight.as_mut()?.waiting_mut(id)?;
        if entry.stage.delivery()?.qos() == Qos::ExactlyOnce {
            return core::mem::replace(&mut entry.stage, Stage::RELEASED).into_delivery();
        }
        self.take(id, |_| true)?.into_delivery()
    }

    fn finish(&mut self, id: PacketId, is_expected: impl FnOnce(&Stage) -> bool) -> Acknowledged {
        let stage = self.take(id, is_expected);
        stage.map_or(Acknowledged::Unknown, |stage| {
            Acknowledged::Done(stage.into_delivery())
        })
    }

    fn take(&mut self, id: PacketId, is_expected: impl FnOnce(&Stage) -> bool) -> Option<Stage> {
        let flight = self.flight.as_mut()?;
        let entry = flight.take(id, is_expected)?;
        if flight.len() == 0 {
            self.flight = None;
        }
        Some(entry.stage)
    }
}
