//! Inbound path: rewrites the packets of each stream for the engine.

use wire_message::TopicName;
use wire_mqtt::{Ack, DecodeError, Packet, PacketId, Publish, PublishProperties, ReasonCode, Side};

use crate::{Stream, Streams};

/// Why a packet was rejected without being processed. Its stream ends, and the others continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// The topic alias is out of range or undefined on this stream.
    #[error("a topic alias is wrong: {0:?}")]
    Alias(ReasonCode),
    /// All 65,535 packet IDs are in use.
    #[error("there is no free packet id")]
    Ids,
    /// The packet violates the MQTT specification.
    #[error(transparent)]
    Malformed(#[from] DecodeError),
    /// The packet is allowed only on the control stream.
    #[error("the packet belongs on the first stream")]
    Misplaced,
}

impl Streams {
    /// Rewrites a complete packet from `stream` for the engine, and appends it to `out`.
    ///
    /// `is_taken` reports whether the engine holds a packet ID, from this connection or an earlier
    /// one. Malformed packets on the control stream pass through, so that the engine reports the
    /// error to the client.
    ///
    /// # Errors
    ///
    /// [`Refused`], for data streams.
    pub fn receive(
        &mut self,
        stream: Stream,
        packet: &[u8],
        is_taken: impl Fn(PacketId) -> bool,
        out: &mut Vec<u8>,
    ) -> Result<(), Refused> {
        let decoded = match Packet::decode(packet, self.version, Side::Server) {
            Ok(decoded) => decoded,
            Err(_) if stream == Stream::CONTROL => {
                out.extend_from_slice(packet);
                return Ok(());
            }
            Err(error) => return Err(error.into()),
        };
        let changed = match decoded {
            Packet::Publish(publish) => {
                return self.publish(stream, publish, packet, is_taken, out);
            }
            Packet::Subscribe(mut subscribe) => {
                let key = (stream, subscribe.packet_id);
                self.reuse_id(key, out);
                let mapped = self.ids.map(key, false, is_taken).ok_or(Refused::Ids)?;
                self.subscriptions.subscribe(stream, mapped, &subscribe);
                subscribe.packet_id = mapped;
                Packet::Subscribe(subscribe)
            }
            Packet::Unsubscribe(mut unsubscribe) => {
                let key = (stream, unsubscribe.packet_id);
                self.reuse_id(key, out);
                let mapped = self.ids.map(key, false, is_taken).ok_or(Refused::Ids)?;
                for filter in unsubscribe.filters {
                    self.subscriptions.unsubscribe(filter);
                }
                unsubscribe.packet_id = mapped;
                Packet::Unsubscribe(unsubscribe)
            }
            Packet::Pubrel(mut ack) => {
                let mapped = self.ids.release(stream, ack.packet_id);
                // The PUBLISH may date from an earlier connection. Map the ID so that the PUBCOMP
                // can be routed.
                let mapped =
                    mapped.or_else(|| self.ids.map((stream, ack.packet_id), true, is_taken));
                ack.packet_id = mapped.ok_or(Refused::Ids)?;
                Packet::Pubrel(ack)
            }
            Packet::Puback(ack) | Packet::Pubcomp(ack) => {
                self.flows.acknowledged(ack.packet_id);
                decoded
            }
            Packet::Pubrec(ack) => {
                // The PUBREL must use the stream of this PUBREC.
                if ack.reason.is_error() {
                    self.flows.acknowledged(ack.packet_id);
                } else {
                    self.flows.handle_pubrec(stream, ack.packet_id);
                }
                decoded
            }
            Packet::Auth(_)
            | Packet::Connack(_)
            | Packet::Connect(_)
            | Packet::Disconnect(_)
            | Packet::Pingreq
            | Packet::Pingresp
            | Packet::Suback(_)
            | Packet::Unsuback(_) => {
                if stream != Stream::CONTROL {
                    return Err(Refused::Misplaced);
                }
                decoded
            }
        };
        if changed == decoded {
            out.extend_from_slice(packet);
        } else {
            self.encode(&changed, out);
        }
        Ok(())
    }

    fn publish(
        &mut self,
        stream: Stream,
        publish: Publish<'_>,
        packet: &[u8],
        is_taken: impl Fn(PacketId) -> bool,
        out: &mut Vec<u8>,
    ) -> Result<(), Refused> {
        let mut resolved: Option<TopicName> = None;
        if let Some(alias) = publish.properties.topic_alias
            && stream != Stream::CONTROL
        {
            let aliases = self.aliases.entry(stream).or_default();
            let maximum = self.topic_alias_max;
            let topic = match publish.topic {
                Some(topic) => aliases.set(alias.get(), topic, maximum).map(|()| topic),
                None => aliases.get(alias.get(), maximum),
            };
            resolved = Some(topic.map_err(Refused::Alias)?.to_owned());
        }
        let packet_id = match publish.packet_id {
            None => None,
            Some(id) => {
                if !publish.dup {
                    self.reuse_id((stream, id), out);
                }
                let mapped = self.ids.map((stream, id), publish.dup, is_taken);
                Some(mapped.ok_or(Refused::Ids)?)
            }
        };
        if resolved.is_none() && packet_id == publish.packet_id {
            out.extend_from_slice(packet);
            return Ok(());
        }
        let mut changed = Publish {
            packet_id,
            ..publish
        };
        if let Some(topic) = &resolved {
            changed.topic = Some(topic.as_ref());
            changed.properties = PublishProperties {
                topic_alias: None,
                ..publish.properties
            };
        }
        self.encode(&Packet::Publish(changed), out);
        Ok(())
    }

    /// Frees an inherited ID that the client reuses. If an exchange from a lost stream still awaits
    /// PUBREL, synthesizes one for the engine.
    fn reuse_id(&mut self, key: (Stream, PacketId), out: &mut Vec<u8>) {
        if let Some(abandoned) = self.ids.unmap_inherited(key) {
            let release = Ack::new(abandoned, ReasonCode::Success);
            self.encode(&Packet::Pubrel(release), out);
        }
    }

    fn encode(&self, packet: &Packet<'_>, out: &mut Vec<u8>) {
        let encoded = packet.encode(self.version, out);
        encoded.expect("a packet that was decoded can be encoded, with another id too");
    }
}
