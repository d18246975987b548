//! Which nodes there are, and who may connect, without shards.

use core::time::Duration;

use cluster_link::link::Removed;
use cluster_link::membership::{ClusterKey, Keyring, Profile};
use store_model::UnixMillis;
use tokio::sync::mpsc::UnboundedReceiver;

use super::*;
use crate::cluster::tls::Tls;

/// Shards of the node.
pub(in crate::cluster) const SHARDS: usize = 2;

const OTHER: NodeId = NodeId([2; 16]);

const NOW: UnixMillis = UnixMillis(1000);

/// A node that knows nobody, and the orders to its shards.
pub(in crate::cluster) fn nodes() -> (Arc<Nodes>, UnboundedReceiver<(ShardId, ClusterOrder)>) {
    let (orders, ordered) = mpsc::unbounded_channel();
    let own = LocalNode {
        cluster: "c".into(),
        name: "n".into(),
        node: NodeId([1; 16]),
        run: 1,
        address: "127.0.0.1:1".parse().unwrap_or_else(|_| unreachable!()),
        session_wait: Duration::from_secs(5),
        keys: Keyring {
            sending: ClusterKey::new(&[7; 32]),
            accepted: None,
        },
        tls: Tls::default(),
    };
    let figures = (0..SHARDS).map(|_| Arc::default()).collect();
    let nodes = Nodes::new(
        own,
        100,
        SHARDS,
        orders,
        mpsc::unbounded_channel().0,
        figures,
    );
    (Arc::new(nodes), ordered)
}

/// Another node, as gossip tells of it.
pub(in crate::cluster) fn other(run: u64, weight: u16) -> Member {
    let address = "127.0.0.1:1".parse().unwrap_or_else(|_| unreachable!());
    let mut profile = Profile::new("other", address);
    profile.weight = weight;
    Member {
        node: OTHER,
        run,
        profile: Arc::new(profile),
    }
}

/// Whether the other node may connect in this run.
fn admits(nodes: &Nodes, run: u64) -> bool {
    nodes.admits(&Greeting {
        node: OTHER,
        run,
        shard: 0,
        shards: 1,
    })
}

#[tokio::test]
async fn a_forgotten_node_may_connect_when_gossip_has_heard_of_it_again() {
    let (nodes, _orders) = nodes();
    assert!(admits(&nodes, 5), "nobody has heard of it yet");
    nodes.up(&other(5, 100));
    nodes.down(OTHER);
    assert!(admits(&nodes, 5), "it may be back before gossip knows");
    nodes.table().nodes[0].state = MemberState::Gone;
    assert!(!admits(&nodes, 5));
    nodes.up(&other(5, 100));
    assert!(admits(&nodes, 5));
}

#[tokio::test]
async fn of_two_processes_that_are_one_node_the_earlier_one_may_not_connect() {
    let (nodes, _orders) = nodes();
    nodes.up(&other(5, 100));
    assert!(!admits(&nodes, 4) && admits(&nodes, 5));
    assert!(admits(&nodes, 6), "it has started again");
}

#[tokio::test]
async fn a_node_that_others_go_on_without_takes_them_for_down_and_looks_for_none() {
    let (nodes, mut orders) = nodes();
    nodes.up(&other(5, 100));
    nodes.part();
    let known = nodes.view().members.remove(0);
    assert_eq!((known.state, known.address), (MemberState::Down, None));
    let mut down = 0;
    while let Ok((_, order)) = orders.try_recv() {
        down += usize::from(matches!(order, ClusterOrder::Down(_)));
    }
    assert_eq!(down, SHARDS);
    nodes.take_missed([other(5, 100)].into_iter());
    assert_eq!(nodes.view().members[0].state, MemberState::Down);
    assert!(!admits(&nodes, 6), "nobody may come");
    assert!(!nodes.connect(ShardId(0), ClusterOrder::Compare));
    assert!(orders.try_recv().is_err(), "nor who was about to");
    assert_eq!(nodes.remove("other", NOW), Err(DepartureError::Left));
}

/// Orders to forget a node since the last call.
fn forgotten(orders: &mut UnboundedReceiver<(ShardId, ClusterOrder)>) -> usize {
    let orders = core::iter::from_fn(|| orders.try_recv().ok());
    let forget = orders.filter(|(_, order)| matches!(order, ClusterOrder::Forget(_)));
    forget.count()
}

#[tokio::test]
async fn a_node_that_is_removed_is_forgotten_at_once_and_joins_as_a_new_one() {
    let (nodes, mut orders) = nodes();
    nodes.up(&other(5, 100));
    for (name, error) in [
        ("other", DepartureError::Up),
        ("n", DepartureError::Own),
        ("nobody", DepartureError::Unknown),
    ] {
        assert_eq!(nodes.remove(name, NOW), Err(error));
    }
    nodes.down(OTHER);
    assert_eq!(forgotten(&mut orders), 0);
    assert_eq!(nodes.remove(&OTHER.to_string(), NOW), Ok(()));
    assert_eq!(forgotten(&mut orders), SHARDS);
    assert!(nodes.view().members.is_empty());
    assert_eq!(nodes.remove("other", NOW), Err(DepartureError::Unknown));
    nodes.up(&other(6, 100));
    nodes.down(OTHER);
    assert_eq!(forgotten(&mut orders), 0, "it is waited for again");
    assert_eq!(nodes.view().members[0].state, MemberState::Down);
}

#[tokio::test]
async fn a_node_that_is_removed_elsewhere_is_forgotten_when_it_is_down_here_too() {
    let (nodes, mut orders) = nodes();
    let removed = |run, at| Removed {
        node: OTHER.0,
        run,
        at,
    };
    let told = || -> Vec<Removed> {
        let removals = nodes.removals().borrow().clone();
        removals.into_iter().filter_map(Removal::word).collect()
    };
    nodes.up(&other(5, 100));
    nodes.give_up(removed(5, 1));
    assert_eq!(nodes.view().members[0].state, MemberState::Up);
    assert_eq!(told(), [removed(5, 1)], "others may not know yet");
    nodes.down(OTHER);
    assert_eq!(forgotten(&mut orders), SHARDS);
    // It was out of reach only, and somebody has not heard yet that it is back.
    nodes.up(&other(5, 100));
    nodes.give_up(removed(5, 1));
    assert!(told().is_empty());
    nodes.down(OTHER);
    assert_eq!(forgotten(&mut orders), 0);
    nodes.give_up(removed(4, 2));
    assert_eq!(forgotten(&mut orders), 0, "that was an earlier run");
    nodes.give_up(removed(5, 3));
    assert_eq!(forgotten(&mut orders), SHARDS);
}

#[tokio::test]
async fn a_new_node_gets_the_number_of_one_that_is_gone_for_good_when_no_other_is_left() {
    let (nodes, mut orders) = nodes();
    let member = |number: u8| Member {
        node: NodeId([number; 16]),
        ..other(5, 100)
    };
    for number in (2..).take(PEERS_MAX - 1) {
        nodes.up(&member(number));
    }
    let new = member(200);
    nodes.up(&new);
    assert!(
        !nodes.table().numbers.contains_key(&new.node),
        "all are there"
    );
    nodes.table().nodes[7].state = MemberState::Gone;
    while orders.try_recv().is_ok() {}
    // It goes on to connect, and gossip does not tell of it again.
    let greeting = Greeting {
        node: new.node,
        run: new.run,
        shard: 0,
        shards: 1,
    };
    assert!(nodes.partner(&greeting).is_none());
    nodes.take_missed([member(2), new.clone()].into_iter());
    let known = nodes.view().members.remove(7);
    assert_eq!(known.state, MemberState::Up);
    assert_eq!(known.address, Some(new.profile.address));
    let numbers = nodes.table().numbers.clone();
    assert_eq!(numbers.get(&new.node), Some(&Peer(7)));
    assert!(!numbers.contains_key(&member(9).node));
    let first = orders.try_recv();
    assert!(
        matches!(first, Ok((_, ClusterOrder::Roster(_)))),
        "shards hear first who it is: {first:?}"
    );
}

#[tokio::test]
async fn a_node_is_replaced_by_a_live_one_of_its_name_unless_that_is_the_default() {
    let default = broker_config::load(None, []).expect("the defaults are valid");
    for (name, is_replaced) in [("other", true), (&*default.config.node.name, false)] {
        let (nodes, _orders) = nodes();
        let member = |node| Member {
            node,
            run: 1,
            profile: Arc::new(Profile::new(name, nodes.own.address)),
        };
        let replaced = || -> Vec<bool> {
            let members = nodes.view().members;
            members.iter().map(|member| member.is_replaced).collect()
        };
        nodes.up(&member(OTHER));
        nodes.down(OTHER);
        assert_eq!(replaced(), [false]);
        nodes.up(&member(NodeId([3; 16])));
        assert_eq!(replaced(), [is_replaced, false]);
    }
}
