//! Which nodes get a request.

use axum::http::Method;

use super::call::Query;
use super::merge::Merge;

/// How a request spreads in a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Spread {
    /// Not at all: it is about this node, or about something that is replicated.
    Local,
    /// To the node that the path names.
    NamedInPath,
    /// To the node that has the client.
    Owner,
    /// A change of what each node has for itself.
    Everywhere(Merge),
    /// A query of all nodes.
    Gather(Merge),
    /// A list in pages, one node after the other.
    Pages { has_cursor: bool },
    /// A download from each node, one after the other.
    Files,
    /// A stream of lines from all nodes at once.
    Lines,
}

/// `path` is the route, without `/api/v5`.
pub(super) fn spread(method: &Method, path: &str, query: &Query) -> Spread {
    let segments: Vec<_> = path.split('/').skip(1).collect();
    let is_get = method == Method::GET;
    match segments.as_slice() {
        ["clients", "{clientid}", "why"] => Spread::Gather(Merge::Why),
        ["clients", "{clientid}", ..] | ["gateways", _, "clients", _, ..] => Spread::Owner,
        ["nodes" | "load_rebalance", "{node}", ..]
        | ["monitor" | "monitor_current", "nodes", "{node}"]
        | ["mqtt", "delayed", "messages", "{node}", _] => Spread::NamedInPath,
        _ if is_get => query_spread(&segments, query),
        ["trace", ..] => Spread::Everywhere(Merge::Traces),
        ["clients", "kickout", "bulk"]
        | ["alarms" | "slow_subscriptions"]
        | ["mqtt", "topic_metrics", ..]
        | ["rules" | "actions" | "sources", _, "metrics", "reset"] => {
            Spread::Everywhere(Merge::First)
        }
        _ => Spread::Local,
    }
}

fn query_spread(segments: &[&str], query: &Query) -> Spread {
    match segments {
        // Every node knows which nodes want one topic.
        ["topics"] if query.get("topic").is_some() => Spread::Local,
        ["clients" | "clients_v2" | "subscriptions" | "topics"]
        | ["mqtt", "delayed", "messages"] => Spread::Pages { has_cursor: true },
        ["alarms"] | ["gateways", _, "clients"] => Spread::Pages { has_cursor: false },
        ["metrics" | "stats" | "monitor_current"] | ["gateways", _, "metrics"] => {
            Spread::Gather(Merge::Figures)
        }
        ["monitor"] => Spread::Gather(Merge::History),
        ["nodes"] => Spread::Gather(Merge::Nodes),
        ["slow_subscriptions"] => Spread::Gather(Merge::Slowest),
        ["trace"] => Spread::Gather(Merge::Traces),
        ["trace", _, "download"] => Spread::Files,
        ["watch"] => Spread::Lines,
        ["rules", _, "errors"] => Spread::Gather(Merge::Errors),
        ["rules" | "actions" | "sources", _, "metrics"]
        | [
            "connectors" | "actions" | "sources" | "listeners" | "listeners_status" | "plugins"
            | "exhooks",
        ]
        | [
            "connectors" | "actions" | "sources" | "listeners" | "plugins" | "exhooks",
            _,
        ]
        | ["exhooks", _, "hooks"]
        | ["mqtt", "topic_metrics", ..]
        | ["authentication", _, "status"]
        | ["authorization", "sources", _, "status"] => Spread::Gather(Merge::Status),
        _ => Spread::Local,
    }
}
