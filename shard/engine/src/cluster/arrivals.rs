//! What comes from other nodes, on its way to the sessions of this one.

use std::collections::VecDeque;

use cluster_link::Peer;
use cluster_link::link::{Freight, LinkError};
use shard_topics::Pending;
use wire_message::{Instant, Qos, ShardId};

use super::frames::{self, Cargo};
use super::{Partner, Tidings};
use crate::clients::Clients;
use crate::engine::Engine;
use crate::entry::Entry;
use crate::limits::FRAMES_PER_RUN_MAX;
use crate::output::Outputs;
use crate::packets::PacketsRef;
use crate::parcel::Parcel;
use crate::persist::{Waiter as Settler, Waits};
use crate::route::{Near, Routed, Waiter};

/// The link from a shard of another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct InletKey {
    /// The node.
    pub peer: Peer,
    /// Its shard.
    pub shard: ShardId,
}

/// Frames of one link, in their order. Bounded by the link's window.
#[derive(Debug)]
pub(crate) struct Inlet {
    partner: Partner,
    arrivals: VecDeque<Arrival>,
    /// Frames whose messages are on their way, and what must be durable before they are done with.
    unsettled: VecDeque<(u64, Waits)>,
    /// All frames up to this one are done with.
    settled: u64,
    /// The route of the first message, if it was asked for.
    route: Option<Box<Pending>>,
    /// Somebody will call [`Engine::run_inlet`].
    is_busy: bool,
}

#[derive(Debug)]
struct Arrival {
    /// Its frame; 0: one of an earlier run, of which nobody waits to hear.
    number: u64,
    cargo: Cargo,
    waits: Waits,
}

impl Engine {
    /// A link begins, or begins anew in another run of its node, with frame `first`. Messages that have come
    /// before go on their way.
    pub fn open_inlet(
        &mut self,
        partner: Partner,
        shard: ShardId,
        first: u64,
        out: &mut Outputs,
    ) -> InletKey {
        let key = InletKey {
            peer: partner.peer,
            shard,
        };
        let inlet = self.cluster.inlets.entry(key).or_insert_with(|| Inlet {
            partner,
            arrivals: VecDeque::new(),
            unsettled: VecDeque::new(),
            settled: 0,
            route: None,
            is_busy: false,
        });
        inlet.partner = partner;
        inlet.settled = first.saturating_sub(1);
        inlet.unsettled.clear();
        for arrival in &mut inlet.arrivals {
            arrival.number = 0;
        }
        self.meet(partner, out);
        // The node may have been asked before it had a link to answer on.
        self.reopen_inlet(key, out);
        key
    }

    /// A link goes on, on another connection. What its node was asked meanwhile, by any shard of this one, it could not answer.
    pub fn reopen_inlet(&mut self, key: InletKey, out: &mut Outputs) {
        self.compare_replicas_anew(key.peer);
        let shards = (0..=u8::MAX).map(ShardId).take(self.place.shards);
        for shard in shards.filter(|shard| *shard != self.place.shard) {
            self.links.push(shard, Entry::NodeBack(key.peer), out);
        }
    }

    /// Takes a frame. Usual publishes go on at once if nothing is before them. What follows from others is done by the next
    /// call of [`Self::handle_timeout`], which is due at once.
    ///
    /// # Errors
    ///
    /// [`LinkError`]: it makes no sense, and nothing was done. Close the connection.
    pub fn frame_arrived(
        &mut self,
        key: InletKey,
        number: u64,
        content: &[u8],
        now: Instant,
        out: &mut Outputs,
    ) -> Result<(), LinkError> {
        let Some(inlet) = self.cluster.inlets.get_mut(&key) else {
            return Ok(());
        };
        let partner = inlet.partner;
        let cargo = match Freight::read(content)? {
            Some(Freight::Interest(to, content)) => {
                if self.is_node(to) {
                    return Err(LinkError::Malformed);
                }
                let tidings = Tidings {
                    partner,
                    shard: key.shard,
                    content,
                };
                if to == self.place.shard {
                    self.hear(tidings, out);
                } else {
                    let entry = Entry::NodeInterest(Box::new(tidings));
                    self.links.push(to, entry, out);
                }
                Cargo::Nothing
            }
            Some(Freight::Letter(to, letter)) => {
                if self.is_node(to) {
                    return Err(LinkError::Malformed);
                }
                Cargo::Letter(to, Some(Box::new(letter.into_owned())))
            }
            Some(Freight::Message(freight)) => Cargo::message(freight, self.place.clock, now)?,
            Some(Freight::Packets(freight)) => {
                let packets = frames::packets(&freight, self.place.clock, now);
                let Some(done) = self.deliver_at_once(key, number, &packets, now, out) else {
                    return Ok(());
                };
                Cargo::packets(&packets, done)
            }
            None => Cargo::Nothing,
        };
        if let Some(inlet) = self.cluster.inlets.get_mut(&key) {
            inlet.arrivals.push_back(Arrival {
                number,
                cargo,
                waits: Waits::NONE,
            });
            let (shard, end) = (self.place.shard, Instant::from_nanos(u64::MAX));
            self.place.epochs.set_heard(shard, key.peer, end);
            if !core::mem::replace(&mut inlet.is_busy, true) {
                self.backlog.wake(key);
            }
        }
        Ok(())
    }

    /// Sends the publishes of a frame to sessions of this node from where they stand. `None`: that is all, and the frame is
    /// done with. Otherwise so many bytes of them are on their way, and the rest has to wait.
    fn deliver_at_once(
        &mut self,
        key: InletKey,
        number: u64,
        packets: &PacketsRef<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<usize> {
        let mut done = 0;
        let inlet = self.cluster.inlets.get(&key);
        if inlet.is_some_and(|inlet| !inlet.arrivals.is_empty()) {
            return Some(done);
        }
        self.clients.now = now;
        self.packets_from_node(packets, &mut done, out);
        self.links.send_packets(out);
        if packets.parse(done).is_some() {
            return Some(done);
        }
        self.note_sent(key, number, Waits::NONE);
        self.note_done(key.peer, now);
        self.settle(now, out);
        None
    }

    /// All frames up to this one are done with: their messages are delivered, and durable where that was
    /// promised.
    #[must_use]
    pub fn settled_frames(&self, key: InletKey) -> u64 {
        let inlet = self.cluster.inlets.get(&key);
        inlet.map_or(0, |inlet| inlet.settled)
    }

    /// Takes the messages of a link on as far as they go, within a budget.
    pub(crate) fn run_inlet(&mut self, key: InletKey, now: Instant, out: &mut Outputs) {
        for _ in 0..FRAMES_PER_RUN_MAX {
            let Some(inlet) = self.cluster.inlets.get_mut(&key) else {
                return;
            };
            let Some(mut arrival) = inlet.arrivals.pop_front() else {
                inlet.is_busy = false;
                self.note_done(key.peer, now);
                return;
            };
            let mut route = inlet.route.take();
            if self.send_arrival(key, &mut arrival, &mut route, now, out) {
                self.note_sent(key, arrival.number, arrival.waits);
                continue;
            }
            if let Some(inlet) = self.cluster.inlets.get_mut(&key) {
                inlet.arrivals.push_front(arrival);
            }
            return;
        }
        self.backlog.wake(key);
    }

    /// The owners have told the route of a link's first message.
    pub(crate) fn inlet_routed(&mut self, key: InletKey, route: Box<Pending>) {
        if let Some(inlet) = self.cluster.inlets.get_mut(&key) {
            inlet.route = Some(route);
            self.backlog.wake(key);
        }
    }

    /// Something that a link's frames waited for is durable.
    pub(crate) fn settle_frames(&mut self, key: InletKey) {
        let Some(inlet) = self.cluster.inlets.get_mut(&key) else {
            return;
        };
        while let Some((number, waits)) = inlet.unsettled.front() {
            if let Some(unmet) = self.clients.awaiting.unmet(waits) {
                let settler = Settler::Inlet(key);
                self.clients.awaiting.register(unmet, settler);
                return;
            }
            inlet.settled = *number;
            inlet.unsettled.pop_front();
        }
        self.note_done(key.peer, self.clients.now);
    }

    /// Has the other shards know that this one is done with all that has come from a node, if it is.
    fn note_done(&self, peer: Peer, now: Instant) {
        let [first, last] = [0, u8::MAX].map(|shard| InletKey {
            peer,
            shard: ShardId(shard),
        });
        let mut inlets = self.cluster.inlets.range(first..=last);
        if inlets.all(|(_, inlet)| inlet.arrivals.is_empty() && inlet.unsettled.is_empty()) {
            self.place.epochs.set_heard(self.place.shard, peer, now);
        }
    }

    /// Sends what a frame brought to sessions of this node; false if it must wait, and goes on by itself.
    fn send_arrival(
        &mut self,
        key: InletKey,
        arrival: &mut Arrival,
        route: &mut Option<Box<Pending>>,
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        let waits = &mut arrival.waits;
        match &mut arrival.cargo {
            Cargo::Letter(to, letter) => {
                if let Some(letter) = letter.take() {
                    self.pass_letter(key, *to, *letter, now, out);
                }
                true
            }
            Cargo::Message {
                message,
                plain,
                groups,
            } => {
                let near = Near {
                    plain: *plain,
                    groups,
                };
                let mut parcel = Parcel::shared(message, now);
                self.send_near(key, &mut parcel, &near, (route, waits), now, out)
            }
            Cargo::Nothing => true,
            Cargo::Packets { packets, done } => {
                let packets = packets.borrowed();
                let is_over = self.send_packets(key, (&packets, done), (route, waits), now, out);
                self.links.send_packets(out);
                is_over
            }
        }
    }

    fn send_packets(
        &mut self,
        key: InletKey,
        (packets, done): (&PacketsRef<'_>, &mut usize),
        (route, waits): (&mut Option<Box<Pending>>, &mut Waits),
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        let near = Near {
            plain: true,
            groups: &[],
        };
        loop {
            if route.is_none() {
                self.packets_from_node(packets, done, out);
            }
            let Some((plain, packet)) = packets.parse(*done) else {
                return true;
            };
            if let Some(message) = packets.checked(&plain) {
                self.links.send_packets(out);
                let mut parcel = Parcel::borrowed(message, now).arrived(packets.arrived_at(now));
                if !self.send_near(key, &mut parcel, &near, (route, waits), now, out) {
                    return false;
                }
            }
            *done += packet.len();
        }
    }

    fn send_near(
        &mut self,
        key: InletKey,
        parcel: &mut Parcel<'_>,
        near: &Near<'_>,
        (route, waits): (&mut Option<Box<Pending>>, &mut Waits),
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        parcel.is_urgent = parcel.message().qos != Qos::AtMostOnce;
        let route = route.take();
        match self.route_near(parcel, route.as_deref(), near, now, out) {
            Routed::Sent(any, more) => {
                self.clients.count_from_node(any, 1);
                waits.join(&more);
                true
            }
            Routed::Behind | Routed::NoRoom(_) => {
                self.backlog.block(key);
                false
            }
            Routed::Unknown => {
                let topic = parcel.message().topic.to_owned();
                self.ask_route(&topic, Waiter::Inlet(key), false, out);
                false
            }
        }
    }

    /// A frame's messages are on their way.
    fn note_sent(&mut self, key: InletKey, number: u64, waits: Waits) {
        if waits.shards().any(|shard| shard == self.place.shard) {
            self.clients.journal.hurry();
        }
        let Some(inlet) = self.cluster.inlets.get_mut(&key) else {
            return;
        };
        if number == 0 {
            return;
        }
        let is_first = inlet.unsettled.is_empty();
        if is_first && self.clients.awaiting.unmet(&waits).is_none() {
            inlet.settled = number;
            return;
        }
        inlet.unsettled.push_back((number, waits));
        if is_first {
            self.settle_frames(key);
        }
    }
}

impl Clients {
    /// Counts a message of another node, and whether anybody wanted it here.
    pub(crate) fn count_from_node(&mut self, any: bool, count: u32) {
        let count = u64::from(count);
        self.counters.messages_nodes_received += count;
        self.counters.messages_nodes_unwanted += if any { 0 } else { count };
    }
}
