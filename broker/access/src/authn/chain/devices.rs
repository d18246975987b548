//! The binding between an enrolled device and its client ID.
//!
//! The device of an isolated tenant is the user `tenant:<name>:<ID>`. That name alone gives it its tenant.

use std::sync::Arc;

use shard_engine::Grant;
use wire_message::ClientId;

use super::{AttributeRules, Authenticator, Chain, Passwords, Progress, UserSource};
use crate::credentials::{AuthContext, AuthRequest, Refusal, UserKey};

const OTHER_ID: &str = "an enrolled device must use its ID as its client ID";
const RESERVED_ID: &str = "the client ID belongs to an enrolled device";

impl Chain {
    /// Binds the devices of isolated tenants, if `rules` for finding a client's tenant are given.
    #[must_use]
    pub fn with_isolation(self, rules: Option<Arc<AttributeRules>>) -> Self {
        Self(self.0, rules)
    }

    /// Refuses an authenticated client if it is a device with another client ID, or has the client ID of a device that it is not.
    pub(super) fn enforce_binding(
        &self,
        mut grant: Grant,
        auth: &AuthRequest<'_>,
        progress: &mut Progress,
        context: &AuthContext<'_>,
    ) -> Result<Grant, Refusal> {
        let client = grant.client_id.as_deref().unwrap_or(auth.client);
        let claimed = grant.username.as_deref().or(auth.username);
        let user = claimed.filter(|_| grant.is_user || auth.is_name_verified);
        if user == Some(client) && self.1.is_none() || !self.has_dynamic() {
            return Ok(grant);
        }
        let is_device =
            |name: &str| (context.dynamic)(name).is_some_and(|it| it.password.is_for_device());
        let is_tenant_device =
            |name: &&str| ClientId::within_tenant(name).is_some() && is_device(name);
        let is_reserved_in_tenant = |rules: &AttributeRules| {
            let attributes = rules.verified(auth, progress, &grant);
            let tenant = attributes.find(rules.tenant());
            let session = tenant.and_then(|tenant| ClientId::of_tenant(tenant, client));
            // An authenticator that looks users up by client ID would accept a device's secret in any tenant.
            session.is_some_and(|id| is_device(id.as_str())) || is_tenant_device(&client)
        };
        let cause = if let Some(rules) = &self.1
            && let Some(name) = user.filter(is_tenant_device)
        {
            let tenant = name.split(':').nth(1).unwrap_or_default();
            if ClientId::within_tenant(name) == Some(client)
                && grant.attributes.set(rules.tenant(), tenant)
            {
                return Ok(grant);
            }
            OTHER_ID
        } else if self.1.as_deref().is_some_and(is_reserved_in_tenant) {
            RESERVED_ID
        } else if user == Some(client) {
            return Ok(grant);
        } else if user.is_some_and(is_device) {
            OTHER_ID
        } else if !is_device(client) {
            return Ok(grant);
        } else if self.has_verified_client_id(progress) {
            grant.is_user |= claimed == Some(client);
            return Ok(grant);
        } else {
            RESERVED_ID
        };
        progress.cause = Some(cause.into());
        Err(Refusal::FORBIDDEN)
    }

    /// Whether the built-in database has accepted the client by its client ID.
    fn has_verified_client_id(&self, progress: &Progress) -> bool {
        matches!(
            self.0
                .get(progress.position)
                .map(|link| &link.authenticator),
            Some(Authenticator::Passwords(Passwords {
                user_key: UserKey::ClientId,
                source: UserSource::Dynamic,
                ..
            }))
        )
    }
}
