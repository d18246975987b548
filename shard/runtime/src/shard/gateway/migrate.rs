//! Peers between shards and addresses: handover to the home shard, forwarding, and rebinding.

use core::mem;

use shard_engine::{ConnectionKey, Handover, Input};
use shard_gateway::Counter;
use wire_message::ShardId;

use crate::connections::Io;
use crate::gateway::{PeerKey, PeerMessage, Place, Remote, Sender};
use crate::quic::Crossing;
use crate::shard::Shard;

impl Shard {
    /// Sends a connection with its peer to the home of its session.
    #[inline(never)]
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
        self.link(to).forgo_slot();
        self.tell_shard(to, PeerMessage::Adopt(handover, peer, unread));
    }

    #[inline(never)]
    pub(in crate::shard) fn take_peer_message(&mut self, from: ShardId, message: PeerMessage) {
        match message {
            PeerMessage::Adopt(handover, peer, unread) => {
                let connection = self.engine.accept_handover(&handover, self.state.now);
                let key = peer.map(|peer| self.add_peer(peer));
                self.attach_peer(connection, key);
                self.keep_unread(connection, unread);
                self.queue(connection);
            }
            PeerMessage::Datagram(sender, datagram) => self.receive_datagram(sender, &datagram),
            PeerMessage::Forget(sender) => self.clear_place(sender, Place::There(from)),
            PeerMessage::Route(sender) => self.set_place(sender, Place::There(from)),
            PeerMessage::Visit(remote, client, datagram) => self.visit(remote, client, &datagram),
        }
    }

    /// Gives a datagram from a new address to the translator of `client`, or else to a new one.
    pub(super) fn visit(&mut self, mut visitor: Remote, client: String, datagram: &[u8]) {
        let (home, sender) = (self.engine.home_of_client(&client), visitor.sender);
        if home != self.id {
            if visitor.dtls.is_some() {
                self.forward(sender, home);
            }
            if !self.tell_shard(home, PeerMessage::Visit(visitor, client, datagram.to_vec())) {
                self.count_for(sender, Counter::DatagramsDropped);
            }
            return;
        }
        // An earlier datagram may have brought the address here while this one was on its way.
        if let Some(Place::Here(key)) = self.state.gateways.addresses.get(&sender.key()).copied()
            && visitor.dtls.is_none()
        {
            return self.receive_plain(key, datagram);
        }
        let connection = self.addressee(&visitor, &client, datagram);
        let key = connection.and_then(|it| self.state.gateways.by_connection.get_mut(it).copied());
        if let Some(key) = key {
            self.catch_up(key);
        }
        let peer = key.and_then(|key| self.state.gateways.peers.get_mut(key));
        let peer = peer.filter(|peer| {
            let own = &peer.remote;
            let is_same =
                own.sender.listener == sender.listener && own.identity == visitor.identity;
            is_same && peer.is_connected && peer.device.is_some()
        });
        let (Some(key), Some(peer)) = (key, peer) else {
            return self.begin_peer(visitor, datagram);
        };
        let (credit, number) = (visitor.credit, visitor.gateway().number);
        visitor.earn(datagram.len());
        let (former, connection) = (mem::replace(&mut peer.remote, visitor), peer.connection);
        let called = self.translate(key, true, |it, context| it.receive(datagram, context));
        let ((), effects) = called.expect("the peer has a translator");
        let (mut rejected, is_declined) = (None, effects.decline);
        let peer = self.state.gateways.peers.get_mut(key);
        let peer = peer.expect("translating removes no peer");
        if effects.rebind {
            peer.handshake = None;
            self.unregister(former.sender, key);
            self.register(sender, key);
        } else {
            rejected = Some(mem::replace(&mut peer.remote, former));
        }
        self.apply(key, effects);
        match (rejected, connection) {
            (Some(visitor), _) if is_declined => {
                return self.begin_peer(Remote { credit, ..visitor }, datagram);
            }
            (Some(visitor), _) => self.keep_session(visitor),
            (None, Some(connection)) => {
                let peer = sender.address;
                self.tell(Input::Moved { connection, peer });
            }
            (None, None) => {}
        }
        self.count(number, Counter::BytesReceived, datagram.len());
    }

    /// The connection that a datagram for `client` is meant for. It names no tenant, so the translators are asked.
    fn addressee(
        &mut self,
        visitor: &Remote,
        client: &str,
        datagram: &[u8],
    ) -> Option<ConnectionKey> {
        let (gateways, sender) = (&mut self.state.gateways, visitor.sender);
        let in_tenant = self
            .engine
            .connections_in_tenants(client)
            .find(|connection| {
                let key = gateways.by_connection.get_mut(*connection).copied();
                let peer = key.and_then(|key| gateways.peers.get(key));
                let peer = peer.filter(|peer| {
                    let own = &peer.remote;
                    own.sender.listener == sender.listener && own.identity == visitor.identity
                });
                let device = peer.and_then(|peer| peer.device.as_ref());
                device.is_some_and(|it| it.translator.recognizes(datagram, sender.address.ip()))
            });
        in_tenant.or_else(|| self.engine.connection_of_client(client))
    }

    /// Has the datagrams of an address come to a peer of this shard.
    pub(super) fn register(&mut self, sender: Sender, key: PeerKey) {
        self.set_place(sender, Place::Here(key));
        if sender.origin != self.id {
            self.tell_shard(sender.origin, PeerMessage::Route(sender));
        }
    }

    /// Undoes [`Self::register`], unless the address has another peer by now.
    pub(super) fn unregister(&mut self, sender: Sender, key: PeerKey) {
        let place = self.state.gateways.addresses.get(&sender.key());
        if sender.origin != self.id && place == Some(&Place::Here(key)) {
            self.tell_shard(sender.origin, PeerMessage::Forget(sender));
        }
        self.clear_place(sender, Place::Here(key));
    }

    /// False if the message was dropped.
    pub(super) fn tell_shard(&mut self, shard: ShardId, message: PeerMessage) -> bool {
        self.link(shard).cross(Crossing::Gateway(Box::new(message)))
    }

    /// On the origin, forwards an address at once to the shard that is about to register it.
    fn forward(&mut self, sender: Sender, to: ShardId) {
        if sender.origin == self.id {
            self.set_place(sender, Place::There(to));
        }
    }

    fn set_place(&mut self, sender: Sender, place: Place) {
        let former = self.state.gateways.addresses.insert(sender.key(), place);
        if let Some(Place::Here(key)) = former.filter(|former| *former != place) {
            self.end_peer(key);
        }
    }

    fn clear_place(&mut self, sender: Sender, place: Place) {
        let addresses = &mut self.state.gateways.addresses;
        if addresses.get(&sender.key()) == Some(&place) {
            addresses.remove(&sender.key());
        }
    }
}
