//! A published message, and the payload by which it is recognized.

use core::fmt;

use wire_message::{Instant, Qos};
use wire_mqtt::ReasonCode;

use super::{ClientNumber, Seq, SessionId};
use crate::links::LinkId;

/// The hexadecimal digits of a message's number, with which its payload begins.
const DIGITS: usize = 4;

/// Follows the number, so that a payload can be found inside a stored record.
pub(crate) const MARKER: &[u8] = b"<message>";

/// The number of a message, which its payload carries.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PublishId(pub(crate) usize);

impl fmt::Display for PublishId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "m{}", self.0)
    }
}

impl fmt::Debug for PublishId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// One transmission of a PUBLISH.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Transmission {
    /// When the client encoded it, which is before it left.
    pub(crate) sent: Seq,
    /// The time of that.
    pub(crate) at: Instant,
    pub(crate) link: LinkId,
}

/// Whether a will may be published, by what has become of its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WillState {
    /// It may not, unless the broker ends the connection.
    Open,
    /// It may or may not.
    Ended,
    /// It must.
    Due,
    /// It may not, because the broker has read DISCONNECT.
    Withdrawn,
    /// It may not, because its client was back within the delay or the grace period.
    Returned,
}

/// A message.
#[derive(Clone, Debug)]
pub(crate) struct Published {
    pub(crate) publisher: ClientNumber,
    /// The publisher's session; `None` for a will.
    pub(crate) session: Option<SessionId>,
    pub(crate) will: Option<WillState>,
    pub(crate) topic: String,
    pub(crate) qos: Qos,
    /// Whether it is to be retained.
    pub(crate) retain: bool,
    /// Payload size: at least four bytes. An empty payload has no message number and clears the retained message.
    pub(crate) payload_bytes: usize,
    /// Whether it has user properties to forward.
    pub(crate) has_properties: bool,
    /// As its publisher has written it, without a mount point.
    pub(crate) response_topic: Option<String>,
    pub(crate) correlation_data: Option<Vec<u8>>,
    /// Message expiry interval.
    pub(crate) expiry_s: Option<u32>,
    /// Seconds after which it is published.
    pub(crate) delay_s: Option<u32>,
    /// When its client first encoded it, as a PUBLISH or within CONNECT.
    pub(crate) since: Instant,
    /// When it was sent; more than once after reconnecting.
    pub(crate) transmissions: Vec<Transmission>,
    /// When an engine last consumed it. Only standalone runs know that.
    pub(crate) accepted: Option<Instant>,
    /// When its acknowledgement without an error arrived: PUBACK, or PUBREC.
    pub(crate) acknowledged: Option<Seq>,
    /// When an acknowledgement with an error arrived.
    pub(crate) refused: Option<(Seq, ReasonCode)>,
    /// Whether it may be lost unless acknowledged, because of a restart or a lagging disk.
    pub(crate) may_be_lost: bool,
}

impl Published {
    /// A plain message that has not been sent. The client that sends it fills in its publisher and the time.
    pub(crate) fn new(topic: impl Into<String>, qos: Qos, payload_bytes: usize) -> Self {
        Self {
            publisher: ClientNumber(0),
            session: None,
            will: None,
            topic: topic.into(),
            qos,
            retain: false,
            payload_bytes,
            has_properties: false,
            response_topic: None,
            correlation_data: None,
            expiry_s: None,
            delay_s: None,
            since: Instant::ZERO,
            transmissions: Vec::new(),
            accepted: None,
            acknowledged: None,
            refused: None,
            may_be_lost: false,
        }
    }

    /// Whether it is a will, sent by the broker.
    pub(crate) const fn is_will(&self) -> bool {
        self.will.is_some()
    }

    /// When it was first sent; `None`: it is a will.
    pub(crate) fn first_sent(&self) -> Option<Seq> {
        self.transmissions
            .first()
            .map(|transmission| transmission.sent)
    }

    /// Maximum number of copies: the broker treats each QoS 1 retransmission as a new message.
    pub(crate) fn copies(&self) -> usize {
        match self.qos {
            Qos::AtLeastOnce => self.transmissions.len().max(1),
            Qos::AtMostOnce | Qos::ExactlyOnce => 1,
        }
    }

    /// Whether the broker must have it: it was acknowledged, consumed at QoS 0, or is a will that is due.
    pub(crate) const fn is_certain(&self) -> bool {
        match (self.will, self.qos) {
            (Some(state), _) => matches!(state, WillState::Due),
            (None, Qos::AtMostOnce) => self.accepted.is_some() && !self.may_be_lost,
            (None, Qos::AtLeastOnce | Qos::ExactlyOnce) => self.acknowledged.is_some(),
        }
    }

    /// The payload of message `id`: its number, the marker and a fixed pattern. The first kilobyte is ASCII.
    pub(crate) fn payload(&self, id: PublishId) -> Vec<u8> {
        let number = u16::try_from(id.0).expect("a run has fewer than 65,536 messages");
        let pattern = (0_u8..=255).flat_map(|byte| [byte; 8]).cycle();
        let bytes = format!("{number:04X}").into_bytes().into_iter();
        let bytes = bytes.chain(MARKER.iter().copied()).chain(pattern);
        bytes.take(self.payload_bytes).collect()
    }
}

/// The number that a payload carries, if it is not empty.
pub(crate) fn publish_id_in(payload: &[u8]) -> Option<PublishId> {
    let digits = str::from_utf8(payload.get(..DIGITS)?).ok()?;
    usize::from_str_radix(digits, 16).ok().map(PublishId)
}

/// The messages whose number and `marker` occur in `bytes`.
pub(crate) fn marked_in<'a>(
    bytes: &'a [u8],
    marker: &'a [u8],
) -> impl Iterator<Item = PublishId> + 'a {
    let mut at = 0;
    bytes
        .split(|byte| *byte == marker[0])
        .filter_map(move |part| {
            at += part.len() + 1;
            let number = bytes.get(at.checked_sub(DIGITS + 1)?..)?;
            publish_id_in(number).filter(|_| number[DIGITS..].starts_with(marker))
        })
}
