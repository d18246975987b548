//! From sockets into the engine, one share per connection and turn.

use shard_engine::{ConnectionKey, Input, Next, Received};
use shard_uring::{ReceiveError, SocketKey};
use tracing::debug;

use super::Shard;
use crate::connections::Io;
use crate::unread::Unread;

/// Where received MQTT bytes are.
#[derive(Clone, Copy, Debug)]
pub(super) enum Source {
    /// Nowhere: there are only those that were kept.
    Kept,
    /// Came through the connection's layers.
    Layers,
    /// The first so many of the read buffer.
    Socket(usize),
}

impl Source {
    pub(super) fn bytes<'a>(self, buffer: &'a [u8], plain: &'a [u8]) -> &'a [u8] {
        match self {
            Self::Kept => &[],
            Self::Layers => plain,
            Self::Socket(bytes) => &buffer[..bytes],
        }
    }
}

impl Shard {
    /// Serves every connection that is ready once. What they leave is served in the next turn.
    pub(super) fn serve_ready(&mut self) {
        let mut serving = core::mem::take(&mut self.state.serving);
        core::mem::swap(&mut serving, &mut self.state.ready);
        for connection in serving.drain(..) {
            self.serve(connection);
            self.take_sent_early();
        }
        self.state.serving = serving;
        self.let_newcomers_in();
    }

    /// Takes what a connection has, and watches it for more.
    pub(super) fn serve(&mut self, connection: ConnectionKey) {
        self.take_from(connection);
        if let Some(io) = self.state.connections.get_mut(connection) {
            self.driver.watch(io.socket);
        }
    }

    fn take_from(&mut self, connection: ConnectionKey) {
        let Some(io) = self.state.connections.get_mut(connection) else {
            return;
        };
        io.queued = false;
        if io.paused {
            return;
        }
        if io.refeed {
            self.feed_unread(connection, Source::Kept);
            // Received bytes stand behind the ones that the engine has not taken yet.
            let Some(io) = self.state.connections.get_mut(connection) else {
                return;
            };
            if io.paused || io.refeed {
                return;
            }
        }
        let Some(io) = self.state.connections.get_mut(connection) else {
            return;
        };
        if !io.readable {
            return;
        }
        if io.layered && self.serve_layers(connection) {
            return;
        }
        let Some(io) = self.state.connections.get_mut(connection) else {
            return;
        };
        if io.socket == SocketKey::VOID {
            return self.serve_stream(connection);
        }
        let limit = io.read_limit();
        match self
            .driver
            .receive(io.socket, &mut self.state.buffer[..limit])
        {
            Ok(bytes) => {
                if let Some(whereabouts) = &mut self.whereabouts
                    && whereabouts.wants_arrival()
                {
                    whereabouts.note_arrival(self.driver.incoming_processor(io.socket));
                }
                let drained = bytes < limit;
                let is_large = io.is_at_large(&self.state.buffer[..bytes]);
                io.finished = io.ended && drained && !io.broken;
                io.readable = io.ended || !drained;
                if io.layered {
                    self.feed_layered(connection, bytes);
                } else if io.unread.is_some() {
                    self.feed_unread(connection, Source::Socket(bytes));
                } else {
                    self.feed_received(connection, Source::Socket(bytes));
                }
                if is_large && let Some(io) = self.state.connections.get_mut(connection) {
                    io.expect_large();
                }
            }
            Err(ReceiveError::Empty) if !io.broken => io.readable = false,
            Err(ReceiveError::Finished) if !io.broken => self.transport_closed(connection, true),
            Err(ReceiveError::Broken(_) | ReceiveError::Empty | ReceiveError::Finished) => {
                self.transport_closed(connection, false);
            }
        }
    }

    /// Feeds bytes that came behind none that were kept, from where they are.
    pub(super) fn feed_received(&mut self, connection: ConnectionKey, source: Source) {
        let state = &mut self.state;
        let received = source.bytes(&state.buffer, &state.scratch.plain);
        let Received { consumed, next } =
            self.engine
                .received(connection, received, state.now, &mut state.out);
        if let Some(io) = state.connections.get_mut(connection) {
            let rest = &received[consumed..];
            note(io, next);
            io.unread = (!rest.is_empty()).then(|| Box::new(Unread::new(rest, io.wanted as usize)));
        }
        self.perform();
        self.come_back(connection);
    }

    /// Feeds the bytes that were kept, with those of `source` behind them.
    pub(super) fn feed_unread(&mut self, connection: ConnectionKey, source: Source) {
        let state = &mut self.state;
        let Some(io) = state.connections.get_mut(connection) else {
            return;
        };
        let mut unread = io.unread.take().unwrap_or_default();
        let received = source.bytes(&state.buffer, &state.scratch.plain);
        if !received.is_empty() {
            unread.append(received, io.wanted as usize);
        }
        let Received { consumed, next } =
            self.engine
                .received(connection, unread.as_slice(), state.now, &mut state.out);
        unread.consume(consumed);
        io.unread = (!unread.is_empty()).then_some(unread);
        note(io, next);
        self.perform();
        self.come_back(connection);
    }

    /// Keeps bytes for the engine that came with the connection.
    pub(super) fn keep_unread(&mut self, connection: ConnectionKey, unread: Vec<u8>) {
        if let Some(io) = self.state.connections.get_mut(connection) {
            io.refeed = !unread.is_empty();
            io.unread = io.refeed.then(|| Box::new(Unread::from_vec(unread)));
        }
    }

    /// Has the connection served again in the next turn if there may be more to take from it.
    pub(super) fn come_back(&mut self, connection: ConnectionKey) {
        if let Some(io) = self.state.connections.get_mut(connection)
            && !io.paused
            && (io.readable || io.refeed)
        {
            self.queue(connection);
        }
    }

    /// Tells the engine that the transport is gone; `finished` if the peer still takes bytes.
    pub(super) fn transport_closed(&mut self, connection: ConnectionKey, finished: bool) {
        self.engine.handle_input(
            Input::Closed { connection },
            self.state.now,
            &mut self.state.out,
        );
        // Its last outputs may still be for this connection, so perform them before it goes.
        self.perform();
        self.close_layers(connection);
        if let Some(io) = self.state.connections.remove(connection) {
            debug!(
                code = "connection_ended",
                shard = self.id.0,
                ?connection,
                "Connection closed by the peer"
            );
            if io.socket == SocketKey::VOID {
                self.leave_client(connection);
            } else if finished {
                self.linger(io.socket, true);
            } else {
                self.driver.close(io.socket);
            }
        }
    }
}

/// Records what the engine said about a connection that it was fed from.
fn note(io: &mut Io, next: Next) {
    io.paused = false;
    io.refeed = false;
    io.wanted = 0;
    match next {
        Next::Again => io.refeed = true,
        // The outputs take the connection away.
        Next::Gone => {}
        Next::More { wanted } => io.wanted = u32::try_from(wanted).unwrap_or(u32::MAX),
        Next::Paused => io.paused = true,
    }
}
