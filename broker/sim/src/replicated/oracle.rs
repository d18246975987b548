//! The required deliveries (*obligations*), derived from what the clients have seen.

mod buffered;
mod group;
mod kind;
mod order;
mod retained;
mod wills;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_link::NodeId;
use shard_replication::{PartitionId, PartitionMap, Version};
use wire_message::{Instant, Qos};

use self::group::Group;
use self::retained::Retained;
use super::context::{CLOCK_SKEW_MS, Context};
use super::logs::Logs;
use crate::violation::{Checked, Violation, ensure};

pub(super) use self::group::{GROUP_TOPIC, SECOND_GROUP, is_shared};
pub(super) use self::kind::Kind;

/// Whether a filter matches a topic. All topics have two levels.
pub(super) fn is_match(filter: &str, topic: &str) -> bool {
    filter
        .split('/')
        .zip(topic.split('/'))
        .all(|(wanted, level)| wanted == level || wanted == "+" || wanted == "#")
}

struct Message {
    publisher: usize,
    kind: Kind,
    topic: &'static str,
    sent_at: Instant,
    is_repeated: bool,
    is_acknowledged: bool,
    /// The subscriptions in force when it was sent.
    subscriptions: Vec<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Active,
    /// It may have ended. Its obligations accrue, and count if it turns out to exist.
    InDoubt,
    Ended,
}

/// A stored subscription, from its SUBACK. The filters of one client never overlap.
struct Subscription {
    client: usize,
    partition: PartitionId,
    filter: &'static str,
    since: Instant,
    state: State,
    /// From the leader's map at SUBSCRIBE to the latest at SUBACK.
    maps: Vec<Arc<PartitionMap>>,
    /// Acknowledged messages and due wills that have not arrived.
    owed: BTreeSet<usize>,
    /// The first message that was acknowledged with fewer than two copies.
    unreplicated: Option<usize>,
    /// The position of the client's last delivery while it lasted.
    last_delivery: usize,
}

impl Subscription {
    /// Fails if a message was acknowledged with fewer than two copies. Call it when the subscription is known to exist.
    fn check_copies(&self) -> Checked {
        let Some(message) = self.unreplicated else {
            return Ok(());
        };
        let (client, filter, partition) = (self.client, self.filter, self.partition.0);
        let text = format!(
            "m{message} for c{client} {filter} was acknowledged without two copies in p{partition}"
        );
        Err(Violation::new("copies", text))
    }
}

#[derive(Default)]
pub(super) struct Oracle {
    pub(super) logs: Logs,
    pub(super) retained: Retained,
    /// Per node: the latest map version at which all its shards knew it to be live.
    pub(super) live_versions: BTreeMap<NodeId, Version>,
    group: Group,
    messages: Vec<Message>,
    withdrawn_wills: BTreeSet<usize>,
    /// Per message: the position of its first arrival at the action's target.
    at_target: BTreeMap<usize, usize>,
    subscriptions: Vec<Subscription>,
    /// Per client and message: the position of the first delivery.
    deliveries: BTreeMap<(usize, usize), usize>,
    /// Per client with a stored session: the earliest time at which that can expire.
    expiries: BTreeMap<usize, Instant>,
    /// The deliveries to clean sessions: client, start of the session, message.
    clean_deliveries: BTreeSet<(usize, Instant, usize)>,
    /// Per client: the QoS 2 messages that its current session has received.
    qos2_deliveries: BTreeMap<usize, BTreeSet<usize>>,
}

impl Oracle {
    pub(super) const fn next_message(&self) -> usize {
        self.messages.len()
    }

    /// Whether a subscription is in force for publishers whose session runs on `host`.
    fn is_in_force(&self, subscription: usize, host: NodeId) -> bool {
        let mut maps = self.subscriptions[subscription].maps.iter();
        let failed = maps.rfind(|map| map.live_node(host).is_none());
        // A node that has never been live must not acknowledge before it knows all subscriptions.
        let live = self.live_versions.get(&host);
        failed
            .zip(live)
            .is_none_or(|(map, live)| *live > map.version())
    }

    pub(super) fn published(
        &mut self,
        publisher: usize,
        kind: Kind,
        topic: &'static str,
        host: NodeId,
        now: Instant,
    ) {
        let in_force = (0..self.subscriptions.len()).filter(|index| {
            let it = &self.subscriptions[*index];
            it.state != State::Ended && is_match(it.filter, topic) && self.is_in_force(*index, host)
        });
        let subscriptions = in_force.collect();
        self.messages.push(Message {
            publisher,
            kind,
            topic,
            sent_at: now,
            is_repeated: false,
            is_acknowledged: false,
            subscriptions,
        });
        self.sent_to_group(self.messages.len() - 1, host);
    }

    /// The publisher sends a message again, through a session that now runs on `host`.
    pub(super) fn repeated(&mut self, message: usize, host: NodeId, context: &mut Context) {
        context.stats.qos2_repeats +=
            u64::from(matches!(self.messages[message].kind, Kind::Qos2(Some(_))));
        let mut subscriptions = core::mem::take(&mut self.messages[message].subscriptions);
        subscriptions.retain(|it| self.is_in_force(*it, host));
        self.messages[message].subscriptions = subscriptions;
        self.messages[message].is_repeated = true;
        self.sent_to_group(message, host);
    }

    pub(super) fn sent_at(&self, message: usize) -> Instant {
        self.messages[message].sent_at
    }

    pub(super) fn is_acknowledged(&self, message: usize) -> bool {
        self.messages[message].is_acknowledged
    }

    pub(super) fn acknowledged(&mut self, message: usize, context: &mut Context) -> Checked {
        self.messages[message].is_acknowledged = true;
        self.check_group_copies(message, context)?;
        self.check_output_copies(message, context)?;
        self.retained.acknowledge(message, context)?;
        let kind = self.messages[message].kind;
        if let Some(outbox) = kind.holding_partition() {
            ensure(self.logs.copies(outbox, message) >= 2, "copies", || {
                format!(
                    "m{message} was not on two disks of p{} when acknowledged",
                    outbox.0
                )
            })?;
        }
        for index in &self.messages[message].subscriptions {
            let it = &mut self.subscriptions[*index];
            if it.state == State::Ended {
                continue;
            }
            if !self.deliveries.contains_key(&(it.client, message)) {
                it.owed.insert(message);
            }
            if kind.holding_partition().is_none()
                && it.unreplicated.is_none()
                && self.logs.copies(it.partition, message) < 2
            {
                it.unreplicated = Some(message);
            }
            if it.state == State::Active && self.expiries.get(&it.client) > Some(&context.now) {
                context.stats.obligations += u64::from(kind == Kind::Qos1);
                context.stats.qos2_obligations += u64::from(matches!(kind, Kind::Qos2(_)));
                context.stats.delayed_obligations += u64::from(kind.is_delayed());
                it.check_copies()?;
            }
        }
        Ok(())
    }

    pub(super) fn delivered(
        &mut self,
        client: usize,
        message: usize,
        clean_since: Option<Instant>,
    ) -> Checked {
        let position = self.deliveries.len();
        let is_first = *self.deliveries.entry((client, message)).or_insert(position) == position;
        for it in self.subscriptions_of(client) {
            it.owed.remove(&message);
            if is_first {
                it.last_delivery = position;
            }
        }
        let kind = self.messages[message].kind;
        if kind.qos() == Qos::ExactlyOnce {
            let received = self.qos2_deliveries.entry(client).or_default();
            return ensure(received.insert(message), "exactly_once", || {
                format!("c{client} got m{message} twice: {kind:?}")
            });
        }
        let is_new =
            clean_since.is_none_or(|since| self.clean_deliveries.insert((client, since, message)));
        ensure(is_new || self.messages[message].is_repeated, "once", || {
            format!("c{client} got m{message} twice")
        })
    }

    /// A delivered message proves that its subscription exists, if it was published after the client
    /// connected and the client is not `unsubscribing` from that.
    pub(super) fn confirm(
        &mut self,
        (client, connected_at): (usize, Instant),
        message: usize,
        unsubscribing: Option<&str>,
        context: &mut Context,
    ) -> Checked {
        let Message { topic, sent_at, .. } = self.messages[message];
        for it in self.subscriptions_of(client) {
            if it.state == State::InDoubt
                && sent_at > connected_at
                && unsubscribing != Some(it.filter)
                && is_match(it.filter, topic)
            {
                context.log(format_args!("c{client} still has {}", it.filter));
                context.stats.survived += 1;
                it.state = State::Active;
                it.check_copies()?;
            }
        }
        Ok(())
    }

    fn subscriptions_of(&mut self, client: usize) -> impl Iterator<Item = &mut Subscription> {
        self.subscriptions
            .iter_mut()
            .filter(move |it| it.client == client && it.state != State::Ended)
    }

    pub(super) fn subscribed(
        &mut self,
        client: usize,
        partition: PartitionId,
        filter: &'static str,
        maps: Vec<Arc<PartitionMap>>,
        since: Instant,
    ) {
        self.subscriptions.push(Subscription {
            client,
            partition,
            filter,
            since,
            state: State::Active,
            maps,
            owed: BTreeSet::new(),
            unreplicated: None,
            last_delivery: 0,
        });
    }

    pub(super) fn state(&self, client: usize, filter: &str) -> State {
        let last = self
            .subscriptions
            .iter()
            .rfind(|it| it.client == client && it.filter == filter);
        last.map_or(State::Ended, |it| it.state)
    }

    pub(super) fn set_state(&mut self, client: usize, filter: &str, state: State) {
        for it in self
            .subscriptions_of(client)
            .filter(|it| it.filter == filter)
        {
            it.state = state;
        }
    }

    pub(super) fn end_session(&mut self, client: usize) {
        self.expiries.remove(&client);
        self.qos2_deliveries.remove(&client);
        for it in self.subscriptions_of(client) {
            it.state = State::Ended;
        }
    }

    /// Postpones the earliest expiry: the session was connected on its leader at `at` or later.
    pub(super) fn renew_session(&mut self, client: usize, at: Instant, expiry_s: u32) {
        let lifetime = Duration::from_millis(u64::from(expiry_s * 1000 - CLOCK_SKEW_MS));
        self.expiries.insert(client, at + lifetime);
    }

    /// Checks Session Present. An earlier, unanswered CONNECT may have replaced an expired session.
    pub(super) fn connected(
        &mut self,
        client: usize,
        is_present: bool,
        has_unanswered_connect: bool,
        context: &mut Context,
    ) -> Checked {
        let Some(expiry) = self.expiries.get(&client) else {
            return Ok(());
        };
        let may_have_expired = context.now >= *expiry;
        ensure(is_present || may_have_expired, "session", || {
            format!("c{client} lost its session")
        })?;
        context.stats.resumed += u64::from(!may_have_expired);
        if !is_present {
            context.stats.expired += 1;
            self.end_session(client);
        }
        for it in self.subscriptions_of(client) {
            if may_have_expired && has_unanswered_connect {
                it.state = State::InDoubt;
            } else if it.state == State::Active {
                it.check_copies()?;
            }
        }
        Ok(())
    }

    pub(super) fn has_missing_deliveries(&self, client: usize) -> bool {
        self.subscriptions
            .iter()
            .any(|it| it.client == client && it.state == State::Active && !it.owed.is_empty())
    }

    /// Whether a client has received the message `first` or a later one.
    pub(super) fn has_received_since(&self, client: usize, first: usize) -> bool {
        self.deliveries
            .range((client, first)..(client + 1, 0))
            .next()
            .is_some()
    }

    /// Checks that all required deliveries have arrived. All clients must be connected.
    pub(super) fn check_delivered(&self) -> Checked {
        self.check_group()?;
        for it in self
            .subscriptions
            .iter()
            .filter(|it| it.state == State::Active)
        {
            if let Some(first) = it.owed.first() {
                let (client, filter, count) = (it.client, it.filter, it.owed.len());
                let text = format!("c{client} {filter} misses {count} messages, first m{first}");
                let property = self.messages[*first].kind.property();
                return Err(Violation::new(property, text));
            }
            it.check_copies()?;
        }
        Ok(())
    }
}
