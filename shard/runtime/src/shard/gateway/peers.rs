//! The lifecycle of a datagram peer: its translator, MQTT connections and timer.

use core::mem;

use shard_engine::{ConnectionKey, Input, RefusalCause};
use shard_gateway::{Context, Effects, Translator};
use shard_uring::SocketKey;
use wire_mqtt::Packet;

use super::sink::Sink;
use crate::gateway::{Peer, PeerKey, packets};
use crate::limits::{PENDING_DTLS_PEERS_MAX, PENDING_PEERS_MAX};
use crate::quic::recycle_buffer;
use crate::shard::Shard;

impl Shard {
    /// Translates a connection's staged output. Must not be called while engine outputs are being performed.
    pub(in crate::shard) fn flush_peer(&mut self, connection: ConnectionKey) {
        if let Some(key) = self
            .state
            .gateways
            .by_connection
            .get_mut(connection)
            .copied()
        {
            self.deliver_pending(key);
        }
    }

    /// Adds a peer that has no accepted connection.
    pub(super) fn add_peer(&mut self, peer: Box<Peer>) -> PeerKey {
        let sender = peer.remote.sender;
        let key = self.state.gateways.peers.insert(peer);
        self.register(sender, key);
        self.track_pending(key);
        self.arm_peer(key);
        key
    }

    /// Removes a peer from all tables except `by_connection`.
    pub(super) fn remove_peer(&mut self, key: PeerKey) -> Option<Box<Peer>> {
        self.close_candidate(key);
        let gateways = &mut self.state.gateways;
        let mut peer = gateways.peers.remove(key)?;
        gateways.timers.disarm(key.into(), &mut peer.armed);
        self.unregister(peer.remote.sender, key);
        Some(peer)
    }

    /// Drops a peer with its connection and session.
    pub(in crate::shard) fn end_peer(&mut self, key: PeerKey) {
        let Some(mut peer) = self.remove_peer(key) else {
            return;
        };
        if let Some(connection) = peer.connection {
            self.close_after_input(connection);
        }
        let has_expired = peer.expiry().is_some_and(|it| it <= self.state.now);
        let remote = &mut peer.remote;
        if remote.is_handshaking() {
            let cause = if has_expired {
                RefusalCause::Timeout
            } else {
                RefusalCause::Overloaded
            };
            self.fail_dtls_handshake(remote.sender, cause, "");
        } else if let Some(alert) = remote.dtls.as_mut().and_then(|it| it.close()) {
            self.transmit(remote.sender, &alert);
        }
    }

    /// Ends the peer's MQTT connection, if any, without notifying its translator.
    pub(super) fn detach_peer(&mut self, key: PeerKey) {
        let Some(peer) = self.state.gateways.peers.get_mut(key) else {
            return;
        };
        peer.is_closed = false;
        if let Some(device) = &mut peer.device {
            device.staged = Vec::new();
        }
        let was_connected = mem::take(&mut peer.is_connected);
        if was_connected {
            peer.idle_since = self.state.now;
        }
        if let Some(connection) = peer.connection.take() {
            self.close_after_input(connection);
        }
        if was_connected {
            self.track_pending(key);
        }
    }

    /// Marks a connection to be closed once the engine has consumed its input.
    pub(super) fn close_after_input(&mut self, connection: ConnectionKey) {
        self.state.gateways.by_connection.remove(connection);
        self.readable(connection, true);
    }

    pub(super) fn peer_timeout(&mut self, key: PeerKey) {
        if let Some(peer) = self.state.gateways.peers.get_mut(key) {
            peer.armed = None;
        }
        self.deliver_pending(key);
        let Some(peer) = self.state.gateways.peers.get_mut(key) else {
            return;
        };
        let (now, sender) = (self.state.now, peer.remote.sender);
        if peer.expiry().is_some_and(|expiry| expiry <= now) {
            return self.end_peer(key);
        }
        if peer.handshake.take_if(|it| it.ends_at <= now).is_some() {
            self.fail_dtls_handshake(sender, RefusalCause::Timeout, "");
        } else if peer.is_handshaking() {
            self.decrypt(key, &[]);
        }
        self.call_peer(key, |translator, context| {
            translator.handle_timeout(context);
        });
        self.arm_peer(key);
    }

    pub(super) fn arm_peer(&mut self, key: PeerKey) {
        let gateways = &mut self.state.gateways;
        if let Some(peer) = gateways.peers.get_mut(key) {
            let due = peer.next_timeout(self.state.now);
            gateways.timers.arm(key.into(), &mut peer.armed, due);
        }
    }

    /// Delivers staged packets, a pending disconnect and any authentication result to the translator.
    pub(super) fn deliver_pending(&mut self, key: PeerKey) {
        let Some(peer) = self.state.gateways.peers.get_mut(key) else {
            return;
        };
        let (connection, is_closed) = (peer.connection, peer.is_closed);
        let device = peer.device.as_mut();
        let mut staged = device.map_or_else(Vec::new, |it| mem::take(&mut it.staged));
        for packet in packets(&staged) {
            // The translator may have ended this connection on the previous packet.
            let peer = self.state.gateways.peers.get_mut(key);
            let peer = peer.filter(|it| (it.connection, it.is_closed) == (connection, is_closed));
            let Some(peer) = peer else { break };
            peer.is_connected |= matches!(packet, Packet::Connack(it) if !it.reason.is_error());
            self.call_peer(key, |translator, context| {
                translator.deliver(&packet, context);
            });
        }
        if let Some(connection) = connection.filter(|_| !staged.is_empty()) {
            let bytes = u32::try_from(staged.len()).unwrap_or(u32::MAX);
            self.handle_input(Input::Sent { connection, bytes });
        }
        staged.clear();
        recycle_buffer(&mut self.state.spare, staged);
        let peer = self.state.gateways.peers.get(key);
        if is_closed && peer.is_some_and(|peer| peer.is_closed) {
            self.detach_peer(key);
            self.call_peer(key, |translator, context| translator.disconnected(context));
        }
        self.report_candidate_result(key);
    }

    /// Calls the peer's translator and applies its effects.
    pub(super) fn call_peer<R>(
        &mut self,
        key: PeerKey,
        call: impl FnOnce(&mut dyn Translator, &mut Context<'_>) -> R,
    ) -> Option<R> {
        let (result, effects) = self.translate(key, false, call)?;
        self.apply(key, effects);
        Some(result)
    }

    /// Calls the peer's translator and sends its datagrams. The other effects are for [`Self::apply`].
    pub(super) fn translate<R>(
        &mut self,
        key: PeerKey,
        is_new_address: bool,
        call: impl FnOnce(&mut dyn Translator, &mut Context<'_>) -> R,
    ) -> Option<(R, Effects)> {
        let gateways = &mut self.state.gateways;
        let Peer { device, remote, .. } = &mut **gateways.peers.get_mut(key)?;
        let translator = &mut *device.as_mut()?.translator;
        let mut effects = mem::take(&mut gateways.effects);
        let mut context = Context {
            now: self.state.now,
            peer: remote.sender.address,
            identity: remote.name(),
            is_new_address,
            credit: remote.credit,
            random: &mut shard_tls::random,
            effects: &mut effects,
        };
        let result = call(translator, &mut context);
        if effects.prove {
            // The translator has validated the address, which lifts the amplification limit.
            remote.credit = usize::MAX;
        }
        let mut sink = Sink {
            driver: &mut self.driver,
            listening: &self.listening,
            send_queue: &mut gateways.send_queue,
            turns: self.mailbox.turns(),
        };
        sink.send(remote, &effects);
        Some((result, effects))
    }

    /// Applies the effects that concern the engine.
    pub(super) fn apply(&mut self, key: PeerKey, effects: Effects) {
        let Some(peer) = self.state.gateways.peers.get_mut(key) else {
            return;
        };
        let (number, has_session) = (peer.remote.gateway().number, peer.remote.dtls.is_some());
        let sender = peer.remote.sender;
        let connect_at = effects.connect_at.unwrap_or(effects.mqtt.len());
        let (before, after) = effects.mqtt.split_at(connect_at);
        if effects.close {
            peer.device = None;
        }
        if let Some(connection) = peer.connection {
            self.pass_mqtt(connection, before);
        }
        if !after.is_empty() {
            self.detach_peer(key);
            self.connect_peer(key, after);
        }
        if effects.close {
            self.close_candidate(key);
        } else if !effects.candidate.is_empty() {
            self.begin_candidate(key, &effects.candidate);
        }
        if effects.close && !has_session {
            self.end_peer(key);
        } else if effects.close || effects.abort {
            self.detach_peer(key);
        }
        if let Some(detail) = &effects.refusal {
            let cause = RefusalCause::MalformedConnect;
            self.report_attempt(sender.listener, sender.address, cause, detail);
        }
        self.recycle(number, effects);
        self.arm_peer(key);
    }

    /// Registers a socketless connection that belongs to `peer`.
    pub(super) fn attach_peer(&mut self, connection: ConnectionKey, peer: Option<PeerKey>) {
        let io = self.state.connections.insert(connection, SocketKey::VOID);
        io.layered = true;
        let gateways = &mut self.state.gateways;
        if let Some(key) = peer
            && let Some(peer) = gateways.peers.get_mut(key)
        {
            if peer.candidate_at(connection).is_none() {
                peer.connection = Some(connection);
            }
            gateways.by_connection.insert(connection, Box::new(key));
        } else {
            self.close_after_input(connection);
        }
    }

    /// Connects a peer that has no connection. `mqtt` begins with a CONNECT.
    fn connect_peer(&mut self, key: PeerKey, mqtt: &[u8]) {
        let connection = self.promote_candidate(key, mqtt).or_else(|| {
            let connection = self.open_connection(key)?;
            self.attach_peer(connection, Some(key));
            Some(connection)
        });
        if let Some(peer) = self.state.gateways.peers.get_mut(key) {
            (peer.connection, peer.is_closed) = (connection, connection.is_none());
        }
        if let Some(connection) = connection {
            self.pass_mqtt(connection, mqtt);
        }
    }

    /// Creates an engine connection with the peer's address and DTLS identity, if the listener admits it.
    pub(super) fn open_connection(&mut self, key: PeerKey) -> Option<ConnectionKey> {
        let peer = self.state.gateways.peers.get(key)?;
        let (listener, address) = (peer.remote.sender.listener, peer.remote.sender.address);
        match self.engine.accepted(listener, address, self.state.now) {
            Ok(connection) => {
                if let Some(identity) = peer.remote.identity.as_deref() {
                    self.engine.set_transport_info(connection, identity.clone());
                }
                Some(connection)
            }
            Err(reason) => {
                self.report_refused(listener, address, reason);
                None
            }
        }
    }

    /// Tracks a peer that has no accepted connection, and evicts the oldest such peer at the limit.
    fn track_pending(&mut self, key: PeerKey) {
        let gateways = &mut self.state.gateways;
        let Some(Peer { remote, .. }) = gateways.peers.get(key).map(|peer| &**peer) else {
            return;
        };
        let limit = match remote.gateway().dtls {
            Some(_) => PENDING_DTLS_PEERS_MAX,
            None => PENDING_PEERS_MAX,
        };
        let pending = gateways.pending.entry(remote.sender.listener).or_default();
        pending.push_back(key);
        if pending.len() > limit
            && let Some(oldest) = pending.pop_front().filter(|oldest| *oldest != key)
            && gateways
                .peers
                .get(oldest)
                .is_some_and(|it| !it.is_connected)
        {
            self.end_peer(oldest);
        }
    }
}
