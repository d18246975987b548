//! DTLS between a gateway's socket and its translators.

use std::sync::Arc;

use shard_engine::RefusalCause;
use shard_gateway::Counter;
use shard_tls::{DtlsAcceptor, DtlsHello, DtlsOutput, DtlsState, TlsError};
use tracing::debug;
use wire_message::Instant;

use crate::gateway::{Handshake, Peer, PeerKey, PeerLocation, Remote, Sender};
use crate::limits::DTLS_HELLOS_PER_TURN_MAX;
use crate::refusal;
use crate::shard::Shard;

/// The content type of a record with application data.
const APPLICATION_DATA: u8 = 23;

impl Shard {
    /// Handles a datagram on a DTLS listener. `key` is the existing peer for the address, if any.
    pub(super) fn receive_dtls(
        &mut self,
        acceptor: &DtlsAcceptor,
        sender: Sender,
        key: Option<PeerKey>,
        datagram: &[u8],
    ) {
        let gateways = &mut self.state.gateways;
        let session = key.and_then(|key| {
            let peer = gateways.peers.get(key)?;
            let newer = peer.handshake.as_ref().map(|it| &it.session);
            newer.or(peer.remote.dtls.as_deref())
        });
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
                    let cause = if has_room {
                        RefusalCause::TlsProtocol
                    } else {
                        self.engine.no_room_cause(sender.listener)
                    };
                    self.report_attempt(sender.listener, sender.address, cause, "");
                    return self.count_for(sender, Counter::DatagramsDropped);
                };
                let key = key.unwrap_or_else(|| {
                    let remote = self.new_remote(sender);
                    self.add_peer(Peer::new(remote, self.state.now))
                });
                if let Some(peer) = self.state.gateways.peers.get_mut(key) {
                    // RFC 6347 section 4.2.8 allows dropping the old session now or after the handshake. A
                    // connected client keeps its session until the new handshake completes.
                    if peer.is_connected {
                        let ends_at = self.state.now + peer.remote.gateway().idle_timeout;
                        peer.handshake = Some(Box::new(Handshake { session, ends_at }));
                    } else {
                        (peer.remote.dtls, peer.handshake) = (Some(Box::new(session)), None);
                    }
                    peer.remote.credit = usize::MAX;
                }
                self.decrypt(key, datagram);
            }
        }
    }

    /// Feeds a datagram to the peer's DTLS session. An empty one drives retransmission.
    pub(super) fn decrypt(&mut self, key: PeerKey, datagram: &[u8]) {
        let Some(peer) = self.state.gateways.peers.get_mut(key) else {
            return;
        };
        let (sender, mut was_handshaking) = (peer.remote.sender, peer.remote.is_handshaking());
        let mut output = DtlsOutput::default();
        let is_data = datagram.first() == Some(&APPLICATION_DATA);
        let state = if let Some(mut handshake) = peer.handshake.take_if(|_| !is_data) {
            let state = handshake.session.receive(datagram, &mut output);
            if !handshake.session.is_established() {
                peer.handshake = state.is_ok().then_some(handshake);
                for datagram in &output.wire {
                    self.transmit(sender, datagram);
                }
                if let Err(error) = &state {
                    self.record_dtls_failure(sender, error, true);
                }
                return self.arm_peer(key);
            }
            (peer.remote.dtls, was_handshaking) = (Some(Box::new(handshake.session)), true);
            state
        } else if let Some(session) = &mut peer.remote.dtls {
            session.receive(datagram, &mut output)
        } else {
            return;
        };
        if was_handshaking && !peer.remote.is_handshaking() {
            self.identify(key);
        }
        for datagram in &output.wire {
            self.transmit(sender, datagram);
        }
        let local_peer = |shard: &Self| match shard.state.gateways.addresses.get(&sender.key()) {
            Some(PeerLocation::Local(key)) => Some(*key),
            Some(PeerLocation::Forwarded(_)) | None => None,
        };
        for datagram in &output.plain {
            // Routing the previous datagram may have replaced the peer.
            if let Some(key) = local_peer(self) {
                self.receive_plain(key, datagram);
            }
        }
        let Some(key) = local_peer(self) else { return };
        if let Err(error) = &state {
            self.record_dtls_failure(sender, error, was_handshaking);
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

    /// Records the identity of a newly established session.
    ///
    /// The session inherits the translator only if it authenticated the same identity. Otherwise it takes over the
    /// address as a new peer, and a connected client has no address until it times out or returns.
    fn identify(&mut self, key: PeerKey) {
        let Some(peer) = self.state.gateways.peers.get_mut(key) else {
            return;
        };
        let (sender, settings) = (peer.remote.sender, &peer.remote.settings);
        let certificate = peer.remote.dtls.as_ref().and_then(|it| it.certificate());
        let serials = certificate
            .as_ref()
            .map_or_default(|it| settings.serials(it));
        let identity = peer.remote.dtls.as_ref().and_then(|session| {
            let by_key = session.identity().map(|it| settings.psk_info(it));
            by_key.or_else(|| Some(settings.certificate_info(certificate.as_ref()?)))
        });
        let identity = identity.map(Box::new);
        if peer.device.is_none() || (identity.is_some() && identity == peer.remote.identity) {
            (peer.remote.identity, peer.remote.serials) = (identity, serials);
            return;
        }
        let replacement = Remote {
            sender,
            settings: Arc::clone(settings),
            dtls: peer.remote.dtls.take(),
            identity,
            serials,
            credit: usize::MAX,
        };
        if peer.is_connected {
            self.close_candidate(key);
            self.unregister(sender, key);
            self.arm_peer(key);
        } else {
            self.end_peer(key);
        }
        self.keep_dtls_session(replacement);
    }

    fn record_dtls_failure(&mut self, sender: Sender, error: &TlsError, is_handshake: bool) {
        debug!(code = "dtls_failed", peer = %sender.address, %error, "A DTLS session failed");
        if is_handshake {
            self.fail_dtls_handshake(sender, refusal::of_tls(error), &error.to_string());
        }
    }

    pub(super) fn fail_dtls_handshake(
        &mut self,
        sender: Sender,
        cause: RefusalCause,
        detail: &str,
    ) {
        self.count_for(sender, Counter::HandshakesFailed);
        self.report_attempt(sender.listener, sender.address, cause, detail);
    }
}
