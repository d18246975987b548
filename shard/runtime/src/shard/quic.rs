//! The steps of a turn that drive QUIC endpoints.

use std::net::SocketAddr;

use shard_engine::{ConnectionKey, Input, RefusalCause, TransportInfo};
use shard_quic::{LossReason, Output, QuicKey, QuicPeer, StreamId};
use shard_tls::ClientCertificate;
use tracing::debug;

use super::Shard;
use super::receive::Owner;
use crate::limits::{
    DATAGRAM_BATCHES_PER_TURN_MAX, HANDSHAKES_PER_TURN_MAX, QUIC_MESSAGES_PER_TURN_MAX,
};
use crate::quic::{EndReason, QuicClient, QuicRingMessage, code};
use crate::refusal;
use crate::turns::QuicMetrics;

/// Set in every client's tag, because tag 0 means that a connection has no owner.
const CLIENT: u64 = 1 << 62;

pub(super) fn client_tag(connection: ConnectionKey) -> u64 {
    connection.to_bits() | CLIENT
}

impl Shard {
    /// Passes received datagrams to the endpoints. Handshakes are deferred to the end of the turn.
    pub(super) fn receive_quic_datagrams(&mut self) {
        for index in 0..self.quic.len() {
            let listener = self.quic.get_mut(index);
            let Some((socket, listener)) = listener.and_then(|it| Some((it.socket?, it))) else {
                continue;
            };
            listener.renew_tls();
            let has_room = self.engine.has_room(listener.id);
            let (outputs, now) = (&mut self.state.quic_outputs, self.state.now);
            let (mut batches, mut denied) = (0, 0);
            while batches < DATAGRAM_BATCHES_PER_TURN_MAX
                && self.driver.take_datagrams(socket, 1, |datagrams| {
                    denied += usize::from(listener.receive(&datagrams, has_room, now, outputs));
                }) > 0
            {
                batches += 1;
            }
            for _ in 0..denied {
                self.engine.count_denied();
            }
            if batches > 0 {
                self.handle_quic_outputs(index);
                self.update_quic_metrics();
                self.report_quic_failures(index);
            }
        }
    }

    /// Starts a limited number of handshakes, because each costs a signature. The next turn follows without a sleep and
    /// sends the responses. An overloaded shard starts none and refuses further clients.
    pub(super) fn start_quic_handshakes(&mut self) {
        if self.engine.is_overloaded() {
            return;
        }
        for index in 0..self.quic.len() {
            let Some(listener) = self.quic.get_mut(index) else {
                continue;
            };
            if !listener.endpoint.has_incoming() {
                continue;
            }
            for _ in 0..HANDSHAKES_PER_TURN_MAX {
                let outputs = &mut self.state.quic_outputs;
                listener.endpoint.accept_next(self.state.now, outputs);
            }
            self.state.unfinished = true;
            self.handle_quic_outputs(index);
            self.update_quic_metrics();
            self.report_quic_failures(index);
        }
    }

    fn report_quic_failures(&mut self, index: usize) {
        for failure in self.quic[index].endpoint.take_failures() {
            let (listener, id) = (&self.quic[index], self.quic[index].id);
            let not_accepting = if listener.transport.denies(failure.address.ip()) {
                RefusalCause::AddressDenied
            } else if listener.accepts() {
                self.engine.no_room_cause(id)
            } else {
                RefusalCause::Unavailable
            };
            let cause = refusal::of_quic(failure.error, not_accepting);
            self.report_attempt(id, failure.address, cause, &failure.detail);
        }
    }

    fn update_quic_metrics(&self) {
        let mut metrics = QuicMetrics::default();
        for listener in self.quic.iter() {
            let counts = listener.endpoint.counts();
            metrics.handshakes += counts.accepted;
            metrics.handshakes_failed += counts.handshake_failures;
            metrics.handshakes_refused += counts.refused + counts.ignored;
            metrics.retries += counts.retried;
        }
        self.mailbox.turns().set_quic(metrics);
    }

    /// Runs the endpoints' expired timers.
    pub(super) fn run_quic_timers(&mut self) {
        let now = self.state.now;
        for index in 0..self.quic.len() {
            if let Some(listener) = self.quic.get_mut(index)
                && let Some(due) = listener.endpoint.next_timeout()
                && due <= now
            {
                let endpoint = &mut listener.endpoint;
                endpoint.handle_timeout(now, &mut self.state.quic_outputs);
                self.handle_quic_outputs(index);
                self.report_quic_failures(index);
            }
        }
    }

    /// Sends the endpoints' datagrams until the driver is full. A send completion then wakes the shard for the rest.
    pub(super) fn send_datagrams(&mut self) {
        let now = self.state.now;
        for listener in self.quic.iter_mut() {
            let Some(socket) = listener.socket else {
                continue;
            };
            let endpoint = &mut listener.endpoint;
            while self.driver.send_datagrams(socket, |segments_max, buffer| {
                endpoint.transmit(segments_max, now, buffer)
            }) {}
        }
    }

    /// Handles the messages in the QUIC ring from one shard.
    pub(super) fn poll_quic_ring(&mut self, index: usize) {
        for _ in 0..QUIC_MESSAGES_PER_TURN_MAX {
            match self.rings[index].quic_rings.consumer.pop() {
                Ok(QuicRingMessage::Handover(transfer)) => self.accept_quic_handover(*transfer),
                Ok(QuicRingMessage::Gateway(message)) => {
                    self.handle_peer_message(self.rings[index].peer, *message);
                }
                Ok(QuicRingMessage::Endpoint(listener, message)) => {
                    let from = self.rings[index].peer;
                    // A message about a closed connection may arrive after its listener was removed.
                    if let Some(target) = self.quic.get_mut(listener) {
                        let outputs = &mut self.state.quic_outputs;
                        target.endpoint.handle_message(from, message, outputs);
                        self.handle_quic_outputs(listener);
                    }
                }
                Err(_empty) => return,
            }
        }
    }

    /// Handles the buffered outputs of a listener's endpoint.
    pub(super) fn handle_quic_outputs(&mut self, listener: usize) {
        let mut outputs = core::mem::take(&mut self.state.quic_outputs);
        for output in outputs.drain(..) {
            self.handle_quic_output(listener, output);
        }
        self.state.quic_outputs = outputs;
    }

    fn handle_quic_output(&mut self, listener: usize, output: Output) {
        match output {
            Output::Established {
                connection,
                peer,
                early,
                ..
            } => self.accept_client(listener, (connection, early), &peer),
            Output::Confirmed { connection, tag } => {
                self.client_confirmed(self.owner(listener, connection, tag));
            }
            Output::Opened {
                connection,
                tag,
                stream,
            } => {
                if let Some(Owner::Connection(client)) = self.owner(listener, connection, tag) {
                    self.stream_opened(client, stream);
                }
            }
            Output::Readable {
                connection,
                tag,
                stream,
            } => {
                if let Some(Owner::Connection(client)) = self.owner(listener, connection, tag) {
                    self.stream_readable(client, stream);
                }
            }
            Output::Writable {
                connection,
                tag,
                stream,
            }
            | Output::Delivered {
                connection,
                tag,
                stream,
            }
            | Output::Stopped {
                connection,
                tag,
                stream,
                ..
            } => {
                let is_done = !matches!(output, Output::Writable { .. });
                let done = is_done.then_some(stream);
                self.stream_writable(self.owner(listener, connection, tag), done);
            }
            Output::Moved {
                connection,
                tag,
                address,
            } => {
                if let Some(Owner::Connection(client)) = self.owner(listener, connection, tag) {
                    self.client_moved(listener, client, address);
                }
            }
            Output::Lost {
                connection,
                tag,
                reason,
            } => self.client_lost(self.owner(listener, connection, tag), reason),
            Output::Forward { shard, message } => {
                let forwarded = QuicRingMessage::Endpoint(listener, message);
                if !self.rings_to(shard).push_quic(forwarded) {
                    self.mailbox.turns().count_dropped_datagram();
                }
            }
        }
    }

    /// Resumes writing. `done` is a stream that was fully delivered or that the client has stopped.
    fn stream_writable(&mut self, owner: Option<Owner>, done: Option<StreamId>) {
        match owner {
            Some(Owner::Connection(client)) => self.write_stream(client),
            Some(Owner::Lingering(client)) => self.poll_lingering_client(client, done),
            Some(Owner::Node(_)) | None => {}
        }
    }

    fn client_lost(&mut self, owner: Option<Owner>, reason: LossReason) {
        match owner {
            Some(Owner::Connection(client)) => {
                debug!(code = "quic_connection_lost", shard = self.id.0, connection = ?client, ?reason, "QUIC connection lost");
                self.client_ended(client, EndReason::Lost);
            }
            Some(Owner::Lingering(client)) => _ = self.state.lingering_clients.remove(client),
            Some(Owner::Node(_)) | None => {}
        }
    }

    /// The owner of an output. Prefers the current tag, because an earlier output in the same batch may have changed
    /// it.
    fn owner(&self, listener: usize, connection: QuicKey, tag: u64) -> Option<Owner> {
        let tag = self.quic[listener].endpoint.tag(connection).unwrap_or(tag);
        (tag != 0).then(|| Owner::of(tag))
    }

    /// Handles a connection migration, and checks the new address against the access rules.
    pub(super) fn client_moved(
        &mut self,
        listener: usize,
        connection: ConnectionKey,
        peer: SocketAddr,
    ) {
        debug!(code = "client_moved", shard = self.id.0, ?connection, %peer, "Client migrated to another address");
        self.handle_input(Input::Moved { connection, peer });
        if self.quic[listener].transport.denies(peer.ip()) {
            self.engine.count_denied();
            self.client_ended(connection, EndReason::Denied);
        }
    }

    /// Lifts the 0-RTT read limit after the handshake has completed.
    fn client_confirmed(&mut self, owner: Option<Owner>) {
        if let Some(Owner::Connection(connection)) = owner
            && let Some(client) = self.state.clients.get_mut(connection)
        {
            client.early = None;
            self.readable(connection, false);
        }
    }

    fn accept_client(&mut self, index: usize, (quic, early): (QuicKey, bool), peer: &QuicPeer) {
        let listener = &mut self.quic[index];
        let (id, now) = (listener.id, self.state.now);
        let Some(address) = listener.endpoint.peer_address(quic) else {
            return;
        };
        if !listener.accepts() {
            listener.endpoint.close(quic, code::OVERLOADED, b"", now);
            return self.report_attempt(id, address, RefusalCause::Unavailable, "");
        }
        // The access rules may have changed during the handshake.
        let is_denied = listener.transport.denies(address.ip());
        if is_denied || !listener.trusts(peer) {
            debug!(code = "quic_client_denied", shard = self.id.0, listener = id.0, peer = %address, is_denied, "Client denied by its address or its certificate");
            listener.endpoint.close(quic, code::DENIED, b"", now);
            let (cause, detail) = if is_denied {
                self.engine.count_denied();
                (RefusalCause::AddressDenied, "")
            } else {
                (
                    RefusalCause::TlsCertificate,
                    "the resumed session's certificate is no longer valid",
                )
            };
            return self.report_attempt(id, address, cause, detail);
        }
        match self.engine.accepted(id, address, now) {
            Ok(connection) => {
                debug!(code = "connection_accepted", shard = self.id.0, listener = id.0, peer = %address, ?connection, "Connection accepted");
                listener.endpoint.retag(quic, client_tag(connection));
                let mut client = QuicClient::new(listener, quic, early);
                if let Some(certificate) = &peer.certificate {
                    let certificate = ClientCertificate::new(certificate, &peer.issuers);
                    client.serials = listener.transport.serials(&certificate);
                    let info: TransportInfo = listener.transport.certificate_info(&certificate);
                    self.engine.set_transport_info(connection, info);
                }
                self.attach_client(connection, client);
            }
            Err(reason) => {
                debug!(code = "connection_refused", shard = self.id.0, listener = id.0, peer = %address, ?reason, "Connection refused");
                listener.endpoint.close(quic, code::OVERLOADED, b"", now);
                self.report_refused(id, address, reason);
            }
        }
    }
}
