//! Module paths of earlier releases, which log filters may still name.

/// Modules that log and have moved: the crate's folder, the released path, and the present one.
const MOVED: [(&str, &str, &str); 25] = [
    ("broker/api", "guard", "middleware"),
    ("broker/api", "publish", "routes::messages::publish"),
    (
        "broker/api",
        "topic_metrics",
        "routes::monitoring::topic_metrics",
    ),
    (
        "broker/api",
        "traces::keeper",
        "routes::monitoring::traces::store",
    ),
    ("broker/control", "alarms", "monitoring::alarms"),
    ("broker/control", "archives", "backup::archives"),
    ("broker/control", "cluster::door", "cluster::acceptor"),
    (
        "broker/control",
        "cluster::nodes::companions",
        "cluster::nodes::known_peers",
    ),
    (
        "broker/control",
        "cluster::registers",
        "cluster::replication",
    ),
    ("broker/control", "denials", "access::denials"),
    ("broker/control", "desk", "admin::handle"),
    ("broker/control", "gate", "access::authenticate"),
    ("broker/control", "managed::bans", "access::dynamic::bans"),
    (
        "broker/control",
        "managed::former",
        "access::dynamic::legacy",
    ),
    ("broker/control", "managed::rules", "access::dynamic::rules"),
    ("broker/control", "managed::users", "access::dynamic::users"),
    ("broker/control", "sampler", "monitoring::history"),
    ("broker/control", "warnings", "tasks::warnings"),
    ("broker/telemetry", "reach", "health"),
    ("broker/server", "access::beginning", "access::bootstrap"),
    ("broker/server", "access::rights", "access::acl"),
    ("shard/runtime", "shard::lanes", "shard::multi_stream"),
    ("shard/runtime", "whereabouts", "cpu_placement"),
    ("store/rocks", "mend", "rebuild"),
    ("store/rocks", "writer::keep_up", "writer::collect_garbage"),
];

/// Translates the filters in `modules` that match only a module's old path to its current path. As in any filter, the longest
/// matching prefix decides.
pub(super) fn translate<L: Copy>(modules: &[(String, L)]) -> impl Iterator<Item = (String, L)> {
    MOVED.iter().filter_map(|(name, released, present)| {
        let name = name.replace("broker/server", "skein").replace('/', "_");
        let [released, present] = [released, present].map(|path| format!("{name}::{path}"));
        let matching = modules
            .iter()
            .filter(|(path, _)| released.starts_with(path));
        let (path, level) = matching.max_by_key(|(path, _)| path.len())?;
        (!present.starts_with(path)).then_some((present, *level))
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn every_present_path_is_a_module() {
        for (name, _, present) in MOVED {
            let file = format!("../../{name}/src/{}.rs", present.replace("::", "/"));
            let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(&file);
            assert!(path.is_file(), "{file}");
        }
    }
}
