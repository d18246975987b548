//! A simulated node: drives one replica per partition.

use std::collections::VecDeque;

use bytes::Bytes;
use shard_replication::{Input, Message, Output, PartitionId, Registration, Replica, Version};
use wire_message::Instant;

use super::disk::{Disk, Operation};
use super::oracle::Oracle;
use super::random::Random;
use super::world::{Event, PARTITIONS};
use crate::nodes::TIMEOUT;

pub(super) struct Node {
    pub(super) registration: Registration,
    pub(super) disks: Vec<Disk>,
    /// Empty while the process is down.
    pub(super) replicas: Vec<Driver>,
    pub(super) faults: NodeFaults,
}

/// When each fault ends.
#[derive(Default)]
pub(super) struct NodeFaults {
    pub(super) pause: Instant,
    pub(super) stalled_disk: Instant,
    pub(super) stale_map: Instant,
    pub(super) lost_heartbeats: Instant,
}

pub(super) struct Driver {
    pub(super) replica: Replica,
    /// A map is offered once, so that only the replica's own timer keeps it going.
    pub(super) offered_map: Version,
    out: Vec<Output>,
    /// Appends that wait for their commit, with their indexes.
    unacknowledged: VecDeque<(u64, Bytes)>,
}

impl Driver {
    pub(super) fn feed(&mut self, input: Input<'_>, now: Instant) {
        self.replica.handle_input(input, now, &mut self.out);
    }

    pub(super) fn append(&mut self, data: Bytes, now: Instant) {
        if let Ok(index) = self.replica.append(data.clone(), now, &mut self.out) {
            self.unacknowledged.push_back((index.0, data));
        }
    }
}

impl Node {
    pub(super) fn new(registration: Registration) -> Self {
        Self {
            registration,
            disks: (0..PARTITIONS).map(|_| Disk::default()).collect(),
            replicas: Vec::new(),
            faults: NodeFaults::default(),
        }
    }

    pub(super) fn is_up(&self) -> bool {
        !self.replicas.is_empty()
    }

    pub(super) fn start(&mut self) {
        if self.is_up() {
            return;
        }
        self.registration.member.incarnation.0 += 1;
        let member = self.registration.member;
        for (id, disk) in (0..).map(PartitionId).zip(&self.disks) {
            self.replicas.push(Driver {
                replica: Replica::new(member, id, TIMEOUT, disk.synced.recover()),
                offered_map: Version(0),
                out: Vec::new(),
                unacknowledged: VecDeque::new(),
            });
        }
    }

    pub(super) fn crash(&mut self, random: &mut Random) {
        self.replicas.clear();
        for disk in &mut self.disks {
            disk.sync(random.index(3));
            disk.lose_power();
        }
    }

    /// Syncs some writes, and fires the timers that are due.
    pub(super) fn tick(&mut self, now: Instant, random: &mut Random) {
        for (driver, disk) in self.replicas.iter_mut().zip(&mut self.disks) {
            if now >= self.faults.stalled_disk
                && let Some(id) = disk.sync(random.index(4))
            {
                driver.feed(Input::Synced(id), now);
            }
            if driver.replica.next_timeout().is_some_and(|at| at <= now) {
                driver.replica.handle_timeout(now, &mut driver.out);
            }
        }
    }

    /// Carries out the replicas' outputs, and returns what goes over the network.
    pub(super) fn perform(&mut self, oracles: &mut [Oracle]) -> Vec<Event> {
        let from = self.registration.member;
        let mut events = Vec::new();
        for (partition, driver) in self.replicas.iter_mut().enumerate() {
            let (disk, oracle) = (&mut self.disks[partition], &mut oracles[partition]);
            let send = |to, message| Event::Message {
                from,
                to,
                partition,
                message,
            };
            for output in driver.out.drain(..) {
                match output {
                    Output::Write { id, after, entries } => {
                        disk.submit(Operation::Write(id, after.0, entries));
                    }
                    Output::Replicate(to, header, indexes) => {
                        let indexes = indexes.start.0..indexes.end.0;
                        let entries = disk.current.read(&indexes).to_vec();
                        events.push(send(to, Message::Append(header, entries)));
                    }
                    Output::Send(to, message) | Output::SendLater(to, message) => {
                        events.push(send(to, message));
                    }
                    Output::Propose(command) => events.push(Event::Command(command)),
                    Output::Apply(indexes) => {
                        let indexes = indexes.start.0..indexes.end.0;
                        oracle.applied(indexes.start, disk.current.read(&indexes));
                        let waiting = &mut driver.unacknowledged;
                        while let Some((index, data)) =
                            waiting.pop_front_if(|it| it.0 < indexes.end)
                        {
                            oracle.acknowledged(index, &data);
                        }
                        disk.submit(Operation::Apply(indexes));
                    }
                    Output::Leading(_) => assert_eq!(
                        disk.current.applied,
                        disk.current.log.len() as u64,
                        "a leader begins with its whole log applied"
                    ),
                    Output::Deposed => driver.unacknowledged.clear(),
                }
            }
        }
        events
    }
}
