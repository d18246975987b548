//! Makes one partition larger than a snapshot chunk, so that a fault can leave part of a snapshot.

use shard_replication::PartitionId;
use store_model::limits::SNAPSHOT_CHUNK_BYTES_MAX;
use wire_message::{Qos, TopicRef};
use wire_mqtt::{Connect, Packet, PacketId, Publish, Version};

use super::context::PARTITIONS;
use super::fleet::Script;
use super::world::{World, running};
use crate::replicated::machine::ConnectionId;

/// No wildcard of another client matches it.
const TOPIC: &str = "$backlog";

/// An MQTT 3.1.1 SUBSCRIBE to that topic with QoS 1.
const SUBSCRIBE: &[u8] = b"\x82\x0d\x00\x09\x00\x08$backlog\x01";

impl World {
    /// Connects a client that publishes to itself and acknowledges nothing. It shares the partition of
    /// a stored client.
    pub(super) fn create_backlog(&mut self) {
        let partitions: Vec<_> = self.fleet.iter().filter_map(Script::partition).collect();
        let partition = self.context.rng.pick(&partitions);
        let mut id = "backlog".to_owned();
        while PartitionId::of(&id, PARTITIONS) != partition {
            id = format!("backlog{}", self.context.rng.below(1000));
        }
        let leader = self
            .consensus
            .map()
            .partition(partition)
            .and_then(|it| it.leader);
        let node = leader.and_then(|it| running(&mut self.nodes, it.member));
        let machine = &mut node.expect("no fault has happened yet").machine;
        let socket = ConnectionId(self.context.history.begin_connection(None).0);
        machine.open(socket, self.context.now);
        machine.send(socket, &packets(&id), self.context.now);
        self.context
            .log(format_args!("p{} gets a backlog", partition.0));
    }
}

fn packets(client_id: &str) -> Vec<u8> {
    let (version, mut bytes) = (Version::V311, Vec::new());
    let connect = Connect {
        clean_start: false,
        keep_alive_s: 0,
        ..Connect::new(version, client_id)
    };
    Packet::Connect(connect)
        .encode(version, &mut bytes)
        .expect("the packet is valid");
    bytes.extend_from_slice(SUBSCRIBE);
    let topic = TopicRef::new(TOPIC).expect("the topic is valid");
    for (id, length) in [(1, SNAPSHOT_CHUNK_BYTES_MAX), (2, 1)] {
        let payload = vec![0_u8; length];
        let publish = Publish {
            qos: Qos::AtLeastOnce,
            packet_id: PacketId::new(id),
            ..Publish::new(topic, &payload)
        };
        Packet::Publish(publish)
            .encode(version, &mut bytes)
            .expect("the packet is valid");
    }
    bytes
}
