//! The usage of each limited resource, on the node that is nearest to its limit.

use serde_json::Value;

use super::screen::{Panel, format_bytes};
use crate::escape::one_line;

const RESOURCES: [&str; 5] = ["connections", "memory", "disk", "queues", "buffer"];

/// One row per resource, and one that names the nodes whose usage is unknown.
pub(super) fn panel(nodes: &[Value]) -> Panel {
    let mut rows: Vec<_> = RESOURCES.iter().filter_map(|it| row(nodes, it)).collect();
    // Such a node is down.
    let silent = nodes.iter().filter(|node| !node["usage"].is_array());
    let silent: Vec<_> = silent.map(|node| text(&node["node"])).collect();
    if !silent.is_empty() {
        let cells = ["unknown", "-", "-", "-", &silent.join(", ")];
        rows.push(cells.map(str::to_owned).into());
    }
    Panel {
        head: &["RESOURCE", "USED", "LIMIT", "USAGE", "FULLEST NODE"],
        rows,
    }
}

fn row(nodes: &[Value], resource: &str) -> Option<Vec<String>> {
    let all = nodes.iter().filter_map(|node| {
        let mut all = node["usage"].as_array()?.iter();
        let usage = all.find(|it| it["resource"] == resource)?;
        let (used, limit) = (usage["used"].as_f64()?, usage["limit"].as_f64());
        let percent = limit.map(|it| if it > 0.0 { used * 100.0 / it } else { 100.0 });
        Some(((percent, used), limit, [&node["node"], &usage["subject"]]))
    });
    let ((percent, used), limit, names) =
        all.reduce(|fullest, it| if it.0 > fullest.0 { it } else { fullest })?;
    let amount = |value: f64| match resource {
        "connections" => format!("{value:.0}"),
        _ => format_bytes(value),
    };
    let names = names.into_iter().filter(|it| it.is_string()).map(text);
    Some(vec![
        resource.to_owned(),
        amount(used),
        limit.map_or_else(|| "none".to_owned(), amount),
        percent.map_or_else(|| "-".to_owned(), |it| format!("{} %", it.floor())),
        names.collect::<Vec<_>>().join(", "),
    ])
}

fn text(value: &Value) -> String {
    one_line(value.as_str().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_resource_shows_its_fullest_node_and_silent_nodes_are_named() {
        let nodes = [
            json!({"node": "a", "usage": [
                {"resource": "connections", "used": 900, "limit": 10_000},
                {"resource": "memory", "used": 2048, "limit": null},
                {"resource": "disk", "used": 0, "limit": 0},
            ]}),
            json!({"node": "b", "usage": [
                {"resource": "connections", "used": 9, "limit": 10, "subject": "tcp:default"},
                {"resource": "disk", "used": 99, "limit": 100},
            ]}),
            json!({"node": "lost", "node_status": "stopped"}),
            json!({"node": "down", "node_status": "stopped"}),
        ];
        assert_eq!(
            panel(&nodes).rows,
            [
                ["connections", "9", "10", "90 %", "b, tcp:default"],
                ["memory", "2.0 KiB", "none", "-", "a"],
                ["disk", "0 B", "0 B", "100 %", "a"],
                ["unknown", "-", "-", "-", "lost, down"],
            ]
        );
    }
}
