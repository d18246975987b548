//! The streams of a client that has more than one.

use core::cmp::Reverse;

use bytes::Bytes;
use shard_engine::StreamInfo;
use shard_quic::{Endpoint, QuicKey, StreamId};
use shard_quic_mux::{Refused, Stream, StreamReport, StreamRequest, Streams};
use wire_message::Instant;
use wire_mqtt::{Frame, PacketId, frame_lenient};

use super::code;
use super::outgoing::{Outgoing, StreamStopped};
use crate::limits::{STREAM_UNPACED_BYTES_MAX, STREAMS_OPENED_MAX};

/// The control stream carries PINGRESP, so it outranks the data streams, whose priorities range from -100 to 100.
const CONTROL_STREAM_PRIORITY: i32 = 1000;

/// A client's streams by descending priority, starting with the control stream. The others are read only after
/// CONNECT is accepted.
#[derive(Debug)]
pub(crate) struct MultiStream {
    all: Vec<StreamState>,
    /// The round-robin position for reading.
    next_read: usize,
    /// The number of paced writes so far.
    writes: u64,
    /// Multiplexes the streams into one MQTT connection, once the client is connected.
    streams: Option<Streams>,
    packet_bytes_max: u32,
    /// Whether a retry is scheduled because a stream is stalled.
    is_timer_armed: bool,
}

#[derive(Debug)]
struct StreamState {
    id: StreamId,
    /// There may be something to read.
    readable: bool,
    /// An incomplete packet or, before multiplexing starts, the held input.
    partial: Vec<u8>,
    outgoing: Outgoing,
    priority: i32,
    /// The number of its last paced write, for round-robin among streams of equal priority.
    last_write: u64,
    /// Bytes written beyond the paced send window since then.
    unpaced_bytes: usize,
    /// The stream was found to have flow control credit, and has used none since.
    has_credit: bool,
    phase: Phase,
    /// The client has stopped receiving on this stream.
    is_stopped: bool,
}

/// The lifecycle phase of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The client has finished sending.
    Finished,
    /// The stream is in use.
    Open,
    /// The subscriptions for which it was opened have ended.
    Unused,
}

/// The result of reading one stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadOutcome {
    /// The stream is still open, whether or not it had data.
    Continue,
    /// The client finished the stream. Pending output is still sent on it.
    End(StreamId),
    /// The stream was aborted or carried an invalid packet.
    Fault(StreamId),
}

impl MultiStream {
    pub(crate) fn new(first: StreamId) -> Self {
        Self {
            all: vec![StreamState {
                priority: CONTROL_STREAM_PRIORITY,
                ..StreamState::new(first)
            }],
            writes: 0,
            next_read: 0,
            streams: None,
            packet_bytes_max: 0,
            is_timer_armed: false,
        }
    }

    pub(crate) fn add(&mut self, stream: StreamId) {
        self.all.push(StreamState::new(stream));
        if let Some(streams) = &mut self.streams {
            rank(&mut self.all, streams);
        }
    }

    /// Control stream input, of one read at most, that waits for multiplexing to start; `None` once it has.
    pub(crate) fn held_input(&mut self) -> Option<&mut Vec<u8>> {
        self.streams.is_none().then(|| &mut self.all[0].partial)
    }

    /// Whether all streams are being read.
    pub(crate) const fn is_active(&self) -> bool {
        self.streams.is_some()
    }

    /// Starts multiplexing after CONNECT. Takes over the control stream's incomplete input and unsent output.
    pub(crate) fn activate(
        &mut self,
        info: StreamInfo,
        (partial, outgoing): (Vec<u8>, Outgoing),
        (endpoint, quic): (&mut Endpoint, QuicKey),
    ) {
        endpoint.prioritise(quic, self.all[0].id, CONTROL_STREAM_PRIORITY);
        let StreamInfo {
            version,
            topic_alias_max,
            blocked_limits,
            ..
        } = info;
        let mut streams = Streams::new(version, topic_alias_max, blocked_limits);
        streams.begin(outgoing.left());
        self.streams = Some(streams);
        self.packet_bytes_max = info.packet_bytes_max;
        self.all[0].partial.splice(..0, partial);
        self.all[0].outgoing = outgoing;
    }

    pub(crate) fn set_readable(&mut self, stream: StreamId) {
        if let Some(state) = self.all.iter_mut().find(|state| state.id == stream) {
            state.readable = state.phase != Phase::Finished;
        }
    }

    /// Reads the next readable stream and appends its complete packets, rewritten for the engine, to `plain`. Returns
    /// `None` if no stream is readable. For `is_id_in_use`, see [`Streams::receive`].
    pub(crate) fn read(
        &mut self,
        endpoint: &mut Endpoint,
        quic: QuicKey,
        buffer: &mut [u8],
        is_id_in_use: impl Fn(PacketId) -> bool,
        plain: &mut Vec<u8>,
    ) -> Option<ReadOutcome> {
        let count = self.all.len();
        let mut indices = (0..count).map(|step| (self.next_read + step) % count);
        let index = indices.find(|index| self.all[*index].readable)?;
        self.next_read = index + 1;
        let state = &mut self.all[index];
        let read = endpoint.read(quic, state.id, buffer);
        let Some(read) = read.ok().filter(|_| !state.is_stopped) else {
            state.readable = false;
            return Some(ReadOutcome::Fault(state.id));
        };
        state.readable = read.bytes == buffer.len() && !read.finished;
        if read.finished {
            state.phase = Phase::Finished;
        }
        let id = state.id;
        state.partial.extend_from_slice(&buffer[..read.bytes]);
        if self.extract_packets(index, is_id_in_use, plain).is_err() {
            self.all[index].readable = false;
            return Some(ReadOutcome::Fault(id));
        }
        Some(if read.finished {
            ReadOutcome::End(id)
        } else {
            ReadOutcome::Continue
        })
    }

    fn extract_packets(
        &mut self,
        index: usize,
        is_id_in_use: impl Fn(PacketId) -> bool,
        plain: &mut Vec<u8>,
    ) -> Result<(), Refused> {
        let (state, Some(streams)) = (&mut self.all[index], &mut self.streams) else {
            return Ok(());
        };
        let stream = Stream(state.id.number());
        let mut start = 0;
        let outcome = loop {
            let rest = &state.partial[start..];
            match frame_lenient(rest, self.packet_bytes_max) {
                Ok(Frame::Whole { size }) => {
                    let packet = &rest[..size as usize];
                    if let Err(refused) = streams.receive(stream, packet, &is_id_in_use, plain) {
                        break Err(refused);
                    }
                    start += size as usize;
                }
                Ok(Frame::More { .. }) => break Ok(()),
                // Pass the bytes on, so that the engine reports the error to the client.
                Err(_) if stream == Stream::CONTROL => {
                    plain.extend_from_slice(rest);
                    start = state.partial.len();
                    break Ok(());
                }
                Err(error) => break Err(error.into()),
            }
        };
        if start == state.partial.len() {
            state.partial = Vec::new();
        } else {
            state.partial.drain(..start);
        }
        outcome
    }

    /// Distributes the engine's output to the streams. For `payload`, see [`Streams::route`].
    pub(super) fn dispatch(
        &mut self,
        (outgoing, payload): (&mut Outgoing, Option<&Bytes>),
        (endpoint, quic): (&mut Endpoint, QuicKey),
        spare: &mut Vec<Vec<u8>>,
        now: Instant,
    ) {
        let (states, Some(streams)) = (&mut self.all, &mut self.streams) else {
            return;
        };
        let mut packets = outgoing.as_mut_slice();
        while let Some(routed) = streams.route(packets, payload) {
            if routed.write_now {
                let mut all = states.iter_mut();
                match all.find(|state| state.id.number() == routed.stream.0) {
                    Some(state) => state.push(routed.packet, routed.payload, spare),
                    None => streams.written(routed.stream, 0, now),
                }
            }
            if let Some(request) = routed.stream_request {
                apply_request(&request, states, streams, (&mut *endpoint, quic));
            }
            packets = routed.rest;
        }
        while let Some(unused) = streams.take_unused() {
            let state = states
                .iter_mut()
                .find(|state| state.id.number() == unused.0);
            if let Some(state) = state.filter(|state| state.phase == Phase::Open) {
                state.phase = Phase::Unused;
            }
        }
        outgoing.clear(spare);
    }

    /// Writes as much as flow control allows, and returns the byte count to report to the engine as sent. A
    /// stopped data stream is reported by the next read. `recall` asks the engine to resend a blocked delivery;
    /// see [`Streams::release`].
    pub(super) fn write(
        &mut self,
        (endpoint, quic): (&mut Endpoint, QuicKey),
        spare: &mut Vec<Vec<u8>>,
        now: Instant,
        recall: &mut dyn FnMut(PacketId) -> bool,
    ) -> Result<usize, StreamStopped> {
        let (states, Some(streams)) = (&mut self.all, &mut self.streams) else {
            return Ok(0);
        };
        let mut is_done = false;
        while !is_done {
            for equals in states.chunk_by_mut(|a, b| a.priority == b.priority) {
                let last = (0..equals.len()).max_by_key(|index| equals[*index].last_write);
                let (served, next) = equals.split_at_mut(last.map_or(0, |last| last + 1));
                for state in next.iter_mut().chain(served) {
                    let stream = Stream(state.id.number());
                    if let Err(StreamStopped) = state.write(endpoint, quic, &mut self.writes, spare)
                    {
                        if stream == Stream::CONTROL {
                            return Err(StreamStopped);
                        }
                        (state.is_stopped, state.readable) = (true, true);
                    }
                    streams.check_stall(stream, now, || state.waits_for_link(endpoint, quic));
                    streams.written(stream, state.outgoing.left(), now);
                }
            }
            is_done = true;
            while let Some((stream, packet)) = streams.release(recall) {
                let mut all = states.iter_mut();
                match all.find(|state| state.id.number() == stream.0) {
                    Some(state) => state.push(&packet.bytes, packet.payload, spare),
                    None => streams.written(stream, 0, now),
                }
                is_done = false;
            }
        }
        self.finish_idle_streams(endpoint, quic);
        let streams = self.streams.as_mut();
        Ok(streams.map_or(0, Streams::take_sent))
    }

    /// Finishes and removes data streams that are out of use and have no pending output.
    fn finish_idle_streams(&mut self, endpoint: &mut Endpoint, quic: QuicKey) {
        let streams = &self.streams;
        let has_pending_responses = |stream| {
            streams
                .as_ref()
                .is_some_and(|streams| streams.has_pending_responses(stream))
        };
        self.all.retain(|state| {
            let stream = Stream(state.id.number());
            let is_over = stream != Stream::CONTROL && state.phase != Phase::Open;
            if !is_over || !state.outgoing.is_empty() || has_pending_responses(stream) {
                return true;
            }
            endpoint.finish(quic, state.id);
            if state.phase == Phase::Unused {
                endpoint.stop(quic, state.id, code::DONE);
            }
            false
        });
    }

    /// Changes to the blocked deliveries, which the engine must receive before the count of sent bytes.
    pub(crate) fn take_blocked(&mut self) -> Option<StreamReport> {
        self.streams.as_mut().and_then(Streams::take_report)
    }

    /// Whether packets are queued that an acknowledgement may release.
    pub(crate) fn has_queued(&self) -> bool {
        self.streams.as_ref().is_some_and(Streams::has_queued)
    }

    /// Returns whether to schedule another write after [`shard_quic_mux::STALL_TIMEOUT`]. It returns `true` only once until
    /// [`Self::clear_stall_timer`] is called.
    pub(crate) fn arm_stall_timer(&mut self) -> bool {
        let is_wanted = self.streams.as_ref().is_some_and(Streams::has_stalled);
        is_wanted && !core::mem::replace(&mut self.is_timer_armed, true)
    }

    pub(crate) const fn clear_stall_timer(&mut self) {
        self.is_timer_armed = false;
    }

    /// The streams for which nothing is left to write.
    pub(super) fn flushed(&self) -> impl Iterator<Item = StreamId> {
        let states = self.all.iter();
        states
            .filter(|state| state.outgoing.is_empty())
            .map(|state| state.id)
    }

    /// Records that the client finished a stream. It stays open until the last response is written.
    pub(crate) fn finish(&mut self, stream: StreamId) {
        if let Some(streams) = &mut self.streams {
            streams.finish(Stream(stream.number()));
        }
    }

    /// Reassigns a lost stream's state to the control stream. Returns the deliveries that may have been lost.
    pub(crate) fn lose(&mut self, stream: StreamId) -> Vec<PacketId> {
        let streams = self.streams.as_mut();
        streams.map_or_else(Vec::new, |streams| streams.lose(Stream(stream.number())))
    }

    /// Removes a lost stream, and returns the byte count to report to the engine as sent.
    pub(crate) fn drop_unsent(&mut self, stream: StreamId) -> u32 {
        self.remove(stream);
        let bytes = self.streams.as_mut().map_or(0, Streams::take_sent);
        u32::try_from(bytes).unwrap_or(u32::MAX)
    }

    /// Removes a stream, and returns whether it was the last one.
    pub(crate) fn remove(&mut self, stream: StreamId) -> bool {
        self.all.retain(|state| state.id != stream);
        self.all.is_empty()
    }
}

/// Applies a subscription's request for a dedicated stream or a priority. If the client's or the broker's stream limit
/// is reached, messages use the stream that carried the SUBSCRIBE.
fn apply_request(
    request: &StreamRequest,
    states: &mut Vec<StreamState>,
    streams: &mut Streams,
    (endpoint, quic): (&mut Endpoint, QuicKey),
) {
    let mut stream = request.stream;
    if request.opens
        && states.len() < STREAMS_OPENED_MAX
        && let Some(opened) = endpoint.open_stream(quic)
    {
        stream = Stream(opened.number());
        states.push(StreamState::new(opened));
        streams.grant(request, stream);
    }
    // The control stream keeps the highest priority.
    if let Some(priority) = request.priority.filter(|_| stream != Stream::CONTROL)
        && let Some(state) = states
            .iter_mut()
            .find(|state| state.id.number() == stream.0)
    {
        state.priority = priority.into();
        endpoint.prioritise(quic, state.id, state.priority);
    }
    rank(states, streams);
}

/// Sorts the streams by priority. A priority is low if it is negative, or below that of another data stream.
fn rank(states: &mut [StreamState], streams: &mut Streams) {
    states.sort_by_key(|state| Reverse(state.priority));
    let highest = states.get(1).map_or(0, |state| state.priority.max(0));
    let low = states.iter().filter(|state| state.priority < highest);
    streams.set_low_priority(low.map(|state| Stream(state.id.number())));
}

impl StreamState {
    fn new(id: StreamId) -> Self {
        Self {
            id,
            readable: true,
            partial: Vec::new(),
            outgoing: Outgoing::default(),
            priority: 0,
            last_write: 0,
            unpaced_bytes: 0,
            has_credit: false,
            phase: Phase::Open,
            is_stopped: false,
        }
    }

    fn push(&mut self, bytes: &[u8], payload: Option<Bytes>, spare: &mut Vec<Vec<u8>>) {
        self.outgoing.push(bytes, None, spare);
        if let Some(payload) = payload {
            self.outgoing.push_shared(payload);
        }
    }

    /// Writes at the link's pace. A small rest exceeds the paced window, which a loss on another stream can keep full
    /// for several round trips.
    fn write(
        &mut self,
        endpoint: &mut Endpoint,
        quic: QuicKey,
        writes: &mut u64,
        spare: &mut Vec<Vec<u8>>,
    ) -> Result<(), StreamStopped> {
        let (before, target) = (self.outgoing.left(), (quic, self.id));
        if before == 0 {
            return Ok(());
        }
        let chunk_bytes = endpoint.pace(quic);
        if self.outgoing.write(endpoint, target, chunk_bytes, spare)? > 0 {
            *writes += 1;
            (self.last_write, self.unpaced_bytes) = (*writes, 0);
        }
        if (1..=STREAM_UNPACED_BYTES_MAX - self.unpaced_bytes).contains(&self.outgoing.left()) {
            endpoint.suspend_pacing(quic);
            self.unpaced_bytes += self.outgoing.write(endpoint, target, chunk_bytes, spare)?;
        }
        self.has_credit &= self.outgoing.left() == before;
        Ok(())
    }

    /// Whether output is pending that the client is ready to receive.
    fn waits_for_link(&mut self, endpoint: &mut Endpoint, quic: QuicKey) -> bool {
        self.has_credit =
            !self.outgoing.is_empty() && (self.has_credit || endpoint.has_credit(quic, self.id));
        self.has_credit
    }
}
