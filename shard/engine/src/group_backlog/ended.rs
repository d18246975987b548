//! The stored queue of a member outlives its session, until the messages of its groups have moved. So does a queue
//! of unknown content, until it is searched for such messages.
//!
//! The session's record is overwritten with a [`SessionKind::Ended`], which no client can resume.

use std::collections::BTreeSet;

use shard_replication::PartitionId;
use shard_session::Delivery;
use shard_topics::group_hash;
use store_model::{GroupEntries, Number, Operation, PutSession, SessionKind, StoredSession};
use wire_message::{ClientId, FilterTarget, TopicName};

use super::{BacklogHandler, GroupBacklog, Holder, START_DELAY};
use crate::key::SessionKey;
use crate::metrics::Discard;

/// What is needed to report the messages that do not move.
#[derive(Debug)]
pub(super) struct EndedSession {
    client: ClientId,
    reason: Discard,
    /// Whether the queue may have entries of groups whose holder it has never been.
    needs_search: bool,
}

impl GroupBacklog {
    /// Whether the queue of an ended session is kept.
    pub(crate) fn keeps(&self, session: Number) -> bool {
        self.ended.contains_key(&session)
    }

    /// Forgets a session that is being removed.
    pub(crate) fn forget(&mut self, key: SessionKey) {
        self.holders.remove_from_all(Holder::Session(key));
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
    ) -> Option<Vec<(u64, TopicName, u32)>> {
        self.hold_pending(key);
        let groups = self.group_backlog.holders.groups_of(Holder::Session(key));
        let session = self.sessions.get(key)?;
        let disk = session.disk.as_ref();
        // Only the store knows the QoS of the entries, which decides whether a timeout has lost anything.
        let needs_search = disk
            .is_some_and(|it| it.needs_search || reason == Discard::SessionTimeout)
            || session.never_loaded && disk.is_none_or(|it| !it.is_measured);
        let has_begun = session.outbound.deliveries().any(Delivery::is_group_qos2);
        if groups.is_empty() && !needs_search && !has_begun {
            return None;
        }
        let (number, client) = (session.number, session.client.clone());
        self.write_ended(number, client, reason, needs_search);
        if groups.is_empty() {
            self.measure_remainder(number);
        }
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
        Some(queries)
    }

    /// Keeps the queue of a recovered session that has ended or expired, until its messages have moved or are counted.
    pub(crate) fn restore_ended(&mut self, stored: &StoredSession, reason: Discard) {
        self.write_ended(stored.number, stored.client.clone(), reason, true);
        let mut is_member = false;
        for subscription in &stored.subscriptions {
            if let Ok(target @ FilterTarget::Shared(name, filter)) =
                FilterTarget::parse(&subscription.filter)
            {
                let group = group_hash(name.as_str(), filter.as_str(), self.info.seed);
                let holder = Holder::Ended(stored.number);
                self.group_backlog.holders.insert(group, target, holder);
                self.check_at(group, self.now + START_DELAY);
                is_member = true;
            }
        }
        if !is_member {
            self.measure_remainder(stored.number);
        }
    }

    fn write_ended(
        &mut self,
        session: Number,
        client: ClientId,
        reason: Discard,
        needs_search: bool,
    ) {
        let record = Operation::PutSession(Box::new(PutSession {
            session,
            client: client.clone(),
            kind: SessionKind::Ended(Some(self.store.clock().at(self.now))),
        }));
        self.store.end_session(client.clone(), record);
        let ended = EndedSession {
            client,
            reason,
            needs_search,
        };
        self.group_backlog.ended.insert(session, ended);
    }

    /// Gives up what ended sessions hold for a group without members: MQTT 5.0 section 4.8.2 ends it with the last.
    pub(super) fn release_ended(&mut self, group: u64) {
        while let Some(holder @ Holder::Ended(_)) = self.group_backlog.holders.first(group) {
            self.release(group, holder);
        }
        self.release_drained(group);
    }

    /// Deletes an ended session and reports its `count` messages, `qos0` of them unacknowledged, unless a search finds
    /// that some can still move.
    pub(super) fn delete_ended(
        &mut self,
        session: Number,
        (count, qos0): (u64, u64),
        groups: &[GroupEntries],
    ) {
        let ended = self.group_backlog.ended.get_mut(&session);
        if ended.is_some_and(|it| core::mem::take(&mut it.needs_search))
            && self.hold_entries(Holder::Ended(session), groups)
        {
            return;
        }
        let Some(ended) = self.group_backlog.ended.remove(&session) else {
            return;
        };
        let begun: u64 = groups.iter().map(|it| it.begun).sum();
        let (counters, client) = (&mut *self.counters, ended.client.as_str());
        counters.delivery_dropped += count;
        counters.delivery_dropped_session_ended += count;
        let harmless = if ended.reason == Discard::SessionTimeout {
            qos0
        } else {
            0
        };
        counters.discard(ended.reason, count - begun - harmless, client);
        counters.discard(Discard::SessionExpired, harmless, client);
        counters.discard(Discard::GroupQos2, begun, client);
        for entries in groups {
            self.gaps.count_for_group(entries.group, entries.movable);
        }
        self.store.push(Operation::DropSession { session });
    }
}
