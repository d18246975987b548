//! The sending end of a link.

use std::collections::VecDeque;

use thiserror::Error;
use wire_message::append;

use super::frame::{self, ArchivedProgressV1, ArchivedWelcomeV1, CONTENT, FRAME_ROOM, HEAD};
use super::limits::{CONTENT_BYTES_MAX, VERSION_MAX, VERSION_MIN};
use super::{Hello, LinkError, compression};
use crate::NodeId;

/// There is no room for the frame; nothing has changed.
///
/// The driver decides what follows: it drops messages that may be lost, and applies backpressure for the rest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("no room for the frame")]
pub struct Full;

/// The connection state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Connection {
    None,
    /// Waiting for the reply to the hello.
    Handshaking,
    Open {
        version: u16,
    },
}

/// Frames from one shard to one node, in order.
///
/// Frames stay in a bounded buffer until acknowledged, so a slow or unreachable node blocks only its own traffic.
#[derive(Debug)]
pub struct Sender {
    node: NodeId,
    incarnation: u64,
    shard: u8,
    shards: u16,
    /// Encoded frames, starting at sequence number `first`.
    frames: VecDeque<Vec<u8>>,
    first: u64,
    /// Number of buffered frames written to this connection or received on an earlier one.
    sent: usize,
    /// The last frame that has been written to any connection.
    written: u64,
    bytes: usize,
    bytes_sent: usize,
    bytes_max: usize,
    window: u64,
    connection: Connection,
    input: Vec<u8>,
    /// Compression buffer; `None` if compression is off.
    compression_buffer: Option<Vec<u8>>,
}

impl Sender {
    /// Creates the sender for one shard in `incarnation`, with a buffer limit of `bytes_max`.
    #[must_use]
    pub const fn new(
        node: NodeId,
        incarnation: u64,
        shard: u8,
        shards: u16,
        bytes_max: usize,
    ) -> Self {
        Self {
            node,
            incarnation,
            shard,
            shards,
            frames: VecDeque::new(),
            first: 1,
            sent: 0,
            written: 0,
            bytes: 0,
            bytes_sent: 0,
            bytes_max,
            window: 0,
            connection: Connection::None,
            input: Vec::new(),
            compression_buffer: None,
        }
    }

    /// Enables compression, where the receiver supports it and it saves space.
    pub fn compress(&mut self) {
        self.compression_buffer.get_or_insert_default();
    }

    /// Queues a frame, even while disconnected, and returns its sequence number, counted from 1.
    ///
    /// # Errors
    ///
    /// [`Full`] if it does not fit. An empty buffer accepts any frame of legal size.
    pub fn push(&mut self, content: &[u8]) -> Result<u64, Full> {
        self.push_with(content.len(), |out| out.extend(content))
    }

    /// Queues the payload that `write` appends. `expected` is a size hint.
    ///
    /// # Errors
    ///
    /// See [`Self::push`].
    pub fn push_with(
        &mut self,
        expected: usize,
        write: impl FnOnce(&mut Vec<u8>),
    ) -> Result<u64, Full> {
        let mut frame = Vec::with_capacity(FRAME_ROOM + expected);
        frame.extend([0; FRAME_ROOM]);
        write(&mut frame);
        self.push_frame(frame)
    }

    /// Queues a payload without copying it. It follows [`FRAME_ROOM`] bytes of headroom for the header.
    ///
    /// # Errors
    ///
    /// See [`Self::push`].
    ///
    /// # Panics
    ///
    /// If the headroom is missing.
    pub fn push_frame(&mut self, mut frame: Vec<u8>) -> Result<u64, Full> {
        let number = self.first + self.frames.len() as u64;
        let length = frame.len();
        let has_room = self.frames.is_empty() || self.bytes + length <= self.bytes_max;
        let rest = u32::try_from(length - 4).map_err(|_| Full)?;
        if !has_room || length > FRAME_ROOM + CONTENT_BYTES_MAX {
            return Err(Full);
        }
        frame[..4].copy_from_slice(&rest.to_le_bytes());
        frame[4] = CONTENT;
        frame[HEAD..FRAME_ROOM].copy_from_slice(&number.to_le_bytes());
        self.frames.push_back(frame);
        self.bytes += length;
        Ok(number)
    }

    /// Starts a new connection in place of any previous one, and appends the hello.
    pub fn connect(&mut self, out: &mut Vec<u8>) {
        self.disconnect();
        self.connection = Connection::Handshaking;
        let hello = Hello {
            node: self.node,
            run: self.incarnation,
            shard: self.shard,
            shards: self.shards,
            first: self.first,
            versions: (VERSION_MIN, VERSION_MAX),
        };
        hello.write(out);
    }

    /// Resets the connection state. Buffered frames remain.
    pub fn disconnect(&mut self) {
        self.connection = Connection::None;
        self.input.clear();
        self.window = 0;
    }

    /// Processes bytes from the receiver.
    ///
    /// # Errors
    ///
    /// [`LinkError`]; close the connection, and call [`Self::disconnect`].
    pub fn handle_bytes(&mut self, bytes: &[u8]) -> Result<(), LinkError> {
        let mut input = core::mem::take(&mut self.input);
        input.extend(bytes);
        let mut at = 0;
        while let Some((kind, body, length)) = frame::split(&input[at..])? {
            self.handle_frame(kind, body)?;
            at += length;
        }
        input.drain(..at);
        self.input = input;
        Ok(())
    }

    /// Appends the unsent frames that the window allows: at most `limit` bytes, or one larger frame.
    pub fn write(&mut self, limit: usize, out: &mut Vec<u8>) {
        let begin = out.len();
        while let Some(frame) = self.next_due() {
            let (written, length) = (out.len() - begin, frame.len());
            if written > 0 && written + length > limit {
                break;
            }
            append(out, frame);
            self.bytes_sent += length;
            self.sent += 1;
        }
        self.written = self.written.max(self.settled() + self.sent as u64);
        if let Some(buffer) = &mut self.compression_buffer
            && matches!(self.connection, Connection::Open { .. })
        {
            compression::compress(out, begin, buffer);
        }
    }

    /// Bytes not yet written to this connection; 0 while it is closed or the window is full.
    #[must_use]
    pub fn due_bytes(&self) -> usize {
        let due = self.next_due().map(|_| self.bytes - self.bytes_sent);
        due.unwrap_or(0)
    }

    /// The next frame, if the window allows it.
    fn next_due(&self) -> Option<&[u8]> {
        let Connection::Open { .. } = self.connection else {
            return None;
        };
        let frame = self.frames.get(self.sent)?;
        let in_flight = (self.bytes_sent + frame.len()) as u64;
        // A frame larger than the window goes alone.
        let has_window = in_flight <= self.window || self.sent == 0 && self.window > 0;
        has_window.then_some(frame)
    }

    /// The highest cumulatively acknowledged sequence number; 0: none.
    #[must_use]
    pub const fn settled(&self) -> u64 {
        self.first - 1
    }

    /// The highest sequence number ever written. The receiver cannot have any later frame.
    #[must_use]
    pub const fn written(&self) -> u64 {
        self.written
    }

    /// Mutable access to all payloads. Changes do not affect bytes already written to this connection.
    pub fn contents_mut(&mut self) -> impl Iterator<Item = &mut [u8]> {
        self.frames.iter_mut().map(|frame| &mut frame[FRAME_ROOM..])
    }

    /// Bytes of buffered frames.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// The version that this connection speaks, once the receiver has answered.
    #[must_use]
    pub const fn version(&self) -> Option<u16> {
        match self.connection {
            Connection::Open { version } => Some(version),
            Connection::None | Connection::Handshaking => None,
        }
    }

    fn handle_frame(&mut self, kind: u8, body: &[u8]) -> Result<(), LinkError> {
        match (kind, self.connection) {
            (frame::WELCOME, Connection::Handshaking) => {
                let welcome = frame::read::<ArchivedWelcomeV1>(body)?;
                let (next, version) = (welcome.next.to_native(), welcome.version.to_native());
                if !(VERSION_MIN..=VERSION_MAX).contains(&version) {
                    return Err(LinkError::Malformed);
                }
                let ahead = next
                    .checked_sub(self.first)
                    .and_then(|ahead| usize::try_from(ahead).ok());
                let ahead = ahead.filter(|ahead| *ahead <= self.frames.len());
                self.sent = ahead.ok_or(LinkError::OutOfSequence { next })?;
                let received = self.frames.iter().take(self.sent);
                self.bytes_sent = received.map(Vec::len).sum();
                self.connection = Connection::Open { version };
                Ok(())
            }
            (frame::PROGRESS, Connection::Open { .. }) => {
                let progress = frame::read::<ArchivedProgressV1>(body)?;
                self.window = progress.window.to_native();
                self.settle(progress.settled.to_native())
            }
            (frame::WELCOME | frame::PROGRESS, _) => Err(LinkError::Malformed),
            // Skip frame kinds from later versions.
            _ => Ok(()),
        }
    }

    /// Frees the acknowledged frames up to `number`.
    fn settle(&mut self, number: u64) -> Result<(), LinkError> {
        if number >= self.first + self.sent as u64 {
            return Err(LinkError::OutOfSequence { next: number });
        }
        while self.first <= number {
            let frame = self
                .frames
                .pop_front()
                .expect("it was sent and not settled");
            self.bytes -= frame.len();
            self.bytes_sent -= frame.len();
            self.sent -= 1;
            self.first += 1;
        }
        Ok(())
    }
}
