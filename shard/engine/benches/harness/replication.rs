//! The map, stores and channel of two nodes. Clean sessions need them only to connect, so they are not counted.

use std::sync::Arc;
use std::time::Duration;

use cluster_link::NodeId;
use shard_engine::{Engine, Input, MemberInfo, MemberSet, Outputs};
use shard_replication::{
    Endpoint, Incarnation, Member, NodeGeneration, PartitionMap, Registration, ReplicationSettings,
    Version,
};
use store_memory::{Disk, FaultPlan, MemoryStore};
use store_model::{UnixMillis, WallClock};
use wire_message::ShardId;

use super::{Bench, NOW, SEED};

const PARTITIONS: u16 = 2;

/// Makes a new engine one of the two nodes, and returns its store.
pub(crate) fn join(node: usize, engine: &mut Engine, out: &mut Outputs) -> MemoryStore {
    engine.enable_replication(ReplicationSettings {
        member: member(node),
        partitions: PARTITIONS,
        failover_timeout: Duration::from_secs(3),
        session_wait: Duration::from_secs(5),
        will_grace_s: 30,
        log_bytes_max: 1 << 24,
        generation: NodeGeneration::default(),
    });
    let info = |node| MemberInfo {
        node: member(node).node,
        run: 1,
        weight: 1,
    };
    engine.set_members(
        Arc::new(MemberSet::new(info(node), &[(info(1 - node), true)])),
        NOW,
        out,
    );
    engine.channel_opened(endpoint(1 - node), Incarnation(1), 1, NOW, out);
    let opened = MemoryStore::open(
        Disk::new(),
        FaultPlan::calm(1),
        1,
        WallClock::new(UnixMillis(0)),
        SEED,
    );
    opened.expect("the disk is empty").0
}

impl Bench {
    /// Gives both nodes the map, and waits until they have loaded their partitions.
    pub(super) fn lead_partitions(&mut self) {
        let founders = [0, 1].map(|node| Registration {
            member: member(node),
            rack: String::new(),
            weight: 1,
            lost_data: false,
            min_version: Version(0),
            shards: None,
        });
        let map =
            Arc::new(PartitionMap::new(PARTITIONS, 2, founders).expect("the sizes are valid"));
        for (engine, out) in self.engines.iter_mut().zip(&mut self.outs) {
            engine.set_partition_map(Arc::clone(&map), NOW, out);
        }
        // More turns than the commit, the loading and the status exchange take.
        for _ in 0..32 {
            self.end_turns();
            self.replicate();
        }
    }

    /// Runs the stores and carries the channel until both are idle.
    pub(super) fn replicate(&mut self) {
        let mut is_idle = self.stores.is_empty();
        while !is_idle {
            is_idle = true;
            for node in 0..2 {
                let mut bytes = Vec::new();
                self.engines[1 - node].channel_output(endpoint(node), 1 << 20, &mut bytes);
                is_idle &= bytes.is_empty();
                let (engine, out) = (&mut self.engines[node], &mut self.outs[node]);
                engine
                    .channel_received(endpoint(1 - node), &bytes, NOW, out)
                    .expect("the frames are valid");
                while self.stores[node].step() {}
                while let Some(event) = self.stores[node].poll(ShardId(0)) {
                    is_idle = false;
                    engine.handle_input(Input::Store(event), NOW, out);
                }
                self.perform(node);
            }
        }
    }
}

fn member(node: usize) -> Member {
    Member {
        node: NodeId([u8::try_from(node).expect("two nodes"); 16]),
        incarnation: Incarnation(1),
    }
}

fn endpoint(node: usize) -> Endpoint {
    Endpoint {
        node: member(node).node,
        shard: ShardId(0),
    }
}
