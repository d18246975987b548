//! An engine's outputs, which the driver performs.

use core::ops::Range;
use std::sync::Arc;

use store_model::{Batch, Read, RequestId};
use wire_message::{Message, ShardId};
use wire_mqtt::PacketId;

use super::control::ControlOutput;
use super::ring::{Handover, RingMessage, RingReply};
use crate::key::ConnectionKey;

/// An action for the driver. Actions must be performed in order.
#[derive(Debug)]
pub enum Output {
    /// Push to the reply ring of `to`. The requester has reserved the slot.
    Answer {
        /// The shard that asked.
        to: ShardId,
        /// The answer.
        answer: RingReply,
    },
    /// Submit a store read, ordered after earlier batches. The store's ring has a free slot.
    Ask(RequestId, Read),
    /// Flush and close the connection, which invalidates its key. The driver drops a peer that does
    /// not read after a grace period.
    Close {
        /// The connection.
        connection: ConnectionKey,
        /// Whether the client has sent DISCONNECT.
        got_disconnect: bool,
    },
    /// Send a message to the control plane.
    Control(Box<ControlOutput>),
    /// Notify a shard that the writes for its entries up to `through` are durable. Cumulative, so
    /// only the latest notification must arrive.
    Durable {
        /// The shard.
        to: ShardId,
        /// The sequence number of the last durable entry.
        through: u64,
    },
    /// Move the transport and its unconsumed bytes to another shard as [`RingMessage::Handover`],
    /// which invalidates the connection's key. A ring slot is reserved.
    HandOver {
        /// The connection.
        connection: ConnectionKey,
        /// The session's home shard.
        to: ShardId,
        /// The connection's state. The driver adds the transport and the bytes.
        handover: Box<Handover>,
    },
    /// Push to the message ring of `to`. The engine has reserved the slot.
    Push {
        /// The receiver.
        to: ShardId,
        /// The entry.
        entry: RingMessage,
    },
    /// Feed the connection's unconsumed bytes again, then read on.
    Resume {
        /// The connection.
        connection: ConnectionKey,
    },
    /// Append bytes to the connection's send buffer.
    Send {
        /// The connection.
        connection: ConnectionKey,
        /// A range of [`Outputs::bytes`], which many connections may share.
        range: Range<u32>,
        /// An offset in the range, and the packet ID to write there (big-endian) in this
        /// connection's copy.
        packet_id: Option<(u32, PacketId)>,
    },
    /// Queue a message's payload on the connection without copying it.
    SendPayload {
        /// The connection.
        connection: ConnectionKey,
        /// The message.
        message: Arc<Message>,
    },
    /// Hand a batch to the store, whose ring has room.
    Store(Batch),
}

/// A reusable buffer for the engine's outputs.
///
/// The driver performs all actions in order, then clears the buffer.
#[derive(Debug, Default)]
pub struct Outputs {
    /// What to do, in order.
    pub actions: Vec<Output>,
    /// Encoded packets that [`Output::Send`] refers to.
    pub bytes: Vec<u8>,
}

impl Outputs {
    /// Clears the buffer and keeps its capacity.
    pub fn clear(&mut self) {
        self.actions.clear();
        self.bytes.clear();
    }

    /// Sends something to the control plane.
    pub(crate) fn control(&mut self, output: ControlOutput) {
        self.actions.push(Output::Control(Box::new(output)));
    }

    /// Closes a connection whose client has not sent DISCONNECT.
    pub(crate) fn close(&mut self, connection: ConnectionKey) {
        self.actions.push(Output::Close {
            connection,
            got_disconnect: false,
        });
    }

    /// Sends bytes to a connection, merging with the previous action if the ranges are adjacent.
    pub(crate) fn send(
        &mut self,
        connection: ConnectionKey,
        range: Range<u32>,
        packet_id: Option<(u32, PacketId)>,
    ) {
        if packet_id.is_none()
            && let Some(Output::Send {
                connection: last,
                range: before,
                packet_id: None,
            }) = self.actions.last_mut()
            && *last == connection
            && before.end == range.start
        {
            before.end = range.end;
            return;
        }
        self.actions.push(Output::Send {
            connection,
            range,
            packet_id,
        });
    }

    /// Whether there is nothing to do.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.actions.is_empty()
    }
}

/// Four actions take three cache lines.
const _: () = assert!(size_of::<Output>() <= 48);
