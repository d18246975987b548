//! What a frame carries from a shard to another node: messages, and interest in them.
//!
//! ```text
//! kind 1 | archive of its particulars, behind its length | bytes that these speak of | what earlier versions skip
//! ```

use std::borrow::Cow;

use rkyv::{Archive, Serialize};
use wire_message::{ShardId, append};

use super::content::owned;
use super::frame::{self, FRAME_ROOM};
use super::{Content, Leavers, Letter, LinkError, Ticket, Witness};

/// The content of a frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Freight<'a> {
    /// Interest, for one shard of the receiver.
    Interest(ShardId, Content),
    /// What concerns sessions, for one shard of the receiver.
    Letter(ShardId, Cow<'a, Letter>),
    /// A message.
    Message(MessageFreight<'a>),
    /// Usual publishes of one client.
    Packets(PacketsFreight<'a>),
}

/// A message for the sessions of the receiving node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessageFreight<'a> {
    /// Where it was published.
    pub topic: &'a [u8],
    /// Encoded properties.
    pub properties: &'a [u8],
    /// The application's bytes.
    pub payload: &'a [u8],
    /// Who published it.
    pub publisher: u64,
    /// Seconds for which it is worth delivering; `None`: for ever.
    pub expiry_s: Option<u32>,
    /// Quality of service, 0 to 2.
    pub qos: u8,
    /// The RETAIN flag.
    pub retain: bool,
    /// Whether ordinary subscriptions get it.
    pub plain: bool,
    /// Shared subscriptions of which one member gets it, by their hashes.
    pub groups: Vec<u64>,
    /// When the node that it was published to received it, in milliseconds since 1970 by that node's clock; `None`: that has an
    /// earlier version. Stands behind the payload.
    pub received_at: Option<u64>,
    /// What it is known by if it comes again: for QoS 2. Stands behind the time, and needs one.
    pub ticket: Option<Ticket>,
    /// Who has it from earlier attempts. They stand behind the ticket as an archive, if there are any, and need one.
    pub witnesses: Vec<Witness>,
    /// It is for these sessions only. They stand before all else, behind a kind of their own: earlier versions skip the message.
    pub leavers: Option<Leavers>,
    /// Nobody waits to hear that the receiver is done with it, so that it may say so later, for many frames at once. Stands in the place of
    /// the ticket: what has one is not patient.
    pub is_patient: bool,
}

/// Publishes of one client, in order, as they came.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PacketsFreight<'a> {
    /// Who published them.
    pub publisher: u64,
    /// Whether they are packets of MQTT 5.0.
    pub is_v5: bool,
    /// The packets.
    pub bytes: &'a [u8],
    /// When they came, as for a message.
    pub received_at: Option<u64>,
    /// As for a message, if one of them has QoS 2.
    pub ticket: Option<Ticket>,
    /// As for a message.
    pub is_patient: bool,
}

impl PacketsFreight<'_> {
    /// Bytes before the packets of a frame that is made where they stand.
    pub const ROOM: usize = FRAME_ROOM + PACKETS_HEAD;

    /// Bytes behind them, at the most.
    pub const END: usize = 8 + Ticket::BYTES;

    /// Makes a frame for [`super::Sender::push_frame`] of these packets, which stand in `frame` behind [`Self::ROOM`] bytes.
    /// What `self` has of them does not count.
    ///
    /// # Panics
    ///
    /// If there is no such room.
    pub fn frame(&self, frame: &mut Vec<u8>) {
        self.enclose(frame, FRAME_ROOM);
    }

    /// Puts what belongs to packets before and behind them: they stand at the end of `out`, behind room that begins at `start`.
    fn enclose(&self, out: &mut Vec<u8>, start: usize) {
        let (head, packets) = out[start..].split_at_mut(PACKETS_HEAD);
        let particulars = PacketsV1 {
            publisher: self.publisher,
            bytes: length(packets),
            is_v5: self.is_v5,
        };
        let (begin, archive) = head.split_at_mut(1 + 4);
        begin[0] = PACKETS;
        begin[1..].copy_from_slice(&length(archive).to_le_bytes());
        frame::put_into(&particulars, archive);
        put_end(self.received_at, self.ticket, self.is_patient, out);
    }
}

#[derive(Archive, Serialize)]
struct MessageV1 {
    publisher: u64,
    topic_bytes: u32,
    properties_bytes: u32,
    payload_bytes: u32,
    /// [`FOR_EVER`]: it does not expire.
    expiry_s: u32,
    qos: u8,
    retain: bool,
    plain: bool,
    groups: Vec<u64>,
}

#[derive(Archive, Serialize)]
struct PacketsV1 {
    publisher: u64,
    bytes: u32,
    is_v5: bool,
}

/// Bytes before packets: their kind, and the archive behind its length.
const PACKETS_HEAD: usize = 1 + 4 + size_of::<ArchivedPacketsV1>();

const FOR_EVER: u32 = u32::MAX;

/// All that stands behind the time of what is patient.
const PATIENT: u8 = 1;

const INTEREST: u8 = 0;
const MESSAGE: u8 = 1;
const PACKETS: u8 = 2;
const LETTER: u8 = 3;
const MESSAGE_FOR_LEAVERS: u8 = 4;

impl<'a> Freight<'a> {
    /// Whether nobody waits to hear that the receiver is done with it.
    #[must_use]
    pub const fn is_patient(&self) -> bool {
        match self {
            Self::Interest(..) | Self::Letter(..) => false,
            Self::Message(message) => message.is_patient,
            Self::Packets(packets) => packets.is_patient,
        }
    }

    /// Appends the freight, for [`super::Sender::push`].
    ///
    /// # Panics
    ///
    /// If a part has 4 GiB or more: no packet has.
    pub fn write(&self, out: &mut Vec<u8>) {
        match self {
            Self::Interest(shard, content) => {
                out.extend([INTEREST, shard.0]);
                content.write(out);
            }
            Self::Letter(shard, letter) => {
                out.extend([LETTER, shard.0]);
                letter.write(out);
            }
            Self::Message(message) => {
                let particulars = MessageV1 {
                    publisher: message.publisher,
                    topic_bytes: length(message.topic),
                    properties_bytes: length(message.properties),
                    payload_bytes: length(message.payload),
                    expiry_s: message.expiry_s.unwrap_or(FOR_EVER),
                    qos: message.qos,
                    retain: message.retain,
                    plain: message.plain,
                    groups: message.groups.clone(),
                };
                match message.leavers {
                    Some(leavers) => {
                        out.push(MESSAGE_FOR_LEAVERS);
                        leavers.write(out);
                    }
                    None => out.push(MESSAGE),
                }
                frame::put(&particulars, out);
                for part in [message.topic, message.properties, message.payload] {
                    append(out, part);
                }
                put_end(message.received_at, message.ticket, message.is_patient, out);
                if !message.witnesses.is_empty() {
                    frame::put(&message.witnesses, out);
                }
            }
            Self::Packets(packets) => {
                let start = out.len();
                out.extend([0; PACKETS_HEAD]);
                append(out, packets.bytes);
                packets.enclose(out, start);
            }
        }
    }

    /// Reads what [`super::Receiver::handle_bytes`] gave; `None` if it is of a later version's kind.
    ///
    /// # Errors
    ///
    /// [`LinkError::Malformed`]; close the connection.
    pub fn read(content: &'a [u8]) -> Result<Option<Self>, LinkError> {
        let (kind, body) = content.split_first().ok_or(LinkError::Malformed)?;
        match *kind {
            INTEREST => {
                let (shard, body) = body.split_first().ok_or(LinkError::Malformed)?;
                let content = Content::read(body)?;
                Ok(content.map(|content| Self::Interest(ShardId(*shard), content)))
            }
            LETTER => {
                let (shard, body) = body.split_first().ok_or(LinkError::Malformed)?;
                let letter = Letter::read(body)?.map(Cow::Owned);
                Ok(letter.map(|letter| Self::Letter(ShardId(*shard), letter)))
            }
            MESSAGE => read_message(body, None).map(|message| Some(Self::Message(message))),
            MESSAGE_FOR_LEAVERS => {
                let body_behind = body.get(Leavers::BYTES..).ok_or(LinkError::Malformed)?;
                let message = read_message(body_behind, Leavers::read(body))?;
                Ok(Some(Self::Message(message)))
            }
            PACKETS => {
                let particulars = frame::read::<ArchivedPacketsV1>(body)?;
                let mut rest = behind_archive(body)?;
                Ok(Some(Self::Packets(PacketsFreight {
                    publisher: particulars.publisher.to_native(),
                    is_v5: particulars.is_v5,
                    bytes: part(&mut rest, particulars.bytes.to_native())?,
                    received_at: rest.first_chunk().map(|at| u64::from_le_bytes(*at)),
                    ticket: rest.get(8..).and_then(Ticket::read),
                    is_patient: rest.get(8..) == Some(&[PATIENT]),
                })))
            }
            _ => Ok(None),
        }
    }
}

fn read_message(body: &[u8], leavers: Option<Leavers>) -> Result<MessageFreight<'_>, LinkError> {
    let particulars = frame::read::<ArchivedMessageV1>(body)?;
    let mut rest = behind_archive(body)?;
    let expiry_s = particulars.expiry_s.to_native();
    Ok(MessageFreight {
        topic: part(&mut rest, particulars.topic_bytes.to_native())?,
        properties: part(&mut rest, particulars.properties_bytes.to_native())?,
        payload: part(&mut rest, particulars.payload_bytes.to_native())?,
        publisher: particulars.publisher.to_native(),
        expiry_s: Some(expiry_s).filter(|seconds| *seconds != FOR_EVER),
        qos: particulars.qos,
        retain: particulars.retain,
        plain: particulars.plain,
        groups: particulars
            .groups
            .iter()
            .map(|hash| hash.to_native())
            .collect(),
        received_at: rest.first_chunk().map(|at| u64::from_le_bytes(*at)),
        ticket: rest.get(8..).and_then(Ticket::read),
        witnesses: rest
            .get(8 + Ticket::BYTES..)
            .and_then(|end| owned(end).ok())
            .unwrap_or_default(),
        leavers,
        is_patient: rest.get(8..) == Some(&[PATIENT]),
    })
}

/// Appends what the first version did not have.
fn put_end(received_at: Option<u64>, ticket: Option<Ticket>, is_patient: bool, out: &mut Vec<u8>) {
    let Some(at) = received_at else { return };
    out.extend(at.to_le_bytes());
    if let Some(ticket) = ticket {
        ticket.write(out);
    } else if is_patient {
        out.push(PATIENT);
    }
}

fn length(part: &[u8]) -> u32 {
    u32::try_from(part.len()).expect("a packet has less than 4 GiB")
}

/// What follows the first archive.
fn behind_archive(body: &[u8]) -> Result<&[u8], LinkError> {
    let behind = body.split_first_chunk().and_then(|(length, rest)| {
        let length = usize::try_from(u32::from_le_bytes(*length)).ok()?;
        rest.get(length..)
    });
    behind.ok_or(LinkError::Malformed)
}

/// Takes a part from the front of `rest`.
fn part<'a>(rest: &mut &'a [u8], length: u32) -> Result<&'a [u8], LinkError> {
    let length = usize::try_from(length).map_err(|_| LinkError::Malformed)?;
    let (part, behind) = rest.split_at_checked(length).ok_or(LinkError::Malformed)?;
    *rest = behind;
    Ok(part)
}

#[cfg(test)]
mod tests;
