//! Refuses a rolling upgrade from a version without replication.

use std::path::Path;

use anyhow::bail;
use broker_config::Config;
use broker_control::find_older_node;

use super::{KeyFile, SharedTls, discovery, tls};

/// Fails if a node of such a version is running, unless this node has been upgraded already.
pub(super) async fn check_peers(
    config: &Config,
    keys: &KeyFile,
    certificates: Option<SharedTls>,
) -> anyhow::Result<()> {
    let data_dir = Path::new(&config.node.data_dir);
    if data_dir.join("partition-map-id").exists() {
        return Ok(());
    }
    let (tls, peers) = (tls(config, certificates), data_dir.join("nodes"));
    let search = find_older_node(
        &config.cluster.name,
        &keys.keys,
        tls,
        discovery(config),
        &peers,
    );
    if let Some((name, address)) = search.await {
        bail!(
            "node `{name}` at {address} runs Skein 0.2 or earlier, and the upgrade to {} needs one full restart: stop all nodes, \
             then start them with the new version; this node's data has not been converted",
            env!("CARGO_PKG_VERSION")
        );
    }
    Ok(())
}
