//! What only the logs and maps of a cluster can tell: which subscriptions a node had to know, and how many copies a message had.

mod buffered;
mod group;
mod retained;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_link::NodeId;
use shard_replication::{Member, PartitionId, PartitionMap, Version};
use wire_message::{Instant, Qos};

use self::group::Group;
use self::retained::Retained;
use super::context::Context;
use super::logs::Logs;
use crate::history::{History, PublishId, SessionId, Subscription, WillState};
use crate::property::check_received;
use crate::violation::{Checked, ensure};

pub(super) use self::group::{GROUP_TOPIC, SECOND_GROUP};

/// What a client knows of a subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Active,
    /// It may have ended. What it expects counts if it turns out to exist.
    InDoubt,
    Ended,
}

impl State {
    pub(super) fn of(history: &History, session: SessionId, index: usize) -> Self {
        let session = &history.sessions[session.0];
        let it = &session.subscriptions[index];
        let end = session.ended.or(it.unsubscribed).or(it.replaced);
        match (it.granted, end, it.unsubscribe_sent) {
            (Some(_), None, None) => Self::Active,
            (Some(_), None, Some(_)) => Self::InDoubt,
            _ => Self::Ended,
        }
    }
}

/// A subscription of a stored session, from its SUBACK.
struct Stored {
    session: SessionId,
    /// Its position in that session.
    index: usize,
    partition: PartitionId,
    since: Instant,
    /// From the leader's map at SUBSCRIBE to the latest at SUBACK.
    maps: Vec<Arc<PartitionMap>>,
    /// The first message that was acknowledged with fewer than two copies.
    unreplicated: Option<PublishId>,
}

impl Stored {
    fn of<'a>(&self, history: &'a History) -> &'a Subscription {
        &history.sessions[self.session.0].subscriptions[self.index]
    }

    fn of_mut<'a>(&self, history: &'a mut History) -> &'a mut Subscription {
        &mut history.session(self.session).subscriptions[self.index]
    }

    fn state(&self, history: &History) -> State {
        State::of(history, self.session, self.index)
    }

    /// Whether it is in force for the publishers of a node that last knew itself to be live in the map `live`.
    fn is_in_force(&self, host: NodeId, live: Option<&Version>) -> bool {
        let failed = self.maps.iter().rfind(|map| map.live_node(host).is_none());
        // A node that has never been live must not acknowledge before it knows all subscriptions.
        failed
            .zip(live)
            .is_none_or(|(map, live)| *live > map.version())
    }

    /// Fails if it is active, and a message was acknowledged with fewer than two copies. Its session must be known to exist.
    fn check_copies(&self, history: &History) -> Checked {
        let found = self
            .unreplicated
            .filter(|_| self.state(history) == State::Active);
        ensure(found.is_none(), "copies", || {
            let client = &history.sessions[self.session.0].client_id;
            let (filter, partition) = (&self.of(history).filter, self.partition.0);
            format!(
                "{found:?} for {client} {filter} was acknowledged without two copies in p{partition}"
            )
        })
    }
}

#[derive(Default)]
pub(super) struct Oracle {
    pub(super) logs: Logs,
    pub(super) retained: Retained,
    /// Per node: the latest map version at which all its shards knew it to be live.
    pub(super) live_versions: BTreeMap<NodeId, Version>,
    /// The processes that have acknowledged a message of a session that they run.
    pub(super) serving: BTreeSet<Member>,
    pub(super) group: Group,
    /// Per message: the position of its first arrival at the action's target.
    at_target: BTreeMap<PublishId, usize>,
    subscriptions: Vec<Stored>,
    /// The earliest time at which a stored session can expire.
    expiries: BTreeMap<SessionId, Instant>,
}

impl Oracle {
    /// Notes the subscriptions that a SUBACK has just granted to a stored session.
    pub(super) fn subscribed(
        &mut self,
        session: SessionId,
        partition: PartitionId,
        maps: &[Arc<PartitionMap>],
        context: &Context,
    ) {
        let all = &context.history.sessions[session.0].subscriptions;
        let latest = all.iter().filter_map(|it| it.granted).max();
        for index in (0..all.len()).filter(|it| all[*it].granted == latest) {
            self.subscriptions.push(Stored {
                session,
                index,
                partition,
                since: context.now,
                maps: maps.to_vec(),
                unreplicated: None,
            });
        }
    }

    /// A message is sent, or sent again, through a session that runs on `host`. That node may not know all subscriptions.
    pub(super) fn sent(&self, id: PublishId, host: NodeId, context: &mut Context) {
        let (history, live) = (&mut context.history, self.live_versions.get(&host));
        if history.message(id).acknowledged.is_none() {
            for it in self
                .subscriptions
                .iter()
                .filter(|it| !it.is_in_force(host, live))
            {
                it.of_mut(history).expected.remove(&id);
            }
        }
    }

    /// Checks the copies of a message that has just been acknowledged. A stored publisher's session is in `own`.
    pub(super) fn acknowledged(
        &mut self,
        id: PublishId,
        (own, is_stored): (PartitionId, bool),
        context: &mut Context,
    ) -> Checked {
        self.check_group_copies(id, context)?;
        self.check_output_copies(id, context)?;
        self.retained.check_copies(id, context)?;
        let (history, counts) = (&context.history, &mut context.stats);
        let message = history.message(id);
        // The publisher's partition holds these when they are acknowledged, in place of the subscribers'.
        let is_held = message.delay_s.is_some() || is_stored && message.qos == Qos::ExactlyOnce;
        ensure(!is_held || self.logs.copies(own, id) >= 2, "copies", || {
            format!("{id} was not on two disks of p{} when acknowledged", own.0)
        })?;
        for it in &mut self.subscriptions {
            let (subscription, state) = (it.of(history), it.state(history));
            if state == State::Ended
                || subscription.group.is_some()
                || !subscription.expected.contains(&id)
            {
                continue;
            }
            if !is_held && it.unreplicated.is_none() && self.logs.copies(it.partition, id) < 2 {
                it.unreplicated = Some(id);
            }
            if state == State::Active && self.expiries.get(&it.session) > Some(&context.now) {
                *match (message.delay_s, message.qos) {
                    (Some(_), _) => &mut counts.delayed_obligations,
                    (None, Qos::ExactlyOnce) => &mut counts.qos2_obligations,
                    (None, _) => &mut counts.obligations,
                } += 1;
                it.check_copies(history)?;
            }
        }
        Ok(())
    }

    /// A message that was published after its receiver connected proves that its subscription exists, unless the client is
    /// `unsubscribing` from that.
    pub(super) fn confirm(
        &self,
        session: SessionId,
        topic: &str,
        unsubscribing: Option<&str>,
        context: &mut Context,
    ) -> Checked {
        for it in self.subscriptions.iter().filter(|it| it.session == session) {
            let subscription = it.of(&context.history);
            if it.state(&context.history) == State::InDoubt
                && unsubscribing != Some(&subscription.filter)
                && subscription.matches(topic)
            {
                it.of_mut(&mut context.history).unsubscribe_sent = None;
                context.stats.survived += 1;
                it.check_copies(&context.history)?;
            }
        }
        Ok(())
    }

    /// Postpones the earliest expiry: the session was connected on its leader at `at` or later.
    pub(super) fn renew_session(
        &mut self,
        session: SessionId,
        at: Instant,
        expiry_s: u32,
        context: &Context,
    ) {
        let lifetime = Duration::from_secs(expiry_s.into()).saturating_sub(context.clock_skew());
        self.expiries.insert(session, at + lifetime);
    }

    /// Its client has asked to end a session.
    pub(super) fn end_session(&mut self, session: Option<SessionId>) {
        self.expiries.retain(|it, _| Some(*it) != session);
    }

    /// Checks Session Present for a client that `had` a session. An earlier, unanswered CONNECT may have replaced an expired one.
    pub(super) fn connected(
        &self,
        had: SessionId,
        is_present: bool,
        has_unanswered_connect: bool,
        context: &mut Context,
    ) -> Checked {
        let Some(expiry) = self.expiries.get(&had) else {
            return Ok(());
        };
        let (history, may_have_expired) = (&mut context.history, context.now >= *expiry);
        ensure(is_present || may_have_expired, "session", || {
            format!("{} lost its session", history.session(had).client_id)
        })?;
        context.stats.resumed += u64::from(!may_have_expired);
        context.stats.expired += u64::from(!is_present);
        if may_have_expired && has_unanswered_connect {
            let now = history.next();
            history.session(had).doubt_subscriptions(now);
        }
        let mut own = self.subscriptions.iter().filter(|it| it.session == had);
        own.try_for_each(|it| it.check_copies(history))
    }

    /// The connection of a will was still open on `host` at `at`, so the subscriptions from before that expect the will.
    ///
    /// A later one does not, because the cluster may publish a will long before its client notices the end of the connection.
    pub(super) fn renew_will(
        &self,
        will: PublishId,
        host: NodeId,
        at: Instant,
        history: &mut History,
    ) {
        for it in &self.subscriptions {
            if it.state(history) != State::Ended
                && it.since < at
                && it.of(history).matches(&history.message(will).topic)
                && it.is_in_force(host, self.live_versions.get(&host))
            {
                it.of_mut(history).expected.insert(will);
            }
        }
    }

    /// The client has left the will's connection without DISCONNECT.
    pub(super) fn will_due(&self, will: PublishId, context: &mut Context) {
        let history = &mut context.history;
        history.set_will(will, WillState::Due);
        let active = self
            .subscriptions
            .iter()
            .filter(|it| it.state(history) == State::Active);
        let owed = active.filter(|it| it.of(history).expected.contains(&will));
        context.stats.will_obligations += owed.count() as u64;
    }

    /// Checks that all required deliveries have arrived. All clients must be connected.
    ///
    /// A clean session may miss messages during a failover: see `latency`.
    pub(super) fn check_delivered(&self, history: &History) -> Checked {
        self.check_group(history)?;
        let mut sessions = history
            .sessions
            .iter()
            .filter(|it| it.is_stored && it.ended.is_none());
        sessions.try_for_each(|it| check_received(history, it))?;
        self.subscriptions
            .iter()
            .try_for_each(|it| it.check_copies(history))
    }
}
