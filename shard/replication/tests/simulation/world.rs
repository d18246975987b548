//! The simulated cluster. Consensus is one map to which commands come late or never, and which each node learns late.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use cluster_link::NodeId;
use shard_replication::{Command, Controller, Heartbeat, Input, Member, Message, PartitionMap};
use wire_message::Instant;

use super::node::Node;
use super::oracle::Oracle;
use super::random::Random;
use crate::nodes::{TIMEOUT, healthy, registration};

pub(super) const PARTITIONS: u16 = 2;
const TICK: Duration = Duration::from_millis(10);

#[derive(Clone)]
pub(super) enum Event {
    Message {
        from: Member,
        to: Member,
        partition: usize,
        message: Message,
    },
    Command(Command),
}

pub(super) struct World {
    pub(super) now: Instant,
    pub(super) random: Random,
    pub(super) nodes: Vec<Node>,
    pub(super) controller: Controller,
    pub(super) oracles: Vec<Oracle>,
    /// Links that drop everything in one direction, with the start and the end of that.
    pub(super) cuts: BTreeMap<(NodeId, NodeId), (Instant, Instant)>,
    /// Whether events are dropped, repeated and delayed for long.
    pub(super) is_lossy: bool,
    /// The last incarnation that ran on a destroyed disk, until the map has learned of the loss.
    pub(super) unreported_loss: Option<Member>,
    /// Every version.
    maps: Vec<PartitionMap>,
    events: BTreeMap<Instant, Vec<Event>>,
    appended: u64,
}

impl World {
    pub(super) fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let numbers = (1..).take(3 + random.index(3));
        let mut nodes: Vec<_> = numbers.map(registration).map(Node::new).collect();
        nodes.iter_mut().for_each(Node::start);
        let founders = nodes.iter().map(|node| node.registration.clone());
        Self {
            now: Instant::ZERO,
            random,
            maps: vec![PartitionMap::new(PARTITIONS, 3, founders).expect("the sizes are valid")],
            nodes,
            controller: Controller::new(TIMEOUT, Instant::ZERO),
            oracles: (0..PARTITIONS).map(|_| Oracle::default()).collect(),
            cuts: BTreeMap::new(),
            is_lossy: true,
            unreported_loss: None,
            events: BTreeMap::new(),
            appended: 0,
        }
    }

    pub(super) fn map(&self) -> &PartitionMap {
        self.maps.last().expect("there is a first map")
    }

    pub(super) fn run(&mut self, ticks: u64, with_load: bool) {
        for _ in 0..ticks {
            self.now = self.now + TICK;
            for event in self.events.remove(&self.now).unwrap_or_default() {
                self.deliver(event);
            }
            for index in 0..self.nodes.len() {
                if self.nodes[index].is_up() && self.now >= self.nodes[index].faults.pause {
                    self.run_node(index, with_load);
                }
            }
            if self.now.as_millis().is_multiple_of(100) {
                self.run_controller();
            }
            self.check();
        }
    }

    /// Within three seconds every partition commits again with `copies` in-sync replicas. Without load they then
    /// become equal, and fall silent.
    pub(super) fn assert_recovery(&mut self, copies: usize) {
        self.run(300, true);
        for (_, partition) in self.map().partitions() {
            assert!(partition.isr.len() >= copies, "{partition:?}");
        }
        for oracle in &mut self.oracles {
            oracle.acknowledgements = 0;
        }
        self.run(100, true);
        self.run(100, false);
        for (index, (_, partition)) in self.map().partitions().enumerate() {
            let oracle = &self.oracles[index];
            assert!(oracle.acknowledgements > 0, "service returns");
            let is_in_sync = |node: &&Node| partition.isr.contains(&node.registration.member.node);
            for node in self.nodes.iter().filter(is_in_sync) {
                let disk = &node.disks[index].synced;
                assert!(disk.log == oracle.committed, "logs become equal");
                assert_eq!(disk.applied, disk.log.len() as u64);
                assert_eq!(node.replicas[index].replica.next_timeout(), None);
            }
        }
        assert!(self.events.is_empty(), "an idle cluster sends nothing");
    }

    fn run_node(&mut self, index: usize, with_load: bool) {
        let node = &mut self.nodes[index];
        let learns_map = self.now >= node.faults.stale_map && self.random.one_in(3);
        let age = if self.is_lossy {
            self.random.index(self.maps.len().min(4))
        } else {
            0
        };
        let map = &self.maps[self.maps.len() - 1 - age];
        for driver in &mut node.replicas {
            if learns_map && driver.offered_map != map.version() {
                driver.offered_map = map.version();
                driver.feed(Input::Map(map), self.now);
            }
            if with_load && self.random.one_in(4) {
                self.appended += 1;
                driver.append(Bytes::from(self.appended.to_string()), self.now);
            }
        }
        node.tick(self.now, &mut self.random);
        for event in node.perform(&mut self.oracles) {
            self.send(event);
        }
    }

    fn run_controller(&mut self) {
        for node in self.nodes.iter().filter(|node| node.is_up()) {
            if self.now < node.faults.pause.max(node.faults.lost_heartbeats) {
                continue;
            }
            let id = node.registration.member.node;
            let lasting = self.cuts.iter().filter(|((from, _), (start, end))| {
                *from == id && (*start + TIMEOUT..*end).contains(&self.now)
            });
            let heartbeat = Heartbeat {
                registration: node.registration.clone(),
                store_failed: false,
                stopping: false,
                health: healthy(),
                release_rate: 0,
                unreachable: lasting.map(|((_, to), _)| *to).collect(),
            };
            self.controller.handle_heartbeat(heartbeat, self.now);
        }
        let map = self.maps.last().expect("there is a first map");
        let mut commands = Vec::new();
        self.controller.reconcile(map, self.now, &mut commands);
        // The operator removes nodes whose machines were replaced.
        let replicas = map.partitions().flat_map(|(_, it)| &it.replicas);
        let gone =
            replicas.filter(|id| self.position(**id).is_none() && map.live_node(**id).is_none());
        commands.extend(gone.copied().map(Command::Remove));
        for command in commands {
            self.send(Event::Command(command));
        }
    }

    pub(super) fn position(&self, id: NodeId) -> Option<usize> {
        self.nodes
            .iter()
            .position(|node| node.registration.member.node == id)
    }

    fn send(&mut self, event: Event) {
        let fault = self.is_lossy.then(|| self.random.below(25));
        if matches!(fault, Some(0 | 1)) {
            self.schedule(event.clone(), 100);
        }
        if !matches!(fault, Some(1 | 2)) {
            self.schedule(event, if self.is_lossy { 3 } else { 1 });
        }
    }

    fn schedule(&mut self, event: Event, max_ticks: u64) {
        let ticks = u32::try_from(1 + self.random.below(max_ticks)).expect("delays are short");
        self.events
            .entry(self.now + TICK * ticks)
            .or_default()
            .push(event);
    }

    fn deliver(&mut self, event: Event) {
        match event {
            Event::Command(command) => {
                let mut map = self.map().clone();
                if map.apply(command).is_ok() {
                    self.unreported_loss
                        .take_if(|old| map.live_node(old.node).is_some_and(|it| it.member > *old));
                    self.maps.push(map);
                    self.check();
                }
            }
            Event::Message {
                from,
                to,
                partition,
                message,
            } => {
                let cut = self.cuts.get(&(from.node, to.node));
                // A later incarnation gets the message too. A paused node keeps its outputs until it resumes.
                if cut.is_none_or(|(_, end)| self.now >= *end)
                    && let Some(index) = self.position(to.node)
                    && let Some(driver) = self.nodes[index].replicas.get_mut(partition)
                {
                    driver.feed(Input::Message(from, message), self.now);
                }
            }
        }
    }

    fn check(&self) {
        let unreported = self.unreported_loss.map(|member| member.node);
        for (index, (_, partition)) in self.map().partitions().enumerate() {
            let disks = self
                .nodes
                .iter()
                .map(|it| (it.registration.member.node, &it.disks[index].synced));
            self.oracles[index].check(partition, disks, unreported);
        }
    }
}
