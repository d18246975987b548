//! Consecutive simple publishes of one client on one topic, delivered as one batch.

use shard_topics::Entry;
use wire_message::Qos;
use wire_mqtt::{PlainPublish, Version};

use super::FastPublish;
use crate::access::DecisionReason;
use crate::clients::Clients;
use crate::interface::Outputs;
use crate::key::{ConnectionKey, SessionKey};
use crate::limits::{PACKETS_BYTES_MAX, PACKETS_PER_TURN_MAX, SHARED_PAYLOAD_MIN};
use crate::routing::index;

impl<'a> FastPublish<'_, 'a> {
    /// Has publishes go with this one, which stands at the start of `input`, if it has quality of service 0: those behind it
    /// that have the same and are on the same topic. None of them is larger than `packet_bytes_max`. Gives their number.
    #[inline]
    pub(super) fn gather(&mut self, input: &'a [u8], packet_bytes_max: u32) -> u32 {
        if input.len() > self.packet.len() && self.plain.qos == Qos::AtMostOnce {
            self.gather_all(input, packet_bytes_max)
        } else {
            1
        }
    }

    #[inline(never)]
    fn gather_all(&mut self, input: &'a [u8], packet_bytes_max: u32) -> u32 {
        let first = (self.plain, self.packet.len());
        let version = self.sender.version;
        let (bytes, count) = gathered(input, first, version, packet_bytes_max, PACKETS_BYTES_MAX);
        self.packet = &input[..bytes];
        count
    }
}

/// How many bytes and packets of `input` are publishes that go with the first one, which has quality of service 0: at most
/// `room` bytes.
#[inline]
pub(super) fn gathered(
    input: &[u8],
    (first, bytes): (&PlainPublish<'_>, usize),
    version: Version,
    packet_bytes_max: u32,
    room: usize,
) -> (usize, u32) {
    let (mut bytes, mut count) = (bytes, 1);
    while let Some((plain, size)) = PlainPublish::parse(&input[bytes..], version)
        && plain.topic == first.topic
        && plain.qos == Qos::AtMostOnce
        && size <= packet_bytes_max
        && plain.payload.len() < SHARED_PAYLOAD_MIN
        && bytes + size as usize <= room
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

    /// Delivers a client's publish at the start of `input`, with those that can be [gathered](FastPublish::gather), and counts them and
    /// what became of them; their size.
    #[inline(never)]
    pub(super) fn publish_several<'a>(
        &mut self,
        (key, input, packet_bytes_max): (ConnectionKey, &'a [u8], u32),
        mut fast: FastPublish<'_, 'a>,
        basis: DecisionReason,
        filter: Entry<'_>,
        refused: &mut Vec<SessionKey>,
        out: &mut Outputs,
    ) -> u32 {
        let first = fast.packet.len();
        let count = fast.gather_all(input, packet_bytes_max);
        let bytes = fast.packet.len();
        self.count_batched(key, bytes - first, count - 1);
        self.counters.count_right(basis, count);
        self.count_fast_publishes(bytes, Qos::AtMostOnce, count);
        self.deliver_several((&mut fast, count), filter, refused, out);
        index(bytes)
    }

    /// Delivers publishes that were gathered to all subscribers to a filter, and counts the receivers; those whose sessions are
    /// to go are `refused`.
    pub(super) fn deliver_several(
        &mut self,
        (fast, count): (&mut FastPublish<'_, '_>, u32),
        filter: Entry<'_>,
        refused: &mut Vec<SessionKey>,
        out: &mut Outputs,
    ) {
        if count == 1 {
            self.deliver_to_filter(fast, filter, refused, out);
            return self.count_fast_deliveries(fast);
        }
        fast.count = count;
        filter.for_each_subscriber(|subscriber| {
            refused.extend(self.deliver_fast::<true>(fast, &subscriber, out));
        });
        fast.sent *= u64::from(count);
        self.count_fast_deliveries(fast);
        if !self.apart.is_empty() {
            self.deliver_apart(fast, refused, out);
        }
    }

    /// Delivers publishes that others got together to those who get them one by one.
    #[cold]
    fn deliver_apart(
        &mut self,
        together: &FastPublish<'_, '_>,
        refused: &mut Vec<SessionKey>,
        out: &mut Outputs,
    ) {
        let mut subscribers = core::mem::take(&mut self.apart);
        let mut rest = together.packet;
        while let Some((plain, size)) = PlainPublish::parse(rest, together.sender.version) {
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
