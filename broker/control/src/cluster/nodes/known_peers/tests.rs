//! A node that starts again knows whom it knew before.

use super::super::tests::{SHARDS, nodes, other};
use super::*;

/// What a run knows of others, as a later one reads it.
fn reread(nodes: &Nodes) -> Vec<KnownPeer> {
    let folder = tempfile::tempdir().expect("there is a place");
    let file = folder.path().join("nodes");
    fs::write(&file, write(&nodes.known_peers().borrow())).expect("written");
    read(&file)
}

#[tokio::test]
async fn a_node_that_starts_again_waits_for_those_that_are_away() {
    let (before, _orders) = nodes();
    before.up(&other(5, 100));
    let (after, mut orders) = nodes();
    after.recall(reread(&before));
    let member = after.view().members.remove(0);
    assert_eq!((&*member.name, member.state), ("other", MemberState::Down));
    assert!(member.address.is_some(), "it is looked for");
    let orders = core::iter::from_fn(|| orders.try_recv().ok());
    let down = orders.filter(|(_, order)| matches!(order, ClusterOrder::Down(_)));
    assert_eq!(down.count(), SHARDS);
    after.up(&other(6, 100));
    assert_eq!(after.view().members.len(), 1, "it is the same one");
}

#[tokio::test]
async fn who_was_forgotten_is_not_waited_for_after_a_start() {
    let (nodes, _orders) = nodes();
    nodes.up(&other(5, 100));
    nodes.down(other(5, 100).node);
    assert_eq!(reread(&nodes).len(), 1);
    nodes
        .remove("other", store_model::UnixMillis(1))
        .expect("it is down");
    assert!(reread(&nodes).is_empty());
}

#[tokio::test]
async fn a_node_that_has_left_knows_the_others_when_it_starts_again() {
    let (nodes, _orders) = nodes();
    nodes.up(&other(5, 100));
    nodes.part();
    assert_eq!(reread(&nodes).len(), 1);
}

#[test]
fn a_file_that_makes_no_sense_tells_of_nobody() {
    let folder = tempfile::tempdir().expect("there is a place");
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
