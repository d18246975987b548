//! The cluster-wide connection count, from which each shard derives its part of this node's surplus.

use core::time::Duration;
use std::collections::BTreeSet;

use cluster_link::link::{Count, CountReply, Rpc};
use wire_message::Instant;

use super::{RETRY_INTERVAL, Stage};
use crate::engine::Engine;
use crate::interface::{Address, Outputs};

/// How long to wait for replies. Without all of them this node's share is unknown, and rebalancing ends.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The sums of the replies received so far.
#[derive(Debug)]
pub(super) struct ConnectionCount {
    number: u64,
    since: Instant,
    /// Shards that have not replied.
    missing: BTreeSet<Address>,
    asked_at: Instant,
    /// Connections on this node.
    here: u64,
    /// Connections on other nodes that accept clients.
    there: u64,
}

impl Engine {
    /// Requests the counts of all shards of this node, and of the nodes that accept clients.
    pub(super) fn begin_count(&mut self, now: Instant, out: &mut Outputs) {
        let connection_count = ConnectionCount {
            number: now.as_nanos(),
            since: now,
            missing: self.count_peers(),
            asked_at: now,
            here: self.accepted_connections(),
            there: 0,
        };
        if let Some(progress) = self.evacuation_progress() {
            progress.stage = Stage::Counting(connection_count);
        }
        self.ask_counts(now, out);
        self.end_count();
    }

    fn evacuation_stage(&mut self) -> Option<&mut Stage> {
        Some(&mut self.evacuation_progress()?.stage)
    }

    fn count_peers(&self) -> BTreeSet<Address> {
        let Some(members) = self.cluster.members.set() else {
            return BTreeSet::new();
        };
        let others = self.cluster.members.others().into_iter();
        let accepts_clients =
            |to: &Address| to.node.is_none_or(|peer| members.accepts_clients(peer));
        others.filter(accepts_clients).collect()
    }

    fn ask_counts(&mut self, now: Instant, out: &mut Outputs) {
        let Some(Stage::Counting(connection_count)) = self.evacuation_stage() else {
            return;
        };
        connection_count.asked_at = now;
        let number = connection_count.number;
        for to in connection_count.missing.clone() {
            self.send_rpc(to, Rpc::Count(Count { number }), now, out);
        }
    }

    /// Repeats unanswered requests, except to nodes that no longer accept clients.
    pub(super) fn count_again(&mut self, now: Instant, out: &mut Outputs) {
        let accepting = self.count_peers();
        let Some(progress) = self.evacuation_progress() else {
            return;
        };
        let Stage::Counting(connection_count) = &mut progress.stage else {
            return;
        };
        connection_count
            .missing
            .retain(|one| accepting.contains(one));
        if !connection_count.missing.is_empty() && now.since(connection_count.since) >= TIMEOUT {
            progress.stage = Stage::Done;
            return;
        }
        if now.since(connection_count.asked_at) >= RETRY_INTERVAL {
            self.ask_counts(now, out);
        }
        self.end_count();
    }

    /// Replies with this shard's connection count.
    pub(crate) fn handle_count(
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
    pub(crate) fn handle_count_reply(&mut self, from: Address, reply: &CountReply) {
        if let Some(Stage::Counting(connection_count)) = self.evacuation_stage()
            && connection_count.number == reply.number
            && connection_count.missing.remove(&from)
        {
            let side = if from.node.is_some() {
                &mut connection_count.there
            } else {
                &mut connection_count.here
            };
            *side = side.saturating_add(reply.connections);
            self.end_count();
        }
    }

    /// Starts evicting this shard's part of the surplus, once all shards have replied.
    fn end_count(&mut self) {
        let mine = self.accepted_connections();
        let Some(members) = self.cluster.members.set() else {
            return;
        };
        let weights = members.weights();
        let Some(progress) = self.cluster.evacuation.as_deref_mut() else {
            return;
        };
        if let Stage::Counting(connection_count) = &progress.stage
            && connection_count.missing.is_empty()
        {
            let surplus = surplus(connection_count.here, connection_count.there, weights);
            progress.stage = match surplus * mine / connection_count.here.max(1) {
                0 => Stage::Done,
                left => Stage::Evicting {
                    next: 0,
                    left,
                    has_sent: false,
                },
            };
        }
    }
}

/// The connections above a node's share. A surplus below 2% is ignored, because the counts fluctuate.
fn surplus(here: u64, there: u64, (own, all): (u64, u64)) -> u64 {
    let share = here.saturating_add(there).saturating_mul(own) / all.max(1);
    let surplus = here.saturating_sub(share);
    if surplus * 50 < share { 0 } else { surplus }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_keeps_its_share() {
        assert_eq!(surplus(1_000, 500, (100, 300)), 500);
        assert_eq!(surplus(500, 1_000, (100, 300)), 0);
        assert_eq!(surplus(1_000, 500, (200, 300)), 0);
        assert_eq!(surplus(1_000, 0, (100, 100)), 0, "it is alone");
        assert_eq!(surplus(509, 991, (100, 300)), 0, "nearly the same");
        assert_eq!(surplus(0, 0, (100, 300)), 0);
    }
}
