//! Gateways over TCP, TLS and WebSocket: the translator is the connection's innermost layer.

use core::mem;

use shard_engine::{ConnectionKey, Input, RefusalCause};
use shard_gateway::{Context, Counter, Translator};

use crate::gateway::packets;
use crate::quic::recycle_buffer;
use crate::shard::Shard;
use crate::shard::feed::Source;

impl Shard {
    /// Passes the output of the outer layers to the translator.
    pub(in crate::shard) fn translate_received(
        &mut self,
        connection: ConnectionKey,
        source: Source,
    ) {
        let state = &mut self.state;
        let (buffer, mut plain) = (
            mem::take(&mut state.buffer),
            mem::take(&mut state.scratch.plain),
        );
        let bytes = source.bytes(&buffer, &plain);
        let received = bytes.len();
        let response_bytes = self.call_stream(connection, |translator, context| {
            if received > 0 {
                translator.receive(bytes, context);
            }
            context.effects.device.len()
        });
        plain.clear();
        (self.state.buffer, self.state.scratch.plain) = (buffer, plain);
        self.engine.bytes_arrived(connection, self.state.now);
        self.seal(connection);
        let state = &mut self.state;
        let (Some(io), Some(transport)) = (
            state.connections.get_mut(connection),
            state.transports.get_mut(connection),
        ) else {
            return;
        };
        if let Some(stream) = &transport.gateway {
            let turns = self.mailbox.turns();
            turns.count_gateway(stream.number, Counter::BytesReceived, received);
        }
        let queued = self.driver.queued_bytes(io.socket);
        if let Some(bytes) = response_bytes.filter(|bytes| *bytes > 0) {
            transport.count_control_bytes(bytes, queued);
        }
        io.readable |= transport.is_unfinished();
        if transport.may_hand_over() && io.unread.is_some() {
            if queued > 0 {
                // The first packet may trigger a handover, which is impossible while a send is pending.
                io.paused = true;
                return transport.defer_input();
            }
            self.report_transport_info(connection);
        }
        self.requeue(connection);
    }

    /// Translates and sends staged output. Must not be called while engine outputs are being performed.
    pub(in crate::shard) fn flush_translated(&mut self, connection: ConnectionKey) {
        self.deliver_to_stream(connection);
        self.seal(connection);
        let io = self.state.connections.get_mut(connection);
        // Packets that translate to no bytes cause no send completion, so report them here.
        if io.is_some_and(|io| self.driver.queued_bytes(io.socket) == 0) {
            let transport = self.state.transports.get_mut(connection);
            let bytes = transport.map_or(0, |transport| transport.sent(0, 0));
            if bytes > 0 {
                self.handle_input(Input::Sent { connection, bytes });
            }
        }
        // The translator may have stopped being congested.
        self.requeue(connection);
    }

    /// Sends the translator's final output for a closing connection, and cancels its timer.
    pub(in crate::shard) fn end_translated(&mut self, connection: ConnectionKey) {
        self.deliver_to_stream(connection);
        self.call_stream(connection, |translator, context| {
            translator.disconnected(context);
        });
        self.seal(connection);
        let transport = self.state.transports.get_mut(connection);
        if let Some(stream) = transport.and_then(|it| it.gateway.as_mut()) {
            let timers = &mut self.state.gateways.timers;
            timers.disarm(connection.into(), &mut stream.armed);
        }
    }

    pub(super) fn stream_timeout(&mut self, connection: ConnectionKey) {
        // The connection may have been handed over since the timer was armed.
        if self.state.connections.get_mut(connection).is_none() {
            return;
        }
        let transport = self.state.transports.get_mut(connection);
        if let Some(stream) = transport.and_then(|it| it.gateway.as_mut()) {
            stream.armed = None;
        }
        self.call_stream(connection, |translator, context| {
            translator.handle_timeout(context);
        });
        self.seal(connection);
    }

    /// Calls the translator, stages its frames and passes its packets on. Does not call the engine.
    pub(super) fn call_stream<R>(
        &mut self,
        connection: ConnectionKey,
        call: impl FnOnce(&mut dyn Translator, &mut Context<'_>) -> R,
    ) -> Option<R> {
        let state = &mut self.state;
        let transport = state.transports.get_mut(connection)?;
        let stream = transport.gateway.as_mut()?;
        let mut effects = mem::take(&mut state.gateways.effects);
        let mut context = Context {
            now: state.now,
            peer: stream.peer,
            identity: None,
            is_new_address: false,
            credit: usize::MAX,
            random: &mut shard_tls::random,
            effects: &mut effects,
        };
        let result = call(&mut *stream.device.translator, &mut context);
        let (due, number) = (stream.device.translator.next_timeout(), stream.number);
        let timers = &mut state.gateways.timers;
        timers.arm(connection.into(), &mut stream.armed, due);
        if !effects.device.is_empty() {
            transport.stage(&effects.device, None, &mut state.spare);
        }
        if effects.close || effects.abort {
            match &effects.refusal {
                Some(detail) => transport.end(RefusalCause::MalformedConnect, detail),
                None => transport.end(
                    RefusalCause::WrongProtocol,
                    &"the gateway refused its first frame",
                ),
            }
            self.readable(connection, false);
        }
        self.count(number, Counter::BytesSent, effects.device.len());
        self.pass_mqtt(connection, &effects.mqtt);
        self.recycle(number, effects);
        Some(result)
    }

    fn deliver_to_stream(&mut self, connection: ConnectionKey) {
        let transport = self.state.transports.get_mut(connection);
        let Some(stream) = transport.and_then(|it| it.gateway.as_mut()) else {
            return;
        };
        let mut staged = mem::take(&mut stream.device.staged);
        let bytes = u32::try_from(staged.len()).unwrap_or(u32::MAX);
        stream.unreported = stream.unreported.saturating_add(bytes);
        self.call_stream(connection, |translator, context| {
            for packet in packets(&staged) {
                translator.deliver(&packet, context);
            }
        });
        staged.clear();
        recycle_buffer(&mut self.state.spare, staged);
    }
}
