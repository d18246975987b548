//! Tests of restoring the list of peers after a restart.

use super::super::tests::{SHARDS, map_of, nodes, other};
use super::*;

/// Writes the peers to a file and reads them back.
fn reread(nodes: &Nodes) -> Vec<KnownPeer> {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let file = folder.path().join("nodes");
    fs::write(&file, write(&nodes.known_peers().borrow())).expect("written");
    read(&file)
}

#[tokio::test]
async fn known_peers_are_restored_as_down() {
    let (before, _orders) = nodes();
    before.up(&other(5, 100));
    let (after, mut commands) = nodes();
    after.restore_peers(reread(&before));
    let member = after.view().members.remove(0);
    assert_eq!((&*member.name, member.state), ("other", MemberState::Down));
    assert!(member.address.is_some(), "the peer is dialled");
    let commands = core::iter::from_fn(|| commands.try_recv().ok());
    let down = commands.filter(|(_, command)| matches!(command, ClusterCommand::Down(_)));
    assert_eq!(down.count(), SHARDS);
    after.up(&other(6, 100));
    assert_eq!(after.view().members.len(), 1, "it is the same one");
}

#[tokio::test]
async fn a_removed_peer_is_not_restored() {
    let (nodes, _orders) = nodes();
    nodes.set_map(map_of(&nodes));
    nodes.up(&other(5, 100));
    nodes.down(other(5, 100).node);
    assert_eq!(reread(&nodes).len(), 1);
    nodes
        .remove("other", store_model::UnixMillis(1))
        .expect("it is down");
    assert!(reread(&nodes).is_empty());
}

#[tokio::test]
async fn a_detached_node_keeps_its_peers_for_the_next_start() {
    let (nodes, _orders) = nodes();
    nodes.up(&other(5, 100));
    nodes.detach();
    assert_eq!(reread(&nodes).len(), 1);
}

#[test]
fn a_missing_or_damaged_file_gives_no_peers() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let file = folder.path().join("nodes");
    assert!(read(&file).is_empty(), "there is none");
    let id = "07".repeat(16);
    let line = format!(r#"{{"id":"{id}","name":"a","address":"127.0.0.1:1","run":1,"weight":1}}"#);
    for (text, count) in [
        (format!("[{line}]"), 1),
        (format!("[{line}"), 0),
        (format!("[{}]", line.replace("07", "xx")), 0),
        (String::new(), 0),
    ] {
        fs::write(&file, &text).expect("written");
        assert_eq!(read(&file).len(), count, "{text}");
    }
}
