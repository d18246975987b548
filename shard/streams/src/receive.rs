//! From the client: packets of one stream on their way to the engine.

use wire_message::TopicName;
use wire_mqtt::{Ack, DecodeError, Packet, PacketId, Publish, PublishProperties, ReasonCode, Side};

use crate::{Stream, Streams};

/// A packet that ends its stream, while the client's others go on. Nothing of it has been taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// The alias stands for no topic on this stream, or may not be given.
    #[error("a topic alias is wrong: {0:?}")]
    Alias(ReasonCode),
    /// The client has 65,535 packets under way.
    #[error("there is no free packet id")]
    Ids,
    /// The packet breaks a rule of the standard.
    #[error(transparent)]
    Malformed(#[from] DecodeError),
    /// The packet belongs on the client's first stream.
    #[error("the packet belongs on the first stream")]
    Misplaced,
}

impl Streams {
    /// Takes a whole packet of a stream, and appends it to `out` as the engine is to see it.
    ///
    /// `is_taken` tells whether the engine knows a message by an id, from this connection or one before.
    /// Malformed packets of the first stream are passed on, so that the engine tells the client what is wrong.
    ///
    /// # Errors
    ///
    /// [`Refused`], for other streams than the first.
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
                let given = (stream, subscribe.packet_id);
                self.give_anew(given, out);
                let seen = self.ids.take(given, false, is_taken).ok_or(Refused::Ids)?;
                self.subscriptions.ask(stream, seen, &subscribe);
                subscribe.packet_id = seen;
                Packet::Subscribe(subscribe)
            }
            Packet::Unsubscribe(mut unsubscribe) => {
                let given = (stream, unsubscribe.packet_id);
                self.give_anew(given, out);
                let seen = self.ids.take(given, false, is_taken).ok_or(Refused::Ids)?;
                for filter in unsubscribe.filters {
                    self.subscriptions.end(filter);
                }
                unsubscribe.packet_id = seen;
                Packet::Unsubscribe(unsubscribe)
            }
            Packet::Pubrel(mut ack) => {
                let seen = self.ids.release(stream, ack.packet_id);
                // Of a message from an earlier connection, perhaps: the answer must find the way back.
                let seen = seen.or_else(|| self.ids.take((stream, ack.packet_id), true, is_taken));
                ack.packet_id = seen.ok_or(Refused::Ids)?;
                Packet::Pubrel(ack)
            }
            Packet::Puback(ack) | Packet::Pubcomp(ack) => {
                self.flows.acknowledged(ack.packet_id);
                decoded
            }
            Packet::Pubrec(ack) => {
                // PUBREL goes where this came from.
                if ack.reason.is_error() {
                    self.flows.acknowledged(ack.packet_id);
                } else {
                    self.flows.taken_over(stream, ack.packet_id);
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
        let mut named: Option<TopicName> = None;
        if let Some(alias) = publish.properties.topic_alias
            && stream != Stream::CONTROL
        {
            let aliases = self.aliases.entry(stream).or_default();
            let maximum = self.topic_alias_max;
            let topic = match publish.topic {
                Some(topic) => aliases.set(alias.get(), topic, maximum).map(|()| topic),
                None => aliases.get(alias.get(), maximum),
            };
            named = Some(topic.map_err(Refused::Alias)?.to_owned());
        }
        let packet_id = match publish.packet_id {
            None => None,
            Some(id) => {
                if !publish.dup {
                    self.give_anew((stream, id), out);
                }
                let seen = self.ids.take((stream, id), publish.dup, is_taken);
                Some(seen.ok_or(Refused::Ids)?)
            }
        };
        if named.is_none() && packet_id == publish.packet_id {
            out.extend_from_slice(packet);
            return Ok(());
        }
        let mut changed = Publish {
            packet_id,
            ..publish
        };
        if let Some(topic) = &named {
            changed.topic = Some(topic.as_ref());
            changed.properties = PublishProperties {
                topic_alias: None,
                ..publish.properties
            };
        }
        self.encode(&Packet::Publish(changed), out);
        Ok(())
    }

    /// The client gives an id to something new: the engine hears that a message is over which had it before, on a
    /// stream that is lost.
    fn give_anew(&mut self, given: (Stream, PacketId), out: &mut Vec<u8>) {
        if let Some(over) = self.ids.disown(given) {
            let release = Ack::new(over, ReasonCode::Success);
            self.encode(&Packet::Pubrel(release), out);
        }
    }

    fn encode(&self, packet: &Packet<'_>, out: &mut Vec<u8>) {
        let encoded = packet.encode(self.version, out);
        encoded.expect("a packet that was decoded can be encoded, with another id too");
    }
}
