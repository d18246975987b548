//! Upgrading existing connections to TLS.

use cluster_link::NodeId;

use super::Nodes;
use crate::cluster::tls::ClusterTls;

impl Nodes {
    /// Reopens the connections to `node` that lack TLS, after it has connected with TLS.
    pub(in crate::cluster) fn upgrade_to_tls(&self, node: NodeId) {
        let table = self.table();
        let peer = table.numbers.get(&node);
        if let Some(node) = peer.and_then(|peer| table.nodes.get(usize::from(peer.0))) {
            node.tls_upgrade.send_replace(());
        }
    }

    /// Replaces the TLS settings. Connections that already use TLS are kept.
    pub(in crate::cluster) fn set_tls(&self, tls: Option<ClusterTls>) {
        let has_tls = tls.is_some();
        self.own.tls.set(tls);
        if has_tls {
            let table = self.table();
            table.nodes.iter().for_each(|node| {
                node.tls_upgrade.send_replace(());
            });
        }
    }
}
