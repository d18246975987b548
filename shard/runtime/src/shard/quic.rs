//! QUIC in the turn: datagrams in, what endpoints tell, datagrams out.

use std::net::SocketAddr;

use shard_engine::{ConnectionKey, Input, TransportInfo};
use shard_quic::{LossReason, Output, QuicKey, QuicPeer, StreamId};
use shard_tls::ClientCertificate;
use tracing::debug;

use super::Shard;
use super::receive::Owner;
use crate::limits::{ARRIVALS_PER_TURN_MAX, CROSSINGS_PER_TURN_MAX, HELLOS_PER_TURN_MAX};
use crate::quic::{Crossing, Ending, QuicClient, code};
use crate::turns::QuicFigures;

/// Marks tags of clients, so that none is 0, which stands for a connection without one.
const CLIENT: u64 = 1 << 62;

pub(super) fn client_tag(connection: ConnectionKey) -> u64 {
    connection.to_bits() | CLIENT
}

impl Shard {
    /// Gives the endpoints what has arrived. New clients wait for the end of a turn.
    pub(super) fn take_datagrams(&mut self) {
        for index in 0..self.quic.len() {
            let listener = self.quic.get_mut(index);
            let Some((socket, listener)) = listener.and_then(|it| Some((it.socket?, it))) else {
                continue;
            };
            listener.renew_tls();
            let has_room = self.engine.has_room(listener.id);
            let (told, now) = (&mut self.state.told, self.state.now);
            let (mut arrivals, mut denied) = (0, 0);
            while arrivals < ARRIVALS_PER_TURN_MAX
                && self.driver.take_datagrams(socket, 1, |datagrams| {
                    denied += usize::from(listener.receive(&datagrams, has_room, now, told));
                }) > 0
            {
                arrivals += 1;
            }
            for _ in 0..denied {
                self.engine.count_denied();
            }
            if arrivals > 0 {
                self.follow_told(index);
                self.count_quic();
            }
        }
    }

    /// Answers new clients, few in a turn because each costs a signature. The answers leave with the next turn, which
    /// comes without a sleep. An overloaded shard answers none, and refuses those that come later.
    pub(super) fn answer_quic_hellos(&mut self) {
        if self.engine.is_overloaded() {
            return;
        }
        for index in 0..self.quic.len() {
            let Some(listener) = self.quic.get_mut(index) else {
                continue;
            };
            if !listener.endpoint.has_hellos() {
                continue;
            }
            for _ in 0..HELLOS_PER_TURN_MAX {
                let told = &mut self.state.told;
                listener.endpoint.answer_hello(self.state.now, told);
            }
            self.state.unfinished = true;
            self.follow_told(index);
            self.count_quic();
        }
    }

    fn count_quic(&self) {
        let mut figures = QuicFigures::default();
        for listener in self.quic.iter() {
            let counts = listener.endpoint.counts();
            figures.handshakes += counts.accepted;
            figures.handshakes_failed += counts.handshake_failures;
            figures.handshakes_refused += counts.refused + counts.ignored;
            figures.retries += counts.retried;
        }
        self.mailbox.turns().note_quic(figures);
    }

    /// Does what the endpoints have due.
    pub(super) fn run_quic_timers(&mut self) {
        let now = self.state.now;
        for index in 0..self.quic.len() {
            if let Some(listener) = self.quic.get_mut(index)
                && let Some(due) = listener.endpoint.next_timeout()
                && due <= now
            {
                let endpoint = &mut listener.endpoint;
                endpoint.handle_timeout(now, &mut self.state.told);
                self.follow_told(index);
            }
        }
    }

    /// Sends what the endpoints have to send. What finds no room stays there until sends complete, which wakes
    /// the shard.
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

    /// Takes what another shard has for the connections of this one, or for those accepted here.
    pub(super) fn take_crossings(&mut self, link: usize) {
        for _ in 0..CROSSINGS_PER_TURN_MAX {
            match self.links[link].crossings.into.pop() {
                Ok(Crossing::Adopt(transfer)) => self.adopt_client(*transfer),
                Ok(Crossing::Gateway(message)) => {
                    self.take_peer_message(self.links[link].peer, *message);
                }
                Ok(Crossing::Message(listener, message)) => {
                    let from = self.links[link].peer;
                    // Goodbyes may come later than the end of a listener.
                    if let Some(known) = self.quic.get_mut(listener) {
                        let told = &mut self.state.told;
                        known.endpoint.handle_message(from, message, told);
                        self.follow_told(listener);
                    }
                }
                Err(_empty) => return,
            }
        }
    }

    /// Does what follows from what the endpoint of a listener told.
    pub(super) fn follow_told(&mut self, listener: usize) {
        let mut told = core::mem::take(&mut self.state.told);
        for output in told.drain(..) {
            self.follow_one(listener, output);
        }
        self.state.told = told;
    }

    fn follow_one(&mut self, listener: usize, output: Output) {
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
                self.stream_free(self.owner(listener, connection, tag), done);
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
                let crossing = Crossing::Message(listener, message);
                if !self.link(shard).cross(crossing) {
                    self.mailbox.turns().count_dropped_datagram();
                }
            }
        }
    }

    /// A stream takes bytes again; or the client has all of it or wants no more, if it is `done`.
    fn stream_free(&mut self, owner: Option<Owner>, done: Option<StreamId>) {
        match owner {
            Some(Owner::Connection(client)) => self.write_stream(client),
            Some(Owner::Lingering(client)) => self.linger_on_stream(client, done),
            Some(Owner::Node(_)) | None => {}
        }
    }

    fn client_lost(&mut self, owner: Option<Owner>, reason: LossReason) {
        match owner {
            Some(Owner::Connection(client)) => {
                debug!(code = "quic_connection_lost", shard = self.id.0, connection = ?client, ?reason, "QUIC connection lost");
                self.client_ended(client, Ending::Lost);
            }
            Some(Owner::Lingering(client)) => _ = self.state.leaving_clients.remove(client),
            Some(Owner::Node(_)) | None => {}
        }
    }

    /// Whom an output is about: what was told in one breath carries the tag from before.
    fn owner(&self, listener: usize, connection: QuicKey, tag: u64) -> Option<Owner> {
        let tag = self.quic[listener].endpoint.tag(connection).unwrap_or(tag);
        (tag != 0).then(|| Owner::of(tag))
    }

    /// The client of a connection has another address, which must be one that may connect, too.
    pub(super) fn client_moved(
        &mut self,
        listener: usize,
        connection: ConnectionKey,
        peer: SocketAddr,
    ) {
        debug!(code = "client_moved", shard = self.id.0, ?connection, %peer, "Client migrated to another address");
        self.tell(Input::Moved { connection, peer });
        if self.quic[listener].transport.denies(peer.ip()) {
            self.engine.count_denied();
            self.client_ended(connection, Ending::Denied);
        }
    }

    /// What a client has said behind its first packet counts now.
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
            return listener.endpoint.close(quic, code::OVERLOADED, b"", now);
        }
        // Rules may have changed since its first packet.
        let is_denied = listener.transport.denies(address.ip());
        if is_denied || !listener.trusts(peer) {
            debug!(code = "quic_client_denied", shard = self.id.0, listener = id.0, peer = %address, is_denied, "Client denied by its address or its certificate");
            if is_denied {
                self.engine.count_denied();
            }
            return listener.endpoint.close(quic, code::DENIED, b"", now);
        }
        match self.engine.accepted(id, address, now) {
            Ok(connection) => {
                debug!(code = "connection_accepted", shard = self.id.0, listener = id.0, peer = %address, ?connection, "Connection accepted");
                listener.endpoint.retag(quic, client_tag(connection));
                if let Some(certificate) = &peer.certificate {
                    let certificate = ClientCertificate::new(certificate);
                    let introduction: TransportInfo = listener.transport.introduce(&certificate);
                    self.engine.set_transport_info(connection, introduction);
                }
                let client = QuicClient::new(listener, quic, early);
                self.house_client(connection, client);
            }
            Err(reason) => {
                debug!(code = "connection_refused", shard = self.id.0, listener = id.0, peer = %address, ?reason, "Connection refused");
                listener.endpoint.close(quic, code::OVERLOADED, b"", now);
                self.tell_refused(id, address, reason);
            }
        }
    }
}
