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
use crate::limits::{DEPARTURE_LOOKS_MAX, DEPARTURES_PER_TICK_MAX, OFFERS_MAX};

/// How long a session stays that has just lost its client: it goes along when the client connects elsewhere.
const SETTLE: Duration = Duration::from_secs(5);

/// When a session is offered again that is still here.
const AGAIN: Duration = Duration::from_secs(2);

/// Time between two looks through all sessions.
const REST: Duration = Duration::from_secs(1);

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
    /// The others are asked how many sessions they have.
    Counting(SessionCount),
    /// Sessions are looked at from this index on, and so many more may leave. Whether any had to, since the first one.
    Leaving {
        next: u32,
        left: u64,
        has_sent: bool,
    },
    /// This node has no more than its share, or nobody else who could leave.
    Over,
    /// All sessions were looked at; again from this time on.
    Resting(Instant),
}

impl Engine {
    /// Has this node give its clients away; to be called on all shards. Without a cluster nothing happens.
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

    /// Ends what [`Self::evacuate`] began: clients may come again. What is on its way arrives.
    pub fn stay(&mut self) {
        self.clients.cluster.set_evacuation(None);
        self.cluster.evacuation.progress = None;
    }

    /// Sessions and delayed messages that are still to leave this shard, as far as that is known, and nodes that may still send
    /// something for those that have; 0: it is done. `None`: nobody has to leave.
    #[must_use]
    pub fn departing(&self) -> Option<u64> {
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

    /// Has the next ones leave, as many as may since the last call.
    pub(super) fn tick_evacuation(&mut self, now: Instant, out: &mut Outputs) {
        let chance = self.rng.next();
        let shards = self.info.shards;
        let Some(progress) = self.evacuation_progress() else {
            return;
        };
        let due = progress.due(shards, chance, now);
        let is_whole = progress.terms.is_whole;
        match progress.stage {
            Stage::Counting(_) => self.count_again(now, out),
            Stage::Leaving {
                next,
                left,
                has_sent,
            } => {
                let stage = self.send_more((next, has_sent), left, due, now, out);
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

    /// Has up to `due` sessions leave; how far that got.
    fn send_more(
        &mut self,
        (mut next, mut has_sent): (u32, bool),
        mut left: u64,
        due: u64,
        now: Instant,
        out: &mut Outputs,
    ) -> Stage {
        let is_whole = left > u64::MAX / 2;
        let mut due = due.min(left);
        for _ in 0..DEPARTURE_LOOKS_MAX {
            let has_room = self
                .evacuation_progress()
                .is_some_and(|it| it.offered.len() < OFFERS_MAX);
            if left > 0 && (due == 0 || !has_room) {
                break;
            }
            let key = self.clients.sessions.key_from(next);
            let Some(key) = key.filter(|_| left > 0) else {
                if !is_whole && !has_sent {
                    // What is left are sessions that belong here: clients need not be turned away any longer.
                    return Stage::Over;
                }
                // Who was told to go needs time to come to another node, with its session.
                let rest = if is_whole { REST } else { 2 * SETTLE };
                return Stage::Resting(now + rest);
            };
            next = key.index() + 1;
            if self.send_off(key, now, out) {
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

    /// Tells a client to go, or offers the session of one that is away; false if it has to stay for now.
    fn send_off(&mut self, key: SessionKey, now: Instant, out: &mut Outputs) -> bool {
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
        if now.since(session.detached_at) < SETTLE {
            return false;
        }
        let id = session.client.clone();
        let client = self.clients.hash_of(id.as_str());
        let epoch = self.clients.cluster.epoch(key);
        // Of its own clients' ids a node keeps the share that it is the coordinator of.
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
    /// How many sessions of a shard may leave now. Which tick a session falls on is left to chance, so that neither
    /// shards nor the clients of one tick come to other nodes in step.
    fn due(&mut self, shards: usize, chance: u64, now: Instant) -> u64 {
        self.offered.retain(|_, at| now.since(*at) < AGAIN);
        let passed = now.since(self.ticked_at).min(REST);
        self.ticked_at = now;
        let passed_us = u64::from(passed.subsec_micros()) + 1_000_000 * passed.as_secs();
        let (due, of) = (
            u64::from(self.terms.rate) * passed_us,
            1_000_000 * shards as u64,
        );
        let due = due / of + u64::from(chance % of < due % of);
        due.min(DEPARTURES_PER_TICK_MAX)
    }
}
