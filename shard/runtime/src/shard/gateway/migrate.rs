//! Peers between shards and addresses: handover to the home shard, forwarding, and rebinding. The origin of an
//! address is the shard on whose socket its datagrams arrive.

use core::mem;

use shard_engine::{ConnectionKey, Handover, Input};
use shard_gateway::Counter;
use wire_message::ShardId;

use crate::connections::Io;
use crate::gateway::{PeerKey, PeerLocation, PeerMessage, Remote, Sender};
use crate::quic::QuicRingMessage;
use crate::shard::Shard;

impl Shard {
    /// Hands a connection and its peer over to the home shard.
    pub(in crate::shard) fn hand_over_peer(
        &mut self,
        connection: ConnectionKey,
        io: Io,
        to: ShardId,
        handover: Handover,
    ) {
        let key = self.state.gateways.by_connection.remove(connection);
        let peer = key.and_then(|key| self.remove_peer(*key));
        if let Some(peer) = &peer {
            self.forward(peer.remote.sender, to);
        }
        let unread = io.unread.map_or_else(Vec::new, |unread| unread.into_vec());
        self.rings_to(to).discard_slot();
        self.send_to_shard(to, PeerMessage::Handover(handover, peer, unread));
    }

    pub(in crate::shard) fn handle_peer_message(&mut self, from: ShardId, message: PeerMessage) {
        match message {
            PeerMessage::Handover(handover, peer, unread) => {
                let connection = self.engine.accept_handover(&handover, self.state.now);
                let key = peer.map(|peer| self.add_peer(peer));
                self.attach_peer(connection, key);
                self.keep_unread(connection, unread);
                self.queue(connection);
            }
            PeerMessage::Datagram(sender, datagram) => self.receive_datagram(sender, &datagram),
            PeerMessage::Forget(sender) => {
                self.clear_location(sender, PeerLocation::Forwarded(from));
            }
            PeerMessage::Route(sender) => self.set_location(sender, PeerLocation::Forwarded(from)),
            PeerMessage::Rebind(remote, client, datagram) => {
                let sender = remote.sender;
                self.try_rebind(remote, client, &datagram);
                // The origin already forwards this address here. Cancel that if no peer was created for it.
                if sender.origin == from
                    && !self.state.gateways.addresses.contains_key(&sender.key())
                {
                    self.send_to_shard(from, PeerMessage::Forget(sender));
                }
            }
        }
    }

    /// Passes a datagram from a new address to the translator of `client`, which may rebind to that address. Creates a
    /// new peer if there is no such translator or it declines.
    pub(super) fn try_rebind(&mut self, mut incoming: Remote, client: String, datagram: &[u8]) {
        let (home, sender) = (self.engine.home_of_client(&client), incoming.sender);
        if home != self.id {
            // The device's next datagram can arrive before the home shard's `Route`.
            self.forward(sender, home);
            if !self.send_to_shard(
                home,
                PeerMessage::Rebind(incoming, client, datagram.to_vec()),
            ) {
                self.clear_location(sender, PeerLocation::Forwarded(home));
                self.count_for(sender, Counter::DatagramsDropped);
            }
            return;
        }
        // An earlier datagram may have registered the address here while this one was in transit.
        if let Some(PeerLocation::Local(key)) =
            self.state.gateways.addresses.get(&sender.key()).copied()
            && incoming.dtls.is_none()
        {
            return self.receive_plain(key, datagram);
        }
        let connection = self.find_target(&incoming, &client, datagram);
        let key = connection.and_then(|it| self.state.gateways.by_connection.get_mut(it).copied());
        if let Some(key) = key {
            self.deliver_pending(key);
        }
        let peer = key.and_then(|key| self.state.gateways.peers.get_mut(key));
        let peer = peer.filter(|peer| {
            let own = &peer.remote;
            let is_same =
                own.sender.listener == sender.listener && own.identity == incoming.identity;
            is_same && peer.is_connected && peer.device.is_some()
        });
        let (Some(key), Some(peer)) = (key, peer) else {
            return self.begin_peer(incoming, datagram);
        };
        let (credit, number) = (incoming.credit, incoming.gateway().number);
        incoming.add_credit(datagram.len());
        let (previous, connection) = (mem::replace(&mut peer.remote, incoming), peer.connection);
        let called = self.translate(key, true, |it, context| it.receive(datagram, context));
        let ((), effects) = called.expect("the peer has a translator");
        let (mut rejected, is_declined) = (None, effects.decline);
        let peer = self.state.gateways.peers.get_mut(key);
        let peer = peer.expect("translating removes no peer");
        if effects.rebind {
            peer.handshake = None;
            self.unregister(previous.sender, key);
            self.register(sender, key);
        } else {
            rejected = Some(mem::replace(&mut peer.remote, previous));
        }
        self.apply(key, effects);
        match (rejected, connection) {
            (Some(incoming), _) if is_declined => {
                return self.begin_peer(Remote { credit, ..incoming }, datagram);
            }
            (Some(incoming), _) => self.keep_dtls_session(incoming),
            (None, Some(connection)) => {
                let peer = sender.address;
                self.handle_input(Input::Moved { connection, peer });
            }
            (None, None) => {}
        }
        self.count(number, Counter::BytesReceived, datagram.len());
    }

    /// Finds the connection of `client`. A datagram names no tenant, so the translator in each tenant is asked whether
    /// it recognizes it.
    fn find_target(
        &mut self,
        incoming: &Remote,
        client: &str,
        datagram: &[u8],
    ) -> Option<ConnectionKey> {
        let (gateways, sender) = (&mut self.state.gateways, incoming.sender);
        let in_tenant = self
            .engine
            .connections_in_tenants(client)
            .find(|connection| {
                let key = gateways.by_connection.get_mut(*connection).copied();
                let peer = key.and_then(|key| gateways.peers.get(key));
                let peer = peer.filter(|peer| {
                    let own = &peer.remote;
                    own.sender.listener == sender.listener && own.identity == incoming.identity
                });
                let device = peer.and_then(|peer| peer.device.as_ref());
                device.is_some_and(|it| it.translator.recognizes(datagram, sender.address.ip()))
            });
        in_tenant.or_else(|| self.engine.connection_of_client(client))
    }

    /// Routes an address's datagrams to a peer on this shard.
    pub(super) fn register(&mut self, sender: Sender, key: PeerKey) {
        self.set_location(sender, PeerLocation::Local(key));
        if sender.origin != self.id {
            self.send_to_shard(sender.origin, PeerMessage::Route(sender));
        }
    }

    /// Undoes [`Self::register`], unless the address has another peer by now.
    pub(super) fn unregister(&mut self, sender: Sender, key: PeerKey) {
        let location = self.state.gateways.addresses.get(&sender.key());
        if sender.origin != self.id && location == Some(&PeerLocation::Local(key)) {
            self.send_to_shard(sender.origin, PeerMessage::Forget(sender));
        }
        self.clear_location(sender, PeerLocation::Local(key));
    }

    /// Returns `false` if the message was dropped.
    pub(super) fn send_to_shard(&mut self, shard: ShardId, message: PeerMessage) -> bool {
        self.rings_to(shard)
            .push_quic(QuicRingMessage::Gateway(Box::new(message)))
    }

    /// On the origin, forwards an address at once to the shard that is about to register it.
    fn forward(&mut self, sender: Sender, to: ShardId) {
        if sender.origin == self.id {
            self.set_location(sender, PeerLocation::Forwarded(to));
        }
    }

    fn set_location(&mut self, sender: Sender, location: PeerLocation) {
        let previous = self.state.gateways.addresses.insert(sender.key(), location);
        if let Some(PeerLocation::Local(key)) = previous.filter(|previous| *previous != location) {
            self.end_peer(key);
        }
    }

    fn clear_location(&mut self, sender: Sender, location: PeerLocation) {
        let addresses = &mut self.state.gateways.addresses;
        if addresses.get(&sender.key()) == Some(&location) {
            addresses.remove(&sender.key());
        }
    }
}
