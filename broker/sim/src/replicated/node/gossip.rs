//! A model of gossip, and of the control plane's reaction to it.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_link::{NodeId, Peer};
use shard_engine::{MemberInfo, MemberSet, Origin, OutboundLink, PeerIncarnation};
use shard_replication::{FlapDetector, PartitionMap};
use wire_message::Instant;

use super::Node;
use crate::replicated::context::{Context, FAILOVER_TIMEOUT, label};
use crate::replicated::network::{Network, Process, Role, Socket};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Up,
    Down,
    Forgotten,
}

#[derive(Clone, Copy)]
pub(super) struct KnownPeer {
    number: Peer,
    process: Process,
    state: State,
    last_received: Instant,
    /// When all links and channels to it were last open.
    connected_at: Instant,
    flaps: FlapDetector,
}

impl Node {
    /// Registers the peers of the previous incarnation as down.
    pub(super) fn restore_peers(&mut self, peers: &[Process], now: Instant) {
        for id in self.machine.shards() {
            self.machine.engines[id.index()].await_members();
            self.machine.report_room(id, now);
        }
        for process in peers {
            let peer = self.identify(*process, now).peer;
            for (engine, shard) in self.machine.engines.iter_mut().zip(&mut self.shards) {
                engine.recall_node(peer);
                engine.mark_node_away(&mut shard.outbound[usize::from(peer.0)], now);
            }
        }
        self.update_members(now);
    }

    pub(super) fn known_peers(&self) -> Vec<Process> {
        let peers = self.peers.iter().filter(|it| it.state != State::Forgotten);
        peers.map(|it| it.process).collect()
    }

    /// Whether it has forgotten exactly those of its peers that are not live in `map`.
    pub(in crate::replicated) fn knows_live_nodes_of(&self, map: &PartitionMap) -> bool {
        let mut peers = self.peers.iter();
        peers.all(|it| map.is_live(it.process.member) != (it.state == State::Forgotten))
    }

    /// A process as the engines know it. Its peer number is allocated on first use.
    pub(super) fn identify(&mut self, process: Process, now: Instant) -> PeerIncarnation {
        let known = self
            .peers
            .iter()
            .find(|it| it.process.member.node == process.member.node);
        let number = known.map(|it| it.number);
        PeerIncarnation {
            peer: number.unwrap_or_else(|| self.add_peer(process, now)),
            run: process.member.incarnation.0,
            shards: process.shards.into(),
        }
    }

    /// A channel or an outbound link has closed.
    pub(super) fn record_loss(&mut self, process: Process, now: Instant) {
        if let Some(peer) = self.peers.iter_mut().find(|it| it.process == process) {
            peer.flaps.record_loss(now.since(Instant::ZERO));
        }
    }

    pub(super) fn is_flapping(&self, now: Instant) -> bool {
        let elapsed = now.since(Instant::ZERO);
        self.peers.iter().any(|it| it.flaps.is_flapping(elapsed))
    }

    pub(super) fn lossy_paths(&self, now: Instant) -> usize {
        let elapsed = now.since(Instant::ZERO);
        let lossy = self.peers.iter().filter(|it| it.flaps.is_lossy(elapsed));
        lossy.count()
    }

    fn add_peer(&mut self, process: Process, now: Instant) -> Peer {
        let number = Peer(u8::try_from(self.peers.len()).expect("there are few nodes"));
        self.peers.push(KnownPeer {
            number,
            process,
            state: State::Down,
            last_received: now,
            connected_at: now,
            flaps: FlapDetector::new(FAILOVER_TIMEOUT),
        });
        for shard in self.machine.shards() {
            let origin = Origin {
                node: self.process.member.node,
                run: self.process.member.incarnation.0,
                shard,
                shards: self.process.shards.into(),
            };
            self.machine.engines[shard.index()].expect_node(number);
            self.shards[shard.index()]
                .outbound
                .push(OutboundLink::new(origin, number, now));
        }
        number
    }

    fn update_members(&mut self, now: Instant) {
        let info = |it: Process| MemberInfo {
            node: it.member.node,
            run: it.member.incarnation.0,
            weight: 1,
        };
        let others: Vec<_> = self
            .peers
            .iter()
            .map(|it| (info(it.process), it.state == State::Up))
            .collect();
        let members = Arc::new(MemberSet::new(info(self.process), &others));
        for id in self.machine.shards() {
            self.machine.call(id, now, |engine, now, out| {
                engine.set_members(Arc::clone(&members), now, out);
            });
        }
    }

    /// Runs the control plane for one heartbeat interval. Returns the unreachable nodes.
    pub(in crate::replicated) fn tick(
        &mut self,
        network: &mut Network,
        context: &mut Context,
    ) -> BTreeSet<NodeId> {
        let (now, own) = (context.now, self.process);
        for other in network.responsive.clone() {
            // Gossip also probes through a third node.
            let is_heard = network
                .responsive
                .iter()
                .any(|via| network.reaches(own, *via) && network.reaches(*via, other));
            if other != own && is_heard && !(context.has_faults && context.rng.chance(200)) {
                self.mark_alive(other, network, context);
            }
        }
        let sockets = self.shards.iter().flat_map(|it| &it.sockets);
        let timed_out: Vec<_> = sockets
            .filter(|it| network.has_timed_out(it, now))
            .map(|it| it.id)
            .collect();
        let is_silent = |it: &Socket| {
            it.role == Role::Channel && now.since(it.last_received) >= FAILOVER_TIMEOUT
                || timed_out.contains(&it.id)
        };
        self.close_where(is_silent, network, context);
        let mut unreachable = BTreeSet::new();
        for index in 0..self.peers.len() {
            self.age_peer(index, network, context);
            let peer = self.peers[index];
            if peer.flaps.is_flapping(now.since(Instant::ZERO)) {
                unreachable.insert(peer.process.member.node);
            }
            let is_reachable = network.reaches(own, peer.process);
            if self.is_connected(peer.process) {
                self.peers[index].connected_at = now;
                self.peers[index].flaps.record_connected();
            } else if is_reachable && peer.state == State::Up {
                self.dial(peer.process, network, context);
            }
            if now.since(self.peers[index].connected_at) >= FAILOVER_TIMEOUT {
                unreachable.insert(peer.process.member.node);
                if !is_reachable {
                    self.close_where(|it| it.remote.0 == peer.process, network, context);
                }
            }
        }
        let compares = context.rng.chance(5);
        for id in self.machine.shards() {
            self.shards[id.index()].wake_at = Some(now);
            self.machine.report_room(id, now);
            if compares {
                self.machine
                    .call(id, now, |engine, _, out| engine.compare_interest(out));
            }
        }
        unreachable
    }

    fn mark_alive(&mut self, other: Process, network: &mut Network, context: &mut Context) {
        let index = usize::from(self.identify(other, context.now).peer.0);
        let peer = &mut self.peers[index];
        peer.last_received = context.now;
        peer.flaps.set_incarnation(other.member.incarnation);
        if peer.state != State::Up || peer.process != other {
            peer.process = other;
            let is_stale = |it: &Socket| {
                it.role == Role::Outbound
                    && it.endpoint().node == other.member.node
                    && it.remote.0 != other
            };
            self.close_where(is_stale, network, context);
            self.set_state(index, State::Up, context);
        }
    }

    fn set_state(&mut self, index: usize, state: State, context: &mut Context) {
        let [own, other] =
            [self.process, self.peers[index].process].map(|it| label(it.member.node));
        context.log(format_args!(
            "n{own} gossip: n{other} (peer {index}) is {state:?}"
        ));
        self.peers[index].state = state;
        self.update_members(context.now);
    }

    /// Reports a silent peer as down, and later forgets it unless it is live in the map.
    fn age_peer(&mut self, index: usize, network: &mut Network, context: &mut Context) {
        let (now, peer) = (context.now, self.peers[index]);
        let (node, silence) = (peer.process.member.node, now.since(peer.last_received));
        let may_forget = silence >= context.gossip_timeout * 2
            && self
                .map
                .as_ref()
                .is_some_and(|it| it.live_node(node).is_none())
            && self.shards.iter().all(|it| it.pending_maps.is_empty());
        let state = match peer.state {
            State::Up if silence >= context.gossip_timeout => State::Down,
            State::Down if may_forget => State::Forgotten,
            State::Up | State::Down | State::Forgotten => return,
        };
        self.push_to_links(now);
        self.close_where(
            |it| it.role != Role::Channel && it.endpoint().node == node,
            network,
            context,
        );
        for (engine, shard) in self.machine.engines.iter_mut().zip(&mut self.shards) {
            engine.mark_node_away(&mut shard.outbound[index], now);
            if state == State::Forgotten {
                engine.forget(peer.number);
                shard.outbound[index].clear();
            }
        }
        context.stats.forgotten += u64::from(state == State::Forgotten);
        self.set_state(index, state, context);
    }
}
