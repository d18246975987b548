//! What a turn has to do with other nodes.

use shard_engine::{InboundLinkKey, RingMessage};
use shard_uring::SocketKey;
use tracing::{debug, warn};
use wire_message::ShardId;

use super::Shard;
use super::receive::node_tag;
use crate::cluster::{ClusterOrder, Inlet, NodeConnection, Wire, Wiring};
use crate::limits::{NODE_READS_PER_TURN_MAX, READ_BYTES};

use cluster_link::Peer;

impl Shard {
    /// Takes what other nodes have sent, and tells the engine how far they are.
    pub(super) fn serve_nodes(&mut self) {
        if self.cluster.is_none() {
            return;
        }
        self.take_cluster_orders();
        self.receive_from_nodes();
        self.report_nodes();
    }

    /// Sends what the turn has for other nodes.
    pub(super) fn flush_nodes(&mut self) {
        let Some(cluster) = &mut self.cluster else {
            return;
        };
        let mut kept = 0;
        for outlet in cluster.outlets.iter_mut().flatten() {
            outlet.flush(&mut self.driver);
            kept += outlet.link.bytes();
        }
        cluster.mailbox.figures.set_kept(kept);
        cluster
            .mailbox
            .figures
            .set_on_disk(self.engine.spooled_for_nodes());
        cluster
            .mailbox
            .figures
            .set_departing(self.engine.departing());
        for inlet in &mut cluster.inlets {
            inlet.answer(&self.engine, &mut self.driver);
        }
    }

    /// Takes an entry for another node.
    #[cold]
    pub(super) fn push_to_node(&mut self, to: ShardId, entry: RingMessage) {
        let place = to.index() - self.links.len() - 1;
        let Some(cluster) = &mut self.cluster else {
            return;
        };
        if let Some(Some(outlet)) = cluster.outlets.get_mut(place) {
            let (link, buffer) = (&mut outlet.link, &mut cluster.scratch);
            let placed = self
                .engine
                .push_to_node(link, entry, self.state.now, buffer);
            cluster.mailbox.figures.count(placed);
        }
    }

    /// The socket of a link can be read, or is broken.
    pub(super) fn node_readable(&mut self, wiring: Wiring, socket: SocketKey, ended: bool) {
        let cluster = self.cluster.as_mut();
        let wire = cluster.and_then(|cluster| cluster.wire(wiring));
        if let Some(wire) = wire.filter(|wire| wire.socket == socket) {
            wire.readable(ended);
        }
    }

    fn take_cluster_orders(&mut self) {
        while let Some(order) = self
            .cluster
            .as_mut()
            .and_then(|cluster| cluster.mailbox.receive())
        {
            match order {
                ClusterOrder::Accepted(connection) => self.open_inlet(*connection),
                ClusterOrder::Compare => {
                    self.engine.compare_interest(&mut self.state.out);
                    self.perform();
                }
                ClusterOrder::Connected(connection) => self.open_outlet(*connection),
                ClusterOrder::Down(peer) => self.give_up_node(peer),
                ClusterOrder::Evacuate(terms) => self.engine.evacuate(terms, self.state.now),
                ClusterOrder::Expect(peer) => self.expect_node(peer),
                ClusterOrder::Forget(peer) => {
                    self.give_up_node(peer);
                    self.engine.forget(peer);
                    let now = self.state.now;
                    if let Some(cluster) = &mut self.cluster {
                        let link = &mut cluster.outlet(peer, now).0.link;
                        self.engine.clear_outbound_link(link, now);
                    }
                }
                ClusterOrder::Recall(peer) => {
                    self.expect_node(peer);
                    self.engine.recall_node(peer);
                }
                ClusterOrder::Roster(roster) => {
                    let (now, out) = (self.state.now, &mut self.state.out);
                    self.engine.set_members(roster, now, out);
                    self.perform();
                }
                ClusterOrder::Stay => self.engine.stay(),
            }
        }
    }

    fn expect_node(&mut self, peer: Peer) {
        let now = self.state.now;
        let cluster = self.cluster.as_mut();
        if cluster.is_some_and(|cluster| cluster.outlet(peer, now).1) {
            self.engine.expect_node(peer);
        }
    }

    /// Attaches the socket of a connection.
    fn wire(&mut self, connection: NodeConnection, wiring: Wiring) -> Option<Wire> {
        match self.driver.attach(connection.socket, node_tag(wiring)) {
            Ok(socket) => Some(Wire::new(socket, connection.stream)),
            Err(_full) => {
                warn!(
                    code = "node_link_refused",
                    shard = self.id.0,
                    "Link to a node refused: no socket is available"
                );
                None
            }
        }
    }

    fn open_outlet(&mut self, connection: NodeConnection) {
        let partner = connection.partner;
        let peer = partner.peer;
        self.expect_node(peer);
        self.close_outlet(peer);
        let wire = self.wire(connection, Wiring::Outlet(peer));
        let now = self.state.now;
        let Some(cluster) = &mut self.cluster else {
            return;
        };
        let Some(wire) = wire else {
            return cluster.mailbox.say_lost(peer);
        };
        let place = usize::from(peer.0);
        if let Some(Some(outlet)) = cluster.outlets.get_mut(place) {
            outlet.connect(wire, &mut self.driver);
        }
        debug!(
            code = "node_link_open",
            shard = self.id.0,
            node = peer.0,
            ?now,
            "Link to a node is open"
        );
        self.engine.meet(partner, &mut self.state.out);
        self.engine.reconnected(peer, &mut self.state.out);
        self.perform();
    }

    fn open_inlet(&mut self, connection: NodeConnection) {
        let partner = connection.partner;
        let key = InboundLinkKey {
            peer: partner.peer,
            shard: connection.shard,
        };
        self.expect_node(key.peer);
        let Some(wire) = self.wire(connection, Wiring::Inlet(key)) else {
            return;
        };
        let Some(cluster) = &mut self.cluster else {
            return;
        };
        if cluster.inlet(key).is_none() {
            cluster.inlets.push(Inlet::new(key, partner));
        }
        let former = cluster
            .inlet(key)
            .and_then(|inlet| inlet.connect(partner, wire));
        if let Some(former) = former {
            self.driver.close(former.socket);
        }
    }

    /// Closes the connection to a node; whether there was one.
    fn close_outlet(&mut self, peer: Peer) -> bool {
        let now = self.state.now;
        let Some(cluster) = &mut self.cluster else {
            return false;
        };
        let wire = cluster.outlet(peer, now).0.disconnect(now);
        if let Some(wire) = &wire {
            self.driver.close(wire.socket);
        }
        wire.is_some()
    }

    /// Nobody waits for a node any more. Its connections are closed, for they may hang.
    fn give_up_node(&mut self, peer: Peer) {
        self.expect_node(peer);
        let was_open = self.close_outlet(peer);
        let now = self.state.now;
        let Some(cluster) = &mut self.cluster else {
            return;
        };
        self.engine
            .give_up_node(&mut cluster.outlet(peer, now).0.link, now);
        if was_open {
            cluster.mailbox.say_lost(peer);
        }
        let inlets = cluster.inlets.iter_mut();
        for inlet in inlets.filter(|inlet| inlet.key.peer == peer) {
            if let Some(wire) = inlet.disconnect() {
                self.driver.close(wire.socket);
            }
        }
    }

    fn receive_from_nodes(&mut self) {
        let places = self
            .cluster
            .as_ref()
            .map_or(0, |cluster| cluster.outlets.len());
        for place in 0..places {
            self.receive_from_outlet(place);
        }
        let places = self
            .cluster
            .as_ref()
            .map_or(0, |cluster| cluster.inlets.len());
        for place in 0..places {
            // One after the other: what is in the buffer is still near.
            let mut reads = 0;
            while reads < NODE_READS_PER_TURN_MAX && self.receive_from_inlet(place) {
                reads += 1;
            }
            self.state.unfinished |= reads == NODE_READS_PER_TURN_MAX;
        }
    }

    /// Takes what a node says about what it was sent.
    fn receive_from_outlet(&mut self, place: usize) {
        let Some(cluster) = &mut self.cluster else {
            return;
        };
        let Some(Some(outlet)) = cluster.outlets.get_mut(place) else {
            return;
        };
        let Some(wire) = outlet.wire.as_mut().filter(|wire| wire.is_readable()) else {
            return;
        };
        let (link, mut is_sound) = (&mut outlet.link, true);
        let take = |bytes: &[u8]| is_sound = is_sound && link.handle_bytes(bytes).is_ok();
        let received = wire.receive(&mut self.driver, &mut self.state.buffer[..READ_BYTES], take);
        self.state.unfinished |= wire.is_readable();
        if received.is_err() || !is_sound {
            let peer = Peer(u8::try_from(place).unwrap_or(u8::MAX));
            debug!(
                code = "node_link_lost",
                shard = self.id.0,
                node = place,
                "Link to a node is lost"
            );
            self.close_outlet(peer);
            if let Some(cluster) = &mut self.cluster {
                cluster.mailbox.say_lost(peer);
            }
        }
    }

    /// Takes messages and interest of a node; whether there may be more.
    fn receive_from_inlet(&mut self, place: usize) -> bool {
        let Some(cluster) = &mut self.cluster else {
            return false;
        };
        let Some(inlet) = cluster.inlets.get_mut(place) else {
            return false;
        };
        let Some(mut wire) = inlet.wire.take_if(|wire| wire.is_readable()) else {
            return false;
        };
        let (figures, now) = (&cluster.mailbox.figures, self.state.now);
        let (engine, out, mut taken) = (&mut self.engine, &mut self.state.out, Ok(()));
        let received = wire.receive(
            &mut self.driver,
            &mut self.state.buffer[..READ_BYTES],
            |bytes| {
                if taken.is_ok() {
                    taken = inlet.take(bytes, engine, figures, now, out);
                }
            },
        );
        let is_readable = wire.is_readable();
        inlet.wire = Some(wire);
        if let Err(error) = &taken {
            warn!(code = "node_senseless", shard = self.id.0, %error, "A node sent invalid data");
        }
        if (received.is_err() || taken.is_err())
            && let Some(wire) = inlet.disconnect()
        {
            self.driver.close(wire.socket);
        }
        self.perform();
        is_readable
    }

    /// Has the engine look after the link to each node.
    fn report_nodes(&mut self) {
        let places = self
            .cluster
            .as_ref()
            .map_or(0, |cluster| cluster.outlets.len());
        for place in 0..places {
            let outlets = self.cluster.as_mut().map(|cluster| &mut cluster.outlets);
            let Some(Some(outlet)) = outlets.and_then(|outlets| outlets.get_mut(place)) else {
                continue;
            };
            let (now, out) = (self.state.now, &mut self.state.out);
            self.engine.serve_node(&mut outlet.link, now, out);
            self.perform();
        }
    }
}
