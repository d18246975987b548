//! Runs: consecutive QoS 0 or QoS 1 publishes of one client with the same topic, flags and properties.

use wire_message::Qos;
use wire_mqtt::{RawPublish, Version};

use crate::limits::{PACKETS_BYTES_MAX, PACKETS_PER_TURN_MAX, SHARED_PAYLOAD_MIN};

/// The bounds of a run, besides [`PACKETS_BYTES_MAX`]. They do not apply to its first packet.
#[derive(Debug)]
pub(super) struct RunLimits {
    pub(super) packets_max: usize,
    pub(super) packet_bytes_max: u32,
}

impl RunLimits {
    /// What fits one ring entry.
    pub(super) const BATCH: Self = Self {
        packets_max: PACKETS_PER_TURN_MAX,
        packet_bytes_max: u32::MAX,
    };
}

/// The publishes at the start of `input`, each with its bytes.
pub(super) fn packets(
    mut input: &[u8],
    version: Version,
) -> impl Iterator<Item = (RawPublish<'_>, &[u8])> {
    core::iter::from_fn(move || {
        let (publish, size) = RawPublish::parse(input, version)?;
        let packet;
        (packet, input) = input.split_at(size as usize);
        Some((publish, packet))
    })
}

/// A cheap test for whether `next` can continue the run of `first`: the topic's last byte is in its place. Packets of 16 KiB and
/// more fail it, and would not fit a batch.
pub(super) fn may_continue(first: &RawPublish<'_>, next: &[u8]) -> bool {
    let Some(places) = next.get(first.topic.len() + 3..) else {
        return false;
    };
    let is_short = next.get(1).is_some_and(|length| *length < 0x80);
    first.qos != Qos::ExactlyOnce && places.get(usize::from(!is_short)) == first.topic.last()
}

/// The size of the run at the start of `input`, and the number of its packets.
pub(super) fn measure_run(input: &[u8], version: Version, limits: &RunLimits) -> (usize, u32) {
    let Some((first, size)) = RawPublish::parse(input, version) else {
        return (0, 0);
    };
    let (mut end, mut count) = (size as usize, 1);
    let input = &input[..input.len().min(PACKETS_BYTES_MAX.max(end))];
    while let Some((next, size)) = RawPublish::parse(&input[end..], version)
        && input[end] == input[0]
        && next.topic == first.topic
        && next.properties.len() == first.properties.len()
        && (next.properties.is_empty() || next.properties == first.properties)
        && size <= limits.packet_bytes_max
        && next.payload.len() < SHARED_PAYLOAD_MIN
        && (count as usize) < limits.packets_max
    {
        end += size as usize;
        count += 1;
    }
    (end, count)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An MQTT 3.1.1 PUBLISH at QoS 0 with a topic of one byte.
    fn packet(topic: u8, payload: &[u8]) -> Vec<u8> {
        let remaining = u8::try_from(3 + payload.len()).unwrap();
        [&[0x30, remaining, 0, 1, topic], payload].concat()
    }

    #[test]
    fn a_run_ends_at_another_topic_a_partial_packet_or_a_limit() {
        let (same, longer, other) = (packet(b'a', b"1"), packet(b'a', b"22"), packet(b'b', b"1"));
        let limits = |packets_max| RunLimits {
            packets_max,
            ..RunLimits::BATCH
        };
        let short = RunLimits {
            packet_bytes_max: 6,
            ..RunLimits::BATCH
        };
        for (packets, limits, expected) in [
            ([&same[..], &same, &same], RunLimits::BATCH, (18, 3)),
            ([&same[..], &longer, &same], RunLimits::BATCH, (19, 3)),
            ([&same[..], &other, &same], RunLimits::BATCH, (6, 1)),
            ([&same[..], &same, &same[..5]], RunLimits::BATCH, (12, 2)),
            ([&same[..], &same, &same], limits(2), (12, 2)),
            ([&same[..], &longer, &same], short, (6, 1)),
        ] {
            let input = packets.concat();
            assert_eq!(measure_run(&input, Version::V311, &limits), expected);
        }
        let many = same.repeat(PACKETS_BYTES_MAX);
        let (size, _) = measure_run(&many, Version::V311, &limits(usize::MAX));
        assert_eq!(size, PACKETS_BYTES_MAX / same.len() * same.len());
    }
}
