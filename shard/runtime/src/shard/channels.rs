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
        let previous = self.replicated().and_then(|it| {
            let index = it.channels.iter().position(|channel| channel.to == to)?;
            Some(it.channels.swap_remove(index))
        });
        if let Some(previous) = previous {
            self.close_channel(&previous);
        }
        let (key, now) = (InboundLinkKey { peer, shard }, self.state.now);
        let stream = self.attach_channel(connection, LinkId::Channel(key));
        let Some((stream, replicated)) = stream.zip(self.replicated()) else {
            return;
        };
        replicated.channels.push(ShardChannel {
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

    /// Reads all channels, and closes those that are broken or silent.
    pub(super) fn serve_channels(&mut self) {
        let Some(replicated) = self.replicated() else {
            return;
        };
        let timeout = replicated.failover_timeout;
        // Performing outputs touches no channel.
        let mut channels = core::mem::take(&mut replicated.channels);
        channels.retain_mut(|channel| {
            let is_open = channel.handle.is_open()
                && self.read_channel(channel)
                && self.state.now.since(channel.received_at) < timeout;
            if !is_open {
                self.close_channel(channel);
            }
            is_open
        });
        if let Some(replicated) = self.replicated() {
            replicated.channels = channels;
        }
    }

    /// Sends the engine's channel output, and passes its proposals to the control plane.
    pub(super) fn flush_channels(&mut self) {
        let Some(replicated) = self.cluster.as_mut().map(|it| &mut it.replicated) else {
            return;
        };
        for channel in &mut replicated.channels {
            channel.flush(&mut self.engine, &mut self.driver);
        }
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
        let mut channels = replicated.channels.iter();
        channels.any(|channel| channel.can_send(&self.engine, &mut self.driver))
    }

    fn replicated(&mut self) -> Option<&mut Replicated> {
        Some(&mut self.cluster.as_mut()?.replicated)
    }

    /// Returns whether the channel is intact.
    fn read_channel(&mut self, channel: &mut ShardChannel) -> bool {
        for _ in 0..NODE_READS_PER_TURN_MAX {
            if !channel.stream.is_readable() {
                return true;
            }
            let (now, out, mut handled) = (self.state.now, &mut self.state.out, Ok(()));
            let consume = |bytes: &[u8]| {
                channel.received_at = now;
                if handled.is_ok() {
                    handled = self.engine.channel_received(channel.to, bytes, now, out);
                }
            };
            let buffer = &mut self.state.buffer[..READ_BYTES];
            let received = channel.stream.receive(&mut self.driver, buffer, consume);
            self.perform();
            if let Err(error) = &handled {
                warn!(code = "node_senseless", shard = self.id.0, %error, "A node sent invalid data");
            }
            if received.is_err() || handled.is_err() {
                return false;
            }
        }
        self.state.unfinished = true;
        true
    }

    fn close_channel(&mut self, channel: &ShardChannel) {
        debug!(code = "node_channel_closed", shard = self.id.0, to = ?channel.to, "A replication channel is closed");
        self.driver.close(channel.stream.socket);
        self.engine
            .channel_closed(channel.to, self.state.now, &mut self.state.out);
        self.perform();
    }
}
