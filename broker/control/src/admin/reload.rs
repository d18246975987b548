//! Reading the configuration again, and changing it.

use std::collections::BTreeMap;

use broker_config::is_account_key;
use broker_consensus::{Revision, Values};
use tokio::sync::{mpsc, oneshot};

/// A wish about the configuration, answered with what has changed, or with why nothing has.
#[derive(Debug)]
pub struct ReloadRequest {
    /// What is wanted.
    pub wish: ConfigAction,
    /// Where the answer goes.
    pub answer: oneshot::Sender<Result<String, String>>,
}

/// What is to become of the configuration, and of what follows it.
#[derive(Debug)]
pub enum ConfigAction {
    /// The cluster's values are put in force.
    Apply(SharedConfig),
    /// The node's own values are changed.
    Change(ConfigChange),
    /// A change of the cluster's values is validated, and the values that would follow are sent back.
    Plan(SharedConfig, oneshot::Sender<Values>),
    /// It is read again.
    Read,
    /// It stays as it is, and the listener of this name is closed and opened again.
    Restart(Box<str>),
}

/// New values of keys, all of them or none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConfigChange {
    /// Values as HOCON, by key; `None`: what the file says is to hold again.
    pub values: BTreeMap<String, Option<String>>,
    /// Who wants that.
    pub by: String,
    /// When, as text.
    pub at: String,
    /// Nothing is to be changed: only whether it could be, and what would follow, is wanted.
    pub is_trial: bool,
    /// It is for this node alone, also in a cluster.
    pub is_node_only: bool,
    /// The version whose values are to be restored, instead of `values`.
    pub restores: Option<u64>,
}

impl ConfigChange {
    /// Whether it changes dashboard users or API keys, and nothing else.
    #[must_use]
    pub fn is_about_accounts(&self) -> bool {
        let mut keys = self.values.keys();
        self.restores.is_none() && keys.len() > 0 && keys.all(|key| is_account_key(key))
    }

    /// Its entry in a history; `node` was asked.
    pub(crate) fn revision(&self, node: &str) -> Revision {
        Revision {
            id: u64::from_le_bytes(crate::rng::random_bytes().unwrap_or_default()),
            version: 0,
            by: self.by.clone(),
            at: self.at.clone(),
            at_ms: crate::clock::wall_time().0,
            node: node.to_owned(),
            restores: self.restores,
        }
    }
}

/// The values that all nodes of a cluster share.
#[derive(Clone, Debug)]
pub struct SharedConfig {
    /// Identifies the cluster's configuration.
    pub lineage: u64,
    /// Identifies the configuration that it was restored from, whose values it supersedes.
    pub origin: Option<u64>,
    /// The values.
    pub values: Values,
    /// The request that changes them, if this node was asked.
    pub change: Option<ConfigChange>,
}

/// Asks for it, and waits.
pub(crate) async fn request(
    to: &mpsc::Sender<ReloadRequest>,
    wish: ConfigAction,
) -> Result<String, String> {
    let (answer, answered) = oneshot::channel();
    let is_ending = || "the broker is shutting down".to_owned();
    let request = ReloadRequest { wish, answer };
    to.send(request).await.map_err(|_| is_ending())?;
    answered.await.unwrap_or_else(|_| Err(is_ending()))
}
