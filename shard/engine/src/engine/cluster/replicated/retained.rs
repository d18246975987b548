//! Copies a retained QoS 1 or 2 write to the other live nodes before its journal batch counts as durable.
//!
//! One copy makes it durable. The others let a subscription that follows the acknowledgement find it on any node, and are
//! awaited only from nodes that answer in time.
//!
//! A request is [`Rpc::Replicas`] on a channel, and its answer [`Rpc::BarrierAck`] with the same number.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use cluster_link::link::{BarrierAck, Rpc};
use cluster_link::{NodeId, link};
use shard_replication::{
    Channels, Endpoint, LocalBatch, MalformedFrame, Member, PartitionId, PartitionMap,
    ReplicatedStore, Service,
};
use store_model::Sequence;
use wire_message::{Instant, Message, Qos};

use super::limits::{RETAINED_UNSYNCED_BYTES_MAX, RETAINED_UNSYNCED_MAX};
use crate::engine::cluster::Cluster;
use crate::engine::cluster::retained::Replicas;
use crate::persistence::Journal;

/// Numbers a shard's requests. The default precedes the first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct CopyNumber(u64);

impl CopyNumber {
    const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// A write whose batch is held.
#[derive(Debug)]
struct Request {
    batch: Sequence,
    message: Arc<Message>,
    /// Whether another node has it on disk.
    is_copied: bool,
    /// The nodes whose answer it waits for, or whose channel has no room for it. None of them is lagging.
    awaited: Vec<NodeId>,
}

impl Request {
    const fn is_complete(&self) -> bool {
        self.is_copied && self.awaited.is_empty()
    }
}

/// This shard's writes that wait for copies. Bounded by the journal, whose batches they hold.
#[derive(Debug, Default)]
pub(super) struct CopyRequests {
    by_number: BTreeMap<CopyNumber, Request>,
    last: CopyNumber,
    /// The requests from this one on are still to be sent.
    unsent: CopyNumber,
    /// The oldest request at the last retry.
    oldest: Option<CopyNumber>,
    /// The newest request at the last retry. Those up to it are overdue at the next.
    newest: CopyNumber,
    /// Live nodes that have let a request become overdue. They get requests, but are not awaited.
    lagging: BTreeSet<NodeId>,
}

impl CopyRequests {
    /// Stops waiting for the nodes that delay a request since the previous call, and sends the requests again if the oldest
    /// has no copy by now. Late answers still count.
    pub(super) fn retry(&mut self, store: &mut ReplicatedStore) {
        let overdue = self.by_number.range(..=self.newest);
        self.lagging.extend(overdue.flat_map(|(_, it)| &it.awaited));
        self.by_number.retain(|_, request| {
            request.awaited.retain(|it| !self.lagging.contains(it));
            !request.is_complete()
        });
        let oldest = self.by_number.keys().next().copied();
        if oldest.is_some() && oldest == self.oldest {
            self.unsent = CopyNumber::default();
        }
        (self.oldest, self.newest) = (oldest, self.last);
        store.hold(self.first_batch());
    }

    /// Records a node's answer. One that comes before the next retry ends the node's lag.
    fn confirm(&mut self, from: NodeId, number: CopyNumber) {
        if number > self.newest {
            self.lagging.remove(&from);
        }
        if let Some(request) = self.by_number.get_mut(&number) {
            request.is_copied = true;
            request.awaited.retain(|it| *it != from);
            if request.is_complete() {
                self.by_number.remove(&number);
            }
        }
    }

    /// Sends the latest write of each topic, as far as the channels have room.
    fn send(
        &mut self,
        map: &PartitionMap,
        own: Member,
        replicas: &Replicas,
        now: Instant,
        channels: &mut Channels,
    ) {
        if self.by_number.is_empty() {
            return;
        }
        if map.is_live(own) && map.is_unreplicated() {
            self.by_number.clear();
        }
        self.lagging.retain(|it| map.live_node(*it).is_some());
        while let Some((&number, request)) = self.by_number.range_mut(self.unsent..).next() {
            // A write that has been superseded and dropped needs no copy.
            let Some((slice, replica)) = replicas.export(request.message.topic(), now) else {
                self.by_number.remove(&number);
                continue;
            };
            // Slices are assigned to shards like partitions.
            let nodes = map.live_nodes().filter(|it| it.member.node != own.node);
            let (owners, full): (Vec<_>, Vec<_>) = nodes
                .filter_map(|it| channels.route(it.member, PartitionId(slice)))
                .partition(|it| channels.has_room(*it));
            let awaited = |shards: &[Endpoint]| {
                let nodes = shards.iter().map(|it| it.node);
                nodes.filter(|it| !self.lagging.contains(it)).collect()
            };
            request.awaited = awaited(&full);
            if owners.is_empty() || !request.awaited.is_empty() {
                return;
            }
            request.awaited = awaited(&owners);
            let rpc = Rpc::Replicas(link::Replicas {
                number: number.0,
                replicas: vec![replica],
                after: None,
            });
            for to in owners {
                channels.send(to, Service::Retained, |frame| rpc.write(frame));
            }
            self.unsent = number.next();
        }
    }

    fn first_batch(&self) -> Option<Sequence> {
        self.by_number.values().next().map(|it| it.batch)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.by_number.is_empty()
    }
}

/// Requests of other nodes that wait for the local store.
#[derive(Debug, Default)]
pub(super) struct CopyAnswers {
    queue: VecDeque<Answer>,
    bytes: usize,
}

#[derive(Debug)]
struct Answer {
    /// `None` once the channel has closed.
    to: Option<Endpoint>,
    number: CopyNumber,
    bytes: usize,
    /// The batch of the local store, from the end of the turn on.
    batch: Option<LocalBatch>,
}

impl CopyAnswers {
    /// Cancels a channel's answers: the node's next incarnation reuses their numbers.
    pub(super) fn forget(&mut self, to: Endpoint) {
        for answer in &mut self.queue {
            answer.to.take_if(|it| *it == to);
        }
    }

    /// Syncs the turn's requests and answers those on disk. Call it once `store` has the turn's batches.
    pub(super) fn send(
        &mut self,
        journal: &mut Journal,
        store: &mut ReplicatedStore,
        channels: &mut Channels,
    ) {
        let first = self.queue.partition_point(|it| it.batch.is_some());
        if first < self.queue.len() {
            // A full journal submits nothing, and its held batches may be waiting for the requester.
            let batch = store.sync_local(journal.take_retained());
            for answer in self.queue.range_mut(first..) {
                answer.batch = Some(batch);
            }
        }
        let is_synced = |it: &mut Answer| it.batch.is_some_and(|batch| store.is_synced(batch));
        while let Some(Answer {
            to, number, bytes, ..
        }) = self.queue.pop_front_if(is_synced)
        {
            self.bytes -= bytes;
            if let Some(to) = to {
                let answer = Rpc::BarrierAck(BarrierAck { number: number.0 });
                channels.send(to, Service::Retained, |frame| answer.write(frame));
            }
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.queue.is_empty()
    }
}

impl Cluster {
    /// Requests copies of a retained message that has just been written, unless it has QoS 0.
    pub(in crate::engine::cluster) fn copy_retained(
        &mut self,
        message: &Arc<Message>,
        journal: &Journal,
    ) {
        if let Some(state) = &mut self.replicated
            && message.qos() != Qos::AtMostOnce
        {
            let requests = &mut state.copy_requests;
            requests.last = requests.last.next();
            let request = Request {
                batch: journal.written(),
                message: Arc::clone(message),
                is_copied: false,
                awaited: Vec::new(),
            };
            requests.by_number.insert(requests.last, request);
        }
    }

    /// Handles a request or its answer. Returns the replicas to apply.
    ///
    /// A copy is confirmed even if this node then refuses it for its own limits.
    pub(super) fn retained_frame(
        &mut self,
        from: Endpoint,
        frame: &[u8],
    ) -> Result<Vec<link::RetainedReplica>, MalformedFrame> {
        let state = self.replication();
        match Rpc::read(frame) {
            Ok(Some(Rpc::BarrierAck(answer))) => {
                let number = CopyNumber(answer.number);
                state.copy_requests.confirm(from.node, number);
                state.store.hold(state.copy_requests.first_batch());
            }
            Ok(Some(Rpc::Replicas(request))) => {
                let CopyAnswers { queue, bytes } = &mut state.copy_answers;
                if queue.len() < RETAINED_UNSYNCED_MAX && *bytes < RETAINED_UNSYNCED_BYTES_MAX {
                    *bytes += frame.len();
                    queue.push_back(Answer {
                        to: Some(from),
                        number: CopyNumber(request.number),
                        bytes: frame.len(),
                        batch: None,
                    });
                    return Ok(request.replicas);
                }
            }
            Ok(_) | Err(_) => return Err(MalformedFrame),
        }
        Ok(Vec::new())
    }

    /// Sends the turn's requests, and holds their batches. Call it before the store gets those.
    pub(super) fn request_copies(&mut self, now: Instant) {
        let Some(state) = self.replicated.as_deref_mut() else {
            return;
        };
        if let Some((map, replicas)) = state.store.map().zip(self.replicas.as_deref()) {
            state.copy_requests.send(
                map,
                state.settings.member,
                replicas,
                now,
                &mut state.channels,
            );
        }
        state.store.hold(state.copy_requests.first_batch());
    }
}
