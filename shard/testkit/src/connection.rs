//! The bytes of a client's connection, in both directions.

use core::ops::Range;

use shard_engine::{ConnectionKey, Engine, Next, Outputs, Received};
use wire_message::{Instant, ShardId};
use wire_mqtt::{Frame, PacketId, frame};

use crate::call_engine;

/// Names a connection across handovers. The test chooses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConnectionId(pub usize);

/// The broker's end of a connection.
#[derive(Debug, Default)]
pub struct Connection {
    /// Its shard and key; `None` during a handover and once it is closed.
    pub location: Option<(ShardId, ConnectionKey)>,
    /// Bytes from the client.
    pub unread: ReadBuffer,
    /// Bytes for the client, which the test takes.
    pub sent: Vec<u8>,
    /// Sent bytes whose completion [the test reports](crate::Node::is_manual).
    pub unreported: u32,
    /// Whether either side has closed it.
    pub is_closed: bool,
}

/// When the engine wants to be fed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReadState {
    /// Even without new bytes.
    Again,
    /// Not before it resumes the connection.
    Paused,
    /// When bytes arrive.
    #[default]
    Reading,
}

/// Bytes that were read and that the engine has not consumed.
#[derive(Debug, Default)]
pub struct ReadBuffer {
    /// The bytes.
    pub bytes: Vec<u8>,
    /// The length of the first packet, as far as the engine knows.
    pub wanted: usize,
    /// When to feed them.
    pub state: ReadState,
}

impl ReadBuffer {
    /// Offers the bytes to the engine once, and keeps the rest.
    pub fn feed(
        &mut self,
        engine: &mut Engine,
        key: ConnectionKey,
        now: Instant,
        out: &mut Outputs,
    ) -> Received {
        let received = call_engine(|| engine.received(key, &self.bytes, now, out));
        let length = self.bytes.len();
        assert!(received.consumed <= length, "{received:?} of {length}");
        self.bytes.drain(..received.consumed);
        self.wanted = 0;
        match received.next {
            Next::Again => self.state = ReadState::Again,
            Next::Gone => {}
            Next::More { wanted } => {
                assert!(wanted > self.bytes.len(), "{received:?} of {length}");
                (self.state, self.wanted) = (ReadState::Reading, wanted);
            }
            Next::Paused => self.state = ReadState::Paused,
        }
        received
    }
}

/// The bytes of a [`shard_engine::Output::Send`], with the connection's own packet ID.
#[must_use]
pub fn sent_bytes(bytes: &[u8], range: Range<u32>, packet_id: Option<(u32, PacketId)>) -> Vec<u8> {
    let mut copy = bytes[range.start as usize..range.end as usize].to_vec();
    if let Some((offset, id)) = packet_id {
        copy[offset as usize..][..2].copy_from_slice(&id.value().to_be_bytes());
    }
    copy
}

/// Splits a broker's output into packets, which must be whole.
pub fn packets(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    core::iter::from_fn(move || {
        let Ok(Frame::Whole { size }) = frame(bytes, u32::MAX) else {
            assert!(bytes.is_empty(), "not a whole packet: {bytes:?}");
            return None;
        };
        bytes.split_off(..size as usize)
    })
}
