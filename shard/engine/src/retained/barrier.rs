//! The barrier that keeps a retained message from overtaking the live copies of older values.
//!
//! A replay gets its messages from the topic's owner, and live ones from the publisher's shard, which stores before it routes.
//! So before a replay sends a chunk, each shard answers through its ring of entries, behind all that it has routed, and names
//! the publishers whose retained messages it has still to route. The answer also holds for later chunks with older messages.

use core::time::Duration;
use std::collections::BTreeMap;

use wire_message::{Instant, PublisherId, ShardId};

use super::ReplayHandler;
use crate::clients::{Connections, Sessions};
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
    pub(crate) fn begin_batch(
        &mut self,
        key: ConnectionKey,
        connections: &Connections,
        now: Instant,
    ) {
        if self.batches.len() >= self.prune_at {
            self.prune(connections);
        }
        self.batches.insert(key, now);
    }

    /// The publishers whose retained messages this shard has still to route: those of batches, and the `internal` ones.
    pub(crate) fn unrouted(
        &mut self,
        connections: &Connections,
        sessions: &Sessions,
        internal: impl Iterator<Item = (PublisherId, Instant)>,
        now: Instant,
    ) -> Unrouted {
        self.prune(connections);
        let batches = self.batches.iter().filter_map(|(key, since)| {
            let session = connections.get(*key)?.session?;
            Some((sessions.get(session)?.publisher, *since))
        });
        let mut publishers = BTreeMap::new();
        let all = batches.chain(internal);
        for (publisher, since) in all.filter(|(_, since)| now.since(*since) < WAIT_MAX) {
            let earliest = publishers.entry(publisher).or_insert(since);
            *earliest = since.min(*earliest);
        }
        Unrouted {
            at: now,
            publishers,
        }
    }

    fn prune(&mut self, connections: &Connections) {
        self.batches.retain(|key, _| {
            let pending = connections.get(*key).and_then(|it| it.pending.as_deref());
            pending.is_some_and(|it| it.retained.is_batch())
        });
        self.prune_at = 2 * (self.batches.len() + 1);
    }
}

impl ReplayHandler<'_> {
    /// Asks the other shards that may still owe live messages from before a replay's chunk. Returns whether this one must answer too.
    pub(super) fn begin_barrier(&mut self, key: SessionKey, out: &mut Outputs) -> bool {
        let Some(replay) = self.sessions.front_replay(key) else {
            return false;
        };
        let latest = replay.chunk.iter().map(|it| it.received_at()).max();
        let latest = latest.expect("only a chunk with messages waits at the barrier");
        for shard in replay.unpassed.iter() {
            if latest < self.barrier.routed_until[shard.index()] {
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
        replay.unpassed.contains(self.info.shard)
    }

    /// Takes another shard's answer, and returns the session whose replay may go on.
    pub(crate) fn handle_passed(
        &mut self,
        (from, id): (ShardId, RequestId),
        unrouted: &Unrouted,
    ) -> SessionKey {
        let Request::Retained(key) = self.rings.requests_mut().take(id) else {
            unreachable!("only replays send this barrier");
        };
        self.pass_barrier(key, from, unrouted, self.now);
        self.end_if_finished(key);
        key
    }

    /// Takes the answer of any shard.
    pub(crate) fn pass_barrier(
        &mut self,
        key: SessionKey,
        from: ShardId,
        unrouted: &Unrouted,
        now: Instant,
    ) {
        let since = unrouted.publishers.values().copied();
        self.barrier.routed_until[from.index()] = since.fold(unrouted.at, Instant::min);
        if let Some(replay) = self.sessions.front_replay(key) {
            replay.pass_barrier(from, unrouted, now);
        }
    }
}
