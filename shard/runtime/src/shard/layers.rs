//! Connections with layers between the socket and MQTT: their bytes in, their handshakes, their bytes out.

use shard_engine::{ConnectionKey, Input};
use shard_uring::SocketKey;
use tracing::debug;
use wire_framing::CloseCode;
use wire_message::Instant;

use super::feed::Source;
use super::{Shard, State};
use crate::connections::Io;
use crate::limits::{HELLOS_PER_TURN_MAX, HELLOS_WAITING_MAX};
use crate::quic::keep_spare;
use crate::transport::{Passed, Transport};

impl Shard {
    /// Takes the first `bytes` of the read buffer through the connection's layers, and feeds what is MQTT.
    pub(super) fn feed_layered(&mut self, connection: ConnectionKey, bytes: usize) {
        let state = &mut self.state;
        if let Some(transport) = state.transports.get_mut(connection) {
            let passed = transport.receive(&mut state.buffer[..bytes], &mut state.scratch);
            if transport.has_partial_record() {
                self.engine.bytes_arrived(connection, state.now);
            }
            self.passed(connection, passed);
        }
    }

    /// Has hellos answered that wait. A signature takes up to a millisecond, and those who are connected must not feel it, so
    /// another thread does it; while that gets no time, this one answers as many as a turn has time for. An overloaded
    /// shard has none answered; they wait, as long as there is time for their CONNECT.
    pub(super) fn answer_hellos(&mut self) {
        while let Some(answered) = self.handshakes.take(self.state.now) {
            let (state, connection) = (&mut self.state, answered.connection);
            if let Some(io) = state.connections.get_mut(connection)
                && let Some(transport) = state.transports.get_mut(connection)
            {
                // The answer leaves with the next turn, which comes without a sleep.
                (io.paused, state.unfinished) = (false, true);
                let passed = transport.take_back(answered, &mut state.scratch);
                self.passed(connection, passed);
            }
        }
        if self.engine.is_overloaded() {
            let State {
                hellos, transports, ..
            } = &mut self.state;
            while hellos
                .pop_front_if(|gone| transports.get_mut(*gone).is_none())
                .is_some()
            {}
            return;
        }
        while self.handshakes.has_room()
            && let Some(connection) = self.next_hello()
        {
            let transport = self.state.transports.get_mut(connection);
            if let Some(tls) = transport.and_then(Transport::lend_tls) {
                self.handshakes.give(connection, tls, self.state.now);
            }
        }
        if self.hellos_due().is_none_or(|due| self.state.now < due) {
            return;
        }
        for _ in 0..HELLOS_PER_TURN_MAX {
            let Some(connection) = self.next_hello() else {
                return;
            };
            let state = &mut self.state;
            state.unfinished = true;
            if let Some(io) = state.connections.get_mut(connection)
                && let Some(transport) = state.transports.get_mut(connection)
            {
                io.paused = false;
                let passed = transport.answer_hello(&mut state.scratch);
                self.passed(connection, passed);
            }
        }
    }

    /// When this thread has to answer those who wait, because the other one gets no time; `None`: nobody waits.
    pub(super) fn hellos_due(&self) -> Option<Instant> {
        let waits = !self.state.hellos.is_empty();
        self.handshakes.patient_until().filter(|_| waits)
    }

    /// The next one in the order in which they came. Those who gave up waiting are not there any more.
    fn next_hello(&mut self) -> Option<ConnectionKey> {
        loop {
            let connection = self.state.hellos.pop_front()?;
            if let Some(transport) = self.state.transports.get_mut(connection) {
                if transport.begins() {
                    self.mailbox.turns().count_handshake();
                }
                return Some(connection);
            }
        }
    }

    /// Sends what the layers had to say, and feeds what came through them.
    fn passed(&mut self, connection: ConnectionKey, passed: Passed) {
        let source = match passed {
            Passed::Opened(bytes) => Source::Socket(bytes),
            Passed::On | Passed::HelloWaiting | Passed::Bare => Source::Layers,
        };
        let state = &mut self.state;
        let (Some(io), Some(transport)) = (
            state.connections.get_mut(connection),
            state.transports.get_mut(connection),
        ) else {
            return;
        };
        if !state.scratch.wire.is_empty()
            && let Some(outbox) = self.driver.outbox(io.socket, 0)
        {
            let answer = state.scratch.wire.len();
            outbox.push_vec(&mut state.scratch.wire);
            transport.answered(answer, self.driver.queued_bytes(io.socket));
        }
        state.scratch.wire.clear();
        if passed == Passed::HelloWaiting {
            return self.wait_for_hello(connection);
        }
        if transport.gateway.is_some() {
            return self.translate_received(connection, source);
        }
        // Looked at again when the engine has taken what there is.
        io.readable |= transport.is_unfinished();
        let plain = source.bytes(&state.buffer, &state.scratch.plain);
        let is_silent = plain.is_empty();
        if transport.may_move() && !is_silent {
            if self.driver.queued_bytes(io.socket) > 0 {
                // A connection can move to another shard with its first packet, but not while it sends.
                let unread = io.unread.get_or_insert_default();
                unread.append(plain, io.wanted as usize);
                io.paused = true;
                transport.keep_back();
                state.scratch.plain.clear();
                return;
            }
            self.introduce(connection);
        }
        if passed == Passed::Bare {
            self.introduce(connection);
            self.state.transports.remove(connection);
            if let Some(io) = self.state.connections.get_mut(connection) {
                io.layered = false;
            }
        }
        let Some(io) = self.state.connections.get_mut(connection) else {
            return;
        };
        if is_silent {
            self.come_back(connection);
        } else if io.unread.is_some() {
            self.feed_unread(connection, source);
        } else {
            self.feed_received(connection, source);
        }
        self.state.scratch.plain.clear();
    }

    /// Ends a connection whose layers are done with its peer.
    pub(super) fn layers_over(&mut self, connection: ConnectionKey) {
        let transport = self.state.transports.get_mut(connection);
        if transport.as_ref().is_some_and(|it| it.is_frame_too_large()) {
            let limit = "the listener's `websocket.max_frame_size`, or `mqtt.max_packet_size`";
            self.engine.transport_over_limit(connection, limit);
        }
        if transport.is_some_and(|transport| transport.is_denied()) {
            debug!(
                code = "client_address_denied",
                shard = self.id.0,
                ?connection,
                "Connection denied by the client's address"
            );
            self.engine.count_denied();
        }
        self.tell(Input::Closed { connection });
        self.close(connection, false);
    }

    /// Puts the connection in line for its signature. It is not read meanwhile.
    fn wait_for_hello(&mut self, connection: ConnectionKey) {
        if self.state.hellos.len() >= HELLOS_WAITING_MAX {
            debug!(
                code = "handshake_refused",
                shard = self.id.0,
                ?connection,
                "Handshake refused: too many are pending"
            );
            self.mailbox.turns().count_refused_handshake();
            return self.layers_over(connection);
        }
        if let Some(io) = self.state.connections.get_mut(connection) {
            io.paused = true;
            self.state.hellos.push_back(connection);
        }
    }

    /// Tells the engine who the client is, before its first packet.
    pub(super) fn introduce(&mut self, connection: ConnectionKey) {
        let transport = self.state.transports.get_mut(connection);
        if let Some(introduction) = transport.and_then(Transport::take_introduction) {
            self.engine.set_transport_info(connection, introduction);
        }
    }

    /// Goes on with a connection whose first packet waited for the layers' own bytes to leave.
    pub(super) fn layers_sent(
        &mut self,
        connection: ConnectionKey,
        bytes: usize,
        left: usize,
    ) -> u32 {
        let Some(transport) = self.state.transports.get_mut(connection) else {
            return u32::try_from(bytes).unwrap_or(u32::MAX);
        };
        let was_ignored = transport.is_ignored();
        let sent = transport.sent(bytes, left);
        let is_read_again = was_ignored && !transport.is_ignored();
        if left == 0 {
            self.release(connection);
        }
        if is_read_again {
            self.come_back(connection);
        }
        sent
    }

    /// Feeds the first packet of a connection, or a part of it, if it was kept back.
    pub(super) fn release(&mut self, connection: ConnectionKey) {
        let is_new = |io: &&mut Io| io.layered && io.paused && io.unread.is_some();
        let waits = self
            .state
            .connections
            .get_mut(connection)
            .as_ref()
            .is_some_and(is_new);
        let transport = self.state.transports.get_mut(connection);
        if waits && transport.is_some_and(Transport::take_kept_back) {
            self.introduce(connection);
            self.resume(connection);
        }
    }

    /// Does what the layers of a connection have to do before it is read; true if it is not to be read now.
    pub(super) fn serve_layers(&mut self, connection: ConnectionKey) -> bool {
        let state = &mut self.state;
        let (Some(io), Some(transport)) = (
            state.connections.get_mut(connection),
            state.transports.get_mut(connection),
        ) else {
            return false;
        };
        if transport
            .gateway
            .as_ref()
            .is_some_and(|it| it.is_congested())
            && !io.broken
        {
            return true;
        }
        if transport.is_over() {
            self.layers_over(connection);
            return true;
        }
        if transport.unpack(&mut state.scratch) {
            self.passed(connection, Passed::On);
            return true;
        }
        // It comes back when some of that was sent, which does not happen to one that is broken.
        transport.is_ignored() && !io.broken
    }

    /// Seals what the turn has for connections with layers.
    pub(super) fn seal_staged(&mut self) {
        let mut staged = core::mem::take(&mut self.state.staged);
        for connection in staged.drain(..) {
            let io = self.state.connections.get_mut(connection);
            match io.map(|io| io.socket) {
                Some(SocketKey::VOID) => self.write_stream(connection),
                Some(_) => {
                    let is_translated = self.seal(connection);
                    if is_translated {
                        self.flush_translated(connection);
                    }
                }
                None => {}
            }
        }
        // What the engine has said meanwhile leaves with the next turn.
        staged.append(&mut self.state.staged);
        self.state.staged = staged;
    }

    /// Hands what is staged to the socket. Returns whether the connection has a translator, whose input is
    /// not part of that.
    #[inline]
    pub(super) fn seal(&mut self, connection: ConnectionKey) -> bool {
        let state = &mut self.state;
        let (Some(io), Some(transport)) = (
            state.connections.get_mut(connection),
            state.transports.get_mut(connection),
        ) else {
            return false;
        };
        if transport.has_staged()
            && let Some(outbox) = self.driver.outbox(io.socket, transport.staged_bytes())
        {
            let buffer = transport.seal(outbox, &mut state.scratch);
            keep_spare(&mut state.spare, buffer);
        }
        transport.gateway.is_some()
    }

    /// Lets the layers of a connection say goodbye, behind all that the engine had to say.
    pub(super) fn close_layers(&mut self, connection: ConnectionKey) {
        if self.seal(connection) {
            self.end_translated(connection);
        }
        let state = &mut self.state;
        let (Some(io), Some(mut transport)) = (
            state.connections.get_mut(connection),
            state.transports.remove(connection),
        ) else {
            return;
        };
        let why = if state.leaving.is_some() {
            CloseCode::GOING_AWAY
        } else {
            CloseCode::NORMAL
        };
        transport.close(why, &mut state.scratch);
        if let Some(outbox) = self.driver.outbox(io.socket, 0) {
            outbox.push_vec(&mut state.scratch.wire);
        }
        state.scratch.wire.clear();
    }
}
