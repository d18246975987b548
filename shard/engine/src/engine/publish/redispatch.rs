//! Redispatching shared deliveries whose client disconnected before acknowledging them.
//!
//! They are offered to the other members of their groups. If there are none they stay in flight, and the client gets them
//! again, under their packet ids, when it is back: MQTT 5.0 section 4.8.2 allows both.

use std::sync::Arc;

use shard_topics::{GroupRoute, Pending};

use crate::clients::Redispatch;
use crate::engine::Engine;
use crate::interface::Outputs;
use crate::key::SessionKey;

impl Engine {
    /// Marks a session as offline in its groups and redispatches its pending shared deliveries.
    pub(crate) fn go_offline_in_groups(&mut self, key: SessionKey, out: &mut Outputs) {
        self.set_group_presence(key, false, out);
        self.redispatch_sent(key);
        self.redispatch_queued(key);
    }

    /// Handles a connection that closed before it finished resuming its session.
    pub(crate) fn abort_resume(&mut self, key: SessionKey, out: &mut Outputs) {
        let session = self.clients.sessions.get(key);
        if session.is_some_and(|session| session.connection.is_none()) {
            // During a takeover, the session still counted as online.
            self.go_offline_in_groups(key, out);
            self.clients.evict_loaded_queue(key);
        }
    }

    fn redispatch_sent(&mut self, key: SessionKey) {
        let Some(session) = self.clients.sessions.get(key) else {
            return;
        };
        for (packet_id, delivery) in session.outbound.group_deliveries() {
            let Some(bits) = delivery.group() else {
                continue;
            };
            let group = self.router.group_hash(bits);
            let offer = Redispatch {
                session: key,
                since: session.detached_at,
                packet_id,
                record: delivery.record(),
            };
            self.internal
                .push_redispatch(Arc::clone(delivery.message()), group, offer);
        }
    }

    /// Whether a group has a member besides the disconnected one.
    ///
    /// Offline members count, since the session may expire before its client returns. Without a
    /// `route`, only this shard is considered.
    pub(super) fn has_other_member(&self, group: u64, route: Option<&Pending>) -> bool {
        if let Some(route) = route {
            let mut groups = route.route().groups.iter();
            let found = groups.find(|found| found.hash == group);
            let members = |found: &GroupRoute| {
                let shards = found.shards.iter();
                shards
                    .map(|shard| shard.online + shard.offline)
                    .sum::<u32>()
            };
            return found.is_some_and(|found| members(found) > 1);
        }
        let found = self.router.index().group_by_hash(group);
        found.is_some_and(|id| self.router.index().group(id).members().len() > 1)
    }
}
