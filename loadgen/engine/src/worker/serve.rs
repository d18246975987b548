//! Reads from sockets into the pool, one buffer per client and turn.

use loadgen_work::{ClientNumber, Input};
use shard_uring::ReceiveError;

use super::Worker;
use crate::clock;
use crate::limits::HANDSHAKES_PER_TURN_MAX;

impl Worker {
    /// Reads once from each ready client, limiting TLS handshakes. The rest waits for the next
    /// turn.
    pub(super) fn read_ready(&mut self) {
        let mut serving = core::mem::take(&mut self.state.serving);
        core::mem::swap(&mut serving, &mut self.state.ready);
        let mut handshakes = 0;
        for client in serving.drain(..) {
            if self.state.transport.is_tls_handshaking(client) {
                if handshakes == HANDSHAKES_PER_TURN_MAX {
                    self.state.ready.push(client);
                    continue;
                }
                handshakes += 1;
            }
            self.serve(client);
            self.send_due();
        }
        self.state.serving = serving;
    }

    /// Reads one buffer from a client, unless it is paused, and passes it to the pool.
    fn serve(&mut self, client: ClientNumber) {
        let slot = self.state.sockets.slot(client);
        slot.queued = false;
        let is_paused = slot.paused && !slot.closing;
        if self.state.datagrams.is_some() {
            if slot.readable && !is_paused {
                slot.readable = false;
                if self.read_quic_stream(client) {
                    self.readable(client, false);
                }
            }
            return;
        }
        let Some(socket) = slot.socket.filter(|_| slot.readable && !is_paused) else {
            return;
        };
        let buffer = &mut self.state.buffer;
        let partial = self.state.transport.restore_partial(client, buffer);
        match self.driver.receive(socket, &mut buffer[partial..]) {
            Ok(received) => {
                let bytes = partial + received;
                slot.readable = slot.ended || bytes == self.state.buffer.len();
                let (more, closing) = (slot.readable, slot.closing);
                if more {
                    self.queue(client);
                }
                if !closing {
                    self.feed(client, bytes);
                }
            }
            Err(ReceiveError::Empty) if !slot.ended => slot.readable = false,
            Err(ReceiveError::Empty | ReceiveError::Finished) => self.handle_closed(client, None),
            Err(ReceiveError::Broken(errno)) => self.handle_closed(client, Some(errno.desc())),
        }
    }

    /// Passes the first `bytes` of the read buffer to the pool without copying.
    pub(super) fn feed(&mut self, client: ClientNumber, bytes: usize) {
        if !self.state.transport.is_plain() {
            return self.feed_layered(client, bytes);
        }
        let state = &mut self.state;
        state.now = clock::now();
        let input = Input::Bytes(client, &state.buffer[..bytes]);
        self.pool.handle_input(input, state.now, &mut state.out);
        self.perform();
    }

    /// Handles a connection that failed or was closed by the broker.
    pub(super) fn handle_closed(&mut self, client: ClientNumber, reason: Option<&str>) {
        if !self.state.sockets.slot(client).closing {
            let reason = reason.unwrap_or("closed by the broker");
            let message = match self.state.transport.pending_handshake(client) {
                Some(step) => format!("{step}: {reason}"),
                None => format!("connection lost: {reason}"),
            };
            self.state.errors.count(message);
        }
        self.state.now = clock::now();
        self.finish(client);
    }

    /// Closes a client's socket and notifies the pool.
    pub(super) fn finish(&mut self, client: ClientNumber) {
        if let Some(socket) = self.state.sockets.slot(client).socket.take() {
            self.driver.close(socket);
        }
        self.state.transport.forget(client);
        if self.state.datagrams.is_some() {
            let now = self.state.now;
            self.quic().end(client, 0, now);
        }
        self.dispatch(Input::Closed(client));
    }

    /// Sends messages that fall due in the middle of a turn, so that they leave on time and while
    /// still in the CPU cache.
    fn send_due(&mut self) {
        let now = self.state.now;
        if self.pool.next_timeout().is_some_and(|due| due <= now) {
            self.run_pool();
            self.send_datagrams_now();
            self.driver.flush();
        }
    }
}
