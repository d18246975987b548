//! The streams of a client that has opened more than one.

use shard_engine::StreamInfo;
use shard_quic::{Endpoint, QuicKey, StreamId};
use shard_streams::{Aside, Refused, Stream, Streams, Wish};
use wire_message::Instant;
use wire_mqtt::{Frame, PacketId, frame};

use super::code;
use super::outgoing::{NotListening, Outgoing};
use crate::limits::STREAMS_OPENED_MAX;

/// Priority of a client's first stream, which carries the answers to its pings. Clients give others -100 to 100.
const FIRST_STREAM_PRIORITY: i32 = 1000;

/// Streams of one client, the first one in front. Until the client is connected only that is read.
#[derive(Debug)]
pub(crate) struct Lanes {
    all: Vec<Lane>,
    /// Whose turn it is to be read.
    turn: usize,
    /// Who makes one connection of them, once the client is connected.
    streams: Option<Streams>,
    packet_bytes_max: u32,
    /// Whether they are to be written to after a while, because one of them takes nothing.
    is_watched: bool,
}

#[derive(Debug)]
struct Lane {
    id: StreamId,
    /// There may be something to read.
    readable: bool,
    /// Part of a packet.
    partial: Vec<u8>,
    outgoing: Outgoing,
    course: Course,
    /// The client does not listen to it any more.
    is_deaf: bool,
}

/// Whether a stream is still wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Course {
    /// The client has said all on it.
    Finished,
    /// It is.
    On,
    /// It was opened for subscriptions that have ended.
    Spent,
}

/// What a stream of a client had.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Taken {
    /// Something, or nothing yet.
    Some,
    /// Its end, after which it is for what the client still gets.
    End(StreamId),
    /// Something that no stream may have, or its reset.
    Fault(StreamId),
}

impl Lanes {
    pub(crate) fn new(first: StreamId) -> Self {
        Self {
            all: vec![Lane::new(first)],
            turn: 0,
            streams: None,
            packet_bytes_max: 0,
            is_watched: false,
        }
    }

    pub(crate) fn add(&mut self, stream: StreamId) {
        self.all.push(Lane::new(stream));
    }

    /// Whether packets of all of them are taken.
    pub(crate) const fn are_open(&self) -> bool {
        self.streams.is_some()
    }

    /// The client is connected: takes over what the first stream has, of `partial` a part of a packet.
    pub(crate) fn open(
        &mut self,
        division: StreamInfo,
        (partial, outgoing): (Vec<u8>, Outgoing),
        (endpoint, quic): (&mut Endpoint, QuicKey),
    ) {
        endpoint.prioritise(quic, self.all[0].id, FIRST_STREAM_PRIORITY);
        let StreamInfo {
            version,
            topic_alias_max,
            aside,
            ..
        } = division;
        let mut streams = Streams::new(version, topic_alias_max, aside);
        streams.begin(outgoing.left());
        self.streams = Some(streams);
        self.packet_bytes_max = division.packet_bytes_max;
        self.all[0].partial = partial;
        self.all[0].outgoing = outgoing;
    }

    /// There may be something to read on a stream.
    pub(crate) fn wake(&mut self, stream: StreamId) {
        if let Some(lane) = self.all.iter_mut().find(|lane| lane.id == stream) {
            lane.readable = lane.course != Course::Finished;
        }
    }

    /// Reads from the next stream that has something, and appends whole packets to `plain` as the engine is
    /// to see them; `None` if there is nothing on any. `is_taken` is as in [`Streams::receive`].
    pub(crate) fn read(
        &mut self,
        endpoint: &mut Endpoint,
        quic: QuicKey,
        buffer: &mut [u8],
        is_taken: impl Fn(PacketId) -> bool,
        plain: &mut Vec<u8>,
    ) -> Option<Taken> {
        let count = self.all.len();
        let mut turns = (0..count).map(|step| (self.turn + step) % count);
        let index = turns.find(|index| self.all[*index].readable)?;
        self.turn = index + 1;
        let lane = &mut self.all[index];
        let read = endpoint.read(quic, lane.id, buffer);
        let Some(read) = read.ok().filter(|_| !lane.is_deaf) else {
            lane.readable = false;
            return Some(Taken::Fault(lane.id));
        };
        lane.readable = read.bytes == buffer.len() && !read.finished;
        if read.finished {
            lane.course = Course::Finished;
        }
        let id = lane.id;
        lane.partial.extend_from_slice(&buffer[..read.bytes]);
        if self.take_packets(index, is_taken, plain).is_err() {
            self.all[index].readable = false;
            return Some(Taken::Fault(id));
        }
        Some(if read.finished {
            Taken::End(id)
        } else {
            Taken::Some
        })
    }

    fn take_packets(
        &mut self,
        index: usize,
        is_taken: impl Fn(PacketId) -> bool,
        plain: &mut Vec<u8>,
    ) -> Result<(), Refused> {
        let (lane, Some(streams)) = (&mut self.all[index], &mut self.streams) else {
            return Ok(());
        };
        let stream = Stream(lane.id.number());
        let mut start = 0;
        let outcome = loop {
            let rest = &lane.partial[start..];
            match frame(rest, self.packet_bytes_max) {
                Ok(Frame::Whole { size }) => {
                    let packet = &rest[..size as usize];
                    if let Err(refused) = streams.receive(stream, packet, &is_taken, plain) {
                        break Err(refused);
                    }
                    start += size as usize;
                }
                Ok(Frame::More { .. }) => break Ok(()),
                // The engine tells the client what is wrong.
                Err(_) if stream == Stream::CONTROL => {
                    plain.extend_from_slice(rest);
                    start = lane.partial.len();
                    break Ok(());
                }
                Err(error) => break Err(error.into()),
            }
        };
        if start == lane.partial.len() {
            lane.partial = Vec::new();
        } else {
            lane.partial.drain(..start);
        }
        outcome
    }

    /// Deals out what the engine has for the client.
    pub(super) fn deal(
        &mut self,
        outgoing: &mut Outgoing,
        (endpoint, quic): (&mut Endpoint, QuicKey),
        spare: &mut Vec<Vec<u8>>,
        now: Instant,
    ) {
        let (lanes, Some(streams)) = (&mut self.all, &mut self.streams) else {
            return;
        };
        let mut packets = outgoing.untouched();
        while let Some(dealt) = streams.deal(packets) {
            if dealt.goes {
                let mut all = lanes.iter_mut();
                match all.find(|lane| lane.id.number() == dealt.stream.0) {
                    Some(lane) => _ = lane.outgoing.push(dealt.packet, spare),
                    None => streams.written(dealt.stream, 0, now),
                }
            }
            if let Some(wish) = dealt.wish {
                fulfil(&wish, lanes, streams, (&mut *endpoint, quic));
            }
            packets = dealt.rest;
        }
        while let Some(spent) = streams.take_spent() {
            let lane = lanes.iter_mut().find(|lane| lane.id.number() == spent.0);
            if let Some(lane) = lane.filter(|lane| lane.course == Course::On) {
                lane.course = Course::Spent;
            }
        }
        outgoing.clear(spare);
    }

    /// Writes what the streams take; returns how many bytes the engine can be told are sent. Streams that the client does
    /// not listen to any more are found when they are read. `recall` is as in [`Streams::release`].
    pub(super) fn write(
        &mut self,
        (endpoint, quic): (&mut Endpoint, QuicKey),
        spare: &mut Vec<Vec<u8>>,
        now: Instant,
        recall: &mut dyn FnMut(PacketId) -> bool,
    ) -> Result<usize, NotListening> {
        let (lanes, Some(streams)) = (&mut self.all, &mut self.streams) else {
            return Ok(0);
        };
        let mut is_done = false;
        while !is_done {
            for (index, lane) in lanes.iter_mut().enumerate() {
                if let Err(NotListening) = lane.outgoing.write(endpoint, (quic, lane.id), spare) {
                    if index == 0 {
                        return Err(NotListening);
                    }
                    (lane.is_deaf, lane.readable) = (true, true);
                }
                streams.written(Stream(lane.id.number()), lane.outgoing.left(), now);
            }
            is_done = true;
            while let Some((stream, packet)) = streams.release(recall) {
                let mut all = lanes.iter_mut();
                match all.find(|lane| lane.id.number() == stream.0) {
                    Some(lane) => _ = lane.outgoing.push(&packet, spare),
                    None => streams.written(stream, 0, now),
                }
                is_done = false;
            }
        }
        self.end_lanes(endpoint, quic);
        let streams = self.streams.as_mut();
        Ok(streams.map_or(0, Streams::take_sent))
    }

    /// Ends the streams on which nothing more is to be said.
    fn end_lanes(&mut self, endpoint: &mut Endpoint, quic: QuicKey) {
        let streams = &self.streams;
        let owes = |stream| streams.as_ref().is_some_and(|streams| streams.owes(stream));
        self.all.retain(|lane| {
            let stream = Stream(lane.id.number());
            let is_over = stream != Stream::CONTROL && lane.course != Course::On;
            if !is_over || !lane.outgoing.is_empty() || owes(stream) {
                return true;
            }
            endpoint.finish(quic, lane.id);
            if lane.course == Course::Spent {
                endpoint.stop(quic, lane.id, code::DONE);
            }
            false
        });
    }

    /// What the engine is to know of deliveries, before it is told of bytes.
    pub(crate) fn take_news(&mut self) -> Option<Aside> {
        self.streams.as_mut().and_then(Streams::take_news)
    }

    /// Whether an acknowledgement may let the streams have more.
    pub(crate) fn has_lines(&self) -> bool {
        self.streams.as_ref().is_some_and(Streams::has_lines)
    }

    /// Whether the streams are to be written to again after [`shard_streams::PATIENCE`], which is said once until
    /// [`Self::watched`].
    pub(crate) fn watch(&mut self) -> bool {
        let is_wanted = self.streams.as_ref().is_some_and(Streams::has_suspects);
        is_wanted && !core::mem::replace(&mut self.is_watched, true)
    }

    /// That time is over.
    pub(crate) const fn watched(&mut self) {
        self.is_watched = false;
    }

    /// The streams for which nothing is left to write.
    pub(super) fn written(&self) -> impl Iterator<Item = StreamId> {
        let lanes = self.all.iter();
        lanes
            .filter(|lane| lane.outgoing.is_empty())
            .map(|lane| lane.id)
    }

    /// The client has said all on a stream. It stays until the last answer is written.
    pub(crate) fn finish(&mut self, stream: StreamId) {
        if let Some(streams) = &mut self.streams {
            streams.finish(Stream(stream.number()));
        }
    }

    /// Gives what belongs to a stream to the first one. Returns the deliveries that may be lost with it.
    pub(crate) fn lose(&mut self, stream: StreamId) -> Vec<PacketId> {
        let streams = self.streams.as_mut();
        streams.map_or_else(Vec::new, |streams| streams.lose(Stream(stream.number())))
    }

    /// Forgets a stream that is lost; returns the bytes that the engine can be told are sent.
    pub(crate) fn drop_unsent(&mut self, stream: StreamId) -> u32 {
        self.remove(stream);
        let bytes = self.streams.as_mut().map_or(0, Streams::take_sent);
        u32::try_from(bytes).unwrap_or(u32::MAX)
    }

    /// Forgets a stream; whether none is left.
    pub(crate) fn remove(&mut self, stream: StreamId) -> bool {
        self.all.retain(|lane| lane.id != stream);
        self.all.is_empty()
    }
}

/// Does what a client wants for its subscriptions beyond MQTT. If it allows no further stream, or has enough of them,
/// the messages come on the one that subscribed.
fn fulfil(
    wish: &Wish,
    lanes: &mut Vec<Lane>,
    streams: &mut Streams,
    (endpoint, quic): (&mut Endpoint, QuicKey),
) {
    let mut stream = wish.stream;
    if wish.opens
        && lanes.len() < STREAMS_OPENED_MAX
        && let Some(opened) = endpoint.open_stream(quic)
    {
        stream = Stream(opened.number());
        lanes.push(Lane::new(opened));
        streams.grant(wish, stream);
    }
    // Nothing goes before answers to pings.
    if let Some(priority) = wish.priority.filter(|_| stream != Stream::CONTROL)
        && let Some(lane) = lanes.iter().find(|lane| lane.id.number() == stream.0)
    {
        endpoint.prioritise(quic, lane.id, priority.into());
    }
}

impl Lane {
    fn new(id: StreamId) -> Self {
        Self {
            id,
            readable: true,
            partial: Vec::new(),
            outgoing: Outgoing::default(),
            course: Course::On,
            is_deaf: false,
        }
    }
}
