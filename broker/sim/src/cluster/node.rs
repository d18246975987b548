//! A node: its machine, gossip membership and a model of the control plane.

use core::net::SocketAddr;
use core::time::Duration;
use std::sync::Arc;

use cluster_link::membership::{
    ClusterKey, Event, Keyring, Membership, Outputs, Profile, Settings,
};
use cluster_link::{NodeId, Peer};
use shard_engine::{MemberInfo, MemberSet, PeerIncarnation};
use store_memory::Rng;
use wire_message::{Instant, ShardId};

use super::machine::Machine;
use super::network::Network;

/// How long clients wait for their sessions on nodes that do not answer.
const SESSION_WAIT: Duration = Duration::from_secs(3);

/// The node's relative share of clients.
pub(super) const WEIGHT: u16 = 100;

pub(super) struct Node {
    pub(super) machine: Machine,
    place: usize,
    pub(super) run: u64,
    weight: u16,
    membership: Membership,
    told: Outputs,
    /// Indexed by local peer number.
    pub(super) known: Vec<KnownPeer>,
}

/// Another node.
#[derive(Debug)]
pub(super) struct KnownPeer {
    pub(super) place: usize,
    run: u64,
    weight: u16,
    is_up: bool,
}

/// A membership change reported by gossip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MemberEvent {
    Down(usize),
    Up(usize),
}

pub(super) fn id(place: usize) -> NodeId {
    NodeId([u8::try_from(place + 1).expect("the node count fits in a byte"); 16])
}

fn address(place: usize) -> SocketAddr {
    let host = u8::try_from(place + 1).expect("the node count fits in a byte");
    SocketAddr::from(([10, 0, 0, host], 7946))
}

/// The node with this address.
fn place_of(address: SocketAddr) -> Option<usize> {
    match address {
        SocketAddr::V4(address) => usize::from(address.ip().octets()[3]).checked_sub(1),
        SocketAddr::V6(_) => None,
    }
}

impl Node {
    /// Starts a node. `run` exceeds the previous incarnation, whose peers are in `knew`.
    pub(super) fn new(
        (place, run): (usize, u64),
        (machine, knew): (Machine, Vec<KnownPeer>),
        now: Instant,
        rng: &mut Rng,
    ) -> Self {
        let salt = [rng.number(), rng.number()].map(u64::to_le_bytes);
        let settings = Settings {
            cluster: "sim".into(),
            node: id(place),
            run,
            salt: core::array::from_fn(|at| salt[at / 8][at % 8]),
            keys: Keyring {
                sending: ClusterKey::new(&[7; 32]),
                accepted: None,
            },
            profile: Profile::new("node", address(place)),
            seeds: (0..3)
                .chain(knew.iter().map(|other| other.place))
                .map(address)
                .collect(),
            removed: Vec::new(),
        };
        let membership = Membership::new(settings, now).expect("the profile is short");
        let mut node = Self {
            machine,
            place,
            run,
            weight: WEIGHT,
            membership,
            told: Outputs::default(),
            known: Vec::new(),
        };
        for other in knew {
            let number = node.number(other.place, now);
            node.known[usize::from(number.0)] = KnownPeer {
                is_up: false,
                ..other
            };
            node.each(now, |engine, _, _| engine.recall_node(number));
        }
        node.update_members(now);
        node
    }

    /// This node's incarnation, with a placeholder peer number.
    pub(super) fn incarnation(&self) -> PeerIncarnation {
        PeerIncarnation {
            peer: Peer(0),
            run: self.run,
            shards: u16::try_from(self.machine.engines.len()).expect("the shard count is small"),
        }
    }

    /// The node index of a peer.
    pub(super) fn place_of(&self, peer: Peer) -> Option<usize> {
        let known = self.known.get(usize::from(peer.0))?;
        Some(known.place)
    }

    /// Whether an incarnation of the node is known, so that it can be dialed.
    pub(super) fn knows(&self, place: usize) -> bool {
        let mut known = self.known.iter();
        known.any(|known| known.place == place && known.run > 0)
    }

    /// Whether gossip reports exactly these nodes as up.
    pub(super) fn sees(&self, places: &[usize]) -> bool {
        let up = self.known.iter().filter(|known| known.is_up);
        let up: Vec<usize> = up.map(|known| known.place).collect();
        up.len() + 1 == places.len() && up.iter().all(|place| places.contains(place))
    }

    /// The local peer number of a node, allocated on first use.
    pub(super) fn number(&mut self, place: usize, now: Instant) -> Peer {
        let known = self.known.iter().position(|known| known.place == place);
        let number = known.unwrap_or_else(|| {
            self.known.push(KnownPeer {
                place,
                run: 0,
                weight: 0,
                is_up: false,
            });
            self.known.len() - 1
        });
        let peer = Peer(u8::try_from(number).expect("the node count fits in a byte"));
        if known.is_none() {
            for shard in self.machine.shards() {
                let expect = |engine: &mut shard_engine::Engine, _, _: &mut _| {
                    engine.expect_node(peer);
                };
                self.machine.call(shard, now, expect);
            }
        }
        peer
    }

    fn update_members(&mut self, now: Instant) {
        let own = MemberInfo {
            node: id(self.place),
            run: self.run,
            weight: self.weight,
        };
        let others = self.known.iter().map(|known| {
            let voter = MemberInfo {
                node: id(known.place),
                run: known.run,
                weight: known.weight,
            };
            (voter, known.is_up)
        });
        let others: Vec<_> = others.collect();
        let members = Arc::new(MemberSet::new(own, &others, SESSION_WAIT));
        for shard in self.machine.shards() {
            let members = Arc::clone(&members);
            self.machine.call(shard, now, |engine, now, out| {
                engine.set_members(members, now, out);
            });
        }
    }

    /// Sets and announces the node's weight.
    pub(super) fn set_weight(&mut self, weight: u16, now: Instant) {
        self.weight = weight;
        let mut profile = Profile::new("node", address(self.place));
        profile.weight = weight;
        let told = self.membership.set_profile(profile, now, &mut self.told);
        told.expect("the profile is short");
        self.update_members(now);
    }

    /// Announces a graceful leave.
    pub(super) fn leave(&mut self, now: Instant) {
        self.membership.leave(now, &mut self.told);
    }

    pub(super) fn receive_datagram(&mut self, from: usize, datagram: &[u8], now: Instant) {
        let from = address(from);
        self.membership
            .handle_datagram(from, datagram, now, &mut self.told);
    }

    /// Runs gossip timers, sends datagrams and returns membership changes.
    pub(super) fn gossip(
        &mut self,
        network: &mut Network,
        now: Instant,
        rng: &mut Rng,
    ) -> Vec<MemberEvent> {
        if self.membership.next_timeout().is_some_and(|due| due <= now) {
            self.membership.handle_timeout(now, &mut self.told);
        }
        for (to, datagram) in self.told.datagrams() {
            if let Some(to) = place_of(to) {
                network.post((self.place, to, datagram.to_vec()), now, rng);
            }
        }
        let mut news = Vec::new();
        for event in core::mem::take(&mut self.told.events) {
            match event {
                Event::Changed(member) | Event::Up(member) => {
                    let Some(place) = place_of(member.profile.address) else {
                        continue;
                    };
                    let number = self.number(place, now);
                    let known = &mut self.known[usize::from(number.0)];
                    (known.run, known.weight) = (member.run, member.profile.weight);
                    known.is_up = true;
                    news.push(MemberEvent::Up(place));
                }
                Event::Down(node) => {
                    let known = self.known.iter_mut().find(|known| id(known.place) == node);
                    if let Some(known) = known {
                        known.is_up = false;
                        news.push(MemberEvent::Down(known.place));
                    }
                }
                Event::Removed | Event::Superseded { .. } => unreachable!("{event:?}"),
            }
        }
        self.told.clear();
        if !news.is_empty() {
            self.update_members(now);
        }
        news
    }

    /// Calls every engine.
    pub(super) fn each(
        &mut self,
        now: Instant,
        mut call: impl FnMut(&mut shard_engine::Engine, Instant, &mut shard_engine::Outputs),
    ) {
        let shards: Vec<ShardId> = self.machine.shards().collect();
        for shard in shards {
            self.machine.call(shard, now, &mut call);
        }
    }
}
