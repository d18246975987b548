//! QUIC clients: from their streams into the engine, and back.

use shard_engine::{ConnectionKey, Handover, Input};
use shard_quic::{ReadError, StreamId};
use shard_streams::PATIENCE;
use shard_uring::SocketKey;
use wire_message::ShardId;

use super::Shard;
use super::feed::Source;
use super::quic::client_tag;
use super::receive::lingering_tag;
use crate::connections::Io;
use crate::limits::READ_BYTES;
use crate::lingering::LingeringKey;
use crate::quic::{Crossing, Ending, NotListening, QuicClient, QuicTransfer, code};

impl Shard {
    /// Takes in a client of a connection that the engine has just made.
    pub(super) fn house_client(&mut self, connection: ConnectionKey, client: QuicClient) {
        let io = self.state.connections.insert(connection, SocketKey::VOID);
        io.layered = true;
        self.state.clients.insert(connection, Box::new(client));
    }

    /// Feeds the engine what the client's stream has, as [`Self::serve_ready`] does with sockets. What is not
    /// read holds the client back.
    pub(super) fn serve_stream(&mut self, connection: ConnectionKey) {
        let Some(client) = self.state.clients.get_mut(connection) else {
            // A datagram gateway's connection is readable only when its translator has ended it.
            return self.transport_closed(connection, false);
        };
        if let Some(ending) = client.ending {
            return self.transport_closed(connection, ending == Ending::Finished);
        }
        if self.open_lanes(connection) {
            return self.serve_lanes(connection);
        }
        let bytes = self.read_stream(connection);
        let state = &mut self.state;
        let client = state.clients.get_mut(connection);
        let ended = client.is_none_or(|client| client.ending.is_some());
        let Some(io) = state.connections.get_mut(connection) else {
            return;
        };
        io.readable = ended || bytes == READ_BYTES;
        if bytes == 0 {
            self.come_back(connection);
        } else if io.unread.is_some() {
            self.feed_unread(connection, Source::Socket(bytes));
        } else {
            self.feed_received(connection, Source::Socket(bytes));
        }
    }

    /// Reads the client's stream into the read buffer; returns how many bytes there were.
    fn read_stream(&mut self, connection: ConnectionKey) -> usize {
        let state = &mut self.state;
        let Some(client) = state.clients.get_mut(connection) else {
            return 0;
        };
        let endpoint = &mut self.quic[client.listener].endpoint;
        match client.read(endpoint, &mut state.buffer[..READ_BYTES]) {
            Ok(taken) => {
                if taken.finished {
                    client.ending = Some(Ending::Finished);
                }
                taken.bytes
            }
            Err(ReadError::Closed | ReadError::Reset(_)) => {
                client.ending = Some(Ending::GivenUp);
                0
            }
        }
    }

    /// Ends a client whose connection or stream is broken. What has arrived before is taken out now, because
    /// it may be gone a moment later, and counts: a client may say goodbye and leave in one datagram.
    pub(super) fn client_ended(&mut self, connection: ConnectionKey, ending: Ending) {
        while self.read_lanes(connection) {
            self.keep_read(connection, Source::Layers);
            self.state.scratch.plain.clear();
        }
        loop {
            let bytes = self.read_stream(connection);
            if bytes == 0 {
                break;
            }
            self.keep_read(connection, Source::Socket(bytes));
        }
        if let Some(client) = self.state.clients.get_mut(connection) {
            client.ending.get_or_insert(ending);
            if ending == Ending::Lost {
                client.quic = None;
            }
        }
        self.readable(connection, true);
    }

    /// Keeps bytes for the engine behind those that it has not taken.
    fn keep_read(&mut self, connection: ConnectionKey, source: Source) {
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

    /// Writes what the engine has for the client, as far as the client takes it. Not while outputs of the engine
    /// are being performed.
    pub(super) fn write_stream(&mut self, connection: ConnectionKey) {
        let state = &mut self.state;
        let Some(client) = state.clients.get_mut(connection) else {
            return self.flush_peer(connection);
        };
        let endpoint = &mut self.quic[client.listener].endpoint;
        let (engine, now) = (&mut self.engine, state.now);
        let recall = &mut |id| engine.recall(connection, id, now);
        let written = client.write(endpoint, &mut state.spare, now, recall);
        let is_divided = client.lanes.is_some();
        if let Some(lanes) = client.divided() {
            if lanes.watch() {
                state.watched.push_back((now + PATIENCE, connection));
            }
            if let Some(aside) = lanes.take_news().map(Box::new) {
                self.tell(Input::Aside { connection, aside });
            }
        }
        match written {
            Ok(bytes) => {
                let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
                if bytes > 0 {
                    self.tell(Input::Sent { connection, bytes });
                }
                if is_divided {
                    // Other streams are read once the client is connected; some may be found to be lost.
                    self.readable(connection, false);
                }
            }
            Err(NotListening) => self.client_ended(connection, Ending::GivenUp),
        }
    }

    /// Delivers the last bytes of a client that is over for the engine, then closes its connection.
    pub(super) fn leave_client(&mut self, connection: ConnectionKey) {
        let Some(client) = self.state.clients.remove(connection) else {
            return self.state.gateways.disconnect(connection, self.state.now);
        };
        let Some(quic) = client.quic else {
            return;
        };
        let (now, listener) = (self.state.now, client.listener);
        let code = match client.ending {
            Some(Ending::Denied) => Some(code::DENIED),
            Some(Ending::GivenUp) => Some(code::STREAM_LOST),
            Some(Ending::Finished | Ending::Lost) | None => None,
        };
        if let Some(code) = code {
            let endpoint = &mut self.quic[listener].endpoint;
            return endpoint.close(quic, code, b"", now);
        }
        let key = self.state.leaving_clients.insert(client, now);
        let endpoint = &mut self.quic[listener].endpoint;
        endpoint.retag(quic, lingering_tag(key));
        self.linger_on_stream(key, None);
    }

    /// Takes a client that leaves as far as it goes now; `done` is a stream of which it has all or wants no more.
    pub(super) fn linger_on_stream(&mut self, key: LingeringKey, done: Option<StreamId>) {
        let state = &mut self.state;
        let Some(client) = state.leaving_clients.get_mut(key) else {
            return;
        };
        let endpoint = &mut self.quic[client.listener].endpoint;
        let over = done.is_some_and(|stream| client.has_all(stream))
            || client.stream.is_none()
            || client
                .say_all(endpoint, &mut state.spare, state.now)
                .is_err();
        if over && let Some(client) = state.leaving_clients.remove(key) {
            self.close_client(&client);
        }
    }

    /// Closes the connection of a client that has been told all there was to say.
    pub(super) fn close_client(&mut self, client: &QuicClient) {
        if let Some(quic) = client.quic {
            let endpoint = &mut self.quic[client.listener].endpoint;
            endpoint.close(quic, code::DONE, b"", self.state.now);
        }
    }

    /// Sends a client to the home of its session.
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
        let departed = client.quic.take().and_then(|quic| {
            endpoint.retag(quic, 0);
            endpoint.depart(quic, to)
        });
        let transfer = Box::new(QuicTransfer {
            handover,
            client: *client,
            departed,
            unread: io.unread.map_or_else(Vec::new, |unread| unread.into_vec()),
        });
        let link = self.link(to);
        link.forgo_slot();
        // Never dropped.
        _ = link.cross(Crossing::Adopt(transfer));
    }

    /// Takes in a client from the shard that accepted it.
    pub(super) fn adopt_client(&mut self, transfer: QuicTransfer) {
        let QuicTransfer {
            handover,
            mut client,
            departed,
            unread,
        } = transfer;
        let connection = self.engine.accept_handover(&handover, self.state.now);
        let (listener, mut moved) = (client.listener, None);
        let endpoint = &mut self.quic[listener].endpoint;
        if let Some(departed) = departed {
            let quic = endpoint.arrive(departed, self.state.now, &mut self.state.told);
            endpoint.retag(quic, client_tag(connection));
            client.quic = Some(quic);
            let address = endpoint.peer_address(quic);
            moved = address.filter(|address| *address != handover.peer);
        } else {
            client.ending.get_or_insert(Ending::Lost);
        }
        self.house_client(connection, client);
        if let Some(peer) = moved {
            self.client_moved(listener, connection, peer);
        }
        self.keep_unread(connection, unread);
        self.readable(connection, false);
        self.follow_told(listener);
    }
}
