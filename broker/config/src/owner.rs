//! Who owns a key: one node, or the cluster.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use crate::changes::segments;
use crate::check::segment;
use crate::document::parse_value;
use crate::json::json;
use crate::node::{Content, Node};
use crate::{Changes, FileSnapshot, Origin, keys};

/// The declared keys of a section as segments, with their owners.
type Patterns = Vec<(Vec<String>, Owner)>;

/// The sections in which not every key is the cluster's.
static SECTIONS: LazyLock<BTreeMap<String, Patterns>> = LazyLock::new(|| {
    let mut sections = BTreeMap::<_, Patterns>::new();
    for key in keys() {
        let pattern: Vec<_> = key.path.split('.').map(str::to_owned).collect();
        let section = sections.entry(pattern[0].clone()).or_default();
        section.push((pattern, key.owner));
    }
    sections.retain(|_, all| all.iter().any(|(_, owner)| *owner != Owner::Cluster));
    sections
});

/// The owner of a key. It is declared with the key, as in `; of Node`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    /// All nodes have the same value.
    Cluster,
    /// The value describes one node, and never reaches another.
    Node,
    /// As [`Self::Node`], but a change can give all nodes one value. Otherwise a listener could not be added to all at once. A file
    /// or an archive brings its value only to nodes that have none.
    NodeOrCluster,
}

impl Owner {
    /// The owner of a key. A section is the cluster's, unless all its keys have one other owner.
    #[must_use]
    pub fn of(key: &str) -> Self {
        segments(key).map_or(Self::Cluster, |path| Self::at(&path))
    }

    /// Takes the values of [`Self::Node`] out of the object that `value` sets at `key`. Returns them as JSON, by key.
    pub fn take_node_values(key: &str, value: &mut String) -> Vec<(String, String)> {
        let part = owned_part(key, value).filter(|(path, _)| Self::at(path) == Self::Cluster);
        let Some((mut path, mut rest)) = part else {
            return Vec::new();
        };
        let taken = take_owned(&mut rest, &mut path, &|it| it.owner == Self::Node);
        if !taken.is_empty() {
            *value = json(rest).to_string();
        }
        let entry = |it: Owned| (it.key(), json(it.value).to_string());
        taken.into_iter().map(entry).collect()
    }

    fn at(path: &[String]) -> Self {
        let path = declared(path);
        let patterns = path.first().and_then(|section| SECTIONS.get(section));
        let matching = patterns.into_iter().flatten().filter(|(pattern, _)| {
            let mut pairs = pattern.iter().zip(path);
            pairs.all(|(declared, name)| declared.starts_with('<') || declared == name)
        });
        let owners = matching.map(|(_, owner)| *owner);
        let common = owners.reduce(|one, other| if one == other { one } else { Self::Cluster });
        common.unwrap_or(Self::Cluster)
    }
}

/// A value that is not the cluster's alone.
pub(crate) struct Owned {
    pub(crate) path: Vec<String>,
    pub(crate) value: Node,
    pub(crate) owner: Owner,
}

impl Owned {
    pub(crate) fn key(&self) -> String {
        key_of(&self.path)
    }
}

/// Joins segments to a key.
pub(crate) fn key_of(path: &[String]) -> String {
    let names: Vec<_> = path.iter().map(|name| segment(name)).collect();
    names.join(".")
}

/// Removes and returns the values below `node`, which is at `path`, that are not the cluster's alone and that `is_taken` chooses.
pub(crate) fn take_owned(
    node: &mut Node,
    path: &mut Vec<String>,
    is_taken: &dyn Fn(&Owned) -> bool,
) -> Vec<Owned> {
    let (Content::Object(fields), mut taken) = (&mut node.content, Vec::new()) else {
        return Vec::new();
    };
    fields.retain(|name, field| {
        path.push(name.clone());
        let owned = match Owner::at(path) {
            Owner::Cluster if may_have_owned(path) => {
                taken.extend(take_owned(field, path, is_taken));
                None
            }
            Owner::Cluster => None,
            owner @ (Owner::Node | Owner::NodeOrCluster) => Some(Owned {
                path: path.clone(),
                value: field.clone(),
                owner,
            }),
        };
        path.pop();
        let chosen = owned.filter(is_taken);
        let stays = chosen.is_none();
        taken.extend(chosen);
        stays
    });
    taken
}

impl Changes {
    /// Removes the values that must not reach the node whose file is `own`, and returns their keys: those of
    /// [`Owner::Node`], and those of [`Owner::NodeOrCluster`] that the file sets.
    pub fn remove_node_values(&mut self, own: &FileSnapshot) -> Vec<String> {
        let is_foreign = |owner, path: &[String]| match owner {
            Owner::Cluster => false,
            Owner::Node => true,
            Owner::NodeOrCluster => own.at(path).is_some(),
        };
        let mut removed = Vec::new();
        self.0.retain(|key, change| {
            let Some((mut path, mut value)) = owned_part(key, &change.value) else {
                return true;
            };
            if is_foreign(Owner::at(&path), &path) {
                removed.push(key.clone());
                return false;
            }
            let taken = take_owned(&mut value, &mut path, &|it| is_foreign(it.owner, &it.path));
            if !taken.is_empty() {
                change.value = json(value).to_string();
                removed.extend(taken.iter().map(Owned::key));
            }
            true
        });
        removed
    }
}

/// Parses a change, unless it is in a section that has only the cluster's keys.
pub(crate) fn owned_part(key: &str, value: &str) -> Option<(Vec<String>, Node)> {
    let path = segments(key).filter(|path| may_have_owned(path))?;
    Some((path, parse_value(value, &Origin::Default).ok()?))
}

fn may_have_owned(path: &[String]) -> bool {
    let section = declared(path).first();
    section.is_none_or(|section| SECTIONS.contains_key(section))
}

/// Where a key is declared: a gateway's listeners have the keys of MQTT's.
fn declared(path: &[String]) -> &[String] {
    match path {
        [section, _, name, ..] if section == "gateway" && name == "listeners" => &path[2..],
        [section] | [section, _] if section == "gateway" => &[],
        _ => path,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Change, Scope};

    #[test]
    fn a_section_is_a_nodes_only_if_all_its_keys_are() {
        for (keys, owner) in [
            ("node node.name cluster.tls api.bind", Owner::Node),
            (
                "listeners.ssl.\"a.b\".bind gateway.stomp.listeners.tcp.a.bind log.file.path",
                Owner::NodeOrCluster,
            ),
            (
                "api log.file listeners.tcp.a listeners.tcp.bind gateway tenants.isolate nodes a[0]",
                Owner::Cluster,
            ),
        ] {
            for key in keys.split(' ') {
                assert_eq!(Owner::of(key), owner, "{key}");
            }
        }
        let mut section = "{bind = 1, enable = true}".to_owned();
        let taken = Owner::take_node_values("api", &mut section);
        assert_eq!(taken, [("api.bind".to_owned(), "1".to_owned())]);
        assert_eq!(section, r#"{"enable":true}"#);
    }

    #[test]
    fn an_address_reaches_only_a_node_that_has_none() {
        let change = |(key, value): (&str, &str)| {
            let change = Change {
                value: value.to_owned(),
                by: String::new(),
                at: String::new(),
                scope: Scope::Cluster(1),
            };
            (key.to_owned(), change)
        };
        let kept = [
            ("listeners.tcp.new.bind", "3"),
            ("mqtt", "{max_inflight = 7}"),
        ];
        let mixed = [
            ("api", "{bind = 1, enable = true}"),
            ("gateway.stomp", "{listeners.tcp.a.bind = 4}"),
            ("listeners.tcp.a.bind", "2"),
            ("node.weight", "2"),
        ];
        let left = [
            ("api", r#"{"enable":true}"#),
            ("gateway.stomp", r#"{"listeners":{"tcp":{"a":{}}}}"#),
        ];
        let own = "listeners.tcp.a.bind = 5, gateway.stomp.listeners.tcp.a.bind = 6";
        let mut changes = Changes(kept.into_iter().chain(mixed).map(change).collect());
        let removed = changes.remove_node_values(&FileSnapshot::parse(own).unwrap());
        assert_eq!(
            removed.join(" "),
            "api.bind gateway.stomp.listeners.tcp.a.bind listeners.tcp.a.bind node.weight"
        );
        let expected = Changes(kept.into_iter().chain(left).map(change).collect());
        assert_eq!(changes, expected);
    }
}
