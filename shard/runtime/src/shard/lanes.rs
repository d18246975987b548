//! QUIC clients with several streams: which is read when, and what becomes of those that end.

use shard_engine::{ConnectionKey, Input};
use shard_quic::StreamId;
use tracing::debug;

use super::Shard;
use super::feed::Source;
use crate::limits::READ_BYTES;
use crate::quic::{Ending, Lanes, Taken, code};

impl Shard {
    /// The first stream carries all of MQTT, others messages and subscriptions.
    pub(super) fn stream_opened(&mut self, connection: ConnectionKey, stream: StreamId) {
        let Some(client) = self.state.clients.get_mut(connection) else {
            return;
        };
        match client.stream {
            None => client.stream = Some(stream),
            Some(first) => {
                let lanes = client
                    .lanes
                    .get_or_insert_with(|| Box::new(Lanes::new(first)));
                lanes.add(stream);
            }
        }
        self.readable(connection, false);
    }

    pub(super) fn stream_readable(&mut self, connection: ConnectionKey, stream: StreamId) {
        let client = self.state.clients.get_mut(connection);
        if let Some(lanes) = client.and_then(|client| client.lanes.as_mut()) {
            lanes.wake(stream);
        }
        self.readable(connection, false);
    }

    /// Takes packets of all streams from now on, if the client is connected and its handshake over.
    pub(super) fn open_lanes(&mut self, connection: ConnectionKey) -> bool {
        let state = &mut self.state;
        let client = state.clients.get_mut(connection);
        let (Some(client), Some(io)) = (
            client.filter(|client| client.early.is_none()),
            state.connections.get_mut(connection),
        ) else {
            return false;
        };
        let Some(lanes) = client.lanes.as_mut() else {
            return false;
        };
        if lanes.are_open() {
            return true;
        }
        let (Some(quic), Some(division)) = (client.quic, self.engine.divide(connection)) else {
            return false;
        };
        // What the engine has not taken is a part of a packet: it takes whole ones before more is read.
        let partial = io
            .unread
            .take()
            .map_or_else(Vec::new, |unread| unread.into_vec());
        let left = (partial, core::mem::take(&mut client.outgoing));
        let endpoint = &mut self.quic[client.listener].endpoint;
        lanes.open(division, left, (endpoint, quic));
        true
    }

    /// Feeds the engine the packets of the next stream that has any.
    pub(super) fn serve_lanes(&mut self, connection: ConnectionKey) {
        let found = self.read_lanes(connection);
        let state = &mut self.state;
        let ending = state
            .clients
            .get_mut(connection)
            .map(|client| client.ending);
        let Some(io) = state.connections.get_mut(connection) else {
            return state.scratch.plain.clear();
        };
        io.readable = found || ending.flatten().is_some();
        if state.scratch.plain.is_empty() {
            if found {
                self.engine.bytes_arrived(connection, state.now);
            }
            self.come_back(connection);
        } else if io.unread.is_some() {
            self.feed_unread(connection, Source::Layers);
        } else {
            self.feed_received(connection, Source::Layers);
        }
        self.state.scratch.plain.clear();
    }

    /// Looks again at the streams of clients that took nothing a while ago.
    pub(super) fn look_at_lanes(&mut self) {
        let now = self.state.now;
        while let Some((_, connection)) = self.state.watched.pop_front_if(|(due, _)| *due <= now) {
            let client = self.state.clients.get_mut(connection);
            if let Some(lanes) = client.and_then(|client| client.divided()) {
                lanes.watched();
                self.write_stream(connection);
            }
        }
    }

    /// Leaves the packets of the next stream where layers leave theirs; whether there was any stream to read.
    pub(super) fn read_lanes(&mut self, connection: ConnectionKey) -> bool {
        let state = &mut self.state;
        let Some(client) = state.clients.get_mut(connection) else {
            return false;
        };
        let (Some(quic), None, first) = (client.quic, client.ending, client.stream) else {
            return false;
        };
        let endpoint = &mut self.quic[client.listener].endpoint;
        let Some(lanes) = client.divided() else {
            return false;
        };
        let engine = &self.engine;
        let awaits = |id| engine.awaits(connection, id);
        let plain = &mut state.scratch.plain;
        match lanes.read(
            endpoint,
            quic,
            &mut state.buffer[..READ_BYTES],
            awaits,
            plain,
        ) {
            None => return false,
            Some(Taken::Some) => {
                if lanes.has_lines() {
                    state.staged.push(connection);
                }
            }
            Some(Taken::End(stream)) if Some(stream) == first => {
                client.ending = Some(Ending::Finished);
            }
            Some(Taken::Fault(stream)) if Some(stream) == first => {
                client.ending = Some(Ending::GivenUp);
            }
            Some(Taken::End(stream)) => {
                // What is under way there still arrives, and answers to what it said.
                lanes.finish(stream);
                state.staged.push(connection);
            }
            Some(Taken::Fault(stream)) => {
                debug!(code = "stream_lost", shard = self.id.0, ?connection, %stream, "Stream lost");
                let deliveries = lanes.lose(stream);
                let bytes = lanes.drop_unsent(stream);
                state.staged.push(connection);
                endpoint.stop(quic, stream, code::STREAM_FAULT);
                endpoint.reset(quic, stream, code::STREAM_FAULT);
                self.tell(Input::Sent { connection, bytes });
                self.tell(Input::StreamLost {
                    connection,
                    deliveries,
                });
            }
        }
        true
    }
}
