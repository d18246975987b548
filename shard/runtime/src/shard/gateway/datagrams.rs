//! Routes datagrams between gateway sockets and peers.

use std::sync::Arc;

use shard_engine::RefusalCause;
use shard_gateway::{Context, Counter, Route};
use shard_uring::Datagrams;

use super::sink::Sink;
use crate::gateway::{Device, Peer, PeerKey, PeerLocation, PeerMessage, Remote, Sender};
use crate::limits::{DATAGRAM_BATCHES_PER_TURN_MAX, PEER_UNREAD_BYTES_MAX};
use crate::shard::Shard;

impl Shard {
    /// Receives from the sockets of all datagram gateways.
    pub(in crate::shard) fn receive_gateway_datagrams(&mut self) {
        self.state.gateways.hellos = 0;
        let mut buffer = self.state.spare.pop().unwrap_or_default();
        for index in 0..self.listening.datagrams.len() {
            let (listener, socket) = self.listening.datagrams[index];
            for _ in 0..DATAGRAM_BATCHES_PER_TURN_MAX {
                let mut header = None;
                self.driver.take_datagrams(socket, 1, |datagrams| {
                    buffer.extend_from_slice(datagrams.bytes);
                    header = Some(datagrams.header);
                });
                let Some(header) = header else { break };
                let sender = Sender {
                    listener,
                    address: header.peer,
                    local: header.local,
                    origin: self.id,
                };
                let bytes = &buffer;
                for datagram in (Datagrams { header, bytes }).iter() {
                    self.count_for(sender, Counter::DatagramsReceived);
                    self.receive_datagram(sender, datagram);
                }
                buffer.clear();
            }
        }
        crate::quic::recycle_buffer(&mut self.state.spare, buffer);
    }

    /// Sends the datagrams for which the driver had no room.
    pub(in crate::shard) fn send_gateway_datagrams(&mut self) {
        if !self.state.gateways.send_queue.datagrams.is_empty() {
            self.sink().flush();
        }
    }

    pub(super) fn receive_datagram(&mut self, sender: Sender, datagram: &[u8]) {
        let key = match self.state.gateways.addresses.get(&sender.key()).copied() {
            Some(PeerLocation::Forwarded(shard)) => {
                if !self.send_to_shard(shard, PeerMessage::Datagram(sender, datagram.to_vec())) {
                    self.count_for(sender, Counter::DatagramsDropped);
                }
                return;
            }
            Some(PeerLocation::Local(key)) => Some(key),
            None => None,
        };
        let settings = self.listening.transport(sender.listener);
        let Some(gateway) = &settings.gateway else {
            return;
        };
        if key.is_none() {
            // Ring messages about new peers cannot be dropped, so admit no peer while a ring overflows.
            let is_congested = self
                .rings
                .iter()
                .any(|rings| rings.quic_rings.has_overflow());
            if is_congested || !settings.access.admit(sender.address.ip()) {
                let cause = if is_congested {
                    RefusalCause::Overloaded
                } else {
                    RefusalCause::AddressDenied
                };
                self.report_attempt(sender.listener, sender.address, cause, "");
                return self.count_for(sender, Counter::DatagramsDropped);
            }
        }
        if let Some(dtls) = &gateway.dtls {
            let acceptor = dtls.load_full();
            self.receive_dtls(&acceptor, sender, key, datagram);
        } else if let Some(key) = key {
            self.receive_plain(key, datagram);
        } else {
            let remote = self.new_remote(sender);
            self.route(remote, datagram);
        }
    }

    pub(super) fn new_remote(&self, sender: Sender) -> Remote {
        Remote {
            sender,
            settings: Arc::clone(self.listening.transport(sender.listener)),
            dtls: None,
            identity: None,
            serials: shard_tls::ChainSerials::default(),
            credit: 0,
        }
    }

    /// Passes a known peer's plaintext datagram to its translator.
    pub(super) fn receive_plain(&mut self, key: PeerKey, datagram: &[u8]) {
        self.deliver_pending(key);
        let state = &mut self.state;
        let Some(peer) = state.gateways.peers.get_mut(key) else {
            return;
        };
        if peer.device.is_none() {
            if let Some(peer) = self.remove_peer(key) {
                self.route(peer.remote, datagram);
            }
            return;
        }
        let (number, io) = (peer.remote.gateway().number, peer.connection);
        let unread = io.and_then(|it| state.connections.get_mut(it)?.unread.as_ref());
        if unread.is_some_and(|unread| unread.as_slice().len() >= PEER_UNREAD_BYTES_MAX) {
            return self.count(number, Counter::DatagramsDropped, 1);
        }
        peer.idle_since = state.now;
        peer.remote.add_credit(datagram.len());
        self.count(number, Counter::BytesReceived, datagram.len());
        self.call_peer(key, |translator, context| {
            translator.receive(datagram, context);
        });
    }

    /// Lets the gateway route a datagram from an address that has no translator.
    fn route(&mut self, mut remote: Remote, datagram: &[u8]) {
        let credit = remote.credit;
        remote.add_credit(datagram.len());
        let mut effects = core::mem::take(&mut self.state.gateways.effects);
        let mut context = Context {
            now: self.state.now,
            peer: remote.sender.address,
            identity: remote.name(),
            is_new_address: false,
            credit: remote.credit,
            random: &mut shard_tls::random,
            effects: &mut effects,
        };
        let gateway = remote.gateway();
        let (route, number) = (
            gateway.protocol.route(datagram, &mut context),
            gateway.number,
        );
        if route == Route::Done {
            self.count(number, Counter::BytesReceived, datagram.len());
            self.sink().send(&mut remote, &effects);
        }
        self.recycle(number, effects);
        // The handler below adds the credit again.
        remote.credit = credit;
        match route {
            Route::Done => self.keep_dtls_session(remote),
            Route::New => self.begin_peer(remote, datagram),
            Route::Client(client) => self.try_rebind(remote, client, datagram),
        }
    }

    /// Creates a peer and its translator, and passes it the first datagram.
    pub(super) fn begin_peer(&mut self, remote: Remote, datagram: &[u8]) {
        let mut peer = Peer::new(remote, self.state.now);
        peer.device = Some(Device::new(peer.remote.gateway()));
        let key = self.add_peer(peer);
        self.receive_plain(key, datagram);
    }

    /// Keeps the DTLS session of an address without a translator, if it has one.
    pub(super) fn keep_dtls_session(&mut self, remote: Remote) {
        if remote.dtls.is_some() {
            self.add_peer(Peer::new(remote, self.state.now));
        }
    }

    pub(super) fn transmit(&mut self, to: Sender, datagram: &[u8]) {
        self.sink().transmit(to, datagram);
    }

    pub(super) fn count_for(&mut self, sender: Sender, counter: Counter) {
        self.sink().count(sender, counter, 1);
    }

    fn sink(&mut self) -> Sink<'_> {
        Sink {
            driver: &mut self.driver,
            listening: &self.listening,
            send_queue: &mut self.state.gateways.send_queue,
            turns: self.mailbox.turns(),
        }
    }
}
