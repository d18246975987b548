//! The ACL cache: recent decisions of the control plane, so that it is not asked for every message.

use core::hash::BuildHasher as _;

use shard_table::Recent;
use wire_message::{Instant, Seed};

use super::NEVER_AUTHORIZED;
use super::policy::{Access, AclAction, Permission};
use super::transport_info::PeerAddress;
use crate::key::ConnectionKey;
use crate::limits::DECISIONS_MAX;

/// The cached ACL decisions of all connections, in one table because most have none.
#[derive(Debug)]
pub(crate) struct AclCache {
    seed: Seed,
    /// Decisions by the hash of their request.
    recent: Recent<u64, Decision>,
    /// The number of recently cached decisions per connection.
    quotas: Recent<ConnectionKey, Quota>,
    /// The limit per connection: see [`Access::decisions_max`].
    quota_max: u32,
    /// The current [`Access::acl_version`].
    acl_version: u64,
    /// Whether the cache may hold decisions of an earlier version.
    has_stale: bool,
}

/// A connection and its peer address. A decision is valid for that address only.
type Requester = (ConnectionKey, PeerAddress);

/// A request without its topic: connection, IP address, and action flags.
type RequestKey = (ConnectionKey, u128, u8);

/// The number of decisions cached for one connection, and until when they count.
#[derive(Clone, Copy, Debug)]
struct Quota {
    count: u32,
    until: Instant,
}

#[derive(Debug)]
struct Decision {
    request_key: RequestKey,
    topic: Box<str>,
    permission: Permission,
    until: Instant,
    acl_version: u64,
}

impl AclCache {
    pub(super) fn new(seed: Seed, access: &dyn Access) -> Self {
        Self {
            seed,
            recent: Recent::new(DECISIONS_MAX, seed),
            quotas: Recent::new(DECISIONS_MAX, seed),
            quota_max: access.decisions_max(),
            acl_version: access.acl_version(),
            has_stale: false,
        }
    }

    /// Switches to a new policy. Decisions of earlier versions are unusable until [`Self::renew`]
    /// revalidates them. An unversioned policy or a lower version clears the cache.
    pub(super) fn change(&mut self, access: &dyn Access) {
        let acl_version = access.acl_version();
        self.quota_max = access.decisions_max();
        if acl_version == 0 || acl_version < self.acl_version {
            self.clear(access);
        } else if acl_version > self.acl_version {
            self.acl_version = acl_version;
            self.has_stale = !self.recent.is_empty();
        }
    }

    pub(super) fn clear(&mut self, access: &dyn Access) {
        *self = Self::new(self.seed, access);
    }

    /// Invalidates a connection's decisions. Scans the whole cache, which takes at most a
    /// millisecond.
    pub(super) fn forget(&mut self, connection: ConnectionKey) {
        let decisions = self.recent.values_mut();
        for decision in decisions.filter(|decision| decision.request_key.0 == connection) {
            (decision.until, decision.acl_version) = (Instant::ZERO, NEVER_AUTHORIZED);
        }
    }

    /// Whether the cache may hold decisions of an earlier version.
    pub(crate) const fn has_stale(&self) -> bool {
        self.has_stale
    }

    /// The version of the cached decision for this action, if it is older than the current one.
    pub(crate) fn stale_version(
        &mut self,
        requester: Requester,
        action: &AclAction<'_>,
    ) -> Option<u64> {
        let acl_version = self
            .entry(requester, action, self.hash(action))?
            .acl_version;
        (acl_version < self.acl_version).then_some(acl_version)
    }

    /// Marks the cached decision for this action as valid under the current version.
    pub(crate) fn renew(&mut self, requester: Requester, action: &AclAction<'_>) {
        let acl_version = self.acl_version;
        if let Some(decision) = self.entry(requester, action, self.hash(action)) {
            decision.acl_version = acl_version;
        }
    }

    /// The cached decision for this action, unless it is expired or stale.
    pub(crate) fn find(
        &mut self,
        requester: Requester,
        action: &AclAction<'_>,
        now: Instant,
    ) -> Option<Permission> {
        self.find_hashed(requester, action, self.hash(action), now)
    }

    /// Like [`Self::find`], with a precomputed topic hash.
    pub(crate) fn find_hashed(
        &mut self,
        requester: Requester,
        action: &AclAction<'_>,
        hash: u64,
        now: Instant,
    ) -> Option<Permission> {
        if self.recent.is_empty() {
            return None;
        }
        let acl_version = self.acl_version;
        let decision = self.entry(requester, action, hash)?;
        let is_valid = decision.until > now && decision.acl_version == acl_version;
        is_valid.then_some(decision.permission)
    }

    /// Caches a decision that expires at `until`.
    pub(crate) fn note(
        &mut self,
        requester: Requester,
        action: &AclAction<'_>,
        permission: Permission,
        until: Instant,
        now: Instant,
    ) {
        if until <= now {
            return;
        }
        let request_key = request_key(requester, action);
        let decision = Decision {
            request_key,
            topic: action.topic().into(),
            permission,
            until,
            acl_version: self.acl_version,
        };
        let slot = self.slot(self.hash(action), request_key);
        let is_known = self.recent.find(slot).is_some();
        if is_known || self.charge_quota(requester.0, until, now) {
            self.recent.insert(slot, decision);
        }
    }

    /// Charges one decision to the connection's quota. Returns false if the quota is exhausted.
    fn charge_quota(&mut self, connection: ConnectionKey, until: Instant, now: Instant) -> bool {
        let quota = self.quotas.find(connection);
        match quota.filter(|quota| quota.until > now) {
            Some(quota) if quota.count >= self.quota_max => false,
            Some(quota) => {
                quota.count += 1;
                true
            }
            None => {
                self.quotas.insert(connection, Quota { count: 1, until });
                true
            }
        }
    }

    /// The table key. It omits the address, so that after an address change the new decision
    /// replaces the old one.
    fn slot(&self, hash: u64, (connection, _, flags): RequestKey) -> u64 {
        self.seed.hash_one((hash, connection, flags))
    }

    /// The entry for this action, even if expired or stale. `hash` is the topic hash.
    fn entry(
        &mut self,
        requester: Requester,
        action: &AclAction<'_>,
        hash: u64,
    ) -> Option<&mut Decision> {
        let request_key = request_key(requester, action);
        let decision = self.recent.find(self.slot(hash, request_key))?;
        // Guard against hash collisions.
        let is_same = decision.request_key == request_key && *decision.topic == *action.topic();
        is_same.then_some(decision)
    }

    fn hash(&self, action: &AclAction<'_>) -> u64 {
        self.seed.hash(action.topic().as_bytes())
    }
}

fn request_key((connection, address): Requester, action: &AclAction<'_>) -> RequestKey {
    let flags = match action {
        AclAction::Publish { qos, retain, .. } => qos.bits() | u8::from(*retain) << 2,
        AclAction::Subscribe { qos, .. } => qos.bits() | 1 << 3,
    };
    (connection, address.ip_bits(), flags)
}

#[cfg(test)]
mod tests {
    use store_model::UnixMillis;
    use wire_message::Qos;
    use wire_mqtt::ReasonCode;

    use super::*;
    use crate::access::policy::{AclRules, AuthDecision, CredentialKind, Principal};

    fn on(topic: &str) -> AclAction<'_> {
        AclAction::Publish {
            topic,
            qos: Qos::AtMostOnce,
            retain: false,
        }
    }

    /// A policy with the given cache limit per client.
    #[derive(Debug)]
    struct Limited(u32);

    impl AclRules for Limited {
        fn permit(&self, _principal: &Principal<'_>, _action: &AclAction<'_>) -> Permission {
            Permission::Undecided
        }
    }

    impl Access for Limited {
        fn authenticate(
            &self,
            _: &Principal<'_>,
            _: CredentialKind,
            _: UnixMillis,
        ) -> AuthDecision {
            AuthDecision::Accept
        }

        fn disconnect_reason(
            &self,
            _principal: &Principal<'_>,
            _now: UnixMillis,
        ) -> Option<ReasonCode> {
            None
        }

        fn permits_all(&self) -> bool {
            false
        }

        fn decisions_max(&self) -> u32 {
            self.0
        }

        fn acl_version(&self) -> u64 {
            1
        }
    }

    fn from(index: u64) -> Requester {
        let address = core::net::SocketAddr::from(([192, 0, 2, 1], 5));
        (ConnectionKey::from_bits(index), address.into())
    }

    #[test]
    fn a_client_with_many_topics_evicts_no_other_client() {
        let mut decisions = AclCache::new(Seed(1), &Limited(100));
        let [greedy, other] = [1, 2].map(from);
        let now = Instant::from_secs(1);
        let mut note = |requester, topic: &str, now| {
            let ttl = core::time::Duration::from_mins(1);
            decisions.note(requester, &on(topic), Permission::Allow, now + ttl, now);
            decisions.find(requester, &on(topic), now).is_some()
        };
        assert!(note(other, "a", now));
        let topics = 2 * DECISIONS_MAX;
        let known = (0..topics).filter(|topic| note(greedy, &topic.to_string(), now));
        assert_eq!(known.count(), 100);
        assert!(
            note(greedy, "b", Instant::from_secs(61)),
            "the earlier decisions have expired"
        );
        assert!(decisions.find(other, &on("a"), now).is_some());
    }

    #[test]
    fn the_decisions_of_one_client_can_be_invalidated() {
        let mut decisions = AclCache::new(Seed(1), &Limited(2));
        let (now, until) = (Instant::from_secs(1), Instant::from_secs(9));
        for (requester, topic) in [(1, "a"), (1, "b"), (2, "a")] {
            decisions.note(from(requester), &on(topic), Permission::Allow, until, now);
        }
        decisions.forget(from(1).0);
        let mut known = |requester, topic| decisions.find(from(requester), &on(topic), now);
        assert_eq!((known(1, "a"), known(1, "b")), (None, None));
        assert_eq!(known(2, "a"), Some(Permission::Allow));
        assert_eq!(
            decisions.stale_version(from(1), &on("a")),
            Some(NEVER_AUTHORIZED),
            "it cannot be revalidated"
        );
        decisions.note(from(1), &on("a"), Permission::Deny, until, now);
        let known = decisions.find(from(1), &on("a"), now);
        assert_eq!(known, Some(Permission::Deny), "there is room for it");
    }
}
