//! Optionally delaying SUBACK until all nodes of the cluster know the subscription.

use std::collections::BTreeSet;

use wire_message::{Instant, ShardId, TopicFilter};
use wire_mqtt::Subscribe;

use super::interest::Owners;
use super::target;
use crate::engine::Engine;
use crate::engine::cluster::AfterBarrier;
use crate::interface::{Outputs, RingMessage};
use crate::key::{SessionKey, SubscribeKey};
use crate::routing::Request;

/// The user property by which a client says whether its SUBSCRIBE waits for all nodes.
const WAIT: &str = "subscribe-wait";

impl Engine {
    /// Whether SUBACK waits for all nodes. The user property overrides the zone's setting.
    pub(super) fn waits_for_nodes(&self, session: SessionKey, subscribe: &Subscribe<'_>) -> bool {
        let mut requested = subscribe.properties.user_properties.iter();
        let requested = requested.find_map(|(name, value)| match (name, value) {
            (WAIT, "cluster") => Some(true),
            (WAIT, "node") => Some(false),
            _ => None,
        });
        requested.unwrap_or_else(|| self.clients.mqtt_of(session).subscribe_everywhere)
    }

    /// Delays SUBACK until the local owners have propagated the filters to all nodes, which takes
    /// at most two barriers. Returns false if no wait is needed.
    ///
    /// Messages retained earlier on other nodes have arrived by then too.
    pub(super) fn await_nodes(
        &mut self,
        key: SubscribeKey,
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        let is_node = self.cluster.is_joined();
        let progress = self.subscribing.get_mut(key);
        let Some(progress) = progress.filter(|one| is_node && one.packet_id.is_some()) else {
            return false;
        };
        let is_stored = core::mem::take(&mut progress.needs_stored_barrier);
        if !is_stored && core::mem::replace(&mut progress.skips_barrier, true) {
            return false;
        }
        let entered = progress.items.iter().filter(|item| !item.code.is_error());
        let filters: Vec<TopicFilter> = entered
            .map(|item| target(&item.text).filter().to_owned())
            .collect();
        let owners = self.owners_of_all(&filters);
        if let Some(progress) = self.subscribing.get_mut(key) {
            progress.awaited = 1 + owners.len();
        }
        for owner in owners {
            let id = self.rings.register(Request::Interest(key));
            match (owner == self.info.shard, is_stored) {
                (true, false) => self.barrier(AfterBarrier::Known(owner, id), now, out),
                (true, true) => self.begin_stored_barrier(owner, id),
                (false, false) => self.rings.push(owner, RingMessage::Barrier(id), out),
                (false, true) => self.rings.push(owner, RingMessage::StoredBarrier(id), out),
            }
        }
        // Release the initial count, which prevented completion before all requests were sent.
        self.subscribe_answered(key, now, out);
        true
    }

    fn owners_of_all(&self, filters: &[TopicFilter]) -> BTreeSet<ShardId> {
        let mut owners = BTreeSet::new();
        for filter in filters {
            match self.owners(filter) {
                Owners::Here => {
                    owners.insert(self.info.shard);
                }
                Owners::One(owner) => {
                    owners.insert(owner);
                }
                Owners::Everywhere => {
                    owners.extend((0..=u8::MAX).map(ShardId).take(self.info.shards));
                }
            }
        }
        owners
    }
}
