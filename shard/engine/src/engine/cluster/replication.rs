//! The engine's side of retained replication (`retained.rs`): it lends the [`Replicator`] its dependencies.

use std::sync::Arc;

use cluster_link::{Peer, link};
use wire_message::{Instant, Message, Qos, TopicFilter, TopicName};

use super::Cluster;
use super::retained::{Availability, Replicator};
use super::rpc::Outbox;
use crate::engine::Engine;
use crate::interface::{Address, Outputs};
use crate::key::{ConnectionKey, SessionKey};
use crate::persistence::{DurableWaiter, Watermarks};

impl Cluster {
    /// Whether a topic has a replica, be it a tombstone or a message that was refused here.
    pub(crate) fn has_replica(&self, topic: &TopicName) -> bool {
        let replicas = self.replicas.as_deref();
        replicas.is_some_and(|replicas| replicas.contains(topic.as_ref()))
    }

    /// Retained messages received after this time were written while this node was down, or since.
    /// `None` without a cluster.
    pub(crate) fn replicas_restored_until(&self) -> Option<Instant> {
        Some(self.replicas.as_deref()?.restored_until())
    }
}

impl Engine {
    /// Runs one step of the replication. Without a cluster it returns the default.
    pub(crate) fn replicate<T: Default>(
        &mut self,
        now: Instant,
        step: impl FnOnce(&mut Replicator<'_>) -> T,
    ) -> T {
        let Some(replicas) = self.cluster.replicas.as_deref_mut() else {
            return T::default();
        };
        step(&mut Replicator {
            replicas,
            members: &self.cluster.members,
            away: self.cluster.away,
            outbox: Outbox::new(&self.cluster.members, &mut self.rings),
            retained: &mut self.retained.messages,
            settings: &self.clients.settings.retained,
            journal: self.clients.store.journal_mut(),
            counters: &mut self.clients.counters,
            clock: self.info.clock,
            now,
        })
    }

    /// Replicates the write of a client or an operator. An empty payload removes the message.
    pub(crate) fn write_replica(&mut self, message: &Arc<Message>, now: Instant) {
        self.replicate(now, |it| it.write(message));
        self.cluster
            .copy_retained(message, self.clients.store.journal());
    }

    /// Whether the retained messages that match a filter are here, as far as this shard owns them.
    /// If not they are fetched: ask again.
    pub(crate) fn has_retained_for(
        &mut self,
        filter: &TopicFilter,
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        let availability = self.replicate(now, |it| it.fetch(filter, out));
        availability == Availability::Local
    }

    /// There is a new connection to a node, or a new incarnation of it: requests may be lost.
    pub(crate) fn restart_replica_repair(&mut self, with: Peer) {
        self.replicate(self.clients.now, |it| it.cancel_repair(with));
        self.compare_replicas(Some(with));
    }

    /// Schedules anti-entropy with one node, or with all.
    pub(super) fn compare_replicas(&mut self, with: Option<Peer>) {
        self.replicate(self.clients.now, |it| it.schedule_repair(with));
    }

    /// Applies replicas that another shard has pushed, or has sent for a repair.
    pub(super) fn handle_replicas(
        &mut self,
        from: Address,
        replicas: &link::Replicas,
        now: Instant,
        out: &mut Outputs,
    ) {
        if replicas.number == 0 && self.clients.store.journal().is_congested() {
            // A push is dropped while the store is behind; anti-entropy fetches it later.
            self.compare_replicas(from.node);
        } else {
            self.replicate(now, |it| it.handle_replicas(from, replicas, out));
        }
    }

    /// Whether a retained PUBLISH must be parked before it enters the outbox: a later leader would acknowledge its repetition
    /// without retaining it.
    #[inline]
    pub(crate) fn awaits_retained_copy(
        &mut self,
        (key, session): (ConnectionKey, SessionKey),
        qos: Qos,
        retained: &Watermarks,
    ) -> bool {
        if self.cluster.is_replicated()
            && qos == Qos::ExactlyOnce
            && self.clients.stored(session).is_some()
            && self.clients.is_strict(key)
            && let Some(unmet) = self.clients.store.unmet(retained)
        {
            self.clients.store.journal_mut().request_sync();
            self.clients.store.register(unmet, DurableWaiter::Parked);
            return true;
        }
        false
    }
}
