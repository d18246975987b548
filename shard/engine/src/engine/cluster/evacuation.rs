//! Evacuation of connections: a node refuses new clients and disconnects those that it accepted, within a rate limit.
//! It evicts all of them, or only those above its share (`connection_count.rs`).
//!
//! Connections that other nodes proxy to this one are unaffected. Their sessions leave with their partitions.

mod connection_count;

use core::time::Duration;
use std::sync::Arc;

use cluster_link::link::{Count, CountReply, Rpc};
use wire_message::Instant;
use wire_mqtt::ReasonCode;

use self::connection_count::ConnectionCount;
use super::rpc::RpcSender;
use crate::engine::Engine;
use crate::interface::{Address, Evacuation, Outputs};
use crate::key::ConnectionKey;
use crate::limits::{EVACUATION_SCAN_MAX, EVACUATIONS_PER_TICK_MAX};

/// Time for evicted clients to reconnect elsewhere before connections are counted again.
const RECOUNT_DELAY: Duration = Duration::from_secs(10);

/// Interval at which unanswered requests are repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Pause between scans of all connections.
const SCAN_PAUSE: Duration = Duration::from_secs(1);

/// The evacuation state of a shard.
#[derive(Debug)]
pub(super) struct Evacuator {
    settings: Arc<Evacuation>,
    stage: Stage,
    ticked_at: Instant,
}

#[derive(Debug)]
enum Stage {
    /// Collecting the connection counts of the other shards.
    Counting(ConnectionCount),
    /// Scanning from index `next`. Up to `left` more connections may be evicted; `has_evicted` is whether
    /// this scan has evicted any.
    Evicting {
        next: u32,
        left: u64,
        has_evicted: bool,
    },
    /// This node is within its share, or has no more connections that can move.
    Done,
    /// Waiting until this time to start the next scan.
    Paused(Instant),
}

impl Engine {
    /// Starts evacuating this node. Call it on every shard. Does nothing on a standalone broker.
    pub fn evacuate(&mut self, settings: Arc<Evacuation>, now: Instant) {
        if !self.cluster.members.is_joined() {
            return;
        }
        self.clients
            .cluster
            .set_evacuation(Some(Arc::clone(&settings)));
        self.cluster.evacuation = Some(Box::new(Evacuator {
            settings,
            stage: Stage::Paused(now),
            ticked_at: now,
        }));
    }

    /// Cancels [`Self::evacuate`] and admits clients again.
    pub fn cancel_evacuation(&mut self) {
        self.clients.cluster.set_evacuation(None);
        self.cluster.evacuation = None;
    }

    /// Estimates the connections left to evict. Returns 0 when done, and `None` if there is no evacuation.
    #[must_use]
    pub fn evacuation_remaining(&self) -> Option<u64> {
        let progress = self.cluster.evacuation.as_deref()?;
        if progress.settings.is_whole {
            return Some(self.accepted_connections());
        }
        Some(match progress.stage {
            Stage::Counting(_) | Stage::Paused(_) => 1,
            Stage::Evicting { left, .. } => left.max(1),
            Stage::Done => 0,
        })
    }

    /// Advances the evacuation within its rate limit.
    pub(super) fn tick_evacuation(&mut self, now: Instant, out: &mut Outputs) {
        let random = self.rng.next();
        let (shards, own) = (self.info.shards, self.accepted_connections());
        let Some(progress) = &mut self.cluster.evacuation else {
            return;
        };
        let due = progress.due(shards, random, now);
        let is_whole = progress.settings.is_whole;
        match progress.stage {
            Stage::Evicting {
                next,
                left,
                has_evicted,
            } => {
                let stage = self.evict_batch((next, has_evicted), left, due, now, out);
                if let Some(progress) = &mut self.cluster.evacuation {
                    progress.stage = stage;
                }
            }
            Stage::Done => {}
            Stage::Paused(until) if now < until => {}
            Stage::Paused(_) if is_whole => {
                progress.stage = Stage::Evicting {
                    next: 0,
                    left: u64::MAX,
                    has_evicted: false,
                };
            }
            Stage::Counting(_) | Stage::Paused(_) => {
                let members = &self.cluster.members;
                let sender = &mut RpcSender::new(members, &mut self.rings);
                progress.advance_count(own, members, sender, now, out);
            }
        }
    }

    /// Evicts up to `due` connections and returns the next stage.
    fn evict_batch(
        &mut self,
        (mut next, mut has_evicted): (u32, bool),
        mut left: u64,
        due: u64,
        now: Instant,
        out: &mut Outputs,
    ) -> Stage {
        let is_whole = left > u64::MAX / 2;
        let mut due = due.min(left);
        for _ in 0..EVACUATION_SCAN_MAX {
            if left > 0 && due == 0 {
                break;
            }
            let key = self.clients.connections.key_from(next);
            let Some(key) = key.filter(|_| left > 0) else {
                if !is_whole && !has_evicted {
                    // No connection can be evicted.
                    return Stage::Done;
                }
                let pause = if is_whole { SCAN_PAUSE } else { RECOUNT_DELAY };
                return Stage::Paused(now + pause);
            };
            next = key.index() + 1;
            if self.evict_connection(key, now, out) {
                due -= 1;
                left -= 1;
                has_evicted = true;
            }
        }
        Stage::Evicting {
            next,
            left,
            has_evicted,
        }
    }

    /// Disconnects a client that this node accepted. Returns false for any other connection.
    fn evict_connection(&mut self, key: ConnectionKey, now: Instant, out: &mut Outputs) -> bool {
        let settings = self.clients.cluster.evacuation();
        let reason = settings.map_or(ReasonCode::UseAnotherServer, |settings| settings.reason);
        if self.cluster.is_proxied(key) {
            self.end_proxied(key, reason, now, out);
        } else if !self.cluster.is_tunneled(key) && self.clients.session_of(key).is_some() {
            self.disconnect(key, reason, now, out);
        } else {
            return false;
        }
        self.clients.counters.client_sent_away += 1;
        true
    }

    /// Replies with this shard's connection count.
    pub(super) fn handle_count(
        &mut self,
        from: Address,
        count: &Count,
        now: Instant,
        out: &mut Outputs,
    ) {
        let reply = CountReply {
            number: count.number,
            connections: self.accepted_connections(),
        };
        self.send_rpc(from, Rpc::CountReply(reply), now, out);
    }

    /// Adds another shard's count.
    pub(super) fn handle_count_reply(&mut self, from: Address, reply: &CountReply) {
        let own = self.accepted_connections();
        if let Some(progress) = &mut self.cluster.evacuation {
            progress.add_count(from, reply, own, &self.cluster.members);
        }
    }
}

impl Evacuator {
    /// How many connections this shard may evict in this tick. Random rounding keeps shards from
    /// sending their clients to other nodes in lockstep.
    fn due(&mut self, shards: usize, random: u64, now: Instant) -> u64 {
        let passed = now.since(self.ticked_at).min(SCAN_PAUSE);
        self.ticked_at = now;
        let passed_us = u64::from(passed.subsec_micros()) + 1_000_000 * passed.as_secs();
        let (due, of) = (
            u64::from(self.settings.rate) * passed_us,
            1_000_000 * shards as u64,
        );
        let due = due / of + u64::from(random % of < due % of);
        due.min(EVACUATIONS_PER_TICK_MAX)
    }
}
