//! The barrier that keeps a retained message from overtaking the live copies of older values.
//!
//! A replay gets its messages from the topic's owner, and live ones from the publisher's shard, which stores before it routes.
//! So before a replay sends a chunk, each shard answers through its ring of entries, behind all that it has routed, and names
//! the publishers whose retained messages it has still to route. The answer also holds for later chunks with older messages.

use core::time::Duration;
use std::collections::BTreeMap;

use wire_message::{Instant, PublisherId, ShardId};

use crate::clients::Clients;
use crate::engine::Engine;
use crate::interface::{Outputs, RequestId, RingMessage, Unrouted};
use crate::key::{ConnectionKey, SessionKey};
use crate::routing::Request;

/// How long replays wait for a publisher. Full: they go on, so that one that is blocked does not stop other clients.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// What a shard knows of the retained messages that are stored, but not yet routed.
#[derive(Debug)]
pub(crate) struct RetainedBarrier {
    /// By shard: the retained messages that it received before this time have arrived here, if they were routed here.
    routed_until: Vec<Instant>,
    /// When each connection last stored several retained messages at once. Those that have routed them are removed lazily.
    batches: BTreeMap<ConnectionKey, Instant>,
    /// The number of `batches` at which that happens, which is twice what remained the last time.
    prune_at: usize,
}

impl RetainedBarrier {
    pub(crate) fn new(shards: usize) -> Self {
        Self {
            routed_until: vec![Instant::ZERO; shards],
            batches: BTreeMap::new(),
            prune_at: 0,
        }
    }

    /// Records that a connection is about to store several retained messages before it routes the first.
    pub(crate) fn begin_batch(&mut self, key: ConnectionKey, clients: &Clients, now: Instant) {
        if self.batches.len() >= self.prune_at {
            self.prune(clients);
        }
        self.batches.insert(key, now);
    }

    fn prune(&mut self, clients: &Clients) {
        self.batches.retain(|key, _| {
            let pending = clients.pending(*key);
            pending.is_some_and(|it| it.retained.is_batch())
        });
        self.prune_at = 2 * (self.batches.len() + 1);
    }

    /// The publisher and time of each batch that is not routed completely.
    fn unrouted(&mut self, clients: &Clients) -> impl Iterator<Item = (PublisherId, Instant)> {
        self.prune(clients);
        self.batches.iter().filter_map(|(key, since)| {
            let session = clients.connections.get(*key)?.session?;
            Some((clients.sessions.get(session)?.publisher, *since))
        })
    }
}

impl Engine {
    /// Asks the shards that may still owe live messages from before the chunk of a session's replay.
    pub(super) fn begin_retained_barrier(
        &mut self,
        key: SessionKey,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<()> {
        let replay = self.clients.sessions.front_replay(key)?;
        let latest = replay.chunk.iter().map(|it| it.received_at()).max()?;
        for shard in replay.unpassed.iter() {
            if latest < self.retained_barrier.routed_until[shard.index()] {
                replay.unpassed.remove(shard);
                continue;
            }
            replay.barriers += 1;
            if shard != self.info.shard {
                let id = self.rings.register(Request::Retained(key));
                self.rings
                    .push(shard, RingMessage::RetainedBarrier(id), out);
            }
        }
        if replay.unpassed.contains(self.info.shard) {
            let unrouted = self.unrouted_retained(now);
            self.pass_retained_barrier(key, self.info.shard, &unrouted, now);
        }
        Some(())
    }

    /// Answers another shard's barrier.
    pub(crate) fn answer_retained_barrier(
        &mut self,
        from: ShardId,
        id: RequestId,
        now: Instant,
        out: &mut Outputs,
    ) {
        let unrouted = Box::new(self.unrouted_retained(now));
        self.rings
            .push(from, RingMessage::RetainedBarrierPassed(id, unrouted), out);
    }

    /// Handles that answer.
    pub(crate) fn end_retained_barrier(
        &mut self,
        (from, id): (ShardId, RequestId),
        unrouted: &Unrouted,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Request::Retained(key) = self.rings.requests_mut().take(id) else {
            unreachable!("only replays send this barrier");
        };
        self.pass_retained_barrier(key, from, unrouted, now);
        self.replay_handler().end_if_finished(key);
        self.pump(key, now, out);
    }

    fn pass_retained_barrier(
        &mut self,
        key: SessionKey,
        from: ShardId,
        unrouted: &Unrouted,
        now: Instant,
    ) {
        let since = unrouted.publishers.values().copied();
        self.retained_barrier.routed_until[from.index()] = since.fold(unrouted.at, Instant::min);
        if let Some(replay) = self.clients.sessions.front_replay(key) {
            replay.pass_barrier(from, unrouted, now);
        }
    }

    fn unrouted_retained(&mut self, now: Instant) -> Unrouted {
        let batches = self.retained_barrier.unrouted(&self.clients);
        let mut publishers = BTreeMap::new();
        let all = batches.chain(self.internal.unrouted_retained());
        for (publisher, since) in all.filter(|(_, since)| now.since(*since) < WAIT_MAX) {
            let earliest = publishers.entry(publisher).or_insert(since);
            *earliest = since.min(*earliest);
        }
        Unrouted {
            at: now,
            publishers,
        }
    }
}
