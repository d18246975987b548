//! A link between two nodes, without sockets or encryption.

use cluster_link::link::{Hello, Receiver};
use cluster_link::{NodeId, Peer};
use shard_engine::{
    Engine, InboundLinkKey, Origin, OutboundLink, Outputs, PeerIncarnation, RingMessage,
};
use wire_message::ShardId;

use super::NOW;

/// The peer number of the other node.
pub(crate) const OTHER: Peer = Peer(0);

/// The flow control window, in bytes.
const WINDOW: u64 = 8 << 20;

/// Bytes that are written at once.
const WRITE_BYTES: usize = 64 << 10;

/// Both ends of a link, and the bytes in transit.
pub(crate) struct Link {
    outbound: OutboundLink,
    receiver: Receiver,
    inbound: InboundLinkKey,
    settled: u64,
    bytes: Vec<u8>,
}

impl Link {
    /// Connects node `from` with the engine of the other one.
    pub(crate) fn new(from: usize, to: &mut Engine, out: &mut Outputs) -> Self {
        let origin = Origin {
            node: NodeId([u8::try_from(from).expect("two nodes"); 16]),
            run: 1,
            shard: ShardId(0),
            shards: 1,
        };
        let incarnation = PeerIncarnation {
            peer: OTHER,
            run: 1,
            shards: 1,
        };
        let mut outbound = OutboundLink::new(origin, OTHER, NOW);
        let (mut handshake, mut answer) = (Vec::new(), Vec::new());
        outbound.connect(&mut handshake);
        let hello = Hello::read(&handshake).expect("it is sound");
        let (hello, _) = hello.expect("it is whole");
        let mut receiver = Receiver::new(&hello, WINDOW);
        let inbound = to.open_inbound_link(incarnation, &hello, out);
        receiver.connect(&hello, &mut answer).expect("they agree");
        outbound.handle_bytes(&answer).expect("they agree");
        Self {
            outbound,
            receiver,
            inbound,
            settled: 0,
            bytes: Vec::new(),
        }
    }

    /// Passes a ring entry to the link.
    pub(crate) fn push(&mut self, engine: &mut Engine, entry: RingMessage) {
        engine.push_to_node(&mut self.outbound, entry, NOW);
    }

    /// Transfers pending bytes to the other node, and returns whether there were any.
    pub(crate) fn carry(&mut self, to: &mut Engine, out: &mut Outputs) -> bool {
        self.outbound.write(WRITE_BYTES, &mut self.bytes);
        if self.bytes.is_empty() {
            return false;
        }
        let (inbound, bytes) = (self.inbound, &self.bytes);
        let taken = self.receiver.handle_bytes(bytes, |number, content| {
            let taken = to.frame_arrived(inbound, number, content, NOW, out);
            taken.expect("the other node makes sense");
        });
        taken.expect("frames are sound");
        self.bytes.clear();
        to.handle_timeout(NOW, out);
        true
    }

    /// Returns acknowledgements and flow control credit to the sender.
    pub(crate) fn acknowledge(&mut self, from: &mut Engine, to: &Engine, out: &mut Outputs) {
        let done = to.settled_frames(self.inbound);
        while self.settled < done {
            self.settled += 1;
            self.receiver.settle(self.settled);
        }
        self.receiver.write(&mut self.bytes);
        self.outbound.handle_bytes(&self.bytes).expect("they agree");
        self.bytes.clear();
        from.serve_node(&mut self.outbound, NOW, out);
    }
}
