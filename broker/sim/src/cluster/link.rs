//! Node links: streams that stall during a partition and then time out.

use core::time::Duration;
use std::collections::VecDeque;

use shard_engine::{InboundLinkKey, OutboundLink, PeerIncarnation};
use wire_message::{Instant, ShardId};

use super::inlet::InboundLink;
use super::node::Node;
use super::plan::ClusterDefect;
use super::world::World;

/// Time after which a stalled stream is closed.
const STALL_TIMEOUT: Duration = Duration::from_secs(3);

/// The longest pause between two attempts to connect.
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// Bytes that are written to a stream at once.
const WRITE_BYTES: usize = 64 << 10;

/// Source node, source shard and destination node.
pub(super) type LinkKey = (usize, ShardId, usize);

/// Bytes in transit in one direction.
#[derive(Debug, Default)]
struct Direction {
    pieces: VecDeque<(Instant, Vec<u8>)>,
    /// When the stall began.
    stalled_at: Option<Instant>,
}

impl Direction {
    /// Returns the bytes that have arrived, or `None` if the stream timed out.
    fn arrived(&mut self, is_open: bool, now: Instant) -> Option<Vec<u8>> {
        let mut arrived = Vec::new();
        let is_waiting = self.pieces.front().is_some_and(|(at, _)| *at <= now);
        if is_open || !is_waiting {
            self.stalled_at = None;
            while let Some((_, piece)) = self.pieces.pop_front_if(|(at, _)| is_open && *at <= now) {
                arrived.extend(piece);
            }
            return Some(arrived);
        }
        let since = *self.stalled_at.get_or_insert(now);
        (now.since(since) < STALL_TIMEOUT).then_some(arrived)
    }
}

#[derive(Debug, Default)]
struct Stream {
    there: Direction,
    back: Direction,
}

/// The link from one shard to another node.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) outbound: OutboundLink,
    pub(super) inbound: InboundLink,
    stream: Option<Stream>,
    dial_at: Instant,
}

impl Link {
    pub(super) fn new(outbound: OutboundLink, inbound: InboundLink, now: Instant) -> Self {
        Self {
            outbound,
            inbound,
            stream: None,
            dial_at: now,
        }
    }

    /// Closes the connection, if any.
    pub(super) fn close(&mut self, now: Instant) {
        if self.stream.take().is_some() {
            self.outbound.disconnect(now);
            self.inbound.disconnect();
        }
    }

    pub(super) const fn is_open(&self) -> bool {
        self.stream.is_some()
    }

    /// Connects without waiting for the next attempt.
    pub(super) const fn dial_at(&mut self, now: Instant) {
        self.dial_at = now;
    }
}

impl World {
    /// Drives both ends of every link.
    pub(super) fn serve_links(&mut self) {
        let keys: Vec<LinkKey> = self.links.keys().copied().collect();
        for key in keys {
            let Some(mut link) = self.links.remove(&key) else {
                continue;
            };
            if link.stream.is_none() {
                self.dial(&mut link, key);
            }
            if link.stream.is_some() && !self.carry(&mut link, key) {
                link.close(self.now);
            }
            let (from, shard, _) = key;
            if let Some(node) = &mut self.nodes[from] {
                node.machine.call(shard, self.now, |engine, now, out| {
                    engine.serve_node(&mut link.outbound, now, out);
                });
            }
            self.links.insert(key, link);
        }
    }

    fn dial(&mut self, link: &mut Link, (from, shard, to): LinkKey) {
        let now = self.now;
        let (here, there) = (&self.nodes[from], &self.nodes[to]);
        let knows = here.as_ref().is_some_and(|node| node.knows(to));
        if !knows || now < link.dial_at {
            return;
        }
        link.dial_at = now + self.rng.delay(BACKOFF_MAX);
        let is_open = self.network.is_open(from, to) && self.network.is_open(to, from);
        let Some(partner) = there.as_ref().filter(|_| is_open).map(Node::incarnation) else {
            return;
        };
        let Some(node) = &mut self.nodes[from] else {
            return;
        };
        let peer = node.number(to, now);
        let partner = PeerIncarnation { peer, ..partner };
        let mut greeting = Vec::new();
        link.outbound.connect(&mut greeting);
        let mut stream = Stream::default();
        stream.there.pieces.push_back((now, greeting));
        link.stream = Some(stream);
        node.machine.call(shard, now, |engine, _, out| {
            engine.register_node(partner, out);
            engine.reconnected(peer, out);
        });
    }

    /// Carries bytes in both directions; false if the connection is over.
    fn carry(&mut self, link: &mut Link, (from, shard, to): LinkKey) -> bool {
        let now = self.now;
        let Some(stream) = &mut link.stream else {
            return false;
        };
        let mut frames = Vec::new();
        link.outbound.write(WRITE_BYTES, &mut frames);
        if !frames.is_empty() {
            let arrival = self.network.arrival(now, &mut self.rng);
            stream.there.push(arrival, frames);
        }
        let arrived = stream.there.arrived(self.network.is_open(from, to), now);
        let partner = self.nodes[from].as_ref().map(Node::incarnation);
        let (Some(arrived), Some(partner), Some(node)) = (arrived, partner, &mut self.nodes[to])
        else {
            return false;
        };
        let peer = node.number(from, now);
        let partner = PeerIncarnation { peer, ..partner };
        let shards = node.machine.engines.len();
        let receiver = u8::try_from(shard.index() % shards).expect("the shard count is small");
        let receiver = ShardId(receiver);
        if !arrived.is_empty() {
            let (defect, rng) = (self.plan.defect, &mut self.rng);
            let loses = |content: &[u8]| {
                let is_message = content.first() == Some(&MESSAGE);
                defect == Some(ClusterDefect::FramesLost) && is_message && rng.chance(300)
            };
            let machine = (&mut node.machine, receiver);
            let taken = link
                .inbound
                .take(&arrived, (partner, shard), machine, now, loses);
            if taken.is_err() {
                return false;
            }
        }
        let key = InboundLinkKey { peer, shard };
        let answer = link.inbound.answer(&node.machine, receiver, key);
        if !answer.is_empty() {
            let arrival = self.network.arrival(now, &mut self.rng);
            stream.back.push(arrival, answer);
        }
        let back = stream.back.arrived(self.network.is_open(to, from), now);
        back.is_some_and(|back| link.outbound.handle_bytes(&back).is_ok())
    }
}

impl Direction {
    fn push(&mut self, arrival: Instant, bytes: Vec<u8>) {
        let last = self.pieces.back().map_or(arrival, |(last, _)| *last);
        self.pieces.push_back((arrival.max(last), bytes));
    }
}

/// The type byte of a message frame.
const MESSAGE: u8 = 1;
