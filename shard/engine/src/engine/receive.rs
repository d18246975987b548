//! Framing, decoding and dispatching the packets of a connection.

use wire_message::Instant;
use wire_mqtt::{
    DecodeError, Frame, Packet, PacketType, Publish, ReasonCode, Side, Version, frame,
    frame_lenient, has_zero_packet_id,
};

use super::Engine;
use super::connect::guess_protocol;
use crate::clients::{Wait, limit};
use crate::interface::{MemoryPressure, Next, Outputs, Received, Violation};
use crate::key::ConnectionKey;
use crate::limits::{PACKETS_PER_TURN_MAX, SHORT_PACKET_BYTES_MAX};
use crate::metrics::RefusalCause;
use crate::routing::index;

/// The outcome of handling a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// It is applied.
    Done,
    /// The connection is closed or handed over.
    Gone,
    /// It is applied, and the connection is closed by that.
    Last,
    /// It is not applied, and stays where it is until the connection is resumed.
    Parked,
}

impl Engine {
    /// Handles packets from the front of `bytes`, which must start at the connection's first
    /// unconsumed byte.
    pub fn received(
        &mut self,
        key: ConnectionKey,
        bytes: &[u8],
        now: Instant,
        out: &mut Outputs,
    ) -> Received {
        self.clients.now = now;
        if self.stopping.has_begun()
            && let Some(received) = self.receive_while_stopping(key, bytes, now, out)
        {
            return received;
        }
        if self.tracer.is_some() {
            self.trace_handler().receiving(key, bytes);
        }
        let received = self.receive(key, bytes, now, out);
        self.end_fast(key, out);
        if self.tracer.is_some() {
            self.trace_handler()
                .received(key, bytes, received, now, out);
        }
        self.settle(now, out);
        received
    }

    fn receive(
        &mut self,
        key: ConnectionKey,
        bytes: &[u8],
        now: Instant,
        out: &mut Outputs,
    ) -> Received {
        let mut consumed = 0;
        // Use the packet counter, because a fast path may consume several packets at once.
        let enough = self.clients.counters.packets_received + PACKETS_PER_TURN_MAX as u64;
        while self.clients.counters.packets_received < enough {
            let rest = &bytes[consumed..];
            if let Some(size) = self.take_fast(key, rest, out) {
                consumed += size;
                if self.budget.is_spent() {
                    self.budget.renew();
                    break;
                }
                if consumed == bytes.len() {
                    // A fixed header has two bytes at the least.
                    let next = Next::More { wanted: 2 };
                    return Received { consumed, next };
                }
                continue;
            }
            self.end_fast(key, out);
            let stop = |next| Received { consumed, next };
            let Some(connection) = self.clients.connections.get(key) else {
                return stop(Next::Gone);
            };
            if connection.is_waiting() {
                match self.receive_behind_will(key, rest, now, out) {
                    Ok(size) => consumed += size,
                    Err(next) => return stop(next),
                }
                continue;
            }
            let connected = connection.session.is_some();
            if rest.is_empty() {
                return stop(Next::More { wanted: 2 });
            }
            match self.receive_packet(key, rest, connected, now, out) {
                Ok(size) => consumed += size,
                Err(next) => return stop(next),
            }
            if self.budget.is_spent() {
                self.budget.renew();
                break;
            }
        }
        let next = Next::Again;
        Received { consumed, next }
    }

    /// Like [`Self::receive_packet`] for a waiting connection. Only acknowledgements and DISCONNECT pass the wait for an earlier
    /// will, so that a DISCONNECT is not left unread until a takeover or a move publishes the new will.
    fn receive_behind_will(
        &mut self,
        key: ConnectionKey,
        rest: &[u8],
        now: Instant,
        out: &mut Outputs,
    ) -> Result<usize, Next> {
        use PacketType::{Disconnect, Puback, Pubcomp, Pubrec};
        let Some(wait @ Wait::Will(_)) = self.clients.pending(key).and_then(|it| it.waiting) else {
            return Err(Next::Paused);
        };
        let first = rest.first().ok_or(Next::More { wanted: 2 })?;
        if !matches!(
            PacketType::of(*first),
            Some(Disconnect | Puback | Pubcomp | Pubrec)
        ) {
            return Err(Next::Paused);
        }
        let result = self.receive_packet(key, rest, true, now, out);
        // This replaces any other wait, which the packet meets again afterwards.
        self.clients.park(key, wait);
        result
    }

    /// Applies the packet at the start of `rest` and gives its size, or what the driver does next.
    fn receive_packet(
        &mut self,
        key: ConnectionKey,
        rest: &[u8],
        connected: bool,
        now: Instant,
        out: &mut Outputs,
    ) -> Result<usize, Next> {
        if !connected && let Some(forwarded) = self.forward_input(key, rest, now, out) {
            return forwarded;
        }
        // Close on the first byte of another protocol, without waiting for a whole packet.
        let is_expected = |first: &u8| self.is_expected(key, *first);
        if !connected && !rest.first().is_none_or(is_expected) {
            self.fail_connect(key, RefusalCause::WrongProtocol, guess_protocol(rest), out);
            return Err(Next::Gone);
        }

        let limit = self.clients.mqtt_at(key).connect.packet_bytes_max;
        let size = match self.frame(rest, limit) {
            Ok(Frame::Whole { size }) => size as usize,
            Ok(Frame::More { wanted })
                if wanted as usize > SHORT_PACKET_BYTES_MAX
                    && self.clients.lacks_memory(MemoryPressure::High) =>
            {
                if connected {
                    let reason = ReasonCode::QuotaExceeded;
                    self.disconnect_over_limit(key, reason, limit::MEMORY, now, out);
                } else {
                    self.fail_connect(key, RefusalCause::Overloaded, limit::MEMORY, out);
                }
                return Err(Next::Gone);
            }
            Ok(Frame::More { wanted }) => {
                if connected {
                    self.part_received(key, now);
                }
                let wanted = wanted as usize;
                return Err(Next::More { wanted });
            }
            Err(error) => {
                self.handle_malformed(key, rest, error, now, out);
                return Err(Next::Gone);
            }
        };
        let following = &rest[size..];
        if is_retained_publish(rest)
            && is_retained_publish(following)
            && self.clients.pending(key).is_none()
            && self.retain_ahead(key, rest, now, out)
        {
            return Err(Next::Paused);
        }
        let step = self.handle_packet(key, &rest[..size], now, out);
        if step == Step::Parked && !following.is_empty() {
            self.prefetch_routes(key, following, out);
        }
        if self.tracer.is_some() {
            self.trace_handler()
                .send_acl_traces(&rest[..size], step, now, out);
        }
        match step {
            Step::Done => Ok(size),
            Step::Gone | Step::Last => Err(Next::Gone),
            Step::Parked => Err(Next::Paused),
        }
    }

    /// Part of a packet is activity for keep-alive, and the rest must keep coming.
    pub(super) fn part_received(&mut self, key: ConnectionKey, now: Instant) {
        let stall_max = self.clients.mqtt_at(key).connect_timeout;
        if let Some(connection) = self.clients.connections.get_mut(key) {
            connection.keep_alive.part_received(now);
            self.clients.arm_connection(key, now + stall_max);
        }
    }

    /// Decodes and handles one complete packet.
    fn handle_packet(
        &mut self,
        key: ConnectionKey,
        bytes: &[u8],
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        let Some(connection) = self.clients.connections.get(key) else {
            return Step::Gone;
        };
        let (version, connected) = (connection.version, connection.session.is_some());
        let is_limited =
            connection.congested || connection.acks.is_some() || connection.throttle.is_some();
        if connected
            && is_limited
            && (!self.clients.has_reply_room(key)
                || !self.clients.charge_rate_limits(key, bytes, now))
        {
            return Step::Parked;
        }
        if connected && let Some(step) = self.waits_for_store(key, now, out) {
            return step;
        }
        let is_publish = bytes[0] >> 4 == PacketType::Publish as u8;
        let step = if is_publish && connected {
            match Publish::decode(bytes, version, Side::Server) {
                Ok(publish) => self.handle_publish(key, &publish, now, out),
                Err(error) => self.handle_malformed_publish(key, bytes, error, now, out),
            }
        } else {
            let mut decoded = Packet::decode(bytes, version, Side::Server);
            if decoded.is_err() {
                self.decode_leniently(key, bytes, &mut decoded);
            }
            match decoded {
                Ok(ref packet) if connected => self.connected_packet(key, packet, now, out),
                Ok(ref packet) => match self.first_packet(key, packet, bytes, now, out) {
                    Step::Parked => self.first_packet_parked(key, bytes, now, out),
                    step @ (Step::Done | Step::Gone | Step::Last) => step,
                },
                Err(error) => self.handle_malformed(key, bytes, error, now, out),
            }
        };
        if matches!(step, Step::Done | Step::Last) {
            self.mark_consumed(key, index(bytes.len()), is_publish, now);
        }
        step
    }

    /// Whether a malformed packet is decoded again with [`Packet::decode_lenient`].
    pub(super) fn is_lenient(&self) -> bool {
        self.clients.settings.emqx_compatibility
    }

    /// Finds a client's packet at the start of `bytes`.
    pub(super) fn frame(&self, bytes: &[u8], limit: u32) -> Result<Frame, DecodeError> {
        match frame(bytes, limit) {
            Err(_) if self.is_lenient() => frame_lenient(bytes, limit),
            found => found,
        }
    }

    /// Replaces the error in `decoded` with the packet, if its faults are tolerated.
    fn decode_leniently<'a>(
        &mut self,
        key: ConnectionKey,
        bytes: &'a [u8],
        decoded: &mut Result<Packet<'a>, DecodeError>,
    ) {
        let connection = self.clients.connections.get(key);
        let Some(connection) = connection.filter(|_| self.is_lenient()) else {
            return;
        };
        let again = Packet::decode_lenient(bytes, connection.version, Side::Server);
        // Reserved flags are what reveals another protocol.
        if again.is_ok() || !matches!(decoded, Err(DecodeError::ReservedFlags)) {
            *decoded = again;
        }
        if has_zero_packet_id(bytes) {
            self.clients.expect_zero_id(key);
        }
    }

    fn handle_malformed_publish(
        &mut self,
        key: ConnectionKey,
        bytes: &[u8],
        error: DecodeError,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        let mut decoded = Err(error);
        self.decode_leniently(key, bytes, &mut decoded);
        if let Ok(Packet::Publish(publish)) = &decoded {
            return self.handle_publish(key, publish, now, out);
        }
        self.handle_malformed(key, bytes, decoded.err().unwrap_or(error), now, out)
    }

    /// Counts an applied packet and clears its pending state.
    fn mark_consumed(&mut self, key: ConnectionKey, bytes: u32, is_publish: bool, now: Instant) {
        self.clients.counters.bytes_received += u64::from(bytes);
        self.clients.counters.packets_received += 1;
        if let Some(connection) = self.clients.connections.get_mut(key) {
            connection.keep_alive.packet_received(now);
            let traffic = &mut connection.received;
            traffic.add(bytes, is_publish.into(), (!is_publish).into());
            connection.consume(bytes);
        }
    }

    /// The first packet must be CONNECT, [v5 3.1.0-1], [v311 3.1.0-1]; steps of an authentication may follow.
    fn first_packet(
        &mut self,
        key: ConnectionKey,
        packet: &Packet<'_>,
        bytes: &[u8],
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        if let Packet::Auth(auth) = packet {
            return self.handle_early_auth(key, auth, now, out);
        }
        let Packet::Connect(connect) = packet else {
            let detail = "it sent DISCONNECT during authentication";
            return self.fail_connect(key, RefusalCause::Aborted, detail, out);
        };
        let method = connect.properties.authentication_method;
        if method.is_some()
            && self
                .auth_handler()
                .challenge_connect(key, method, bytes, out)
        {
            return Step::Done;
        }
        self.handle_connect(key, connect, now, out)
    }

    fn connected_packet(
        &mut self,
        key: ConnectionKey,
        packet: &Packet<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        match packet {
            Packet::Publish(publish) => self.handle_publish(key, publish, now, out),
            Packet::Puback(ack) => self.handle_puback(key, ack, now, out),
            Packet::Pubrec(ack) => self.handle_pubrec(key, ack, now, out),
            Packet::Pubrel(ack) => self.handle_pubrel(key, ack, now, out),
            Packet::Pubcomp(ack) => self.handle_pubcomp(key, ack, now, out),
            Packet::Subscribe(subscribe) => self.handle_subscribe(key, subscribe, now, out),
            Packet::Unsubscribe(unsubscribe) => self.handle_unsubscribe(key, unsubscribe, now, out),
            Packet::Pingreq => {
                self.clients.counters.packets_pingreq_received += 1;
                self.clients.counters.packets_pingresp_sent += 1;
                self.clients.raise_ping(key);
                // [v5 3.12.4-1], [v311 3.12.4-1].
                self.clients.send(key, &Packet::Pingresp, out);
                Step::Done
            }
            Packet::Disconnect(disconnect) => self.handle_disconnect(key, disconnect, now, out),
            Packet::Auth(auth) => self.handle_auth(key, auth, now, out),
            // [v5 3.1.0-2], [v311 3.1.0-2].
            Packet::Connect(_) => self.disconnect_violator(key, Violation::SecondConnect, now, out),
            Packet::Connack(_) | Packet::Suback(_) | Packet::Unsuback(_) | Packet::Pingresp => self
                .disconnect_violator(
                    key,
                    Violation::Malformed(DecodeError::WrongDirection),
                    now,
                    out,
                ),
        }
    }

    /// A packet that can't be decoded ends the connection, with its reason where there is a way
    /// to tell it.
    ///
    /// # Specification
    ///
    /// MQTT 5.0 section 4.13.1, \[v5 4.13.1-1\]; \[v311 4.8.0-1\], \[v311 3.1.4-1\].
    fn handle_malformed(
        &mut self,
        key: ConnectionKey,
        bytes: &[u8],
        error: DecodeError,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        self.clients.counters.packets_malformed += 1;
        let Some(connection) = self.clients.connections.get(key) else {
            return Step::Gone;
        };
        if connection.session.is_some() {
            // Only a malformed CONNECT can yield a reason code that is invalid in DISCONNECT.
            let violation = if error
                .reason_code()
                .fits(PacketType::Disconnect, Side::Client)
            {
                Violation::Malformed(error)
            } else {
                Violation::SecondConnect
            };
            return self.disconnect_violator(key, violation, now, out);
        }
        self.refuse_malformed_connect(key, bytes, error, now, out)
    }

    /// Whether the client uses MQTT 5.0, and so receives reason codes.
    pub(super) fn is_v5(&self, key: ConnectionKey) -> bool {
        let connection = self.clients.connections.get(key);
        connection.is_some_and(|c| c.version == Version::V5)
    }
}

/// Whether `input` begins like a PUBLISH with the RETAIN flag.
fn is_retained_publish(input: &[u8]) -> bool {
    input.first().is_some_and(|first| first & 0xf1 == 0x31)
}
