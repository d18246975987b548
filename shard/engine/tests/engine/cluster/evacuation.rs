//! A node evicts the connections that it accepted: all, or those above its share.

use std::sync::Arc;
use std::time::Duration;

use shard_engine::Evacuation;
use wire_mqtt::{Connect, Packet, ReasonCode, Version};

use super::nodes::Nodes;
use crate::engine_stored::harness::Client;

impl Nodes {
    /// Starts an evacuation, or a rebalancing unless `is_whole`.
    fn evacuate(&mut self, node: usize, rate: u32, is_whole: bool) {
        if is_whole {
            self.weights[node] = 0;
            self.update_members();
        }
        let evacuation = Arc::new(Evacuation {
            rate,
            reason: ReasonCode::ServerMoved,
            server_reference: Some("b:1883".into()),
            is_whole,
        });
        for shard in 0..self.brokers[node].engines.len() {
            let evacuation = Arc::clone(&evacuation);
            self.brokers[node].call(shard, |engine, now, _| engine.evacuate(evacuation, now));
        }
    }

    fn cancel_evacuation(&mut self, node: usize) {
        for shard in 0..self.brokers[node].engines.len() {
            self.brokers[node].call(shard, |engine, _, _| engine.cancel_evacuation());
        }
    }

    fn evacuation_remaining(&self, node: usize) -> Option<u64> {
        let engines = self.brokers[node].engines.iter();
        engines
            .map(shard_engine::Engine::evacuation_remaining)
            .sum()
    }
}

/// The reason code and server reference of a client's last CONNACK or DISCONNECT.
fn last_reason(
    nodes: &mut Nodes,
    node: usize,
    client: Client,
) -> Option<(ReasonCode, Option<String>)> {
    let mut last_reason = None;
    nodes.brokers[node].take_with(client, |packet| {
        if let Packet::Disconnect(disconnect) = packet {
            let reference = disconnect.properties.server_reference;
            last_reason = Some((disconnect.reason, reference.map(str::to_owned)));
        } else if let Packet::Connack(connack) = packet {
            let reference = connack.properties.server_reference;
            last_reason = Some((connack.reason, reference.map(str::to_owned)));
        }
    });
    last_reason
}

#[test]
fn v5_4_11_clients_are_told_where_to_go_and_nobody_else_is_let_in() {
    let mut nodes = Nodes::new(&[2, 1]);
    let (new, _) = nodes.connect(0, &Connect::new(Version::V5, "new"));
    let (old, _) = nodes.connect(0, &Connect::new(Version::V311, "old"));
    nodes.brokers[0].take(old);
    nodes.evacuate(0, 1_000, true);
    nodes.advance(Duration::from_secs(2));
    let redirect = Some((ReasonCode::ServerMoved, Some("b:1883".to_owned())));
    assert!(nodes.brokers[0].is_closed(new) && nodes.brokers[0].is_closed(old));
    assert_eq!(nodes.brokers[0].count(|it| it.client_sent_away), 2);
    assert_eq!(last_reason(&mut nodes, 0, new), redirect);
    assert!(
        nodes.brokers[0].take(old).is_empty(),
        "3.1.1 has no server DISCONNECT"
    );
    let late = nodes.brokers[0].connect(&Connect::new(Version::V5, "late"));
    assert_eq!(last_reason(&mut nodes, 0, late), redirect);
    let late = nodes.brokers[0].connect(&Connect::new(Version::V311, "late"));
    let refused = (ReasonCode::ServerUnavailable, None);
    assert_eq!(last_reason(&mut nodes, 0, late), Some(refused));
    assert_eq!(nodes.evacuation_remaining(0), Some(0));
    nodes.cancel_evacuation(0);
    assert_eq!(nodes.evacuation_remaining(0), None);
    nodes.connect(0, &Connect::new(Version::V5, "late"));
}

#[test]
fn only_connections_that_the_node_accepted_are_evicted() {
    let mut nodes = Nodes::new(&[2, 1]);
    let names = [
        nodes.led_by(0, "in"),
        nodes.led_by(1, "out"),
        nodes.led_by(0, "late"),
    ];
    let (inbound, outbound) = (nodes.resume(1, &names[0]).0, nodes.resume(0, &names[1]).0);
    nodes.evacuate(0, 1_000, true);
    assert_eq!(nodes.evacuation_remaining(0), Some(1));
    nodes.advance(Duration::from_secs(1));
    assert_eq!(
        last_reason(&mut nodes, 0, outbound),
        Some((ReasonCode::ServerMoved, Some("b:1883".to_owned())))
    );
    assert!(!nodes.brokers[1].is_closed(inbound));
    assert_eq!(nodes.evacuation_remaining(0), Some(0));
    assert!(nodes.resume(1, &names[1]).1);
    nodes.resume(1, &names[2]);
}

fn with_60_clients(shards: &[usize]) -> Nodes {
    let mut nodes = Nodes::new(shards);
    for number in 0..60 {
        nodes.connect_clean(0, &format!("c{number}"));
    }
    nodes
}

#[test]
fn eviction_is_rate_limited_and_can_be_cancelled() {
    let mut nodes = with_60_clients(&[2, 1]);
    nodes.evacuate(0, 10, true);
    nodes.advance(Duration::from_secs(2));
    let left = nodes.sessions(0);
    assert!((30..=50).contains(&left), "{left} of 60 are left after 2 s");
    nodes.cancel_evacuation(0);
    nodes.advance(Duration::from_secs(1));
    assert_eq!(nodes.sessions(0), left);
}

#[test]
fn rebalancing_evicts_the_connections_above_the_share() {
    let mut nodes = with_60_clients(&[1, 2, 1]);
    nodes.evacuate(0, 1_000, false);
    nodes.advance(Duration::from_secs(1));
    for number in 0..40 {
        nodes.connect_clean(1, &format!("d{number}"));
    }
    nodes.advance(Duration::from_secs(10));
    assert_eq!(
        (nodes.sessions(0), nodes.evacuation_remaining(0)),
        (20, Some(0))
    );
}
