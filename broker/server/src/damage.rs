//! The start of a cluster node whose store is damaged.
//!
//! The node leaves that store closed, admits no clients, and joins its cluster with an empty store in memory. Once it knows
//! whether other nodes can replace its data, it deletes or keeps the store, and starts again.

use core::convert::Infallible;
use std::path::Path;

use anyhow::{Context as _, anyhow};
use broker_config::Config;
use broker_control::{Control, DamagedStore};
use shard_runtime::ShardsSettings;
use tokio::task::spawn_blocking;
use tracing::info;

use crate::cluster::{MAP_ID, Membership};
use crate::service::{self, Restart};

/// The store of a cluster node, if it is damaged.
///
/// # Errors
///
/// If the store is in use or can't be read.
pub(crate) fn find(config: &Config) -> anyhow::Result<Option<DamagedStore>> {
    if config.cluster.key_file.is_empty() || !config.store.enabled {
        return Ok(None);
    }
    DamagedStore::find(config.node.data_dir.as_ref()).context("`node.data_dir`")
}

/// Gives the shards of a node with a damaged store one in memory.
pub(crate) fn replace_store(membership: Option<&Membership>, settings: &mut ShardsSettings) {
    if membership.is_some_and(|it| it.is_damaged)
        && let Some(store) = &mut settings.store
    {
        // Another folder, or the store would be marked as having missed writes.
        store.folder.push("memory");
        store.is_volatile = true;
    }
}

/// Serves clients, unless the store is `damaged`. In that case it returns [`Restart`], or why the store can't be repaired.
pub(crate) async fn serve_or_resolve(
    config: &Config,
    control: &Control,
    damaged: Option<DamagedStore>,
) -> anyhow::Result<Infallible> {
    let Some(store) = damaged else {
        service::become_ready(config, control).await
    };
    info!(
        code = "copies_checking",
        "The store is damaged; asking other nodes to check their copies"
    );
    let id_file = Path::new(&config.node.data_dir).join(MAP_ID);
    let have_copies = tokio::select! {
        found = control.has_intact_copies(&id_file) => found.context("`node.data_dir`")?,
        never = service::report_waiting("Other nodes check their copies of the damaged store") => never,
    };
    let resolved = spawn_blocking(move || store.resolve(have_copies)).await?;
    resolved.context("`node.data_dir`")?;
    Err(anyhow!(Restart(
        "the repair of the damaged store continues at the next start"
    )))
}
