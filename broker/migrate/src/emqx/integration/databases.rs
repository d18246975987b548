//! The settings of Redis, `MongoDB` and `InfluxDB` that have another place or meaning in Skein.

use std::collections::BTreeSet;

use serde_json::Value;

use super::names::{Names, current_type};
use crate::section::{Section, text};

/// Moves the keys of an old bridge that are the `parameters` of its connector, and adds the one that its type implies.
pub(super) fn nest_parameters(written: &str, connector: &mut Section) {
    let (selector, variant, keys) = match written.split_once('_') {
        Some(("influxdb", _)) => (
            "influxdb_type",
            written,
            "bucket database org password token username",
        ),
        Some(("mongodb", variant)) => (
            "mongo_type",
            variant,
            "mongo_type r_mode replica_set_name server servers w_mode",
        ),
        Some(("redis", variant)) => (
            "redis_type",
            variant,
            "database password pool_size redis_type sentinel server servers username",
        ),
        _ => return,
    };
    let mut parameters = connector.take_section("parameters");
    for key in keys.split(' ') {
        parameters.fields.extend(connector.fields.remove_entry(key));
    }
    parameters.set_default(selector, variant);
    connector.insert("parameters", parameters.fields);
}

/// The actions, as `type:name` in Skein, of the rules that may compute a `timestamp` of their own.
pub(super) fn timed_actions(root: &Section, names: &Names) -> BTreeSet<String> {
    let rules = root.get("rule_engine")["rules"].as_object();
    let rules = rules.into_iter().flatten().map(|(_, rule)| rule);
    let rules = rules.filter(|rule| may_define_timestamp(&text(&rule["sql"])));
    let ids = rules.filter_map(|rule| rule["actions"].as_array());
    let ids = ids.flatten().filter_map(Value::as_str);
    let ids = ids.filter_map(|id| id.split_once(':'));
    ids.map(|(kind, name)| format!("{}:{}", current_type(kind), names.name(kind, name)))
        .collect()
}

/// Whether `timestamp` follows an expression, with or without `AS`.
fn may_define_timestamp(sql: &str) -> bool {
    let sql = sql.to_lowercase().replace(',', " , ");
    let words: Vec<_> = sql.split_whitespace().collect();
    words.windows(2).any(|pair| {
        pair[1].trim_matches(['"', '\'']) == "timestamp"
            && !["select", "do", ","].contains(&pair[0])
    })
}

/// Ends each line of `write_syntax` that has no timestamp with the one that EMQX implies.
pub(super) fn add_timestamps(parameters: &mut Section) {
    let Some(syntax) = parameters.take_text("write_syntax") else {
        return;
    };
    let lines = syntax.lines().map(|line| {
        let last = line.trim().rsplit_once(' ').map(|(_, last)| last);
        if last.is_some_and(|last| last.contains(['=', '"'])) {
            format!("{} ${{timestamp}}", line.trim_end())
        } else {
            line.to_owned()
        }
    });
    parameters.insert("write_syntax", lines.collect::<Vec<_>>().join("\n"));
}
