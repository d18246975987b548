//! TCP connections between shards: ordered, delayed, and stalled during a network partition.

use std::collections::BTreeMap;

use shard_replication::{Endpoint, Member};
use wire_message::{Instant, ShardId};

use super::bottleneck::Bottleneck;
use super::context::{Context, FAILOVER_TIMEOUT, machine_index};

/// The longest delay of a segment, unless a fault hits its connection.
pub(super) const LATE_MS: u32 = 300;

/// The largest segment that passes despite [`Loss::LargePackets`].
pub(super) const MTU: usize = 1400;

/// What a path loses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    /// One segment in ten, which TCP retransmits. Like the failover timeout, that takes a third of the real time.
    Random,
    /// An MTU black hole: connections open, and hang at their first large segment.
    LargePackets,
}

/// A running node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Process {
    pub(super) member: Member,
    pub(super) shards: u8,
}

impl Process {
    pub(super) fn machine_index(self) -> usize {
        machine_index(self.member.node)
    }
}

/// What a socket carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    /// A replication channel between two shards.
    Channel,
    /// The receiving end of a link, which forwards messages between nodes.
    Inbound,
    /// The sending end of a link.
    Outbound,
}

/// One end of a connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct Socket {
    /// Later connections have higher numbers.
    pub(super) id: u64,
    pub(super) role: Role,
    pub(super) local: (Process, ShardId),
    pub(super) remote: (Process, ShardId),
    pub(super) last_received: Instant,
    /// When the last segment sent arrives.
    pub(super) busy_until: Instant,
}

impl Socket {
    pub(super) const fn endpoint(&self) -> Endpoint {
        Endpoint {
            node: self.remote.0.member.node,
            shard: self.remote.1,
        }
    }

    fn other_end(&self) -> Self {
        let role = match self.role {
            Role::Channel => Role::Channel,
            Role::Inbound => Role::Outbound,
            Role::Outbound => Role::Inbound,
        };
        Self {
            role,
            local: self.remote,
            remote: self.local,
            ..*self
        }
    }
}

pub(super) enum Segment {
    Open,
    Data(Vec<u8>),
    Close,
}

/// A segment and the socket that receives it.
pub(super) type Arrival = (Socket, Segment);

#[derive(Default)]
pub(super) struct Network {
    /// The nodes that run and are not paused.
    pub(super) responsive: Vec<Process>,
    /// The machine whose paths lose traffic.
    pub(super) loss: Option<(usize, Loss)>,
    /// The path with limited bandwidth. It must be set before its first connection opens.
    pub(super) bottleneck: Option<Bottleneck>,
    /// Since when a socket's segments have not arrived, by its ID and sending machine.
    hung: BTreeMap<(u64, usize), Instant>,
    /// Until when the loss holds back a socket's segments, by its sending machine and ID.
    withheld: BTreeMap<(usize, u64), Instant>,
    /// When each broken pair of machines heals.
    cuts: BTreeMap<(usize, usize), Instant>,
    in_transit: BTreeMap<Instant, Vec<Arrival>>,
    stalled: Vec<Arrival>,
    connections: u64,
}

impl Network {
    pub(super) fn cut(&mut self, one: usize, other: usize, until: Instant) {
        if one != other {
            self.cuts.insert((one.min(other), one.max(other)), until);
        }
    }

    pub(super) fn heal(&mut self) {
        for until in self.cuts.values_mut() {
            *until = Instant::ZERO;
        }
    }

    pub(super) fn is_open(&self, one: usize, other: usize) -> bool {
        !self.cuts.contains_key(&(one.min(other), one.max(other)))
    }

    pub(super) fn reaches(&self, from: Process, to: Process) -> bool {
        self.responsive.contains(&to) && self.is_open(from.machine_index(), to.machine_index())
    }

    pub(super) fn connect(
        &mut self,
        role: Role,
        local: (Process, ShardId),
        remote: (Process, ShardId),
        context: &mut Context,
    ) -> Socket {
        self.connections += 1;
        let mut socket = Socket {
            id: self.connections,
            role,
            local,
            remote,
            last_received: context.now,
            busy_until: context.now,
        };
        self.send(&mut socket, Segment::Open, context);
        socket
    }

    pub(super) fn send(&mut self, socket: &mut Socket, segment: Segment, context: &mut Context) {
        if let Some(bottleneck) = self.bottleneck.as_mut().filter(|it| it.carries(socket)) {
            return bottleneck.push((socket.other_end(), segment));
        }
        let ends = [socket.local, socket.remote].map(|(it, _)| it.machine_index());
        match (self.loss.filter(|(it, _)| ends.contains(it)), &segment) {
            (Some((_, Loss::Random)), _) if context.rng.chance(100) => {
                socket.busy_until = socket.busy_until.max(context.after(70, 140));
                self.withheld
                    .insert((ends[0], socket.id), socket.busy_until);
            }
            (Some((_, Loss::LargePackets)), Segment::Data(bytes)) if bytes.len() > MTU => {
                let since = self.hung.entry((socket.id, ends[0])).or_insert(context.now);
                // Until the connection times out.
                self.withheld
                    .insert((ends[0], socket.id), *since + FAILOVER_TIMEOUT);
            }
            _ => {}
        }
        if self.hung.contains_key(&(socket.id, ends[0])) && !matches!(segment, Segment::Close) {
            return;
        }
        socket.busy_until = socket.busy_until.max(context.arrival(4, LATE_MS));
        if self.hung.contains_key(&(socket.id, ends[0])) {
            self.withheld
                .insert((ends[0], socket.id), socket.busy_until);
        }
        let due = self.in_transit.entry(socket.busy_until).or_default();
        due.push((socket.other_end(), segment));
    }

    /// The bytes that a socket takes now.
    pub(super) fn room(&self, socket: &Socket) -> usize {
        let bottleneck = self.bottleneck.as_ref().filter(|it| it.carries(socket));
        bottleneck.map_or(usize::MAX, |it| it.room(socket))
    }

    /// Whether the injected loss holds back a segment that a machine has sent.
    pub(super) fn withholds(&self, machine: usize, now: Instant) -> bool {
        let mut sockets = self.withheld.range((machine, 0)..(machine + 1, 0));
        sockets.any(|(_, until)| now < *until)
    }

    /// Whether `TCP_USER_TIMEOUT` ends a hung connection. It equals the default failover timeout.
    pub(super) fn has_timed_out(&self, socket: &Socket, now: Instant) -> bool {
        let since = self.hung.get(&(socket.id, socket.local.0.machine_index()));
        since.is_some_and(|at| now.since(*at) >= FAILOVER_TIMEOUT)
    }

    /// Ends the cuts that are over, and returns what arrives now.
    pub(super) fn step(&mut self, now: Instant) -> Vec<Arrival> {
        let cuts = self.cuts.len();
        self.cuts.retain(|_, until| now < *until);
        let mut due = self.in_transit.remove(&now).unwrap_or_default();
        if let Some(bottleneck) = &mut self.bottleneck {
            bottleneck.step(&mut due);
        }
        if self.cuts.len() < cuts {
            self.stalled.append(&mut due);
            due = core::mem::take(&mut self.stalled);
        }
        if cuts == 0 {
            return due;
        }
        let is_open = |(it, _): &Arrival| {
            self.is_open(it.local.0.machine_index(), it.remote.0.machine_index())
        };
        let (arrived, stalled): (Vec<_>, Vec<_>) = due.into_iter().partition(is_open);
        self.stalled.extend(stalled);
        arrived
    }
}
