//! Datagram to packet.

use crate::packet::{CLEAN_SESSION, DUP, RETAIN, WILL};
use crate::{DecodeError, Filter, Packet, Publish, Qos, ReturnCode, Topic, WillTopic};

impl<'a> Packet<'a> {
    /// Decodes a datagram that holds exactly one packet.
    ///
    /// # Errors
    /// If the datagram is malformed.
    pub fn decode(datagram: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader(datagram);
        let length = match reader.byte()? {
            1 => reader.word()?,
            short => short.into(),
        };
        if usize::from(length) != datagram.len() {
            return Err(DecodeError::Length);
        }
        let packet = reader.packet()?;
        if reader.0.is_empty() {
            Ok(packet)
        } else {
            Err(DecodeError::TrailingBytes)
        }
    }
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn packet(&mut self) -> Result<Packet<'a>, DecodeError> {
        Ok(match self.byte()? {
            0x00 => Packet::Advertise {
                gateway_id: self.byte()?,
                duration_s: self.word()?,
            },
            0x01 => Packet::SearchGateway {
                radius: self.byte()?,
            },
            0x02 => Packet::GatewayInfo {
                gateway_id: self.byte()?,
                address: self.rest(),
            },
            0x04 => self.connect()?,
            0x05 => Packet::Connack(self.code()?),
            0x06 => Packet::WillTopicRequest,
            0x07 => Packet::WillTopic(self.will_topic()?),
            0x08 => Packet::WillMessageRequest,
            0x09 => Packet::WillMessage(self.rest()),
            0x0a => Packet::Register {
                topic_id: self.word()?,
                message_id: self.word()?,
                topic: self.text()?,
            },
            0x0b => Packet::Regack {
                topic_id: self.word()?,
                message_id: self.word()?,
                code: self.code()?,
            },
            0x0c => Packet::Publish(self.publish()?),
            0x0d => Packet::Puback {
                topic_id: self.word()?,
                message_id: self.word()?,
                code: self.code()?,
            },
            0x0e => Packet::Pubcomp(self.word()?),
            0x0f => Packet::Pubrec(self.word()?),
            0x10 => Packet::Pubrel(self.word()?),
            0x12 => self.subscribe()?,
            0x13 => Packet::Suback {
                qos: qos(self.byte()?),
                topic_id: self.word()?,
                message_id: self.word()?,
                code: self.code()?,
            },
            0x14 => {
                let flags = self.byte()?;
                Packet::Unsubscribe {
                    message_id: self.word()?,
                    filter: self.filter(flags)?,
                }
            }
            0x15 => Packet::Unsuback(self.word()?),
            0x16 => Packet::Pingreq(self.text()?),
            0x17 => Packet::Pingresp,
            0x18 if self.0.is_empty() => Packet::Disconnect(None),
            0x18 => Packet::Disconnect(Some(self.word()?)),
            0x1a => Packet::WillTopicUpdate(self.will_topic()?),
            0x1b => Packet::WillTopicResponse(self.code()?),
            0x1c => Packet::WillMessageUpdate(self.rest()),
            0x1d => Packet::WillMessageResponse(self.code()?),
            other => return Err(DecodeError::UnknownType(other)),
        })
    }

    fn connect(&mut self) -> Result<Packet<'a>, DecodeError> {
        let flags = self.byte()?;
        Ok(Packet::Connect {
            has_will: flags & WILL != 0,
            clean_session: flags & CLEAN_SESSION != 0,
            protocol_id: self.byte()?,
            keep_alive_s: self.word()?,
            client_id: self.text()?,
        })
    }

    fn subscribe(&mut self) -> Result<Packet<'a>, DecodeError> {
        let flags = self.byte()?;
        Ok(Packet::Subscribe {
            dup: flags & DUP != 0,
            qos: qos(flags),
            message_id: self.word()?,
            filter: self.filter(flags)?,
        })
    }

    fn publish(&mut self) -> Result<Publish<'a>, DecodeError> {
        let flags = self.byte()?;
        let topic = match flags & 3 {
            0 => Topic::Registered(self.word()?),
            1 => Topic::Predefined(self.word()?),
            2 => Topic::Short(self.array()?),
            _ => return Err(DecodeError::TopicIdType),
        };
        Ok(Publish {
            dup: flags & DUP != 0,
            qos: qos(flags),
            retain: flags & RETAIN != 0,
            topic,
            message_id: self.word()?,
            payload: self.rest(),
        })
    }

    fn filter(&mut self, flags: u8) -> Result<Filter<'a>, DecodeError> {
        match flags & 3 {
            0 => self.text().map(Filter::Name),
            1 => self.word().map(Filter::Predefined),
            2 => self.array().map(Filter::Short),
            _ => Err(DecodeError::TopicIdType),
        }
    }

    fn will_topic(&mut self) -> Result<Option<WillTopic<'a>>, DecodeError> {
        let Ok(flags) = self.byte() else {
            return Ok(None);
        };
        Ok(Some(WillTopic {
            qos: qos(flags),
            retain: flags & RETAIN != 0,
            topic: self.text()?,
        }))
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let (head, rest) = self.0.split_first_chunk().ok_or(DecodeError::Truncated)?;
        self.0 = rest;
        Ok(*head)
    }

    fn byte(&mut self) -> Result<u8, DecodeError> {
        self.array().map(u8::from_be_bytes)
    }

    fn word(&mut self) -> Result<u16, DecodeError> {
        self.array().map(u16::from_be_bytes)
    }

    fn code(&mut self) -> Result<ReturnCode, DecodeError> {
        self.byte().map(ReturnCode)
    }

    fn rest(&mut self) -> &'a [u8] {
        std::mem::take(&mut self.0)
    }

    fn text(&mut self) -> Result<&'a str, DecodeError> {
        str::from_utf8(self.rest()).map_err(|_| DecodeError::NotUtf8)
    }
}

fn qos(flags: u8) -> Qos {
    match (flags >> 5) & 3 {
        0 => Qos::AtMostOnce,
        1 => Qos::AtLeastOnce,
        2 => Qos::ExactlyOnce,
        _ => Qos::Connectionless,
    }
}
