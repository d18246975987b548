//! The access chain in force, and the one that a change would lead to.

use tokio::sync::oneshot;

use super::BrokerHandle;
use crate::access::AccessChain;
use crate::admin::reload::{self, ConfigAction, ConfigChange};

impl BrokerHandle {
    /// The access chain in force.
    pub async fn access_chain(&self) -> AccessChain {
        self.0.access.chain().await
    }

    /// The access chain that `change` would lead to on this node. Nothing is applied.
    ///
    /// # Errors
    ///
    /// The reason why the change is invalid.
    pub async fn candidate_access(&self, change: ConfigChange) -> Result<AccessChain, String> {
        let current = self.access_chain().await;
        if change.values.is_empty() {
            return Ok(current);
        }
        let (sender, loaded) = oneshot::channel();
        reload::request(&self.0.reload, ConfigAction::LoadAccess(change, sender)).await?;
        let mut candidate = loaded.await.map_err(|error| error.to_string())?;
        let rules = current.dynamic.rules.dynamic_acl();
        candidate.policy = candidate.policy.with_dynamic_acl(rules).into();
        candidate.hooks = current.hooks;
        Ok(candidate)
    }
}
