//! The state that a shard's thread needs for replicated sessions: one channel to each shard of every other node.

use std::sync::Arc;
use std::sync::mpsc::SyncSender;
use std::time::Duration;

use shard_engine::{Engine, InboundLinkKey};
use shard_replication::{
    Command, Endpoint, Incarnation, Member, NodeGeneration, PARTITIONS_AUTO_MIN,
    ReplicationSettings,
};
use shard_uring::Driver;
use wire_message::Instant;

use super::{ClusterSettings, SecureChannel};
use crate::limits::{NODE_UNSENT_MAX, REPLICATED_SHARDS_MAX};
use crate::start_error::StartError;

/// The settings of session replication, which are the same on all nodes.
#[derive(Clone, Copy, Debug)]
pub struct ReplicatedMode {
    /// The number of partitions; `None` accepts that of any map.
    pub partitions: Option<u16>,
    /// Copies of each partition.
    pub replicas: usize,
    /// How long a node or a channel may be silent.
    pub failover_timeout: Duration,
    /// How long a client waits for its partition's leader.
    pub session_wait: Duration,
    /// See [`ReplicationSettings::will_grace_s`].
    pub will_grace_s: u32,
    /// The applied log that a node keeps for absent or lagging followers, divided evenly among the partitions.
    pub log_bytes_max: u64,
}

/// One of two handles to a channel: the shard's or the control plane's. Dropping either closes the channel.
#[derive(Debug)]
pub struct ChannelHandle(Arc<()>);

impl ChannelHandle {
    /// The handles of a new channel.
    #[must_use]
    pub fn pair() -> (Self, Self) {
        let shared = Arc::new(());
        (Self(Arc::clone(&shared)), Self(shared))
    }

    /// Whether the other handle still exists.
    #[must_use]
    pub fn is_open(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }
}

/// A shard's channels, and the queue for its proposals.
#[derive(Debug)]
pub(crate) struct Replicated {
    pub(crate) channels: Vec<ShardChannel>,
    pub(crate) proposals: SyncSender<Command>,
    pub(crate) failover_timeout: Duration,
}

/// An open channel.
#[derive(Debug)]
pub(crate) struct ShardChannel {
    /// The remote shard, as the socket's tag names it.
    pub(crate) key: InboundLinkKey,
    /// The remote shard, as the engine names it.
    pub(crate) to: Endpoint,
    pub(crate) stream: SecureChannel,
    pub(crate) handle: ChannelHandle,
    pub(crate) received_at: Instant,
}

impl ShardChannel {
    /// Whether the engine has output for which the socket's queue has room.
    pub(crate) fn can_send(&self, engine: &Engine, driver: &mut Driver) -> bool {
        engine.has_channel_output(self.to)
            && driver.queued_bytes(self.stream.socket) < NODE_UNSENT_MAX
    }

    pub(crate) fn flush(&mut self, engine: &mut Engine, driver: &mut Driver) {
        let (to, record) = (self.to, self.stream.record_bytes());
        // Bounded, because a socket that has failed takes nothing.
        for _ in 0..=NODE_UNSENT_MAX / record {
            if !self.can_send(engine, driver) {
                return;
            }
            self.stream
                .send_with(driver, 0, |out| engine.channel_output(to, record, out));
        }
    }
}

/// Enables replication in the new engines of a cluster node. Returns false for a standalone broker.
pub(crate) fn enable_replication(
    cluster: Option<&ClusterSettings>,
    engines: &mut [Engine],
) -> Result<bool, StartError> {
    let Some((cluster, mode)) = cluster.map(|it| (it, it.replication)) else {
        return Ok(false);
    };
    let partitions = mode.partitions.unwrap_or(PARTITIONS_AUTO_MIN);
    let shards_max = REPLICATED_SHARDS_MAX.min(partitions.into());
    if engines.len() > shards_max {
        return Err(StartError::ReplicatedShardCount(shards_max));
    }
    let settings = ReplicationSettings {
        member: Member {
            node: cluster.node,
            incarnation: Incarnation(cluster.run),
        },
        partitions,
        failover_timeout: mode.failover_timeout,
        session_wait: mode.session_wait,
        will_grace_s: mode.will_grace_s,
        log_bytes_max: mode.log_bytes_max,
        generation: NodeGeneration::default(),
    };
    for engine in engines {
        engine.enable_replication(settings.clone());
    }
    Ok(true)
}
