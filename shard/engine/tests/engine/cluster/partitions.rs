//! The partition map and the replication channels of a test cluster. Only tests mark nodes as failed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cluster_link::NodeId;
use shard_replication::{
    Command, Endpoint, Incarnation, Member, Mesh, Move, MoveStep, NodeGeneration, PartitionMap,
    Registration, ReplicationSettings, Version,
};
use wire_message::ShardId;

use crate::engine_stored::harness::Broker;

const PARTITIONS: u16 = 6;

/// The indices of a node and one of its shards.
type Shard = (usize, usize);

pub(crate) struct Partitions {
    pub(crate) map: Arc<PartitionMap>,
    /// The incarnations at both ends of each open channel.
    channels: BTreeMap<(Shard, Shard), (u64, u64)>,
    /// Nodes that get no new map.
    pub(crate) lagging: BTreeSet<usize>,
    /// Whether no replica joins or leaves an ISR, as during a long catch-up.
    pub(crate) ignores_proposals: bool,
}

impl Partitions {
    pub(crate) fn new(nodes: usize) -> Self {
        let founders = (0..nodes).map(|node| registration(member(node, 1)));
        Self {
            map: Arc::new(PartitionMap::new(PARTITIONS, 3, founders).expect("the sizes are valid")),
            channels: BTreeMap::new(),
            lagging: BTreeSet::new(),
            ignores_proposals: false,
        }
    }

    pub(crate) fn register(&mut self, member: Member) {
        assert!(self.apply(Command::Register(registration(member))));
    }

    pub(crate) fn mark_failed(&mut self, member: Member) {
        assert!(self.apply(Command::MarkFailed(member)));
    }

    /// Replaces the map with a new one of `count` partitions, whose only node has left the old one.
    pub(crate) fn replace(&mut self, count: u16, member: Member) {
        let founder = Registration {
            min_version: self.map.version(),
            ..registration(member)
        };
        self.map = Arc::new(PartitionMap::new(count, 3, [founder]).expect("the sizes are valid"));
    }

    /// Makes `node` the leader of a client's partition, as the balancer would.
    pub(crate) fn move_leader(&mut self, client: &str, node: usize) {
        let partition = self.map.partition_of(client);
        assert!(self.apply(Command::Move(Move {
            partition,
            revision: self.map.partition(partition).expect("it exists").revision,
            step: MoveStep::Lead,
            node: member(node, 0).node,
        })));
    }

    /// Gives all partitions that `from` leads to `to`, as one round of the balancer can.
    pub(crate) fn move_leaders(&mut self, from: Member, to: Member) {
        for (partition, state) in Arc::clone(&self.map).partitions() {
            if state.leader.is_some_and(|it| it.member == from) {
                assert!(self.apply(Command::Move(Move {
                    partition,
                    revision: state.revision,
                    step: MoveStep::Lead,
                    node: to.node,
                })));
            }
        }
    }

    /// Suspends the partitions that have a failed node in their ISR and resumes the others, as the controller would.
    pub(crate) fn update_suspended(&mut self) {
        let is_failed = |id: &NodeId| self.map.live_node(*id).is_none();
        let blocked = self
            .map
            .partitions()
            .filter(|(_, it)| it.isr.iter().any(is_failed));
        let blocked = blocked.map(|(id, _)| id).collect();
        assert!(self.apply(Command::Suspend(blocked)));
    }

    /// A client ID whose partition has these replicas, with the first as its leader.
    pub(crate) fn client_on(&self, replicas: [usize; 3]) -> String {
        let ids = BTreeSet::from(replicas.map(|it| member(it, 1).node));
        let mut names = (0..100).map(|number| format!("client{number}"));
        let name = names.find(|name| {
            let partition = self.map.partition(self.map.partition_of(name));
            partition.is_some_and(|it| it.replicas == ids)
                && self.leader_of(name) == Some(member(replicas[0], 1))
        });
        name.expect("there is such a partition")
    }

    pub(crate) fn is_live(&self, node: usize) -> bool {
        self.map.live_node(member(node, 0).node).is_some()
    }

    pub(crate) fn leader_of(&self, client: &str) -> Option<Member> {
        Some(
            self.map
                .partition(self.map.partition_of(client))?
                .leader?
                .member,
        )
    }

    fn apply(&mut self, command: Command) -> bool {
        Arc::make_mut(&mut self.map).apply(command).is_ok()
    }

    /// Distributes the map, and carries the output of all channels that are not `cut`. Returns whether there was any.
    pub(crate) fn exchange(
        &mut self,
        brokers: &mut [Broker],
        runs: &[u64],
        cut: &BTreeSet<(usize, usize)>,
    ) -> bool {
        let shards_of =
            |node: usize| (0..brokers[node].engines.len()).map(move |shard| (node, shard));
        let shards: Vec<Shard> = (0..brokers.len()).flat_map(shards_of).collect();
        for &here in &shards {
            for &there in shards.iter().filter(|it| it.0 != here.0) {
                let (key, ends) = ((here, there), (runs[here.0], runs[there.0]));
                let count = u16::try_from(brokers[there.0].engines.len()).expect("few shards");
                let mesh = Mesh::new(brokers[here.0].engines.len(), count.into());
                if !mesh
                    .remotes(endpoint(here).shard)
                    .any(|it| it.index() == there.1)
                {
                    continue;
                }
                if cut.contains(&(here.0.min(there.0), here.0.max(there.0))) {
                    self.channels.remove(&key);
                    brokers[here.0].call(here.1, |engine, now, out| {
                        engine.channel_closed(endpoint(there), now, out);
                    });
                } else if self.channels.insert(key, ends) != Some(ends) {
                    brokers[here.0].call(here.1, |engine, now, out| {
                        engine.channel_opened(
                            endpoint(there),
                            Incarnation(ends.1),
                            count,
                            now,
                            out,
                        );
                    });
                }
            }
            for command in brokers[here.0].engines[here.1].take_proposals() {
                if !self.ignores_proposals {
                    self.apply(command);
                }
            }
        }
        for (node, shard) in shards
            .into_iter()
            .filter(|it| !self.lagging.contains(&it.0))
        {
            brokers[node].call(shard, |engine, now, out| {
                engine.set_partition_map(Arc::clone(&self.map), now, out);
            });
        }
        let mut has_output = false;
        for &(from, to) in self.channels.keys() {
            let mut bytes = Vec::new();
            brokers[from.0].engines[from.1].channel_output(endpoint(to), 1 << 20, &mut bytes);
            if !bytes.is_empty() {
                has_output = true;
                let result = brokers[to.0].call(to.1, |engine, now, out| {
                    engine.channel_received(endpoint(from), &bytes, now, out)
                });
                result.expect("the frames are valid");
            }
        }
        has_output
    }
}

pub(crate) fn member(node: usize, incarnation: u64) -> Member {
    Member {
        node: NodeId([u8::try_from(node + 1).expect("few nodes"); 16]),
        incarnation: Incarnation(incarnation),
    }
}

pub(crate) fn settings(member: Member) -> ReplicationSettings {
    ReplicationSettings {
        member,
        partitions: PARTITIONS,
        failover_timeout: Duration::from_secs(3),
        session_wait: Duration::from_millis(300),
        will_grace_s: 30,
        log_bytes_max: 1 << 24,
        generation: NodeGeneration::default(),
    }
}

fn registration(member: Member) -> Registration {
    Registration {
        member,
        rack: String::new(),
        weight: 1,
        lost_data: false,
        min_version: Version(0),
        shards: None,
    }
}

pub(crate) fn endpoint((node, shard): Shard) -> Endpoint {
    Endpoint {
        node: member(node, 0).node,
        shard: ShardId(u8::try_from(shard).expect("few shards")),
    }
}
