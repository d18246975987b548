//! The counters of gateways.

use broker_config::{GATEWAYS, GatewayKind};
use shard_gateway::Counter;

use super::family::{Families, Kind};
use crate::shards::Snapshot;

impl Snapshot {
    /// The counters of the gateway with this index in [`GATEWAYS`] by name, over all shards.
    pub fn gateway_counters(&self, gateway: usize) -> impl Iterator<Item = (&'static str, u64)> {
        Counter::ALL
            .into_iter()
            .map(move |(counter, name)| (name, self.total(gateway, counter)))
    }

    fn total(&self, gateway: usize, counter: Counter) -> u64 {
        let shards = self.loops.iter();
        shards
            .map(|shard| shard.gateways.of(gateway, counter))
            .sum()
    }
}

/// Writes the counters of those gateways that have an open listener.
pub(super) fn write(snapshot: &Snapshot, all: &mut Families) {
    let is_open = |(_, kind): &(usize, &GatewayKind)| {
        let mut listeners = snapshot.node.listeners.iter();
        listeners
            .any(|it| GatewayKind::of_listener(&it.name).is_some_and(|it| it.name == kind.name))
    };
    let open: Vec<_> = GATEWAYS.iter().enumerate().filter(is_open).collect();
    if open.is_empty() {
        return;
    }
    for (counter, name) in Counter::ALL {
        all.family(
            format!("skein_gateway_{name}_total"),
            Kind::Counter,
            help(counter),
        );
        for (number, kind) in &open {
            all.sample(&[("gateway", kind.name)], snapshot.total(*number, counter));
        }
    }
}

const fn help(counter: Counter) -> &'static str {
    match counter {
        Counter::Malformed => "Frames or datagrams that could not be decoded",
        Counter::Duplicates => "Repeated requests that were recognized",
        Counter::Retransmissions => "Datagrams sent again for lack of an acknowledgement",
        Counter::MessagesDropped => "Messages that the translator could not deliver",
        Counter::BytesReceived => "Protocol bytes received from devices",
        Counter::BytesSent => "Protocol bytes sent to devices",
        Counter::DatagramsReceived => "Datagrams received",
        Counter::DatagramsSent => "Datagrams sent",
        Counter::DatagramsDropped => {
            "Datagrams dropped at a full queue, by an access rule or for lack of a DTLS session"
        }
        Counter::AmplificationLimited => "Datagrams not sent because their address is unproven",
        Counter::HandshakesFailed => "DTLS handshakes that failed or timed out",
    }
}
