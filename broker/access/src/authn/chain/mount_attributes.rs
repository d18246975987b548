//! Limits the `client_attrs` of a token or a backend, so that none removes a mount point or a tenant by accident.

use shard_engine::Grant;

use super::{Chain, Progress};
use crate::authn::token::ClaimError;
use crate::credentials::Refusal;

const FIELD: &str = "client_attrs";

/// Whether an authenticator's `client_attrs` can be a whole mount point, which may be empty or have several levels.
#[derive(Debug)]
pub enum MountAttributes {
    /// No: an empty attribute refuses the client.
    Denied,
    /// Yes.
    Allowed {
        /// The attribute that holds the tenant, which is never empty. An empty name stands for none.
        tenant: Box<str>,
    },
}

impl Chain {
    /// Applies the [`MountAttributes`] of the authenticator that has accepted a client.
    pub(super) fn check_mount_attributes(
        &self,
        mut grant: Grant,
        progress: &mut Progress,
    ) -> Result<Grant, Refusal> {
        let link = self.0.get(progress.position);
        let sent = progress.claims.as_ref().and_then(|it| it.get(FIELD));
        // `jwt_values` may have filled an attribute that the token has left empty.
        let is_empty = |name: &str| {
            grant.attributes.values(name).next().is_none() || sent.is_some_and(|it| it[name] == "")
        };
        let is_valid = match link.map(|link| &link.mount_attributes) {
            Some(MountAttributes::Allowed { tenant }) => {
                !(grant.trusts_attribute(tenant) && is_empty(tenant))
            }
            Some(MountAttributes::Denied) | None => {
                let has_empty = grant.trusted_attributes.iter().any(|name| is_empty(name));
                grant.trusted_attributes = Box::default();
                !has_empty
            }
        };
        if is_valid {
            Ok(grant)
        } else if progress.claims.is_some() {
            progress.cause = Some(ClaimError::Invalid(FIELD).to_string().into());
            Err(Refusal::STALE)
        } else {
            progress.reject_field(FIELD);
            Err(Refusal::UNAVAILABLE)
        }
    }
}
