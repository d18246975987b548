//! Module paths of earlier releases, which log filters may still name.

/// Modules that log and have moved: the crate, the released path, and the present one.
const MOVED: [(&str, &str, &str); 18] = [
    ("api", "guard", "middleware"),
    ("api", "publish", "routes::messages::publish"),
    ("api", "topic_metrics", "routes::monitoring::topic_metrics"),
    ("api", "traces::keeper", "routes::monitoring::traces::store"),
    ("control", "alarms", "monitoring::alarms"),
    ("control", "archives", "backup::archives"),
    ("control", "cluster::door", "cluster::acceptor"),
    (
        "control",
        "cluster::nodes::companions",
        "cluster::nodes::known_peers",
    ),
    ("control", "cluster::registers", "cluster::replication"),
    ("control", "denials", "access::denials"),
    ("control", "desk", "admin::handle"),
    ("control", "gate", "access::authenticate"),
    ("control", "managed::bans", "access::dynamic::bans"),
    ("control", "managed::former", "access::dynamic::legacy"),
    ("control", "managed::rules", "access::dynamic::rules"),
    ("control", "managed::users", "access::dynamic::users"),
    ("control", "sampler", "monitoring::history"),
    ("control", "warnings", "tasks::warnings"),
];

/// The present paths of the modules that `parts` select only by a released path, with their levels. As in any filter, the longest
/// matching prefix decides.
pub(super) fn present<L: Copy>(parts: &[(String, L)]) -> impl Iterator<Item = (String, L)> {
    MOVED.iter().filter_map(|(name, released, present)| {
        let [released, present] = [released, present].map(|path| format!("broker_{name}::{path}"));
        let matching = parts.iter().filter(|(path, _)| released.starts_with(path));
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
            let file = format!("../{name}/src/{}.rs", present.replace("::", "/"));
            let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(&file);
            assert!(path.is_file(), "{file}");
        }
    }
}
