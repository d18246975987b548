//! One connection, and the stream in it that carries MQTT.

use loadgen_work::{ClientNumber, Lanes};
use quinn_proto::{Dir, ReadError, Side, StreamId, WriteError};
use wire_message::Instant;

use super::streams::Streams;
use super::timers::NEVER;
use super::{PendingEvents, Reading};
use crate::limits::{QUIC_HANDSHAKE_MAX, QUIC_SILENCE_MAX};

/// A `quinn-proto` connection and the generator's state for it.
#[expect(
    clippy::struct_excessive_bools,
    reason = "they are independent of each other"
)]
pub(super) struct Connection {
    pub(super) quic: Box<quinn_proto::Connection>,
    pub(super) mode: StreamMode,
    /// Time of the connect or of the last address change.
    pub(super) began: Instant,
    /// The key of its timer entry.
    pub(super) due: Instant,
    /// Timeout for the pending handshake, stream credit or close.
    pub(super) deadline: Instant,
    pub(super) client: ClientNumber,
    /// The worker's socket that it sends from and receives at.
    pub(super) socket: u16,
    pub(super) phase: Phase,
    /// Whether the broker presented a certificate, which means a full handshake.
    pub(super) is_full_handshake: bool,
    /// The broker has not answered at the new address.
    pub(super) is_migrating: bool,
    /// Whether it is in the send queue.
    pub(super) queued: bool,
    /// Whether it is in the event queue.
    pub(super) has_queued_events: bool,
    /// The connection is drained, but its client has not released it.
    pub(super) is_drained: bool,
    /// Events not yet delivered to the client.
    pub(super) pending_events: PendingEvents,
}

const _: () = assert!(
    size_of::<Option<Connection>>() <= 96,
    "what an idle connection costs besides quinn-proto's part"
);

/// Single-stream or multi-stream operation.
pub(super) enum StreamMode {
    /// One stream, with the bytes blocked by flow control.
    One(Vec<u8>),
    Several(Box<Streams>),
}

/// Connection phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// The handshake is in progress.
    Opening,
    /// Established.
    Open,
    /// The client has started a graceful close.
    Closing,
    /// Released by its client and draining.
    Over,
}

/// The control stream: the first stream that a client opens.
pub(super) const MQTT: fn() -> StreamId = || StreamId::new(Side::Client, Dir::Bi, 0);

/// What was read from a stream.
pub(super) struct StreamRead {
    pub(super) bytes: usize,
    pub(super) end: Option<End>,
    /// Whether a flow control update must be sent.
    pub(super) should_transmit: bool,
}

/// How a stream ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// The broker sent FIN.
    Finished,
    /// The broker reset the stream.
    Reset,
}

impl Connection {
    pub(super) fn new(
        quic: quinn_proto::Connection,
        client: ClientNumber,
        lanes: Option<Lanes>,
        socket: u16,
        now: Instant,
    ) -> Self {
        Self {
            quic: Box::new(quic),
            mode: match lanes {
                None => StreamMode::One(Vec::new()),
                Some(lanes) => StreamMode::Several(Box::new(Streams::new(lanes))),
            },
            began: now,
            due: NEVER,
            deadline: NEVER,
            client,
            socket,
            phase: Phase::Opening,
            is_full_handshake: false,
            is_migrating: false,
            queued: false,
            has_queued_events: false,
            is_drained: false,
            pending_events: PendingEvents::default(),
        }
    }

    /// Opens the control stream after the handshake, or fails if the broker allows no streams.
    pub(super) fn connected(&mut self) {
        if self.phase != Phase::Opening {
            return;
        }
        self.deadline = NEVER;
        if self.quic.streams().open(Dir::Bi).is_some() {
            self.phase = Phase::Open;
            self.pending_events.opened = true;
            if let StreamMode::Several(streams) = &mut self.mode {
                streams.begin(&mut self.quic);
            }
        } else {
            self.pending_events.lost = Some("QUIC: the broker allows no streams".into());
        }
    }

    /// The handshake deadline, given when the last datagram arrived from the broker.
    pub(super) fn handshake_deadline(&self, last_received: Instant) -> Instant {
        (last_received + QUIC_SILENCE_MAX).min(self.began + QUIC_HANDSHAKE_MAX)
    }

    /// Reads into `buffer`. The flag is set if a flow control update must be sent.
    pub(super) fn read(&mut self, buffer: &mut [u8]) -> (Reading, bool) {
        if let StreamMode::Several(streams) = &mut self.mode {
            return streams.read(&mut self.quic, buffer);
        }
        let piece = read_stream(&mut self.quic, MQTT(), buffer);
        let reading = match (piece.bytes, piece.end) {
            (0, Some(_)) => Reading::Finished,
            (bytes, _) => Reading::Bytes(bytes),
        };
        (reading, piece.should_transmit)
    }

    /// Arms or clears the timeout for stream credit.
    pub(super) fn update_stream_deadline(&mut self, now: Instant) {
        let StreamMode::Several(streams) = &self.mode else {
            return;
        };
        if self.phase != Phase::Open {
            return;
        }
        if !streams.is_stream_limited() {
            self.deadline = NEVER;
        } else if self.deadline == NEVER {
            self.deadline = now + QUIC_SILENCE_MAX;
        }
    }

    /// Number of bytes blocked by flow control.
    pub(super) fn left(&self) -> usize {
        match &self.mode {
            StreamMode::One(unsent) => unsent.len(),
            StreamMode::Several(streams) => streams.left(),
        }
    }

    /// Writes `packets`, buffering what flow control blocks.
    pub(super) fn write(&mut self, packets: &[u8]) {
        match &mut self.mode {
            StreamMode::One(unsent) => {
                let mut written = 0;
                if unsent.is_empty() {
                    written = write_stream(&mut self.quic, MQTT(), packets);
                }
                unsent.extend_from_slice(&packets[written..]);
            }
            StreamMode::Several(streams) => streams.write(&mut self.quic, packets),
        }
    }

    /// Flushes buffered bytes. Returns whether any were written.
    pub(super) fn write_unsent(&mut self) -> bool {
        let unsent = match &mut self.mode {
            StreamMode::One(unsent) => unsent,
            StreamMode::Several(streams) => return streams.send(&mut self.quic),
        };
        let written = write_stream(&mut self.quic, MQTT(), unsent);
        if written < unsent.len() {
            unsent.drain(..written);
        } else {
            *unsent = Vec::new();
            if self.phase == Phase::Closing {
                self.finish();
            }
        }
        written > 0
    }

    /// Finishes the send side once all buffered bytes are written.
    pub(super) fn finish(&mut self) {
        match &mut self.mode {
            StreamMode::One(unsent) if unsent.is_empty() => {
                // Fails harmlessly if the stream is already stopped or closed.
                _ = self.quic.send_stream(MQTT()).finish();
            }
            StreamMode::One(_) => {}
            StreamMode::Several(streams) => streams.finish(&mut self.quic),
        }
    }
}

/// Reads from a stream until it blocks or ends, or `buffer` is full.
pub(super) fn read_stream(
    quic: &mut quinn_proto::Connection,
    stream: StreamId,
    buffer: &mut [u8],
) -> StreamRead {
    let mut piece = StreamRead {
        bytes: 0,
        end: None,
        should_transmit: false,
    };
    let mut stream = quic.recv_stream(stream);
    let Ok(mut chunks) = stream.read(true) else {
        piece.end = Some(End::Finished);
        return piece;
    };
    while piece.bytes < buffer.len() && piece.end.is_none() {
        match chunks.next(buffer.len() - piece.bytes) {
            Ok(Some(chunk)) => {
                let end = piece.bytes + chunk.bytes.len();
                buffer[piece.bytes..end].copy_from_slice(&chunk.bytes);
                piece.bytes = end;
            }
            Err(ReadError::Blocked) => break,
            Ok(None) => piece.end = Some(End::Finished),
            Err(ReadError::Reset(_)) => piece.end = Some(End::Reset),
        }
    }
    piece.should_transmit = chunks.finalize().should_transmit();
    piece
}

/// Writes as much as flow control allows and returns the number of bytes consumed.
pub(super) fn write_stream(
    quic: &mut quinn_proto::Connection,
    stream: StreamId,
    bytes: &[u8],
) -> usize {
    let mut written = 0;
    // A writable event is raised only after a write has blocked.
    while written < bytes.len() {
        match quic.send_stream(stream).write(&bytes[written..]) {
            Ok(more) => written += more,
            Err(WriteError::Blocked) => break,
            // The stream is closed, so discard the bytes.
            Err(WriteError::Stopped(_) | WriteError::ClosedStream) => return bytes.len(),
        }
    }
    written
}
