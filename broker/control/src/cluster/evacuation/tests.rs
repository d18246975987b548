//! Tests of the phases of an evacuation, without shards.

use cluster_link::Peer;
use cluster_link::membership::Member;
use tokio::sync::mpsc::UnboundedReceiver;
use wire_message::ShardId;

use super::super::nodes::tests::{self, SHARDS, nodes};
use super::*;

struct Node {
    evacuations: Arc<Evacuations>,
    nodes: Arc<Nodes>,
    orders: UnboundedReceiver<(ShardId, ClusterCommand)>,
    commands: mpsc::Receiver<GossipCommand>,
}

fn node() -> Node {
    let (commands, command_receiver) = mpsc::channel(16);
    let (nodes, ordered) = nodes();
    let reference = Some("configured:1883".into());
    Node {
        evacuations: Arc::new(Evacuations::new(
            Arc::clone(&nodes),
            commands,
            reference,
            100,
        )),
        nodes,
        orders: ordered,
        commands: command_receiver,
    }
}

fn other(weight: u16) -> Member {
    tests::other(1, weight)
}

fn order() -> EvacuationOrder {
    EvacuationOrder {
        is_whole: true,
        rate: 10,
        wait: Duration::from_mins(1),
        server_reference: None,
        is_permanent: false,
    }
}

impl Node {
    /// The evacuation orders sent to shards and the weights sent to gossip since the last call.
    fn sent(&mut self) -> (Vec<Option<Arc<Evacuation>>>, Vec<u16>) {
        let (mut orders, mut weights) = (Vec::new(), Vec::new());
        while let Ok((_, order)) = self.orders.try_recv() {
            if let ClusterCommand::Evacuate(evacuation) = order {
                orders.push(Some(evacuation));
            } else if matches!(order, ClusterCommand::CancelEvacuation) {
                orders.push(None);
            }
        }
        while let Ok(command) = self.commands.try_recv() {
            if let GossipCommand::Weight(weight) = command {
                weights.push(weight);
            }
        }
        (orders, weights)
    }
}

#[tokio::test(start_paused = true)]
async fn clients_are_redirected_after_the_load_balancer_delay() {
    let mut node = node();
    node.nodes.up(&other(100));
    assert_eq!(node.evacuations.begin(order(), None), Ok(()));
    assert_eq!(
        node.evacuations.begin(order(), None),
        Err(EvacuationError::InProgress)
    );
    tokio::time::sleep(Duration::from_secs(59)).await;
    let state = |node: &Node| node.evacuations.view().map(|view| view.state);
    assert_eq!(state(&node), Some(EvacuationState::Waiting));
    assert_eq!(node.sent(), (vec![], vec![]));
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(state(&node), Some(EvacuationState::Leaving));
    let evacuation = Some(Arc::new(Evacuation {
        rate: 10,
        reason: ReasonCode::UseAnotherServer,
        server_reference: Some("configured:1883".into()),
        is_whole: true,
    }));
    assert_eq!(node.sent(), (vec![evacuation; SHARDS], vec![0]));
    assert!(node.evacuations.end() && !node.evacuations.end());
    assert_eq!(node.sent(), (vec![None; SHARDS], vec![100]));
    assert_eq!(state(&node), None);
}

#[tokio::test(start_paused = true)]
async fn an_evacuation_stopped_during_the_delay_moves_no_client() {
    let mut node = node();
    node.nodes.up(&other(100));
    assert_eq!(node.evacuations.begin(order(), None), Ok(()));
    assert!(node.evacuations.end());
    let rebalance = EvacuationOrder {
        is_whole: false,
        wait: Duration::from_secs(100),
        ..order()
    };
    assert_eq!(node.evacuations.begin(rebalance, None), Ok(()));
    node.sent();
    tokio::time::sleep(Duration::from_secs(90)).await;
    assert_eq!(node.sent(), (vec![], vec![]));
    tokio::time::sleep(Duration::from_secs(20)).await;
    assert_eq!(node.sent().1, [0_u16; 0], "a rebalance keeps the weight");
}

#[tokio::test(start_paused = true)]
async fn a_weight_change_waits_until_the_evacuation_stops() {
    let mut node = node();
    node.evacuations.set_weight(100);
    assert_eq!(node.sent().1, [0_u16; 0], "the weight is unchanged");
    node.evacuations.set_weight(300);
    assert_eq!(node.sent().1, [300]);
    node.nodes.up(&other(100));
    assert_eq!(node.evacuations.begin(order(), None), Ok(()));
    tokio::time::sleep(Duration::from_secs(61)).await;
    node.evacuations.set_weight(200);
    assert_eq!(node.sent().1, [0]);
    assert!(node.evacuations.end());
    assert_eq!(node.sent().1, [200]);
}

#[tokio::test(start_paused = true)]
async fn an_evacuation_needs_a_target_and_a_valid_reference() {
    let node = node();
    assert_eq!(
        node.evacuations.begin(order(), None),
        Err(EvacuationError::NoTarget)
    );
    node.nodes.up(&other(0));
    assert_eq!(
        node.evacuations.begin(order(), None),
        Err(EvacuationError::NoTarget)
    );
    node.nodes.up(&other(100));
    let reference = EvacuationOrder {
        server_reference: Some("two\nlines".into()),
        ..order()
    };
    assert_eq!(
        node.evacuations.begin(reference, None),
        Err(EvacuationError::Reference)
    );
    assert_eq!(node.evacuations.view(), None);
    assert_eq!(node.nodes.departing(), None);
    let members = node.nodes.view().members;
    assert!(members.len() == 1 && members[usize::from(Peer(0).0)].takes_clients);
}
