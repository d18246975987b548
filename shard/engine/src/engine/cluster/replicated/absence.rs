//! A node that was absent: paused, cut off or excluded while the others went on.
//!
//! Its clients may have repeated their publishes through other nodes by then, and sent later ones. So what it had not
//! acknowledged is void. It closes those connections when it rejoins, and the other nodes store nothing that it sent before.

use core::ops::Range;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use cluster_link::link::{DeliveryTag, Epoch};
use cluster_link::{NodeId, PEERS_MAX, Peer};
use shard_replication::PartitionMap;
use wire_message::Instant;
use wire_mqtt::ReasonCode;

use super::Replicated;
use super::limits::FAILURES_MAX;
use crate::clients::{Clients, Wait};
use crate::engine::Engine;
use crate::engine::cluster::Cluster;
use crate::interface::Outputs;
use crate::key::ConnectionKey;

/// What a shard knows about its own absences, and those of other nodes.
#[derive(Debug, Default)]
pub(super) struct Absence {
    failover_timeout: Duration,
    /// Since when this shard is excluded, or has no channels to a majority of the live nodes.
    isolated_since: Option<Instant>,
    /// The last time at which it was isolated.
    isolated_at: Instant,
    /// The end of the last pause that was long enough for a failover.
    resumed_at: Instant,
    /// The last time at which a majority had been silent for that long.
    silent_at: Instant,
    /// Whether no link has had frames since then.
    awaits_frames: bool,
    /// When a link last had frames, by peer.
    frames_at: Vec<Instant>,
    /// Until when all publishes of older connections wait after it, and not only retained ones.
    holds_all_until: Instant,
    /// From the end of the last pause or cut, until the shard has found its closed connections and rejoined the cluster.
    recovery: Range<Instant>,
    /// The last time at which it was paused, cut off or marked as failed.
    end: Instant,
    /// When its node was first live and in a majority. The start before that is no absence.
    started_at: Option<Instant>,
    /// Whether it knew a node that its map lacks when it last had a majority. Such a node is forgotten once it is unreachable.
    knew_new_node: bool,
    /// The connections whose PUBLISH waits after a pause.
    held: BTreeSet<ConnectionKey>,
    /// The latest epoch in which each node was marked as failed. At [`FAILURES_MAX`], removed nodes are forgotten.
    failures: BTreeMap<NodeId, Epoch>,
}

impl Absence {
    pub(super) fn new(failover_timeout: Duration) -> Self {
        Self {
            failover_timeout,
            frames_at: vec![Instant::ZERO; PEERS_MAX],
            ..Self::default()
        }
    }

    fn recovery_end(&self, start: Instant) -> Instant {
        start + self.failover_timeout * 2
    }

    /// Whether the other nodes may go on after a pause or a cut of this length. They count from the last heartbeat before it.
    pub(super) fn allows_failover(&self, length: Duration) -> bool {
        length >= self.failover_timeout * 3 / 4
    }

    /// For how long no link from a node has had frames.
    pub(super) fn link_silence(&self, peer: Peer, now: Instant) -> Duration {
        now.since(self.frames_at[usize::from(peer.0)])
    }

    /// Records that a majority is silent on its links, and on channels that are still open.
    pub(super) const fn note_silence(&mut self, now: Instant) {
        (self.silent_at, self.awaits_frames) = (now, true);
    }

    /// Whether the map lacks a node that this shard knew when it last had a majority.
    pub(super) const fn has_missed_node(&mut self, has_majority: bool, knows_one: bool) -> bool {
        if has_majority {
            self.knew_new_node = knows_one;
        }
        self.knew_new_node
    }

    /// Records a pause, and returns whether it was as long as the failover timeout.
    fn handle_pause(&mut self, length: Duration, now: Instant) -> bool {
        if self.allows_failover(length) {
            self.resumed_at = now;
        }
        let is_long = length >= self.failover_timeout;
        if is_long {
            self.holds_all_until = now + self.failover_timeout;
            self.recovery = now..self.recovery_end(now);
        }
        is_long
    }

    /// Records whether the other nodes go on without this one. Its recovery lasts until it routes by their partition map.
    pub(super) fn set_cut_off(&mut self, is_cut_off: bool, is_routing: bool, now: Instant) {
        if is_cut_off {
            self.recovery = now..self.recovery_end(now);
        } else if self.is_recovering(now) && !is_routing {
            self.recovery.end = self.recovery_end(now);
        }
    }

    /// Records whether the shard is isolated. Returns true after each failover timeout for which that lasts.
    pub(super) fn set_isolated(&mut self, is_isolated: bool, now: Instant) -> bool {
        if is_isolated || self.is_isolated() {
            self.isolated_at = now;
        }
        let since = is_isolated.then(|| self.isolated_since.unwrap_or(now));
        let is_due = since.is_some_and(|it| now.since(it) >= self.failover_timeout);
        self.isolated_since = if is_due { Some(now) } else { since };
        is_due
    }

    pub(super) const fn set_end(&mut self, now: Instant) {
        self.end = now;
    }

    pub(super) fn has_ended_after(&self, time: Instant) -> bool {
        time < self.end
    }

    /// Whether an absence, or a pause or silence that may have been one, has ended so recently that the links are still resuming.
    fn has_just_ended(&self, now: Instant) -> bool {
        let end = self.end.max(self.resumed_at).max(self.silent_at);
        self.started_at.is_some_and(|it| it < end) && now < self.recovery_end(end)
    }

    pub(super) fn note_live(&mut self, now: Instant) {
        self.started_at.get_or_insert(now);
    }

    pub(super) const fn is_isolated(&self) -> bool {
        self.isolated_since.is_some()
    }

    pub(super) fn is_recovering(&self, now: Instant) -> bool {
        now < self.recovery.end
    }

    /// Whether a connection that is found closed now may have ended during the absence.
    pub(super) fn covers(&self, connected_at: Instant, now: Instant) -> bool {
        connected_at < self.recovery.start && self.is_recovering(now)
    }

    /// Until when a message that may date from `earliest` must wait, so that the shard learns first whether it was absent.
    /// A retained one waits longer, because it would get a new timestamp and replace a later value for good.
    /// It still can if it is read after that wait, or if a rule or the API publishes it only after the pause.
    fn hold_until(&self, earliest: Instant, is_retained: bool, now: Instant) -> Option<Instant> {
        let end = if is_retained {
            self.recovery_end(self.resumed_at)
        } else {
            self.holds_all_until
        };
        (earliest < self.resumed_at && now < end).then_some(end)
    }

    fn is_holding(&self, now: Instant) -> bool {
        self.hold_until(Instant::ZERO, true, now).is_some()
    }

    /// Records which nodes a map has marked as failed.
    pub(super) fn handle_map(&mut self, map: &PartitionMap) {
        if self.failures.len() >= FAILURES_MAX {
            self.failures
                .retain(|node, _| map.registration(*node).is_some());
        }
        self.failures
            .extend(map.failed_nodes().map(|it| (it, map.epoch())));
    }
}

impl Replicated {
    /// Records a pause of this shard, and returns whether publishes may have to wait now.
    pub(crate) fn handle_pause(&mut self, length: Duration, now: Instant) -> bool {
        if self.absence.handle_pause(length, now) {
            self.note_absence(now);
        }
        self.absence.is_holding(now)
    }

    /// Records that a link has frames, and returns whether they are the first after a silence.
    pub(crate) fn end_silence(&mut self, from: Peer, now: Instant) -> bool {
        self.absence.frames_at[usize::from(from.0)] = now;
        core::mem::take(&mut self.absence.awaits_frames)
    }

    /// Whether a pause that was long enough for a failover has ended at `now`.
    pub(crate) fn has_resumed_at(&self, now: Instant) -> bool {
        self.absence.resumed_at == now
    }

    /// Until when a PUBLISH on a connection from `accepted_at` must wait. Records the connection if so.
    pub(crate) fn hold_publish(
        &mut self,
        key: ConnectionKey,
        accepted_at: Instant,
        is_retained: bool,
        now: Instant,
    ) -> Option<Instant> {
        let until = self.absence.hold_until(accepted_at, is_retained, now)?;
        self.absence.held.insert(key);
        Some(until)
    }

    /// Whether a retained message that was read at `received_at` must wait.
    pub(crate) fn holds_retained(&self, received_at: Instant, now: Instant) -> bool {
        self.absence.hold_until(received_at, true, now).is_some()
    }

    pub(crate) fn is_recovering(&self, now: Instant) -> bool {
        self.absence.is_recovering(now)
    }

    /// Whether this shard has been live, and now knows or suspects that it was marked as failed.
    pub(super) fn is_returning(&self, now: Instant) -> bool {
        self.absence.has_just_ended(now) || self.absence.started_at.is_some() && !self.is_live()
    }

    /// Whether it is in service under a map in which its node is live.
    pub(super) fn has_rejoined(&self) -> bool {
        self.is_in_service() && self.is_live()
    }

    fn is_live(&self) -> bool {
        let map = self.store.map();
        !self.is_excluded && map.is_none_or(|it| it.is_live(self.settings.member))
    }

    /// Whether this shard has been absent or isolated at some point after `time`.
    pub(crate) fn was_apart_after(&self, time: Instant) -> bool {
        let absence = &self.absence;
        absence.is_isolated() || time < absence.isolated_at || absence.has_ended_after(time)
    }
}

impl Cluster {
    /// Whether a node has a link to this shard, but is not in its partition map.
    pub(super) fn knows_unregistered_node(&self) -> bool {
        let map = self.replicated.as_ref().and_then(|it| it.store.map());
        let peers = self.members.linked().iter();
        let mut nodes = peers.filter_map(|peer| self.members.node(peer));
        map.is_some_and(|map| nodes.any(|it| map.registration(it).is_none()))
    }

    /// Whether a node sent a transmission before it was last marked as failed. It will send it again unless it is void.
    pub(in crate::engine::cluster) fn is_fenced(&self, from: Peer, tag: DeliveryTag) -> bool {
        let Some(failures) = self.replicated.as_ref().map(|it| &it.absence.failures) else {
            return false;
        };
        !failures.is_empty()
            && tag.transmission.is_some()
            && self
                .members
                .node(from)
                .and_then(|it| failures.get(&it))
                .copied()
                > tag.epochs.last()
    }
}

impl Engine {
    /// Closes the held connections once this node knows that it has been failed, and ends the hold when its time is over.
    pub(super) fn tick_hold(&mut self, now: Instant, out: &mut Outputs) {
        if !self.clients.cluster.is_holding_input() {
            return;
        }
        let state = self.cluster.replication();
        let is_failed = !state.is_live();
        let is_holding = state.absence.is_holding(now);
        self.clients.set_holding_input(is_holding);
        if is_failed || !is_holding {
            let mut held = core::mem::take(&mut state.absence.held);
            held.retain(|key| is_failed && self.clients.is_parked_for_cluster(*key));
            self.close_publishers(held, now, out);
        }
    }

    /// Drops the publishes that this shard has not acknowledged during its absence. Returns the connections that have sent
    /// one, or have one parked.
    pub(super) fn void_unacknowledged(&mut self) -> Vec<ConnectionKey> {
        let (state, clients) = (self.cluster.replication(), &self.clients);
        let parked = state.absence.held.iter().chain(clients.store.parked());
        let mut publishers = state.producer.take_unacknowledged();
        publishers.extend(parked.filter(|it| clients.is_parked_for_cluster(**it)));
        publishers.extend(self.internal.void_rule_outputs(clients));
        // What they publish from now on is new.
        state.absence.holds_all_until = Instant::ZERO;
        publishers
    }

    pub(in crate::engine::cluster) fn close_publishers(
        &mut self,
        keys: impl IntoIterator<Item = ConnectionKey>,
        now: Instant,
        out: &mut Outputs,
    ) {
        for key in keys {
            if self.clients.is_connected(key) {
                self.disconnect(key, ReasonCode::UseAnotherServer, now, out);
            }
        }
    }
}

impl Clients {
    /// Whether a packet of the connection waits for the end of a hold, or for a leader to store it.
    fn is_parked_for_cluster(&self, key: ConnectionKey) -> bool {
        let wait = self.pending(key).and_then(|it| it.waiting);
        matches!(wait, Some(Wait::Recovery(_) | Wait::Store))
    }
}
