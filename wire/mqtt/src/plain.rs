//! Fast-path parsers for the most common forms of PUBLISH and its acknowledgements.

use wire_message::Qos;

use crate::{AckKind, PacketId, PublishProperties, Side, Version, varint, varint_size};

/// First byte of a PUBLISH with quality of service 0, without DUP and RETAIN.
const PLAIN: u8 = 0x30;

/// The bits of the quality of service in the first byte.
const QOS: u8 = 0x06;

/// The bit of the RETAIN flag.
const RETAIN: u8 = 0x01;

/// A PUBLISH without DUP, RETAIN, properties or a non-minimal length encoding.
///
/// Its bytes are what [`crate::forward`] would write for a receiver of the same version (3.1 and 3.1.1 count as
/// one) and quality of service, but for the packet id, so they may be passed on as they are. Its topic is *not
/// checked*: compare it with a validated topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlainPublish<'a> {
    /// The bytes of the topic.
    pub topic: &'a [u8],
    /// The payload.
    pub payload: &'a [u8],
    /// The QoS as published.
    pub qos: Qos,
    /// The offset of the packet id in the packet, and the id; `None` with QoS 0.
    pub packet_id: Option<(u32, PacketId)>,
}

impl<'a> PlainPublish<'a> {
    /// Parses the packet at the start of `input` and returns it with its size. On `None` (another
    /// kind, incomplete or malformed), fall back to [`crate::frame`] and
    /// [`crate::Publish::decode`].
    #[must_use]
    pub fn parse(input: &'a [u8], version: Version) -> Option<(Self, u32)> {
        let (raw, size) = RawPublish::parse(input, version)?;
        let plain = Self {
            topic: raw.topic,
            payload: raw.payload,
            qos: raw.qos,
            packet_id: raw.packet_id,
        };
        raw.is_plain().then_some((plain, size))
    }
}

/// A PUBLISH without DUP or a non-minimal length encoding, whose topic and properties are *not checked*.
///
/// If its topic is valid and it [is forwardable](Self::is_forwardable), its bytes may be passed on as those of a [`PlainPublish`],
/// with or [without](Self::clear_retain) its RETAIN flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RawPublish<'a> {
    /// The bytes of the topic.
    pub topic: &'a [u8],
    /// The encoded properties, without their length.
    pub properties: &'a [u8],
    /// The payload.
    pub payload: &'a [u8],
    /// The QoS as published.
    pub qos: Qos,
    /// The RETAIN flag.
    pub retain: bool,
    /// The offset of the packet id in the packet, and the id; `None` with QoS 0.
    pub packet_id: Option<(u32, PacketId)>,
}

impl<'a> RawPublish<'a> {
    /// As [`PlainPublish::parse`].
    #[must_use]
    pub fn parse(input: &'a [u8], version: Version) -> Option<(Self, u32)> {
        let (&first, rest) = input.split_first()?;
        if first & !(QOS | RETAIN) != PLAIN {
            return None;
        }
        let (body, size, _) = split_length_prefixed(rest)?;
        let (length, rest) = body.split_first_chunk()?;
        let length = u16::from_be_bytes(*length);
        let (topic, mut rest) = rest.split_at_checked(length.into())?;
        let (qos, packet_id) = match first & QOS {
            0 => (Qos::AtMostOnce, None),
            bits => {
                let (id, after) = rest.split_first_chunk()?;
                rest = after;
                let id = PacketId::new(u16::from_be_bytes(*id))?;
                let qos = match bits {
                    0x02 => Qos::AtLeastOnce,
                    0x04 => Qos::ExactlyOnce,
                    _ => return None,
                };
                (qos, Some((1 + size + 2 + u32::from(length), id)))
            }
        };
        let (properties, payload) = match (version, rest) {
            (Version::V31 | Version::V311, _) => (&[][..], rest),
            (Version::V5, [0, payload @ ..]) => (&[][..], payload),
            (Version::V5, _) => {
                let (properties, _, payload) = split_length_prefixed(rest)?;
                (properties, payload)
            }
        };
        let raw = Self {
            topic,
            properties,
            payload,
            qos,
            retain: first & RETAIN != 0,
            packet_id,
        };
        Some((raw, 1 + size + u32::try_from(body.len()).ok()?))
    }

    /// Whether it is a [`PlainPublish`].
    #[must_use]
    pub const fn is_plain(&self) -> bool {
        self.properties.is_empty() && !self.retain
    }

    /// Clears the RETAIN flag of each such packet at the start of `packets`.
    pub fn clear_retain(mut packets: &mut [u8], version: Version) {
        while let Some((_, size)) = RawPublish::parse(packets, version)
            && let Some(([first, ..], rest)) = packets.split_at_mut_checked(size as usize)
        {
            *first &= !RETAIN;
            packets = rest;
        }
    }

    /// Whether a client's properties are valid and all go to subscribers unchanged: no expiry interval, no topic alias.
    #[must_use]
    pub fn is_forwardable(&self) -> bool {
        self.properties.is_empty() || are_forwardable(self.properties)
    }
}

fn are_forwardable(section: &[u8]) -> bool {
    PublishProperties::decode(section, Side::Server)
        .is_ok_and(|set| set.expiry_interval_s.is_none() && set.topic_alias.is_none())
}

/// Splits off a field with a minimal varint length prefix: the field, the prefix size, the rest.
fn split_length_prefixed(input: &[u8]) -> Option<(&[u8], u32, &[u8])> {
    let (count, size) = match *input {
        [low @ ..0x80, ..] => (u32::from(low), 1),
        [low, high @ 1..0x80, ..] => (u32::from(low & 0x7f) | u32::from(high) << 7, 2),
        _ => varint::decode(input)
            .ok()?
            .filter(|(count, size)| *size == varint_size(*count))?,
    };
    let (counted, rest) = input
        .get(size as usize..)?
        .split_at_checked(count as usize)?;
    Some((counted, size, rest))
}

/// Bytes of an acknowledgement as [`plain_ack`] takes it.
pub const PLAIN_ACK_BYTES: u32 = 4;

/// The acknowledgement at the start of `input` if it has the four-byte form, which means success; `None` if it
/// is another packet, not whole, or malformed.
#[must_use]
pub fn plain_ack(input: &[u8]) -> Option<(AckKind, PacketId)> {
    let [first, 2, high, low] = *input.first_chunk()? else {
        return None;
    };
    let kind = match first {
        0x40 => AckKind::Puback,
        0x50 => AckKind::Pubrec,
        0x62 => AckKind::Pubrel,
        0x70 => AckKind::Pubcomp,
        _ => return None,
    };
    Some((kind, PacketId::new(u16::from_be_bytes([high, low]))?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Ack, Packet, Publish, ReasonCode, encode_ack};
    use proptest::prelude::*;

    const VERSIONS: [Version; 3] = [Version::V31, Version::V311, Version::V5];

    proptest! {
        #[test]
        fn plain_publish_agrees_with_the_full_decoder(
            flags in prop::sample::select(vec![0x30_u8, 0x30, 0x31, 0x32, 0x34, 0x36, 0x38, 0x3a, 0x20]),
            body in prop::collection::vec(0..4_u8, 0..40),
        ) {
            let length = u8::try_from(body.len()).expect("short");
            let packet = [&[flags, length][..], &body].concat();
            for version in VERSIONS {
                let plain = PlainPublish::parse(&packet, version);
                if let Ok(publish) = Publish::decode(&packet, version, Side::Server) {
                    let bare = flags & 0x09 == 0;
                    let bare = bare && publish.properties == PublishProperties::default();
                    prop_assert_eq!(plain.is_some(), bare);
                    if let (Some((plain, size)), Some(topic)) = (plain, publish.topic) {
                        prop_assert_eq!(size as usize, packet.len());
                        prop_assert_eq!(plain.topic, topic.as_str().as_bytes());
                        prop_assert_eq!(plain.payload, publish.payload);
                        prop_assert_eq!(plain.qos, publish.qos);
                        prop_assert_eq!(plain.packet_id.map(|(_, id)| id), publish.packet_id);
                        if let Some((at, id)) = plain.packet_id {
                            let at = at as usize;
                            prop_assert_eq!(&packet[at..at + 2], &id.value().to_be_bytes());
                        }
                    }
                }
            }
        }
    }

    proptest! {
        /// A packet is forwardable exactly if it is valid and the general encoder would write the same bytes.
        #[test]
        fn a_forwardable_publish_is_delivered_as_it_came(
            properties in prop::collection::vec(prop::sample::select(PROPERTIES), 0..4),
        ) {
            let section = properties.concat();
            let length = u8::try_from(section.len()).expect("short");
            let packet = [&[0x30, length + 5, 0, 1, b't', length][..], &section, b"x"].concat();
            let (raw, size) = RawPublish::parse(&packet, Version::V5).expect("it is whole");
            prop_assert_eq!((raw.properties, raw.payload), (&section[..], &b"x"[..]));
            prop_assert_eq!(size as usize, packet.len());
            let mut scratch = Vec::new();
            let decoded = Publish::decode(&packet, Version::V5, Side::Server);
            let is_same = decoded.is_ok_and(|it| it.properties.forward(&mut scratch) == section);
            prop_assert_eq!(raw.is_forwardable(), is_same);
        }
    }

    /// Payload format, content type, user property, expiry, alias, subscription identifier, a wildcard response topic, unknown.
    const PROPERTIES: &[&[u8]] = &[
        &[0x01, 1],
        &[0x03, 0, 1, b'a'],
        &[0x26, 0, 1, b'k', 0, 1, b'v'],
        &[0x02, 0, 0, 0, 9],
        &[0x23, 0, 1],
        &[0x0b, 1],
        &[0x08, 0, 1, b'#'],
        &[0x7f],
    ];

    #[test]
    fn only_the_retain_flags_are_cleared() {
        let mut packets = *b"\x31\x04\x00\x01t\x31\x33\x05\x00\x01t\x00\x01";
        RawPublish::clear_retain(&mut packets, Version::V311);
        assert_eq!(&packets, b"\x30\x04\x00\x01t\x31\x32\x05\x00\x01t\x00\x01");
    }

    #[test]
    fn a_padded_length_is_not_plain() {
        for version in VERSIONS {
            assert_eq!(
                PlainPublish::parse(&[0x30, 0x84, 0x00, 0, 1, b't', 0], version),
                None
            );
        }
    }

    #[test]
    fn plain_ack_agrees_with_the_full_decoder() {
        let id = PacketId::new(0x0102).expect("not zero");
        for kind in [
            AckKind::Puback,
            AckKind::Pubrec,
            AckKind::Pubrel,
            AckKind::Pubcomp,
        ] {
            let mut packet = Vec::new();
            encode_ack(kind, id, ReasonCode::Success, Version::V5, &mut packet);
            assert_eq!(plain_ack(&packet), Some((kind, id)));
            assert_eq!(packet.len(), PLAIN_ACK_BYTES as usize);
            for version in VERSIONS {
                let ack = Ack::new(id, ReasonCode::Success);
                let whole = match kind {
                    AckKind::Puback => Packet::Puback(ack),
                    AckKind::Pubrec => Packet::Pubrec(ack),
                    AckKind::Pubrel => Packet::Pubrel(ack),
                    AckKind::Pubcomp => Packet::Pubcomp(ack),
                };
                assert_eq!(Packet::decode(&packet, version, Side::Server), Ok(whole));
            }
            assert_eq!(plain_ack(&packet[..3]), None);
            let [first, ..] = packet[..] else { continue };
            assert_eq!(plain_ack(&[first, 2, 0, 0]), None);
            assert_eq!(plain_ack(&[first ^ 1, 2, 0, 1]), None);
            assert_eq!(plain_ack(&[first, 3, 0, 1, 0]), None);
        }
    }
}
