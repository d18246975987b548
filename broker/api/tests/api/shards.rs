//! Real engines behind the control plane's mailboxes, with rings that deliver immediately.

use std::sync::{Arc, Mutex};

use broker_control::Mailboxes;
use shard_engine::{Input, Settings};
use shard_testkit::{ConnectionId, Node, Start};
use tokio::sync::mpsc;
use wire_message::{Instant, Qos, ShardId};
use wire_mqtt::{
    Connect, FilterRequest, FilterRequests, Packet, PacketId, Subscribe, SubscribeProperties,
};

const NOW: Instant = Instant::ZERO;

/// The shards of one broker.
pub(crate) struct Shards {
    node: Node,
    /// All bytes sent to clients.
    pub(crate) sent: Vec<u8>,
}

impl Shards {
    pub(crate) fn new(count: usize) -> Self {
        let mut node = Node::boot(Start::new(count), Settings::default(), NOW, |_| {});
        node.shards().for_each(|it| node.set_room(it, 4096, NOW));
        let sent = Vec::new();
        Self { node, sent }
    }

    /// Connects a client on its home shard, and subscribes it to `filters`.
    pub(crate) fn client(&mut self, connect: &Connect<'_>, filters: &[&str]) {
        let home = self.node.engines[0].home_of_client(connect.client_id);
        let peer = "10.0.0.7:4000".parse().expect("valid");
        let id = ConnectionId(self.node.connections.len());
        let accepted = self.node.accept(id, home, peer, NOW);
        accepted.expect("the listener accepts");
        let mut packets = vec![Packet::Connect(*connect)];
        let requests: Vec<_> = filters
            .iter()
            .map(|filter| FilterRequest::new(filter, Qos::AtLeastOnce))
            .collect();
        if !requests.is_empty() {
            packets.push(Packet::Subscribe(Subscribe {
                packet_id: PacketId::new(1).expect("not zero"),
                properties: SubscribeProperties::default(),
                requests: FilterRequests::new(&requests),
            }));
        }
        for packet in packets {
            let mut bytes = Vec::new();
            packet.encode(connect.version, &mut bytes).expect("valid");
            self.node.send(id, &bytes, NOW);
            self.settle();
        }
    }

    fn settle(&mut self) {
        self.node.settle(NOW);
        for connection in self.node.connections.values_mut() {
            self.sent.append(&mut connection.sent);
        }
    }

    /// Serves control requests on all shards except the `silent` ones.
    pub(crate) fn serve(shards: &Arc<Mutex<Self>>, silent: &'static [u8]) -> Mailboxes {
        let count = shards.lock().expect("not poisoned").node.engines.len();
        let (to_shards, mut requests) = mpsc::channel(16);
        let (answer, from_shards) = mpsc::unbounded_channel();
        let shards = Arc::clone(shards);
        tokio::spawn(async move {
            while let Some((shard, input)) = requests.recv().await {
                let ShardId(number) = shard;
                if silent.contains(&number) {
                    continue;
                }
                let mut shards = shards.lock().expect("not poisoned");
                let input = Input::Control(Box::new(input));
                shards.node.input(shard, input, NOW);
                shards.settle();
                for output in shards.node.hook.drain(..) {
                    answer.send(output).expect("the control plane is running");
                }
            }
        });
        Mailboxes {
            shards: count,
            to_shards,
            from_shards,
            turns: (0..count).map(|_| Arc::default()).collect(),
        }
    }
}
