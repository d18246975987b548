//! Drives TLS and WebSocket clients.

use loadgen_work::{ClientNumber, Input};

use super::Worker;
use crate::clock;
use crate::transport::Progress;

impl Worker {
    /// Handles an established TCP connection by starting MQTT or the transport handshake.
    pub(super) fn opened(&mut self, client: ClientNumber) {
        if self.state.transport.is_plain() {
            return self.dispatch(Input::Connected(client));
        }
        let result = self.state.transport.open(client, self.state.now);
        self.send_wire(client);
        if let Err(reason) = result {
            self.fail_connect(client, reason);
        }
    }

    /// Decodes the first `bytes` of the read buffer and passes the result to the pool.
    pub(super) fn feed_layered(&mut self, client: ClientNumber, bytes: usize) {
        let state = &mut self.state;
        state.now = clock::now();
        let was_established = state.transport.pending_handshake(client).is_none();
        let result = state.transport.receive(client, &mut state.buffer[..bytes]);
        self.send_wire(client);
        if result == Ok(Progress::Opened) {
            // Read the clock again, because the client's handshake work outlasts a typical turn.
            self.state.now = clock::now();
            self.state.transport.count_opened(client, self.state.now);
            self.dispatch(Input::Connected(client));
        }
        let mut plain = core::mem::take(&mut self.state.transport.plain);
        if !plain.is_empty() {
            self.dispatch(Input::Bytes(client, &plain));
            plain.clear();
        }
        self.state.transport.plain = plain;
        // The pool may have closed the connection in response.
        if self.state.sockets.slot(client).socket.is_none() {
            return;
        }
        match result {
            Ok(Progress::Opened | Progress::Same) => {}
            Ok(Progress::Over) => self.handle_closed(client, None),
            Err(reason) if was_established => self.handle_closed(client, Some(&reason)),
            Err(reason) => self.fail_connect(client, reason),
        }
    }

    /// Encodes and sends a range of the pool's output.
    pub(super) fn send_layered(&mut self, client: ClientNumber, range: core::ops::Range<usize>) {
        let state = &mut self.state;
        state.transport.send(client, &state.out.bytes[range]);
        self.send_wire(client);
    }

    /// Sends the transport's pending output.
    pub(super) fn send_wire(&mut self, client: ClientNumber) {
        let wire = &mut self.state.transport.wire;
        if wire.is_empty() {
            return;
        }
        if let Some(socket) = self.state.sockets.slot(client).socket
            && let Some(output) = self.driver.output(socket, wire.len())
        {
            output.push_vec(wire);
        }
        wire.clear();
    }

    /// Fails a connection during its handshake.
    fn fail_connect(&mut self, client: ClientNumber, reason: String) {
        self.state.errors.count(reason);
        self.state.transport.forget(client);
        if let Some(socket) = self.state.sockets.slot(client).socket.take() {
            // Flush any alert before closing.
            self.driver.flush();
            self.driver.close(socket);
        }
        self.dispatch(Input::ConnectFailed(client));
    }
}
