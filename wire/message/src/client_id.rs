//! Client identifiers.

use core::fmt;

use crate::{Placement, Seed, ShardId};

/// How the ID of a tenant's client begins: `tenant:<name>:<its own ID>`.
const TENANT: &str = "tenant:";

/// A client identifier, chosen by the client or assigned by the broker.
///
/// At most 65,535 bytes of valid MQTT text. The session layer enforces lower limits.
///
/// # Specification
///
/// MQTT 5.0 section 3.1.3.1.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ClientId(Box<str>);

impl ClientId {
    /// Wraps text that a decoder has checked.
    #[must_use]
    pub fn new(text: &str) -> Self {
        Self(text.into())
    }

    /// The name itself.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The ID under which the broker knows a client of a tenant. `None` if the tenant's name has a colon, which would make it
    /// ambiguous, or if it is too long.
    #[must_use]
    pub fn of_tenant(tenant: &str, id: &str) -> Option<Self> {
        let text = [TENANT, tenant, ":", id].concat();
        (!tenant.contains(':') && u16::try_from(text.len()).is_ok()).then(|| Self(text.into()))
    }

    /// The client's own part of an ID that has the form of [`Self::of_tenant`].
    #[must_use]
    pub fn within_tenant(id: &str) -> Option<&str> {
        Some(id.strip_prefix(TENANT)?.split_once(':')?.1)
    }

    /// The shard where the session of client `id` lives under [`Placement::ById`].
    ///
    /// # Panics
    ///
    /// If `shards` is zero.
    #[must_use]
    pub fn home(id: &str, shards: usize, seed: Seed) -> ShardId {
        Placement::ById.home(id, shards, seed)
    }
}

impl fmt::Display for ClientId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ambiguous_or_overlong_id_is_not_made() {
        assert_eq!(ClientId::of_tenant("acme:a", "b"), None);
        assert_eq!(ClientId::of_tenant("acme", &"x".repeat(65_530)), None);
    }
}
