//! Computes where replicas and leaders should be, by a local search from where they are.
//!
//! The search ends, because each shift lowers the sum of `count * (count + 1) / weight` over the nodes,
//! and each swap keeps that sum and lowers the sum of `count * count` over the shards.
//!
//! Whether a step exists depends only on the layout, so a map that has reached the result needs no further move.

use core::cmp::Reverse;
use std::collections::BTreeSet;

use cluster_link::NodeId;
use cluster_link::link::Epoch;

use super::placement::per_weight;
use super::shard_load::ShardLoad;
use super::{Partition, PartitionMap, Registration};

/// The nodes of one partition.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Assignment {
    pub(super) replicas: BTreeSet<NodeId>,
    pub(super) leader: Option<NodeId>,
}

impl Assignment {
    pub(super) fn of(partition: &Partition) -> Self {
        Self {
            replicas: partition.replicas.clone(),
            leader: partition.leader.map(|it| it.member.node),
        }
    }
}

/// A map without failed replicas, in which nodes and partitions are indexes.
pub(super) struct Planner<'a> {
    map: &'a PartitionMap,
    nodes: Vec<&'a Registration>,
    /// For each node, the first one of its rack.
    racks: Vec<usize>,
    rows: Vec<Row>,
}

/// A partition as the map has it.
struct Row {
    replicas: Vec<usize>,
    dropped: Vec<usize>,
    leader: Option<usize>,
    epoch: Option<Epoch>,
}

impl<'a> Planner<'a> {
    pub(super) fn new(map: &'a PartitionMap) -> Self {
        let nodes: Vec<_> = map.live_nodes().collect();
        let index = |id: &NodeId| nodes.binary_search_by_key(id, |it| it.member.node).ok();
        let rows = map.partitions.iter().map(|it| Row {
            replicas: it.replicas.iter().filter_map(index).collect(),
            dropped: it.dropped.iter().filter_map(index).collect(),
            leader: it.leader.and_then(|leader| index(&leader.member.node)),
            epoch: it.leader.map(|leader| leader.epoch),
        });
        let racks = nodes
            .iter()
            .map(|node| nodes.iter().take_while(|it| it.rack != node.rack).count());
        Self {
            map,
            racks: racks.collect(),
            rows: rows.collect(),
            nodes,
        }
    }

    /// Starts over from scattered replicas. A new map has them in rotation, where a node shares all
    /// its partitions with the same few others, which alone would take over from it.
    pub(super) fn for_new_map(map: &'a PartitionMap) -> Self {
        let mut planner = Self::new(map);
        let mut layout = Layout::new(&planner, Role::Replica);
        // Among so few, the rotation pairs each node with all others.
        if layout.weighted().count() <= 3 {
            return planner;
        }
        for partition in 0..planner.rows.len() {
            while layout.holders[partition].len() < map.replication_factor
                && let Some(node) = layout.best_spare(partition, None)
            {
                layout.add(partition, node);
            }
        }
        let scattered = layout.holders;
        for (row, replicas) in planner.rows.iter_mut().zip(scattered) {
            (row.replicas, row.leader) = (replicas, None);
        }
        planner
    }

    /// The balanced assignment of every partition.
    pub(super) fn targets(&self) -> Vec<Assignment> {
        let replicas = self.replicas().even_out();
        let leaders = self.leaders(&replicas).even_out();
        let id = |node: &usize| self.nodes[*node].member.node;
        let both = replicas.iter().zip(&leaders);
        both.map(|(replicas, leader)| Assignment {
            replicas: replicas.iter().map(id).collect(),
            leader: leader.first().map(id),
        })
        .collect()
    }

    /// Whether the map is at its [`Self::targets`], without the search for them.
    pub(super) fn is_balanced(&self) -> bool {
        let replicas = self.replicas();
        replicas.is_final() && self.leaders(&replicas.holders).is_final()
    }

    /// The present replicas, apart from those that are surplus, drained or in a crowded rack.
    fn replicas(&self) -> Layout<'_> {
        let mut layout = Layout::new(self, Role::Replica);
        for (partition, row) in self.rows.iter().enumerate() {
            for node in &row.replicas {
                layout.add(partition, *node);
            }
        }
        for partition in 0..self.rows.len() {
            while layout.evict_replica(partition) {}
        }
        layout
    }

    /// The present leaders, with successors for those that are drained or not among `replicas`.
    fn leaders<'b>(&'b self, replicas: &'b [Vec<usize>]) -> Layout<'b> {
        let mut layout = Layout::new(self, Role::Leader(replicas));
        let is_drained = |node: &usize| self.nodes[*node].weight == 0;
        for (partition, nodes) in replicas.iter().enumerate() {
            if let Some(leader) = self.rows[partition].leader
                && nodes.contains(&leader)
                && (!is_drained(&leader) || nodes.iter().all(is_drained))
            {
                layout.add(partition, leader);
            }
        }
        for (partition, nodes) in replicas.iter().enumerate() {
            if layout.holders[partition].is_empty()
                && let Some(node) = nodes.iter().min_by_key(|it| layout.rank(partition, **it))
            {
                layout.add(partition, *node);
            }
        }
        layout
    }
}

/// What a layout distributes.
#[derive(Clone, Copy)]
enum Role<'a> {
    Replica,
    /// One among these replicas of each partition.
    Leader(&'a [Vec<usize>]),
}

/// The nodes that have one role in each partition.
struct Layout<'a> {
    planner: &'a Planner<'a>,
    role: Role<'a>,
    /// The nodes of each partition.
    holders: Vec<Vec<usize>>,
    /// The partitions of each node.
    held: Vec<BTreeSet<usize>>,
    shards: Vec<ShardLoad>,
}

impl<'a> Layout<'a> {
    fn new(planner: &'a Planner<'a>, role: Role<'a>) -> Self {
        Self {
            planner,
            role,
            holders: vec![Vec::new(); planner.rows.len()],
            held: vec![BTreeSet::new(); planner.nodes.len()],
            shards: planner.nodes.iter().copied().map(ShardLoad::new).collect(),
        }
    }

    /// Takes steps until none is left, and returns the nodes of each partition.
    fn even_out(mut self) -> Vec<Vec<usize>> {
        while self.shift() || self.swap() {}
        self.holders
    }

    /// Whether the map has this layout, and no step improves it.
    fn is_final(&self) -> bool {
        let mut holders = self.holders.iter().enumerate();
        holders.all(|(partition, nodes)| nodes == self.present(partition))
            && self.next_shift(&mut BTreeSet::new()).is_none()
            && self
                .pairs()
                .all(|(one, other)| self.next_swap(one, other).is_none())
    }

    /// Moves partitions to less loaded nodes. Returns whether there were any.
    fn shift(&mut self) -> bool {
        let (mut exhausted, mut has_moved) = (BTreeSet::new(), false);
        while let Some((partition, from, to)) = self.next_shift(&mut exhausted) {
            self.transfer(partition, from, to);
            has_moved = true;
        }
        has_moved
    }

    /// A partition, the most loaded node that can give one, and the least loaded that can take it.
    /// Pairs of nodes without such a partition become `exhausted`, and are skipped.
    fn next_shift(
        &self,
        exhausted: &mut BTreeSet<(usize, usize)>,
    ) -> Option<(usize, usize, usize)> {
        let sorted = |added| {
            let mut nodes: Vec<_> = self
                .weighted()
                .map(|it| (self.load(it, added), it))
                .collect();
            nodes.sort_unstable();
            nodes
        };
        let takers = sorted(1);
        for (before, from) in sorted(0).into_iter().rev() {
            for &(_, to) in takers.iter().take_while(|(after, _)| *after < before) {
                if exhausted.contains(&(from, to)) {
                    continue;
                }
                let best = self.movable(from, to).min_by_key(|it| {
                    (
                        self.disconnects(*it, from, to),
                        Reverse(self.gain(*it, from, to)),
                        self.order(*it, from, to),
                    )
                });
                if let Some(partition) = best {
                    return Some((partition, from, to));
                }
                exhausted.insert((from, to));
            }
        }
        None
    }

    /// Lets each pair of nodes exchange two partitions, if that evens out their shards. Returns whether any did.
    fn swap(&mut self) -> bool {
        let mut has_moved = false;
        let pairs: Vec<_> = self.pairs().collect();
        for (one, other) in pairs {
            if let Some((given, taken)) = self.next_swap(one, other) {
                self.transfer(given, one, other);
                self.transfer(taken, other, one);
                has_moved = true;
            }
        }
        has_moved
    }

    /// The partitions that `one` should give to `other`, and take from it.
    fn next_swap(&self, one: usize, other: usize) -> Option<(usize, usize)> {
        let best = |from, to| {
            self.movable(from, to).min_by_key(|it| {
                (
                    Reverse(self.gain(*it, from, to)),
                    self.disconnects(*it, from, to),
                    self.order(*it, from, to),
                )
            })
        };
        let (given, taken) = (best(one, other)?, best(other, one)?);
        // If both are on the same shard of a node, the real gain is higher.
        let gain = self.gain(given, one, other) + self.gain(taken, other, one);
        (gain > 0).then_some((given, taken))
    }

    /// Half of what a move takes off the sum of the squared counts of all shards.
    fn gain(&self, partition: usize, from: usize, to: usize) -> i32 {
        self.shards[from].at(partition) - self.shards[to].at(partition) - 1
    }

    fn pairs(&self) -> impl Iterator<Item = (usize, usize)> {
        self.weighted().flat_map(move |one| {
            let later = self.weighted().filter(move |other| one < *other);
            later.map(move |other| (one, other))
        })
    }

    /// Drops a partition's worst replica if it is surplus, or moves it off a drained node or to a
    /// less used rack. Returns whether it did.
    fn evict_replica(&mut self, partition: usize) -> bool {
        let planner = self.planner;
        let cost = |from, to: usize| {
            (
                planner.nodes[to].weight == 0,
                self.in_rack(partition, Some(from), to),
            )
        };
        let worst = self.holders[partition].iter().copied().max_by_key(|it| {
            let follows = planner.rows[partition].leader != Some(*it);
            (cost(*it, *it), follows, self.load(*it, 0))
        });
        let Some(from) = worst else {
            return false;
        };
        let needed = planner
            .map
            .replicas_after_drop(planner.nodes[from].member.node);
        if self.holders[partition].len() > needed {
            self.remove(partition, from);
            return true;
        }
        let spare = self.best_spare(partition, Some(from));
        let Some(to) = spare.filter(|to| cost(from, *to) < cost(from, from)) else {
            return false;
        };
        self.transfer(partition, from, to);
        true
    }

    /// The best node for a new replica, which may replace a `leaving` one.
    fn best_spare(&self, partition: usize, leaving: Option<usize>) -> Option<usize> {
        let spare = self
            .weighted()
            .filter(|it| !self.holders[partition].contains(it));
        spare.min_by_key(|it| {
            (
                self.in_rack(partition, leaving, *it),
                self.rank(partition, *it),
                scatter(partition, *it),
            )
        })
    }

    /// The partitions in which `to` can take the role of `from`.
    fn movable(&self, from: usize, to: usize) -> impl Iterator<Item = usize> {
        let is_same_rack = self.planner.racks[from] == self.planner.racks[to];
        self.held[from]
            .iter()
            .copied()
            .filter(move |it| match self.role {
                Role::Leader(replicas) => replicas[*it].contains(&to),
                Role::Replica => {
                    let in_rack = |node| self.in_rack(*it, Some(from), node);
                    !self.holders[*it].contains(&to)
                        && (is_same_rack || in_rack(to) <= in_rack(from))
                }
            })
    }

    /// Whether a move begins a leader epoch as a side effect.
    fn disconnects(&self, partition: usize, from: usize, to: usize) -> bool {
        let row = &self.planner.rows[partition];
        row.dropped.contains(&to) || matches!(self.role, Role::Replica) && row.leader == Some(from)
    }

    /// Orders equally useful moves: first what moves anyway or returns to its place, then the oldest leader or any replica.
    fn order(&self, partition: usize, from: usize, to: usize) -> (bool, Reverse<bool>, u64) {
        let present = self.present(partition);
        let last = match self.role {
            Role::Replica => scatter(partition, to),
            Role::Leader(_) => self.planner.rows[partition].epoch.map_or(0, |it| it.0),
        };
        (
            present.contains(&from),
            Reverse(present.contains(&to)),
            last,
        )
    }

    /// Orders the nodes that could take a partition.
    fn rank(&self, partition: usize, node: usize) -> (u64, i32) {
        (self.load(node, 1), self.shards[node].at(partition))
    }

    /// The nodes that have the role in the map.
    fn present(&self, partition: usize) -> &[usize] {
        let row = &self.planner.rows[partition];
        match self.role {
            Role::Replica => &row.replicas,
            Role::Leader(_) => row.leader.as_slice(),
        }
    }

    /// A partition's replicas in the rack of `node`, without a `leaving` one.
    fn in_rack(&self, partition: usize, leaving: Option<usize>, node: usize) -> usize {
        let (racks, holders) = (&self.planner.racks, self.holders[partition].iter());
        holders
            .filter(|it| Some(**it) != leaving && racks[**it] == racks[node])
            .count()
    }

    fn weighted(&self) -> impl Iterator<Item = usize> {
        (0..self.held.len()).filter(|it| self.planner.nodes[*it].weight > 0)
    }

    fn load(&self, node: usize, added: u64) -> u64 {
        per_weight(
            self.held[node].len() as u64 + added,
            self.planner.nodes[node],
        )
    }

    fn transfer(&mut self, partition: usize, from: usize, to: usize) {
        self.remove(partition, from);
        self.add(partition, to);
    }

    fn add(&mut self, partition: usize, node: usize) {
        self.holders[partition].push(node);
        self.held[node].insert(partition);
        self.shards[node].add(partition, 1);
    }

    fn remove(&mut self, partition: usize, node: usize) {
        self.holders[partition].retain(|it| *it != node);
        self.held[node].remove(&partition);
        self.shards[node].add(partition, -1);
    }
}

/// A hash that breaks ties, so that a node shares its partitions with many others.
const fn scatter(partition: usize, node: usize) -> u64 {
    const FIBONACCI: u64 = 0x9e37_79b9_7f4a_7c15;
    let hash = (((partition as u64) << 16) + node as u64).wrapping_mul(FIBONACCI);
    (hash ^ (hash >> 32)).wrapping_mul(FIBONACCI)
}
