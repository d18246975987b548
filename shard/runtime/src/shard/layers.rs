//! Input, handshakes and output of connections that have transport layers.

use shard_engine::{ConnectionKey, Input, RefusalCause, TransportInfo};
use shard_uring::SocketKey;
use tracing::debug;
use wire_framing::CloseCode;

use super::feed::Source;
use super::{Shard, State};
use crate::connections::Io;
use crate::limits::{PAYLOAD_WRITES_PER_TURN_MAX, QUEUED_HANDSHAKES_MAX};
use crate::transport::{LayerOutcome, Transport};

impl Shard {
    /// Passes the first `bytes` of the read buffer through the layers, and feeds the resulting MQTT to the engine.
    pub(super) fn feed_layered(&mut self, connection: ConnectionKey, bytes: usize) {
        let state = &mut self.state;
        if let Some(transport) = state.transports.get_mut(connection) {
            let outcome = transport.receive(&mut state.buffer[..bytes], &mut state.scratch);
            if transport.has_partial_record() {
                self.engine.bytes_arrived(connection, state.now);
            }
            self.handle_outcome(connection, outcome);
        }
    }

    /// Advances queued TLS handshakes.
    ///
    /// Signing takes up to a millisecond, so it runs on the worker thread.
    /// An overloaded shard starts none, and they wait up to their CONNECT timeout.
    pub(super) fn advance_handshakes(&mut self) {
        while let Some(result) = self.handshakes.poll() {
            let (state, connection) = (&mut self.state, result.connection);
            if let Some(io) = state.connections.get_mut(connection)
                && let Some(transport) = state.transports.get_mut(connection)
            {
                // The next turn sends the response, so do not sleep before it.
                (io.paused, state.unfinished) = (false, true);
                let outcome = transport.restore_tls(result, &mut state.scratch);
                self.handle_outcome(connection, outcome);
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
            && let Some(connection) = self.next_handshake()
        {
            let transport = self.state.transports.get_mut(connection);
            if let Some(tls) = transport.and_then(Transport::take_tls) {
                self.handshakes.submit(connection, tls);
            }
        }
    }

    /// Dequeues the oldest handshake, skipping closed connections.
    fn next_handshake(&mut self) -> Option<ConnectionKey> {
        loop {
            let connection = self.state.hellos.pop_front()?;
            if let Some(transport) = self.state.transports.get_mut(connection) {
                if transport.is_first_step() {
                    self.mailbox.turns().count_handshake();
                }
                return Some(connection);
            }
        }
    }

    /// Sends the layers' control output, and feeds the decoded bytes to the engine or the translator.
    fn handle_outcome(&mut self, connection: ConnectionKey, outcome: LayerOutcome) {
        let source = match outcome {
            LayerOutcome::Decrypted(bytes) => Source::Socket(bytes),
            LayerOutcome::Continue | LayerOutcome::HelloWaiting | LayerOutcome::Bare => {
                Source::Layers
            }
        };
        let state = &mut self.state;
        let (Some(io), Some(transport)) = (
            state.connections.get_mut(connection),
            state.transports.get_mut(connection),
        ) else {
            return;
        };
        if !state.scratch.wire.is_empty()
            && let Some(output) = self.driver.output(io.socket, 0)
        {
            let control_bytes = state.scratch.wire.len();
            output.push_vec(&mut state.scratch.wire);
            transport.count_control_bytes(control_bytes, self.driver.queued_bytes(io.socket));
        }
        state.scratch.wire.clear();
        if outcome == LayerOutcome::HelloWaiting {
            return self.queue_handshake(connection);
        }
        if transport.gateway.is_some() {
            return self.translate_received(connection, source);
        }
        // Serve the connection again after the engine has consumed this input.
        io.readable |= transport.is_unfinished();
        let plain = source.bytes(&state.buffer, &state.scratch.plain);
        let is_empty = plain.is_empty();
        if transport.may_hand_over() && !is_empty {
            if self.driver.queued_bytes(io.socket) > 0 {
                // The first packet may trigger a handover, which is impossible while a send is pending.
                let unread = io.unread.get_or_insert_default();
                unread.append(plain, io.wanted as usize);
                io.paused = true;
                transport.defer_input();
                state.scratch.plain.clear();
                return;
            }
            self.report_transport_info(connection);
        }
        if outcome == LayerOutcome::Bare {
            self.report_transport_info(connection);
            self.state.transports.remove(connection);
            if let Some(io) = self.state.connections.get_mut(connection) {
                io.layered = false;
            }
        }
        let Some(io) = self.state.connections.get_mut(connection) else {
            return;
        };
        if is_empty {
            self.report_forwarded_peer(connection);
            self.requeue(connection);
        } else if io.unread.is_some() {
            self.feed_unread(connection, source);
        } else {
            self.feed_received(connection, source);
        }
        self.state.scratch.plain.clear();
    }

    /// Closes a connection whose transport has ended, failed or denied the client.
    pub(super) fn end_layered(&mut self, connection: ConnectionKey) {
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
        self.report_unfinished(connection);
        self.handle_input(Input::Closed { connection });
        self.close(connection, false);
    }

    /// Reports a connection that ends in a handshake or in the middle of its first packet.
    pub(super) fn report_unfinished(&mut self, connection: ConnectionKey) {
        self.report_forwarded_peer(connection);
        let state = &mut self.state;
        let refusal = state
            .transports
            .get_mut(connection)
            .and_then(Transport::take_refusal);
        let io = state.connections.get_mut(connection);
        let why = match &refusal {
            Some((cause, detail)) => (*cause, detail.as_str()),
            None if io.is_some_and(|io| io.unread.is_some()) => {
                (RefusalCause::Aborted, "its CONNECT is incomplete")
            }
            None => return,
        };
        self.engine
            .report_handshake(connection, why, state.now, &mut state.out);
    }

    /// Tells the engine the address behind a proxy early, so that a failed handshake is recorded under it.
    fn report_forwarded_peer(&mut self, connection: ConnectionKey) {
        let transport = self.state.transports.get_mut(connection);
        if let peer @ Some(_) = transport.and_then(|it| it.forwarded_peer()) {
            let info = TransportInfo {
                peer,
                ..TransportInfo::default()
            };
            self.engine.set_transport_info(connection, info);
        }
    }

    /// Queues the connection's handshake step and pauses reading.
    fn queue_handshake(&mut self, connection: ConnectionKey) {
        if self.state.hellos.len() >= QUEUED_HANDSHAKES_MAX {
            debug!(
                code = "handshake_refused",
                shard = self.id.0,
                ?connection,
                "Handshake refused: too many are pending"
            );
            self.mailbox.turns().count_refused_handshake();
            if let Some(transport) = self.state.transports.get_mut(connection) {
                transport.end(
                    RefusalCause::Overloaded,
                    &"too many TLS handshakes are pending",
                );
            }
            return self.end_layered(connection);
        }
        if let Some(io) = self.state.connections.get_mut(connection) {
            io.paused = true;
            self.state.hellos.push_back(connection);
        }
    }

    /// Passes the client's transport information to the engine, before its first packet.
    pub(super) fn report_transport_info(&mut self, connection: ConnectionKey) {
        let transport = self.state.transports.get_mut(connection);
        if let Some(info) = transport.and_then(Transport::take_info) {
            self.engine.set_transport_info(connection, info);
        }
    }

    /// Handles a send completion, and resumes input that was waiting for it. Returns the number of MQTT bytes sent.
    pub(super) fn layers_sent(
        &mut self,
        connection: ConnectionKey,
        bytes: usize,
        left: usize,
    ) -> u32 {
        let Some(transport) = self.state.transports.get_mut(connection) else {
            return u32::try_from(bytes).unwrap_or(u32::MAX);
        };
        let was_backpressured = transport.is_backpressured();
        let sent = transport.sent(bytes, left);
        let is_resumed = was_backpressured && !transport.is_backpressured();
        if left == 0 {
            if transport.is_waiting() {
                self.state.staged.push(connection);
            }
            self.release_deferred(connection);
        }
        if is_resumed {
            self.requeue(connection);
        }
        sent
    }

    /// Resumes a connection whose first MQTT bytes were deferred.
    pub(super) fn release_deferred(&mut self, connection: ConnectionKey) {
        let is_new = |io: &&mut Io| io.layered && io.paused && io.unread.is_some();
        let waits = self
            .state
            .connections
            .get_mut(connection)
            .as_ref()
            .is_some_and(is_new);
        let transport = self.state.transports.get_mut(connection);
        if waits && transport.is_some_and(Transport::take_deferred) {
            self.report_transport_info(connection);
            self.resume(connection);
        }
    }

    /// Runs the layers' pending work before a read. Returns `true` if the read must be skipped.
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
        if transport.has_ended() {
            self.end_layered(connection);
            return true;
        }
        if transport.resume_frames(&mut state.scratch) {
            self.handle_outcome(connection, LayerOutcome::Continue);
            return true;
        }
        // A send completion requeues the connection. A broken one gets none, so it must be read now.
        transport.is_backpressured() && !io.broken
    }

    /// Frames, encrypts and queues the staged output of all connections.
    pub(super) fn seal_staged(&mut self) {
        let mut staged = core::mem::take(&mut self.state.staged);
        let mut payload_writes = 0;
        for connection in staged.drain(..) {
            if self
                .state
                .transports
                .get_mut(connection)
                .is_some_and(|it| it.is_waiting())
            {
                payload_writes += 1;
                if payload_writes > PAYLOAD_WRITES_PER_TURN_MAX {
                    self.state.staged.push(connection);
                    continue;
                }
            }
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
        // Output that was staged during this loop is sent in the next turn.
        staged.append(&mut self.state.staged);
        self.state.staged = staged;
    }

    /// Moves staged output to the socket. Returns whether the connection has a translator, whose staged packets must be
    /// flushed separately.
    pub(super) fn seal(&mut self, connection: ConnectionKey) -> bool {
        let state = &mut self.state;
        let (Some(io), Some(transport)) = (
            state.connections.get_mut(connection),
            state.transports.get_mut(connection),
        ) else {
            return false;
        };
        transport.write(
            (&mut self.driver, io.socket),
            &mut state.scratch,
            &mut state.spare,
        );
        transport.gateway.is_some()
    }

    /// Begins to close the layers, and returns them if they still have output.
    pub(super) fn close_layers(&mut self, connection: ConnectionKey) -> Option<Box<Transport>> {
        if self.seal(connection) {
            self.end_translated(connection);
        }
        let transport = self.state.transports.remove(connection)?;
        let socket = self.state.connections.get_mut(connection)?.socket;
        self.drain_layers(socket, transport)
    }

    /// Queues the remaining output, followed by the layers' close messages. Returns the layers if the socket must drain first.
    pub(super) fn drain_layers(
        &mut self,
        socket: SocketKey,
        mut transport: Box<Transport>,
    ) -> Option<Box<Transport>> {
        let state = &mut self.state;
        transport.write(
            (&mut self.driver, socket),
            &mut state.scratch,
            &mut state.spare,
        );
        if transport.is_waiting() {
            return Some(transport);
        }
        let close_code = if state.stopping.is_some() {
            CloseCode::GOING_AWAY
        } else {
            CloseCode::NORMAL
        };
        transport.close(close_code, &mut state.scratch);
        if let Some(output) = self.driver.output(socket, 0) {
            output.push_vec(&mut state.scratch.wire);
        }
        state.scratch.wire.clear();
        None
    }
}
