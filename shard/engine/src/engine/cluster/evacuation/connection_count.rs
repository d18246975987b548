//! The cluster-wide connection count, from which each shard derives its part of this node's surplus.

use core::time::Duration;
use std::collections::BTreeSet;

use cluster_link::link::{Count, CountReply, Rpc};
use wire_message::Instant;

use super::{Evacuator, RETRY_INTERVAL, Stage};
use crate::engine::cluster::members::Members;
use crate::engine::cluster::rpc::RpcSender;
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
    requested_at: Instant,
    /// Connections on this node.
    local: u64,
    /// Connections on other nodes that accept clients.
    remote: u64,
}

impl Evacuator {
    /// Starts a count, or repeats the unanswered requests of the running one. `own` is this shard's connection count.
    pub(super) fn advance_count(
        &mut self,
        own: u64,
        members: &Members,
        sender: &mut RpcSender<'_>,
        now: Instant,
        out: &mut Outputs,
    ) {
        let participants = participants(members);
        if let Stage::Counting(count) = &mut self.stage {
            count.missing.retain(|one| participants.contains(one));
            if !count.missing.is_empty() && now.since(count.since) >= TIMEOUT {
                self.stage = Stage::Done;
                return;
            }
            if now.since(count.requested_at) >= RETRY_INTERVAL {
                count.requested_at = now;
                count.send_requests(sender, out);
            }
        } else {
            let count = ConnectionCount {
                number: now.as_nanos(),
                since: now,
                missing: participants,
                requested_at: now,
                local: own,
                remote: 0,
            };
            count.send_requests(sender, out);
            self.stage = Stage::Counting(count);
        }
        self.finish_count(own, members);
    }

    /// Adds another shard's count.
    pub(super) fn add_count(
        &mut self,
        from: Address,
        reply: &CountReply,
        own: u64,
        members: &Members,
    ) {
        if let Stage::Counting(count) = &mut self.stage
            && count.number == reply.number
            && count.missing.remove(&from)
        {
            let sum = if from.node.is_some() {
                &mut count.remote
            } else {
                &mut count.local
            };
            *sum = sum.saturating_add(reply.connections);
            self.finish_count(own, members);
        }
    }

    /// Starts evicting this shard's part of the surplus, once all shards have replied.
    fn finish_count(&mut self, own: u64, members: &Members) {
        if let Some(set) = members.set()
            && let Stage::Counting(count) = &self.stage
            && count.missing.is_empty()
        {
            let surplus = surplus(count.local, count.remote, set.weights());
            self.stage = match surplus * own / count.local.max(1) {
                0 => Stage::Done,
                left => Stage::Evicting {
                    next: 0,
                    left,
                    has_evicted: false,
                },
            };
        }
    }
}

impl ConnectionCount {
    fn send_requests(&self, sender: &mut RpcSender<'_>, out: &mut Outputs) {
        let number = self.number;
        for to in &self.missing {
            sender.send(*to, Rpc::Count(Count { number }), out);
        }
    }
}

/// The other shards of this node, and those of the nodes that accept clients.
fn participants(members: &Members) -> BTreeSet<Address> {
    let Some(set) = members.set() else {
        return BTreeSet::new();
    };
    let accepts_clients = |to: &Address| to.node.is_none_or(|peer| set.accepts_clients(peer));
    members
        .others()
        .into_iter()
        .filter(accepts_clients)
        .collect()
}

/// The connections above a node's share. A surplus below 2% is ignored, because the counts fluctuate.
fn surplus(local: u64, remote: u64, (own, all): (u64, u64)) -> u64 {
    let share = local.saturating_add(remote).saturating_mul(own) / all.max(1);
    let surplus = local.saturating_sub(share);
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
