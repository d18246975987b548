//! Moves bytes between QUIC streams and the engine.

use shard_engine::{ConnectionKey, Handover, Input};
use shard_quic::{ReadError, StreamId};
use shard_quic_mux::STALL_TIMEOUT;
use shard_uring::SocketKey;
use wire_message::ShardId;

use super::Shard;
use super::feed::Source;
use super::quic::client_tag;
use super::receive::lingering_tag;
use crate::connections::Io;
use crate::limits::READ_BYTES;
use crate::lingering::LingeringKey;
use crate::quic::{EndReason, QuicClient, QuicRingMessage, QuicTransfer, StreamStopped, code};

impl Shard {
    /// Registers the QUIC client of a connection that the engine has just created.
    pub(super) fn attach_client(&mut self, connection: ConnectionKey, client: QuicClient) {
        let io = self.state.connections.insert(connection, SocketKey::VOID);
        io.layered = true;
        self.state.clients.insert(connection, Box::new(client));
    }

    /// Feeds stream data to the engine, as [`Self::serve_ready`] does for sockets. Unread data applies backpressure
    /// through flow control.
    pub(super) fn serve_stream(&mut self, connection: ConnectionKey) {
        let Some(client) = self.state.clients.get_mut(connection) else {
            // A datagram gateway's connection is readable only when its translator has ended it.
            return self.transport_closed(connection, false);
        };
        if let Some(end_reason) = client.end_reason {
            return self.transport_closed(connection, end_reason == EndReason::Finished);
        }
        let is_held = client.held_input().is_some();
        if self.activate_multi_stream(connection) {
            return self.serve_multi_stream(connection);
        }
        let bytes = if is_held {
            0
        } else {
            self.read_stream(connection)
        };
        let held_from = self.hold_stream_request(connection, bytes);
        let bytes = held_from.unwrap_or(bytes);
        let state = &mut self.state;
        let client = state.clients.get_mut(connection);
        let ended = client.is_none_or(|client| client.end_reason.is_some());
        let Some(io) = state.connections.get_mut(connection) else {
            return;
        };
        io.readable = ended || held_from.is_some() || bytes == READ_BYTES;
        if bytes == 0 {
            self.requeue(connection);
        } else if io.unread.is_some() {
            self.feed_unread(connection, Source::Socket(bytes));
        } else {
            self.feed_received(connection, Source::Socket(bytes));
        }
    }

    /// Reads the control stream into the read buffer and returns the byte count.
    fn read_stream(&mut self, connection: ConnectionKey) -> usize {
        let state = &mut self.state;
        let Some(client) = state.clients.get_mut(connection) else {
            return 0;
        };
        let endpoint = &mut self.quic[client.listener].endpoint;
        match client.read(endpoint, &mut state.buffer[..READ_BYTES]) {
            Ok(taken) => {
                if taken.finished {
                    client.end_reason = Some(EndReason::Finished);
                }
                taken.bytes
            }
            Err(ReadError::Closed | ReadError::Reset(_)) => {
                client.end_reason = Some(EndReason::Aborted);
                0
            }
        }
    }

    /// Ends a client whose connection or control stream has failed. Received data is buffered first, before the
    /// endpoint discards it, because one datagram may hold both a DISCONNECT and the close.
    pub(super) fn client_ended(&mut self, connection: ConnectionKey, end_reason: EndReason) {
        while self.read_multi_stream(connection) {
            self.buffer_input(connection, Source::Layers);
            self.state.scratch.plain.clear();
        }
        loop {
            let bytes = self.read_stream(connection);
            if bytes == 0 {
                break;
            }
            self.buffer_input(connection, Source::Socket(bytes));
        }
        if let Some(client) = self.state.clients.get_mut(connection) {
            client.end_reason.get_or_insert(end_reason);
            if end_reason == EndReason::Lost {
                client.quic = None;
            }
        }
        self.readable(connection, true);
    }

    /// Appends `source` to the connection's unconsumed input.
    fn buffer_input(&mut self, connection: ConnectionKey, source: Source) {
        let state = &mut self.state;
        let read = source.bytes(&state.buffer, &state.scratch.plain);
        if let Some(io) = state.connections.get_mut(connection)
            && !read.is_empty()
        {
            let unread = io.unread.get_or_insert_default();
            unread.append(read, io.wanted as usize);
            io.refeed = !io.paused;
        }
    }

    /// Writes staged output as far as flow control allows. Must not be called while engine outputs are being performed.
    pub(super) fn write_stream(&mut self, connection: ConnectionKey) {
        let state = &mut self.state;
        let Some(client) = state.clients.get_mut(connection) else {
            return self.flush_peer(connection);
        };
        let endpoint = &mut self.quic[client.listener].endpoint;
        let (engine, now) = (&mut self.engine, state.now);
        let recall = &mut |id| engine.recall(connection, id, now);
        let written = client.write(endpoint, &mut state.spare, now, recall);
        let is_multi_stream = client.multi_stream.is_some();
        if let Some(multi_stream) = client.active_streams() {
            if multi_stream.arm_stall_timer() {
                state.stalled.push_back((now + STALL_TIMEOUT, connection));
            }
            if let Some(report) = multi_stream.take_blocked().map(Box::new) {
                self.handle_input(Input::StreamReport { connection, report });
            }
        }
        match written {
            Ok(bytes) => {
                let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
                if bytes > 0 {
                    self.handle_input(Input::Sent { connection, bytes });
                }
                if is_multi_stream {
                    // Data streams become readable after CONNACK, and reading also detects stopped ones.
                    self.readable(connection, false);
                }
            }
            Err(StreamStopped) => self.client_ended(connection, EndReason::Aborted),
        }
    }

    /// Starts the lingering close of a QUIC client that the engine has closed.
    pub(super) fn linger_client(&mut self, connection: ConnectionKey) {
        let Some(client) = self.state.clients.remove(connection) else {
            return self.state.gateways.disconnect(connection, self.state.now);
        };
        let Some(quic) = client.quic else {
            return;
        };
        let (now, listener) = (self.state.now, client.listener);
        let code = match client.end_reason {
            Some(EndReason::Denied) => Some(code::DENIED),
            Some(EndReason::Aborted) => Some(code::STREAM_LOST),
            Some(EndReason::Finished | EndReason::Lost) | None => None,
        };
        if let Some(code) = code {
            let endpoint = &mut self.quic[listener].endpoint;
            return endpoint.close(quic, code, b"", now);
        }
        let key = self.state.lingering_clients.insert(client, now);
        let endpoint = &mut self.quic[listener].endpoint;
        endpoint.retag(quic, lingering_tag(key));
        self.poll_lingering_client(key, None);
    }

    /// Advances the close of a lingering client. `done` is a stream that was fully delivered or stopped.
    pub(super) fn poll_lingering_client(&mut self, key: LingeringKey, done: Option<StreamId>) {
        let state = &mut self.state;
        let Some(client) = state.lingering_clients.get_mut(key) else {
            return;
        };
        let endpoint = &mut self.quic[client.listener].endpoint;
        let is_done = done.is_some_and(|stream| client.stream_delivered(stream))
            || client.stream.is_none()
            || client
                .flush_and_finish(endpoint, &mut state.spare, state.now)
                .is_err();
        if is_done && let Some(client) = state.lingering_clients.remove(key) {
            self.close_client(&client);
        }
    }

    /// Closes a client's QUIC connection without an error.
    pub(super) fn close_client(&mut self, client: &QuicClient) {
        if let Some(quic) = client.quic {
            let endpoint = &mut self.quic[client.listener].endpoint;
            endpoint.close(quic, code::DONE, b"", self.state.now);
        }
    }

    /// Hands a client over to its home shard.
    pub(super) fn hand_over_client(
        &mut self,
        connection: ConnectionKey,
        io: Io,
        to: ShardId,
        handover: Handover,
    ) {
        let Some(mut client) = self.state.clients.remove(connection) else {
            return self.hand_over_peer(connection, io, to, handover);
        };
        let endpoint = &mut self.quic[client.listener].endpoint;
        let detached = client.quic.take().and_then(|quic| {
            endpoint.retag(quic, 0);
            endpoint.detach(quic, to)
        });
        let transfer = Box::new(QuicTransfer {
            handover,
            client: *client,
            detached,
            unread: io.unread.map_or_else(Vec::new, |unread| unread.into_vec()),
        });
        let rings = self.rings_to(to);
        rings.discard_slot();
        // A handover is never dropped.
        _ = rings.push_quic(QuicRingMessage::Handover(transfer));
    }

    /// Takes over a client from the shard that accepted it.
    pub(super) fn accept_quic_handover(&mut self, transfer: QuicTransfer) {
        let QuicTransfer {
            handover,
            mut client,
            detached,
            unread,
        } = transfer;
        let connection = self.engine.accept_handover(&handover, self.state.now);
        let (listener, mut moved) = (client.listener, None);
        let endpoint = &mut self.quic[listener].endpoint;
        if let Some(detached) = detached {
            let quic = endpoint.attach(detached, self.state.now, &mut self.state.quic_outputs);
            endpoint.retag(quic, client_tag(connection));
            client.quic = Some(quic);
            let address = endpoint.peer_address(quic);
            moved = address.filter(|address| *address != handover.peer);
        } else {
            client.end_reason.get_or_insert(EndReason::Lost);
        }
        self.attach_client(connection, client);
        if let Some(peer) = moved {
            self.client_moved(listener, connection, peer);
        }
        self.keep_unread(connection, unread);
        self.readable(connection, false);
        self.handle_quic_outputs(listener);
    }
}
