//! The gate's figures of messages through the engine.

use super::{ENGINE, counted, marked};
use crate::gate::callgrind::Operations;
use crate::gate::source::{Method, Source};

/// Must match the `--subscribers` argument of the fan-out source.
const FAN_OUT: u64 = 100;

pub(super) fn sources() -> Vec<Source> {
    [simple(), general(), misses(), rule_engine(), forwarding()]
        .into_iter()
        .flatten()
        .collect()
}

fn source(name: &'static str, arguments: &'static [&'static str]) -> Source {
    marked(counted(name, "message", ENGINE, arguments))
}

/// Messages with more than topic and payload. An expiry interval selects the general path.
fn general() -> Vec<Source> {
    vec![
        source("general-qos0", &["--kind", "expiry", "--messages"]),
        source(
            "general-qos1",
            &["--kind", "expiry", "--qos", "1", "--messages"],
        ),
        source(
            "general-batch-of-20-to-other-shard",
            &[
                "--kind",
                "expiry",
                "--batch",
                "20",
                "--shards",
                "2",
                "--messages",
            ],
        ),
        source(
            "shared-batch-of-20-qos1-to-other-shard",
            &[
                "--kind",
                "shared",
                "--qos",
                "1",
                "--batch",
                "20",
                "--shards",
                "2",
                "--messages",
            ],
        ),
        source(
            "retained-batch-of-20",
            &[
                "--kind",
                "retained",
                "--batch",
                "20",
                "--spread",
                "2",
                "--messages",
            ],
        ),
        source("property-qos0", &["--kind", "property", "--messages"]),
        source("alias-qos0", &["--kind", "alias", "--messages"]),
    ]
}

/// Route cache misses. At QoS 1 they need the owners' answers.
fn misses() -> Vec<Source> {
    vec![
        source("miss-qos0", &["--topics", "new", "--messages"]),
        source(
            "miss-qos0-two-shards",
            &[
                "--topics",
                "new",
                "--publishers",
                "20",
                "--spread",
                "2",
                "--messages",
            ],
        ),
        source(
            "miss-qos1-two-shards",
            &[
                "--topics",
                "new",
                "--publishers",
                "20",
                "--spread",
                "2",
                "--qos",
                "1",
                "--messages",
            ],
        ),
        source(
            "miss-batch-of-20-qos1-two-shards",
            &[
                "--topics",
                "new",
                "--publishers",
                "20",
                "--spread",
                "2",
                "--qos",
                "1",
                "--batch",
                "20",
                "--messages",
            ],
        ),
    ]
}

/// To be compared with `publish-qos0`.
fn rule_engine() -> Vec<Source> {
    vec![
        source(
            "publish-beside-10000-rules",
            &["--other-rules", "10000", "--messages"],
        ),
        source("publish-through-1-rule", &["--rules", "1", "--messages"]),
        source("publish-through-10-rules", &["--rules", "10", "--messages"]),
        source("publish-beside-plugin", &["--plugin", "2", "--messages"]),
        source("publish-through-plugin", &["--plugin", "1", "--messages"]),
    ]
}

fn simple() -> Vec<Source> {
    let mut fan_out = source("fan-out-qos0", &["--subscribers", "100", "--messages"]);
    fan_out.thing = "delivery";
    if let Method::Counted { operations, .. } = &mut fan_out.method {
        *operations = Operations {
            few: 100,
            many: 1_100,
            outcomes: FAN_OUT,
        };
    }
    let mut connect = source("connect", &["--connects"]);
    connect.thing = "client that comes and goes";
    vec![
        source("publish-qos0-v4", &["--version", "4", "--messages"]),
        source("publish-qos0", &["--messages"]),
        source(
            "publish-qos0-by-remembered-right",
            &["--remembered", "1", "--messages"],
        ),
        source("publish-qos1", &["--qos", "1", "--messages"]),
        source("publish-qos2", &["--qos", "2", "--messages"]),
        source(
            "publish-qos0-v4-to-other-shard",
            &["--version", "4", "--shards", "2", "--messages"],
        ),
        source(
            "publish-qos0-to-other-shard",
            &["--shards", "2", "--messages"],
        ),
        source(
            "publish-qos1-to-other-shard",
            &["--shards", "2", "--qos", "1", "--messages"],
        ),
        source(
            "publish-qos2-to-other-shard",
            &["--shards", "2", "--qos", "2", "--messages"],
        ),
        fan_out,
        source("batch-of-20-qos0", &["--batch", "20", "--messages"]),
        source(
            "batch-of-20-qos0-to-other-shard",
            &["--batch", "20", "--shards", "2", "--messages"],
        ),
        source(
            "batch-of-20-qos1",
            &["--batch", "20", "--qos", "1", "--messages"],
        ),
        source(
            "batch-of-20-qos2",
            &["--batch", "20", "--qos", "2", "--messages"],
        ),
        source("fan-in-qos0", &["--publishers", "50", "--messages"]),
        source(
            "stored-qos1",
            &["--stored", "1", "--qos", "1", "--messages"],
        ),
        source(
            "stored-qos2",
            &["--stored", "1", "--qos", "2", "--messages"],
        ),
        source(
            "stored-qos1-to-other-shard",
            &["--stored", "1", "--shards", "2", "--qos", "1", "--messages"],
        ),
        connect,
    ]
}

/// Forwarding cost on both nodes together, excluding link cryptography.
fn forwarding() -> Vec<Source> {
    vec![
        source("publish-qos0-to-other-node", &["--far", "1", "--messages"]),
        source(
            "publish-qos1-to-other-node",
            &["--far", "1", "--qos", "1", "--messages"],
        ),
        source(
            "batch-of-20-qos0-to-other-node",
            &["--batch", "20", "--far", "1", "--messages"],
        ),
        source(
            "batch-of-20-qos0-to-other-node-compressed",
            &["--batch", "20", "--compressed", "1", "--messages"],
        ),
    ]
}
