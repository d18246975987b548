//! Consecutive simple publishes of one client on one topic, delivered as one batch.

use wire_message::Qos;
use wire_mqtt::{RawPublish, Version};

use super::FastPublish;
use crate::clients::Clients;
use crate::interface::Outputs;
use crate::key::{ConnectionKey, SessionKey};
use crate::limits::{PACKETS_BYTES_MAX, PACKETS_PER_TURN_MAX, SHARED_PAYLOAD_MIN};
use crate::routing::{Receivers, index};

impl<'a> FastPublish<'_, 'a> {
    /// Adds the publishes that follow this one at the start of `input`, while they have QoS 0, the same topic, flags and properties, and
    /// at most `packet_bytes_max` bytes each.
    #[expect(
        clippy::inline_always,
        reason = "the call would cost more than the test"
    )]
    #[inline(always)]
    pub(super) fn gather(&mut self, input: &'a [u8], packet_bytes_max: u32) {
        if self.plain.qos == Qos::AtMostOnce
            && may_repeat(self.plain.topic, &input[self.packet.len()..])
        {
            let first = (self.plain, self.packet.len());
            let (bytes, count) = gathered(input, first, self.sender.version, packet_bytes_max);
            (self.packet, self.count) = (&input[..bytes], count);
        }
    }
}

/// A cheap test for whether `next` can be a packet on `topic`: the topic's last byte is in its place. Packets of 16 KiB and more
/// fail it, and would not fit a batch.
#[inline]
fn may_repeat(topic: &[u8], next: &[u8]) -> bool {
    let (Some(last), Some(places)) = (topic.last(), next.get(topic.len() + 3..)) else {
        return false;
    };
    let is_short = next.get(1).is_some_and(|length| *length < 0x80);
    places.get(usize::from(!is_short)) == Some(last)
}

/// The size and packet count of the batch that starts with `first`.
#[inline(never)]
fn gathered(
    input: &[u8],
    (first, bytes): (&RawPublish<'_>, usize),
    version: Version,
    packet_bytes_max: u32,
) -> (usize, u32) {
    let (mut bytes, mut count) = (bytes, 1);
    while let Some((plain, size)) = RawPublish::parse(&input[bytes..], version)
        && plain.topic == first.topic
        && plain.properties.len() == first.properties.len()
        && (plain.properties.is_empty() || plain.properties == first.properties)
        && (plain.qos, plain.retain) == (Qos::AtMostOnce, first.retain)
        && size <= packet_bytes_max
        && plain.payload.len() < SHARED_PAYLOAD_MIN
        && bytes + size as usize <= PACKETS_BYTES_MAX
        && (count as usize) < PACKETS_PER_TURN_MAX
    {
        bytes += size as usize;
        count += 1;
    }
    (bytes, count)
}

impl Clients {
    /// Counts publishes of a connection that follow one which was admitted.
    #[inline]
    pub(super) fn count_batched(&mut self, key: ConnectionKey, bytes: usize, count: u32) {
        if let Some(connection) = self.connections.get_mut(key) {
            connection.received.add(index(bytes), count, 0);
        }
    }

    /// Delivers and counts a client's [gathered](FastPublish::gather) publishes, of which the `first` bytes were admitted. Returns
    /// their size.
    #[inline(never)]
    pub(super) fn publish_gathered(
        &mut self,
        (key, first): (ConnectionKey, usize),
        mut fast: FastPublish<'_, '_>,
        receivers: Receivers<'_>,
        refused: &mut Vec<SessionKey>,
        out: &mut Outputs,
    ) -> u32 {
        let bytes = fast.packet.len();
        self.count_batched(key, bytes - first, fast.count - 1);
        self.count_fast_publishes(bytes, Qos::AtMostOnce, fast.count);
        self.deliver_gathered(&mut fast, receivers, refused, out);
        index(bytes)
    }

    /// Delivers gathered publishes, and counts the deliveries. Sessions that are to be disconnected are `refused`.
    pub(super) fn deliver_gathered(
        &mut self,
        fast: &mut FastPublish<'_, '_>,
        receivers: Receivers<'_>,
        refused: &mut Vec<SessionKey>,
        out: &mut Outputs,
    ) {
        if fast.count == 1 {
            self.deliver_to_few(fast, receivers, refused, out);
            return self.count_fast_deliveries(fast);
        }
        receivers.for_each(|subscriber| {
            refused.extend(self.deliver_fast::<true>(fast, &subscriber, out));
        });
        fast.sent *= u64::from(fast.count);
        self.count_fast_deliveries(fast);
        if !self.apart.is_empty() {
            self.deliver_individually(fast, refused, out);
        }
    }

    /// Delivers a batch one publish at a time to the subscribers that could not take it whole.
    #[cold]
    fn deliver_individually(
        &mut self,
        together: &FastPublish<'_, '_>,
        refused: &mut Vec<SessionKey>,
        out: &mut Outputs,
    ) {
        let mut subscribers = core::mem::take(&mut self.apart);
        let mut rest = together.packet;
        while let Some((plain, size)) = RawPublish::parse(rest, together.sender.version) {
            let (packet, behind) = rest.split_at(size as usize);
            let topic = (together.topic, together.hash);
            let mut fast = FastPublish::new(packet, &plain, together.sender, topic);
            fast.arrived_at = together.arrived_at;
            for subscriber in &subscribers {
                refused.extend(self.deliver_fast::<false>(&mut fast, subscriber, out));
            }
            self.count_fast_deliveries(&fast);
            rest = behind;
        }
        subscribers.clear();
        self.apart = subscribers;
    }
}
