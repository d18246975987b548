//! Outgoing in-flight QoS 1 and 2 messages.
//!
//! Payloads are not stored, because they can be rebuilt from sequence number and timestamps.

use std::collections::VecDeque;

use wire_message::Instant;
use wire_mqtt::PacketId;

/// Lowest packet id for PUBLISH. Id 1 is reserved for the connection's single SUBSCRIBE.
pub(crate) const FIRST: u16 = 2;

/// Lowest packet id for the stream of a client that also publishes responses or birth messages.
pub(crate) const UPPER_HALF: u16 = 0x8000;

/// The in-flight messages of one publisher, oldest first.
#[derive(Debug)]
pub(crate) struct Inflight {
    sent: VecDeque<Sent>,
    first_id: u16,
    next_id: u16,
    /// Number of unacknowledged messages.
    open: u16,
}

/// An in-flight message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Sent {
    pub(crate) sequence: u32,
    packet_id: u16,
    pub(crate) waits_for: WaitsFor,
    /// Whether its PUBREL was retransmitted after a reconnect.
    pub(crate) is_pubrel_repeated: bool,
    pub(crate) intended: Instant,
    pub(crate) at: Instant,
}

/// The acknowledgement expected next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WaitsFor {
    Puback,
    Pubrec,
    Pubcomp,
    /// Complete, but still queued behind older messages.
    Nothing,
}

impl Sent {
    pub(crate) fn packet_id(&self) -> PacketId {
        PacketId::new(self.packet_id).expect("packet ids begin above zero")
    }
}

impl Inflight {
    /// Uses the packet ids from `first_id` up.
    pub(crate) const fn new(first_id: u16) -> Self {
        Self {
            sent: VecDeque::new(),
            first_id,
            next_id: first_id,
            open: 0,
        }
    }

    /// Number of usable packet ids.
    const fn ids(&self) -> u16 {
        u16::MAX - self.first_id + 1
    }

    /// Number of unacknowledged messages.
    pub(crate) fn open(&self) -> u16 {
        self.open
    }

    /// Whether `receive_maximum` and the free packet ids allow another message.
    pub(crate) fn has_room(&self, receive_maximum: u16) -> bool {
        self.room(receive_maximum) > 0
    }

    /// How many more messages `receive_maximum` and the free packet ids allow.
    pub(crate) fn room(&self, receive_maximum: u16) -> u32 {
        let known = u32::try_from(self.sent.len()).unwrap_or(u32::MAX);
        let ids = u32::from(self.ids()).saturating_sub(known);
        ids.min(receive_maximum.saturating_sub(self.open).into())
    }

    /// Registers an in-flight message and allocates its packet id.
    pub(crate) fn push(
        &mut self,
        sequence: u32,
        waits_for: WaitsFor,
        intended: Instant,
        at: Instant,
    ) -> PacketId {
        let packet_id = self.next_id;
        self.next_id = if packet_id == u16::MAX {
            self.first_id
        } else {
            packet_id + 1
        };
        let sent = Sent {
            sequence,
            packet_id,
            waits_for,
            is_pubrel_repeated: false,
            intended,
            at,
        };
        self.sent.push_back(sent);
        self.open += 1;
        sent.packet_id()
    }

    /// Records that the pending PUBREL packets are retransmitted.
    pub(crate) fn repeat_pubrels(&mut self) {
        for sent in &mut self.sent {
            sent.is_pubrel_repeated = sent.waits_for == WaitsFor::Pubcomp;
        }
    }

    /// Handles PUBREC. Returns whether it was expected.
    pub(crate) fn received(&mut self, packet_id: PacketId) -> bool {
        let sent = self.find(packet_id, WaitsFor::Pubrec);
        if let Some(sent) = sent {
            sent.waits_for = WaitsFor::Pubcomp;
            return true;
        }
        false
    }

    /// Completes a message and returns it.
    pub(crate) fn finish(&mut self, packet_id: PacketId, waits_for: WaitsFor) -> Option<Sent> {
        let sent = self.find(packet_id, waits_for)?;
        let done = *sent;
        sent.waits_for = WaitsFor::Nothing;
        self.open -= 1;
        self.pop_finished();
        Some(done)
    }

    /// Completes the oldest QoS 1 messages while they match `packet_ids` and share their timestamps.
    /// Returns the first of them and their number.
    pub(crate) fn finish_batch(
        &mut self,
        packet_ids: impl Iterator<Item = u16>,
    ) -> Option<(Sent, u16)> {
        let first = *self.sent.front()?;
        let mut count = 0;
        for packet_id in packet_ids {
            let matches = |sent: &mut Sent| {
                (sent.packet_id, sent.waits_for) == (packet_id, WaitsFor::Puback)
                    && (sent.intended, sent.at) == (first.intended, first.at)
            };
            if self.sent.pop_front_if(matches).is_none() {
                break;
            }
            count += 1;
        }
        self.open -= count;
        self.pop_finished();
        (count > 0).then_some((first, count))
    }

    fn pop_finished(&mut self) {
        let is_finished = |sent: &mut Sent| sent.waits_for == WaitsFor::Nothing;
        while self.sent.pop_front_if(is_finished).is_some() {}
    }

    /// Completes the oldest message, for peers that do not echo packet ids.
    pub(crate) fn finish_oldest(&mut self) -> Option<Sent> {
        let oldest = self.sent.front()?;
        self.finish(oldest.packet_id(), oldest.waits_for)
    }

    /// The unacknowledged messages, oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Sent> + '_ {
        let open = |sent: &&Sent| sent.waits_for != WaitsFor::Nothing;
        self.sent.iter().filter(open).copied()
    }

    /// Ids are sequential, so the queue index can be computed from the id.
    fn find(&mut self, packet_id: PacketId, waits_for: WaitsFor) -> Option<&mut Sent> {
        let oldest = usize::from(self.sent.front()?.packet_id);
        let id = Some(packet_id.value()).filter(|id| *id >= self.first_id)?;
        let tail = usize::from(id).checked_sub(oldest);
        let at = tail.unwrap_or_else(|| usize::from(self.ids()) + usize::from(id) - oldest);
        let sent = self.sent.get_mut(at)?;
        (sent.packet_id == id && sent.waits_for == waits_for).then_some(sent)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_below_the_range_completes_nothing() {
        let mut inflight = Inflight::new(UPPER_HALF);
        for sequence in 0..3 {
            push(&mut inflight, sequence);
        }
        assert!(inflight.finish_oldest().is_some() && inflight.finish_oldest().is_some());
        let below = PacketId::new(1).unwrap();
        assert_eq!(inflight.finish(below, WaitsFor::Puback), None);
    }

    fn push(inflight: &mut Inflight, sequence: u32) -> PacketId {
        inflight.push(sequence, WaitsFor::Puback, Instant::ZERO, Instant::ZERO)
    }

    #[test]
    fn packet_ids_wrap_around() {
        let mut inflight = Inflight::new(FIRST);
        for sequence in 0..100_000_u32 {
            let id = push(&mut inflight, sequence);
            assert!(id.value() >= FIRST);
            if sequence >= 5 {
                // Acknowledge out of order.
                let ids = inflight
                    .iter()
                    .map(|sent| sent.packet_id())
                    .collect::<Vec<_>>();
                let done = inflight.finish(ids[ids.len() - 2], WaitsFor::Puback);
                assert_eq!(done.map(|sent| sent.sequence), Some(sequence - 1));
                assert_eq!(inflight.finish(ids[ids.len() - 2], WaitsFor::Puback), None);
                let oldest = inflight
                    .finish(ids[0], WaitsFor::Puback)
                    .expect("it is open");
                assert!(oldest.sequence < sequence);
                push(&mut inflight, sequence);
            }
        }
        assert_eq!(usize::from(inflight.open()), inflight.iter().count());
    }

    #[test]
    fn a_message_of_qos_2_goes_through_both_steps() {
        let mut inflight = Inflight::new(FIRST);
        let id = inflight.push(7, WaitsFor::Pubrec, Instant::ZERO, Instant::ZERO);
        assert_eq!(inflight.finish(id, WaitsFor::Pubcomp), None);
        assert!(inflight.received(id) && !inflight.received(id));
        assert_eq!(
            inflight
                .finish(id, WaitsFor::Pubcomp)
                .map(|sent| sent.sequence),
            Some(7)
        );
        assert_eq!(inflight.open(), 0);
    }

    #[test]
    fn the_receive_maximum_is_kept() {
        let mut inflight = Inflight::new(FIRST);
        let first = push(&mut inflight, 0);
        push(&mut inflight, 1);
        assert!(!inflight.has_room(2) && inflight.has_room(3));
        inflight.finish(first, WaitsFor::Puback);
        assert!(inflight.has_room(2));
        assert_eq!(inflight.finish_oldest().map(|sent| sent.sequence), Some(1));
        assert_eq!(inflight.finish_oldest(), None);
    }

    #[test]
    fn a_batch_ends_at_a_gap_or_another_send_time() {
        let mut inflight = Inflight::new(FIRST);
        for (sequence, second) in (0..).zip([1, 1, 1, 2, 2]) {
            inflight.push(
                sequence,
                WaitsFor::Puback,
                Instant::ZERO,
                Instant::from_secs(second),
            );
        }
        let mut finish = |ids: &[u16]| {
            let batch = inflight.finish_batch(ids.iter().copied());
            batch.map(|(first, count)| (first.sequence, count))
        };
        assert_eq!(finish(&[3, 2]), None);
        assert_eq!(finish(&[2, 3, 5]), Some((0, 2)));
        assert_eq!(finish(&[4, 5, 6]), Some((2, 1)));
        assert_eq!(inflight.open(), 2);
    }
}
