//! Wills in a cluster: one is published if its device is gone, and not merely because a node is.

mod copies;
mod late;
mod update;

use core::num::NonZeroU64;
use std::sync::Arc;

use cluster_link::link::{Purpose, Target};
use shard_replication::{Member, PartitionId};
use store_model::{DelayedKey, Due, Forward, Operation, StoredDelayed};
use wire_message::{Instant, Message, PublisherId};

use self::copies::{PUBLISHED_LIFE, Presence, WillRecord};
use super::Replicated;
use super::limits::{WILL_COPIES_PER_RETRY_MAX, WILL_SCAN_PER_TICK_MAX};
use super::readiness::Stage;
use crate::clients::{Clients, Session};
use crate::engine::cluster::Cluster;
use crate::engine::publish::InternalPublishes;
use crate::engine::publish::OutboxWriter;
use crate::interface::Cause;
use crate::key::{ConnectionKey, SessionKey};
use crate::rules::Publisher;
use crate::settings::ShardInfo;

pub(super) use self::copies::WillCopies;
pub(super) use self::late::LateCopies;
pub(super) use self::update::{WillId, WillUpdate};

impl Replicated {
    pub(super) fn is_in_service(&self) -> bool {
        self.readiness.stage() == Stage::Routing && !self.absence.is_isolated()
    }

    /// Records that the other nodes may have gone on without this one until `now`.
    pub(super) fn note_absence(&mut self, now: Instant) {
        if self.has_map() {
            self.absence.set_end(now);
            self.late_copies.insert_unconfirmed(&self.producer);
        }
    }

    /// Whether the shard is in service, and has recovered from its last absence.
    pub(super) fn has_recovered(&self, now: Instant) -> bool {
        self.is_in_service() && !self.absence.is_recovering(now)
    }

    /// Sends an update at the end of the turn, or as soon as the partition has a leader. Returns false if too much is waiting.
    pub(super) fn send_will_update(
        &mut self,
        partition: PartitionId,
        update: &WillUpdate,
        now: Instant,
    ) -> bool {
        let is_sent = match update {
            // Each follows a copy, which bounds them.
            WillUpdate::Delete(..) | WillUpdate::Publish(..) => true,
            WillUpdate::Copy(..) | WillUpdate::Withdraw(_) => self.producer.is_half_empty(),
        };
        if is_sent && self.has_map() {
            self.producer.enqueue(
                update.encode(now),
                Target::Partition(partition.0, Purpose::Will),
                None,
            );
            return true;
        }
        false
    }
}

/// Defers, withdraws and copies wills.
pub(crate) struct ReplicatedWills<'a> {
    pub(super) cluster: &'a mut Cluster,
    pub(super) clients: &'a mut Clients,
    pub(super) internal: &'a mut InternalPublishes,
    pub(super) info: &'a ShardInfo,
}

impl ReplicatedWills<'_> {
    /// The cluster has ended a stored session's connection, so its will waits for the device to return.
    pub(crate) fn begin_grace(&mut self, key: SessionKey) {
        let (Some(state), Some(_)) = (&self.cluster.replicated, self.clients.sessions.stored(key))
        else {
            return;
        };
        if let Some(will) = self
            .clients
            .sessions
            .get_mut(key)
            .and_then(Session::will_mut)
            && will.defer(state.settings.will_grace_s)
        {
            let received_at = will.received_at();
            self.clients.write_will(key, received_at);
        }
    }

    /// Begins the grace period if the end of the connection is not the device's fault.
    pub(crate) fn handle_disconnect(
        &mut self,
        key: SessionKey,
        connection: ConnectionKey,
        reason: &str,
    ) {
        let is_planned = matches!(reason, "evacuated" | "server_shutting_down");
        if is_planned {
            self.clients.note(key, Cause::ClusterChange, None);
        }
        if is_planned
            || self.cluster.is_interrupted(connection)
            || matches!(
                Cause::of_disconnect(reason),
                Some(Cause::ClusterChange | Cause::QuotaExceeded)
            )
        {
            self.begin_grace(key);
        }
    }

    /// The will of a stored session.
    pub(super) fn id_of(&self, key: SessionKey) -> Option<WillId> {
        let session = self.clients.sessions.get(key).filter(|it| it.is_stored())?;
        let number = self
            .clients
            .store
            .clock()
            .at(session.will()?.received_at())
            .0;
        Some(WillId {
            client: self.clients.hash_of(session.client.as_str()),
            number,
        })
    }

    /// Withdraws a stored session's will at any later leader too.
    ///
    /// While too much is unconfirmed, the withdrawal is not sent, and a later leader may publish the will.
    pub(crate) fn withdraw(&mut self, key: SessionKey) {
        if let Some((id, session)) = self.id_of(key).zip(self.clients.sessions.get(key)) {
            let state = self.cluster.replication();
            let partition = state.partition_of(session.client.as_str());
            state.send_will_update(partition, &WillUpdate::Withdraw(id), self.clients.now);
        }
    }

    /// Sends the will of a session that ends with its connection to its partition.
    pub(crate) fn copy(&mut self, key: SessionKey) {
        let (clients, state) = (&mut *self.clients, self.cluster.replication());
        let Some((session, will)) = clients
            .sessions
            .get(key)
            .and_then(|it| Some((it, it.will()?)))
        else {
            return;
        };
        if will.copy().is_some() || !clients.needs_will_record(session) {
            return;
        }
        let partition = state.partition_of(session.client.as_str());
        if state.producer.view().suspended.contains(&partition) {
            // It would take the room of other partitions' messages. A scan makes the copy when the partition resumes.
            return;
        }
        let (client, time) = (
            clients.hash_of(session.client.as_str()),
            clients.store.clock().at(clients.now),
        );
        let claimed = clients.cluster.claim_number(key);
        let number = claimed
            .unwrap_or_else(|| state.claimant.new_claim(client, time).number)
            .0;
        let (id, will) = (WillId { client, number }, Box::new(will.clone()));
        let update = WillUpdate::Copy(id, state.settings.member, session.client.clone(), will);
        if !state.send_will_update(partition, &update, clients.now) {
            state.will_scan.request();
        } else if let Some(will) = clients.sessions.get_mut(key).and_then(Session::will_mut) {
            will.set_copy(NonZeroU64::new(number));
            if state.absence.has_ended_after(will.received_at()) {
                state.late_copies.insert(id);
            }
            clients.drop_will_record(key);
        }
    }

    /// After a pause or while cut off, leaves a due will to the leader with its copy. That knows whether it is published already, or outdated.
    pub(crate) fn delegate(&mut self, key: SessionKey, now: Instant) -> Option<()> {
        let state = self.cluster.replicated.as_mut()?;
        let session = self
            .clients
            .sessions
            .get(key)
            .filter(|it| it.connection.is_none())?;
        let will = session
            .will()
            .filter(|it| state.absence.covers(it.received_at(), now))?;
        let id = WillId {
            client: self.clients.hash_of(session.client.as_str()),
            number: will.copy()?.get(),
        };
        let partition = state.partition_of(session.client.as_str());
        state.delegated_wills.push_back((partition, id));
        self.clients.sessions.get_mut(key)?.take_will().map(drop)
    }

    /// Asks the leaders to publish those wills, when they know which clients are connected.
    pub(super) fn send_delegated(&mut self) {
        let (state, now) = (self.cluster.replication(), self.clients.now);
        if state.has_recovered(now) && state.will_copies.are_claims_reported(now) {
            for _ in 0..WILL_COPIES_PER_RETRY_MAX {
                let Some((partition, id)) = state.delegated_wills.pop_front() else {
                    return;
                };
                state.send_will_update(
                    partition,
                    &WillUpdate::Publish(id, state.settings.member),
                    now,
                );
            }
        }
    }

    /// Continues to copy the wills that were skipped, because there was no map, their partition was suspended, or replication was too far behind.
    pub(super) fn copy_skipped(&mut self) {
        for _ in 0..WILL_SCAN_PER_TICK_MAX {
            let state = self.cluster.replication();
            if !state.has_map() || !state.producer.is_half_empty() {
                return;
            }
            let Some(key) = state.will_scan.advance(&self.clients.sessions) else {
                return;
            };
            self.copy(key);
        }
    }

    /// Deletes the copies of the wills that have been discarded or routed.
    pub(super) fn delete_ended(&mut self) {
        let is_routed = |client: PublisherId| !self.internal.wills.contains(client);
        while let Some(ended) = self.clients.cluster.take_ended_will(is_routed) {
            let (state, client) = (self.cluster.replication(), ended.client.as_str());
            let id = WillId {
                client: self.clients.hash_of(client),
                number: ended.number.get(),
            };
            let update = WillUpdate::Delete(id, state.settings.member);
            state.send_will_update(state.partition_of(client), &update, self.clients.now);
        }
    }

    /// Applies an update as the partition's leader.
    pub(super) fn apply(&mut self, partition: PartitionId, message: &Arc<Message>) {
        match WillUpdate::decode(message) {
            Some(WillUpdate::Withdraw(id)) => {
                let key = self.clients.find_hashed(id.client);
                if let Some(key) = key.filter(|key| self.id_of(*key) == Some(id)) {
                    self.clients.discard_will(key);
                }
            }
            Some(WillUpdate::Delete(id, owner)) => {
                if let Some(record) = self.cluster.replication().will_copies.remove(owner, id) {
                    self.clients.store.push(removal(record.key()));
                }
            }
            Some(WillUpdate::Publish(id, owner)) => {
                if let Some(record) = self.cluster.replication().will_copies.remove(owner, id) {
                    self.resolve(&record, false);
                }
            }
            Some(WillUpdate::Copy(_, _, client, _)) => {
                if self.cluster.replication().partition_of(client.as_str()) != partition {
                    // It was addressed under another partition count, so its deletion would miss it.
                    return;
                }
                self.store_record(partition, message);
            }
            None => {}
        }
    }

    /// Publishes the copies from lost nodes.
    pub(super) fn publish_due(&mut self) {
        let state = self.cluster.replication();
        let is_open = state.is_in_service();
        let Some(map) = state
            .store
            .map()
            .filter(|_| is_open && self.internal.has_room())
        else {
            return;
        };
        let presence = |owner: Member| match map.registration(owner.node) {
            Some(it) if it.member.incarnation > owner.incarnation => Presence::Gone,
            _ if map.is_live(owner) || state.channels.reaches(owner) => Presence::Running,
            Some(_) => Presence::Unreachable,
            None => Presence::Gone,
        };
        let (wait, now) = (state.settings.failover_timeout * 2, self.clients.now);
        for (record, presence) in
            state
                .will_copies
                .take_due(presence, wait, WILL_COPIES_PER_RETRY_MAX, now)
        {
            self.resolve(&record, presence == Presence::Unreachable);
        }
    }

    fn store_record(&mut self, partition: PartitionId, message: &Arc<Message>) {
        let journal = self.clients.store.journal_mut();
        let (due, number) = (
            Due::OnNodeLoss,
            journal.take_number().in_partition(partition.0),
        );
        let batch = journal.push(Operation::Delay {
            number,
            due,
            message: Arc::clone(message),
        });
        let record = StoredDelayed {
            key: DelayedKey { due, number },
            message: Arc::clone(message),
        };
        let state = self.cluster.replication();
        state.will_copies.insert(record, batch, &state.claims);
    }

    /// Deletes a record, and publishes its will unless the client has had a later connection.
    ///
    /// If the will's own connection `may_be_open`, a tombstone remains either way, by which any later leader evicts that.
    fn resolve(&mut self, record: &WillRecord, may_be_open: bool) {
        let key = record.key();
        let WillRecord::Copy(copy) = record else {
            self.clients.store.push(removal(key));
            return;
        };
        let (Some(WillUpdate::Copy(id, owner, client, will)), Some(partition)) = (
            WillUpdate::decode(&copy.record.message),
            key.number.partition(),
        ) else {
            return;
        };
        let holder = self.cluster.replication().claims.number_of(id.client);
        let session = self.clients.find(client.as_str());
        let is_replaced = holder.is_some_and(|it| it.0 != id.number)
            || session.is_some_and(|it| self.clients.sessions.connection_of(it).is_some());
        self.clients.store.journal_mut().begin_atomic();
        if may_be_open {
            let tombstone = WillUpdate::Publish(id, owner).encode(self.clients.now);
            self.store_record(PartitionId(partition), &tombstone);
        }
        if copy.is_outdated || is_replaced {
            self.clients.store.push(removal(key));
            self.clients.store.journal_mut().end_atomic();
            return;
        }
        let time = self.clients.store.clock().at(self.clients.now);
        let state = self.cluster.replication();
        let until = self.clients.now + state.settings.failover_timeout + PUBLISHED_LIFE;
        let copies = &mut state.will_copies;
        copies.note_published(PartitionId(partition), id.client, time, until);
        let message = Arc::new(will.message_at(self.clients.now).to_message());
        let mut outbox = OutboxWriter {
            cluster: self.cluster,
            clients: self.clients,
            internal: self.internal,
            info: self.info,
        };
        let item = outbox.write_outbox(partition, Forward::Will, &message, Some(removal(key)));
        self.clients.store.journal_mut().end_atomic();
        let author = shard_rules::Client {
            id: client.as_str(),
            ..shard_rules::Client::default()
        };
        self.internal
            .set_author(item, Arc::new(Publisher::new(message.publisher(), &author)));
    }
}

const fn removal(DelayedKey { due, number }: DelayedKey) -> Operation {
    Operation::DropDelayed { due, number }
}
