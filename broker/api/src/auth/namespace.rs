//! The client IDs and topics that a request uses: the broker's, or those of one isolated tenant.

use core::convert::Infallible;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use broker_control::BrokerHandle;

use super::keys::{Caller, KeyError, is_tenant_name};
use crate::request::{ErrorCode, Problem};

/// Translates between the names in a request and the broker's. Without a tenant, they are the same.
///
/// A handler that admits tenants passes every client ID and topic through it, in both directions.
#[derive(Clone, Debug, Default)]
pub(crate) struct Namespace {
    tenant: Option<Box<str>>,
    /// `tenant:<name>:`, or empty.
    id_prefix: String,
    /// `tenants/<name>/`, or empty.
    mount: String,
}

impl Namespace {
    pub(crate) fn new(tenant: Option<&str>) -> Self {
        tenant.map_or_else(Self::default, |name| Self {
            tenant: Some(name.into()),
            id_prefix: format!("tenant:{name}:"),
            mount: format!("tenants/{name}/"),
        })
    }

    /// Refuses an invalid name, a removed tenant, and any tenant while the names of tenants are not reserved.
    pub(crate) fn check(broker: &BrokerHandle, tenant: &str) -> Result<(), Problem> {
        let message = if !is_tenant_name(tenant) {
            format!("`tenant`: {}", KeyError::Tenant)
        } else if !broker.isolates_tenants() {
            "`tenant` requires `tenants.isolate`".to_owned()
        } else if broker.tenants().is_some_and(|it| it.is_removed(tenant)) {
            "`tenant`: it was removed; create it again first".to_owned()
        } else {
            return Ok(());
        };
        Err(Problem::bad_request(message))
    }

    pub(crate) fn tenant(&self) -> Option<&str> {
        self.tenant.as_deref()
    }

    /// Counts messages towards the tenant's usage and rates, as if one of its clients had sent them.
    pub(crate) async fn charge(
        &self,
        broker: &BrokerHandle,
        messages: usize,
        bytes: usize,
    ) -> Result<(), Problem> {
        let Some(tenant) = self.tenant() else {
            return Ok(());
        };
        let tenants = broker.access_chain().await.tenants;
        if tenants.admit_messages(tenant, messages, bytes) {
            return Ok(());
        }
        let message = "the tenant's `messages_rate` or `bytes_rate` is exceeded; try again later";
        Err(Problem::new(ErrorCode::TooManyRequests, message))
    }

    /// The broker's ID for a client.
    pub(crate) fn client_id(&self, own: &str) -> String {
        format!("{}{own}", self.id_prefix)
    }

    /// The reverse of [`Self::client_id`]; `None` for a client outside of the tenant.
    pub(crate) fn own_id<'a>(&self, id: &'a str) -> Option<&'a str> {
        id.strip_prefix(self.id_prefix.as_str())
    }

    /// The broker's topic or filter. A prefix such as `$delayed/5/` or `$share/group/` stays in front.
    pub(crate) fn topic(&self, own: &str) -> String {
        let (prefix, rest) = shard_engine::split_prefix(own);
        format!("{prefix}{}{rest}", self.mount)
    }

    /// The reverse of [`Self::topic`]; `None` for a topic outside of the tenant.
    pub(crate) fn own_topic(&self, topic: &str) -> Option<String> {
        let (prefix, rest) = shard_engine::split_prefix(topic);
        let rest = rest.strip_prefix(self.mount.as_str())?;
        Some(format!("{prefix}{rest}"))
    }

    /// What precedes the tenant's topics; empty without a tenant.
    pub(crate) fn mount(&self) -> &str {
        &self.mount
    }
}

impl<S: Sync> FromRequestParts<S> for Namespace {
    type Rejection = Infallible;

    /// The tenant of the caller's key, or else the one that an operator has selected.
    async fn from_request_parts(parts: &mut Parts, _state: &S) -> Result<Self, Infallible> {
        let caller = parts.extensions.get::<Caller>();
        Ok(match caller.and_then(|it| it.tenant.as_deref()) {
            Some(tenant) => Self::new(Some(tenant)),
            None => parts.extensions.get::<Self>().cloned().unwrap_or_default(),
        })
    }
}

#[cfg(test)]
mod tests {
    use wire_message::ClientId;

    use super::*;

    #[test]
    fn names_read_back_only_in_their_own_tenant() {
        let [acme, other, all] = [Some("acme"), Some("acme2"), None].map(Namespace::new);
        let id = acme.client_id("tenant:acme2:a");
        let expected = ClientId::of_tenant("acme", "tenant:acme2:a").unwrap();
        assert_eq!(id, expected.as_str());
        assert_eq!(acme.own_id(&id), Some("tenant:acme2:a"));
        assert_eq!((other.own_id(&id), all.own_id(&id)), (None, Some(&*id)));
        for (own, topic) in [
            ("a/#", "tenants/acme/a/#"),
            ("$delayed/5/a", "$delayed/5/tenants/acme/a"),
            ("$share/g/a", "$share/g/tenants/acme/a"),
            ("tenants/acme2/a", "tenants/acme/tenants/acme2/a"),
        ] {
            assert_eq!(
                (acme.topic(own), all.topic(own)),
                (topic.into(), own.into())
            );
            assert_eq!(acme.own_topic(topic).as_deref(), Some(own));
            assert_eq!(other.own_topic(topic), None);
        }
    }
}
