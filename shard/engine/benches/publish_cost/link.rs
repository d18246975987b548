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
    pub(crate) fn new(
        from: usize,
        is_compressed: bool,
        to: &mut Engine,
        out: &mut Outputs,
    ) -> Self {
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
        if is_compressed {
            outbound.compress();
        }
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
}

/// Passes a ring entry to the link.
#[inline(never)]
pub(crate) fn counted_push(engine: &mut Engine, link: &mut Link, entry: RingMessage) {
    engine.push_to_node(&mut link.outbound, entry, NOW);
}

/// Transfers pending bytes to the other node, and returns whether there were any.
#[inline(never)]
pub(crate) fn counted_carry(link: &mut Link, to: &mut Engine, out: &mut Outputs) -> bool {
    link.outbound.write(WRITE_BYTES, &mut link.bytes);
    if link.bytes.is_empty() {
        return false;
    }
    let (inbound, bytes) = (link.inbound, &link.bytes);
    let taken = link.receiver.handle_bytes(bytes, |number, content| {
        let taken = to.frame_arrived(inbound, number, content, NOW, out);
        taken.expect("the other node makes sense");
    });
    taken.expect("frames are sound");
    link.bytes.clear();
    to.handle_timeout(NOW, out);
    true
}

/// Returns acknowledgements and flow control credit to the sender.
#[inline(never)]
pub(crate) fn counted_progress(link: &mut Link, from: &mut Engine, to: &Engine, out: &mut Outputs) {
    let done = to.settled_frames(link.inbound);
    while link.settled < done {
        link.settled += 1;
        link.receiver.settle(link.settled);
    }
    link.receiver.write(&mut link.bytes);
    link.outbound.handle_bytes(&link.bytes).expect("they agree");
    link.bytes.clear();
    from.serve_node(&mut link.outbound, NOW, out);
}
