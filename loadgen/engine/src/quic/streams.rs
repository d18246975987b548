//! MQTT over several streams of one QUIC connection.
//!
//! A *lane* is a stream by its index in [`Lanes`]. Lane 0 is the control stream.

use loadgen_work::Lanes;
use quinn_proto::{Connection, Dir, StreamId, VarInt};

use super::Reading;
use super::connection::{End, MQTT, read_stream, write_stream};
use crate::limits::QUIC_STREAMS_FROM_BROKER_MAX;

/// The open streams of a connection.
pub(super) struct Streams {
    /// Routes packets to streams.
    lanes: Lanes,
    /// Stream id per lane. The client opens streams on first use.
    opened: Vec<Option<StreamId>>,
    /// The lane that is read next.
    next_lane: usize,
    /// Whether sending is blocked by the broker's stream limit.
    is_stream_limited: bool,
    /// The client has started a graceful close.
    is_closing: bool,
    /// The broker has ended the control stream.
    is_over: bool,
}

impl Streams {
    pub(super) fn new(lanes: Lanes) -> Self {
        Self {
            lanes,
            opened: Vec::new(),
            next_lane: 0,
            is_stream_limited: false,
            is_closing: false,
            is_over: false,
        }
    }

    /// Registers the control stream, and allows broker-initiated streams if configured.
    pub(super) fn begin(&mut self, quic: &mut Connection) {
        self.opened = vec![Some(MQTT())];
        if self.lanes.allows_broker_lanes() {
            let count = VarInt::from_u32(QUIC_STREAMS_FROM_BROKER_MAX);
            quic.set_max_concurrent_streams(Dir::Bi, count);
        }
    }

    /// Whether sending is blocked by the broker's stream limit.
    pub(super) const fn is_stream_limited(&self) -> bool {
        self.is_stream_limited
    }

    /// Number of bytes blocked by flow control.
    pub(super) fn left(&self) -> usize {
        self.lanes.left()
    }

    /// Accepts broker-initiated streams.
    pub(super) fn accept(&mut self, quic: &mut Connection) {
        while let Some(stream) = quic.streams().accept(Dir::Bi) {
            let lane = self.lanes.grow();
            self.opened.resize(lane, None);
            self.opened.push(Some(stream));
        }
    }

    /// Writes `packets`, buffering what flow control blocks.
    pub(super) fn write(&mut self, quic: &mut Connection, packets: &[u8]) {
        self.lanes.write(packets);
        self.send(quic);
    }

    /// Flushes buffered bytes. Returns whether any were written.
    pub(super) fn send(&mut self, quic: &mut Connection) -> bool {
        let mut has_sent = false;
        self.is_stream_limited = false;
        for lane in 0..self.lanes.count() {
            if !self.lanes.unsent(lane).is_empty() {
                let Some(stream) = self.stream(lane, quic) else {
                    self.is_stream_limited = true;
                    continue;
                };
                let written = write_stream(quic, stream, self.lanes.unsent(lane));
                self.lanes.sent(lane, written);
                has_sent |= written > 0;
            }
            let may_finish = lane > 0 || self.is_closing;
            if may_finish
                && self.lanes.is_finished(lane)
                && let Some(Some(stream)) = self.opened.get(lane)
            {
                // Fails harmlessly if the stream is already stopped or closed.
                _ = quic.send_stream(*stream).finish();
            }
        }
        has_sent
    }

    /// Finishes the send side once all buffered bytes are written.
    pub(super) fn finish(&mut self, quic: &mut Connection) {
        self.is_closing = true;
        self.send(quic);
    }

    /// The stream of a lane, opened if need be; `None` if the broker allows no more now.
    fn stream(&mut self, lane: usize, quic: &mut Connection) -> Option<StreamId> {
        if self.opened.len() <= lane {
            self.opened.resize(lane + 1, None);
        }
        let opened = &mut self.opened[lane];
        *opened = opened.or_else(|| quic.streams().open(Dir::Bi));
        *opened
    }

    /// Reads complete packets from the streams, round-robin. The flag is set if there is something
    /// to send.
    pub(super) fn read(&mut self, quic: &mut Connection, buffer: &mut [u8]) -> (Reading, bool) {
        let (count, mut should_transmit) = (self.opened.len(), false);
        for _ in 0..count {
            if self.lanes.arrived() >= buffer.len() {
                break;
            }
            let lane = self.next_lane % count;
            self.next_lane = lane + 1;
            match self.read_lane(lane, quic, buffer) {
                Ok(has_update) => should_transmit |= has_update,
                Err(reason) => return (Reading::Broken(reason), should_transmit),
            }
        }
        // A finished lane may have released the deferred DISCONNECT.
        should_transmit |= self.send(quic);
        match self.lanes.read(buffer) {
            0 if self.is_over => (Reading::Finished, should_transmit),
            bytes => (Reading::Bytes(bytes), should_transmit),
        }
    }

    /// Reads a lane until enough packets are queued to fill `buffer`. Returns whether a flow control update
    /// must be sent.
    fn read_lane(
        &mut self,
        lane: usize,
        quic: &mut Connection,
        buffer: &mut [u8],
    ) -> Result<bool, &'static str> {
        let Some(stream) = self.opened[lane] else {
            return Ok(false);
        };
        let mut should_transmit = false;
        while self.lanes.arrived() < buffer.len() {
            let piece = read_stream(quic, stream, buffer);
            should_transmit |= piece.should_transmit;
            let taken = self.lanes.receive(lane, &buffer[..piece.bytes]);
            taken.map_err(|_broken| "protocol violation on a QUIC stream")?;
            match piece.end {
                Some(_) if lane == 0 => self.is_over = true,
                Some(End::Reset) if !self.is_closing => return Err("the broker reset a stream"),
                Some(_) => self.lanes.end(lane),
                None => {}
            }
            if piece.bytes < buffer.len() {
                break;
            }
        }
        Ok(should_transmit)
    }
}
