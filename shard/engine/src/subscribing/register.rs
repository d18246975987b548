//! Adding subscriptions to the index and to their sessions, and removing them.

use shard_topics::{GroupId, Mark, RetainHandling, SessionIndex, Subscription, SubscriptionId};
use store_model::{Number, StreamPosition};
use wire_message::{FilterTarget, Qos, TopicFilter};
use wire_mqtt::ReasonCode;

use super::{Item, Reply, Subscribing, target};
use crate::admission::TenantPermit;
use crate::catalog::Catalog;
use crate::clients::{Session, Sessions, is_session_state, limit};
use crate::interface::{Interested, MemoryPressure};
use crate::key::{SessionKey, SubscribeKey};
use crate::persistence::Persistence;
use crate::routing::{Router, counts_as_wildcard, is_system, presence, text_as_indexed};
use crate::settings::{Settings, ShardInfo};
use crate::streams::Streams;

/// Changes the subscriptions of this shard's sessions. The engine tells the owners of their filters.
pub(crate) struct SubscriptionHandler<'a> {
    pub(crate) subscribing: &'a mut Subscribing,
    pub(crate) sessions: &'a mut Sessions,
    pub(crate) router: &'a mut Router,
    pub(crate) store: &'a mut Persistence,
    pub(crate) streams: &'a mut Streams,
    pub(crate) catalog: &'a Catalog,
    pub(crate) settings: &'a Settings,
    pub(crate) info: &'a ShardInfo,
}

/// What has become of an item.
#[derive(Debug)]
pub(crate) enum Registration {
    /// Its session has ended while its claim was pending.
    Ended,
    /// There is no room for this filter. The limit is named if it is one of the session.
    Refused(Box<str>, Qos, Option<&'static str>),
    /// It has replaced the session's subscription.
    Replaced(SubscriptionId),
    /// It is new, with the interest to announce unless it reads a stream or queue.
    Added(SubscriptionId, Option<Interested>),
}

impl SubscriptionHandler<'_> {
    /// Adds an accepted item to the index and the journal. Also returns its session, and an exclusive claim that must be released.
    pub(crate) fn register(
        &mut self,
        key: SubscribeKey,
        position: usize,
        pressure: MemoryPressure,
    ) -> Option<(SessionKey, Registration, Option<TopicFilter>)> {
        let request = &self.subscribing.pending.get(key)?.request;
        let (session, item) = (request.session, &request.items[position]);
        if item.code.is_error() {
            return None;
        }
        let (text, mut subscription, start) = (item.text.clone(), item.subscription, item.start);
        let target = target(&text);
        let claim = || subscription.exclusive.then(|| target.filter().to_owned());
        let Some(state) = self.sessions.get(session) else {
            return Some((session, Registration::Ended, claim()));
        };
        let (is_known, limit) = (
            self.has(session, target),
            self.reached_limit(session, state, target),
        );
        let has_room = is_known
            || pressure == MemoryPressure::Normal
                && limit.is_none()
                && state.permit().is_none_or(TenantPermit::add_subscription);
        if !has_room {
            let claim = claim();
            self.item_mut(key, position)?.code = ReasonCode::QuotaExceeded;
            return Some((
                session,
                Registration::Refused(text, subscription.qos, limit),
                claim,
            ));
        }
        subscription.persistent = state.is_stored();
        let wants_retained = wants_retained(target, subscription.retain_handling, is_known)
            && !matches!(request.reply, Reply::Copy(..));
        self.store.journal_mut().begin();
        let owes = wants_retained && is_session_state(&subscription);
        self.sessions
            .write_subscription(self.store, session, &text, &subscription, owes);
        let (index, state) = (
            SessionIndex(session.index()),
            self.sessions.get_mut(session)?,
        );
        let subscribed = self
            .router
            .index_mut()
            .subscribe(target, index, subscription);
        let (id, is_online) = (subscribed.id, state.connection.is_some());
        state.add_subscription(id, counts_as_wildcard(target));
        if let Some(replays) = state.replays_mut() {
            replays.replace(id);
        }
        self.item_mut(key, position)?.replay = wants_retained.then_some(id);
        if let Some(former) = subscribed.replaced {
            let claim = self.change_kind(session, target, &former, &subscription);
            return Some((session, Registration::Replaced(id), claim));
        }
        let interested = self.complete(
            session,
            id,
            target,
            is_online,
            StreamPosition { id: 0, start },
        );
        Some((session, Registration::Added(id, interested), None))
    }

    /// Completes a new or restored subscription that the index has. Returns its interest, unless it reads a stream or queue.
    pub(crate) fn complete(
        &mut self,
        key: SessionKey,
        id: SubscriptionId,
        target: FilterTarget<'_>,
        is_online: bool,
        position: StreamPosition,
    ) -> Option<Interested> {
        let mark = self.sessions.get(key)?.mark;
        if let Some(group) = id.group().filter(|_| !is_online) {
            let members = self.router.index_mut().group_mut(group);
            members.set_online(SessionIndex(key.index()), false);
        }
        let is_system = is_system(target.filter());
        self.router
            .count_subscribed(id.group().is_some(), is_system);
        if is_system {
            self.publish_system_count();
        }
        let is_reader = self
            .streams
            .add_reader((key, id), position, self.catalog, self.router);
        (!is_reader)
            .then(|| Interested::new(target, mark, presence(is_online), self.sessions.stored(key)))
    }

    /// Whether a session subscribes to all accepted items already.
    pub(crate) fn has_all(&self, key: SessionKey, items: &[Item]) -> bool {
        items
            .iter()
            .filter_map(Item::accepted)
            .all(|it| self.has(key, it))
    }

    pub(crate) fn has(&self, key: SessionKey, target: FilterTarget<'_>) -> bool {
        let id = self.router.index().find(target);
        id.is_some_and(|id| self.router.subscription(id, key).is_some())
    }

    /// The subscription to which an item of a complete request replays retained messages.
    pub(crate) fn replay_of(
        &self,
        key: SessionKey,
        item: &Item,
    ) -> Option<(SubscriptionId, TopicFilter, Subscription)> {
        let (id, filter) = (item.replay?, item.accepted()?.filter());
        // While the reply waited, the subscription may have been replaced, or have ended and left its ID to another.
        let current = self
            .router
            .subscription(id, key)
            .filter(|_| self.sessions.contains(key))?;
        (self.router.index().target(id).filter() == filter)
            .then(|| (id, filter.to_owned(), current))
    }

    /// Removes a subscription from the index. Returns its interest, and whether it held an exclusive claim.
    pub(crate) fn remove(
        &mut self,
        key: SessionKey,
        id: SubscriptionId,
        mark: Mark,
    ) -> Option<(Interested, bool)> {
        let interested = self.interest(key, id, mark, self.sessions.stored(key));
        let is_wildcard = counts_as_wildcard(self.router.index().target(id));
        let removed = self
            .router
            .index_mut()
            .unsubscribe(id, SessionIndex(key.index()))?;
        if is_wildcard && let Some(session) = self.sessions.get_mut(key) {
            session.subscriptions.count_wildcard(-1);
        }
        let is_system = is_system(interested.filter.as_ref());
        self.router
            .count_unsubscribed(id.group().is_some(), is_system);
        if is_system {
            self.publish_system_count();
        }
        Some((interested, removed.subscription.exclusive))
    }

    /// Forgets a removed subscription in a session that goes on.
    pub(crate) fn forget(&mut self, key: SessionKey, id: SubscriptionId) {
        if let Some(session) = self.sessions.get_mut(key) {
            session.subscriptions.remove(id.to_bits());
            session.update_tenant();
            if let Some(replays) = session.replays_mut() {
                replays.remove(id);
            }
        }
    }

    /// Keeps the deliveries of a leaving member in their group, which has them until they are acknowledged. Returns its hash.
    pub(crate) fn leave_group(&mut self, key: SessionKey, group: GroupId) -> u64 {
        let bits = group.to_bits();
        let hash = self.router.group_hash(bits);
        if let Some(session) = self.sessions.get_mut(key) {
            session.outbound.leave_group(bits, hash);
            let limits = &self.settings.zone(session.zone).queue;
            session.queue.leave_group(bits, hash, limits);
        }
        hash
    }

    /// Marks a member as online or offline. Returns its interest if that is a change.
    pub(crate) fn set_online(
        &mut self,
        key: SessionKey,
        group: GroupId,
        is_online: bool,
    ) -> Option<Interested> {
        let mark = self.sessions.get(key)?.mark;
        let members = self.router.index_mut().group_mut(group);
        members
            .set_online(SessionIndex(key.index()), is_online)
            .then(|| {
                let target = self.router.index().target(group.into());
                Interested::new(target, mark, presence(is_online), self.sessions.stored(key))
            })
    }

    /// The interest of an indexed subscription, if its session has this mark and number.
    pub(super) fn interest(
        &self,
        key: SessionKey,
        id: SubscriptionId,
        mark: Mark,
        number: Option<Number>,
    ) -> Interested {
        let presence = presence(self.router.is_online_member(id, key));
        Interested::new(self.router.index().target(id), mark, presence, number)
    }

    /// Tells the control plane whether anybody wants the messages below `$SYS/`.
    fn publish_system_count(&self) {
        let count = self.router.counts().system;
        self.info.versions.set_system(self.info.shard, count);
    }

    fn item_mut(&mut self, key: SubscribeKey, position: usize) -> Option<&mut Item> {
        Some(&mut self.subscribing.pending.get_mut(key)?.request.items[position])
    }

    /// Handles a change between plain and exclusive: removes the old record, which has a different key. Returns a claim that ends.
    fn change_kind(
        &mut self,
        key: SessionKey,
        target: FilterTarget<'_>,
        former: &Subscription,
        new: &Subscription,
    ) -> Option<TopicFilter> {
        if former.exclusive == new.exclusive {
            return None;
        }
        let text = text_as_indexed(FilterTarget::Plain(target.filter()), former);
        self.sessions
            .write_unsubscription(self.store, key, text.into());
        former.exclusive.then(|| target.filter().to_owned())
    }

    /// The per-session limit that prevents another subscription, if any.
    fn reached_limit(
        &self,
        key: SessionKey,
        session: &Session,
        target: FilterTarget<'_>,
    ) -> Option<&'static str> {
        let (mqtt, has) = (self.settings.zone(session.zone), &session.subscriptions);
        if has.len() >= mqtt.subscriptions_max as usize {
            return Some(limit::SUBSCRIPTIONS);
        }
        if !self.streams.has_room_for_reader(key) && self.catalog.source(target).is_some() {
            return Some("the limit on subscriptions to streams and queues");
        }
        let is_full = has.wildcards() >= mqtt.wildcard_subscriptions_max;
        (is_full && counts_as_wildcard(target)).then_some(limit::SUBSCRIPTIONS_WILDCARD)
    }
}

/// Whether a subscription gets the retained messages. `is_known` if it replaces one.
const fn wants_retained(
    target: FilterTarget<'_>,
    handling: RetainHandling,
    is_known: bool,
) -> bool {
    // [v5 3.3.1-9], [v5 3.3.1-10], [v5 3.3.1-11]; never for shared ones, section 4.8.2.
    !matches!(target, FilterTarget::Shared(..))
        && match handling {
            RetainHandling::Always => true,
            RetainHandling::IfNew => !is_known,
            RetainHandling::Never => false,
        }
}
