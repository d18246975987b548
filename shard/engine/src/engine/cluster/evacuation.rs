//! Node evacuation: a node hands its clients and their sessions to the others. Either all, so that it can
//! be removed from the cluster, or as many as it has above its share (`session_count.rs`).
//!
//! Connected clients are disconnected, and new ones refused. An offline session is offered to the
//! coordinator of its client id, which fetches it (`offers.rs`). Delayed messages go along (`delayed.rs`).
//!
//! A shard scans its sessions repeatedly until none is left, a few at a time and within a rate limit.

mod delayed;
mod offers;
mod session_count;

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_link::link::{Letter, Offer};
use wire_message::Instant;
use wire_mqtt::ReasonCode;

use self::delayed::{DelayedExport, DelayedImport};
use self::session_count::SessionCount;
use crate::engine::Engine;
use crate::interface::{Evacuation, Outputs};
use crate::key::SessionKey;
use crate::limits::{EVACUATION_SCAN_MAX, EVACUATIONS_PER_TICK_MAX, OFFERS_MAX};

/// Delay before a just-disconnected session is offered. It migrates anyway if its client reconnects
/// elsewhere.
const OFFER_DELAY: Duration = Duration::from_secs(5);

/// Interval at which unanswered offers and requests are repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Pause between scans of all sessions.
const SCAN_PAUSE: Duration = Duration::from_secs(1);

/// The evacuation of this node, and the delayed messages that evacuations move.
#[derive(Debug, Default)]
pub(super) struct Evacuator {
    /// `Some`: this node is being evacuated.
    progress: Option<Box<EvacuationProgress>>,
    export: DelayedExport,
    import: DelayedImport,
}

impl Evacuator {
    pub(super) fn is_busy(&self) -> bool {
        self.progress.is_some() || self.export.is_busy() || self.import.is_busy()
    }

    /// The session of a client has left.
    pub(super) fn note_left(&mut self, client: u64) {
        if let Some(progress) = &mut self.progress {
            progress.offered.remove(&client);
        }
    }
}

/// How far the evacuation of a shard has come.
#[derive(Debug)]
struct EvacuationProgress {
    terms: Arc<Evacuation>,
    stage: Stage,
    ticked_at: Instant,
    /// Clients whose sessions were offered, and when.
    offered: BTreeMap<u64, Instant>,
}

#[derive(Debug)]
enum Stage {
    /// Collecting the session counts of the other nodes.
    Counting(SessionCount),
    /// Scanning from index `next`. Up to `left` more sessions may be evicted; `has_sent` is whether
    /// this scan has evicted any.
    Leaving {
        next: u32,
        left: u64,
        has_sent: bool,
    },
    /// This node is within its share, or has no more sessions that can move.
    Over,
    /// Waiting until this time to start the next scan.
    Resting(Instant),
}

impl Engine {
    /// Starts evacuating this node. Call it on every shard. Does nothing on a standalone broker.
    pub fn evacuate(&mut self, terms: Arc<Evacuation>, now: Instant) {
        if !self.cluster.members.is_joined() {
            return;
        }
        self.clients
            .cluster
            .set_evacuation(Some(Arc::clone(&terms)));
        self.cluster.evacuation.progress = Some(Box::new(EvacuationProgress {
            terms,
            stage: Stage::Resting(now),
            ticked_at: now,
            offered: BTreeMap::new(),
        }));
        self.tick_soon(now);
    }

    /// Cancels [`Self::evacuate`] and admits clients again. Migrations in progress complete.
    pub fn cancel_evacuation(&mut self) {
        self.clients.cluster.set_evacuation(None);
        self.cluster.evacuation.progress = None;
    }

    /// Estimates the remaining evacuation work: sessions, delayed messages and relay obligations.
    /// Returns 0 when done, and `None` if there is no evacuation.
    #[must_use]
    pub fn evacuation_remaining(&self) -> Option<u64> {
        let progress = self.cluster.evacuation.progress.as_deref()?;
        if progress.terms.is_whole {
            let left = self.clients.sessions.len() + self.delayed.len();
            return Some((left + self.cluster.migrations.relay_count()) as u64);
        }
        Some(match progress.stage {
            Stage::Counting(_) | Stage::Resting(_) => 1,
            Stage::Leaving { left, .. } => left.max(1),
            Stage::Over => 0,
        })
    }

    fn evacuation_progress(&mut self) -> Option<&mut EvacuationProgress> {
        self.cluster.evacuation.progress.as_deref_mut()
    }

    /// Advances the evacuation within its rate limit.
    pub(super) fn tick_evacuation(&mut self, now: Instant, out: &mut Outputs) {
        let random = self.rng.next();
        let shards = self.info.shards;
        let Some(progress) = self.evacuation_progress() else {
            return;
        };
        let due = progress.due(shards, random, now);
        let is_whole = progress.terms.is_whole;
        match progress.stage {
            Stage::Counting(_) => self.count_again(now, out),
            Stage::Leaving {
                next,
                left,
                has_sent,
            } => {
                let stage = self.evict_batch((next, has_sent), left, due, now, out);
                if let Some(progress) = self.evacuation_progress() {
                    progress.stage = stage;
                }
            }
            Stage::Over => {}
            Stage::Resting(until) if now < until => {}
            Stage::Resting(_) if is_whole => {
                progress.stage = Stage::Leaving {
                    next: 0,
                    left: u64::MAX,
                    has_sent: false,
                };
            }
            Stage::Resting(_) => self.begin_count(now, out),
        }
    }

    /// Evicts up to `due` sessions and returns the next stage.
    fn evict_batch(
        &mut self,
        (mut next, mut has_sent): (u32, bool),
        mut left: u64,
        due: u64,
        now: Instant,
        out: &mut Outputs,
    ) -> Stage {
        let is_whole = left > u64::MAX / 2;
        let mut due = due.min(left);
        for _ in 0..EVACUATION_SCAN_MAX {
            let has_room = self
                .evacuation_progress()
                .is_some_and(|it| it.offered.len() < OFFERS_MAX);
            if left > 0 && (due == 0 || !has_room) {
                break;
            }
            let key = self.clients.sessions.key_from(next);
            let Some(key) = key.filter(|_| left > 0) else {
                if !is_whole && !has_sent {
                    // The remaining sessions belong here, so clients can be admitted again.
                    return Stage::Over;
                }
                // Give evicted clients time to reconnect elsewhere and migrate their sessions.
                let rest = if is_whole {
                    SCAN_PAUSE
                } else {
                    2 * OFFER_DELAY
                };
                return Stage::Resting(now + rest);
            };
            next = key.index() + 1;
            if self.evict_session(key, now, out) {
                due -= 1;
                left -= 1;
                has_sent = true;
            }
        }
        Stage::Leaving {
            next,
            left,
            has_sent,
        }
    }

    /// Disconnects a client or offers its offline session. Returns false if it cannot move yet.
    fn evict_session(&mut self, key: SessionKey, now: Instant, out: &mut Outputs) -> bool {
        let Some(session) = self.clients.sessions.get(key) else {
            return false;
        };
        if let Some(connection) = session.connection {
            let reason = self.clients.cluster.evacuation().map(|terms| terms.reason);
            let reason = reason.unwrap_or(ReasonCode::UseAnotherServer);
            self.clients.counters.client_sent_away += 1;
            self.disconnect(connection, reason, now, out);
            return true;
        }
        if now.since(session.detached_at) < OFFER_DELAY {
            return false;
        }
        let id = session.client.clone();
        let client = self.clients.hash_of(id.as_str());
        let epoch = self.clients.cluster.epoch(key);
        // A node keeps the sessions whose client IDs it coordinates.
        let to = self.cluster.members.coordinator_of(client);
        let to = to.filter(|to| to.node.is_some() && !self.cluster.migrations.is_incoming(client));
        let Some((to, progress)) = to.zip(self.evacuation_progress()) else {
            return false;
        };
        if progress.offered.contains_key(&client) {
            return false;
        }
        progress.offered.insert(client, now);
        let offer = Offer {
            client: id.as_str().into(),
            epoch,
        };
        self.send_rpc(to, Letter::Offer(offer), now, out);
        true
    }
}

impl EvacuationProgress {
    /// How many sessions this shard may evict in this tick. Random rounding keeps shards from
    /// sending their clients to other nodes in lockstep.
    fn due(&mut self, shards: usize, random: u64, now: Instant) -> u64 {
        self.offered.retain(|_, at| now.since(*at) < RETRY_INTERVAL);
        let passed = now.since(self.ticked_at).min(SCAN_PAUSE);
        self.ticked_at = now;
        let passed_us = u64::from(passed.subsec_micros()) + 1_000_000 * passed.as_secs();
        let (due, of) = (
            u64::from(self.terms.rate) * passed_us,
            1_000_000 * shards as u64,
        );
        let due = due / of + u64::from(random % of < due % of);
        due.min(EVACUATIONS_PER_TICK_MAX)
    }
}
