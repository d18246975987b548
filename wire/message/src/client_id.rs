//! Client identifiers.

use core::fmt;

use crate::{Seed, ShardId};

/// How the ID of a tenant's client begins: `tenant:<name>:<its own ID>`.
const TENANT: &str = "tenant:";

/// The name a client gives itself, or that it was assigned.
///
/// At most 65,535 bytes of valid MQTT text; limits below that are the session's business.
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

    /// The shard where the session of client `id` lives. It is the same in every tenant, so a connection can go there before
    /// authentication has found its tenant.
    ///
    /// # Panics
    ///
    /// If `shards` is zero.
    #[must_use]
    pub fn home(mut id: &str, shards: usize, seed: Seed) -> ShardId {
        // A client's own ID may have that form too.
        while let Some(own) = Self::within_tenant(id) {
            id = own;
        }
        let shard = seed.hash(id.as_bytes()) % (shards as u64);
        ShardId(u8::try_from(shard).expect("a process has at most SHARDS_MAX shards"))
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
    fn a_tenant_changes_the_id_and_not_the_home() {
        for own in ["", "a", "a:b", "tenant:", "tenant:globex:a"] {
            let id = ClientId::of_tenant("acme", own).expect("valid");
            assert_eq!(ClientId::within_tenant(id.as_str()), Some(own));
            let home = |id| ClientId::home(id, 64, Seed(7));
            assert_eq!(home(id.as_str()), home(own), "{own}");
        }
    }

    #[test]
    fn an_ambiguous_or_overlong_id_is_not_made() {
        assert_eq!(ClientId::of_tenant("acme:a", "b"), None);
        assert_eq!(ClientId::of_tenant("acme", &"x".repeat(65_530)), None);
    }
}
