//! The stored queue of a member outlives its session, until the messages of its groups have moved. So does a queue
//! of unknown length, until it is counted.
//!
//! The session's record is overwritten with a [`SessionKind::Ended`], which no client can resume.

use std::collections::BTreeSet;

use shard_replication::PartitionId;
use shard_topics::group_hash;
use store_model::{Answer, Number, Operation, PutSession, SessionKind, StoredSession};
use wire_message::{ClientId, FilterTarget, TopicName};

use super::{BacklogHandler, GroupBacklog, Holder, START_DELAY};
use crate::key::SessionKey;
use crate::metrics::Discard;

/// What is needed to report the messages that do not move.
#[derive(Debug)]
pub(super) struct EndedSession {
    client: ClientId,
    reason: Discard,
}

impl GroupBacklog {
    /// Whether any session of this shard may hold messages of a group.
    #[inline]
    pub(crate) fn has_holders(&self) -> bool {
        !self.holders.is_empty()
    }

    /// Whether the queue of an ended session is kept.
    pub(crate) fn keeps(&self, session: Number) -> bool {
        self.ended.contains_key(&session)
    }

    /// Forgets a session that is being removed.
    #[inline]
    pub(crate) fn forget(&mut self, key: SessionKey) {
        if self.has_holders() {
            self.holders.remove_from_all(Holder::Session(key));
        }
    }

    /// Forgets the ended sessions of lost partitions, which the next leaders load.
    pub(crate) fn unload(&mut self, lost: &BTreeSet<PartitionId>) {
        let is_lost = |session: Number| {
            let partition = session.partition();
            partition.is_some_and(|id| lost.contains(&PartitionId(id)))
        };
        for session in self.ended.keys().filter(|it| is_lost(**it)) {
            self.holders.remove_from_all(Holder::Ended(*session));
        }
        self.ended.retain(|session, _| !is_lost(*session));
        self.reads.cancel(is_lost);
    }
}

impl BacklogHandler<'_> {
    /// Keeps the stored queue of a session that ends, if it may hold messages of groups.
    ///
    /// Returns each of these groups, a topic that it matches, and 1 if the session is still a member. Their members must be
    /// looked up before its subscriptions are withdrawn.
    pub(crate) fn keep_queue(
        &mut self,
        key: SessionKey,
        reason: Discard,
    ) -> Vec<(u64, TopicName, u32)> {
        let groups = self.group_backlog.holders.groups_of(Holder::Session(key));
        let session = self.clients.sessions.get(key);
        let Some(session) = session.filter(|it| it.is_stored() && !groups.is_empty()) else {
            return Vec::new();
        };
        let (number, client) = (session.number, session.client.clone());
        self.write_ended(number, client, reason);
        let mut queries = Vec::new();
        for group in groups {
            let id = self.router.index().group_by_hash(group);
            let own = id.and_then(|id| self.router.subscription(id.into(), key));
            let leaving = own.is_some().into();
            let holders = &mut self.group_backlog.holders;
            holders.replace(group, Holder::Session(key), Holder::Ended(number));
            let topic = holders.group(group).map(|it| it.topic.clone());
            queries.extend(topic.map(|it| (group, it, leaving)));
        }
        queries
    }

    /// Keeps the queue of a recovered session that ends, until it is counted. Returns false if its length is known.
    pub(crate) fn keep_unmeasured(&mut self, key: SessionKey, reason: Discard) -> bool {
        let session = self.clients.sessions.get(key).filter(|session| {
            session.is_stored() && session.disk.as_ref().is_none_or(|it| !it.is_measured)
        });
        let Some((number, client)) = session.map(|it| (it.number, it.client.clone())) else {
            return false;
        };
        self.write_ended(number, client, reason);
        self.measure_remainder(number);
        true
    }

    /// Keeps the queue of a recovered session that has ended or expired, until its messages have moved or are counted.
    pub(crate) fn restore_ended(&mut self, stored: &StoredSession, reason: Discard) {
        self.write_ended(stored.number, stored.client.clone(), reason);
        let mut is_member = false;
        for subscription in &stored.subscriptions {
            if let Ok(target @ FilterTarget::Shared(name, filter)) =
                FilterTarget::parse(&subscription.filter)
                && self.clients.streams.catalog.source(target).is_none()
            {
                let group = group_hash(name.as_str(), filter.as_str(), self.info.seed);
                let holder = Holder::Ended(stored.number);
                self.group_backlog.holders.insert(group, target, holder);
                self.check_at(group, self.clients.now + START_DELAY);
                is_member = true;
            }
        }
        if !is_member {
            self.measure_remainder(stored.number);
        }
    }

    fn write_ended(&mut self, session: Number, client: ClientId, reason: Discard) {
        let record = Operation::PutSession(Box::new(PutSession {
            session,
            client: client.clone(),
            kind: SessionKind::Ended(Some(self.clients.store.clock().at(self.clients.now))),
        }));
        self.clients.store.end_session(client.clone(), record);
        let ended = EndedSession { client, reason };
        self.group_backlog.ended.insert(session, ended);
    }

    /// Gives up what ended sessions hold for a group without members: MQTT 5.0 section 4.8.2 ends it with the last.
    pub(super) fn release_ended(&mut self, group: u64) {
        while let Some(holder @ Holder::Ended(_)) = self.group_backlog.holders.first(group) {
            self.release(group, holder);
        }
        self.release_drained(group);
    }

    /// Deletes an ended session, and reports the messages that `measured` has found in it.
    pub(super) fn delete_ended(&mut self, session: Number, measured: &Answer) {
        let Some(EndedSession { client, reason }) = self.group_backlog.ended.remove(&session)
        else {
            return;
        };
        if let Answer::Measured {
            entries, inflight, ..
        } = measured
        {
            let (counters, lost) = (&mut self.clients.counters, entries + inflight);
            counters.delivery_dropped += lost;
            counters.delivery_dropped_session_ended += lost;
            counters.discard(reason, lost, client.as_str());
        }
        self.clients.store.push(Operation::DropSession { session });
    }
}
