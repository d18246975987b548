//! A client that violates the protocol, which must not affect other clients.

use wire_message::{Qos, ShardId, TopicRef};
use wire_mqtt::{Connect, Packet, PacketId, Publish, Version};

use crate::context::SimContext;
use crate::links::LinkId;

/// The payload of its messages. Three bytes are too short to be mistaken for a message number.
pub(crate) const FAULTY_PAYLOAD: &[u8] = b"bad";

/// A client without session state.
#[derive(Debug, Default)]
pub(crate) struct FaultyClient {
    link: Option<LinkId>,
    unsent: Vec<u8>,
    reads: bool,
}

impl FaultyClient {
    /// Runs one step. Returns a new transport, if any, and the shard that must accept it.
    pub(crate) fn act(
        &mut self,
        number: usize,
        context: &mut SimContext,
    ) -> Option<(ShardId, LinkId)> {
        let Some(link) = self.link else {
            return context
                .rng
                .chance(50)
                .then(|| self.connect(number, context));
        };
        if self.reads {
            let mut ignored = Vec::new();
            context.links[link]
                .down
                .read(&mut ignored, 1000, context.now);
        }
        let sent = context.links[link]
            .up
            .write(&self.unsent, context.now, &mut context.rng);
        self.unsent.drain(..sent);
        let is_over = context.links[link].down.is_at_end(context.now);
        if is_over || context.rng.chance(10) {
            self.disconnect(context);
        } else if self.unsent.len() < 1_000 {
            self.misbehave(number, context);
        }
        None
    }

    /// Closes the connection without DISCONNECT.
    pub(crate) fn disconnect(&mut self, context: &mut SimContext) {
        if let Some(link) = self.link.take() {
            let now = context.now;
            context.links.close_by_client(link, now, &mut context.rng);
        }
        self.unsent.clear();
    }

    fn connect(&mut self, number: usize, context: &mut SimContext) -> (ShardId, LinkId) {
        let link = context
            .links
            .open(context.plan.pipe_bytes, context.plan.pipe_delay);
        let version = context
            .rng
            .pick(&[Version::V31, Version::V311, Version::V5]);
        context.history.begin_connection(None);
        context.monitors.open(link, None, version);
        self.link = Some(link);
        self.reads = context.rng.chance(500);
        let id = format!("vandal-{number}");
        let connect = Packet::Connect(Connect::new(version, &id));
        connect
            .encode(version, &mut self.unsent)
            .expect("a CONNECT without anything is short");
        match context.rng.below(8) {
            // Only truncate: with a changed version, the monitor would misdecode the replies.
            0 => {
                let position = context.rng.below(self.unsent.len());
                self.unsent.truncate(position);
            }
            1 => self.unsent.clear(),
            _ => {}
        }
        let shard = context.rng.below(context.plan.shards);
        (
            ShardId(u8::try_from(shard).expect("the shard count is small")),
            link,
        )
    }

    fn misbehave(&mut self, number: usize, context: &mut SimContext) {
        let rng = &mut context.rng;
        match rng.below(20) {
            0 => self
                .unsent
                .extend((0..rng.below(40)).map(|_| rng.number().to_le_bytes()[0])),
            // A second CONNECT, [v5 3.1.0-2].
            1 => {
                let connect = Packet::Connect(Connect::new(Version::V311, "vandal"));
                connect
                    .encode(Version::V311, &mut self.unsent)
                    .expect("the size is within the limit");
            }
            // Reserved flags, packet id zero, QoS 3, a wildcard in a topic, a length without end.
            2 => self
                .unsent
                .extend([0x80, 0x06, 0x00, 0x01, 0x00, 0x01, b'a', 0x00]),
            3 => self
                .unsent
                .extend([0x82, 0x06, 0x00, 0x00, 0x00, 0x01, b'a', 0x00]),
            4 => self
                .unsent
                .extend([0x36, 0x05, 0x00, 0x01, b'a', 0x00, 0x01]),
            5 => self.unsent.extend([0x30, 0x03, 0x00, 0x01, b'#']),
            6 => self.unsent.extend([0x30, 0xff, 0xff, 0xff, 0xff, 0xff]),
            // Acknowledgements for unknown packet ids.
            7 => self
                .unsent
                .extend([0x40, 0x02, 0x00, 0x07, 0x62, 0x02, 0x00, 0x08]),
            8 => self
                .unsent
                .extend([0x50, 0x02, 0x00, 0x07, 0x70, 0x02, 0x00, 0x08]),
            // Many messages without an acknowledgement, [v5 3.3.4-9].
            9 => (1..200).for_each(|packet_id| self.publish(number, packet_id, Qos::ExactlyOnce)),
            10 => (1..50).for_each(|packet_id| self.publish(number, packet_id, Qos::AtLeastOnce)),
            // A PINGREQ flood.
            11 => (0..5_000).for_each(|_| self.unsent.extend([0xc0, 0x00])),
            _ => {}
        }
    }

    fn publish(&mut self, number: usize, packet_id: u16, qos: Qos) {
        let topic = format!("vandal/{number}");
        let topic = TopicRef::new(&topic).expect("the simulator's topics are valid");
        let mut publish = Publish::new(topic, FAULTY_PAYLOAD);
        publish.qos = qos;
        publish.packet_id = PacketId::new(packet_id);
        let packet = Packet::Publish(publish);
        packet
            .encode(Version::V311, &mut self.unsent)
            .expect("the size is within the limit");
    }
}
