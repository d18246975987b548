//! All that the gate measures.

mod engine;

use wire_message::Qos;

use super::callgrind::{COUNTED, Operations};
use super::memory::Held;
use super::pairs::Traffic;
use super::source::{Method, Source};
use crate::build::{BROKER, Program, Target};

/// The engine without sockets; see the head of the file for what it can do.
pub(crate) const ENGINE: Program = Program {
    package: "shard-engine",
    target: Target::Example("engine_cost"),
};

/// The engine with many offline sessions.
const DORMANT: Program = Program {
    package: "shard-engine",
    target: Target::Example("dormant_bytes"),
};

/// The state that a node keeps about its peers.
const CLUSTER: Program = Program {
    package: "cluster-link",
    target: Target::Example("held_bytes"),
};

/// The table of topics.
const TOPICS: Program = Program {
    package: "shard-topics",
    target: Target::Example("lookup_cost"),
};

/// The codec.
const CODEC: Program = Program {
    package: "wire-mqtt",
    target: Target::Example("publish_cost"),
};

/// QUIC without sockets, from one client to another.
const QUIC: Program = Program {
    package: "shard-quic",
    target: Target::Example("quic_cost"),
};

/// The rules of access control.
const RULES: Program = Program {
    package: "broker-access",
    target: Target::Example("decide_cost"),
};

/// The publish authorization check, which consults the cache before the rules. 145 instructions
/// there take 16 ns.
const REMEMBERED: &str = "*::may_publish*";

/// The load generator without sockets.
const GENERATOR: Program = Program {
    package: "loadgen-work",
    target: Target::Example("generator_cost"),
};

/// All sources in display order, cheapest to measure first.
pub(crate) fn sources() -> Vec<Source> {
    let mut sources = codec();
    sources.extend(topics());
    sources.extend(cluster());
    sources.extend(rules());
    sources.extend(engine::sources());
    sources.extend(quic());
    sources.extend(dormant());
    sources.extend(generator());
    sources.extend(system_calls());
    sources.extend(stored());
    sources.extend(memory());
    sources
}

fn codec() -> Vec<Source> {
    let source = |name, arguments| counted(name, "packet", CODEC, arguments);
    vec![
        source("decode-publish-v4", &["decode"]),
        source("decode-publish-v5", &["decode5"]),
        source("decode-publish-v5-properties", &["properties"]),
        source("encode-delivery-v4", &["encode"]),
        source("encode-delivery-v5", &["encode5"]),
    ]
}

fn topics() -> Vec<Source> {
    let source = |name, arguments| counted(name, "look-up", TOPICS, arguments);
    vec![
        source("look-up-exact", &["exact"]),
        source("look-up-wildcard", &["wildcard"]),
        source("look-up-cached", &["cached"]),
        source("route-known", &["known"]),
        source("route-new", &["new"]),
        // The limits of these are 1.5 times as much as without the nodes.
        source("route-known-among-20-nodes", &["known-among-nodes"]),
        source("route-new-among-20-nodes", &["new-among-nodes"]),
    ]
}

/// The state that a node keeps about its peers.
fn cluster() -> Vec<Source> {
    let source = |name, thing, arguments, things| Source {
        name,
        thing,
        method: Method::Allocated {
            program: CLUSTER,
            arguments,
            things,
        },
    };
    vec![
        source("far-filter", "filter", &["exact"], 1_000_000),
        source("far-filter-with-wildcard", "filter", &["wildcard"], 100_000),
        source("claim", "client", &["claim"], 100_000),
    ]
}

fn rules() -> Vec<Source> {
    let source = |name, arguments| counted(name, "decision", RULES, arguments);
    vec![
        source("decide-by-10-rules", &["--rules", "10", "--decisions"]),
        source("decide-by-1000-rules", &["--rules", "1000", "--decisions"]),
        only(
            REMEMBERED,
            counted(
                "decide-by-memory",
                "decision",
                ENGINE,
                &["--remembered", "1", "--messages"],
            ),
        ),
    ]
}

fn quic() -> Vec<Source> {
    let source = |name, arguments| marked(counted(name, "message", QUIC, arguments));
    vec![
        source("quic-qos0", &["--batch", "1", "--messages"]),
        source("quic-batch-of-20-qos0", &["--messages"]),
    ]
}

fn dormant() -> Vec<Source> {
    let source = |name, arguments| Source {
        name,
        thing: "session",
        method: Method::Allocated {
            program: DORMANT,
            arguments,
            things: 100_000,
        },
    };
    vec![
        source("dormant-session", &["--sessions"]),
        source(
            "dormant-session-with-subscription",
            &["--subscribed", "--sessions"],
        ),
    ]
}

fn generator() -> Vec<Source> {
    let source = |name, arguments| counted(name, "message", GENERATOR, arguments);
    vec![
        source("generator-qos0", &["--messages"]),
        source("generator-qos1", &["--qos", "1", "--messages"]),
    ]
}

fn stored() -> [Source; 2] {
    let source = |name, thing, method| Source {
        name,
        thing,
        method,
    };
    let (each, many) = (
        Method::Stored { broker: BROKER },
        Method::StoredForMany { broker: BROKER },
    );
    [
        source("stored-for-absent", "message", each),
        source("stored-for-many-absent", "session", many),
    ]
}

fn system_calls() -> Vec<Source> {
    let source = |name, pairs, burst, qos, rounds_many| Source {
        name,
        thing: "message",
        method: Method::SystemCalls {
            broker: BROKER,
            traffic: Traffic {
                pairs,
                burst,
                qos,
                rounds_few: 20,
                rounds_many,
            },
        },
    };
    vec![
        source("one-at-a-time-qos0", 1, 1, Qos::AtMostOnce, 1_520),
        source("one-at-a-time-qos1", 1, 1, Qos::AtLeastOnce, 820),
        source("burst-of-20-qos0", 1, 20, Qos::AtMostOnce, 520),
        source("fifty-pairs-qos0", 50, 1, Qos::AtMostOnce, 120),
    ]
}

fn memory() -> Vec<Source> {
    let source = |name, thing, held| Source {
        name,
        thing,
        method: Method::Memory {
            broker: BROKER,
            held,
        },
    };
    vec![
        source("idle-connection", "connection", Held::Connection),
        source(
            "idle-connection-with-subscription",
            "connection",
            Held::ConnectionWithSubscription,
        ),
        source("subscription", "subscription", Held::Subscription),
        source(
            "subscription-with-wildcard",
            "subscription",
            Held::SubscriptionWithWildcard,
        ),
    ]
}

/// A source that counts a whole program.
fn counted(
    name: &'static str,
    thing: &'static str,
    program: Program,
    arguments: &'static [&'static str],
) -> Source {
    Source {
        name,
        thing,
        method: Method::Counted {
            program,
            arguments,
            operations: Operations {
                few: 1_000,
                many: 11_000,
                outcomes: 1,
            },
            inside: None,
        },
    }
}

/// Restricts counting to the program's marked functions.
fn marked(source: Source) -> Source {
    only(COUNTED, source)
}

/// Restricts counting to `functions`.
fn only(functions: &'static str, mut source: Source) -> Source {
    if let Method::Counted { inside, .. } = &mut source.method {
        *inside = Some(functions);
    }
    source
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_figure_has_a_name_of_its_own_that_is_a_key_of_toml() {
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
