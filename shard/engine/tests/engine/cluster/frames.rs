//! The frames that two engines exchange, without partitions.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

use cluster_link::Peer;
use cluster_link::interest::Delta;
use cluster_link::link::{
    BarrierRequest, Content, Digests, Payload, Replicas, RetainedReplica, Rpc,
};
use shard_engine::limits::SCANNED_FILTERS_MAX;
use shard_engine::{
    Address, ConnectionKey, Engine, InboundLinkKey, Input, InterestUpdate, ListenerId, Next,
    Output, Outputs, PeerIncarnation, RingMessage, RpcEnvelope, Settings, ShardInfo,
};
use shard_topics::{RouteVersions, TopicKey};
use store_model::{UnixMillis, WallClock};
use wire_message::{Instant, Qos, ShardId};
use wire_mqtt::Version;

use crate::engine_stored::clients::topic;
use crate::engine_stored::harness::{Broker, NODE, SEED};

const NOW: Instant = Instant::from_secs(1_000);
const CLOCK: WallClock = WallClock::new(UnixMillis(1_700_000_000_000));
/// The peer number of the other node.
const OTHER: Peer = Peer(0);
/// MQTT 3.1.1 packets of the client `c`.
const CONNECT: &[u8] = b"\x10\x0d\x00\x04MQTT\x04\x02\x00\x00\x00\x01c";
const SUBSCRIBE: &[u8] = b"\x82\x08\x00\x01\x00\x03a/+\x01";
const UNSUBSCRIBE: &[u8] = b"\xa2\x07\x00\x02\x00\x03a/+";
const PUBLISH: &[u8] = b"\x30\x06\x00\x03a/bx";
const PUBLISH_QOS1: &[u8] = b"\x32\x08\x00\x03a/b\x00\x07y";

const INCARNATION: PeerIncarnation = PeerIncarnation {
    peer: OTHER,
    run: 1,
    shards: 1,
};

struct Node {
    engine: Engine,
    out: Outputs,
    client: ConnectionKey,
    received: Vec<u8>,
    /// Frames for the other node.
    frames: Vec<Vec<u8>>,
    /// The number of frames received.
    arrived: u64,
    inbound: Option<InboundLinkKey>,
}

impl Node {
    /// A node of one shard with a client.
    fn new() -> Self {
        let place = ShardInfo {
            shard: ShardId(0),
            shards: 1,
            seed: SEED,
            versions: Arc::new(RouteVersions::in_cluster(1)),
            clock: CLOCK,
            store: None,
            rng_seed: 1,
        };
        let mut engine = Engine::new(Arc::new(Settings::default()), place, NOW);
        let peer = "127.0.0.1:4000".parse().expect("valid");
        let client = engine.accepted(ListenerId(0), peer, NOW).expect("accepted");
        let mut node = Self {
            engine,
            out: Outputs::default(),
            client,
            received: Vec::new(),
            frames: Vec::new(),
            arrived: 0,
            inbound: None,
        };
        node.send(CONNECT);
        node.engine.expect_node(OTHER);
        node.room(4096);
        node
    }

    /// The client sends a packet.
    fn send(&mut self, packet: &[u8]) -> Next {
        let received = self
            .engine
            .received(self.client, packet, NOW, &mut self.out);
        self.engine.end_turn(NOW, &mut self.out);
        self.perform();
        received.next
    }

    fn room(&mut self, slots: usize) {
        let to = self.engine.node_shard(OTHER);
        let input = Input::Room { to, slots };
        self.engine.handle_input(input, NOW, &mut self.out);
        self.perform();
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "the rest is for others")]
    fn perform(&mut self) {
        for action in self.out.actions.drain(..) {
            match action {
                Output::Push { to, entry } => {
                    assert_eq!(to, self.engine.node_shard(OTHER));
                    let mut frame = Vec::new();
                    entry.write_frame(CLOCK, NOW, &mut frame);
                    self.frames.push(frame);
                }
                Output::Send { range, .. } => {
                    let range = range.start as usize..range.end as usize;
                    self.received.extend(&self.out.bytes[range]);
                }
                _ => {}
            }
        }
        self.out.clear();
    }

    /// Receives frames from the other node.
    fn take(&mut self, frames: Vec<Vec<u8>>) {
        let inbound = *self.inbound.get_or_insert_with(|| {
            let hello = cluster_link::link::Hello {
                node: cluster_link::NodeId([2; 16]),
                run: INCARNATION.run,
                shard: 0,
                shards: INCARNATION.shards,
                first: 1,
                versions: (1, 1),
            };
            self.engine
                .open_inbound_link(INCARNATION, &hello, &mut self.out)
        });
        for frame in frames {
            self.arrived += 1;
            let taken =
                self.engine
                    .frame_arrived(inbound, self.arrived, &frame, NOW, &mut self.out);
            taken.expect("a valid frame");
        }
        self.engine.handle_timeout(NOW, &mut self.out);
        self.engine.end_turn(NOW, &mut self.out);
        self.perform();
        assert_eq!(self.engine.settled_frames(inbound), self.arrived);
    }
}

/// Exchanges frames until both nodes are idle.
fn exchange(one: &mut Node, other: &mut Node) {
    for _ in 0..20 {
        other.take(core::mem::take(&mut one.frames));
        one.take(core::mem::take(&mut other.frames));
    }
    assert!(
        one.frames.is_empty() && other.frames.is_empty(),
        "they come to an end"
    );
}

#[test]
fn a_message_goes_only_to_interested_nodes() {
    let (mut one, mut other) = (Node::new(), Node::new());
    exchange(&mut one, &mut other);
    one.send(PUBLISH);
    assert!(one.frames.is_empty(), "nobody wants it");
    other.send(SUBSCRIBE);
    exchange(&mut one, &mut other);
    other.received.clear();
    one.send(PUBLISH);
    assert_eq!(one.frames.len(), 1);
    exchange(&mut one, &mut other);
    assert_eq!(other.received, PUBLISH);
    other.send(UNSUBSCRIBE);
    exchange(&mut one, &mut other);
    one.send(PUBLISH);
    assert!(one.frames.is_empty(), "nobody wants it any more");
    assert_eq!(other.engine.counters().messages_nodes_received, 1);
}

#[test]
fn remote_publishes_are_delivered_immediately_unless_earlier_ones_are_queued() {
    let (mut one, mut other) = (Node::new(), Node::new());
    other.send(SUBSCRIBE);
    exchange(&mut one, &mut other);
    // The first message fills both route caches.
    one.send(PUBLISH);
    exchange(&mut one, &mut other);
    other.received.clear();
    // One with the RETAIN flag takes the general path.
    let retained = b"\x31\x06\x00\x03a/cx";
    for packet in [PUBLISH, retained, PUBLISH] {
        one.send(packet);
    }
    let inbound = other.inbound.expect("it is open");
    for frame in core::mem::take(&mut one.frames) {
        other.arrived += 1;
        let (number, out) = (other.arrived, &mut other.out);
        let taken = other
            .engine
            .frame_arrived(inbound, number, &frame, NOW, out);
        taken.expect("a valid frame");
        other.perform();
        assert_eq!(other.received, PUBLISH, "frame {number}");
    }
    assert_eq!(other.engine.settled_frames(inbound), other.arrived - 2);
    other.take(Vec::new());
    let delivered = b"\x30\x06\x00\x03a/cx";
    assert_eq!(other.received, [PUBLISH, delivered, PUBLISH].concat());
}

#[test]
fn a_node_with_unknown_interest_gets_all_messages() {
    let (mut one, mut other) = (Node::new(), Node::new());
    one.take(Vec::new());
    let request = core::mem::take(&mut one.frames);
    one.send(PUBLISH);
    assert_eq!(one.frames.len(), 1, "it may want anything");
    one.frames.splice(0..0, request);
    exchange(&mut one, &mut other);
    assert_eq!(other.engine.counters().messages_nodes_unwanted, 1);
}

#[test]
fn a_slow_node_loses_qos_0_and_holds_back_the_rest() {
    let (mut one, mut other) = (Node::new(), Node::new());
    other.send(SUBSCRIBE);
    exchange(&mut one, &mut other);
    one.room(0);
    one.send(PUBLISH);
    assert_eq!(one.engine.counters().messages_nodes_dropped, 1);
    assert_eq!(one.send(PUBLISH_QOS1), Next::Paused);
    assert!(one.frames.is_empty());
    one.room(4096);
    one.send(PUBLISH_QOS1);
    assert_eq!(
        one.frames.len(),
        1,
        "the client's driver was told to feed it again"
    );
}

/// A SUBSCRIBE with one topic per number.
fn subscribe(numbers: Range<usize>) -> Vec<u8> {
    let mut packet = vec![0, 1];
    for number in numbers {
        packet.extend(format!("\0\x08f/{number:06}\x01").bytes());
    }
    let (mut length, mut rest) = (Vec::new(), packet.len());
    while rest > 0 {
        let more = if rest > 0x7f { 0x80 } else { 0 };
        length.push(u8::try_from(rest & 0x7f | more).expect("a byte"));
        rest >>= 7;
    }
    [&[0x82], &length[..], &packet].concat()
}

#[test]
fn interest_repair_scans_a_bounded_number_of_filters_per_turn() {
    const TURNS: usize = 6;
    let (mut one, mut other) = (Node::new(), Node::new());
    let filters = TURNS * SCANNED_FILTERS_MAX;
    for first in (0..filters).step_by(2048) {
        one.send(&subscribe(first..first + 2048));
    }
    other.take(Vec::new());
    one.take(core::mem::take(&mut other.frames));
    let has_filters = |frame: &Vec<u8>| match Payload::read(frame) {
        Ok(Some(Payload::Interest(_, Content::Repair(repair)))) => !repair.parts.is_empty(),
        Ok(_) | Err(_) => false,
    };
    let mut turns = 0;
    while !one.frames.iter().any(has_filters) {
        one.take(Vec::new());
        turns += 1;
        // Add filters on both sides of the scan cursor.
        one.send(&subscribe(filters + turns * 64..filters + (turns + 1) * 64));
    }
    // One scan counts the filters, and a second collects them.
    assert!((TURNS..3 * TURNS).contains(&turns), "{turns} turns");
    exchange(&mut one, &mut other);
    other.send(b"\x30\x0c\x00\x08g/000000zz");
    assert!(
        other.frames.is_empty(),
        "all is known, and nobody wants this"
    );
    for number in [0, filters - 1, filters + 64, filters + turns * 64] {
        other.send(format!("\x30\x0c\0\x08f/{number:06}zz").as_bytes());
        assert_eq!(core::mem::take(&mut other.frames).len(), 1, "{number}");
    }
}

#[test]
fn entries_for_a_new_node_wait_until_the_shard_knows_it() {
    let settings = Settings {
        node: NODE.into(),
        ..Settings::default()
    };
    let mut broker = Broker::with(settings, 2);
    // The other shard knows the node already, and names it in routes and RPCs.
    broker.call(0, |engine, _, out| engine.register_node(INCARNATION, out));
    let mut names = (0..100).map(|number| format!("c{number}"));
    let name = names.find(|name| broker.home(name) == 1);
    let client = broker.client(Version::V5, &name.expect("some live there"));
    let mut topics = (0..100).map(|number| format!("t{number}"));
    let owned = topics.find(|text| TopicKey::new(topic(text), SEED).owner(2) == ShardId(0));
    let owned = owned.expect("some are the other shard's");
    broker.publish(client, &owned, "x", Qos::AtLeastOnce);
    assert!(broker.is_paused(client));
    let address = Address {
        node: Some(OTHER),
        shard: ShardId(0),
    };
    let rpc = Rpc::BarrierRequest(BarrierRequest { number: 1 });
    let entry = RingMessage::Rpc(Box::new(RpcEnvelope { address, rpc }));
    let from = ShardId(0);
    broker.input(1, Input::Entry { from, entry });
    broker.call(1, |engine, now, out| {
        engine.expect_node(OTHER);
        let to = engine.node_shard(OTHER);
        engine.handle_input(Input::Room { to, slots: 4096 }, now, out);
    });
    broker.settle();
    let remote_entries = broker.remote_entries.iter();
    let are_rpcs = remote_entries.map(|(_, _, entry)| matches!(entry, RingMessage::Rpc(_)));
    assert_eq!(are_rpcs.collect::<Vec<_>>(), [true, false]);
}

#[test]
fn a_late_interest_update_does_not_restore_a_forgotten_node() {
    let mut node = Node::new();
    let unknown = |node: &Node| node.engine.gauges().nodes_unknown;
    node.engine.register_node(INCARNATION, &mut node.out);
    assert_eq!(unknown(&node), 1);
    node.engine.forget(OTHER);
    let update = Box::new(InterestUpdate {
        incarnation: INCARNATION,
        shard: ShardId(0),
        content: Content::Delta(Delta::default()),
    });
    let (from, entry) = (ShardId(0), RingMessage::NodeInterest(update));
    let input = Input::Entry { from, entry };
    node.engine.handle_input(input, NOW, &mut node.out);
    assert_eq!(unknown(&node), 0);
    node.engine.register_node(INCARNATION, &mut node.out);
    assert_eq!(unknown(&node), 1, "it has connected again");
}

#[test]
fn a_tombstone_is_kept_whatever_its_lifetime() {
    let frame = |rpc: Rpc| {
        let mut frame = Vec::new();
        Payload::Rpc(ShardId(0), Cow::Owned(rpc)).write(&mut frame);
        frame
    };
    for life_ms in [Some(0), Some(1), None] {
        let mut node = Node::new();
        let removed = RetainedReplica {
            topic: "t".into(),
            properties: Vec::new(),
            payload: Vec::new(),
            publisher: 1,
            qos: 0,
            life_ms,
            time: 1,
            mark: 1,
            provenance: Vec::new(),
        };
        let replicas = Rpc::Replicas(Replicas {
            number: 0,
            replicas: vec![removed],
            after: None,
        });
        // Empty digests request all entries.
        let request = Rpc::Digests(Digests {
            number: 7,
            group: None,
            digests: Vec::new(),
        });
        node.take(vec![frame(replicas), frame(request)]);
        let differs = node.frames.iter().any(|frame| match Payload::read(frame) {
            Ok(Some(Payload::Rpc(_, rpc))) => {
                matches!(&*rpc, Rpc::Differing(differing) if !differing.parts.is_empty())
            }
            Ok(_) | Err(_) => false,
        });
        assert!(differs, "{life_ms:?}");
    }
}
