//! Simulated cluster nodes and their interest.

use cluster_link::Peer;
use cluster_link::interest::{Announcer, InterestEntry, Pattern};
use shard_topics::Interest;
use wire_message::ShardId;

use crate::filters::{SEED, topic};

pub(crate) const NODES: u8 = 20;

/// A filter with wildcards that one session of a node wants.
pub(crate) fn alarms(node: u8) -> String {
    format!("fleet/r{}/alarms/#", node % 17)
}

/// Adds nodes that each subscribe to the next `each` topics of the fleet, and to alarms.
pub(crate) fn join(interest: &mut Interest, nodes: u8, each: usize) {
    for node in 0..nodes {
        let (peer, shard) = (Peer(node), ShardId(0));
        let mut announcer = Announcer::default();
        interest.open_peer(peer, 1);
        assert!(!interest.apply_repair(peer, shard, &announcer.summary()));
        let first = usize::from(node) * each;
        for number in first..first + each {
            let hash = SEED.hash(topic(number).as_bytes());
            announcer.change(true, InterestEntry::Exact(hash));
        }
        let pattern = Pattern {
            filter: alarms(node).into(),
            group: "".into(),
        };
        announcer.change(true, InterestEntry::Pattern(pattern));
        let delta = announcer.flush().expect("much has changed");
        assert!(!interest.apply_delta(peer, shard, &delta));
    }
}
