//! The cluster-wide session count, from which each shard derives its part of this node's surplus.

use core::time::Duration;
use std::collections::BTreeSet;

use cluster_link::link::{Count, CountReply, Rpc};
use wire_message::Instant;

use super::{RETRY_INTERVAL, Stage};
use crate::engine::Engine;
use crate::interface::{Address, Outputs};

/// How long answers are awaited. Nodes of earlier versions give none, and then nobody knows what this node's share is.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Sessions by the answers that have come.
#[derive(Debug)]
pub(super) struct ConnectionCount {
    number: u64,
    since: Instant,
    /// Who has not answered.
    missing: BTreeSet<Address>,
    asked_at: Instant,
    /// On this node.
    here: u64,
    /// On others that take clients.
    there: u64,
}

impl Engine {
    /// Begins to ask all shards of nodes that take clients, and those of this one.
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

    /// Asks again where no answer came, and no longer where none will.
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

    /// Another shard asks how many sessions there are.
    pub(crate) fn handle_count(
        &mut self,
        from: Address,
        count: &Count,
        now: Instant,
        out: &mut Outputs,
    ) {
        let counted = CountReply {
            number: count.number,
            sessions: self.accepted_connections(),
        };
        self.send_rpc(from, Rpc::CountReply(counted), now, out);
    }

    /// Another shard has answered.
    pub(crate) fn handle_counted(&mut self, from: Address, counted: &CountReply) {
        if let Some(Stage::Counting(connection_count)) = self.evacuation_stage()
            && connection_count.number == counted.number
            && connection_count.missing.remove(&from)
        {
            let side = if from.node.is_some() {
                &mut connection_count.there
            } else {
                &mut connection_count.here
            };
            *side = side.saturating_add(counted.sessions);
            self.end_count();
        }
    }

    /// Has as many sessions leave as this shard has of the surplus, if all have answered.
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

/// Sessions that a node has above its share of all. A fiftieth more or less is none: clients come and go all the time.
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
