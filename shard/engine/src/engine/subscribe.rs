//! SUBSCRIBE: each filter is validated, added to the local index and announced to its owners.
//!
//! SUBACK is sent once all owners, and optionally all nodes, have confirmed.

mod interest;
mod operator;
mod options;
mod persistent;
mod register;
mod unsubscribe;

use core::num::NonZeroU32;
use core::time::Duration;

use shard_table::Slab;
use shard_topics::{Presence, SessionIndex, Subscription, SubscriptionId};
use store_model::StreamStart;
use wire_message::{FilterTarget, Instant, Qos};
use wire_mqtt::{FilterRequest, PacketId, ReasonCode, Subscribe, Version};

use self::options::{start_property, subscription_options, wait_property};
use super::Engine;
use super::receive::Step;
use crate::catalog::is_stream_group;
use crate::clients::{Authorization, TimerId, Wait, is_within_limits, limit};
use crate::interface::{Cause, ControlRequestId, CopyOutcome, Outputs, RingMessage, Violation};
use crate::key::{ConnectionKey, OfSubscribe, SessionKey, SubscribeKey};
use crate::limits::FILTERS_PER_TURN_MAX;
use crate::routing::Request;
use crate::routing::is_placeholder;
use crate::settings::RewriteAction;

pub(crate) use self::interest::InterestHandler;
pub(crate) use self::persistent::RecordHandler;

/// SUBSCRIBEs that await answers. One for each connection at the most.
pub(crate) type Subscribing = Slab<Progress, OfSubscribe>;

/// What tells a client that its subscriptions are in force.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reply {
    Suback(PacketId),
    /// For automatic subscriptions.
    Connack,
    /// To an operator who has subscribed an offline session.
    Operator(ControlRequestId),
    /// To an operator who has copied a session from another broker.
    Copy(ControlRequestId, CopyOutcome),
    /// Nothing: an operator has made them for a connected client, or they are being stored.
    None,
}

/// A SUBSCRIBE in progress, or subscriptions that the broker makes.
#[derive(Debug)]
pub(crate) struct Progress {
    connection: Option<ConnectionKey>,
    session: SessionKey,
    reply: Reply,
    items: Vec<Item>,
    /// How many of the items have been started.
    started: usize,
    /// Outstanding replies.
    awaited: usize,
    /// Whether the cluster-wide barrier has started or is not needed.
    skips_barrier: bool,
    /// Whether the barrier for a replicated session is still to start.
    needs_stored_barrier: bool,
}

/// The diagnostic for a filter that the ACL or a hook has not allowed.
fn cause_of(reason: ReasonCode) -> Cause {
    if reason == Authorization::UNAVAILABLE {
        Cause::SubscribeUnchecked
    } else {
        Cause::SubscribeDenied
    }
}

/// One filter of a SUBSCRIBE.
#[derive(Debug)]
struct Item {
    /// The effective filter, including any `$share/<group>/` prefix.
    text: Box<str>,
    subscription: Subscription,
    /// The SUBACK reason code.
    code: ReasonCode,
    /// The subscription to replay retained messages to after SUBACK.
    replay: Option<SubscriptionId>,
    /// Where it starts if it reads a stream.
    start: StreamStart,
}

/// A requested subscription.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Requested<'a> {
    pub(super) text: &'a str,
    pub(super) subscription: Subscription,
}

impl Engine {
    pub(super) fn handle_subscribe(
        &mut self,
        key: ConnectionKey,
        subscribe: &Subscribe<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        let Some((session, _)) = self.clients.session_of(key) else {
            return Step::Gone;
        };
        self.broadcast_handler().catch_up(session, out);
        let connection = self.clients.connections.get(key);
        let is_bridge = connection.is_some_and(|connection| connection.is_bridge);
        let is_v5 = connection.is_some_and(|connection| connection.version == Version::V5);
        let shared = |request: &FilterRequest<'_>| request.filter.starts_with("$share/");
        // [v5 3.8.3-4]; [v311 4.7.3-1] with [v311 4.8.0-1].
        let violation = subscribe.requests.iter().find_map(|request| {
            if request.no_local && shared(&request) {
                return Some(Violation::SharedNoLocal);
            }
            (request.filter.is_empty() && !is_v5).then_some(Violation::EmptyFilter)
        });
        if let Some(violation) = violation {
            return self.disconnect_violator(key, violation, now, out);
        }
        let (authorization, decision_counts) = self
            .acl_handler()
            .authorize_subscribe(key, session, subscribe, out);
        self.clients.counters.count_decisions(decision_counts);
        self.clients
            .raise_subscribe(session, subscribe, (&authorization, decision_counts));
        let verdicts = match authorization {
            Authorization::Deferred => return Step::Parked,
            Authorization::Disconnect => {
                self.clients.counters.packets_subscribe_auth_error += 1;
                return self.disconnect(key, ReasonCode::NotAuthorized, now, out);
            }
            Authorization::Known(verdicts) => verdicts,
        };
        self.clients.counters.packets_subscribe_received += 1;
        self.clients.signal_subscribe(session, subscribe);
        let properties = &subscribe.properties;
        let identifier = properties.subscription_id.and_then(NonZeroU32::new);
        let start = start_property(subscribe);
        let mut items = Vec::with_capacity(verdicts.len().max(1));
        for (position, mut request) in subscribe.requests.iter().enumerate() {
            if is_bridge {
                // A bridge relies on getting no echo, and passes RETAIN on.
                request.no_local = !shared(&request);
                request.retain_as_published = true;
            }
            let requested = Requested {
                text: request.filter,
                subscription: subscription_options(&request, identifier),
            };
            let verdict = verdicts.get(position).copied().unwrap_or(Ok(()));
            let (text, qos) = (request.filter, request.qos);
            let verdict = verdict.and_then(|()| self.clients.hook_subscribe(session, text, qos));
            if let Err(reason) = verdict {
                self.clients.note(session, cause_of(reason), Some(text));
            }
            // The only failure code of a 3.x SUBACK would look like a denial.
            if !is_v5 && verdict == Err(Authorization::UNAVAILABLE) {
                return self.disconnect(key, Authorization::UNAVAILABLE, now, out);
            }
            let item = self.check_subscription(session, &requested, verdict, start);
            if item.code.is_error() {
                self.record_refused_filter(session, &item);
            }
            items.push(item);
        }
        self.count_subscribe(&items);
        let waits = self.cluster.is_joined()
            && wait_property(subscribe).unwrap_or_else(|| {
                // A stored session has missed nothing for the filters that it repeats.
                self.clients.mqtt_of(session).subscribe_everywhere
                    && !(self.clients.sessions.stored(session).is_some()
                        && self.has_all(session, &items))
            });
        let reply = (Reply::Suback(subscribe.packet_id), waits);
        self.start_subscribing(key, session, reply, items, now, out);
        Step::Done
    }

    /// Adds the configured auto-subscriptions. CONNACK waits until new ones are in force on all nodes.
    pub(super) fn subscribe_automatically(
        &mut self,
        key: ConnectionKey,
        session: SessionKey,
        requested: &[Requested<'_>],
        now: Instant,
        out: &mut Outputs,
    ) {
        let items = requested.iter();
        let items =
            items.map(|requested| self.check_subscription(session, requested, Ok(()), None));
        let items: Vec<_> = items.collect();
        let reply = if self.has_all(session, &items) {
            self.release_connack(key, now, out);
            (Reply::None, false)
        } else {
            // The barrier of a stored session serves it already.
            (
                Reply::Connack,
                self.clients.sessions.stored(session).is_none(),
            )
        };
        self.start_subscribing(key, session, reply, items, now, out);
    }

    /// Whether a session subscribes to all accepted filters already.
    fn has_all(&self, session: SessionKey, items: &[Item]) -> bool {
        items.iter().filter(|it| !it.code.is_error()).all(|item| {
            let id = self.router.index().find(target(&item.text));
            id.is_some_and(|id| self.router.subscription(id, session).is_some())
        })
    }

    /// Subscribes a client on an operator's request. Returns the SUBACK reason code.
    fn subscribe_for_operator(
        &mut self,
        key: ConnectionKey,
        session: SessionKey,
        requested: &Requested<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> ReasonCode {
        let item = self.check_subscription(session, requested, Ok(()), None);
        let (text, code) = (item.text.clone(), item.code);
        self.start_subscribing(key, session, (Reply::None, false), vec![item], now, out);
        let index = SessionIndex(session.index());
        let exists = |target| {
            let id = self.router.index().find(target);
            id.is_some_and(|id| self.router.index().subscription(id, index).is_some())
        };
        match FilterTarget::parse(&text) {
            // An exclusive claim may still be pending on another shard.
            Ok(FilterTarget::Exclusive(_)) | Err(_) => code,
            Ok(_) if code.is_error() => code,
            Ok(target) if exists(target) => code,
            Ok(_) => ReasonCode::QuotaExceeded,
        }
    }

    /// Records a diagnostic if a limit caused the filter to be refused.
    #[cold]
    fn record_refused_filter(&mut self, session: SessionKey, item: &Item) {
        let mqtt = &self.clients.settings.mqtt;
        let is_too_long = item.code == ReasonCode::TopicFilterInvalid
            && FilterTarget::parse(&item.text)
                .is_ok_and(|it| !is_within_limits(it.filter().as_str(), mqtt));
        let limit = is_too_long.then_some(limit::TOPIC);
        if let Some(limit) = limit.or(limit::of_reason_code(item.code)) {
            self.clients.note_limit(session, limit, Some(&item.text));
        }
    }

    fn count_subscribe(&mut self, items: &[Item]) {
        let is_denied = |item: &Item| item.code == ReasonCode::NotAuthorized;
        if items.iter().any(is_denied) {
            self.clients.counters.packets_subscribe_auth_error += 1;
        } else if items.iter().any(|item| item.code.is_error()) {
            self.clients.counters.packets_subscribe_error += 1;
        }
    }

    /// Validates a filter and determines its SUBACK code. An exclusive claim may still fail later.
    fn check_subscription(
        &self,
        session: SessionKey,
        requested: &Requested<'_>,
        verdict: Result<(), ReasonCode>,
        start: Option<&str>,
    ) -> Item {
        let text = self
            .clients
            .name(session, requested.text, RewriteAction::Subscribe);
        let mut subscription = requested.subscription;
        let qos_max = self.clients.mqtt_of_client(session).connect.qos_max;
        subscription.qos = subscription.qos.min(qos_max);
        let wall = self.info.clock.at(self.clients.now);
        let start = self.clients.catalog.start(requested.text, start, wall);
        let checked = verdict
            .and(start.ok_or(ReasonCode::TopicFilterInvalid))
            .and_then(|_| self.check_target(session, &text));
        subscription.exclusive = matches!(checked, Ok(FilterTarget::Exclusive(_)));
        let code = match checked {
            Err(reason) => reason,
            Ok(_) => match subscription.qos {
                Qos::AtMostOnce => ReasonCode::Success,
                Qos::AtLeastOnce => ReasonCode::GrantedQos1,
                Qos::ExactlyOnce => ReasonCode::GrantedQos2,
            },
        };
        Item {
            text: text.into(),
            subscription,
            code,
            replay: None,
            start: start.unwrap_or_default(),
        }
    }

    fn check_target<'t>(
        &self,
        session: SessionKey,
        text: &'t str,
    ) -> Result<FilterTarget<'t>, ReasonCode> {
        let mqtt = self.clients.mqtt_of_client(session);
        // [v5 3.8.3-1], [v5 4.7.1-1], [v5 4.8.2-1]: malformed filters are rejected.
        let target = FilterTarget::parse(text).map_err(|_| ReasonCode::TopicFilterInvalid)?;
        let filter = target.filter();
        if !is_within_limits(filter.as_str(), &self.clients.settings.mqtt) {
            return Err(ReasonCode::TopicFilterInvalid);
        }
        if filter.is_wildcard() && !mqtt.connect.wildcard_available {
            return Err(ReasonCode::WildcardSubscriptionsNotSupported);
        }
        match target {
            FilterTarget::Exclusive(_) if !mqtt.exclusive_available => {
                Err(ReasonCode::TopicFilterInvalid)
            }
            FilterTarget::Shared(group, _)
                if !mqtt.connect.shared_available && !is_stream_group(group.as_str()) =>
            {
                Err(ReasonCode::SharedSubscriptionsNotSupported)
            }
            FilterTarget::Shared(group, _)
                if is_placeholder(group.as_str())
                    || self.clients.catalog.is_outside(group.as_str(), filter) =>
            {
                Err(ReasonCode::TopicFilterInvalid)
            }
            FilterTarget::Exclusive(_) | FilterTarget::Plain(_) | FilterTarget::Shared(..) => {
                Ok(target)
            }
        }
    }

    /// Starts registering filters. `waits` is whether the reply waits for all nodes.
    fn start_subscribing(
        &mut self,
        connection: ConnectionKey,
        session: SessionKey,
        (reply, waits): (Reply, bool),
        items: Vec<Item>,
        now: Instant,
        out: &mut Outputs,
    ) {
        let progress = Progress {
            connection: Some(connection),
            session,
            reply,
            items,
            started: 0,
            awaited: 1,
            skips_barrier: !waits,
            needs_stored_barrier: self.cluster.is_replicated()
                && self.clients.sessions.stored(session).is_some(),
        };
        let key = self.subscribing.insert(progress);
        self.subscribe_slice(key, now, out);
        if self.subscribing.contains(key) && matches!(reply, Reply::Suback(_)) {
            self.clients.park(connection, Wait::Subscribed);
        }
    }

    /// Registers the next filters of a SUBSCRIBE; the rest follows in later turns.
    pub(super) fn subscribe_slice(&mut self, key: SubscribeKey, now: Instant, out: &mut Outputs) {
        let Some(progress) = self.subscribing.get_mut(key) else {
            return;
        };
        let is_closed = |it| !self.clients.connections.contains(it);
        if progress.started > 0 && progress.connection.is_some_and(is_closed) {
            // The session may have another client by now.
            progress.items.truncate(progress.started);
        }
        let (start, count) = (progress.started, progress.items.len());
        let end = count.min(start + FILTERS_PER_TURN_MAX);
        progress.started = end;
        for position in start..end {
            self.start_item(key, position, out);
        }
        if end < count {
            let next = now + Duration::from_nanos(1);
            self.clients.timers.schedule(next, TimerId::Subscribe(key));
        } else {
            // Release the initial count, which prevented completion before all requests were sent.
            self.handle_subscribe_reply(key, now, out);
        }
    }

    fn start_item(&mut self, key: SubscribeKey, position: usize, out: &mut Outputs) {
        let Some(progress) = self.subscribing.get(key) else {
            return;
        };
        let (session, item) = (progress.session, &progress.items[position]);
        if item.code.is_error() {
            return;
        }
        if !item.subscription.exclusive {
            self.register_subscription(key, position, out);
            return;
        }
        let FilterTarget::Exclusive(filter) = target(&item.text) else {
            return;
        };
        let filter = filter.to_owned();
        let (owner, index) = (
            self.interest_handler().exclusive_owner(&filter),
            SessionIndex(session.index()),
        );
        if owner == self.info.shard {
            let claimed = self.interest_handler().claim(&filter, owner, index);
            self.handle_claim_reply(key, position, claimed, out);
        } else {
            self.expect_reply(key);
            let id = self.rings.register(Request::Claim(key, position));
            let request = RingMessage::ExclusiveClaim(id, Box::new(filter), index);
            self.rings.push(owner, request, out);
        }
    }
}

/// Parses a filter that is known to be valid.
fn target(text: &str) -> FilterTarget<'_> {
    FilterTarget::parse(text).expect("the filter was validated")
}
