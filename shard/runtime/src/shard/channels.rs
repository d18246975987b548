//! The steps of a turn that drive replication channels.

use cluster_link::NodeId;
use shard_engine::InboundLinkKey;
use shard_replication::{Endpoint, Incarnation};
use tracing::{debug, warn};

use super::Shard;
use crate::cluster::{ChannelHandle, LinkId, NodeConnection, Replicated, ShardChannel};
use crate::limits::{NODE_READS_PER_TURN_MAX, READ_BYTES};

impl Shard {
    pub(super) fn open_channel(
        &mut self,
        node: NodeId,
        connection: NodeConnection,
        handle: ChannelHandle,
    ) {
        let (partner, shard) = (connection.partner, connection.shard);
        let (to, peer) = (Endpoint { node, shard }, partner.peer);
        let (key, now) = (InboundLinkKey { peer, shard }, self.state.now);
        self.close_channel(to);
        // The peer number may have belonged to a node that is forgotten.
        if let Some(former) = self.replicated().and_then(|it| it.channels.endpoint(key)) {
            self.close_channel(former);
        }
        let stream = self.attach_channel(connection, LinkId::Channel(key));
        let Some((stream, replicated)) = stream.zip(self.replicated()) else {
            return;
        };
        replicated.channels.insert(ShardChannel {
            key,
            to,
            stream,
            handle,
            received_at: now,
        });
        let (incarnation, out) = (Incarnation(partner.run), &mut self.state.out);
        self.engine
            .channel_opened(to, incarnation, partner.shards, now, out);
        self.perform();
    }

    /// Reads the channels with input, and closes those that are broken or silent.
    pub(super) fn serve_channels(&mut self) {
        let Some(replicated) = self.replicated() else {
            return;
        };
        // Performing outputs touches no channel.
        let mut readable = replicated.channels.take_readable();
        readable.retain(|from| (0..NODE_READS_PER_TURN_MAX).all(|_| self.read_channel(*from)));
        self.state.unfinished |= !readable.is_empty();
        let now = self.state.now;
        if let Some(replicated) = self.replicated() {
            replicated.channels.set_readable(readable);
            for to in replicated.channels.sweep(replicated.failover_timeout, now) {
                // A silent node may be absent, and must get the chance to void what it has sent.
                let channel = self.replicated().and_then(|it| it.channels.get_mut(to));
                if let Some(peer) = channel
                    .filter(|it| it.handle.is_open())
                    .map(|it| it.key.peer)
                {
                    self.close_links(peer);
                }
                self.close_channel(to);
            }
        }
    }

    /// Sends the engine's channel output, and passes its proposals to the control plane.
    pub(super) fn flush_channels(&mut self) {
        let Some(replicated) = self.cluster.as_mut().map(|it| &mut it.replicated) else {
            return;
        };
        replicated
            .channels
            .flush(&mut self.engine, &mut self.driver);
        for proposal in self.engine.take_proposals() {
            // The engine repeats one that is dropped.
            _ = replicated.proposals.try_send(proposal);
        }
    }

    /// Whether output, or room for it, has appeared since the channels were flushed.
    pub(super) fn can_flush_channels(&mut self) -> bool {
        let Some(replicated) = self.cluster.as_ref().map(|it| &it.replicated) else {
            return false;
        };
        replicated
            .channels
            .can_flush(&self.engine, &mut self.driver)
    }

    fn replicated(&mut self) -> Option<&mut Replicated> {
        Some(&mut self.cluster.as_mut()?.replicated)
    }

    /// Reads once, and closes the channel if it is broken. Returns whether more may be available.
    fn read_channel(&mut self, from: Endpoint) -> bool {
        let cluster = self.cluster.as_mut();
        let Some(channel) = cluster.and_then(|it| it.replicated.channels.get_mut(from)) else {
            return false;
        };
        let (now, out, mut handled) = (self.state.now, &mut self.state.out, Ok(()));
        let consume = |bytes: &[u8]| {
            channel.received_at = now;
            if handled.is_ok() {
                handled = self.engine.channel_received(from, bytes, now, out);
            }
        };
        let buffer = &mut self.state.buffer[..READ_BYTES];
        let is_open = channel.handle.is_open()
            && channel
                .stream
                .receive(&mut self.driver, buffer, consume)
                .is_ok();
        let is_readable = channel.stream.is_readable();
        self.perform();
        if let Err(error) = &handled {
            warn!(code = "node_senseless", shard = self.id.0, %error, "A node sent invalid data");
        }
        if !is_open || handled.is_err() {
            self.close_channel(from);
            return false;
        }
        is_readable
    }

    fn close_channel(&mut self, to: Endpoint) {
        let Some(socket) = self.replicated().and_then(|it| it.channels.remove(to)) else {
            return;
        };
        debug!(
            code = "node_channel_closed",
            shard = self.id.0,
            ?to,
            "A replication channel is closed"
        );
        self.driver.close(socket);
        self.engine
            .channel_closed(to, self.state.now, &mut self.state.out);
        self.perform();
    }
}
