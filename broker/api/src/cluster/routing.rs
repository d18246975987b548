//! Which nodes get a request.

use axum::http::Method;

use super::call::Query;
use super::merge::Merge;

/// How a request is distributed in a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FanOut {
    /// Not at all: it is about this node, or about something that is replicated.
    Local,
    /// To the node that the path names.
    NamedInPath,
    /// To the node that has the client.
    Owner,
    /// A change to node-local state, sent to all nodes.
    Broadcast(Merge),
    /// A query of all nodes.
    Gather(Merge),
    /// A paginated list, read node by node.
    Pages { has_cursor: bool },
    /// A download from each node, one after the other.
    Files,
    /// A stream of lines from all nodes at once.
    Lines,
}

/// Decides which nodes get a request. `path` is the route, without `/api/v5`.
pub(super) fn fan_out(method: &Method, path: &str, query: &Query) -> FanOut {
    let segments: Vec<_> = path.split('/').skip(1).collect();
    let is_get = method == Method::GET;
    match segments.as_slice() {
        ["clients", "{clientid}", "why"] => FanOut::Gather(Merge::Why),
        ["clients", "{clientid}", ..] | ["gateways", _, "clients", _, ..] => FanOut::Owner,
        ["nodes" | "load_rebalance", "{node}", ..]
        | ["monitor" | "monitor_current", "nodes", "{node}"]
        | ["mqtt", "delayed", "messages", "{node}", _] => FanOut::NamedInPath,
        _ if is_get => query_fan_out(&segments, query),
        ["actions", _, "dead_letters", ..] => FanOut::Broadcast(Merge::Metrics),
        ["authorization", "preview"] => FanOut::Gather(Merge::Preview),
        ["trace", ..] => FanOut::Broadcast(Merge::Traces),
        ["authentication", _, "users", _]
            if method == Method::DELETE && query.get("disconnect").as_deref() == Some("true") =>
        {
            FanOut::Broadcast(Merge::First)
        }
        ["clients", "kickout", "bulk"]
        | ["devices", _, "revoke"]
        | ["alarms" | "slow_subscriptions"]
        | ["mqtt", "topic_metrics", ..]
        | ["rules" | "actions" | "sources", _, "metrics", "reset"] => {
            FanOut::Broadcast(Merge::First)
        }
        _ => FanOut::Local,
    }
}

/// Decides which nodes get a GET request.
fn query_fan_out(segments: &[&str], query: &Query) -> FanOut {
    match segments {
        // Every node knows which nodes subscribe to a given topic.
        ["topics"] if query.get("topic").is_some() => FanOut::Local,
        ["clients" | "clients_v2"] if query.get("sort").is_some() => FanOut::Gather(Merge::Backlog),
        ["clients" | "clients_v2" | "subscriptions" | "topics"]
        | ["actions", _, "dead_letters"]
        | ["mqtt", "delayed", "messages"] => FanOut::Pages { has_cursor: true },
        ["alarms"] | ["gateways", _, "clients"] => FanOut::Pages { has_cursor: false },
        ["metrics" | "stats" | "monitor_current"] | ["gateways", _, "metrics"] => {
            FanOut::Gather(Merge::Metrics)
        }
        ["sessions_count"] => FanOut::Gather(Merge::Sum),
        ["monitor"] => FanOut::Gather(Merge::History),
        ["drops"] => FanOut::Gather(Merge::Drops),
        ["refusals"] => FanOut::Gather(Merge::Refusals),
        ["nodes"] => FanOut::Gather(Merge::Nodes),
        ["slow_subscriptions"] => FanOut::Gather(Merge::Slowest),
        ["trace"] => FanOut::Gather(Merge::Traces),
        ["trace", _, "download"] | ["actions", _, "dead_letters", "download"] => FanOut::Files,
        ["watch", ..] => FanOut::Lines,
        ["rules", _, "errors"] => FanOut::Gather(Merge::Errors),
        ["rules" | "actions" | "sources", _, "metrics"]
        | [
            "connectors" | "actions" | "sources" | "listeners" | "listeners_status" | "plugins"
            | "exhooks",
        ]
        | [
            "connectors" | "actions" | "sources" | "listeners" | "plugins" | "exhooks",
            _,
        ]
        | ["bridges", ..]
        | ["exhooks", _, "hooks"]
        | ["mqtt", "topic_metrics", ..]
        | ["authentication", _, "status"]
        | ["authorization", "sources", _, "status"] => FanOut::Gather(Merge::Status),
        _ => FanOut::Local,
    }
}
