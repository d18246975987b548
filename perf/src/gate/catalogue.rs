//! Everything that the gate measures. An entry is a name, followed by the program's arguments.

use wire_message::Qos;

use super::memory::MemoryItem;
use super::pairs::Traffic;
use super::source::{Method, Source};
use crate::build::{BROKER, MIXES, Program};

const DORMANT: Program = Program::new("shard-engine", "--example", "dormant_bytes");
const CLUSTER: Program = Program::new("cluster-link", "--example", "held_bytes");

/// The mixes of `broker/mixes/src/mix.rs`, each with what its counts are divided by.
const COUNTED: [(&str, &str); 12] = [
    ("clean", "message"),
    ("qos0", "message"),
    ("fan-out", "message"),
    ("bursts", "message"),
    ("tenants", "message"),
    ("rule", "message"),
    ("two-shards", "message"),
    ("persistent", "message"),
    ("replicated", "message"),
    ("reconnects", "connection"),
    ("production", "message"),
    ("production-cluster", "message"),
];

/// All sources in display order.
pub(crate) fn sources() -> Vec<Source> {
    [counted(), allocated(), running_broker()].concat()
}

/// Instruction and allocation counts under callgrind.
fn counted() -> Vec<Source> {
    let source = |(mix, item)| Source::new(&format!("mix-{mix} {mix}"), item, MIXES, Method::Mix);
    COUNTED.map(source).into()
}

/// Heap bytes, as counted by the benchmark programs.
fn allocated() -> Vec<Source> {
    let remote = |entry, item, count| Source::new(entry, item, CLUSTER, Method::Allocated(count));
    let session = |entry| Source::new(entry, "session", DORMANT, Method::Allocated(100_000));
    vec![
        remote("far-filter exact", "filter", 1_000_000),
        remote("far-filter-with-wildcard wildcard", "filter", 100_000),
        remote("claim claim", "client", 100_000),
        session("dormant-session --sessions"),
        session("dormant-session-with-subscription --subscribed --sessions"),
    ]
}

/// System calls, log bytes and resident memory of a broker process, and the counts of a cluster.
fn running_broker() -> Vec<Source> {
    let source = |name, item, method| Source::new(name, item, BROKER, method);
    let calls = |name, pairs, burst, qos, rounds_many| {
        let traffic = Traffic {
            pairs,
            burst,
            qos,
            rounds_few: 20,
            rounds_many,
        };
        source(name, "message", Method::SystemCalls(traffic))
    };
    let connection = |name, held| source(name, "connection", Method::Memory(held));
    let subscription = |name, held| source(name, "subscription", Method::Memory(held));
    vec![
        calls("one-at-a-time-qos0", 1, 1, Qos::AtMostOnce, 1_520),
        calls("one-at-a-time-qos1", 1, 1, Qos::AtLeastOnce, 820),
        calls("burst-of-20-qos0", 1, 20, Qos::AtMostOnce, 1_520),
        calls("fifty-pairs-qos0", 50, 1, Qos::AtMostOnce, 220),
        source("stored-for-absent", "message", Method::Stored),
        source("stored-for-many-absent", "session", Method::StoredForMany),
        source("beside-backlog", "message", Method::BesideBacklog),
        source("replicated", "message", Method::Replicated),
        connection("idle-connection", MemoryItem::Connection),
        connection(
            "idle-connection-with-subscription",
            MemoryItem::ConnectionWithSubscription,
        ),
        subscription("subscription", MemoryItem::Subscription),
        subscription(
            "subscription-with-wildcard",
            MemoryItem::SubscriptionWithWildcard,
        ),
        source("cluster", "cluster", Method::Cluster),
        source("new-topic", "message", Method::RouteQueries),
    ]
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn figure_names_are_unique_toml_keys() {
        let mut names = BTreeSet::new();
        for figure in sources().iter().flat_map(Source::figures) {
            let is_key = |character: char| character.is_ascii_alphanumeric() || character == '-';
            assert!(figure.name.chars().all(is_key), "{}", figure.name);
            assert!(
                names.insert(figure.name.clone()),
                "{} is there twice",
                figure.name
            );
        }
        assert!(names.contains("mix-clean-instructions"), "{names:?}");
    }
}
