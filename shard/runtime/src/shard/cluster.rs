//! The steps of a turn that drive cluster links.

use shard_engine::{InboundLinkKey, RingMessage};
use shard_uring::SocketKey;
use tracing::{debug, warn};
use wire_message::ShardId;

use super::Shard;
use super::receive::node_tag;
use crate::cluster::{ClusterCommand, InboundLink, LinkId, NodeConnection, SecureChannel};
use crate::limits::{NODE_READS_PER_TURN_MAX, READ_BYTES};

use cluster_link::{Peer, PeerSet};

impl Shard {
    /// Handles cluster commands and input from other nodes, and reports link progress to the engine.
    pub(super) fn serve_nodes(&mut self) {
        self.poll_cluster_commands();
        self.serve_channels();
        self.receive_from_nodes();
        self.poll_outbound_links();
    }

    /// Sends pending frames and acknowledgements, and updates the link metrics.
    pub(super) fn flush_nodes(&mut self) {
        let Some(cluster) = &mut self.cluster else {
            return;
        };
        let (mut unacknowledged, mut deliverable) = (0, 0);
        for peer in cluster.active_outbound.iter() {
            if let Some(Some(outbound)) = cluster.outbound_links.get_mut(usize::from(peer.0)) {
                outbound.flush(&mut self.driver);
                unacknowledged += outbound.link.bytes();
                if !outbound.link.is_away() {
                    deliverable += outbound.link.bytes();
                }
            }
        }
        let metrics = &cluster.mailbox.metrics;
        metrics.set_unacknowledged(unacknowledged);
        metrics.set_deliverable(deliverable);
        metrics.set_on_disk(self.engine.log_bytes());
        metrics.set_stalls(self.engine.stalls());
        metrics.set_hosted_sessions(self.engine.hosted_session_count());
        metrics.set_evacuation_remaining(self.engine.evacuation_remaining());
        cluster.active_inbound.retain(|index| {
            let inbound = &mut cluster.inbound_links[*index];
            inbound.send_acks(&self.engine, &mut self.driver);
            !inbound.is_idle()
        });
        self.flush_channels();
    }

    /// Queues an entry for another node. Nodes are numbered after the local shards.
    pub(super) fn push_to_node(&mut self, to: ShardId, entry: RingMessage) {
        let index = to.index() - self.rings.len() - 1;
        let Some(cluster) = &mut self.cluster else {
            return;
        };
        if let Some(Some(outbound)) = cluster.outbound_links.get_mut(index) {
            let link = &mut outbound.link;
            cluster.active_outbound.insert(link.peer());
            let placed = self.engine.push_to_node(link, entry, self.state.now);
            cluster.mailbox.metrics.count(placed);
        }
    }

    /// Handles a readiness or failure event on a link's socket.
    pub(super) fn node_readable(&mut self, link_id: LinkId, socket: SocketKey, ended: bool) {
        if let Some(cluster) = &mut self.cluster {
            cluster.mark_readable(link_id, socket, ended);
        }
    }

    fn poll_cluster_commands(&mut self) {
        while let Some(command) = self
            .cluster
            .as_mut()
            .and_then(|cluster| cluster.mailbox.receive())
        {
            match command {
                ClusterCommand::Accepted(connection) => self.open_inbound(*connection),
                ClusterCommand::Channel(node, connection, handle) => {
                    self.open_channel(node, *connection, handle);
                }
                ClusterCommand::Compare => {
                    self.engine.compare_interest(&mut self.state.out);
                    self.perform();
                }
                ClusterCommand::Connected(connection) => self.open_outbound(*connection),
                ClusterCommand::Down(peer) => self.mark_node_down(peer),
                ClusterCommand::Evacuate(evacuation) => {
                    self.engine.evacuate(evacuation, self.state.now);
                }
                ClusterCommand::Excluded(is_excluded) => self.engine.set_excluded(is_excluded),
                ClusterCommand::Expect(peer) => self.expect_node(peer),
                ClusterCommand::Forget(peer) => {
                    self.mark_node_down(peer);
                    self.engine.forget(peer);
                    let now = self.state.now;
                    if let Some(cluster) = &mut self.cluster {
                        cluster.outbound(peer, now).0.link.clear();
                    }
                }
                ClusterCommand::Recall(peer) => {
                    self.expect_node(peer);
                    self.engine.recall_node(peer);
                }
                ClusterCommand::RelayNodes { addresses, keys } => {
                    self.quic.set_relay_nodes(&addresses, &keys);
                }
                ClusterCommand::Members(members) => {
                    let (now, out) = (self.state.now, &mut self.state.out);
                    self.engine.set_members(members, now, out);
                    self.perform();
                }
                // The caller asks again.
                ClusterCommand::Barrier(_) if self.engine.is_unloading() => {}
                ClusterCommand::Barrier(reply) => _ = reply.try_send(()),
                ClusterCommand::DiscardPartitions(reply) => {
                    if self.engine.discard_partitions() {
                        _ = reply.try_send(());
                    }
                }
                ClusterCommand::PartitionMap(map) => {
                    let (now, out) = (self.state.now, &mut self.state.out);
                    self.engine.set_partition_map(map, now, out);
                    self.perform();
                }
                ClusterCommand::CancelEvacuation => self.engine.cancel_evacuation(),
            }
        }
    }

    /// Creates the outbound link to `peer` and registers the node with the engine, unless the link exists.
    fn expect_node(&mut self, peer: Peer) {
        let now = self.state.now;
        let cluster = self.cluster.as_mut();
        if cluster.is_some_and(|cluster| cluster.outbound(peer, now).1) {
            self.engine.expect_node(peer);
        }
    }

    /// Registers a connection's socket with the driver.
    pub(super) fn attach_channel(
        &mut self,
        connection: NodeConnection,
        link_id: LinkId,
    ) -> Option<SecureChannel> {
        match self
            .driver
            .attach_direct(connection.socket, node_tag(link_id))
        {
            Ok(socket) => Some(SecureChannel::new(socket, connection.stream)),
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

    fn open_outbound(&mut self, connection: NodeConnection) {
        let partner = connection.partner;
        let peer = partner.peer;
        self.expect_node(peer);
        self.close_outbound(peer);
        let channel = self.attach_channel(connection, LinkId::Outbound(peer));
        let now = self.state.now;
        let Some(cluster) = &mut self.cluster else {
            return;
        };
        let Some(channel) = channel else {
            return cluster.mailbox.report_lost(peer);
        };
        let index = usize::from(peer.0);
        if let Some(Some(outbound)) = cluster.outbound_links.get_mut(index) {
            outbound.connect(channel, &mut self.driver);
        }
        debug!(
            code = "node_link_open",
            shard = self.id.0,
            node = peer.0,
            ?now,
            "Link to a node is open"
        );
        self.engine.register_node(partner, &mut self.state.out);
        self.engine.reconnected(peer, &mut self.state.out);
        self.perform();
    }

    fn open_inbound(&mut self, connection: NodeConnection) {
        let partner = connection.partner;
        let key = InboundLinkKey {
            peer: partner.peer,
            shard: connection.shard,
        };
        self.expect_node(key.peer);
        let Some(channel) = self.attach_channel(connection, LinkId::Inbound(key)) else {
            return;
        };
        let Some(cluster) = &mut self.cluster else {
            return;
        };
        if cluster.inbound(key).is_none() {
            cluster.inbound_links.push(InboundLink::new(key, partner));
        }
        let previous = cluster
            .inbound(key)
            .and_then(|inbound| inbound.connect(partner, channel));
        if let Some(previous) = previous {
            self.driver.close(previous.socket);
        }
    }

    /// Closes the outbound connection to a node. Returns whether it was open.
    fn close_outbound(&mut self, peer: Peer) -> bool {
        let now = self.state.now;
        let Some(cluster) = &mut self.cluster else {
            return false;
        };
        let channel = cluster.outbound(peer, now).0.disconnect(now);
        if let Some(channel) = &channel {
            self.driver.close(channel.socket);
        }
        channel.is_some()
    }

    /// Stops waiting for a node, and closes its connections because they may hang.
    fn mark_node_down(&mut self, peer: Peer) {
        self.close_links(peer);
        let now = self.state.now;
        if let Some(cluster) = &mut self.cluster {
            self.engine
                .mark_node_away(&mut cluster.outbound(peer, now).0.link, now);
        }
    }

    /// Closes the connections of both directions, so that what they still hold is never read. The links resume on new ones.
    pub(super) fn close_links(&mut self, peer: Peer) {
        self.expect_node(peer);
        let was_open = self.close_outbound(peer);
        let Some(cluster) = &mut self.cluster else {
            return;
        };
        if was_open {
            cluster.mailbox.report_lost(peer);
        }
        let inbound_links = cluster.inbound_links.iter_mut();
        for inbound in inbound_links.filter(|inbound| inbound.key.peer == peer) {
            if let Some(channel) = inbound.disconnect() {
                self.driver.close(channel.socket);
            }
        }
    }

    fn active_outbound(&self) -> PeerSet {
        let cluster = self.cluster.as_ref();
        cluster.map_or(PeerSet::EMPTY, |it| it.active_outbound)
    }

    fn receive_from_nodes(&mut self) {
        for peer in self.active_outbound().iter() {
            self.receive_acks(peer.0.into());
        }
        let mut position = 0;
        while let Some(cluster) = &self.cluster
            && let Some(&index) = cluster.active_inbound.get(position)
        {
            position += 1;
            // Read repeatedly while the buffer is in the CPU cache.
            let mut reads = 0;
            while reads < NODE_READS_PER_TURN_MAX && self.receive_frames(index) {
                reads += 1;
            }
            self.state.unfinished |= reads == NODE_READS_PER_TURN_MAX;
        }
    }

    /// Reads acknowledgements from an outbound link.
    fn receive_acks(&mut self, index: usize) {
        let Some(cluster) = &mut self.cluster else {
            return;
        };
        let Some(Some(outbound)) = cluster.outbound_links.get_mut(index) else {
            return;
        };
        let Some(channel) = outbound
            .channel
            .as_mut()
            .filter(|channel| channel.is_readable())
        else {
            return;
        };
        let (link, mut is_valid) = (&mut outbound.link, true);
        let consume = |bytes: &[u8]| is_valid = is_valid && link.handle_bytes(bytes).is_ok();
        let received = channel.receive(
            &mut self.driver,
            &mut self.state.buffer[..READ_BYTES],
            consume,
        );
        self.state.unfinished |= channel.is_readable();
        if received.is_err() || !is_valid {
            let peer = Peer(u8::try_from(index).unwrap_or(u8::MAX));
            debug!(
                code = "node_link_lost",
                shard = self.id.0,
                node = index,
                "Link to a node is lost"
            );
            self.close_outbound(peer);
            if let Some(cluster) = &mut self.cluster {
                cluster.mailbox.report_lost(peer);
            }
        }
    }

    /// Reads messages and interest updates from an inbound link. Returns whether more may be available.
    fn receive_frames(&mut self, index: usize) -> bool {
        let Some(cluster) = &mut self.cluster else {
            return false;
        };
        let Some(inbound) = cluster.inbound_links.get_mut(index) else {
            return false;
        };
        let Some(mut channel) = inbound.channel.take_if(|channel| channel.is_readable()) else {
            return false;
        };
        let (metrics, now) = (&cluster.mailbox.metrics, self.state.now);
        let (engine, out, mut handled) = (&mut self.engine, &mut self.state.out, Ok(()));
        let received = channel.receive(
            &mut self.driver,
            &mut self.state.buffer[..READ_BYTES],
            |bytes| {
                if handled.is_ok() {
                    handled = inbound.handle_bytes(bytes, engine, metrics, now, out);
                }
            },
        );
        let is_readable = channel.is_readable();
        inbound.channel = Some(channel);
        if let Err(error) = &handled {
            warn!(code = "node_senseless", shard = self.id.0, %error, "A node sent invalid data");
        }
        if (received.is_err() || handled.is_err())
            && let Some(channel) = inbound.disconnect()
        {
            self.driver.close(channel.socket);
        }
        self.perform();
        is_readable
    }

    /// Lets the engine process the state of each active outbound link.
    fn poll_outbound_links(&mut self) {
        for peer in self.active_outbound().iter() {
            if let Some(cluster) = &mut self.cluster
                && let Some(Some(outbound)) = cluster.outbound_links.get_mut(usize::from(peer.0))
            {
                let (now, out) = (self.state.now, &mut self.state.out);
                self.engine.serve_node(&mut outbound.link, now, out);
                // Before the outputs, which may push frames.
                if outbound.is_idle() {
                    cluster.active_outbound.remove(peer);
                }
                self.perform();
            }
        }
    }
}
