//! Requests to reload or change the configuration.

use std::collections::BTreeMap;

use broker_config::{Effective, Export, FileSnapshot, is_account_key};
use broker_consensus::{Revision, Values};
use tokio::sync::{mpsc, oneshot};

use super::risks::Risks;
use crate::access::AccessChain;

/// A request to the owner of the configuration.
#[derive(Debug)]
pub struct ReloadRequest {
    /// The requested action.
    pub action: ConfigAction,
    /// Receives a description of what changed, or the reason why nothing did.
    pub answer: oneshot::Sender<Result<String, String>>,
}

/// An operation on the configuration or on a listener.
#[derive(Debug)]
pub enum ConfigAction {
    /// Apply the cluster's values.
    Apply(SharedConfig),
    /// Change the node's own values.
    Change(ConfigChange),
    /// Validate the values that another node proposes for the cluster, and send back their risks on this one and the keys
    /// that would change.
    Check(SharedConfig, oneshot::Sender<(Risks, Vec<String>)>),
    /// Send back the configuration as one file; if the flag is set, with the values that belong to this node.
    Export(bool, oneshot::Sender<Export>),
    /// Send back the values that a change would lead to, without applying it.
    Load(ConfigChange, oneshot::Sender<LoadedValues>),
    /// Send back the access chain that a change would lead to, without applying it.
    LoadAccess(ConfigChange, oneshot::Sender<AccessChain>),
    /// Validate a change to the cluster's values, and send back the resulting values and their risks on this node.
    Plan(SharedConfig, oneshot::Sender<(Values, Risks)>),
    /// Reload the configuration.
    Read,
    /// Close and reopen the named listener, without changing the configuration.
    Restart(Box<str>),
    /// Send back the values as they were written, with their secrets.
    Written(oneshot::Sender<serde_json::Value>),
}

/// The values of a configuration, including those that wait for a restart.
#[derive(Debug)]
pub struct LoadedValues {
    /// With defaults, and without secrets.
    pub effective: Vec<Effective>,
    /// As they were written, with their secrets.
    pub written: serde_json::Value,
    /// The node's configuration file, as of the last reload.
    pub file: FileSnapshot,
}

/// An atomic change of configuration values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent options")]
pub struct ConfigChange {
    /// The new values as HOCON, by key. `None` reverts a key to the value in the file.
    pub values: BTreeMap<String, Option<String>>,
    /// The author of the change.
    pub by: String,
    /// The time of the change, as text.
    pub at: String,
    /// Only validate the change and report its effect.
    pub is_dry_run: bool,
    /// Change only this node, even in a cluster.
    pub is_node_only: bool,
    /// The version whose values are to be restored, instead of `values`.
    pub restores: Option<u64>,
    /// With `restores`: also restore dashboard users and API keys, even revoked ones.
    pub restores_accounts: bool,
    /// Whether it may have [`Risks`].
    pub is_confirmed: bool,
    /// If it applies a file, the keys of that file which it need not set. They must be in force like the others.
    pub unchanged_keys: Option<Vec<String>>,
}

impl ConfigChange {
    /// Whether it changes dashboard users or API keys, and nothing else.
    #[must_use]
    pub fn is_about_accounts(&self) -> bool {
        let mut keys = self.values.keys();
        self.restores.is_none() && keys.len() > 0 && keys.all(|key| is_account_key(key))
    }

    /// The history entry for this change, which `node` received.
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
    /// The request that changes them, if this node received it.
    pub change: Option<ConfigChange>,
    /// Whether only explicit changes lead from the values in force to these: no rollback, restore or join.
    pub is_explicit: bool,
}

/// Sends a request and waits for its result.
pub(crate) async fn request(
    to: &mpsc::Sender<ReloadRequest>,
    action: ConfigAction,
) -> Result<String, String> {
    let (answer, result) = oneshot::channel();
    let shutting_down = || "the broker is shutting down".to_owned();
    let request = ReloadRequest { action, answer };
    to.send(request).await.map_err(|_| shutting_down())?;
    result.await.unwrap_or_else(|_| Err(shutting_down()))
}
