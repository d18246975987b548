//! The ACL cache: recent decisions of the control plane, so that it is not asked for every message.

use core::hash::BuildHasher as _;

use shard_table::Recent;
use wire_message::{Instant, Seed};

use super::NEVER_JUDGED;
use super::policy::{Access, AclAction, Permission};
use super::transport_info::PeerAddress;
use crate::key::ConnectionKey;
use crate::limits::DECISIONS_MAX;

/// The cached ACL decisions of all connections, in one table because most have none.
#[derive(Debug)]
pub(crate) struct AclCache {
    seed: Seed,
    /// By the hash of what was asked.
    recent: Recent<u64, Decision>,
    /// How many of them were noted lately about each connection.
    shares: Recent<ConnectionKey, Share>,
    /// As many as are remembered about one connection: see [`Access::decisions_max`].
    share_max: u32,
    /// Which rights hold: see [`Access::edition`].
    edition: u64,
    /// Whether some may have been said under earlier ones.
    has_earlier: bool,
}

/// A connection and where its client is: what was said about it elsewhere is not said here.
type Whose = (ConnectionKey, PeerAddress);

/// What was asked, but for the topic: whose right, from which address, and everything else.
type Question = (ConnectionKey, u128, u8);

/// The number of decisions cached for one connection, and until when they count.
#[derive(Clone, Copy, Debug)]
struct Share {
    count: u32,
    until: Instant,
}

#[derive(Debug)]
struct Decision {
    question: Question,
    topic: Box<str>,
    permission: Permission,
    until: Instant,
    edition: u64,
}

impl AclCache {
    pub(super) fn new(seed: Seed, access: &dyn Access) -> Self {
        Self {
            seed,
            recent: Recent::new(DECISIONS_MAX, seed),
            shares: Recent::new(DECISIONS_MAX, seed),
            share_max: access.decisions_max(),
            edition: access.edition(),
            has_earlier: false,
        }
    }

    /// Other rights hold from now on. What was said before is good for nothing until [`Self::renew`] says otherwise; if nobody
    /// counts editions, or goes back to an earlier one, it is forgotten.
    pub(super) fn change(&mut self, access: &dyn Access) {
        let edition = access.edition();
        self.share_max = access.decisions_max();
        if edition == 0 || edition < self.edition {
            self.clear(access);
        } else if edition > self.edition {
            self.edition = edition;
            self.has_earlier = !self.recent.is_empty();
        }
    }

    pub(super) fn clear(&mut self, access: &dyn Access) {
        *self = Self::new(self.seed, access);
    }

    /// Forgets what was said about a connection. Looks at all that there is, which takes a millisecond at the most.
    pub(super) fn forget(&mut self, connection: ConnectionKey) {
        let decisions = self.recent.values_mut();
        for decision in decisions.filter(|decision| decision.question.0 == connection) {
            (decision.until, decision.edition) = (Instant::ZERO, NEVER_JUDGED);
        }
    }

    /// Whether something may have been said under earlier rights.
    pub(crate) const fn has_earlier(&self) -> bool {
        self.has_earlier
    }

    /// Under which earlier rights something was said about the same, if it was.
    pub(crate) fn earlier(&mut self, whose: Whose, intent: &AclAction<'_>) -> Option<u64> {
        let edition = self.said(whose, intent, self.hash(intent))?.edition;
        (edition < self.edition).then_some(edition)
    }

    /// What was said about the same holds under these rights, too.
    pub(crate) fn renew(&mut self, whose: Whose, intent: &AclAction<'_>) {
        let edition = self.edition;
        if let Some(decision) = self.said(whose, intent, self.hash(intent)) {
            decision.edition = edition;
        }
    }

    /// What was said about the same and still holds.
    pub(crate) fn find(
        &mut self,
        whose: Whose,
        intent: &AclAction<'_>,
        now: Instant,
    ) -> Option<Permission> {
        self.find_hashed(whose, intent, self.hash(intent), now)
    }

    /// The same for those who know the hash of the topic.
    #[expect(
        clippy::inline_always,
        reason = "the call would take 20 of 150 instructions"
    )]
    #[inline(always)]
    pub(crate) fn find_hashed(
        &mut self,
        whose: Whose,
        intent: &AclAction<'_>,
        hash: u64,
        now: Instant,
    ) -> Option<Permission> {
        if self.recent.is_empty() {
            return None;
        }
        let edition = self.edition;
        let decision = self.said(whose, intent, hash)?;
        let holds = decision.until > now && decision.edition == edition;
        holds.then_some(decision.permission)
    }

    /// Keeps what was said until then.
    pub(crate) fn note(
        &mut self,
        whose: Whose,
        intent: &AclAction<'_>,
        permission: Permission,
        until: Instant,
        now: Instant,
    ) {
        if until <= now {
            return;
        }
        let question = question(whose, intent);
        let decision = Decision {
            question,
            topic: intent.topic().into(),
            permission,
            until,
            edition: self.edition,
        };
        let place = self.place(self.hash(intent), question);
        let is_known = self.recent.find(place).is_some();
        if is_known || self.has_share(whose.0, until, now) {
            self.recent.insert(place, decision);
        }
    }

    /// Whether one more may be noted about a connection, and counts it.
    fn has_share(&mut self, connection: ConnectionKey, until: Instant, now: Instant) -> bool {
        let share = self.shares.find(connection);
        match share.filter(|share| share.until > now) {
            Some(share) if share.count >= self.share_max => false,
            Some(share) => {
                share.count += 1;
                true
            }
            None => {
                self.shares.insert(connection, Share { count: 1, until });
                true
            }
        }
    }

    /// Where a decision is; a client whose address changes has the next one in the same place.
    #[inline]
    fn place(&self, hash: u64, (connection, _, rest): Question) -> u64 {
        self.seed.hash_one((hash, connection, rest))
    }

    /// What was said about the same at whatever time; `hash` is that of the topic.
    #[expect(clippy::inline_always, reason = "as above")]
    #[inline(always)]
    fn said(&mut self, whose: Whose, intent: &AclAction<'_>, hash: u64) -> Option<&mut Decision> {
        let question = question(whose, intent);
        let decision = self.recent.find(self.place(hash, question))?;
        // Hashes can be the same.
        let is_same = decision.question == question && *decision.topic == *intent.topic();
        is_same.then_some(decision)
    }

    fn hash(&self, intent: &AclAction<'_>) -> u64 {
        self.seed.hash(intent.topic().as_bytes())
    }
}

fn question((connection, address): Whose, intent: &AclAction<'_>) -> Question {
    let rest = match intent {
        AclAction::Publish { qos, retain, .. } => qos.bits() | u8::from(*retain) << 2,
        AclAction::Subscribe { qos, .. } => qos.bits() | 1 << 3,
    };
    (connection, address.ip_bits(), rest)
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

    /// Rights of one client that are remembered.
    #[derive(Debug)]
    struct Most(u32);

    impl AclRules for Most {
        fn permit(&self, _who: &Principal<'_>, _intent: &AclAction<'_>) -> Permission {
            Permission::Undecided
        }
    }

    impl Access for Most {
        fn welcome(&self, _: &Principal<'_>, _: CredentialKind, _: UnixMillis) -> AuthDecision {
            AuthDecision::Accept
        }

        fn expels(&self, _who: &Principal<'_>, _now: UnixMillis) -> Option<ReasonCode> {
            None
        }

        fn permits_all(&self) -> bool {
            false
        }

        fn decisions_max(&self) -> u32 {
            self.0
        }

        fn edition(&self) -> u64 {
            1
        }
    }

    fn from(index: u64) -> Whose {
        let address = core::net::SocketAddr::from(([192, 0, 2, 1], 5));
        (ConnectionKey::from_bits(index), address.into())
    }

    #[test]
    fn a_client_with_very_many_topics_has_nobody_forgotten() {
        let mut decisions = AclCache::new(Seed(1), &Most(100));
        let [greedy, other] = [1, 2].map(from);
        let now = Instant::from_secs(1);
        let mut note = |whose, topic: &str, now| {
            let lasts = core::time::Duration::from_mins(1);
            decisions.note(whose, &on(topic), Permission::Allow, now + lasts, now);
            decisions.find(whose, &on(topic), now).is_some()
        };
        assert!(note(other, "a", now));
        let topics = 2 * DECISIONS_MAX;
        let known = (0..topics).filter(|topic| note(greedy, &topic.to_string(), now));
        assert_eq!(known.count(), 100);
        assert!(
            note(greedy, "b", Instant::from_secs(61)),
            "the others hold no longer"
        );
        assert!(decisions.find(other, &on("a"), now).is_some());
    }

    #[test]
    fn what_is_known_of_one_client_can_be_forgotten() {
        let mut decisions = AclCache::new(Seed(1), &Most(2));
        let (now, until) = (Instant::from_secs(1), Instant::from_secs(9));
        for (whose, topic) in [(1, "a"), (1, "b"), (2, "a")] {
            decisions.note(from(whose), &on(topic), Permission::Allow, until, now);
        }
        decisions.forget(from(1).0);
        let mut known = |whose, topic| decisions.find(from(whose), &on(topic), now);
        assert_eq!((known(1, "a"), known(1, "b")), (None, None));
        assert_eq!(known(2, "a"), Some(Permission::Allow));
        assert_eq!(
            decisions.earlier(from(1), &on("a")),
            Some(NEVER_JUDGED),
            "nor does it hold on"
        );
        decisions.note(from(1), &on("a"), Permission::Deny, until, now);
        let known = decisions.find(from(1), &on("a"), now);
        assert_eq!(known, Some(Permission::Deny), "there is room for it");
    }
}
