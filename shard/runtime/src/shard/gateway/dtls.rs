//! DTLS between a gateway's socket and its translators.

use shard_gateway::Counter;
use shard_tls::{DtlsAcceptor, DtlsHello, DtlsOutput, DtlsState};
use tracing::debug;
use wire_message::Instant;

use crate::gateway::{Peer, PeerKey, Place, Sender};
use crate::limits::DTLS_HELLOS_PER_TURN_MAX;
use crate::shard::Shard;

impl Shard {
    /// Takes a datagram of a DTLS listener; `key` is its address's peer, if there is one.
    pub(super) fn receive_dtls(
        &mut self,
        acceptor: &DtlsAcceptor,
        sender: Sender,
        key: Option<PeerKey>,
        datagram: &[u8],
    ) {
        let gateways = &mut self.state.gateways;
        let session = key.and_then(|key| gateways.peers.get(key)?.remote.dtls.as_deref());
        let (uptime, has_session) = (self.state.now.since(Instant::ZERO), session.is_some());
        match acceptor.inspect(datagram, sender.address, session, uptime) {
            DtlsHello::Challenge(answer) => self.transmit(sender, &answer),
            DtlsHello::Other => match key.filter(|_| has_session) {
                Some(key) => self.decrypt(key, datagram),
                None => self.count_for(sender, Counter::DatagramsDropped),
            },
            DtlsHello::Verified => {
                gateways.hellos += 1;
                let has_room = gateways.hellos <= DTLS_HELLOS_PER_TURN_MAX
                    && (key.is_some() || self.engine.has_room(sender.listener));
                let Some(session) = has_room.then(|| acceptor.accept(datagram)).flatten() else {
                    return self.count_for(sender, Counter::DatagramsDropped);
                };
                // RFC 6347 section 4.2.8: a new handshake from a proven address replaces its session.
                let key = key.unwrap_or_else(|| {
                    let remote = self.new_remote(sender);
                    self.add_peer(Peer::new(remote, self.state.now))
                });
                if let Some(peer) = self.state.gateways.peers.get_mut(key) {
                    peer.remote.dtls = Some(Box::new(session));
                    peer.remote.credit = usize::MAX;
                }
                self.decrypt(key, datagram);
            }
        }
    }

    /// Gives the peer's session a datagram, or an empty one for its timer.
    pub(super) fn decrypt(&mut self, key: PeerKey, datagram: &[u8]) {
        let Some(peer) = self.state.gateways.peers.get_mut(key) else {
            return;
        };
        let (sender, was_handshaking) = (peer.remote.sender, peer.remote.is_handshaking());
        let Some(session) = &mut peer.remote.dtls else {
            return;
        };
        let mut output = DtlsOutput::default();
        let state = session.receive(datagram, &mut output);
        if was_handshaking && session.is_established() {
            let settings = &peer.remote.settings;
            let by_key = session.identity().map(|it| settings.introduce_identity(it));
            let identity = by_key.or_else(|| Some(settings.introduce(&session.certificate()?)));
            let identity = identity.map(Box::new);
            // Another client at the same address does not inherit the translator.
            if core::mem::replace(&mut peer.remote.identity, identity) != peer.remote.identity {
                peer.device = None;
                self.detach_peer(key);
            }
        }
        for datagram in &output.wire {
            self.transmit(sender, datagram);
        }
        let here = |shard: &Self| match shard.state.gateways.addresses.get(&sender.key()) {
            Some(Place::Here(key)) => Some(*key),
            Some(Place::There(_)) | None => None,
        };
        for datagram in &output.plain {
            // Routing the one before may have given the address another peer.
            if let Some(key) = here(self) {
                self.receive_plain(key, datagram);
            }
        }
        let Some(key) = here(self) else { return };
        if let Err(error) = &state {
            debug!(code = "dtls_failed", peer = %sender.address, %error, "A DTLS session failed");
            if was_handshaking {
                self.count_for(sender, Counter::HandshakesFailed);
            }
        }
        if matches!(state, Ok(DtlsState::Closed) | Err(_))
            && let Some(peer) = self.state.gateways.peers.get_mut(key)
        {
            // A connected client may sleep without a session, and come back with a new one.
            peer.remote.dtls = None;
            if !peer.is_connected {
                self.end_peer(key);
            }
        }
        self.arm_peer(key);
    }
}
