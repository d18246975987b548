//! Everything that the gate measures. An entry is a name, followed by the program's arguments.

use wire_message::Qos;

use super::callgrind::{COUNTED, Operations};
use super::memory::MemoryItem;
use super::pairs::Traffic;
use super::source::{Method, Source};
use crate::build::{BROKER, ENGINE, Program};

const DORMANT: Program = Program::new("shard-engine", "--example", "dormant_bytes");
const CLUSTER: Program = Program::new("cluster-link", "--example", "held_bytes");
const TOPICS: Program = Program::new("shard-topics", "--example", "lookup_cost");
const CODEC: Program = Program::new("wire-mqtt", "--example", "publish_cost");
const QUIC: Program = Program::new("shard-quic", "--example", "quic_cost");
const ACL: Program = Program::new("broker-access", "--example", "decide_cost");
const GENERATOR: Program = Program::new("loadgen-work", "--example", "generator_cost");

/// Decoding and encoding.
const PACKETS: &[&str] = &[
    "decode-publish-v4 decode",
    "decode-publish-v5 decode5",
    "decode-publish-v5-properties properties",
    "encode-delivery-v4 encode",
    "encode-delivery-v5 encode5",
];

/// Topic lookups. With 20 nodes, the limits are 1.5 times those without.
const LOOKUPS: &[&str] = &[
    "look-up-exact exact",
    "look-up-wildcard wildcard",
    "look-up-cached cached",
    "route-known known",
    "route-new new",
    "route-known-among-20-nodes known-among-nodes",
    "route-new-among-20-nodes new-among-nodes",
];

/// Messages through the engine.
const MESSAGES: &[&str] = &[
    "publish-qos0-v4 --version 4",
    "publish-qos0",
    "publish-qos0-by-remembered-right --remembered 1",
    "publish-qos1 --qos 1",
    "publish-qos2 --qos 2",
    "publish-qos0-v4-to-other-shard --version 4 --shards 2",
    "publish-qos0-to-other-shard --shards 2",
    "publish-qos1-to-other-shard --shards 2 --qos 1",
    "publish-qos2-to-other-shard --shards 2 --qos 2",
    "batch-of-20-qos0 --batch 20",
    "batch-of-20-qos0-to-other-shard --batch 20 --shards 2",
    "batch-of-20-qos1 --batch 20 --qos 1",
    "batch-of-20-qos2 --batch 20 --qos 2",
    "fan-in-qos0 --publishers 50",
    "stored-qos1 --stored 1 --qos 1",
    "stored-qos2 --stored 1 --qos 2",
    "stored-qos1-to-other-shard --stored 1 --shards 2 --qos 1",
    // Messages with more than a topic and a payload.
    "general-qos0 --kind general",
    "general-qos1 --kind general --qos 1",
    "general-batch-of-20-to-other-shard --kind general --batch 20 --shards 2",
    "shared-batch-of-20-qos1-to-other-shard --kind shared --qos 1 --batch 20 --shards 2",
    "retained-batch-of-20 --kind retained --batch 20 --spread 2",
    "expiry-qos0 --kind expiry",
    "property-qos0 --kind property",
    "alias-qos0 --kind alias",
    // Route cache misses.
    "miss-qos0 --topics new",
    "miss-qos0-two-shards --topics new --publishers 20 --spread 2",
    "miss-qos1-two-shards --topics new --publishers 20 --spread 2 --qos 1",
    "miss-batch-of-20-qos1-two-shards --topics new --publishers 20 --spread 2 --qos 1 --batch 20",
    // Rules and plugins, for comparison with `publish-qos0`.
    "publish-beside-10000-rules --other-rules 10000",
    "publish-through-1-rule --rules 1",
    "publish-through-10-rules --rules 10",
    "publish-beside-plugin --plugin 2",
    "publish-through-plugin --plugin 1",
    // Forwarding: both nodes together, excluding link cryptography.
    "publish-qos0-to-other-node --far 1",
    "publish-qos1-to-other-node --far 1 --qos 1",
    "batch-of-20-qos0-to-other-node --batch 20 --far 1",
    "batch-of-20-qos0-to-other-node-compressed --batch 20 --compressed 1",
];

/// All sources in display order.
pub(crate) fn sources() -> Vec<Source> {
    [counted(), allocated(), running_broker()].concat()
}

/// Instruction and allocation counts under callgrind.
fn counted() -> Vec<Source> {
    let mut sources = Vec::new();
    let usual = Operations {
        few: 1_000,
        many: 11_000,
        outcomes: 1,
    };
    // `option` introduces the operation count, which is the last argument.
    let mut add = |program, item, method, option: &str, entries: &[&str]| {
        let source = |entry| Source::new(&format!("{entry} {option}"), item, program, method);
        sources.extend(entries.iter().map(source));
    };
    let whole = Method::Counted(usual, None);
    let marked = Method::Counted(usual, Some(COUNTED));
    add(CODEC, "packet", whole, "", PACKETS);
    add(TOPICS, "look-up", whole, "", LOOKUPS);
    let entries = [
        "decide-by-10-rules --rules 10",
        "decide-by-1000-rules --rules 1000",
    ];
    add(ACL, "decision", whole, "--decisions", &entries);
    let cache_hit = Method::Counted(usual, Some("*::may_publish*"));
    let entries = ["decide-by-memory --remembered 1"];
    add(ENGINE, "decision", cache_hit, "--messages", &entries);
    add(ENGINE, "message", marked, "--messages", MESSAGES);
    let fan_out = Operations {
        few: 100,
        many: 1_100,
        outcomes: 100,
    };
    let fan_out = Method::Counted(fan_out, Some(COUNTED));
    let entries = ["fan-out-qos0 --subscribers 100"];
    add(ENGINE, "delivery", fan_out, "--messages", &entries);
    add(ENGINE, "connection", marked, "--connects", &["connect"]);
    let entries = ["quic-qos0 --batch 1", "quic-batch-of-20-qos0"];
    add(QUIC, "message", marked, "--messages", &entries);
    let entries = ["generator-qos0", "generator-qos1 --qos 1"];
    add(GENERATOR, "message", whole, "--messages", &entries);
    sources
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
        assert!(names.contains("publish-qos0-instructions"), "{names:?}");
    }
}
