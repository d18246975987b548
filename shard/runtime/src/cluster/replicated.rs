//! The state that a shard's thread needs for replicated sessions: its channels to other nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::SyncSender;
use std::time::Duration;

use shard_engine::{Engine, InboundLinkKey};
use shard_replication::{
    Command, Endpoint, Incarnation, Member, NodeGeneration, PARTITIONS_AUTO_MIN,
    ReplicationSettings,
};
use shard_uring::{Driver, SocketKey};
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
    pub(crate) channels: ShardChannels,
    pub(crate) proposals: SyncSender<Command>,
    pub(crate) failover_timeout: Duration,
}

/// How often all channels are checked for silence and dropped handles.
const SWEEP_INTERVAL: Duration = Duration::from_millis(100);

/// The open channels. A turn visits only those with input or output.
#[derive(Debug, Default)]
pub(crate) struct ShardChannels {
    open: BTreeMap<Endpoint, Box<ShardChannel>>,
    endpoints: BTreeMap<InboundLinkKey, Endpoint>,
    /// Those that may have input, each once.
    readable: Vec<Endpoint>,
    sweep_at: Instant,
}

impl ShardChannels {
    /// Adds a channel, whose endpoint and key must be unused.
    pub(crate) fn insert(&mut self, channel: ShardChannel) {
        self.endpoints.insert(channel.key, channel.to);
        self.open.insert(channel.to, Box::new(channel));
    }

    /// Removes a channel, and returns its socket for closing.
    pub(crate) fn remove(&mut self, to: Endpoint) -> Option<SocketKey> {
        let channel = self.open.remove(&to)?;
        self.endpoints.remove(&channel.key);
        self.readable.retain(|it| *it != to);
        Some(channel.stream.socket)
    }

    pub(crate) fn endpoint(&self, key: InboundLinkKey) -> Option<Endpoint> {
        self.endpoints.get(&key).copied()
    }

    pub(crate) fn get_mut(&mut self, to: Endpoint) -> Option<&mut ShardChannel> {
        self.open.get_mut(&to).map(Box::as_mut)
    }

    /// Records a readiness event, unless it is for the socket of an earlier channel.
    pub(crate) fn mark_readable(&mut self, key: InboundLinkKey, socket: SocketKey, ended: bool) {
        let channel = self.endpoint(key).and_then(|to| self.open.get_mut(&to));
        if let Some(channel) = channel.filter(|it| it.stream.socket == socket) {
            if !channel.stream.is_readable() {
                self.readable.push(channel.to);
            }
            channel.stream.readable(ended);
        }
    }

    /// Lends out the list of readable channels until [`Self::set_readable`].
    pub(crate) fn take_readable(&mut self) -> Vec<Endpoint> {
        core::mem::take(&mut self.readable)
    }

    pub(crate) fn set_readable(&mut self, readable: Vec<Endpoint>) {
        self.readable = readable;
    }

    /// The channels that are silent for `timeout`, or that the control plane has closed. None until the next check is due.
    pub(crate) fn sweep(&mut self, timeout: Duration, now: Instant) -> Vec<Endpoint> {
        if now < self.sweep_at {
            return Vec::new();
        }
        self.sweep_at = now + SWEEP_INTERVAL;
        let channels = self.open.values();
        let ended =
            channels.filter(|it| !it.handle.is_open() || now.since(it.received_at) >= timeout);
        ended.map(|it| it.to).collect()
    }

    /// Whether the engine has output for which a socket's queue has room.
    pub(crate) fn can_flush(&self, engine: &Engine, driver: &mut Driver) -> bool {
        let mut unflushed = engine.unflushed_channels().iter();
        unflushed.any(|to| self.open.get(to).is_some_and(|it| it.has_room(driver)))
    }

    /// Sends the engine's output, as far as the sockets' queues have room.
    pub(crate) fn flush(&mut self, engine: &mut Engine, driver: &mut Driver) {
        for index in (0..engine.unflushed_channels().len()).rev() {
            let to = engine.unflushed_channels()[index];
            let Some(channel) = self.open.get_mut(&to) else {
                continue;
            };
            let record = channel.stream.record_bytes();
            // Bounded, because a socket that has failed takes nothing.
            for _ in 0..=NODE_UNSENT_MAX / record {
                if engine.unflushed_channels().get(index) != Some(&to) || !channel.has_room(driver)
                {
                    break;
                }
                channel
                    .stream
                    .send_with(driver, 0, |out| engine.channel_output(to, record, out));
            }
        }
    }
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
    fn has_room(&self, driver: &mut Driver) -> bool {
        driver.queued_bytes(self.stream.socket) < NODE_UNSENT_MAX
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
