//! Evaluating the ACL for a client that need not exist.

use broker_access::{DecisionReason, needs_rule};
use shard_engine::{AclRequest, AclRules as _, OwnedPrincipal, Permission};

use super::BrokerHandle;
use crate::access::{BanError, deciding_rule, is_unmatched};

impl BrokerHandle {
    /// Evaluates the ACL for a client's request, and names the deciding rule.
    ///
    /// The result is [`Permission::Undecided`] if an external source would be queried.
    pub async fn test_access(
        &self,
        client: &OwnedPrincipal,
        request: &AclRequest,
    ) -> (Permission, String) {
        let access = self.0.access.chain().await;
        let policy = &access.policy;
        if client.grant.as_ref().is_some_and(|grant| grant.superuser) {
            return (Permission::Allow, "it is a superuser".to_owned());
        }
        let has_hooks = access.hooks.as_ref().is_some_and(|it| it.authorizes());
        if has_hooks && is_unmatched(policy, &client.principal(), &request.intent()) {
            let reason = "no rule matches, so plugins and ExHook servers are asked";
            return (Permission::Undecided, reason.to_owned());
        }
        let (permission, is_matched) = policy.evaluate(&client.principal(), &request.intent());
        let reason = match policy.reason(&client.principal(), &request.intent()) {
            DecisionReason::NoMatch if needs_rule(&client.principal(), &request.intent()) => {
                deciding_rule(&access, client, request)
            }
            DecisionReason::NoMatch if permission == Permission::Undecided => {
                "all ACL sources are disabled".to_owned()
            }
            DecisionReason::NoMatch if is_matched => "no ACL source is enabled".to_owned(),
            DecisionReason::NoMatch => "no rule matches (`authorization.no_match`)".to_owned(),
            DecisionReason::Backend(backend) => {
                let name = access.backends.name(backend).unwrap_or("authorization");
                format!("no earlier rule matches, so `{name}` is asked")
            }
            DecisionReason::Dynamic(..) | DecisionReason::ClientRule | DecisionReason::Rule(_) => {
                deciding_rule(&access, client, request)
            }
        };
        (permission, reason)
    }

    /// Lifts all bans that operators have made.
    ///
    /// # Errors
    ///
    /// [`BanError::Io`].
    pub async fn unban_all(&self) -> Result<(), BanError> {
        // The shards are updated even if only some batches were written.
        let cleared = self.change(|dynamic| Ok::<_, BanError>(Some(dynamic.bans.clear())));
        cleared.await?.unwrap_or(Ok(()))
    }
}
