//! Merging the JSON responses of several nodes.

use core::cmp::Reverse;

use broker_integration::limits::ERRORS_MAX;
use serde_json::{Value, json};
use shard_engine::limits::DROP_EXAMPLES_MAX;

/// Metrics that are merged by maximum instead of by sum. Retained messages, for example, are replicated to all nodes.
const MERGED_BY_MAX: [&str; 8] = [
    "covered",
    "interval",
    "retained.count",
    "retained.max",
    "retained_msg_count",
    "store_latency_us",
    "time_stamp",
    "node_uptime",
];

/// How the other responses are merged into the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Merge {
    /// The others are ignored.
    First,
    /// Objects of metrics are summed, and arrays with a row per node are concatenated.
    Metrics,
    /// Plain numbers are summed.
    Sum,
    /// The counts of an access preview are summed, and the first examples are kept.
    Preview,
    /// Samples with the same timestamp are summed.
    History,
    /// Each node's own row, which is its first, replaces what this node knows of it.
    Nodes,
    /// `metrics` are summed and `node_...` arrays are concatenated, for one resource or a list of them.
    Status,
    /// The slowest subscribers across all nodes.
    Slowest,
    /// The clients with the longest queues across all nodes.
    Backlog,
    /// Drop counts are summed by reason, and the newest examples are kept.
    Drops,
    /// The refusals of all nodes, the newest first.
    Refusals,
    /// The newest errors across all nodes.
    Errors,
    /// The log sizes by node, for one trace or a list of them.
    Traces,
    /// The current state from the node that has the session, and the diagnostics of all nodes.
    Why,
}

impl Merge {
    /// Adjusts a response after a node failed to answer: a session that was not found is reported
    /// as unknown, and each step of a history as incomplete.
    pub(super) fn mark_incomplete(self, merged: &mut Value) {
        if self == Self::History {
            let steps = merged.as_array_mut().into_iter().flatten();
            for step in steps.filter_map(Value::as_object_mut) {
                step.insert("incomplete".to_owned(), 1.into());
            }
        }
        if self == Self::Why && merged["node"].is_null() {
            let message = "Its state is unknown: a node that may have its session did not answer.";
            merged["now"] = json!([message]);
            merged["state"] =
                json!([{"code": "session_unknown", "args": {}, "notes": [], "message": message}]);
        }
    }

    pub(super) fn apply(self, first: &mut Value, others: impl Iterator<Item = Value>) {
        for mut other in others {
            match self {
                Self::First => {}
                Self::Metrics if first.is_array() => append_rows(first, other),
                Self::Metrics => add(first, other),
                Self::Sum => {
                    *first = json!(first.as_u64().unwrap_or(0) + other.as_u64().unwrap_or(0));
                }
                Self::Preview => merge_preview(first, other),
                Self::History => {
                    merge_by_identity(first, other, &["time_stamp"], add);
                    sort(first, |step| step["time_stamp"].as_u64(), usize::MAX);
                }
                Self::Nodes => {
                    let own = other.get_mut(0).map_or_default(Value::take);
                    let mut rows = first.as_array_mut().into_iter().flatten();
                    if let Some(row) =
                        rows.find(|row| row["node"] == own["node"] && row["version"].is_null())
                    {
                        *row = own;
                    }
                }
                Self::Status => {
                    merge_by_identity(first, other, &["id", "type", "name", "topic"], merge_status);
                }
                Self::Slowest => {
                    merge_top_rows(first, other, "timespan");
                    first["meta"]["count"] = first["data"].as_array().map(Vec::len).into();
                }
                Self::Backlog => merge_top_rows(first, other, "mqueue_len"),
                Self::Drops => {
                    merge_by_identity(
                        &mut first["data"],
                        other["data"].take(),
                        &["reason"],
                        merge_drops,
                    );
                    merge_by_identity(
                        &mut first["discarded"],
                        other["discarded"].take(),
                        &["reason"],
                        merge_discards,
                    );
                }
                Self::Refusals => merge_newest_first(&mut first["data"], other["data"].take()),
                Self::Errors => {
                    append_rows(first, other);
                    sort(first, |error| Reverse(error["at"].as_u64()), ERRORS_MAX);
                }
                Self::Traces => merge_by_identity(first, other, &["name"], |trace, mut other| {
                    if let (Some(sizes), Some(more)) =
                        (trace.get_mut("log_size"), other.get_mut("log_size"))
                    {
                        add(sizes, more.take());
                    }
                }),
                Self::Why => merge_diagnostics(first, other),
            }
        }
    }
}

fn merge_preview(first: &mut Value, mut other: Value) {
    if let (Some(examples), Some(more)) = (
        first.get_mut("denied_publishes"),
        other.get_mut("denied_publishes"),
    ) {
        append_rows(examples, more.take());
        sort(examples, |it| it["clientid"].to_string(), DROP_EXAMPLES_MAX);
    }
    add(first, other);
}

fn append_rows(rows: &mut Value, more: Value) {
    if let (Value::Array(rows), Value::Array(more)) = (rows, more) {
        rows.extend(more);
    }
}

fn sort<K: Ord>(rows: &mut Value, key: impl Fn(&Value) -> K, limit: usize) {
    if let Value::Array(rows) = rows {
        rows.sort_by_cached_key(key);
        rows.truncate(limit);
    }
}

/// Adds the numbers of two objects by name, at any depth.
fn add(sum: &mut Value, more: Value) {
    let (Value::Object(sum), Value::Object(more)) = (sum, more) else {
        return;
    };
    for (name, more) in more {
        let is_highest = MERGED_BY_MAX.contains(&name.as_str());
        let Some(sum) = sum.get_mut(&name) else {
            sum.insert(name, more);
            continue;
        };
        match (
            sum.as_u64().zip(more.as_u64()),
            sum.as_f64().zip(more.as_f64()),
        ) {
            (Some((one, other)), _) if is_highest => *sum = one.max(other).into(),
            (Some((one, other)), _) => *sum = one.saturating_add(other).into(),
            (None, Some((one, other))) => *sum = (one + other).into(),
            (None, None) => add(sum, more),
        }
    }
}

/// Merges two objects, or those rows of two lists that are equal in the `identity` fields.
fn merge_by_identity(
    first: &mut Value,
    other: Value,
    identity: &[&str],
    combine: impl Fn(&mut Value, Value),
) {
    match (first, other) {
        (Value::Array(rows), Value::Array(others)) => {
            let key = |row: &Value| {
                identity
                    .iter()
                    .map(|field| row[field].clone())
                    .collect::<Value>()
                    .to_string()
            };
            let indexes: std::collections::BTreeMap<_, _> = rows.iter().map(key).zip(0..).collect();
            for other in others {
                match indexes.get(&key(&other)) {
                    Some(index) => combine(&mut rows[*index], other),
                    None => rows.push(other),
                }
            }
        }
        (first, other) => combine(first, other),
    }
}

fn merge_status(resource: &mut Value, other: Value) {
    let (Value::Object(resource), Value::Object(other)) = (resource, other) else {
        return;
    };
    for (name, other) in other {
        let Some(own) = resource.get_mut(&name) else {
            if name == "status_reason" || name == "last_failure" {
                resource.insert(name, other);
            }
            continue;
        };
        match name.as_str() {
            "metrics" | "resource_metrics" => add(own, other),
            "status" if own.is_string() && *own != other => *own = json!("inconsistent"),
            name if name.starts_with("node_") || name == "running_status" => {
                append_rows(own, other);
            }
            _ => {}
        }
    }
}

fn merge_drops(row: &mut Value, mut other: Value) {
    append_rows(&mut row["examples"], other["examples"].take());
    sort(
        &mut row["examples"],
        |example| Reverse(example["last_at"].to_string()),
        DROP_EXAMPLES_MAX,
    );
    add(row, other);
}

fn merge_discards(row: &mut Value, mut other: Value) {
    add(&mut row["count"], other["count"].take());
    append_rows(&mut row["holders"], other["holders"].take());
    if let Value::Array(holders) = &mut row["holders"] {
        holders.sort_by_cached_key(Value::to_string);
        holders.dedup();
        holders.truncate(DROP_EXAMPLES_MAX);
    }
}

/// Fills a page with the rows of both that have the highest `field`.
fn merge_top_rows(page: &mut Value, mut other: Value, field: &str) {
    let limit = page["meta"]["limit"]
        .as_u64()
        .and_then(|limit| limit.try_into().ok());
    append_rows(&mut page["data"], other["data"].take());
    sort(
        &mut page["data"],
        |row| Reverse(row[field].as_u64()),
        limit.unwrap_or(usize::MAX),
    );
}

fn merge_diagnostics(why: &mut Value, mut other: Value) {
    if why["node"].is_null() && !other["node"].is_null() {
        (why["node"], why["now"]) = (other["node"].take(), other["now"].take());
        why["state"] = other["state"].take();
    }
    if other["presence"].is_object() {
        merge_presence(&mut why["presence"], other["presence"].take());
    }
    for list in ["troubles", "refusals"] {
        merge_newest_first(&mut why[list], other[list].take());
    }
}

/// Keeps the open or else the latest connection, with the latest publish of both.
fn merge_presence(own: &mut Value, other: Value) {
    let time = |it: &Value, name: &str| it[name].as_str().map(str::to_owned);
    let rank = |it: &Value| (it["connected"].as_bool(), time(it, "last_seen_at"));
    let published_at = time(own, "last_publish_at").max(time(&other, "last_publish_at"));
    if rank(&other) > rank(own) {
        *own = other;
    }
    own["last_publish_at"] = published_at.into();
}

fn merge_newest_first(rows: &mut Value, more: Value) {
    append_rows(rows, more);
    sort(rows, |row| Reverse(row["last_at"].to_string()), usize::MAX);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn merged(merge: Merge, mut first: Value, other: Value) -> Value {
        merge.apply(&mut first, [other].into_iter());
        first
    }

    #[test]
    fn a_failure_on_another_node_is_shown() {
        let (mut own, other) = (json!({}), json!({"last_failure": "HTTP 400"}));
        merge_status(&mut own, other.clone());
        assert_eq!(own, other);
    }

    #[test]
    fn metrics_are_summed_unless_replicated() {
        let (one, other) = (
            json!({"a": 1, "rate": 0.5, "retained.count": 7}),
            json!({"a": 2, "b": 1, "rate": 1, "retained.count": 6}),
        );
        let sum = json!({"a": 3, "b": 1, "rate": 1.5, "retained.count": 7});
        assert_eq!(merged(Merge::Metrics, one.clone(), other.clone()), sum);
        assert_eq!(
            merged(Merge::Metrics, json!([one]), json!([other])),
            json!([one, other])
        );
    }

    #[test]
    fn history_is_joined_by_time() {
        let step = |time, sent| json!({"time_stamp": time, "interval": 10, "sent": sent});
        let history = merged(
            Merge::History,
            json!([step(20, 1), step(30, 1)]),
            json!([step(10, 2), step(20, 2)]),
        );
        assert_eq!(history, json!([step(10, 2), step(20, 3), step(30, 1)]));
    }

    #[test]
    fn statuses_that_differ_are_inconsistent() {
        let resource = |name, status, node| json!({"name": name, "status": status, "node_status": [node], "metrics": {"n": 1}, "size": 1});
        let resources = merged(
            Merge::Status,
            json!([resource("a", "connected", 1)]),
            json!([resource("b", "x", 2), resource("a", "disconnected", 2)]),
        );
        let both = json!({"name": "a", "status": "inconsistent", "node_status": [1, 2], "metrics": {"n": 2}, "size": 1});
        assert_eq!(resources, json!([both, resource("b", "x", 2)]));
    }

    #[test]
    fn the_slowest_of_all_nodes_fill_the_page() {
        let page = |times: [u64; 2]| json!({"data": times.map(|time| json!({"timespan": time})), "meta": {"limit": 2, "count": 2}});
        assert_eq!(
            merged(Merge::Slowest, page([9, 3]), page([5, 1])),
            page([9, 5])
        );
    }
}
