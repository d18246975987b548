//! Handles incoming datagrams and timeouts.

use bytes::BytesMut;
use quinn_proto::{
    ConnectionHandle, DatagramEvent, EcnCodepoint, EndpointEvent, Event, StreamEvent,
};
use shard_uring::Datagrams;
use wire_message::Instant;

use super::connection::{Phase, StreamMode};
use super::timers::NEVER;
use super::{PendingEvents, Quic, settings};

impl Quic {
    /// Handles datagrams from the socket with index `socket`.
    pub(crate) fn receive(&mut self, socket: u16, datagrams: &Datagrams<'_>, now: Instant) {
        self.last_received = now;
        let system_now = self.start + now.since(Instant::ZERO);
        let (peer, ecn) = (datagrams.header.peer, datagrams.header.ecn);
        let ecn = EcnCodepoint::from_bits(ecn);
        let mut touched = None;
        let mut reply = Vec::new();
        for datagram in datagrams.iter() {
            let bytes = BytesMut::from(datagram);
            let event = self
                .endpoint
                .handle(system_now, peer, None, ecn, bytes, &mut reply);
            // Ignore incoming connections and unknown datagrams. The broker detects dead clients by
            // timeout.
            let Some(DatagramEvent::ConnectionEvent(handle, event)) = event else {
                reply.clear();
                continue;
            };
            let number = u32::try_from(handle.0).expect("clients are counted with 32 bits");
            let connection = self.connections[handle.0].as_mut();
            let connection = connection.expect("the endpoint returns live handles");
            // Drop datagrams to the client's previous address, as a NAT would.
            if connection.socket != socket {
                continue;
            }
            if core::mem::take(&mut connection.is_migrating) {
                let took = now.since(connection.began).as_nanos();
                let took = u64::try_from(took).unwrap_or(u64::MAX);
                self.recoveries.saturating_record(took);
            }
            connection.quic.handle_event(event);
            if let Some(before) = touched.filter(|before| *before != number) {
                self.poll_events(before, now);
            }
            self.keep_session(number);
            touched = Some(number);
        }
        if let Some(number) = touched {
            self.poll_events(number, now);
        }
    }

    /// When to call [`Self::handle_timeout`]; ask again after every other call.
    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        self.timers.next()
    }

    /// Runs expired timers.
    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        let system_now = self.start + now.since(Instant::ZERO);
        while let Some(number) = self.timers.take_due(now) {
            let connection = self.connections[number as usize].as_mut();
            let connection = connection.expect("freed connections have no timer");
            connection.due = NEVER;
            if connection.phase == Phase::Opening {
                connection.deadline = connection
                    .deadline
                    .max(connection.handshake_deadline(self.last_received));
            }
            if connection.deadline <= now {
                connection.deadline = NEVER;
                let reason = match connection.phase {
                    Phase::Opening => "QUIC handshake: no answer",
                    Phase::Open => "the broker allows fewer streams than --quic-streams says",
                    Phase::Closing | Phase::Over => "not closed by the broker",
                };
                connection.pending_events.lost = Some(reason.into());
            }
            connection.quic.handle_timeout(system_now);
            self.poll_events(number, now);
        }
    }

    /// Stores a newly received session ticket with its client.
    fn keep_session(&mut self, number: u32) {
        let Some(connection) = &mut self.connections[number as usize] else {
            return;
        };
        let (session, is_full_handshake) = self.settings.retrieve();
        connection.is_full_handshake |= is_full_handshake;
        if session.is_some() {
            self.slots[connection.client.0 as usize].session = session;
        }
    }

    /// Polls the events of a connection and queues it for sending.
    fn poll_events(&mut self, number: u32, now: Instant) {
        let Some(connection) = &mut self.connections[number as usize] else {
            return;
        };
        while let Some(event) = connection.quic.poll_endpoint_events() {
            // Deferred to `forget`, because the endpoint reuses a drained handle immediately.
            if event.is_drained() {
                connection.is_drained = true;
                continue;
            }
            let handle = ConnectionHandle(number as usize);
            if let Some(answer) = self.endpoint.handle_event(handle, event) {
                connection.quic.handle_event(answer);
            }
        }
        while let Some(event) = connection.quic.poll() {
            match event {
                Event::Connected => {
                    connection.connected();
                    if connection.pending_events.opened {
                        let is_resumed = Some(!connection.is_full_handshake);
                        self.handshakes.count(connection.began, now, is_resumed);
                    }
                }
                Event::ConnectionLost { reason } => {
                    let is_opening = connection.phase == Phase::Opening;
                    let reason = settings::explain(&reason, is_opening);
                    connection.pending_events.lost = Some(reason.into());
                }
                Event::Stream(StreamEvent::Readable { .. }) => {
                    connection.pending_events.readable = true;
                }
                Event::Stream(StreamEvent::Opened { .. }) => {
                    if let StreamMode::Several(streams) = &mut connection.mode {
                        streams.accept(&mut connection.quic);
                        connection.pending_events.readable = true;
                    }
                }
                Event::Stream(StreamEvent::Available { .. } | StreamEvent::Writable { .. }) => {
                    connection.pending_events.wrote |= connection.write_unsent();
                }
                Event::Stream(_)
                | Event::HandshakeDataReady
                | Event::DatagramReceived
                | Event::DatagramsUnblocked => {}
            }
        }
        if connection.phase == Phase::Over && connection.is_drained {
            return self.forget(number);
        }
        if connection.pending_events != PendingEvents::default() {
            self.queue_events(number);
        }
        self.queue(number);
    }

    /// Frees a connection that its client has released.
    pub(super) fn forget(&mut self, number: u32) {
        if let Some(mut connection) = self.connections[number as usize].take() {
            self.timers.remove(number, &mut connection.due);
            let handle = ConnectionHandle(number as usize);
            self.endpoint.handle_event(handle, EndpointEvent::drained());
        }
    }
}
