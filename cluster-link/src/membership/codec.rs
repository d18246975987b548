//! Encoding of gossip messages.

use std::sync::Arc;

use bytes::{Buf, BufMut};
use foca::{Header, Member, Message, State};
use thiserror::Error;

use super::identity::Identity;
use super::reader::Reader;
use crate::NodeId;

/// Why a message was not written or read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(crate) enum CodecError {
    #[error("datagram is full")]
    Full,
    #[error("datagram is malformed")]
    Malformed,
}

/// The gossip codec of one node.
pub(crate) struct Codec {
    /// The local identity as last sent. Its profile is the placeholder for identities encoded without one.
    own: Identity,
    is_leaving: bool,
    scratch: Vec<u8>,
}

impl Codec {
    pub(crate) const fn new(own: Identity, is_leaving: bool) -> Self {
        Self {
            own,
            is_leaving,
            scratch: Vec::new(),
        }
    }

    /// Runs `write` on a scratch buffer, and copies the result only if all of it fits.
    fn put(
        &mut self,
        mut to: impl BufMut,
        write: impl FnOnce(&mut Vec<u8>),
    ) -> Result<(), CodecError> {
        self.scratch.clear();
        write(&mut self.scratch);
        if to.remaining_mut() < self.scratch.len() {
            return Err(CodecError::Full);
        }
        to.put_slice(&self.scratch);
        Ok(())
    }
}

/// Runs `read` on `from` and advances past the consumed bytes.
fn take<T>(
    mut from: impl Buf,
    read: impl FnOnce(&mut Reader<'_>) -> Option<T>,
) -> Result<T, CodecError> {
    let mut reader = Reader(from.chunk());
    let before = reader.0.len();
    let value = read(&mut reader).ok_or(CodecError::Malformed)?;
    let used = before - reader.0.len();
    from.advance(used);
    Ok(value)
}

impl foca::Codec<Identity> for Codec {
    type Error = CodecError;

    fn encode_header(
        &mut self,
        header: &Header<Identity>,
        to: impl BufMut,
    ) -> Result<(), CodecError> {
        if self.own != header.src {
            self.own = header.src.clone();
        }
        self.put(to, |out| {
            // First, because every datagram begins with its sender.
            header.src.write(out);
            out.extend(header.src_incarnation.to_be_bytes());
            header.dst.write_without_profile(out);
            write_message(&header.message, out);
        })
    }

    fn decode_header(&mut self, from: impl Buf) -> Result<Header<Identity>, CodecError> {
        let fallback_profile = &self.own.profile;
        let mut header = take(from, |reader| {
            Some(Header {
                src: Identity::read(reader)?,
                src_incarnation: u16::from_be_bytes(reader.array()?),
                dst: Identity::read_without_profile(reader, |_| {
                    Some(Arc::clone(fallback_profile))
                })?,
                message: read_message(reader)?,
            })
        })?;
        let dst = &header.dst;
        let is_this_incarnation = dst.node == self.own.node && dst.run == self.own.run;
        // The sender knows only an address, or an identity from before a renewal. The reply updates it.
        if dst.node == NodeId::UNKNOWN
            || is_this_incarnation && header.message != Message::TurnUndead
        {
            header.dst = self.own.clone();
        }
        Ok(header)
    }

    fn encode_member(
        &mut self,
        member: &Member<Identity>,
        to: impl BufMut,
    ) -> Result<(), CodecError> {
        let state = match member.state() {
            // On a renewal, foca declares the previous identity down. Other nodes would consider this one down until
            // they learn the new identity.
            State::Down if member.id().node == self.own.node && !self.is_leaving => State::Alive,
            state @ (State::Alive | State::Suspect | State::Down) => state,
        };
        self.put(to, |out| {
            out.push(match state {
                State::Alive => 0,
                State::Suspect => 1,
                State::Down => 2,
            });
            out.extend(member.incarnation().to_be_bytes());
            member.id().write(out);
        })
    }

    fn decode_member(&mut self, from: impl Buf) -> Result<Member<Identity>, CodecError> {
        take(from, |reader| {
            let state = match reader.byte()? {
                0 => State::Alive,
                1 => State::Suspect,
                2 => State::Down,
                _ => return None,
            };
            let incarnation = u16::from_be_bytes(reader.array()?);
            Some(Member::new(Identity::read(reader)?, incarnation, state))
        })
    }
}

fn write_message(message: &Message<Identity>, out: &mut Vec<u8>) {
    let (tag, number, other_node) = match message {
        Message::Ping(number) => (0, Some(*number), None),
        Message::Ack(number) => (1, Some(*number), None),
        Message::PingReq {
            target,
            probe_number,
        } => (2, Some(*probe_number), Some(target)),
        Message::IndirectPing {
            origin,
            probe_number,
        } => (3, Some(*probe_number), Some(origin)),
        Message::IndirectAck {
            target,
            probe_number,
        } => (4, Some(*probe_number), Some(target)),
        Message::ForwardedAck {
            origin,
            probe_number,
        } => (5, Some(*probe_number), Some(origin)),
        Message::Announce => (6, None, None),
        Message::Feed => (7, None, None),
        Message::Gossip => (8, None, None),
        Message::Broadcast => (9, None, None),
        Message::TurnUndead => (10, None, None),
    };
    out.push(tag);
    out.extend(number);
    if let Some(identity) = other_node {
        // Include the address, which the recipient may not know.
        identity.write(out);
    }
}

fn read_message(reader: &mut Reader<'_>) -> Option<Message<Identity>> {
    Some(match reader.byte()? {
        0 => Message::Ping(reader.byte()?),
        1 => Message::Ack(reader.byte()?),
        2 => Message::PingReq {
            probe_number: reader.byte()?,
            target: Identity::read(reader)?,
        },
        3 => Message::IndirectPing {
            probe_number: reader.byte()?,
            origin: Identity::read(reader)?,
        },
        4 => Message::IndirectAck {
            probe_number: reader.byte()?,
            target: Identity::read(reader)?,
        },
        5 => Message::ForwardedAck {
            probe_number: reader.byte()?,
            origin: Identity::read(reader)?,
        },
        6 => Message::Announce,
        7 => Message::Feed,
        8 => Message::Gossip,
        9 => Message::Broadcast,
        10 => Message::TurnUndead,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use foca::Codec as _;

    use super::*;
    use crate::membership::Profile;

    #[test]
    fn every_message_round_trips() {
        let profile = Arc::new(Profile::new("a", "127.0.0.1:1".parse().expect("valid")));
        let identity = |node| Identity {
            node: NodeId([node; 16]),
            run: 5,
            renewal: 2,
            profile: Arc::clone(&profile),
        };
        let (other_node, number) = (identity(3), 77);
        let messages = [
            Message::Ping(number),
            Message::Ack(number),
            Message::PingReq {
                target: other_node.clone(),
                probe_number: number,
            },
            Message::IndirectPing {
                origin: other_node.clone(),
                probe_number: number,
            },
            Message::IndirectAck {
                target: other_node.clone(),
                probe_number: number,
            },
            Message::ForwardedAck {
                origin: other_node,
                probe_number: number,
            },
            Message::Announce,
            Message::Feed,
            Message::Gossip,
            Message::Broadcast,
            Message::TurnUndead,
        ];
        let mut codec = Codec::new(identity(2), false);
        for message in messages {
            let header = Header {
                src: identity(1),
                src_incarnation: 9,
                dst: identity(2),
                message,
            };
            let mut bytes = Vec::new();
            codec
                .encode_header(&header, &mut bytes)
                .expect("a vector has room");
            assert_eq!(codec.decode_header(&bytes[..]), Ok(header.clone()));
            for end in 0..bytes.len() {
                let cut = codec.decode_header(&bytes[..end]);
                assert_eq!(cut, Err(CodecError::Malformed), "{header:?} cut at {end}");
            }
            let mut small = [0; 40];
            let full = codec.encode_header(&header, &mut small[..]);
            assert_eq!((full, small), (Err(CodecError::Full), [0; 40]));
        }
    }
}
