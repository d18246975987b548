//! What connects nodes of one shard each: the partition map, links and replication channels, without sockets or encryption.

use std::sync::Arc;

use anyhow::{Context, Result, anyhow};
use broker_config::Config;
use cluster_link::link::{Hello, Receiver};
use cluster_link::{NodeId, Peer};
use shard_engine::{
    Engine, InboundLinkKey, MemberInfo, MemberSet, Origin, OutboundLink, Outputs, PeerIncarnation,
};
use shard_replication::{
    Endpoint, Incarnation, Member, NodeGeneration, PARTITIONS_AUTO_MIN, PartitionMap, Registration,
    ReplicationSettings, Version,
};
use shard_testkit::call_engine;
use wire_message::{Instant, ShardId};

use crate::brokers::Broker;

const SHARD: ShardId = ShardId(0);

/// The flow control window of a link, and the most bytes that are written at once.
const WINDOW_BYTES: usize = 8 << 20;

/// A cluster in which no node fails.
pub(crate) struct Cluster {
    map: Arc<PartitionMap>,
    links: Vec<Link>,
    /// The bytes in transit.
    bytes: Vec<u8>,
}

/// Both ends of the link from one node to another.
struct Link {
    from: usize,
    to: usize,
    outbound: OutboundLink,
    receiver: Receiver,
    inbound: InboundLinkKey,
    /// The last frame that the receiver has settled.
    settled: u64,
}

/// The replication settings of a node.
pub(crate) fn settings(config: &Config, node: usize) -> ReplicationSettings {
    let cluster = &config.cluster;
    ReplicationSettings {
        member: member(node),
        partitions: cluster.partitions.chosen().unwrap_or(PARTITIONS_AUTO_MIN),
        failover_timeout: cluster.failover_timeout.0,
        session_wait: cluster.session_wait.0,
        will_grace_s: u32::try_from(cluster.will_grace.0.as_secs()).unwrap_or(u32::MAX),
        log_bytes_max: cluster.max_kept_bytes.0,
        generation: NodeGeneration::default(),
    }
}

impl Cluster {
    /// Tells the nodes of each other, and opens all links and channels.
    pub(crate) fn form(nodes: &mut [Broker], config: &Config, now: Instant) -> Result<Self> {
        let count = nodes.len();
        let founders = (0..count).map(|node| Registration {
            member: member(node),
            rack: String::new(),
            weight: 1,
            lost_data: false,
            min_version: Version(0),
            shards: None,
        });
        let (partitions, replicas) = (settings(config, 0).partitions, config.cluster.replicas);
        let map = Arc::new(PartitionMap::new(partitions, replicas.into(), founders)?);
        let others = |here: usize| (0..count).filter(move |there| *there != here);
        let info = |node| MemberInfo {
            node: member(node).node,
            run: 1,
            weight: 1,
        };
        for (here, broker) in nodes.iter_mut().enumerate() {
            let members: Vec<_> = others(here).map(|there| (info(there), true)).collect();
            broker.call(now, |engine, out| {
                for there in others(here) {
                    engine.expect_node(incarnation(here, there).peer);
                    engine.register_node(incarnation(here, there), out);
                    engine.channel_opened(endpoint(there), Incarnation(1), 1, now, out);
                }
                engine.set_members(Arc::new(MemberSet::new(info(here), &members)), now, out);
                engine.set_partition_map(Arc::clone(&map), now, out);
            });
        }
        let pairs = (0..count).flat_map(|from| others(from).map(move |to| (from, to)));
        let links = pairs.map(|(from, to)| Link::open(nodes, from, to, now));
        Ok(Self {
            map,
            links: links.collect::<Result<_>>()?,
            bytes: Vec::new(),
        })
    }

    /// Transfers what the nodes have for each other after a turn, and applies their proposals to the map.
    pub(crate) fn carry(&mut self, nodes: &mut [Broker], now: Instant) -> Result<()> {
        for link in &mut self.links {
            link.carry(nodes, &mut self.bytes, now)?;
            carry_channel(nodes, (link.from, link.to), &mut self.bytes, now)?;
        }
        let mut is_changed = false;
        for broker in &mut *nodes {
            for command in broker.node.engines[0].take_proposals() {
                is_changed |= Arc::make_mut(&mut self.map).apply(command).is_ok();
            }
        }
        for broker in nodes.iter_mut().filter(|_| is_changed) {
            broker.call(now, |engine, out| {
                engine.set_partition_map(Arc::clone(&self.map), now, out);
            });
        }
        Ok(())
    }
}

impl Link {
    fn open(nodes: &mut [Broker], from: usize, to: usize, now: Instant) -> Result<Self> {
        let origin = Origin {
            node: member(from).node,
            run: 1,
            shard: SHARD,
            shards: 1,
        };
        let mut outbound = OutboundLink::new(origin, incarnation(from, to).peer, now);
        let (mut handshake, mut answer) = (Vec::new(), Vec::new());
        outbound.connect(&mut handshake);
        let (hello, _) = Hello::read(&handshake)?.context("the handshake is incomplete")?;
        let mut receiver = Receiver::new(&hello, WINDOW_BYTES as u64);
        let inbound = nodes[to].call(now, |engine, out| {
            engine.open_inbound_link(incarnation(to, from), &hello, out)
        });
        receiver.connect(&hello, &mut answer)?;
        outbound.handle_bytes(&answer)?;
        nodes[from].call(now, |engine, out| {
            engine.serve_node(&mut outbound, now, out);
        });
        Ok(Self {
            from,
            to,
            outbound,
            receiver,
            inbound,
            settled: 0,
        })
    }

    /// Returns the acknowledgements of earlier frames, and sends the new ones.
    fn carry(&mut self, nodes: &mut [Broker], bytes: &mut Vec<u8>, now: Instant) -> Result<()> {
        let settled = nodes[self.to].node.engines[0].settled_frames(self.inbound);
        if self.settled < settled {
            bytes.clear();
            nodes[self.from].call(now, |engine, out| {
                (self.settled + 1..=settled).for_each(|frame| self.receiver.settle(frame));
                self.receiver.write(bytes);
                let handled = self.outbound.handle_bytes(bytes);
                handled.map(|()| engine.serve_node(&mut self.outbound, now, out))
            })?;
            self.settled = settled;
        }
        let (sender, peer) = (&mut nodes[self.from].node, self.outbound.peer());
        let entries = &mut sender.remote_entries;
        for (_, _, entry) in entries.extract_if(.., |(_, to, _)| *to == usize::from(peer.0)) {
            call_engine(|| sender.engines[0].push_to_node(&mut self.outbound, entry, now));
        }
        if self.outbound.due_bytes() == 0 {
            return Ok(());
        }
        bytes.clear();
        nodes[self.to].call(now, |engine, out| {
            self.outbound.write(WINDOW_BYTES, bytes);
            let mut taken = Ok(());
            self.receiver.handle_bytes(bytes, |number, content| {
                if let Err(error) = engine.frame_arrived(self.inbound, number, content, now, out) {
                    taken = Err(anyhow!("a node refuses a frame: {error:?}"));
                }
            })?;
            taken
        })
    }
}

impl Broker {
    /// Calls the node's only engine, which then needs a turn.
    fn call<T>(&mut self, now: Instant, call: impl FnOnce(&mut Engine, &mut Outputs) -> T) -> T {
        self.is_woken = true;
        self.node.call(SHARD, now, |it, _, out| call(it, out))
    }
}

fn carry_channel(
    nodes: &mut [Broker],
    (from, to): (usize, usize),
    bytes: &mut Vec<u8>,
    now: Instant,
) -> Result<()> {
    let sender = &mut nodes[from].node.engines[0];
    if !sender.unflushed_channels().contains(&endpoint(to)) {
        return Ok(());
    }
    bytes.clear();
    call_engine(|| sender.channel_output(endpoint(to), WINDOW_BYTES, bytes));
    let received = nodes[to].call(now, |engine, out| {
        engine.channel_received(endpoint(from), bytes, now, out)
    });
    received.map_err(|error| anyhow!("a node refuses a channel's bytes: {error:?}"))
}

fn member(node: usize) -> Member {
    Member {
        node: NodeId([u8::try_from(node + 1).expect("there are few nodes"); 16]),
        incarnation: Incarnation(1),
    }
}

fn endpoint(node: usize) -> Endpoint {
    Endpoint {
        node: member(node).node,
        shard: SHARD,
    }
}

/// The identity of `there` on the node `here`.
fn incarnation(here: usize, there: usize) -> PeerIncarnation {
    let number = there - usize::from(there > here);
    PeerIncarnation {
        peer: Peer(u8::try_from(number).expect("there are few nodes")),
        run: 1,
        shards: 1,
    }
}
